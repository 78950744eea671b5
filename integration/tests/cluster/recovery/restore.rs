//! Restores separate metadata nodes from the backups on their vendors, as docs/operating/restore.md describes.

use super::nodes::create_reader_and_locked_object;
use crate::nodes;
use crate::operations::fixture::{BUCKET, Fixture, TIMEOUT, plan};
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, seed, settle};
use ullage_protocol::vendor_backup::KeptMarks;
use ullage_s3_protocol::time::UnixMs;

/// A restore whose backup is incomplete waits ten seconds for more vendors.
const TIMINGS: &str = "vendors.heartbeat_ms = 300\nvendors.dead_ms = 10000";
const PROMISED_LAG: Duration = Duration::from_secs(10);
const STARTED: &str = "restoring the metadata for a preview";
const FLAG: &str = "--restore-from vendors";

#[tokio::test(flavor = "multi_thread")]
async fn survives_the_loss_of_all_metadata_and_one_vendor_under_load() -> anyhow::Result<()> {
    let plan = Plan {
        metads: 3,
        ..plan(vec![AgentPlan::default(); 4], TIMINGS)
    };
    let mut store = Fixture::start("restore_under_load", plan).await?;
    let reader = create_reader_and_locked_object(&store.s3, &store.admin).await?;
    let backup = wait_for_backup(&store.admin)?;
    let holder = backup["holders"][0]["name"].as_str().context("no holder")?;
    let started = Instant::now();
    let mut acknowledged = Vec::new();
    while acknowledged.len() < 20 || started.elapsed() < PROMISED_LAG + Duration::from_secs(3) {
        store.store_during(Fault::Restart, 1).await?;
        acknowledged.push(Instant::now());
        tokio::time::sleep(Duration::from_millis(seed::ci_or_all(100, 0))).await;
    }
    let key = "in-flight";
    let s3 = store.cluster.s3(0);
    let content = store.content(key);
    let writing =
        tokio::spawn(async move { while s3.put(BUCKET, key, Body::Content(content)).await.is_ok() {} });
    store.keys.truncate(
        acknowledged
            .iter()
            .filter(|at| at.elapsed() > PROMISED_LAG)
            .count(),
    );
    ensure!(!store.keys.is_empty(), "no object is old enough");
    lose_metadata(&mut store.cluster, None)?;
    writing.abort();
    let lost = store.cluster.agent_named(holder)?;
    store.cluster.agents[lost].kill()?;

    // The preview is interrupted twice. The third node starts last, so that the second has no majority to take over with.
    store.cluster.metads[1].spawn()?;
    let first = &mut store.cluster.metads[0];
    start_until_logged(first, STARTED).await?;
    first.daemon.wait_live(TIMEOUT).await?;
    first.stop().await?;
    start_until_logged(first, "reading a full backup").await?;
    first.kill()?;
    let log = start_until_logged(first, "metadata restored").await?;
    ensure!(log.contains("reached"), "{log}");
    store.cluster.metads[2].spawn()?;
    let report = preview::accept(&store.admin).await?;
    ensure!(
        report.needs.without_absent && report.absent.concat().contains(holder),
        "{report:?}"
    );
    store.read_all_during(Fault::Restore).await?;
    let as_reader = S3::new(store.s3.address(), reader).retrying(Fault::Restore);
    let held = as_reader.get(nodes::BUCKET, "held").await?.expect(200)?;
    ensure!(held.text() == "evidence");
    as_reader
        .send(&Request::object("PUT", BUCKET, "denied"), Body::Bytes(b""))
        .await?
        .expect(403)?;
    let hold = Request::object("GET", nodes::BUCKET, "held").query(&[("legal-hold", "")]);
    let hold = store
        .s3
        .retrying(Fault::Restore)
        .send(&hold, Body::Bytes(b""))
        .await?;
    ensure!(hold.element("Status").as_deref() == Some("ON"), "{}", hold.text());
    wait_for_finding(&store, "restore_needs_review", holder).await?;

    // With the setting left on, an emptied node joins the others.
    store.admin.wait_for_voters(3).await?;
    for node in &mut store.cluster.metads {
        node.wait_ready(TIMEOUT).await?;
    }
    let first = &mut store.cluster.metads[0];
    first.kill()?;
    fs::remove_dir_all(first.data())?;
    let logged = first.daemon.log()?.len();
    first.restart().await?;
    ensure!(
        !first.daemon.log()?[logged..].contains(STARTED),
        "it restored beside a running cluster"
    );
    store.store_during(Fault::Restore, 1).await?;
    store.read_all_during(Fault::Restore).await
}

