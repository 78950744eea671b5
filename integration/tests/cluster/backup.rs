//! The metadata lost, and had again: from a backup, which everybody's data outlives, and from the one metadata node that is
//! left of three. Whatever the metadata do not know any more is kept aside, whoever knows less does not take over again,
//! and a backup that is not whole restores nothing.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use ullage_integration::admin_json::Id;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::http1::Body;
use ullage_integration::s3::S3;
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "cellar";
/// For writes of which the record of [`BUCKET`] knows nothing.
const BESIDE: &str = "beside";
/// Inline, one small chunk, several chunks.
const LENGTHS: [u64; 4] = [900, 40_000, 300_000, 9_000_000];
/// How long a vendor may take until it has compared all it has.
const COMPARED_WITHIN: Duration = Duration::from_secs(120);

/// Objects of one kind.
struct Objects {
    seed: u64,
    kind: &'static str,
    count: usize,
}

impl Objects {
    fn each(&self) -> impl Iterator<Item = (String, Content)> {
        let (seed, kind) = (self.seed, self.kind);
        (0..self.count).map(move |number| {
            let key = format!("{kind}/{number}");
            let length = LENGTHS[number % LENGTHS.len()];
            (key.clone(), Content::new(seed, &key, length))
        })
    }

    async fn put(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, content) in self.each() {
            s3.put(BUCKET, &key, Body::Content(content)).await?;
        }
        Ok(())
    }

    async fn check(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, content) in self.each() {
            s3.check(BUCKET, &key, content)
                .await
                .with_context(|| key.clone())?;
        }
        Ok(())
    }

    async fn are_unknown(&self, s3: &S3) -> anyhow::Result<()> {
        for (key, _) in self.each() {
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

/// Kills all metadata nodes, takes their disks away, and starts them again with what is to be restored.
async fn lose_and_restore(cluster: &mut Cluster, backup: &Path) -> anyhow::Result<()> {
    for node in &mut cluster.metads {
        node.kill()?;
        fs::remove_dir_all(node.data())?;
        node.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), backup.display().to_string())];
    }
    for node in &mut cluster.metads {
        node.spawn()?;
    }
    for node in &mut cluster.metads {
        node.wait_ready(ready_deadline()).await?;
    }
    cluster.wait_for_vendors(cluster.agents.len()).await
}

/// Waits until a write succeeds: the gateway opens another session first.
async fn writes_again(s3: &S3, bucket: &str, key: &str) -> anyhow::Result<()> {
    settle::until(Duration::from_secs(60), async || {
        s3.put(bucket, key, Body::Content(Content::new(1, key, 100_000)))
            .await
    })
    .await?;
    s3.check(bucket, key, Content::new(1, key, 100_000)).await
}

