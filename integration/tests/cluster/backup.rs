//! Recovery from the loss of the metadata: by restoring a backup while the vendors keep their data, and from
//! the last surviving metadata node of three. Copies that the recovered metadata does not know about are
//! quarantined, nodes with stale data cannot take over again, and an incomplete backup is rejected.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use ullage_integration::admin_json::{Admin, Id};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::http1::Body;
use ullage_integration::preview::{self, Report};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "cellar";
/// A bucket for writes that are not part of the history of [`BUCKET`].
const UNTRACKED_BUCKET: &str = "beside";
/// Object sizes that cover inline, single-chunk and multi-chunk objects.
const LENGTHS: [u64; 4] = [900, 40_000, 300_000, 9_000_000];
/// How long a vendor may take to compare all its copies with the FAT.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(120);

/// A set of objects whose keys start with `kind`.
struct Objects {
    seed: u64,
    kind: &'static str,
    count: usize,
}

impl Objects {
    fn entries(&self) -> impl Iterator<Item = (String, Content)> {
        let (seed, kind) = (self.seed, self.kind);
        (0..self.count).map(move |number| {
            let key = format!("{kind}/{number}");
            let length = LENGTHS[number % LENGTHS.len()];
            (key.clone(), Content::new(seed, &key, length))
        })
    }

    async fn put(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, content) in self.entries() {
            s3.put(BUCKET, &key, Body::Content(content)).await?;
        }
        Ok(())
    }

    async fn check(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, content) in self.entries() {
            s3.check(BUCKET, &key, content)
                .await
                .with_context(|| key.clone())?;
        }
        Ok(())
    }

    async fn check_absent(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, _) in self.entries() {
            s3.get(BUCKET, &key)
                .await?
                .expect(404)
                .with_context(|| key.clone())?;
        }
        Ok(())
    }
}

