//! A preview finds the states that accepting it would discard, wherever they are and whenever they appear.

use super::{
    BUCKET, create_user, expect_acceptance_to_fail, expect_folders, now_ms, start, wait_for_report,
    write_folder,
};
use anyhow::ensure;
use std::fs;
use std::time::{Duration, SystemTime};
use ullage_integration::disks::Medium;
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::preview::{self, Report};
use ullage_integration::retry::Fault;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, settle};
use ullage_s3_protocol::time::UnixMs;

const OTHER_CONSENTS: [&str; 2] = ["--without-absent", "--widen-access"];

#[tokio::test(flavor = "multi_thread")]
async fn damaged_replica_of_a_waiting_peer_needs_consent() -> anyhow::Result<()> {
    let mut store = start(3, 1).await?;
    let admin = store.admin(0);
    wait_for_backup(&admin)?;
    store.stop(2).await?;
    fs::remove_dir_all(layout::metad(&store.machine(2).data).join("raft-log"))?;
    (0..2).try_for_each(|machine| store.lose_data(machine))?;
    store.set_flag_on_all("--restore-from", "vendors");
    store.nodes.spawn()?;

    let [empty, damaged] = [2, 3].map(|number| format!("{}:{NODE_PORT}", store.nodes.ip(number)));
    let report = wait_for_report(&admin, |it| it.absent.is_empty() && discards(it, &damaged)).await?;
    ensure!(!discards(&report, &empty), "{report:?}");
    let message = expect_acceptance_to_fail(&admin, &report, &OTHER_CONSENTS)?;
    ensure!(message.contains("needs --discard-later"), "{message}");
    store.start_and_accept().await?;
    expect_folders(&store.s3(2), &["first"]).await
}

/// The copy has the later incarnation, but lacks what the original has written since the two parted.
#[tokio::test(flavor = "multi_thread")]
async fn replica_that_is_no_ancestor_of_the_backup_needs_consent() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let admin = store.admin(0);
    let directory = store.nodes.directory().display().to_string();
    let [of_original, of_copy] = ["original", "copy"].map(|name| format!("{directory}/{name}.ullage-backup"));
    admin.run(&["backup", &of_original])?;
    write_folder(&store.s3(0), "second").await?;
    store.stop(0).await?;

    let copy = store.add_machine(&[Medium::Directory])?;
    store.init_disk(copy, 0)?;
    store.remove_flag(copy, "--peers");
    store.set_flag(copy, "--restore-from", of_original);
    store.start_machine(copy).await?;
    preview::accept(&store.admin(copy)).await?;
    // The copy serves at once, although none of its disks can confirm its history.
    store.admin(copy).run(&["backup", &of_copy])?;
    store.stop(copy).await?;

    store.set_flag(0, "--restore-from", of_copy);
    store.set_flag(0, "--restore-until", UnixMs(now_ms()?).iso8601());
    store.machine(0).spawn()?;
    let report = wait_for_report(&admin, |it| discards(it, "own metadata")).await?;
    let message = expect_acceptance_to_fail(&admin, &report, &OTHER_CONSENTS)?;
    ensure!(message.contains("needs --discard-later"), "{message}");

    store.stop(0).await?;
    store.remove_flag(0, "--restore-from");
    store.remove_flag(0, "--restore-until");
    store.start_machine(0).await?;
    expect_folders(&store.s3(0), &["first", "second"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn key_stays_deleted_if_the_backup_that_shows_its_deletion_arrives_late() -> anyhow::Result<()> {
    let mut store = start(3, 1).await?;
    let admin = store.admin(0);
    let thief = create_user(&store, "careless")?;
    let colleague = create_user(&store, "careful")?;
    let backup = store.nodes.directory().join("old.ullage-backup");
    admin.run(&["backup", &backup.to_string_lossy()])?;
    admin.run(&["key", "delete", &thief.credentials().access_key])?;
    wait_for_backup(&admin)?;
    // A disk reveals a later backup through its marks, which it gets with a heartbeat and saves every ten seconds.
    let marks = store.path(2, 0).join("ullage-disk/device/backup/marks");
    let known_by = SystemTime::now() + Duration::from_secs(3);
    settle::until(settle::deadline(), async || {
        write_folder(&store.s3(0), "second").await?;
        ensure!(
            fs::metadata(&marks)?.modified()? > known_by,
            "the marks are not saved"
        );
        let backup = wait_for_backup(&admin)?;
        ensure!(backup["domains"] == 3, "{backup}");
        Ok(())
    })
    .await?;
    (0..3).try_for_each(|machine| store.lose_data(machine))?;
    store.set_flag_on_all("--restore-from", backup.display());

    // Only the third machine still has the backup on the vendors.
    for machine in 0..2 {
        store.disk(machine, 0).replace(Medium::Directory)?;
        store.init_disk(machine, 0)?;
        store.machine(machine).spawn()?;
    }
    let report = preview::wait(&admin).await?;
    ensure!(!report.needs.discard_later, "{report:?}");
    store.machine(2).spawn()?;
    wait_for_report(&admin, |it| discards(it, "the newest backup")).await?;

    store.start_and_accept().await?;
    for (s3, status) in [(colleague, 200), (thief, 403)] {
        let response = s3.retrying(Fault::Restore).get(BUCKET, "first/inline").await?;
        response.expect(status)?;
    }
    Ok(())
}

/// Whether the report asks for consent, and names `place` among what accepting would discard.
fn discards(report: &Report, place: &str) -> bool {
    report.needs.discard_later && report.later.iter().any(|sentence| sentence.contains(place))
}
