//! Restarts under load: all processes are killed at once, or restarted one by one.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use ullage_integration::cluster::{self, Cluster};
use ullage_integration::content::Content;
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::traffic::{Plan, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "restarts";
/// Keeps the workers from saturating the machine while the test waits for a restart.
const WORKER_PAUSE: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_killing_all_processes() -> anyhow::Result<()> {
    let seed = seed::announce("acknowledged_writes_survive_killing_all_processes");
    let rounds = seed::number_from_env("ULLAGE_TEST_KILL_ALL_ROUNDS", seed::ci_or_all(2, 5));
    // The kills must also interrupt erasures, which the vendors then have to complete.
    let mut cluster = Cluster::start(cluster::Plan::default().without_deletion_delay()).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let mut plan = Plan::varied(BUCKET, seed);
    let mut history = History::default();
    for round in 0..rounds {
        let traffic = Traffic::start(&s3, &plan, round, &history);
        settle::until(Duration::from_secs(60), async || {
            ensure!(
                traffic.acknowledged() >= 60,
                "only {} writes were acknowledged",
                traffic.acknowledged()
            );
            Ok(())
        })
        .await?;
        traffic.expect_fault(Fault::Kill);
        cluster.kill_all()?;
        history = traffic.finish().await?;
        // The next round begins during the recovery from this one.
        plan.fault = Some(Fault::Restart);
        cluster.restart_all().await?;
        cluster.wait_for_vendors(cluster.agents.len()).await?;
        let summary = validate::check(&cluster.s3(1), BUCKET, &mut history).await;
        println!(
            "round {round}: {:?}",
            summary.with_context(|| format!("round {round}"))?
        );
    }
    cluster.settle(0).await
}

/// Writes, reads back and deletes objects until `stop` is set, retrying as SDKs do. Returns an error only if
/// the retries did not cover a failure.
async fn run_worker(
    s3: S3,
    seed: u64,
    name: usize,
    stop: Arc<AtomicBool>,
    total_done: Arc<AtomicU64>,
) -> anyhow::Result<()> {
    let mut done = 0;
    while !stop.load(Ordering::Relaxed) {
        let key = format!("worker-{name}/{:05}", done % 50);
        let length = [100, 5000, 300_000, 5 << 20][usize::try_from(done % 4)?];
        let content = Content::new(seed, &format!("{key}#{done}"), length);
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        let response = s3
            .send(&Request::object("GET", BUCKET, &key), Body::Empty)
            .await?;
        let response = response.expect(200)?;
        ensure!(
            response.body.len() as u64 == length && content.check(0, &response.body).is_ok(),
            "{key}: the data read differs from the data written"
        );
        if done % 7 == 0 {
            let response = s3
                .send(&Request::object("DELETE", BUCKET, &key), Body::Empty)
                .await?;
            response.expect(204)?;
        }
        done += 1;
        tokio::time::sleep(WORKER_PAUSE).await;
        total_done.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Waits for a few more objects, so that the next restart overlaps with requests however slow the machine is.
async fn wait_for_progress(done: &AtomicU64) -> anyhow::Result<()> {
    let target = done.load(Ordering::Relaxed) + 8;
    settle::until(settle::deadline(), async || {
        ensure!(
            done.load(Ordering::Relaxed) >= target,
            "the workers are not making progress"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn client_retries_cover_rolling_restart() -> anyhow::Result<()> {
    let seed = seed::announce("client_retries_cover_rolling_restart");
    let mut cluster = Cluster::start_default().await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let done = Arc::new(AtomicU64::new(0));
    let workers: Vec<_> = (0..seed::ci_or_all(2, 6))
        .map(|name| {
            tokio::spawn(run_worker(
                cluster.s3(name % 2).retrying(Fault::Restart),
                seed,
                name,
                Arc::clone(&stop),
                Arc::clone(&done),
            ))
        })
        .collect();
    for index in 0..cluster.metads.len() {
        wait_for_progress(&done).await?;
        cluster.metads[index]
            .stop()
            .await
            .context("stop a metadata node")?;
        cluster.metads[index].restart().await?;
        cluster.wait_for_leader(0).await?;
    }
    for index in 0..cluster.agents.len() {
        wait_for_progress(&done).await?;
        cluster.agents[index]
            .stop()
            .await
            .context("stop a vendor agent")?;
        cluster.agents[index].restart().await?;
        cluster.wait_for_vendors(cluster.agents.len()).await?;
    }
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await?.context("a request failed despite retries")?;
    }
    println!("{done:?} objects were written and read during the restarts");
    cluster.settle(0).await
}