fn json(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Value> {
    let text = cluster.admin(0).run(&[&["--json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| text.clone())
}

fn number(value: &Value, name: &str) -> u64 {
    value[name].as_u64().unwrap_or(0)
}

/// Waits until every vendor and metadata node has reached the preview. An earlier acceptance would declare the slower ones lost.
pub(crate) async fn wait_for_complete_preview(admin: &Admin) -> anyhow::Result<Report> {
    settle::until(settle::deadline(), async || {
        let report = preview::wait(admin).await?;
        ensure!(!report.needs.without_absent, "{:?}", report.absent);
        Ok(report)
    })
    .await
}

pub(crate) async fn accept_complete_preview(admin: &Admin) -> anyhow::Result<()> {
    wait_for_complete_preview(admin).await?;
    preview::accept(admin).await.map(drop)
}

/// Starts all stopped services, accepts the preview of the metadata nodes, and waits until every service is ready.
pub(crate) async fn start_and_accept(cluster: &mut Cluster) -> anyhow::Result<()> {
    for node in cluster.nodes_mut().filter(|node| !node.daemon.is_started()) {
        node.spawn()?;
    }
    accept_complete_preview(&cluster.admin(0)).await?;
    cluster.restart_all().await
}

/// Accepts the preview once all running vendors have reached it, which declares the others lost.
pub(crate) async fn accept_without_stopped_vendors(cluster: &Cluster) -> anyhow::Result<()> {
    let admin = cluster.admin(0);
    settle::until(settle::deadline(), async || {
        let report = preview::wait(&admin).await?;
        let absent = report.absent.join(" ");
        let mut running = cluster.agents.iter().filter(|node| node.daemon.is_started());
        ensure!(
            report.needs.without_absent && !running.any(|node| absent.contains(&node.name)),
            "absent: {absent}"
        );
        Ok(())
    })
    .await?;
    preview::accept(&admin).await.map(drop)
}

/// Kills all metadata nodes, deletes their data directories, and restarts them for a preview of `backup`.
fn lose_and_preview(cluster: &mut Cluster, backup: &Path) -> anyhow::Result<()> {
    for node in &mut cluster.metads {
        node.kill()?;
        fs::remove_dir_all(node.data())?;
        node.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), backup.display().to_string())];
    }
    cluster.metads.iter_mut().try_for_each(|node| node.spawn())
}

async fn lose_and_restore(cluster: &mut Cluster, backup: &Path) -> anyhow::Result<()> {
    lose_and_preview(cluster, backup)?;
    start_and_accept(cluster).await?;
    cluster.wait_for_vendors(cluster.agents.len()).await
}

/// Waits until a write succeeds. The gateway has to open a new session first.
async fn wait_until_writable(s3: &S3, bucket: &str, key: &str) -> anyhow::Result<()> {
    settle::during(Fault::Restore, Duration::from_secs(60), async || {
        s3.put(bucket, key, Body::Content(Content::new(1, key, 100_000)))
            .await
    })
    .await?;
    s3.check(bucket, key, Content::new(1, key, 100_000)).await
}

/// Waits until at least `minimum` copies are quarantined, and returns their number.
async fn wait_for_quarantined(cluster: &Cluster, minimum: u64) -> anyhow::Result<u64> {
    settle::until(COMPARISON_TIMEOUT, async || {
        let status = cluster.admin(0).get::<Value>("/v1/status")?;
        let copies = number(&status, "quarantined_copies");
        ensure!(
            copies >= minimum && number(&status, "quarantined_bytes") >= minimum * 100,
            "{copies} copies are quarantined, expected at least {minimum}: {status}"
        );
        Ok(copies)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_recovers_backup_and_quarantines_newer_copies() -> anyhow::Result<()> {
    let seed = seed::announce("restore_recovers_backup_and_quarantines_newer_copies");
    // The backup must list chunks that have been erased since.
    let mut cluster = Cluster::start(
        Plan {
            agents: vec![AgentPlan::default(); 3],
            gateways: 1,
            ..Plan::default()
        }
        .without_deletion_delay(),
    )
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let objects = |kind, count| Objects { seed, kind, count };
    let kept = objects("kept", seed::ci_or_all(4, 24));
    let (deleted, later) = (objects("gone", 4), objects("later", 8));
    kept.put(&s3).await?;
    deleted.put(&s3).await?;

    // Take the backup under load, while writers overwrite and delete objects.
    let plan = traffic::Plan {
        writers: 4,
        lengths: vec![100, 40_000, 300_000],
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let traffic = Traffic::start(&s3, &plan, 0, &Default::default());
    settle::until(Duration::from_secs(30), async || {
        ensure!(
            traffic.acknowledged() >= 100,
            "the writers are not making progress"
        );
        Ok(())
    })
    .await?;
    let folder = tempfile::tempdir()?;
    let target = folder.path().display().to_string();
    let created = json(&cluster, &["backup", &target])?;
    let backup = PathBuf::from(
        created["backup"]
            .as_str()
            .context("the output does not name the backup")?,
    );
    traffic.finish().await?;
    cluster
        .admin(0)
        .run(&["backup", "verify", &backup.display().to_string()])?;
    // Backup names have a resolution of one second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let newer = json(&cluster, &["backup", &target, "--keep", "1"])?;
    ensure!(
        newer["deleted"]
            .as_array()
            .is_some_and(|deleted| deleted.len() == 1),
        "{newer}"
    );
    let backup = PathBuf::from(
        newer["backup"]
            .as_str()
            .context("the output does not name the backup")?,
    );
    ensure!(
        fs::read_dir(folder.path())?.count() == 1,
        "only the newest backup should remain"
    );
    ensure!(
        cluster.admin(0).get::<Value>("/v1/status")?["last_backup"].is_string(),
        "status does not show the last backup"
    );

    later.put(&s3).await?;
    for (key, _) in deleted.entries() {
        s3.delete(BUCKET, &key).await?;
    }
    cluster.settle(0).await?;

    lose_and_restore(&mut cluster, &backup).await?;
    wait_until_writable(&s3, BUCKET, "new/1").await?;
    kept.check(&s3).await?;
    later.check_absent(&s3).await?;
    // Of the 8 objects, 2 are inline, 4 have one chunk and 2 have three chunks. Each chunk has 2 copies.
    let quarantined_copies = wait_for_quarantined(&cluster, 2 * (2 + 2 + 2 * 3)).await?;
    // Chunks that were deleted after the backup are reported as lost, and do not affect other objects.
    settle::until(COMPARISON_TIMEOUT, async || {
        let status = cluster.admin(0).get::<Value>("/v1/status")?;
        let lost = number(&status["chunks"], "lost");
        ensure!(
            lost >= 1 + 1 + 3,
            "only {lost} chunks are reported as lost: {status}"
        );
        let summary = status["summary"].as_str().unwrap_or_default();
        ensure!(summary.contains("data at risk"), "{summary}");
        Ok(())
    })
    .await?;
    for (key, content) in deleted.entries() {
        let found = s3.check(BUCKET, &key, content).await;
        let is_inline = content.to_vec().len() < 4096;
        ensure!(found.is_ok() == is_inline, "{key}: {found:?}");
    }

    // Restore the same backup again. The data that the first restored cluster wrote is now also stale, even
    // though both clusters started from the same state.
    lose_and_restore(&mut cluster, &backup).await?;
    wait_until_writable(&s3, BUCKET, "new/2").await?;
    kept.check(&s3).await?;
    s3.get(BUCKET, "new/1").await?.expect(404)?;
    wait_for_quarantined(&cluster, quarantined_copies + 2).await?;

    // A node that has its own data does not restore the backup, even though its settings still specify one.
    for node in &mut cluster.metads {
        node.kill()?;
    }
    for node in &mut cluster.metads {
        node.spawn()?;
    }
    cluster.wait_for_leader(0).await?;
    wait_until_writable(&s3, BUCKET, "new/3").await?;
    s3.check(BUCKET, "new/2", Content::new(1, "new/2", 100_000))
        .await?;

    ensure!(
        cluster.admin(0).run(&["vendor", "delete-quarantined"]).is_err(),
        "deleting quarantined copies must require --yes"
    );
    settle::until(COMPARISON_TIMEOUT, async || {
        let status = cluster.admin(0).get::<Value>("/v1/status")?;
        ensure!(
            number(&status["chunks"], "lost") > 1,
            "the lost chunks are not reported: {status}"
        );
        Ok(())
    })
    .await?;
    let rejection = settle::until(COMPARISON_TIMEOUT, async || {
        match cluster.admin(0).run(&["vendor", "delete-quarantined", "--yes"]) {
            Err(error) if format!("{error:#}").contains("not known yet") => Err(error),
            outcome => Ok(outcome),
        }
    })
    .await?;
    let rejection = format!(
        "{:#}",
        rejection.err().context(
            "deletion must be rejected, because the last copies of lost chunks may be quarantined"
        )?
    );
    ensure!(
        rejection.contains("chunks are lost") && rejection.contains("--force"),
        "{rejection}"
    );
    cluster
        .admin(0)
        .run(&["vendor", "delete-quarantined", "--yes", "--force"])?;
    settle::until(COMPARISON_TIMEOUT, async || {
        let status = cluster.admin(0).get::<Value>("/v1/status")?;
        let left = number(&status, "quarantined_copies");
        ensure!(left == 0, "{left} copies are still quarantined");
        Ok(())
    })
    .await?;
    kept.check(&s3).await?;
    s3.check(BUCKET, "new/3", Content::new(1, "new/3", 100_000)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_that_joined_after_backup_rejoins_automatically() -> anyhow::Result<()> {
    let seed = seed::announce("vendor_that_joined_after_backup_rejoins_automatically");
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![AgentPlan::default()],
        gateways: 1,
        copies: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let folder = tempfile::tempdir()?;
    let backup = |cluster: &Cluster, name: &str| -> anyhow::Result<PathBuf> {
        let path = folder.path().join(name);
        cluster.admin(0).run(&["backup", &path.display().to_string()])?;
        Ok(path)
    };
    let older = backup(&cluster, "older")?;
    let added = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[added].restart().await?;
    cluster.wait_for_vendors(2).await?;
    let vendor_id = |cluster: &Cluster| -> anyhow::Result<Id> {
        let vendors = cluster.admin(0).vendors()?;
        let joined = vendors.iter().find(|row| row.name == "vendor-2");
        Ok(joined.context("vendor-2 is not listed")?.vendor.clone())
    };
    let original_id = vendor_id(&cluster)?;
    cluster
        .admin(0)
        .run(&["vendor", "drain", "vendor-1", "--force"])?;
    let (kind, count) = ("kept", 8);
    let kept = Objects { seed, kind, count };
    kept.put(&s3).await?;
    cluster.admin(0).run(&["vendor", "cancel", "vendor-1"])?;
    let newer = backup(&cluster, "newer")?;

    lose_and_restore(&mut cluster, &older).await?;
    ensure!(
        vendor_id(&cluster)? != original_id,
        "the vendor should have enrolled again with a new id"
    );
    wait_until_writable(&s3, BUCKET, "new/1").await?;

    // The newer backup knows the vendor by its original id, so the preview may report it as absent.
    lose_and_preview(&mut cluster, &newer)?;
    preview::accept(&cluster.admin(0)).await?;
    cluster.wait_for_vendors(2).await?;
    ensure!(
        vendor_id(&cluster)? == original_id,
        "the vendor should have its original id"
    );
    settle::during(Fault::Restore, COMPARISON_TIMEOUT, async || kept.check(&s3).await).await?;
    cluster.agents[added].kill()?;
    cluster.agents[added].restart().await?;
    settle::during(Fault::Restart, COMPARISON_TIMEOUT, async || kept.check(&s3).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_finds_copies_that_moved_after_backup() -> anyhow::Result<()> {
    let seed = seed::announce("restore_finds_copies_that_moved_after_backup");
    let mut cluster = Cluster::start(Plan {
        metads: seed::ci_or_all(1, 3),
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let (kind, count) = ("kept", seed::ci_or_all(8, 24));
    let kept = Objects { seed, kind, count };
    kept.put(&s3).await?;
    for _ in 0..2 {
        let added = cluster.add_agent(&AgentPlan::default())?;
        cluster.agents[added].restart().await?;
    }
    cluster.wait_for_vendors(4).await?;
    let folder = tempfile::tempdir()?;
    let created = json(&cluster, &["backup", &folder.path().display().to_string()])?;
    let backup = PathBuf::from(
        created["backup"]
            .as_str()
            .context("the output does not name the backup")?,
    );

    // Drain the original vendors, so that every copy in the backup is deleted and replaced by one on another
    // vendor.
    for name in ["vendor-1", "vendor-2"] {
        cluster.admin(0).run(&["vendor", "drain", name])?;
        settle::until(COMPARISON_TIMEOUT, async || {
            let vendors = cluster.admin(0).vendors()?;
            let drained = vendors.iter().find(|row| row.name == name);
            let space = &drained.context("the drained vendor is not listed")?.room;
            ensure!(space.used + space.erasing == 0, "{name} is not empty: {space:?}");
            Ok(())
        })
        .await?;
    }
    cluster.settle(0).await?;

    lose_and_restore(&mut cluster, &backup).await?;
    settle::during(Fault::Restore, COMPARISON_TIMEOUT, async || kept.check(&s3).await).await?;
    let chunks = cluster.admin(0).wait_until_replicated(COMPARISON_TIMEOUT).await?;
    // A quarter of the objects are inline, half have one chunk, and a quarter have three chunks.
    ensure!(chunks.full == count as u64 / 4 * (1 + 1 + 3), "{chunks:?}");
    // A quarantined copy is not needed if its chunk was re-replicated before the vendor offered the copy.
    settle::until(COMPARISON_TIMEOUT, async || {
        cluster.admin(0).run(&["vendor", "delete-quarantined", "--yes"])?;
        let left = number(
            &cluster.admin(0).get::<Value>("/v1/status")?,
            "quarantined_copies",
        );
        ensure!(left == 0, "{left} copies are still quarantined");
        Ok(())
    })
    .await?;
    kept.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovers_from_last_surviving_metadata_node() -> anyhow::Result<()> {
    let seed = seed::announce("recovers_from_last_surviving_metadata_node");
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    s3.create_bucket(UNTRACKED_BUCKET).await?;
    let plan = traffic::Plan {
        writers: 4,
        lengths: vec![0, 700, 40_000, 300_000],
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let traffic = Traffic::start(&s3, &plan, 0, &Default::default());
    settle::until(Duration::from_secs(30), async || {
        ensure!(
            traffic.acknowledged() >= 200,
            "the writers are not making progress"
        );
        Ok(())
    })
    .await?;
    // The leader has every acknowledged entry, although it may not yet know that all of them are committed.
    let survivor = cluster.wait_for_leader(0).await?;
    traffic.expect_fault(Fault::Kill);
    for node in &mut cluster.metads {
        node.kill()?;
    }
    let mut history = traffic.finish().await?;

    let recover = |cluster: &Cluster, flags: &[&str]| -> anyhow::Result<String> {
        let node = &cluster.metads[survivor];
        let mut command = Command::new(&node.binary);
        command.args(["metad", "--config"]).arg(node.settings());
        command.arg("--recover-alone").args(flags);
        let output = output_within(&mut command, Duration::from_secs(60))?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{printed}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let printed = recover(&cluster, &[])?;
    ensure!(
        printed.contains("--accept-loss") && printed.contains("Nothing was changed"),
        "{printed}"
    );
    let printed = recover(&cluster, &["--accept-loss"])?;
    ensure!(printed.contains("empty data directories"), "{printed}");
    cluster.metads[survivor].restart().await?;
    wait_until_writable(&s3, UNTRACKED_BUCKET, "after").await?;
    validate::check(&s3, BUCKET, &mut history).await?;

    // Restart the other two nodes, which together form a majority of the old Raft group.
    let others: Vec<usize> = (0..3).filter(|node| *node != survivor).collect();
    for node in &others {
        cluster.metads[*node].spawn()?;
    }
    for node in &others {
        let status = cluster.metads[*node].daemon.wait_exit(ready_deadline()).await?;
        ensure!(!status.success(), "a node with stale data exited successfully");
        let log = cluster.metads[*node].daemon.log()?;
        ensure!(log.contains("restored or recovered without it"), "{log}");
        ensure!(
            cluster.metads[*node].restart().await.is_err(),
            "a node with stale data must not start"
        );
    }
    wait_until_writable(&s3, UNTRACKED_BUCKET, "undisturbed").await?;
    validate::check(&s3, BUCKET, &mut history).await?;

    for node in &others {
        fs::remove_dir_all(cluster.metads[*node].data())?;
        cluster.metads[*node].restart().await?;
    }
    settle::until(Duration::from_secs(60), async || {
        let members = cluster.admin(0).members()?;
        let voters = members.members.iter().filter(|member| member.voter).count();
        ensure!(voters == 3 && !members.joint, "{members:?}");
        Ok(())
    })
    .await?;
    // The leader reports a membership change before the other nodes have it. A later write replicates it to a
    // majority.
    wait_until_writable(&s3, UNTRACKED_BUCKET, "with three").await?;
    // All three nodes have the data now, so the cluster can lose the original survivor.
    cluster.metads[survivor].kill()?;
    wait_until_writable(&s3, UNTRACKED_BUCKET, "as before").await?;
    validate::check(&s3, BUCKET, &mut history).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_rejects_incomplete_damaged_or_foreign_backup() -> anyhow::Result<()> {
    let small = || Plan {
        metads: 1,
        agents: vec![AgentPlan::default()],
        gateways: 1,
        copies: 1,
        ..Plan::default()
    };
    let cluster = Cluster::start(small()).await?;
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("metadata");
    cluster.admin(0).run(&["backup", &backup.display().to_string()])?;
    let bytes = fs::read(&backup)?;
    let mut altered = bytes.clone();
    altered[bytes.len() / 2] ^= 1;
    let plain = cluster.admin(0).plain_backup()?;
    let mut plain_altered = plain.clone();
    plain_altered[plain.len() / 2] ^= 1;
    let mut other = Cluster::prepare(small())?;
    let own_secret = fs::read(other.cluster_secret())?;
    let cases = [
        ("other cluster's", bytes.as_slice(), "neither was found"),
        ("other cluster's unencrypted", &plain, "another cluster secret"),
        ("truncated", &bytes[..bytes.len() - 5], "damaged or truncated"),
        ("altered", &altered, "damaged"),
        ("truncated unencrypted", &plain[..plain.len() - 5], "is truncated"),
        ("altered unencrypted", &plain_altered, "damaged"),
        (
            "foreign",
            b"-----BEGIN CERTIFICATE-----\n",
            "not an Ullage metadata backup",
        ),
    ];
    for (number, (case, content, reason)) in cases.into_iter().enumerate() {
        if number == 2 {
            fs::copy(cluster.cluster_secret(), other.cluster_secret())?;
        }
        let path = folder.path().join("refused");
        fs::write(&path, content)?;
        expect_exit(&mut other.metads[0], &path.to_string_lossy(), reason)
            .await
            .with_context(|| format!("the {case} backup"))?;
    }
    let folder = folder.path().display().to_string();
    for (source, reason) in [(folder.as_str(), "directory"), ("s3:///newest", "no bucket name")] {
        expect_exit(&mut other.metads[0], source, reason).await?;
    }
    // The failed restores left no state behind: without the restore setting, the node bootstraps a new
    // cluster.
    fs::write(other.cluster_secret(), own_secret)?;
    other.metads[0].environment.clear();
    other.metads[0].restart().await
}

/// Starts a restore from `source`, which must end the process with `reason`.
async fn expect_exit(node: &mut Node, source: &str, reason: &str) -> anyhow::Result<()> {
    node.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), source.to_owned())];
    let logged = node.daemon.log().unwrap_or_default().len();
    node.spawn()?;
    let status = node.daemon.wait_exit(ready_deadline()).await?;
    let log = node.daemon.log()?.split_off(logged);
    ensure!(
        !status.success() && log.contains(reason),
        "{source}: {status}: {log}"
    );
    Ok(())
}