#[tokio::test(flavor = "multi_thread")]
async fn outbound_only_vendors_of_other_owners_restore_a_node_at_a_new_address() -> anyhow::Result<()> {
    let outbound = AgentPlan {
        outbound_only: true,
        ..AgentPlan::default()
    };
    let agents = vec![AgentPlan::default(), outbound.clone(), outbound];
    let mut store = Fixture::start("restore_outbound", plan(agents, TIMINGS)).await?;
    for (agent, owner) in store.cluster.agents[1..].iter().zip(["anna", "ben"]) {
        store.run(&["vendor", "set-owner", &agent.name, owner]).await?;
    }
    store.store(3).await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;
    wait_for_copies(&store, 3).await?;
    // The hint below comes from a mark, which reaches a vendor only with the first heartbeat after the first backup.
    wait_for_mark(&store.cluster, 1, 0).await?;

    let cluster = &mut store.cluster;
    cluster.kill_all()?;
    cluster.agents.remove(0);
    cluster.add_metad()?;
    let old = cluster.metads.remove(0).address.to_string();
    let new = cluster.metads[0].address.to_string();
    cluster
        .nodes_mut()
        .try_for_each(|node| node.edit_settings(&old, &new))?;
    cluster.agents.iter_mut().try_for_each(Node::spawn)?;
    // Without the flag, the node says what to do instead.
    start_until_logged(&mut cluster.metads[0], "--restore-from").await?;
    start_preview(&mut store, None).await?;
    store.cluster.gateways[0].restart().await?;
    preview::accept(&store.admin).await?;
    store.read_all_during(Fault::Restore).await?;
    store.store_during(Fault::Restore, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_tampered_and_foreign_files_never_roll_back_unnoticed() -> anyhow::Result<()> {
    let other = Fixture::start(
        "restore_foreign",
        Plan {
            copies: 1,
            ..plan(vec![AgentPlan::default()], TIMINGS)
        },
    )
    .await?;
    wait_for_copies(&other, 1).await?;
    let foreign = backup_files(&other.cluster, 0)?;
    drop(other);
    let mut store = Fixture::start("restore_tampered", plan(vec![AgentPlan::default(); 3], TIMINGS)).await?;
    store.store(1).await?;
    wait_for_copies(&store, 3).await?;
    let old = backup_files(&store.cluster, 0)?;
    let old_time_ms = now_ms()?;
    store.store(2).await?;
    wait_for_copies(&store, 3).await?;
    wait_for_mark(&store.cluster, 1, old_time_ms).await?;

    // Vendor 0 returns to its old files, and gets those of another cluster. Vendor 1 has damaged logs, but a current mark.
    lose_metadata(&mut store.cluster, None)?;
    store.cluster.agents.iter_mut().try_for_each(Node::kill)?;
    backup_files(&store.cluster, 0)?
        .keys()
        .try_for_each(fs::remove_file)?;
    old.iter().try_for_each(|(path, bytes)| fs::write(path, bytes))?;
    let directory = old.keys().find_map(|path| path.parent()).context("no old file")?;
    for (path, bytes) in foreign.iter().filter(|(path, _)| path.extension().is_some()) {
        fs::write(directory.join(path.file_name().context("no name")?), bytes)?;
    }
    for (path, mut bytes) in backup_files(&store.cluster, 1)? {
        if path.extension().is_some() {
            bytes.iter_mut().skip(200).for_each(|byte| *byte ^= 1);
            fs::write(path, bytes)?;
        }
    }
    store.cluster.agents[..2].iter_mut().try_for_each(Node::spawn)?;
    let node = &mut store.cluster.metads[0];
    node.spawn()?;
    ensure!(
        !node.daemon.wait_exit(TIMEOUT).await?.success(),
        "the loss was accepted"
    );
    let until = time_after(&node.daemon.log()?, "set restore_until to ")?;
    restore(&mut store, Some(&until)).await?;
    expect_keys(&store, &store.keys[..1]).await?;

    // The intact vendor returns. Its files outlast the restored cluster's own backups, and undo the loss.
    store.cluster.agents[2].spawn()?;
    let next_step = wait_for_finding(&store, "restore_missed_backup", &store.cluster.agents[2].name).await?;
    wait_for_copies(&store, 3).await?;
    restore(&mut store, Some(&time_after(&next_step, "--restore-until ")?)).await?;
    store.read_all_during(Fault::Restore).await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_deleted_objects_across_a_rotation_of_the_secret() -> anyhow::Result<()> {
    let plan = Plan {
        copies: 1,
        ..plan(vec![AgentPlan::default()], TIMINGS)
    };
    let mut store = Fixture::start("restore_rotation", plan).await?;
    store.store(3).await?;
    wait_for_copies(&store, 1).await?;
    let before_deletion = UnixMs(now_ms()?).iso8601();
    for key in &store.keys {
        store.s3.delete(BUCKET, key).await?;
    }

    let secret_file = store.cluster.cluster_secret();
    let new_secret = hex::encode(rand::random::<[u8; 32]>());
    fs::write(
        &secret_file,
        format!("{}\n{new_secret}\n", fs::read_to_string(&secret_file)?),
    )?;
    for node in store.cluster.metads.iter_mut().chain(&mut store.cluster.gateways) {
        node.stop().await?;
        node.restart().await?;
    }
    store.run(&["secret", "rotate"]).await?;
    wait_for_full_backups(&store, 2).await?;
    // An unfinished rotation continues after a restore.
    restore(&mut store, None).await?;
    wait_for_full_backups(&store, 1).await?;
    store.run(&["secret", "retire"]).await?;
    wait_for_full_backups(&store, 2).await?;
    store.store_during(Fault::Restore, 1).await?;
    wait_for_copies(&store, 1).await?;

    // Both secrets are still in the file, and the newest full backup is damaged.
    lose_metadata(&mut store.cluster, None)?;
    let fulls = backup_files(&store.cluster, 0)?
        .into_iter()
        .filter(|(path, _)| path.extension() == Some("full".as_ref()));
    let (path, mut bytes) = fulls
        .max_by_key(|(path, _)| path.metadata().and_then(|it| it.modified()).ok())
        .context("no full backup")?;
    *bytes.last_mut().context("it is empty")? ^= 1;
    fs::write(path, bytes)?;
    let log = start_preview(&mut store, None).await?;
    ensure!(log.contains("skipping an unreadable full backup"), "{log}");
    let report = preview::accept(&store.admin).await?;
    ensure!(report.absent.is_empty(), "{report:?}");
    expect_keys(&store, &store.keys[3..]).await?;

    // The new secret alone opens the history before the rotation and before both restores.
    fs::write(&secret_file, new_secret)?;
    restore(&mut store, Some(&before_deletion)).await?;
    store.keys.pop();
    store.read_all_during(Fault::Restore).await?;
    expect_keys(&store, &store.keys).await?;

    // The newest state is now that of the last restore, and not the abandoned one.
    wait_for_copies(&store, 1).await?;
    restore(&mut store, None).await?;
    expect_keys(&store, &store.keys).await
}

/// Destroys all metadata nodes, and configures them to restore at their next start.
pub(super) fn lose_metadata(cluster: &mut Cluster, until: Option<&str>) -> anyhow::Result<()> {
    for node in &mut cluster.metads {
        if node.daemon.is_started() {
            node.kill()?;
        }
        if node.data().exists() {
            fs::remove_dir_all(node.data())?;
        }
        node.arguments = FLAG.split(' ').map(str::to_owned).collect();
        node.arguments
            .extend(until.map(|time| format!("--restore-until={time}")));
    }
    Ok(())
}

/// Destroys and restores the only metadata node.
async fn restore(store: &mut Fixture, until: Option<&str>) -> anyhow::Result<()> {
    start_preview(store, until).await?;
    preview::accept(&store.admin).await.map(drop)
}

/// Destroys the only metadata node, starts it again, and returns what it has logged while it built the preview.
async fn start_preview(store: &mut Fixture, until: Option<&str>) -> anyhow::Result<String> {
    lose_metadata(&mut store.cluster, until)?;
    start_until_logged(&mut store.cluster.metads[0], "metadata restored").await
}

pub(super) async fn start_until_logged(node: &mut Node, text: &str) -> anyhow::Result<String> {
    let logged = node.daemon.log().unwrap_or_default().len();
    node.spawn()?;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let is_over = node.daemon.has_exited()? || Instant::now() > deadline;
        let log = node.daemon.log()?.split_off(logged);
        if log.contains(text) {
            return Ok(log);
        }
        ensure!(!is_over, "{text:?} was not logged:\n{log}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until `count` vendors have every write so far.
pub(super) async fn wait_for_copies(store: &Fixture, count: usize) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let backup = wait_for_backup(&store.admin)?;
        ensure!(
            backup["holders"].as_array().map(Vec::len) == Some(count),
            "{backup}"
        );
        Ok(())
    })
    .await
}

/// Waits until a vendor has written a mark from after `time_ms` to a device.
async fn wait_for_mark(cluster: &Cluster, agent: usize, time_ms: u64) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let files = backup_files(cluster, agent)?
            .into_iter()
            .filter(|(path, _)| path.ends_with("marks"));
        let kept = files.filter_map(|(_, bytes)| {
            ullage_model::codec::decode::<KeptMarks>(bytes.get(blake3::OUT_LEN..)?).ok()
        });
        ensure!(
            kept.flat_map(|kept| kept.marks).any(|mark| mark.time.0 > time_ms),
            "the marks are older"
        );
        Ok(())
    })
    .await
}

