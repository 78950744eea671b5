//! `ullage admin restore accept`: the consent that it needs, what it leaves to do, and a power cut while it runs.

use super::{
    BUCKET, CONSENTS, Contents, DISKS, expect_acceptance_to_fail, expect_folders, start, wait_for_report,
    write_folder,
};
use crate::recovery::bucket::mark_time;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::DiskStore;
use ullage_integration::http1::Body;
use ullage_integration::preview::{self, Needs};
use ullage_integration::retry::Fault;
use ullage_integration::s3::{DEFAULT_REGION, Request, Response, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, settle};
use ullage_s3_client::signing::sha256_hex;

/// Each step of an acceptance takes only milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const DAMAGE_ADVICE: &str = "delete it, and start with --restore-from";

#[tokio::test(flavor = "multi_thread")]
async fn is_refused_without_each_consent_and_takes_an_absent_disk_back_later() -> anyhow::Result<()> {
    let mut store = start(1, DISKS).await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    put_policy(&s3, "Allow").await?;
    let until = mark_time(&admin).await?;
    put_policy(&s3, "Deny").await?;
    write_folder(&s3, "second").await?;
    let absent = (store.wait_for_mirror().await? + 1) % DISKS;
    store.stop(0).await?;
    store.disk(0, absent).unmount()?;
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", until);
    store.machine(0).spawn()?;

    let everything = Needs {
        discard_later: true,
        without_absent: true,
        widen_access: true,
    };
    let report = wait_for_report(&admin, |it| it.needs == everything).await?;
    ensure!(report.access.concat().contains(BUCKET), "{report:?}");
    let text = admin.run(&["restore", "status"])?;
    let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    for sentences in [&report.later, &report.absent, &report.access] {
        let sentence = sentences.first().with_context(|| format!("{report:?}"))?;
        ensure!(
            words(&text).contains(&words(sentence)),
            "{sentence:?} is not in: {text}"
        );
    }

    for missing in CONSENTS {
        let given = Vec::from_iter(CONSENTS.into_iter().filter(|flag| *flag != missing));
        let message = expect_acceptance_to_fail(&admin, &report, &given)?;
        ensure!(message.contains(&format!("needs {missing}")), "{message}");
    }
    // The server refuses too, and not only the command.
    for missing in ["discard_later", "without_absent", "widen_access"] {
        let mut body =
            json!({"id": report.id, "discard_later": true, "without_absent": true, "widen_access": true});
        body[missing] = false.into();
        post_acceptance(&store, 0, &body).await?.expect(409)?;
    }
    // Without a terminal, the command cannot ask.
    let mut unconfirmed = admin.command(&["restore", "accept"])?;
    let output = output_within(unconfirmed.args(CONSENTS), ready_deadline())?;
    ensure!(!output.status.success(), "{output:?}");
    assert_eq!(preview::status(&admin).await?.state, "preview");

    admin.run(&[&["restore", "accept", "--yes"][..], &CONSENTS].concat())?;
    let accepted = preview::status(&admin).await?;
    ensure!(
        accepted.state == "none" && accepted.id == report.id,
        "{accepted:?}"
    );
    ensure!(
        !store.machine(0).daemon.has_exited()?,
        "the node has not restarted in its own process"
    );
    store.start().await?;
    write_folder(&s3, "third").await?;
    let id = report.id.as_deref().context("the preview has no ID")?;
    admin.run(&["restore", "accept", id, "--yes"])?;
    expect_folders(&s3, &["first", "third"]).await?;

    store.disk(0, absent).mount()?;
    store.wait_for_disks(DISKS).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    expect_folders(&s3, &["first", "third"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_time_has_no_effect_on_restarts_and_rebuilds() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let until = mark_time(&store.admin(0)).await?;
    write_folder(&store.s3(0), "second").await?;
    store.stop(0).await?;
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", until);
    accept_and_restart(&mut store).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_external_backup_has_no_effect_on_restarts_and_rebuilds() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let backup = store.nodes.directory().join("old.ullage-backup");
    store.admin(0).run(&["backup", &backup.to_string_lossy()])?;
    write_folder(&store.s3(0), "second").await?;
    // The disks have a current mirror, so only a new request gives a preview.
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", backup.display());
    accept_and_restart(&mut store).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_replica_stays_quarantined_when_it_is_moved_aside() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    wait_for_backup(&store.admin(0))?;
    store.stop(0).await?;
    let metad = layout::metad(&store.machine(0).data);
    fs::remove_dir_all(metad.join("raft-log"))?;
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--metadata-mirror", false);
    store.machine(0).spawn()?;
    preview::wait(&store.admin(0)).await?;
    let reason = fs::read_to_string(metad.join("quarantine"))?;

    store.start_and_accept().await?;
    assert_eq!(
        fs::read_to_string(metad.join("before-restore-1/quarantine"))?,
        reason
    );
    expect_folders(&store.s3(0), &["first"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_accepted_state_changes_nothing_and_the_advice_gives_a_new_preview() -> anyhow::Result<()> {
    let mut store = start(1, 2).await?;
    let until = mark_time(&store.admin(0)).await?;
    let mut state = store.admin(0).plain_backup()?;
    write_folder(&store.s3(0), "second").await?;
    store.stop(0).await?;
    // As after a power cut that follows an acceptance. Only the digest at the end of the file reveals this damage.
    let metad = layout::metad(&store.machine(0).data);
    let accepted = metad.join("accepted.ullage-backup");
    *state.last_mut().context("the backup is empty")? ^= 1;
    fs::write(&accepted, state)?;
    let before = Contents::read(vec![metad])?;

    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(
        !output.status.success()
            && message.contains(&*accepted.to_string_lossy())
            && message.contains(DAMAGE_ADVICE),
        "{output:?}"
    );
    before.expect_unchanged()?;

    fs::remove_file(accepted)?;
    store.start().await?;
    expect_folders(&store.s3(0), &["first", "second"]).await?;
    store.stop(0).await?;
    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", until);
    store.start_and_accept().await?;
    expect_folders(&store.s3(0), &["first"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_is_restored_again_if_the_state_is_damaged_after_the_move() -> anyhow::Result<()> {
    let mut store = Standalone::start(Options::single()).await?;
    store.s3()?.create_bucket(BUCKET).await?;
    write_folder(&store.s3()?, "first").await?;
    let admin = Admin::for_standalone(&store)?;
    wait_for_backup(&admin)?;
    let state = admin.plain_backup()?;
    store.stop().await?;
    let metad = layout::metad(store.data());
    let recovered = metad.join("recovered.ullage-backup");
    fs::remove_dir_all(&metad)?;
    fs::create_dir(&metad)?;
    fs::write(&recovered, &state[..state.len() - 1])?;

    store.spawn()?;
    let status = store.wait_exit(ready_deadline()).await?;
    let log = store.log()?;
    ensure!(
        !status.success() && log.contains(DAMAGE_ADVICE),
        "{status}: {log}"
    );

    fs::remove_file(recovered)?;
    let mut options = Options::single().at(store.data());
    options.arguments.push("--restore-from=vendors".to_owned());
    let restored = Standalone::start(options).await?;
    preview::accept(&Admin::for_standalone(&restored)?).await?;
    expect_folders(&restored.s3()?, &["first"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_is_killed_during_acceptance_keeps_its_earlier_metadata() -> anyhow::Result<()> {
    kill_at_each_step(1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_that_are_killed_during_acceptance_keep_their_earlier_metadata() -> anyhow::Result<()> {
    kill_at_each_step(3).await
}

/// Accepts a state that has only the folder `first`, and checks that later writes survive although the flags stay.
async fn accept_and_restart(store: &mut DiskStore) -> anyhow::Result<()> {
    let accepted = store.start_and_accept().await?;
    let log = store.log(0)?;
    ensure!(
        !log.contains("timed out closing the gateway's session"),
        "the restart has waited for a timeout: {log}"
    );
    write_folder(&store.s3(0), "third").await?;
    for loses_data in [false, true, false] {
        store.admin(0).wait_until_healthy(settle::deadline()).await?;
        store.wait_for_mirror().await?;
        store.kill(0)?;
        if loses_data {
            store.lose_data(0)?;
        }
        store.start().await?;
        assert_eq!(store.wait_for_no_preview(0).await?, accepted.id);
        expect_folders(&store.s3(0), &["first", "third"]).await?;
    }
    write_folder(&store.s3(0), "fourth").await
}

/// The steps of an acceptance, in their order.
#[derive(Clone, Copy, Debug)]
enum Step {
    Requested,
    /// From here on, the acceptance is durable.
    Saved,
    MovedAside,
    Founded,
}

impl Step {
    /// `kept` is the name of the directory to which a node moves its earlier replica.
    fn is_reached(self, directories: &[PathBuf], kept: &str) -> bool {
        let exists = |name: &str| directories.iter().any(|directory| directory.join(name).exists());
        match self {
            Self::Requested => true,
            Self::Saved => exists("accepted.ullage-backup") || exists(kept),
            Self::MovedAside => exists(kept),
            Self::Founded => {
                exists(kept) && !exists("accepted.ullage-backup") && !exists("recovered.ullage-backup")
            }
        }
    }
}

/// Restores to an earlier time once for each step, and kills all machines as soon as the acceptance has reached that step.
async fn kill_at_each_step(machines: usize) -> anyhow::Result<()> {
    let mut store = start(machines, 1).await?;
    let (admin, s3) = (store.admin(0), store.s3(0).retrying(Fault::Restore));
    let directories = Vec::from_iter(store.nodes.machines.iter().map(|it| layout::metad(&it.data)));
    let mut restores = 0;
    for step in [Step::Requested, Step::Saved, Step::MovedAside, Step::Founded] {
        let until = mark_time(&admin).await?;
        let later_bucket = format!("{step:?}").to_lowercase();
        s3.create_bucket(&later_bucket).await?;
        (0..machines).try_for_each(|machine| store.kill(machine))?;
        let earlier = database_files(&directories)?;
        store.set_flag_on_all("--restore-from", "vendors");
        store.set_flag_on_all("--restore-until", until);
        store.nodes.spawn()?;
        let report = wait_for_report(&admin, |it| it.absent.is_empty()).await?;

        let kept = format!("before-restore-{}", restores + 1);
        let body = json!({"id": report.id, "discard_later": true});
        post_acceptance(&store, 0, &body).await?.expect(200)?;
        let requested = Instant::now();
        while !step.is_reached(&directories, &kept) {
            ensure!(requested.elapsed() < ready_deadline(), "{step:?} was not reached");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        (0..machines).try_for_each(|machine| store.kill(machine))?;
        let is_durable = Step::Saved.is_reached(&directories, &kept);
        println!("killed at {step:?}; the acceptance is durable: {is_durable}");

        store.nodes.spawn()?;
        if is_durable {
            restores += 1;
            assert_eq!(store.wait_for_no_preview(0).await?, report.id);
            admin.wait_for_voters(machines).await?;
            let moved = database_files(&Vec::from_iter(directories.iter().map(|it| it.join(&kept))))?;
            ensure!(moved.is_superset(&earlier), "{kept} lacks files after {step:?}");
        } else {
            preview::wait(&admin).await?;
            for machine in 0..machines {
                store.kill(machine)?;
                store.remove_flag(machine, "--restore-from");
                store.remove_flag(machine, "--restore-until");
            }
        }
        store.start().await?;
        expect_folders(&s3, &["first"]).await?;
        let status = if is_durable { 404 } else { 200 };
        s3.get(&later_bucket, "").await?.expect(status)?;
    }
    Ok(())
}

/// Returns the digests of the tables and write-ahead logs of the replicas in these directories.
fn database_files(replicas: &[PathBuf]) -> anyhow::Result<HashSet<blake3::Hash>> {
    let databases = replicas
        .iter()
        .flat_map(|it| [it.join("raft-log"), it.join("state")]);
    let mut digests = Contents::read(databases.collect())?.digests;
    digests.retain(|file, _| file.extension().is_some_and(|it| it == "sst" || it == "log"));
    ensure!(!digests.is_empty(), "{replicas:?} have no database files");
    Ok(digests.into_values().collect())
}

/// Sends the request of `restore accept`. Unlike the command, it neither checks the report first nor waits afterwards.
pub(super) async fn post_acceptance(
    store: &DiskStore,
    machine: usize,
    body: &Value,
) -> anyhow::Result<Response> {
    let body = body.to_string();
    let payload_hash = sha256_hex(body.as_bytes());
    let mut request = Request::object("POST", "v1/restore/accept", "");
    request.payload_hash = &payload_hash;
    let credentials = store.nodes.credentials.clone();
    let client = S3::for_admin_api(store.admin(machine).address(), credentials, DEFAULT_REGION);
    client.send(&request, Body::Bytes(body.as_bytes())).await
}

/// Allows or denies everybody to read the object `secret`.
async fn put_policy(s3: &S3, effect: &str) -> anyhow::Result<()> {
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": format!("arn:aws:s3:::{BUCKET}/secret")},
    ]})
    .to_string();
    let request = Request::object("PUT", BUCKET, "").query(&[("policy", "")]);
    let response = s3.send(&request, Body::Bytes(policy.as_bytes())).await?;
    response.expect(204).map(drop)
}
