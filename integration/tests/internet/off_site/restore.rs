//! Only the secret file and the friends are left.

use super::{BUCKET, Home, MIB, NAMES, STANDSTILL, content, now_ms};
use crate::advice;
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use ullage_integration::clients::Client;
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::preview::{self, Report};
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

const DELETION_DELAY_MS: u64 = 2000;

/// The state of the bucket after each operation, with the time of its acknowledgement.
struct Journal {
    seed: u64,
    states: Vec<(u64, BTreeMap<String, Content>)>,
}

impl Journal {
    /// Creates, overwrites or deletes one of a few objects.
    async fn step(&mut self, s3: &S3) -> anyhow::Result<()> {
        let number = self.states.len();
        let mut state = self
            .states
            .last()
            .map(|(_, state)| state.clone())
            .unwrap_or_default();
        let key = format!("key-{}", number % 7);
        if number % 5 == 4 {
            s3.delete(BUCKET, &key).await?;
            state.remove(&key);
        } else {
            let content = Content::new(self.seed, &number.to_string(), [100, 40_000, 300_000][number % 3]);
            s3.put(BUCKET, &key, Body::Content(content)).await?;
            state.insert(key, content);
        }
        self.states.push((now_ms()?, state));
        Ok(())
    }

    /// Checks that the bucket has a state from between the last operation before `from` and the first one after `to`.
    async fn check(&self, s3: &S3, from: u64, to: u64) -> anyhow::Result<()> {
        let mut found = BTreeMap::new();
        for key in s3.list_keys(BUCKET, "").await? {
            let bytes = s3.get(BUCKET, &key).await?.body.clone();
            found.insert(key, bytes.to_vec());
        }
        let first = self
            .states
            .iter()
            .rposition(|(time, _)| *time < from)
            .context("nothing was announced")?;
        let last = self
            .states
            .iter()
            .position(|(time, _)| *time > to)
            .context("there was no backlog")?;
        let is_found = |state: &BTreeMap<String, Content>| {
            found
                == state
                    .iter()
                    .map(|(key, content)| (key.clone(), content.to_vec()))
                    .collect()
        };
        let restored = self.states.iter().rposition(|(_, state)| is_found(state));
        println!(
            "restored the state after operation {restored:?} of {}",
            self.states.len()
        );
        ensure!(
            restored.is_some_and(|it| (first..=last).contains(&it)),
            "expected {first} to {last}"
        );
        Ok(())
    }
}

