//! The only voter's metadata is mirrored to its disks, and `--data` is rebuilt from a mirror only if that is current.

use crate::backup::wait_for_complete_preview;
use crate::recovery::bucket::mark_time;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_admin_api::secret::{RetireSecret, SecretRotationOptions};
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::nodes::{ADMIN_PORT, NODE_PORT};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{faults, metrics, preview, process, settle};

const REBUILDING: &str = "rebuilding the metadata from its mirror";
const DEGRADED: &str = "metadata_mirror_degraded";
const PRIVATE_NAME: &str = "zq7-merger-x9k";
/// An object of this size exists only in the metadata.
const INLINE_BYTES: u64 = 4000;

#[tokio::test(flavor = "multi_thread")]
async fn rebuilds_empty_older_and_damaged_data_after_kills_under_load() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(6).await?;
    let data = store.machine(0).data.clone();
    let mirrors = wait_for_mirrors(&store, 2, None).await?;
    process::visit_files(&metadata(&store, mirrors[0]), &mut |file| {
        assert_eq!(
            fs::metadata(file).expect("stat").permissions().mode() & 0o077,
            0,
            "{file:?}"
        );
    });

    // A local log that is behind its mirrors, as after a power cut, gets their entries.
    store.machine(0).daemon.freeze()?;
    let older = data.with_extension("older");
    copy(&data, &older)?;
    store.machine(0).daemon.resume()?;
    kill_under_load(&mut store, &mut ledger).await?;
    fs::remove_dir_all(data.join("metad"))?;
    for name in ["metad", "metad-high-water"] {
        copy(&older.join(name), &data.join(name))?;
    }
    restart(&mut store, &mut ledger).await?;
    let rebuilds = store.log(0)?.matches(REBUILDING).count();

    // A flipped bit must not be taken for the end of the log.
    let mirrors = wait_for_mirrors(&store, 2, None).await?;
    let logs = [
        only_mirror(&store, mirrors[0]).await?.join("log"),
        only_mirror(&store, mirrors[1]).await?.join("log"),
    ];
    kill_under_load(&mut store, &mut ledger).await?;
    store.lose_data(0)?;
    for log in &logs {
        faults::flip_bit(log, 1000, 0)?;
    }
    expect_refusal(&mut store, "the mirror's log is damaged")?;
    faults::flip_bit(&logs[1], 1000, 0)?;
    restart(&mut store, &mut ledger).await?;
    assert!(store.log(0)?.matches(REBUILDING).count() > rebuilds);
    store.wait_for_log(0, "a metadata mirror has failed").await?;
    wait_for_mirrors(&store, 2, None).await?;

    store.kill(0)?;
    fs::remove_dir_all(&data)?;
    copy(&older, &data)?;
    restart(&mut store, &mut ledger).await?;
    assert!(fs::read_to_string(data.join("metad/before-rebuild-1/quarantine"))?.contains("older copy"));

    ledger.put(&s3(&store), INLINE_BYTES).await?;
    store.kill(0)?;
    fs::write(data.join("metad/raft-log/CURRENT"), "damaged")?;
    restart(&mut store, &mut ledger).await?;
    assert_eq!(
        fs::read(data.join("metad/before-rebuild-2/raft-log/CURRENT"))?,
        b"damaged"
    );
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let findings = store.admin(0).findings()?;
    assert!(
        !findings
            .iter()
            .any(|it| it.code.starts_with("metadata_") || it.code.starts_with("copies_")),
        "{findings:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn repeats_a_rebuild_that_was_interrupted() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1).await?;
    wait_for_mirrors(&store, 1, None).await?;
    for _ in 0..20 {
        ledger.put(&store.s3(0), INLINE_BYTES).await?;
    }
    let data = store.machine(0).data.join("metad");
    let scratch = data.join("rebuilding");
    let marker = data.join("ullage-metad");
    // A rebuild that ends before the signal arrives is attempted again.
    settle::until(settle::deadline(), async || {
        store.lose_data(0)?;
        let command = store.machine(0).command()?;
        store.machine(0).daemon.spawn(command)?;
        while !scratch.join("state").exists() && !marker.exists() {
            ensure!(!store.machine(0).daemon.has_exited()?, "the node has exited");
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        store.kill(0)?;
        ensure!(!marker.exists(), "the rebuild was not interrupted");
        Ok(())
    })
    .await?;
    restart(&mut store, &mut ledger).await?;

    // This is what a crash leaves when only the log has been moved into place.
    wait_for_mirrors(&store, 1, None).await?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    store.kill(0)?;
    fs::create_dir(&scratch)?;
    fs::rename(data.join("state"), scratch.join("state"))?;
    fs::remove_file(&marker)?;
    restart(&mut store, &mut ledger).await?;
    ensure!(!scratch.exists());
    store.admin(0).wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirrors_the_first_write_and_reports_a_missing_mirror() -> anyhow::Result<()> {
    let mut store =
        DiskStore::plan_in_memory(1, &[Medium::Directory])?.context("directories are always available")?;
    store.start_machine(0).await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), INLINE_BYTES).await?;
    store.lose_data(0)?;
    restart(&mut store, &mut ledger).await?;

    // Old mirrors are deleted before a new one is written, which fails for a regular file.
    wait_for_mirrors(&store, 1, None).await?;
    let mirror = only_mirror(&store, 0).await?;
    let obstacle = metadata(&store, 0).join("mirror-999999999");
    fs::write(&obstacle, "")?;
    fs::remove_file(mirror.join("log"))?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    let degraded = store.wait_for_finding(0, DEGRADED).await?;
    assert!(
        degraded.unhealthy && degraded.cause.contains("0 of 1"),
        "{degraded:?}"
    );
    fs::remove_file(obstacle)?;
    store.wait_for_no_finding(0, DEGRADED).await?;
    wait_for_mirrors(&store, 1, None).await?;
    store.lose_data(0)?;
    restart(&mut store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn uses_a_dropped_mirror_only_if_the_operator_accepts_the_loss() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3).await?;
    let dropped = wait_for_mirrors(&store, 1, None).await?[0];
    let kept = ledger.put(&store.s3(0), INLINE_BYTES).await?;
    store.disk(0, dropped).unmount()?;
    // Until the node notices that, it keeps adding the disk to its views, which changes the counts below.
    store.wait_for_log(0, "no disk is mounted").await?;
    let current = wait_for_mirrors(&store, 1, Some(dropped)).await?[0];
    let lost = ledger.put(&s3(&store), INLINE_BYTES).await?;
    let open = fs::read_dir(format!("/proc/{}/fd", store.machine(0).daemon.pid()?))?;
    for file in open.flatten().filter_map(|entry| entry.path().read_link().ok()) {
        assert!(
            !file.to_string_lossy().contains("/mirror-") || file.starts_with(store.path(0, current)),
            "{file:?}"
        );
    }
    store.lose_data(0)?;
    // This fails if anything was written to the bare mount point.
    store.disk(0, dropped).mount()?;
    store.disk(0, current).unmount()?;
    expect_refusal(&mut store, "1 of its 2 disks cannot be read")?;
    store.disk(0, 3 - dropped - current).unmount()?;
    expect_refusal(&mut store, "2 of its 3 disks cannot be read")?;

    let output = output_within(
        store
            .machine(0)
            .command()?
            .args(["--recover-alone", "--accept-loss"]),
        ready_deadline(),
    )?;
    ensure!(output.status.success(), "{output:?}");
    store.disk(0, 3 - dropped - current).mount()?;
    store.start().await?;
    wait_for_mirrors(&store, 1, None).await?;

    // The mirror of the abandoned history does not win when it returns.
    store.lose_data(0)?;
    store.disk(0, current).mount()?;
    store.start().await?;
    s3(&store).get(BUCKET, &kept).await?.expect(200)?;
    assert!(!s3(&store).list_keys(BUCKET, "").await?.contains(&lost));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn refuses_changes_without_its_disks() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(2).await?;
    wait_for_mirrors(&store, 1, None).await?;
    ledger.put(&store.s3(0), INLINE_BYTES).await?;

    store.machine(0).daemon.freeze()?;
    (0..2).try_for_each(|disk| store.disk(0, disk).unmount())?;
    store.machine(0).daemon.resume()?;
    store.wait_for_finding(0, "metadata_mirror_unreachable").await?;
    assert!(store.s3(0).create_bucket("refused").await.is_err());
    ledger.check(&s3(&store)).await?;
    (0..2).try_for_each(|disk| store.disk(0, disk).mount())?;
    wait_for_mirrors(&store, 1, None).await?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;

    store.kill(0)?;
    let arguments = store.machine(0).arguments.clone();
    store.remove_flag(0, "--disk");
    store.set_flag(0, "--peers", format!("{}:{NODE_PORT}", store.nodes.ip(1)));
    store.start_machine(0).await?;
    store.wait_for_finding(0, "metadata_mirror_unreachable").await?;
    store.machine(0).arguments = arguments;

    store.lose_data(0)?;
    restart(&mut store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_state_replaces_a_current_mirror_only_when_it_is_accepted() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(2).await?;
    let admin = store.admin(0);
    wait_for_mirrors(&store, 1, None).await?;
    let backup = store.nodes.directory().join("early.ullage-backup");
    admin.run(&["backup", &backup.to_string_lossy()])?;
    let early = mark_time(&admin).await?;
    ledger.put(&store.s3(0), INLINE_BYTES).await?;
    wait_for_backup(&admin)?;

    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", early);
    expect_preview_of_empty_bucket(&mut store).await?;

    // The preview has left the mirror intact, and a request for the newest state uses it without an acceptance.
    store.kill(0)?;
    store.remove_flag(0, "--restore-until");
    restart(&mut store, &mut ledger).await?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    wait_for_mirrors(&store, 1, None).await?;

    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", backup.display());
    expect_preview_of_empty_bucket(&mut store).await?;
    preview::accept(&admin).await?;
    wait_for_mirrors(&store, 1, None).await?;
    assert!(s3(&store).list_keys(BUCKET, "").await?.is_empty());
    s3(&store).put(BUCKET, "new", Body::Bytes(b"x")).await?;

    // The accepted flag is still set, and does not keep the node from rebuilding the new history.
    store.lose_data(0)?;
    store.start().await?;
    assert_eq!(s3(&store).list_keys(BUCKET, "").await?, ["new"]);

    store.stop(0).await?;
    store.set_flag(0, "--metadata-mirror", false);
    store.start().await?;
    wait_until_retired(&store, 0, 2).await
}

/// Starts the node, which must give a preview that cannot be accepted without discarding the later writes.
async fn expect_preview_of_empty_bucket(store: &mut DiskStore) -> anyhow::Result<()> {
    store.start_machine(0).await?;
    let admin = store.admin(0);
    wait_for_complete_preview(&admin).await?;
    assert!(s3(store).list_keys(BUCKET, "").await?.is_empty());
    let refusal = admin.output(&["restore", "accept", "--yes"])?;
    ensure!(
        refusal.status.code() == Some(1)
            && String::from_utf8_lossy(&refusal.stderr).contains("--discard-later"),
        "{refusal:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn write_that_no_mirror_has_is_never_read() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 2])? else {
        return Ok(());
    };
    store.start().await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, 1).await?;
    wait_for_mirrors(&store, 1, None).await?;
    ledger.put(&s3, INLINE_BYTES).await?;
    (0..2).try_for_each(|disk| store.disk(0, disk).die())?;
    assert!(s3.put(BUCKET, "interrupted", Body::Bytes(b"x")).await.is_err());
    for is_restarted in [false, true] {
        if is_restarted {
            store.kill(0)?;
            (0..2).try_for_each(|disk| store.disk(0, disk).unmount())?;
            store.start_machine(0).await?;
        }
        store.wait_for_finding(0, "metadata_mirror_unreachable").await?;
        assert_ne!(s3.get(BUCKET, "interrupted").await?.status(), 200);
    }

    store.lose_data(0)?;
    (0..2).try_for_each(|disk| store.disk(0, disk).mount())?;
    store.start().await?;
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn write_that_no_mirror_has_is_not_read_from_a_second_machine() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 2])? else {
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    store.stop(0).await?;
    let peers = store.nodes.peers();
    store.set_flag(0, "--peers", peers);
    store.add_machine(&[Medium::MOUNT])?;
    store.start().await?;
    let (voter, learner) = (store.s3(0), store.s3(1));
    wait_for_mirrors(&store, 1, None).await?;
    ledger.put(&voter, INLINE_BYTES).await?;
    let replica = &store.nodes.machines[1].daemon;
    let redirects = |page: String| metrics::sum(&page, "ullage_metad_calls_total", "not_leader");
    let before = redirects(replica.metrics().await?);
    // A gateway avoids its own replica for a while after the errors of its start.
    settle::until(settle::deadline(), async || {
        ledger.check(&learner).await.expect("every read must succeed");
        ensure!(
            redirects(replica.metrics().await?) > before,
            "no read was redirected"
        );
        Ok(())
    })
    .await?;
    (0..2).try_for_each(|disk| store.disk(0, disk).die())?;
    assert!(voter.put(BUCKET, "interrupted", Body::Bytes(b"x")).await.is_err());
    store.wait_for_finding(0, "metadata_mirror_unreachable").await?;
    assert_eq!(learner.get(BUCKET, "interrupted").await?.status(), 503);
    for machine in 0..2 {
        let refusal = store
            .admin(machine)
            .run(&["fat", "list"])
            .expect_err("the listing names the write");
        assert!(format!("{refusal:#}").contains("metadata mirror"), "{refusal:#}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn renews_a_mirror_on_a_full_disk() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Ext4 { mib: 256 }])? else {
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    wait_for_mirrors(&store, 1, None).await?;
    for _ in 0..150 {
        ledger.put(&s3(&store), INLINE_BYTES).await?;
    }
    settle::until(settle::deadline(), async || {
        ensure!(
            fs::metadata(metadata(&store, 0).join("reserve"))?.len() > 0,
            "no space is reserved"
        );
        Ok(())
    })
    .await?;
    let filled = std::io::copy(
        &mut std::io::repeat(0),
        &mut File::create(store.path(0, 0).join("filler"))?,
    );
    assert_eq!(
        filled.map_err(|error| error.kind()),
        Err(std::io::ErrorKind::StorageFull)
    );
    store.wait_for_finding(0, "data_disks_full").await?;
    let first = only_mirror(&store, 0).await?;
    // Only deletes are accepted now. The log on this disk may grow to about 512 KiB, and long keys fill it sooner.
    settle::until(settle::deadline(), async || {
        for _ in 0..150 {
            s3(&store).delete(BUCKET, &"k".repeat(1000)).await?;
        }
        ensure!(!first.exists(), "the first mirror is still there");
        Ok(())
    })
    .await?;
    let log = store.log(0)?;
    assert!(
        !log.lines()
            .any(|line| line.contains("mirror has failed") && line.contains("No space")),
        "{log}"
    );
    let (_, page) = http_get((store.nodes.ip(1), ADMIN_PORT).into(), "/metrics").await?;
    let metric = |name: &str| metrics::sum(&page, &format!("ullage_metad_{name}"), "").unwrap_or(f64::NAN);
    assert!(
        metric("mirror_wait_seconds_count") >= 150.0 && metric("mirror_written_bytes_total") > 1e6,
        "{page}"
    );

    // The mark and the page cache are lost with the power, but no acknowledged write is.
    store.lose_data(0)?;
    store.disk(0, 0).die()?;
    store.disk(0, 0).mount()?;
    store.start_machine(0).await?;
    ledger.check(&s3(&store)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_node_saves_its_clock_without_writing_to_the_mirror() -> anyhow::Result<()> {
    let mut store = DiskStore::plan_in_memory(1, &[Medium::Directory])?.context("no directory")?;
    let mut ledger = start_with_constant_capacity(&mut store).await?;
    ledger.put(&store.s3(0), INLINE_BYTES).await?;
    let reached = wait_while_mirror_is_unchanged(&store, 15_000).await?;
    store.kill(0)?;
    restart(&mut store, &mut ledger).await?;
    // Status requests cause a checkpoint every 5 seconds.
    let resumed = cluster_time_ms(&store)?;
    assert!(resumed + 7000 >= reached, "{reached} became {resumed}");
    store.lose_data(0)?;
    restart(&mut store, &mut ledger).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_for_a_mirror_that_spins_up() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::Fuse])? else {
        return Ok(());
    };
    let mut ledger = start_with_constant_capacity(&mut store).await?;
    let client = store.s3(0);
    // A disk counts as asleep only after a minute.
    wait_while_mirror_is_unchanged(&store, 61_000).await?;
    let mirror = only_mirror(&store, 0).await?;
    store.disk(0, 0).hang().await?;
    let spin_up = async {
        // Unlike a sleeping disk, this one blocks `statvfs` too, and is taken offline after 12 seconds.
        tokio::time::sleep(std::time::Duration::from_millis(10_500)).await;
        store.disk(0, 0).resume()
    };
    tokio::try_join!(ledger.put(&client, INLINE_BYTES), spin_up)?;
    assert!(mirror.exists() && !store.log(0)?.contains("mirror has failed"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn replaces_a_hung_mirror_and_a_drained_one() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::Fuse; 3])? else {
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    store.admin(0).run(&["class", "set", "STANDARD", "--copies=2"])?;
    let hung = wait_for_mirrors(&store, 1, None).await?[0];
    store.disk(0, hung).hang().await?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    wait_for_mirrors(&store, 1, Some(hung)).await?;
    let failed = store.wait_for_finding(0, "disk_failed").await?;
    assert!(
        failed.unhealthy && failed.cause.contains(&store.name(0, hung)),
        "{failed:?}"
    );
    store.disk(0, hung).resume()?;
    store.wait_for_disks(3).await?;

    let drained = wait_for_mirrors(&store, 1, None).await?[0];
    store.admin(0).run(&["disk", "drain", &store.name(0, drained)])?;
    wait_for_mirrors(&store, 1, Some(drained)).await?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    store.lose_data(0)?;
    store.start_machine(0).await?;
    ledger.check(&s3(&store)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retires_even_a_moved_mirror_with_three_voters_and_mirrors_again_with_one() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(2).await?;
    let moved = wait_for_mirrors(&store, 1, None).await?[0];
    store.kill(0)?;
    let peers = store.nodes.peers();
    store.set_flag(0, "--peers", peers);
    for _ in 0..2 {
        store.add_machine(&[Medium::Directory])?;
    }
    store.swap((0, moved), (1, 0))?;
    store.disk(0, moved).unmount()?;
    store.start().await?;
    settle::until(ready_deadline(), async || {
        let listed = store.admin(0).members()?;
        ensure!(
            listed.members.iter().filter(|it| it.voter).count() == 3,
            "{listed:?}"
        );
        Ok(())
    })
    .await?;
    wait_until_retired(&store, 0, 2).await?;
    wait_until_retired(&store, 1, 1).await?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    store.lose_data(0)?;
    restart(&mut store, &mut ledger).await?;
    assert!(!store.log(0)?.contains(REBUILDING) && !store.log(1)?.contains(REBUILDING));

    // The store shrinks to the machine with the moved disk. The leader may be replacing the first machine's old node meanwhile.
    let admin = store.admin(1);
    let [first, third] = [1, 3].map(|number| format!("{}:{NODE_PORT}", store.nodes.ip(number)));
    store.kill(0)?;
    let removal = ["metad", "remove", &first, &third, "--if-exists"];
    settle::until(ready_deadline(), async || admin.run(&removal)).await?;
    settle::until(settle::deadline(), async || {
        let listed = admin.members()?;
        let disks: Vec<Value> = admin.get("/v1/disks")?;
        ensure!(
            listed.members.iter().filter(|it| it.voter).count() == 1
                && disks.iter().any(|it| it["metadata_mirror"] == true),
            "{listed:?}: {disks:?}"
        );
        Ok(())
    })
    .await?;
    store.kill(2)?;
    let survivor = store.s3(1).retrying(Fault::Kill);
    ledger.put(&survivor, INLINE_BYTES).await?;
    store.lose_data(1)?;
    store.start_machine(1).await?;
    store.wait_for_log(1, REBUILDING).await?;
    ledger.check(&survivor).await
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_silent_damage_in_a_mirror_and_in_a_running_replica() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1).await?;
    wait_for_mirrors(&store, 1, None).await?;
    faults::flip_bit(&only_mirror(&store, 0).await?.join("full.ullage-backup"), 100, 0)?;
    for _ in 0..10 {
        ledger.put(&s3(&store), INLINE_BYTES).await?;
    }
    store.wait_for_log(0, "a metadata mirror has failed").await?;
    // The store is healthy only once the new mirror is current.
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    wait_for_mirrors(&store, 1, None).await?;
    store.stop(0).await?;

    let mut tables = Vec::new();
    process::visit_files(&store.machine(0).data.join("metad/state"), &mut |file| {
        if file
            .extension()
            .is_some_and(|kind| kind == "sst" || kind == "blob")
        {
            tables.push((fs::metadata(file).expect("stat").len(), file.to_owned()));
        }
    });
    let (length, largest) = tables.iter().max().context("the state has no table")?;
    faults::flip_bit(largest, length / 2, 0)?;
    store.start().await?;
    store.wait_for_log(0, REBUILDING).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    ledger.put(&s3(&store), 100_000).await?;
    ledger.check(&s3(&store)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_reveal_no_names_and_a_removed_disk_keeps_no_mirror() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(4).await?;
    store.admin(0).run(&["class", "set", "STANDARD", "--copies=2"])?;
    store.s3(0).create_bucket(PRIVATE_NAME).await?;
    ledger.put(&store.s3(0), INLINE_BYTES).await?;
    // The name is in the first mirror's log, and in the full backups of the later ones.
    for removal in [&["disk", "drain"][..], &["disk", "forget", "--force"]] {
        let disk = wait_for_mirrors(&store, 1, None).await?[0];
        ensure!(!reveals_name(&store, disk), "the mirror is not encrypted");
        store.admin(0).run(&[removal, &[&store.name(0, disk)]].concat())?;
        settle::until(settle::deadline(), async || {
            let disks: Vec<Value> = store.admin(0).get("/v1/disks")?;
            ensure!(disks[disk]["state"] == "removed", "{disks:?}");
            Ok(())
        })
        .await?;
        assert_eq!(mirrors_on(&store.path(0, disk)), Vec::<PathBuf>::new());
    }
    store.lose_data(0)?;
    store.start_machine(0).await?;
    ledger.check(&s3(&store)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_secret_is_retired_only_when_the_new_one_opens_the_mirror() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1).await?;
    let admin = store.admin(0);
    settle::until(settle::deadline(), async || admin.run(&["secret", "status"])).await?;
    store.stop(0).await?;
    let file = store.nodes.secret_file.clone();
    let old = fs::read_to_string(&file)?;
    let old_line = old
        .lines()
        .find(|line| line.starts_with("cluster_secret"))
        .context("no secret")?;
    let new_line = format!("cluster_secret = {}", "5a".repeat(32));
    fs::write(&file, format!("{old}\n{new_line}\n"))?;
    // This file prevents a new mirror.
    let obstacle = metadata(&store, 0).join("mirror-999999999");
    fs::write(&obstacle, "")?;
    store.start().await?;
    settle::until(settle::deadline(), async || admin.run(&["secret", "rotate"])).await?;
    settle::until(settle::deadline(), async || {
        let body = SecretRotationOptions { force: false };
        let response = format!("{:?}", admin.call(&RetireSecret { body }).await);
        ensure!(response.contains("a metadata mirror has no backup"), "{response}");
        Ok(())
    })
    .await?;
    fs::remove_file(obstacle)?;
    admin.run(&["secret", "retire"])?;
    ledger.put(&s3(&store), INLINE_BYTES).await?;
    store.lose_data(0)?;
    fs::write(&file, old.replace(old_line, &new_line))?;
    restart(&mut store, &mut ledger).await
}

fn reveals_name(store: &DiskStore, disk: usize) -> bool {
    let mirrors = mirrors_on(&store.path(0, disk));
    let mut files = mirrors
        .iter()
        .flat_map(|mirror| ["log", "full.ullage-backup"].map(|name| mirror.join(name)));
    files.any(|file| fs::read(file).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(PRIVATE_NAME)))
}

async fn start(disks: usize) -> anyhow::Result<(DiskStore, Ledger)> {
    let mut store = DiskStore::plan_in_memory(1, &vec![Medium::Directory; disks])?
        .context("directories are always available")?;
    store.start().await?;
    // A disk without a mirror may get its first view after it has come online.
    settle::until(settle::deadline(), async || {
        for disk in 0..disks {
            let view = metadata(&store, disk).join("view");
            ensure!(fs::metadata(&view)?.len() > 0, "{view:?} is empty");
        }
        Ok(())
    })
    .await?;
    let ledger = Ledger::create(&store.s3(0), 1).await?;
    Ok((store, ledger))
}

/// Without a limit, the only disk's capacity would follow the files of concurrent tests, and each change would be committed.
async fn start_with_constant_capacity(store: &mut DiskStore) -> anyhow::Result<Ledger> {
    let disk = format!("{},capacity=256MiB", store.path(0, 0).display());
    store.set_flag(0, "--disk", disk);
    store.start().await?;
    Ledger::create(&store.s3(0), 1).await
}

/// Waits until the mirror on the first disk has not been written for `duration_ms` of cluster time, and returns that time.
async fn wait_while_mirror_is_unchanged(store: &DiskStore, duration_ms: u64) -> anyhow::Result<u64> {
    let mut written = None;
    let mut since = 0;
    let limit = settle::deadline() + std::time::Duration::from_millis(2 * duration_ms);
    settle::until(limit, async || {
        let modified = fs::metadata(only_mirror(store, 0).await?.join("log"))?.modified()?;
        let now = cluster_time_ms(store)?;
        if written.replace(modified) != Some(modified) {
            since = now;
        }
        ensure!(
            now >= since + duration_ms,
            "at {now}, the mirror was last written at {since}"
        );
        Ok(now)
    })
    .await
}

fn cluster_time_ms(store: &DiskStore) -> anyhow::Result<u64> {
    let status: Value = store.admin(0).get("/v1/status")?;
    status["cluster_time_ms"]
        .as_u64()
        .context("the status has no cluster time")
}

fn s3(store: &DiskStore) -> S3 {
    store.s3(0).retrying(Fault::Kill)
}

async fn kill_under_load(store: &mut DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    ledger.start_load_during(&store.s3(0), Some(Fault::Kill));
    ledger.wait_for_writes(6).await?;
    store.kill(0)?;
    ledger.stop_load().await
}

async fn restart(store: &mut DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    store.start().await?;
    ledger.check(&s3(store)).await
}

fn expect_refusal(store: &mut DiskStore, text: &str) -> anyhow::Result<()> {
    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    ensure!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(text),
        "expected {text:?}: {output:?}"
    );
    Ok(())
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    ensure!(Command::new("cp").arg("-a").args([from, to]).status()?.success());
    Ok(())
}

/// Waits until exactly `count` disks hold a current mirror, and `except` is none of them. Returns their indexes.
async fn wait_for_mirrors(
    store: &DiskStore,
    count: usize,
    except: Option<usize>,
) -> anyhow::Result<Vec<usize>> {
    settle::until(settle::deadline(), async || {
        let disks: Vec<Value> = store.admin(0).get("/v1/disks")?;
        let has_mirror = |disk: &usize| {
            disks.iter().any(|it| {
                it["metadata_mirror"] == true && it["path"].as_str() == store.path(0, *disk).to_str()
            })
        };
        let found: Vec<usize> = (0..disks.len()).filter(has_mirror).collect();
        ensure!(
            found.len() == count && except.is_none_or(|disk| !found.contains(&disk)),
            "{disks:?}"
        );
        Ok(found)
    })
    .await
}

async fn wait_until_retired(store: &DiskStore, machine: usize, disks: usize) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let left: Vec<_> = (0..disks)
            .flat_map(|disk| mirrors_on(&store.path(machine, disk)))
            .collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
    .await
}

async fn only_mirror(store: &DiskStore, disk: usize) -> anyhow::Result<PathBuf> {
    settle::until(settle::deadline(), async || {
        let mut found = mirrors_on(&store.path(0, disk));
        ensure!(found.len() == 1, "{found:?}");
        Ok(found.remove(0))
    })
    .await
}

fn metadata(store: &DiskStore, disk: usize) -> PathBuf {
    store.path(0, disk).join("ullage-disk/metadata")
}

fn mirrors_on(disk: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(disk.join("ullage-disk/metadata"))
        .into_iter()
        .flatten()
        .flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect()
}