async fn wait_for_full_backups(store: &Fixture, count: u64) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let backup = wait_for_backup(&store.admin)?;
        ensure!(backup["full_backups"].as_u64() >= Some(count), "{backup}");
        Ok(())
    })
    .await
}

/// Waits until the finding's cause contains `cause`, and returns its next step.
async fn wait_for_finding(store: &Fixture, code: &str, cause: &str) -> anyhow::Result<String> {
    settle::until(TIMEOUT, async || {
        let status = store.admin.status()?;
        let finding = status
            .finding(code)
            .filter(|finding| finding.cause.contains(cause));
        Ok(finding
            .with_context(|| format!("no {code} about {cause}: {status:?}"))?
            .next_step
            .clone())
    })
    .await
}

async fn expect_keys(store: &Fixture, expected: &[String]) -> anyhow::Result<()> {
    let keys = settle::during(Fault::Restore, TIMEOUT, async || {
        store.s3.list_keys(BUCKET, "").await
    })
    .await?;
    ensure!(keys == expected, "expected {expected:?}, found {keys:?}");
    Ok(())
}

/// Returns the content of a vendor's backup files and marks.
fn backup_files(cluster: &Cluster, agent: usize) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for directory in cluster
        .devices(agent)
        .iter()
        .map(|device| device.join("backup"))
        .filter(|it| it.exists())
    {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.ends_with("marks") || path.extension().is_some_and(|it| it == "full" || it == "log") {
                files.insert(path.clone(), fs::read(path)?);
            }
        }
    }
    Ok(files)
}

/// Returns the time that follows the last occurrence of `label`.
fn time_after(text: &str, label: &str) -> anyhow::Result<String> {
    let time = text
        .rsplit_once(label)
        .and_then(|(_, rest)| rest.split_inclusive('Z').next());
    Ok(time
        .with_context(|| format!("no {label:?} in: {text}"))?
        .to_owned())
}

fn now_ms() -> anyhow::Result<u64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}
