//! The copy is used when local disks fail, and is repaired when friends fail.

use super::{Home, MIB, NAMES, STANDSTILL};
use crate::advice;
use anyhow::{Context as _, ensure};
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use ullage_integration::clients::{find, skip};
use ullage_integration::cluster::EmulatedLink;
use ullage_integration::disks::{Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{daemon, faults, layout, process, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

#[tokio::test(flavor = "multi_thread")]
async fn two_dead_disks_of_four_lose_nothing_up_to_the_announced_time() -> anyhow::Result<()> {
    let seed = seed::announce("two_dead_disks_of_four_lose_nothing_up_to_the_announced_time");
    let Some(mut home) = Home::start("1GiB", &[]).await? else {
        return Ok(());
    };
    let mut ledger = Ledger::create(&home.s3(), seed).await?;
    ledger.write(&home.s3()).await?;
    home.wait_until_safe().await?;
    let first = (seed % 3) as usize;
    for disk in [first, 3] {
        home.store.disk(0, disk).die()?;
    }
    ledger.check(&home.s3().retrying(Fault::FailedDisk)).await?;

    // New disks are filled from the friends, which are then no longer needed.
    let dead = [home.store.vendor(0, first)?, home.store.vendor(0, 3)?];
    home.store.kill(0)?;
    for disk in [first, 3] {
        home.store.disk(0, disk).replace(Medium::MOUNT)?;
        home.admin()
            .run(&["disk", "init", &home.store.path(0, disk).to_string_lossy()])?;
    }
    home.store.start().await?;
    println!("{dead:?}\n{}", home.admin().run(&["status"])?);
    home.admin().wait_until_healthy(settle::deadline()).await?;
    for friend in &mut home.friends {
        friend.daemon.kill()?;
    }
    ledger.check(&home.s3()).await
}

impl Home {
    /// Waits until the damage has withdrawn the announced time, lets the repair proceed, and reads everything from the friends.
    async fn expect_withdrawal_and_repair(&self) -> anyhow::Result<()> {
        self.store.wait_for_finding(0, "off_site_damaged").await?;
        let status = self.status().await?;
        ensure!(
            status.safe_until_ms.is_none() && !self.admin().status()?.healthy,
            "{status:?}"
        );
        self.limit("none")?;
        self.wait_until_safe().await?;
        self.admin().wait_until_healthy(settle::deadline()).await?;
        self.admin()
            .run(&["off-site", "check", "--samples=100"])
            .map(drop)
    }

    /// Sends one object, and then stops all sending with a chunk that uses up the rate limit's burst.
    async fn send_and_stop(&self, key: &str) -> anyhow::Result<()> {
        self.put(key, MIB).await?;
        self.wait_until_safe().await?;
        self.limit(STANDSTILL)?;
        self.put(&format!("{key}-burst"), 100_000).await?;
        self.wait_until_safe().await.map(drop)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupted_deleted_and_rolled_back_copies_withdraw_the_announced_time_until_repaired()
-> anyhow::Result<()> {
    let seed =
        seed::announce("corrupted_deleted_and_rolled_back_copies_withdraw_the_announced_time_until_repaired");
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
    let disk = home.friends[0].disk.clone();

    println!("the friend's disk flips a bit, which the check finds");
    home.send_and_stop("first").await?;
    let segments = layout::segment_files(&disk);
    let mut blocks = Vec::new();
    for segment in &segments {
        blocks.extend(
            faults::written_blocks(segment)?
                .into_iter()
                .map(|block| (segment, block)),
        );
    }
    let (segment, block) = blocks[blocks.len() / 2];
    faults::flip_bit(segment, block + seed % 4096, 0)?;
    let failed = home.admin().output(&["off-site", "check"])?;
    let message = String::from_utf8_lossy(&failed.stderr);
    ensure!(
        !failed.status.success() && message.contains("private-photos/first"),
        "{failed:?}"
    );
    home.expect_withdrawal_and_repair().await?;

    println!("the friend restores an old snapshot of the directory");
    let snapshot = disk.with_extension("old");
    home.friends[0].daemon.stop().await?;
    faults::run(Command::new("cp").arg("-a").arg(&disk).arg(&snapshot))?;
    home.friends[0].run(&[])?;
    home.send_and_stop("second").await?;
    home.friends[0].daemon.stop().await?;
    std::fs::remove_dir_all(&disk)?;
    std::fs::rename(&snapshot, &disk)?;
    home.friends[0].run(&[])?;
    let progress = advice::run(
        &home.admin(),
        Code::OffSiteDamaged,
        commands::OFF_SITE_STATUS,
        &[],
    )
    .await?;
    ensure!(progress.contains(NAMES[0]), "{progress}");
    home.expect_withdrawal_and_repair().await?;

    println!("the friend deletes the chunks and the metadata");
    home.send_and_stop("third").await?;
    home.friends[0].daemon.stop().await?;
    let mut files = layout::segment_files(&disk);
    files.extend(backup_files(&disk));
    files.iter().try_for_each(std::fs::remove_file)?;
    home.friends[0].run(&[])?;
    home.expect_withdrawal_and_repair().await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_time_is_announced_until_the_scrub_of_a_damaged_disk_has_ended() -> anyhow::Result<()> {
    let Some(strace) = find("strace") else {
        skip(
            "no_time_is_announced_until_the_scrub_of_a_damaged_disk_has_ended",
            "needs strace",
        );
        return Ok(());
    };
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    let admin = home.admin();
    home.link = EmulatedLink::mbit(200, 200, 5);
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    // This chunk is the first on the disk, so the scrub finds its damage at once.
    home.put("first", MIB).await?;
    home.wait_until_safe().await?;
    let mut blocks = Vec::new();
    for segment in layout::segment_files(&home.friends[0].disk) {
        blocks.extend(
            faults::written_blocks(&segment)?
                .into_iter()
                .map(|block| (segment.clone(), block)),
        );
    }
    home.put("rest", 48 * MIB).await?;
    home.wait_until_safe().await?;

    let (segment, block) = &blocks[blocks.len() / 2];
    faults::flip_bit(segment, *block, 0)?;
    // A scrub reads 4 MiB at a time, so it now takes much longer than the repair and a round. strace ends with the agent.
    let agent = home.friends[0].daemon.pid()?;
    let mut slow = daemon::isolated_command(&[], &strace);
    slow.args("-f -o /dev/null -e trace=pread64 -e inject=pread64:delay_enter=4s".split(' '));
    for segment in layout::segment_files(&home.friends[0].disk) {
        slow.arg("-P").arg(segment);
    }
    let mut slow = slow.arg(format!("-p{agent}")).stderr(Stdio::piped()).spawn()?;
    let mut messages = BufReader::new(slow.stderr.take().context("strace has no pipe")?).lines();
    let attached = messages.next().context("strace has printed nothing")??;
    ensure!(attached.contains("attached"), "{attached}");
    admin.run(&["vendor", "scrub", NAMES[0]])?;
    home.store.wait_for_finding(0, "device_damaged").await?;
    home.wait_for_status(|it| it.safe_until_ms.is_none()).await?;

    home.wait_for_status(|it| it.safe_until_ms.is_some()).await?;
    let findings = admin.findings()?;
    ensure!(
        findings.iter().all(|it| it.code != "device_damaged"),
        "{findings:#?}"
    );
    slow.kill()?;
    slow.wait()?;
    Ok(())
}

fn backup_files(disk: &std::path::Path) -> Vec<std::path::PathBuf> {
    let mut files = Vec::new();
    process::visit_files(disk, &mut |path| {
        files.extend(
            path.parent()
                .is_some_and(|it| it.ends_with("backup"))
                .then(|| path.to_owned()),
        );
    });
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_corrupted_metadata_which_is_then_repaired() -> anyhow::Result<()> {
    let seed = seed::announce("check_finds_corrupted_metadata_which_is_then_repaired");
    let Some(home) = Home::start("1GiB", &[]).await? else {
        return Ok(());
    };
    home.put("photo", 100_000).await?;
    home.wait_until_safe().await?;
    let mut random = seed::generator(seed, 0);
    for file in home.friends.iter().flat_map(|friend| backup_files(&friend.disk)) {
        faults::corrupt_all_frames(&file, &mut random)?;
    }
    let failed = home.admin().output(&["off-site", "check"])?;
    ensure!(
        String::from_utf8_lossy(&failed.stderr).contains("cannot restore the metadata"),
        "{failed:?}"
    );
    settle::until(settle::deadline(), async || {
        home.admin().run(&["off-site", "check"]).map(drop)
    })
    .await
}
