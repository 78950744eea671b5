//! Vendors that lose their volumes and rejoin under the same name, and vendors that receive SIGTERM at the
//! same time.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "returns";
/// Keeps the workers from saturating the machine while the test waits for a restart.
const WORKER_PAUSE: Duration = Duration::from_millis(100);
/// Slightly more than one chunk.
const BYTES: u64 = (4 << 20) + 17;
/// How long chunks may take to be fully replicated again.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);

fn plan(agents: usize, copies: u32, metad_settings: &str) -> Plan {
    Plan {
        metads: 1,
        gateways: 1,
        agents: vec![AgentPlan::default(); agents],
        copies,
        metad_settings: metad_settings.to_owned(),
        ..Plan::default()
    }
}

async fn store(s3: &S3, seed: u64, count: usize) -> anyhow::Result<Vec<(String, Content)>> {
    s3.create_bucket(BUCKET).await?;
    let mut stored = Vec::new();
    for number in 0..count {
        let key = format!("object-{number}");
        let content = Content::new(seed, &key, BYTES);
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        stored.push((key, content));
    }
    Ok(stored)
}

async fn check(s3: &S3, stored: &[(String, Content)]) -> anyhow::Result<()> {
    for (key, content) in stored {
        s3.check(BUCKET, key, *content)
            .await
            .with_context(|| key.clone())?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_recovers_lost_data_directory_from_its_devices() -> anyhow::Result<()> {
    let seed = seed::announce("vendor_recovers_lost_data_directory_from_its_devices");
    // With only one copy, every read must come from the vendor that lost its data directory.
    let mut cluster = Cluster::start(plan(1, 1, "")).await?;
    let stored = store(&cluster.s3(0), seed, 6).await?;
    let before = cluster.admin(0).vendors()?;
    cluster.agents[0].kill()?;
    let agent = &cluster.agents[0];
    std::fs::remove_dir_all(agent.data())?;
    std::fs::remove_file(agent.directory.join("join-token"))?;
    cluster.agents[0].restart().await?;
    cluster.wait_for_vendors(1).await?;
    check(&cluster.s3(0), &stored).await?;
    let after = cluster.admin(0).vendors()?;
    ensure!(
        after.len() == 1 && after[0].vendor == before[0].vendor,
        "{after:?}"
    );
    settle::until(ready_deadline(), async || {
        let listed: serde_json::Value =
            serde_json::from_str(&cluster.admin(0).run(&["vendor", "list", "--json"])?)?;
        ensure!(listed[0]["version"] == env!("CARGO_PKG_VERSION"), "{listed}");
        let page = cluster.metads[0].daemon.metrics().await?;
        let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
        let mut lines = page.lines();
        let has_version =
            lines.any(|line| line.starts_with("ullage_metad_vendor_info{") && line.contains(&version));
        ensure!(has_version, "the metrics do not report the vendor's version");
        Ok(())
    })
    .await?;
    cluster.settle(0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_that_lost_all_disks_rejoins_under_same_name() -> anyhow::Result<()> {
    let seed = seed::announce("vendor_that_lost_all_disks_rejoins_under_same_name");
    let mut cluster = Cluster::start(plan(3, 2, SHORT_VENDOR_TIMEOUTS)).await?;
    let admin = cluster.admin(0);
    let stored = store(&cluster.s3(0), seed, 6).await?;
    cluster.agents[1].kill()?;
    let agent = &cluster.agents[1];
    std::fs::remove_dir_all(agent.data())?;
    let devices = cluster.devices(1);
    let unmounted = |device: &Path| device.with_extension("unmounted");
    for device in &devices {
        std::fs::rename(device, unmounted(device))?;
        std::fs::create_dir(device)?;
    }
    let token = admin.invite_vendor()?;
    std::fs::write(agent.directory.join("join-token"), token)?;

    // While the old vendor still has the name, the agent's error says what to do, starting with mounting the
    // disks.
    cluster.agents[1].spawn()?;
    let status = cluster.agents[1].daemon.wait_exit(ready_deadline()).await?;
    let log = cluster.agents[1].daemon.log_tail();
    let mount = log.find(&format!("mount them at {}", devices[0].display()));
    let remove = log.find("ullage admin vendor remove vendor-2");
    ensure!(!status.success() && mount.is_some() && mount < remove, "{log}");
    for device in &devices {
        std::fs::remove_dir(device)?;
        std::fs::rename(unmounted(device), device)?;
    }
    cluster.agents[1].restart().await?;
    cluster.wait_for_vendors(3).await?;
    ensure!(
        admin.vendors()?.len() == 3,
        "the agent registered as a new vendor"
    );

    // Now the disks really are lost.
    cluster.agents[1].kill()?;
    std::fs::remove_dir_all(cluster.agents[1].data())?;
    for device in &devices {
        std::fs::remove_dir_all(device)?;
        std::fs::create_dir(device)?;
    }

    settle::until(REPAIR_TIMEOUT, async || {
        admin.run(&["vendor", "remove", "vendor-2"]).map(drop)
    })
    .await?;
    cluster.agents[1].restart().await?;
    cluster.wait_for_vendors(3).await?;
    let vendors = admin.vendors()?;
    let same_name = vendors.iter().filter(|row| row.name == "vendor-2");
    ensure!(
        same_name.count() == 2,
        "the JSON output should list both the old and the new vendor: {vendors:?}"
    );
    let table = admin.run(&["vendor", "list"])?;
    ensure!(table.matches(" vendor-2 ").count() == 1, "{table}");
    let table = admin.run(&["vendor", "list", "--all"])?;
    ensure!(table.matches(" vendor-2 ").count() == 2, "{table}");
    admin.wait_until_replicated(REPAIR_TIMEOUT).await?;
    check(&cluster.s3(0), &stored).await?;

    // The name now refers to the new vendor.
    admin.run(&["vendor", "drain", "vendor-2"])?;
    let vendors = admin.vendors()?;
    let drained = vendors.iter().find(|row| row.plan == "drain");
    ensure!(drained.is_some_and(|row| row.state == "alive"), "{vendors:?}");
    let rejection = admin.run(&["vendor", "check-empty", "vendor-", "--from", "1"]);
    let rejection = format!(
        "{:#}",
        rejection
            .err()
            .context("check-empty succeeded although the vendors hold copies")?
    );
    ensure!(rejection.contains("vendor drain vendor-1"), "{rejection}");
    admin.run(&["vendor", "check-empty", "vendor-", "--from", "4"])?;

    // A removed vendor's agent reports what it needs to rejoin, with or without its data directory.
    cluster.agents[2].kill()?;
    admin.run(&["vendor", "remove", "vendor-3", "--force", "--yes"])?;
    let devices = cluster.devices(2);
    let device = devices[0].display().to_string();
    for _ in 0..2 {
        let agent = &mut cluster.agents[2];
        agent.spawn()?;
        let status = agent.daemon.wait_exit(ready_deadline()).await?;
        let log = agent.daemon.log_tail();
        let last = log.lines().last().unwrap_or_default();
        ensure!(
            !status.success() && last.contains("empty device directories") && last.contains(&device),
            "{log}"
        );
        std::fs::remove_dir_all(agent.data())?;
    }
    Ok(())
}

/// Writes and reads objects until `stop` is set, retrying as SDKs do. Returns an error only if the retries
/// did not cover a failure.
async fn run_worker(s3: S3, seed: u64, name: usize, stop: Arc<AtomicBool>) -> anyhow::Result<u64> {
    let mut done = 0;
    while !stop.load(Ordering::Relaxed) {
        let key = format!("worker-{name}/{}", done % 20);
        let content = Content::new(
            seed,
            &format!("{key}#{done}"),
            [5000, 300_000, BYTES][(done % 3) as usize],
        );
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        let response = s3
            .send(&Request::object("GET", BUCKET, &key), Body::Empty)
            .await?;
        ensure!(
            content.check(0, &response.expect(200)?.body).is_ok(),
            "{key}: the data read differs from the data written"
        );
        done += 1;
        tokio::time::sleep(WORKER_PAUSE).await;
    }
    Ok(done)
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_stop_one_at_a_time_after_simultaneous_sigterm() -> anyhow::Result<()> {
    let seed = seed::announce("vendors_stop_one_at_a_time_after_simultaneous_sigterm");
    let mut plan = plan(3, 2, "");
    for agent in &mut plan.agents {
        // The shutdown timeout must not expire, however busy this machine is.
        agent.settings = "shutdown_timeout_s = 300\n".to_owned();
    }
    let mut cluster = Cluster::start(plan).await?;
    let stored = store(&cluster.s3(0), seed, 6).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let workers: Vec<_> = (0..seed::ci_or_all(2, 4))
        .map(|name| {
            tokio::spawn(run_worker(
                cluster.s3(0).retrying(Fault::Restart),
                seed,
                name,
                Arc::clone(&stop),
            ))
        })
        .collect();

    for agent in &cluster.agents[..2] {
        agent.daemon.signal(Signal::TERM)?;
    }
    // One vendor stops. The other keeps running until the first is back.
    let signalled = Instant::now();
    let first = 'ended: loop {
        for (at, agent) in cluster.agents[..2].iter_mut().enumerate() {
            if agent.daemon.has_exited()? {
                break 'ended at;
            }
        }
        ensure!(
            signalled.elapsed() < ready_deadline(),
            "neither vendor has stopped"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let second = 1 - first;
    let status = cluster.agents[first].daemon.wait_exit(ready_deadline()).await?;
    ensure!(status.success(), "{status}");
    check(&cluster.s3(0), &stored)
        .await
        .context("while the first vendor is offline")?;
    let (name, admin) = (&cluster.agents[second].name, cluster.admin(0));
    // The second vendor reports that it is stopping in its own heartbeat, which the first did not wait for.
    settle::until(ready_deadline(), async || {
        let output = admin.run(&["vendor", "list"])?;
        let row = output.lines().find(|line| line.contains(name.as_str()));
        ensure!(row.is_some_and(|row| row.contains("stopping")), "{output}");
        let output = admin.run(&["status"])?;
        let row = output.lines().find(|line| line.starts_with("shutting_down"));
        ensure!(row.is_some_and(|row| row.contains(name.as_str())), "{output}");
        Ok(())
    })
    .await?;
    ensure!(
        !cluster.agents[second].daemon.has_exited()?,
        "the second vendor did not wait for the first"
    );

    cluster.agents[first].restart().await?;
    let status = cluster.agents[second].daemon.wait_exit(ready_deadline()).await?;
    ensure!(status.success(), "{status}");
    let log = cluster.agents[second].daemon.log_tail();
    ensure!(
        log.contains("is offline") && !log.contains("without the leader's approval"),
        "{log}"
    );
    check(&cluster.s3(0), &stored)
        .await
        .context("while the second vendor is offline")?;
    cluster.agents[second].restart().await?;
    cluster.wait_for_vendors(3).await?;
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        let done = worker.await?.context("a request failed")?;
        ensure!(done > 0, "a worker completed no requests");
    }
    Ok(())
}
