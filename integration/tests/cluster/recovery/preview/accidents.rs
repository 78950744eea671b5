//! Mistakes and accidents in which a restore that took effect at once would lose data, or let an intruder back in.

use super::{
    BUCKET, CONSENTS, Contents, DISKS, create_user, directories_of, expect_acceptance_to_fail,
    expect_folders, expect_refusal, invite, plan_replacement, start, wait_for_report, wait_until_off_site,
    write_folder,
};
use crate::recovery::bucket::mark_time;
use anyhow::ensure;
use std::time::Duration;
use ullage_integration::friend::Friend;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, settle};

/// A friend whose files stay the same for this long has finished the work that the stopped server gave it.
/// It saves its marks every ten seconds.
const IDLE_TIME: Duration = Duration::from_secs(12);

#[tokio::test(flavor = "multi_thread")]
async fn backup_that_is_tested_with_some_of_the_stopped_servers_disks_changes_nothing() -> anyhow::Result<()>
{
    let mut store = start(1, DISKS).await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    let backup = store.nodes.directory().join("test.ullage-backup");
    admin.run(&["backup", &backup.to_string_lossy()])?;
    write_folder(&s3, "second").await?;
    wait_for_backup(&admin)?;
    let mirror = store.wait_for_mirror().await?;
    store.stop(0).await?;
    let before = Contents::read(directories_of(&store))?;

    let arguments = store.machine(0).arguments.clone();
    let omitted = format!("--disk={}", store.path(0, mirror).display());
    store.machine(0).arguments.retain(|it| *it != omitted);
    store.machine(0).data.set_extension("test");
    store.set_flag(0, "--restore-from", backup.display());
    store.start_machine(0).await?;
    wait_for_report(&admin, |it| it.needs.discard_later && it.needs.without_absent).await?;
    expect_folders(&s3, &["first"]).await?;
    store.stop(0).await?;
    before.expect_unchanged()?;

    store.machine(0).arguments = arguments;
    store.machine(0).data.set_extension("");
    store.start().await?;
    expect_folders(&s3, &["first", "second"]).await?;
    write_folder(&s3, "third").await?;
    admin.wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn forgotten_flag_loses_nothing_if_the_data_directory_dies_while_the_mirror_is_unplugged()
-> anyhow::Result<()> {
    let mut store = start(1, DISKS).await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    store.stop(0).await?;
    store.set_flag(0, "--restore-from", "vendors");
    store.start().await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    let mirror = store.wait_for_mirror().await?;
    wait_for_backup(&admin)?;
    // The next backup is seconds away, so only the mirror has these writes.
    write_folder(&s3, "second").await?;
    store.lose_data(0)?;
    store.disk(0, mirror).unmount()?;
    let others = (0..DISKS).filter(|disk| *disk != mirror);
    let before = Contents::read(others.map(|disk| store.path(0, disk)).collect())?;

    store.machine(0).spawn()?;
    let report = preview::wait(&admin).await?;
    ensure!(report.needs.without_absent, "{report:?}");
    expect_refusal(&s3, &Request::object("PUT", BUCKET, "new")).await?;
    before.expect_unchanged()?;

    store.disk(0, mirror).mount()?;
    assert_eq!(store.wait_for_no_preview(0).await?, None);
    store.start().await?;
    expect_folders(&s3, &["first", "second"]).await?;
    write_folder(&s3, "third").await?;
    admin.wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_state_of_a_removed_friend_is_read_only_and_is_replaced_by_a_current_friends()
-> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let original = store.admin(0);
    let deleted_keys = create_user(&store, "mallory")?.credentials().clone();
    let mut removed = invite(&store, "anna", 101).await?;
    wait_until_off_site(&original).await?;
    removed.daemon.kill()?;
    original.run(&["vendor", "remove", "anna", "--force", "--yes"])?;
    original.run(&["user", "delete", "mallory"])?;
    let mut current = invite(&store, "ben", 102).await?;
    write_folder(&store.s3(0), "second").await?;
    wait_until_off_site(&original).await?;
    current.daemon.kill()?;
    store.kill(0)?;

    let new = plan_replacement(&mut store)?;
    let (admin, s3) = (store.admin(new), store.s3(new));
    let deleted_user = S3::new(s3.address(), deleted_keys);
    store.machine(new).spawn()?;
    removed.run(&[])?;
    let old = preview::wait(&admin).await?;
    let access = old.access.concat();
    ensure!(
        access.contains("mallory") || access.contains(&deleted_user.credentials().access_key),
        "the report does not list the key that works again: {old:?}"
    );
    expect_folders(&s3, &["first"]).await?;
    expect_refusal(&s3, &Request::object("PUT", BUCKET, "new")).await?;
    expect_refusal(&deleted_user, &Request::object("GET", BUCKET, "first/inline")).await?;

    current.run(&[])?;
    let newer = wait_for_report(&admin, |it| it.id != old.id).await?;
    ensure!(newer.time_ms > old.time_ms, "{old:?} was replaced by {newer:?}");
    expect_acceptance_to_fail(&admin, &old, &CONSENTS)?;
    assert_eq!(preview::accept(&admin).await?.id, newer.id);
    expect_folders(&s3, &["first", "second"]).await?;
    expect_denial(&deleted_user).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rehearsal_on_a_spare_machine_leaves_the_friend_with_the_original() -> anyhow::Result<()> {
    let mut store = start(1, DISKS).await?;
    let friend = invite(&store, "anna", 101).await?;
    wait_until_off_site(&store.admin(0)).await?;
    store.stop(0).await?;
    let original = Contents::read(directories_of(&store))?;
    let friends_files = read_when_idle(&friend).await?;

    let spare = plan_replacement(&mut store)?;
    store.machine(spare).spawn()?;
    let is_complete = |it: &preview::Report| it.objects == Some(3) && it.unreadable_objects == Some(0);
    wait_for_report(&store.admin(spare), is_complete).await?;
    expect_folders(&store.s3(spare), &["first"]).await?;
    store.stop(spare).await?;
    original.expect_unchanged()?;
    friends_files.expect_unchanged()?;

    store.start_machine(0).await?;
    store.wait_for_disks(DISKS).await?;
    write_folder(&store.s3(0), "second").await?;
    wait_until_off_site(&store.admin(0)).await?;
    expect_folders(&store.s3(0), &["first", "second"]).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn stolen_key_stays_deleted_when_the_emptied_bucket_is_restored() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let admin = store.admin(0);
    let thief = create_user(&store, "careless")?;
    let colleague = create_user(&store, "careful")?;
    let until = mark_time(&admin).await?;
    for key in thief.list_keys(BUCKET, "").await? {
        thief.delete(BUCKET, &key).await?;
    }
    admin.run(&["key", "delete", &thief.credentials().access_key])?;
    store.stop(0).await?;

    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", until);
    let report = store.start_and_accept().await?;
    ensure!(
        report.needs.discard_later && !report.needs.widen_access,
        "{report:?}"
    );
    expect_folders(&colleague, &["first"]).await?;
    expect_denial(&thief).await
}

#[tokio::test(flavor = "multi_thread")]
async fn stolen_key_stays_deleted_when_an_external_backup_replaces_the_working_store() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let admin = store.admin(0);
    let thief = create_user(&store, "careless")?;
    let colleague = create_user(&store, "careful")?;
    let backup = store.nodes.directory().join("old.ullage-backup");
    admin.run(&["backup", &backup.to_string_lossy()])?;
    let until = mark_time(&admin).await?;
    admin.run(&["key", "delete", &thief.credentials().access_key])?;
    store.stop(0).await?;

    store.set_flag(0, "--restore-from", backup.display());
    store.set_flag(0, "--restore-until", until);
    let report = store.start_and_accept().await?;
    ensure!(!report.needs.widen_access, "{report:?}");
    expect_folders(&colleague, &["first"]).await?;
    expect_denial(&thief).await
}

async fn expect_denial(s3: &S3) -> anyhow::Result<()> {
    let response = s3.retrying(Fault::Restore).get(BUCKET, "first/inline").await?;
    response.expect(403).map(drop)
}

async fn read_when_idle(friend: &Friend) -> anyhow::Result<Contents> {
    settle::until(settle::deadline(), async || {
        let contents = Contents::read(vec![friend.disk.clone()])?;
        tokio::time::sleep(IDLE_TIME).await;
        contents.expect_unchanged()?;
        Ok(contents)
    })
    .await
}
