//! Kills the metadata leader under write load. Writes must resume, no acknowledged write may be lost, and a
//! conditional write that was in flight and succeeded must be reported as a success.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tokio::task::JoinHandle;
use ullage_integration::cluster::Cluster;
use ullage_integration::content::Content;
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::traffic::{Plan, Traffic};
use ullage_integration::{seed, settle, validate};

/// The bucket for the background traffic.
const BUCKET: &str = "leader";
/// The bucket for conditional writes.
const CONDITIONAL_BUCKET: &str = "claims";
/// How soon writes must resume after the leader is killed.
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);

/// A task that creates new keys with `If-None-Match: *`. No other client writes these keys, so every write
/// must succeed.
struct ConditionalWriter {
    stop: Arc<AtomicBool>,
    task: JoinHandle<anyhow::Result<Vec<(String, Content)>>>,
}

impl ConditionalWriter {
    fn start(s3: &S3, seed: u64, name: String) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (s3, until) = (s3.clone(), Arc::clone(&stop));
        let task = tokio::spawn(async move {
            let mut written = Vec::new();
            while !until.load(Ordering::Relaxed) {
                let key = format!("{name}/{:05}", written.len());
                // Alternate between inline objects and objects stored on vendors.
                let length = if written.len() % 2 == 0 { 700 } else { 40_000 };
                let content = Content::new(seed, &key, length);
                conditional_put(&s3, &key, content).await?;
                written.push((key, content));
            }
            Ok(written)
        });
        Self { stop, task }
    }

    async fn finish(self) -> anyhow::Result<Vec<(String, Content)>> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.context("join the conditional writer")?
    }
}

/// Performs one conditional write, retrying after a 503. A response that leaves the outcome unknown is a
/// failure, because the gateway can and must determine the outcome.
async fn conditional_put(s3: &S3, key: &str, content: Content) -> anyhow::Result<()> {
    let request = Request::object("PUT", CONDITIONAL_BUCKET, key).headers(&[("if-none-match", "*")]);
    let end = Instant::now() + Duration::from_secs(30);
    loop {
        let response = s3.send(&request, Body::Content(content)).await?;
        match response.status() {
            200 => return Ok(()),
            503 if Instant::now() < end => tokio::time::sleep(Duration::from_millis(50)).await,
            status => anyhow::bail!(
                "{key}: the only writer of this key received {status}: {}",
                response.text()
            ),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_resume_and_nothing_is_lost_when_the_leader_is_killed() -> anyhow::Result<()> {
    let seed = seed::announce("writes_resume_and_nothing_is_lost_when_the_leader_is_killed");
    let rounds = seed::number_from_env("ULLAGE_TEST_LEADER_KILLS", seed::ci_or_all(4, 20));
    let mut cluster = Cluster::start_default().await?;
    let clients = [cluster.s3(0), cluster.s3(1)];
    clients[0].create_bucket(BUCKET).await?;
    clients[0].create_bucket(CONDITIONAL_BUCKET).await?;
    let mut plan = Plan {
        writers: 4,
        ..Plan::varied(BUCKET, seed)
    };
    let mut history = History::default();
    let mut conditional_objects = Vec::new();
    let mut resumed = Vec::new();
    for round in 0..rounds {
        let traffic = Traffic::start(&clients[0], &plan, round, &history);
        let conditional_writers: Vec<_> = (0..2)
            .map(|index| ConditionalWriter::start(&clients[index], seed, format!("{round}-{index}")))
            .collect();
        settle::until(Duration::from_secs(30), async || {
            ensure!(
                traffic.acknowledged() >= 20,
                "only {} operations were acknowledged",
                traffic.acknowledged()
            );
            Ok(())
        })
        .await?;
        let leader = cluster.wait_for_leader(0).await?;
        traffic.expect_fault(Fault::Kill);
        cluster.metads[leader].kill()?;
        let killed = Instant::now();
        let key = format!("resumed/{round}");
        let content = Content::new(seed, &key, 100);
        settle::during(Fault::Kill, RESUME_TIMEOUT, async || {
            clients[1]
                .put(CONDITIONAL_BUCKET, &key, Body::Content(content))
                .await
        })
        .await
        .with_context(|| format!("round {round}: writes did not resume"))?;
        resumed.push(killed.elapsed());
        let before = traffic.acknowledged();
        settle::until(Duration::from_secs(30), async || {
            ensure!(
                traffic.acknowledged() >= before + 20,
                "the writers are not making progress"
            );
            Ok(())
        })
        .await?;
        for conditional_writers in conditional_writers {
            conditional_objects.extend(
                conditional_writers
                    .finish()
                    .await
                    .with_context(|| format!("round {round}"))?,
            );
        }
        history = traffic.finish().await?;
        cluster.metads[leader].restart().await?;
        // The next round begins during the recovery from this one.
        plan.fault = Some(Fault::Restart);
        validate::check(&clients[1], BUCKET, &mut history)
            .await
            .with_context(|| format!("round {round}"))?;
    }
    resumed.sort();
    println!("{rounds} leaders killed, writes resumed after {resumed:?}");
    ensure!(
        resumed.iter().all(|took| *took <= RESUME_TIMEOUT),
        "writes resumed after {resumed:?}"
    );
    for (key, content) in &conditional_objects {
        clients[0].check(CONDITIONAL_BUCKET, key, *content).await?;
    }
    println!(
        "{} conditional writes, all reported as successful",
        conditional_objects.len()
    );
    Ok(())
}