/// Waits until so many copies or more are kept aside; answers how many.
async fn quarantined(cluster: &Cluster, least: u64) -> anyhow::Result<u64> {
    settle::until(COMPARED_WITHIN, async || {
        let status = json(cluster, &["status"])?;
        let copies = number(&status, "quarantined_copies");
        ensure!(
            copies >= least && number(&status, "quarantined_bytes") >= least * 100,
            "{copies} copies are quarantined, not {least}: {status}"
        );
        Ok(copies)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_has_the_backup_and_keeps_aside_what_came_later() -> anyhow::Result<()> {
    let seed = seed::announce("a_restored_cluster_has_the_backup_and_keeps_aside_what_came_later");
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 3],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let objects = |kind, count| Objects { seed, kind, count };
    let (kept, gone, later) = (objects("kept", 24), objects("gone", 4), objects("later", 8));
    kept.put(&s3).await?;
    gone.put(&s3).await?;

    // Under load: writers that overwrite and delete while the backup is made.
    let plan = traffic::Plan {
        writers: 4,
        lengths: vec![100, 40_000, 300_000],
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let traffic = Traffic::start(&s3, &plan, 0, &Default::default());
    settle::until(Duration::from_secs(30), async || {
        ensure!(traffic.acknowledged() >= 100, "the writers do not get on");
        Ok(())
    })
    .await?;
    let folder = tempfile::tempdir()?;
    let target = folder.path().display().to_string();
    let made = json(&cluster, &["backup", &target])?;
    let backup = PathBuf::from(made["backup"].as_str().context("a backup has a name")?);
    traffic.finish().await?;
    cluster
        .admin(0)
        .run(&["backup", "verify", &backup.display().to_string()])?;
    // Names have whole seconds.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let newer = json(&cluster, &["backup", &target, "--keep", "1"])?;
    ensure!(
        newer["deleted"].as_array().is_some_and(|gone| gone.len() == 1),
        "{newer}"
    );
    let backup = PathBuf::from(newer["backup"].as_str().context("a backup has a name")?);
    ensure!(
        fs::read_dir(folder.path())?.count() == 1,
        "only the newest backup is left"
    );
    ensure!(
        json(&cluster, &["status"])?["last_backup"].is_string(),
        "the backup is not noted"
    );

    later.put(&s3).await?;
    for (key, _) in gone.each() {
        s3.delete(BUCKET, &key).await?;
    }
    cluster.settle(0).await?;

    lose_and_restore(&mut cluster, &backup).await?;
    writes_again(&s3, BUCKET, "new/1").await?;
    kept.check(&s3).await?;
    later.are_unknown(&s3).await?;
    // 8 objects of which 2 are inline, the longest of 3 chunks; each with 2 copies.
    let aside = quarantined(&cluster, 2 * (2 + 2 + 2 * 3)).await?;
    // What was deleted and erased since is told as lost, and does no harm to anything else.
    settle::until(COMPARED_WITHIN, async || {
        let status = json(&cluster, &["status"])?;
        let lost = number(&status["chunks"], "lost");
        ensure!(lost >= 1 + 1 + 3, "{lost} chunks are lost: {status}");
        let summary = status["summary"].as_str().unwrap_or_default();
        ensure!(summary.contains("data at risk"), "{summary}");
        Ok(())
    })
    .await?;
    for (key, content) in gone.each() {
        let found = s3.check(BUCKET, &key, content).await;
        let is_inline = content.to_vec().len() < 4096;
        ensure!(found.is_ok() == is_inline, "{key}: {found:?}");
    }

    // The same backup again: what the first restored cluster has stored is of the past as well, though both began alike.
    lose_and_restore(&mut cluster, &backup).await?;
    writes_again(&s3, BUCKET, "new/2").await?;
    kept.check(&s3).await?;
    s3.get(BUCKET, "new/1").await?.expect(404)?;
    quarantined(&cluster, aside + 2).await?;

    // With its own data a node restores nothing, whatever its settings say.
    for node in &mut cluster.metads {
        node.kill()?;
    }
    for node in &mut cluster.metads {
        node.spawn()?;
    }
    cluster.wait_for_leader(0).await?;
    writes_again(&s3, BUCKET, "new/3").await?;
    s3.check(BUCKET, "new/2", Content::new(1, "new/2", 100_000))
        .await?;

    ensure!(
        cluster.admin(0).run(&["vendor", "erase-quarantined"]).is_err(),
        "nothing is erased unasked"
    );
    settle::until(COMPARED_WITHIN, async || {
        let status = json(&cluster, &["status"])?;
        ensure!(number(&status["chunks"], "lost") > 1, "nothing is lost: {status}");
        Ok(())
    })
    .await?;
    let refused = cluster.admin(0).run(&["vendor", "erase-quarantined", "--yes"]);
    let refused = format!(
        "{:#}",
        refused.err().context("their last copies may be among them")?
    );
    ensure!(
        refused.contains("chunks are lost") && refused.contains("--force"),
        "{refused}"
    );
    cluster
        .admin(0)
        .run(&["vendor", "erase-quarantined", "--yes", "--force"])?;
    settle::until(COMPARED_WITHIN, async || {
        let status = json(&cluster, &["status"])?;
        let left = number(&status, "quarantined_copies");
        ensure!(left == 0, "{left} copies are still quarantined");
        Ok(())
    })
    .await?;
    kept.check(&s3).await?;
    s3.check(BUCKET, "new/3", Content::new(1, "new/3", 100_000)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vendor_that_joined_after_the_backup_comes_back_by_itself() -> anyhow::Result<()> {
    let seed = seed::announce("a_vendor_that_joined_after_the_backup_comes_back_by_itself");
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
    let number = |cluster: &Cluster| -> anyhow::Result<Id> {
        let vendors = cluster.admin(0).vendors()?;
        let joined = vendors.iter().find(|row| row.name == "vendor-2");
        Ok(joined.context("vendor-2 is not there")?.vendor.clone())
    };
    let at_first = number(&cluster)?;
    cluster
        .admin(0)
        .run(&["vendor", "drain", "vendor-1", "--force"])?;
    let (kind, count) = ("kept", 8);
    let kept = Objects { seed, kind, count };
    kept.put(&s3).await?;
    cluster.admin(0).run(&["vendor", "cancel", "vendor-1"])?;
    let newer = backup(&cluster, "newer")?;

    lose_and_restore(&mut cluster, &older).await?;
    ensure!(number(&cluster)? != at_first, "it has joined again");
    writes_again(&s3, BUCKET, "new/1").await?;

    // These know it by the number that it had at first.
    lose_and_restore(&mut cluster, &newer).await?;
    ensure!(number(&cluster)? == at_first, "it is who it was");
    settle::until(COMPARED_WITHIN, async || kept.check(&s3).await).await?;
    cluster.agents[added].kill()?;
    cluster.agents[added].restart().await?;
    settle::until(COMPARED_WITHIN, async || kept.check(&s3).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_whose_copies_have_moved_since_the_backup_are_found_again() -> anyhow::Result<()> {
    let seed = seed::announce("objects_whose_copies_have_moved_since_the_backup_are_found_again");
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let (kind, count) = ("kept", 24);
    let kept = Objects { seed, kind, count };
    kept.put(&s3).await?;
    for _ in 0..2 {
        let added = cluster.add_agent(&AgentPlan::default())?;
        cluster.agents[added].restart().await?;
    }
    cluster.wait_for_vendors(4).await?;
    let folder = tempfile::tempdir()?;
    let made = json(&cluster, &["backup", &folder.path().display().to_string()])?;
    let backup = PathBuf::from(made["backup"].as_str().context("a backup has a name")?);

    // Every copy that the backup knows of is erased, and there are others instead.
    for name in ["vendor-1", "vendor-2"] {
        cluster.admin(0).run(&["vendor", "drain", name])?;
        settle::until(COMPARED_WITHIN, async || {
            let vendors = cluster.admin(0).vendors()?;
            let drained = vendors.iter().find(|row| row.name == name);
            let room = &drained.context("it is gone")?.room;
            ensure!(room.used + room.erasing == 0, "{name} is not empty: {room:?}");
            Ok(())
        })
        .await?;
    }
    cluster.settle(0).await?;

    lose_and_restore(&mut cluster, &backup).await?;
    settle::until(COMPARED_WITHIN, async || kept.check(&s3).await).await?;
    let chunks = cluster.admin(0).wait_until_well(COMPARED_WITHIN).await?;
    // A quarter of the objects is inline, a quarter of three chunks.
    ensure!(chunks.full == 6 * (1 + 1 + 3), "{chunks:?}");
    // Copies that were made again before their vendor had offered them are not needed any more.
    cluster.admin(0).run(&["vendor", "erase-quarantined", "--yes"])?;
    settle::until(COMPARED_WITHIN, async || {
        let left = number(&json(&cluster, &["status"])?, "quarantined_copies");
        ensure!(left == 0, "{left} copies are still quarantined");
        Ok(())
    })
    .await?;
    kept.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_of_three_metadata_nodes_goes_on_alone() -> anyhow::Result<()> {
    let seed = seed::announce("the_last_of_three_metadata_nodes_goes_on_alone");
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    s3.create_bucket(BESIDE).await?;
    let plan = traffic::Plan {
        writers: 4,
        lengths: vec![0, 700, 40_000, 300_000],
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let traffic = Traffic::start(&s3, &plan, 0, &Default::default());
    settle::until(Duration::from_secs(30), async || {
        ensure!(traffic.acknowledged() >= 200, "the writers do not get on");
        Ok(())
    })
    .await?;
    // Whoever leads has all that was acknowledged, though it may not know yet that it was decided.
    let left = cluster.wait_for_leader(0).await?;
    for node in &mut cluster.metads {
        node.kill()?;
    }
    let mut history = traffic.finish().await?;

    let recover = |cluster: &Cluster, flags: &[&str]| -> anyhow::Result<String> {
        let node = &cluster.metads[left];
        let mut command = Command::new(&node.binary);
        command.args(["metad", "--config"]).arg(node.settings());
        command.arg("--recover-alone").args(flags);
        let output = output_within(&mut command, Duration::from_secs(60))?;
        let told = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{told}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let told = recover(&cluster, &[])?;
    ensure!(
        told.contains("--accept-loss") && told.contains("Nothing was changed"),
        "{told}"
    );
    let told = recover(&cluster, &["--accept-loss"])?;
    ensure!(told.contains("empty data directories"), "{told}");
    cluster.metads[left].restart().await?;
    writes_again(&s3, BESIDE, "after").await?;
    validate::check(&s3, BUCKET, &mut history).await?;

    // The other two wake up, with a majority of the old group between them.
    let others: Vec<usize> = (0..3).filter(|node| *node != left).collect();
    for node in &others {
        cluster.metads[*node].spawn()?;
    }
    for node in &others {
        let ended = cluster.metads[*node].daemon.wait_exit(ready_deadline()).await?;
        ensure!(
            !ended.success(),
            "a node of the past ends as if nothing were amiss"
        );
        let log = cluster.metads[*node].daemon.log()?;
        ensure!(log.contains("restored or recovered without it"), "{log}");
        ensure!(cluster.metads[*node].restart().await.is_err(), "it stays out");
    }
    writes_again(&s3, BESIDE, "undisturbed").await?;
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
    // The leader shows a change of members before the others have it; a later write brings it to a majority.
    writes_again(&s3, BESIDE, "with three").await?;
    // All three have it now: the one that was left may go.
    cluster.metads[left].kill()?;
    writes_again(&s3, BESIDE, "as before").await?;
    validate::check(&s3, BUCKET, &mut history).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_whole_backup_of_this_cluster_restores_nothing() -> anyhow::Result<()> {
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
    let mut other = Cluster::prepare(small())?;
    let cases = [
        ("of another cluster", bytes.as_slice(), "another cluster secret"),
        ("truncated", &bytes[..bytes.len() - 5], "not whole"),
        ("altered", &altered, "damaged"),
        ("foreign", b"-----BEGIN CERTIFICATE-----\n", "no backup"),
    ];
    for (number, (what, content, reason)) in cases.into_iter().enumerate() {
        if number == 1 {
            fs::copy(cluster.cluster_secret(), other.cluster_secret())?;
        }
        let path = folder.path().join("refused");
        fs::write(&path, content)?;
        let node = &mut other.metads[0];
        node.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), path.display().to_string())];
        let refused = node
            .restart()
            .await
            .err()
            .with_context(|| format!("{what} is taken"))?;
        let refused = format!("{refused:#}");
        ensure!(refused.contains(reason), "{what}: {refused}");
    }
    let folder = folder.path().display().to_string();
    for (place, reason) in [
        (folder.as_str(), "directory"),
        ("s3://backups/newest", "only files"),
    ] {
        let node = &mut other.metads[0];
        node.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), place.to_owned())];
        let refused = node
            .restart()
            .await
            .err()
            .with_context(|| format!("{place} is taken"))?;
        let refused = format!("{refused:#}");
        ensure!(refused.contains(reason), "{place}: {refused}");
    }
    // Nothing was spoilt: it begins as a new cluster when nobody asks for more.
    other.metads[0].environment.clear();
    other.metads[0].restart().await
}
