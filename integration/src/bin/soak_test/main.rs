//! `make test-soak`: runs a cluster for two hours under mixed load and faults.
//!
//! The cluster starts on the previous release, and is upgraded and moved to `--disk` under load ([`upgrade`]). Then it gets
//! faults, some of which overlap ([`faults`]). Meanwhile [`ledger`] reads back every acknowledged write, [`registers`] checks
//! linearizability, [`aws`] runs a real client, and [`resources`] watches for leaks.
//!
//! Wrong or lost data, or a fault that does not heal, ends the run at once. Other problems fail it at the end, so that one run
//! shows all of them. The seed determines the faults and the ledger's writes, but not their timing.

mod aws;
mod faults;
mod ledger;
mod load;
mod registers;
mod resources;
mod store;
mod upgrade;

use anyhow::{Context as _, anyhow, ensure};
use faults::Injector;
use load::{BUCKET, Load};
use resources::Resources;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use ullage_integration::daemon::with_logs_on_failure;
use ullage_integration::seed::{announce, number_from_env};
use ullage_integration::settle;

/// Slightly over a million per hour.
const WRITES_PER_MINUTE: u64 = 17_000;
/// A slow machine may take this much longer to complete the writes.
const OVERTIME_MAX: Duration = Duration::from_secs(3600);
/// In a shorter run, caches and logs are still filling, so growth is reported but does not fail the test.
const LEVELLING_TIME: Duration = Duration::from_secs(3600);

fn main() -> anyhow::Result<()> {
    let released = std::env::var_os("ULLAGE_RELEASED_BIN")
        .context("set ULLAGE_RELEASED_BIN to the previous release's binary, or run `make test-soak`")?;
    let directory = tempfile::Builder::new().prefix("ullage-soak-").tempdir()?.keep();
    println!("logs and data are in {}", directory.display());
    let runtime = tokio::runtime::Runtime::new()?;
    // The whole logs are kept, so their last lines are not printed.
    let result = with_logs_on_failure(|| Ok(runtime.block_on(Box::pin(run(&directory, released.into())))))?;
    runtime.shutdown_background();
    result.with_context(|| format!("the soak test failed; see {}", directory.display()))?;
    std::fs::remove_dir_all(directory)?;
    println!("soak test passed");
    Ok(())
}

async fn run(directory: &Path, released: PathBuf) -> anyhow::Result<()> {
    let minutes = number_from_env("ULLAGE_TEST_SOAK_MINUTES", 120).max(1);
    let writes = number_from_env("ULLAGE_TEST_SOAK_WRITES", minutes * WRITES_PER_MINUTE).max(1);
    let seed = announce("soak-test");
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut store = Store::start(directory, &released).await?;
    let load = Arc::new(Load::new(
        store.gateways(),
        seed,
        Duration::from_secs(minutes * 60),
        writes,
    ));
    load.gateways[0].create_bucket(BUCKET).await?;
    let result = tokio::select! {
        biased;
        error = load.aborted() => Err(error),
        _ = interrupt.recv() => Err(anyhow!("received SIGINT")),
        _ = terminate.recv() => Err(anyhow!("received SIGTERM")),
        result = Box::pin(soak(&mut store, &load)) => result,
    };
    load.stop();
    load.log(load.progress());
    if let Err(error) = &result {
        load.log(format!("FAILED: {error:#}"));
        store.save_state()?;
    }
    result
}

async fn soak(store: &mut Store, load: &Arc<Load>) -> anyhow::Result<()> {
    let mut writers = JoinSet::new();
    for number in 0..ledger::WRITERS {
        load.spawn(&mut writers, ledger::Writer::new(load.clone(), number).run());
    }
    let mut clients = JoinSet::new();
    load.spawn(&mut clients, registers::run(load.clone()));
    load.spawn(&mut clients, aws::run(load.clone(), store.directory.clone()));
    load.spawn(&mut clients, load.clone().report_progress());
    upgrade::run(store, load).await?;

    let mut injector = Injector::new(load);
    let mut monitor = JoinSet::new();
    load.spawn(
        &mut monitor,
        Resources::new(store, injector.survivor)?.record(load.clone()),
    );
    while !load.is_complete() || !injector.has_injected_every_kind() {
        ensure!(
            load.elapsed() < load.duration + OVERTIME_MAX,
            "this machine is too slow for {} writes",
            load.writes
        );
        injector.inject_next(store).await?;
    }
    load.stop();
    clients.join_all().await;
    let writers = writers.join_all().await;
    for resources in monitor.join_all().await {
        resources.report(load, load.duration >= LEVELLING_TIME);
    }
    load.log(format!(
        "faults that took effect and healed: {:?}",
        injector.counts
    ));

    faults::kill_all(store, load).await?;
    let mut verifiers = JoinSet::new();
    for writer in writers {
        load.spawn(&mut verifiers, writer.verify_all());
    }
    verifiers.join_all().await;
    load.log("the whole ledger is intact; checking the off-site copy");
    store.wait_until_off_site().await?;
    load.log(store.admin(0).run(&["off-site", "check"])?.trim());
    load.log("comparing the vendors with the FAT");
    for vendor in store.vendors()? {
        ensure!(
            store.scrub(&vendor.vendor).await? == 0,
            "{} has damaged copies",
            vendor.name
        );
    }
    settle::until(store::HEAL_TIMEOUT, async || store.admin(0).compare_local_fats()).await?;
    store.check_logs(load, None)?;
    load.verdict()
}