fn write_tree(work: &Path, seed: u64, name: &str) -> anyhow::Result<()> {
    std::fs::create_dir_all(work.join("tree"))?;
    let mut bytes = vec![0; 6 << 20];
    let mut hasher = blake3::Hasher::new();
    hasher
        .update(&seed.to_be_bytes())
        .update(name.as_bytes())
        .finalize_xof()
        .fill(&mut bytes);
    Ok(std::fs::write(work.join("tree/file"), bytes)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_is_destroyed_during_a_prune_returns_to_the_announced_time() -> anyhow::Result<()> {
    const TEST: &str = "server_that_is_destroyed_during_a_prune_returns_to_the_announced_time";
    let seed = seed::announce(TEST);
    let Some(mut home) = Home::start("1GiB", &[]).await? else {
        return Ok(());
    };
    let (s3, work) = (home.s3(), tempfile::tempdir()?);
    let Some(restic) = Client::for_address(TEST, "restic", s3.address(), s3.credentials()) else {
        return Ok(());
    };
    let restic = restic
        .with_env("RESTIC_REPOSITORY", &format!("s3:http://{}/restic", s3.address()))
        .with_env("RESTIC_PASSWORD", "cellar");
    let run = |arguments: &[&str]| restic.run(work.path(), &[&["--no-cache"], arguments].concat());
    home.admin().run(&[
        "deletion-delay",
        "set",
        "--yes",
        &format!("{DELETION_DELAY_MS}ms"),
    ])?;
    run(&["init"])?;
    write_tree(work.path(), seed, "first")?;
    run(&["backup", "tree"])?;

    // The announced time falls between two operations of a running client.
    let (mut journal, backed_up) = (
        Journal {
            seed,
            states: Vec::new(),
        },
        now_ms()?,
    );
    journal.step(&s3).await?;
    let begun = now_ms()?;
    settle::until(settle::deadline(), async || {
        journal.step(&s3).await?;
        ensure!(home.status().await?.safe_until_ms > Some(begun.max(backed_up)));
        Ok(())
    })
    .await?;
    home.limit(STANDSTILL)?;
    write_tree(work.path(), seed, "second")?;
    run(&["backup", "tree"])?;
    run(&["forget", "--keep-last=1", "--prune"])?;
    let pruned = now_ms()?;
    settle::until(settle::deadline(), async || {
        journal.step(&s3).await?;
        ensure!(now_ms()? > pruned + 5 * DELETION_DELAY_MS);
        Ok(())
    })
    .await?;
    write_tree(work.path(), seed, "third")?;
    run(&["backup", "tree"])?;
    let mut prune = restic.command(work.path(), &["--no-cache", "forget", "--keep-last=1", "--prune"]);
    let mut prune = prune.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let locked = settle::until(settle::deadline(), async || {
        ensure!(!s3.list_keys("restic", "locks/").await?.is_empty() || prune.try_wait()?.is_some());
        Ok(())
    });
    locked.await?;
    let status = home.status().await?;
    let announced = status.safe_until_ms.context("nothing is announced")?;
    ensure!(
        announced < pruned && status.behind_ms > DELETION_DELAY_MS,
        "{status:#?}"
    );
    let address = home.destroy_and_preview()?;
    prune.kill()?;
    prune.wait()?;

    settle::until(settle::deadline(), async || {
        let finding = home.store.wait_for_finding(0, "metadata_starting").await?;
        ensure!(
            finding.cause.contains("no vendor has offered a backup")
                && finding.next_step.contains("--cluster-address"),
            "{finding:?}"
        );
        Ok(())
    })
    .await?;

    // Either friend may have the newest metadata, and each has half of the chunks.
    home.friends[0].run(&["--cluster-address", &address])?;
    expect_refusal_without(&home, NAMES[1]).await?;
    let before = home.traffic()?.0;
    home.friends[1].run(&["--cluster-address", &address])?;
    wait_for_all_friends(&home).await?;
    preview::accept(&home.admin()).await?;
    let s3 = home.s3();
    // The time is taken just before the command that fixes the state is proposed.
    settle::during(Fault::Restore, settle::deadline(), async || {
        journal.check(&s3, announced, announced + 2000).await
    })
    .await?;
    run(&["--no-lock", "check", "--read-data"])?;
    run(&["--no-lock", "restore", "--target=restored", "latest"])?;
    write_tree(work.path(), seed, "first")?;
    ensure!(
        std::fs::read(work.path().join("restored/tree/file"))?
            == std::fs::read(work.path().join("tree/file"))?
    );

    println!("{}", home.admin().run(&["status"])?);
    home.limit("none")?;
    home.admin().wait_until_replicated(settle::deadline()).await?;
    home.admin().wait_until_healthy(settle::deadline()).await?;
    home.wait_until_safe().await?;
    println!("{}", home.admin().run(&["status"])?);
    let sent = home.traffic()?.0 - before;
    ensure!(sent < 3 * MIB, "{sent} bytes were sent to the friends again");
    home.wait_for_status(|it| it.friends.iter().all(|friend| friend.online))
        .await?;
    home.admin().run(&["off-site", "check", "--samples=2"])?;
    for friend in &mut home.friends {
        friend.daemon.kill()?;
    }
    run(&["--no-lock", "check", "--read-data"])?;
    journal.check(&s3, announced, announced + 2000).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_without_a_lost_friend_returns_the_rest_and_reports_the_loss() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[("--vendors-dead-ms", "10s")]).await? else {
        return Ok(());
    };
    home.invite(NAMES[0], "256MiB", &["--off-site"]).await?;
    home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
    home.put("kept", MIB).await?;
    home.wait_until_safe().await?;
    // The friend with more space gets the next chunk.
    home.invite(NAMES[1], "1GiB", &["--off-site"]).await?;
    home.put("lost", MIB).await?;
    let status = home.wait_until_safe().await?;
    ensure!(status.friends[1].stored_bytes > 0, "{status:#?}");
    // This round's predecessor has then had time to reach both friends.
    home.put("inline", 100).await?;
    home.wait_until_safe().await?;

    home.friends[1].daemon.kill()?;
    let address = home.destroy_and_preview()?;
    home.friends[0].run(&["--cluster-address", &address])?;
    let report = expect_refusal_without(&home, NAMES[1]).await?;
    assert_eq!(report.unreadable_objects, Some(1));
    let output = home.friends[0].command(&["status"])?.output()?;
    let shown = String::from_utf8_lossy(&output.stdout);
    ensure!(
        shown.contains("Nothing needs to be done") && !shown.contains("internet connection"),
        "{output:?}"
    );
    preview::accept(&home.admin()).await?;
    let s3 = home.s3();
    settle::during(Fault::Restore, settle::deadline(), async || {
        s3.check(BUCKET, "kept", content("kept", MIB)).await
    })
    .await?;
    println!("{}", home.admin().run(&["status"])?);
    let delete_lost = advice::paste(&home.admin(), Code::DataLost, commands::FORCE_DELETE_LOST, &[]).await?;
    ensure!(home.status().await?.safe_until_ms.is_none());
    let lost = home.admin().run(&["fat", "lost"])?;
    ensure!(lost.contains("lost") && !lost.contains("kept"), "{lost}");

    // The friend may still return, so its object stays until the friend is removed.
    let skipped = delete_lost.output()?;
    let keys = s3.list_keys(BUCKET, "").await?;
    ensure!(keys.iter().any(|key| key == "lost"), "{skipped:?}");

    // The deleted objects stay on the lost disks for two weeks, which must not keep the restore from ending.
    home.admin()
        .run(&["vendor", "remove", NAMES[1], "--force", "--yes"])?;
    // Both commands are refused while the chunks are being counted.
    settle::until(settle::deadline(), async || {
        delete_lost.run()?;
        let keys = s3.list_keys(BUCKET, "").await?;
        ensure!(keys.iter().all(|key| key != "lost"), "{keys:?}");
        Ok(())
    })
    .await?;
    let complete = ["vendor", "delete-quarantined", "--yes"];
    settle::until(settle::deadline(), async || home.admin().run(&complete)).await?;
    home.admin().wait_until_healthy(settle::deadline()).await?;
    home.store.wait_for_no_finding(0, "disk_draining").await?;
    home.wait_until_safe().await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_announced_that_a_restore_from_a_stale_friend_would_miss() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
    home.wait_until_safe().await?;
    home.friends[0].daemon.kill()?;
    home.wait_for_status(|it| !it.friends[0].online).await?;
    let invited = now_ms()?;
    home.invite(NAMES[1], "1GiB", &["--off-site"]).await?;
    home.put("new", 100_000).await?;
    let is_waiting = |obstacle: &String| obstacle.contains("must first learn of the new friends");
    let status = home
        .wait_for_status(|it| it.waiting_chunks == 0 && it.obstacle.as_ref().is_some_and(is_waiting))
        .await?;
    ensure!(status.safe_until_ms < Some(invited + 2000), "{status:#?}");

    // Once the first friend knows the second, it may be stale again.
    home.friends[0].run(&[])?;
    home.wait_until_safe().await?;
    home.put("newer", 100).await?;
    home.wait_until_safe().await?;
    home.friends[0].daemon.kill()?;
    home.wait_for_status(|it| !it.friends[0].online).await?;
    home.put("newest", 100_000).await?;
    home.wait_until_safe().await?;
    let address = home.destroy_and_preview()?;
    home.friends[0].run(&["--cluster-address", &address])?;
    expect_refusal_without(&home, NAMES[1]).await?;
    home.friends[1].run(&["--cluster-address", &address])?;
    read_and_accept(&home, &["newest"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_names_a_friend_that_was_declared_lost_and_has_returned() -> anyhow::Result<()> {
    let timeouts = [("--vendors-dead-ms", "10s"), ("--vendors-lost-after-ms", "15s")];
    let Some(mut home) = Home::start("1GiB", &timeouts).await? else {
        return Ok(());
    };
    // Each friend learns of the other.
    for key in ["first", "second"] {
        home.put(key, 100).await?;
        home.wait_until_safe().await?;
    }
    home.admin()
        .run(&["vendor", "set", NAMES[0], "--lost-after", "1s"])?;
    home.friends[0].daemon.kill()?;
    home.store.wait_for_log(0, "vendor declared lost").await?;
    home.put("old", 100_000).await?;
    home.wait_until_safe().await?;
    home.friends[1].daemon.kill()?;
    home.friends[0].run(&[])?;
    home.wait_for_status(|it| it.friends[0].online && !it.friends[1].online)
        .await?;
    home.put("new", 100_000).await?;
    home.wait_until_safe().await?;

    let address = home.destroy_and_preview()?;
    home.friends[1].run(&["--cluster-address", &address])?;
    // This friend's state does not show that the other one has returned and has a later point.
    wait_for_preview_without(&home, NAMES[0]).await?;
    home.friends[0].run(&["--cluster-address", &address])?;
    read_and_accept(&home, &["new", "old"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_from_a_removed_friend_is_replaced_once_a_current_one_connects() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    for name in NAMES {
        home.invite(name, "1GiB", &["--off-site"]).await?;
    }
    home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
    home.put("old", 100_000).await?;
    home.wait_until_safe().await?;
    for (index, name) in NAMES.into_iter().enumerate() {
        home.friends[index].daemon.kill()?;
        home.admin()
            .run(&["vendor", "remove", name, "--force", "--yes"])?;
    }
    home.invite("dora", "1GiB", &["--off-site"]).await?;
    home.put("new", 100_000).await?;
    home.wait_until_safe().await?;

    let address = home.destroy_and_preview()?;
    home.friends[0].run(&["--cluster-address", &address])?;
    let stale = expect_refusal_without(&home, NAMES[1]).await?;
    let stale_id = stale.id.context("the preview has no ID")?;
    let write = Request::object("PUT", BUCKET, "forked");
    home.s3().send(&write, Body::Bytes(b"x")).await?.expect(503)?;

    home.friends[2].run(&["--cluster-address", &address])?;
    wait_for_all_friends(&home).await?;
    let accept_stale = [
        "restore",
        "accept",
        &stale_id,
        "--yes",
        "--discard-later",
        "--without-absent",
        "--widen-access",
    ];
    let refusal = home.admin().output(&accept_stale)?;
    ensure!(refusal.status.code() == Some(1), "{refusal:?}");
    read_and_accept(&home, &["new", "old"]).await
}

/// Waits until the preview reports `absent`, and not the other friend in [`NAMES`], as absent.
async fn wait_for_preview_without(home: &Home, absent: &str) -> anyhow::Result<Report> {
    settle::until(settle::deadline(), async || {
        let report = preview::wait(&home.admin()).await?;
        let text = report.absent.join(" ");
        ensure!(
            NAMES
                .into_iter()
                .all(|name| text.contains(name) == (name == absent)),
            "absent: {text}"
        );
        Ok(report)
    })
    .await
}

/// Checks that the preview cannot be accepted unless the operator gives up the `absent` friend.
async fn expect_refusal_without(home: &Home, absent: &str) -> anyhow::Result<Report> {
    let report = wait_for_preview_without(home, absent).await?;
    let accept = ["restore", "accept", "--yes", "--discard-later", "--widen-access"];
    let refusal = home.admin().output(&accept)?;
    ensure!(
        refusal.status.code() == Some(1)
            && String::from_utf8_lossy(&refusal.stderr).contains("--without-absent"),
        "{refusal:?}"
    );
    Ok(report)
}

async fn wait_for_all_friends(home: &Home) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let report = preview::wait(&home.admin()).await?;
        ensure!(!report.needs.without_absent, "{:?}", report.absent);
        Ok(())
    })
    .await
}

/// Reads objects of 100,000 bytes from the preview, accepts it, and reads them from the store.
async fn read_and_accept(home: &Home, keys: &[&str]) -> anyhow::Result<()> {
    wait_until_readable(home, keys).await.context("in the preview")?;
    wait_for_all_friends(home).await?;
    preview::accept(&home.admin()).await?;
    wait_until_readable(home, keys).await
}

async fn wait_until_readable(home: &Home, keys: &[&str]) -> anyhow::Result<()> {
    for key in keys {
        let read = async || home.check(key, 100_000).await;
        settle::during(Fault::Restore, settle::deadline(), read).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_from_a_removed_friend_is_reported_and_can_be_repeated() -> anyhow::Result<()> {
    let Some(mut home) = Home::start_alone(&[]).await? else {
        return Ok(());
    };
    home.invite(NAMES[0], "1GiB", &["--off-site"]).await?;
    home.admin().run(&["class", "update", "STANDARD", "--off-site"])?;
    home.put("old", 100_000).await?;
    home.wait_until_safe().await?;
    home.friends[0].daemon.kill()?;
    home.admin()
        .run(&["vendor", "remove", NAMES[0], "--force", "--yes"])?;
    home.invite(NAMES[1], "1GiB", &["--off-site"]).await?;
    home.put("new", 100_000).await?;
    home.wait_until_safe().await?;

    let address = home.destroy_and_preview()?;
    home.friends[0].run(&["--cluster-address", &address])?;
    wait_for_all_friends(&home).await?;
    preview::accept(&home.admin()).await?;
    // Nothing that the store can reach shows that the state is old, so it asks the operator to check.
    let review = home
        .store
        .wait_for_finding(0, "restore_needs_review")
        .await?
        .next_step;
    ensure!(
        review.contains("every current friend") && !review.contains("--restore-until"),
        "{review}"
    );
    // The friend rejoins with a new ID and a new name, so the next restore can recognise only its key.
    home.friends[1].run(&["--cluster-address", &address, "--name", "renamed"])?;
    let finding = home.store.wait_for_finding(0, "restore_missed_backup").await?;
    ensure!(!home.admin().status()?.healthy, "{finding:?}");
    let flags = finding
        .next_step
        .split('`')
        .nth(1)
        .context("there is no advice")?;
    home.store.stop(0).await?;
    home.store.remove_flag(0, "--restore-from");
    let arguments = &mut home.store.machine(0).arguments;
    arguments.extend(flags.split(' ').map(str::to_owned));
    home.store.start_machine(0).await?;
    // The first preview may come from the removed friend.
    settle::during(Fault::Restore, settle::deadline(), async || {
        let keys = home.s3().list_keys(BUCKET, "").await?;
        ensure!(keys == ["new", "old"], "{keys:?}");
        Ok(())
    })
    .await?;
    wait_for_all_friends(&home).await?;
    preview::accept(&home.admin()).await?;
    wait_until_readable(&home, &["new", "old"]).await?;
    ensure!(home.admin().status()?.finding("restore_missed_backup").is_none());
    Ok(())
}
