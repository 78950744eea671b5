//! Tests kill -9 at random times and power cuts under load. Every acknowledged object must survive byte for
//! byte, and no partial write may be visible.

use std::time::Duration;

use rand::RngExt as _;
use ullage_integration::clients::skip;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::history::History;
use ullage_integration::retry::Fault;
use ullage_integration::seed;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::traffic::{Plan, Traffic};
use ullage_integration::validate;

const BUCKET: &str = "crashes";

/// Runs load until at least one write has been acknowledged, and then for a further random time.
async fn load_for_a_while(
    standalone: &Standalone,
    plan: &Plan,
    round: u64,
    before: &History,
) -> anyhow::Result<Traffic> {
    let traffic = Traffic::start(&standalone.s3()?, plan, round, before);
    let mut random = seed::generator(plan.seed, 7_000_000 + round);
    let milliseconds = random.random_range(0..700);
    tokio::time::timeout(Duration::from_secs(30), async {
        while traffic.acknowledged() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await?;
    tokio::time::sleep(Duration::from_millis(milliseconds)).await;
    Ok(traffic)
}

#[tokio::test(flavor = "multi_thread")]
async fn sigkill_at_random_times_loses_no_acknowledged_write() -> anyhow::Result<()> {
    let seed = seed::announce("sigkill_at_random_times_loses_no_acknowledged_write");
    let rounds = seed::number_from_env("ULLAGE_TEST_KILL_ROUNDS", seed::ci_or_all(3, 8));
    let mut standalone = Standalone::start_default().await?;
    standalone.s3()?.create_bucket(BUCKET).await?;
    let plan = Plan::varied(BUCKET, seed);
    let mut history = History::default();
    for round in 0..rounds {
        let traffic = load_for_a_while(&standalone, &plan, round, &history).await?;
        traffic.expect_fault(Fault::Kill);
        standalone.kill()?;
        history = traffic.finish().await?;
        let (acknowledged, unknown) = (history.acknowledged, history.unknown);
        standalone.restart().await?;
        let seen = validate::check(&standalone.s3()?, BUCKET, &mut history).await?;
        println!("round {round}: {acknowledged} acknowledged, {unknown} unknown, then {seen:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sigkill_during_crash_recovery_loses_no_data() -> anyhow::Result<()> {
    let seed = seed::announce("sigkill_during_crash_recovery_loses_no_data");
    let rounds = seed::number_from_env("ULLAGE_TEST_KILL_ROUNDS", seed::ci_or_all(3, 8));
    let mut standalone = Standalone::start_default().await?;
    standalone.s3()?.create_bucket(BUCKET).await?;
    let plan = Plan::varied(BUCKET, seed);
    let mut random = seed::generator(seed, 1);
    let traffic = load_for_a_while(&standalone, &plan, 0, &History::default()).await?;
    traffic.expect_fault(Fault::Kill);
    standalone.kill()?;
    let mut history = traffic.finish().await?;
    for _ in 0..rounds {
        standalone.spawn()?;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..400))).await;
        standalone.kill()?;
    }
    standalone.restart().await?;
    validate::check(&standalone.s3()?, BUCKET, &mut history).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_loses_no_acknowledged_write() -> anyhow::Result<()> {
    let name = "power_cut_loses_no_acknowledged_write";
    let seed = seed::announce(name);
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(name, &reason);
        return Ok(());
    }
    let rounds = seed::number_from_env("ULLAGE_TEST_POWER_CUT_ROUNDS", seed::ci_or_all(2, 3));
    let directory = tempfile::tempdir()?;
    // The image is sparse, so it uses only as much real disk space as is written to it.
    let mut disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 16 << 30)?;
    let options = Options {
        device_capacity: Some(2 << 30),
        ..Options::default()
    }
    .at(&disk.path().join("data"));
    // The power cuts must also interrupt erasures and compactions.
    let mut standalone = Standalone::start(options.without_deletion_delay()).await?;
    standalone.s3()?.create_bucket(BUCKET).await?;
    let plan = Plan::varied(BUCKET, seed);
    let mut history = History::default();
    for round in 0..rounds {
        let traffic = load_for_a_while(&standalone, &plan, round, &history).await?;
        traffic.expect_fault(Fault::Kill);
        disk.cut_power()?;
        // Let the process run without its disk for a moment. Anything that it acknowledged now would be lost.
        tokio::time::sleep(Duration::from_millis(200)).await;
        standalone.kill()?;
        history = traffic.finish().await?;
        let (acknowledged, unknown) = (history.acknowledged, history.unknown);
        disk.remount()?;
        standalone.restart().await?;
        let seen = validate::check(&standalone.s3()?, BUCKET, &mut history).await?;
        println!("round {round}: {acknowledged} acknowledged, {unknown} unknown, then {seen:?}");
    }
    standalone.stop().await
}
