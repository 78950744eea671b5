//! `make test-damage`: runs many rounds of [`ullage_integration::damage`] in parallel, and counts their outcomes.
//!
//! The rounds have consecutive seeds from `ULLAGE_TEST_SEED`. Seeds on the command line are replayed instead.

use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Instant;
use ullage_integration::daemon::{binary, with_logs_on_failure};
use ullage_integration::damage::{self, Outcome, Plan, Topology, Violation};
use ullage_integration::seed::{announce, number_from_env};

/// A round spends most of its time waiting for elections and heartbeats.
const JOBS_PER_CORE: u64 = 8;

fn main() -> anyhow::Result<()> {
    println!("testing {}", binary()?.display());
    let seeds: Result<Vec<u64>, _> = std::env::args().skip(1).map(|it| it.parse()).collect();
    let mut seeds = seeds.context("usage: damage-test [SEED...]")?;
    if seeds.is_empty() {
        let first = announce("damage-test");
        seeds.extend((0..number_from_env("ULLAGE_TEST_DAMAGE_ROUNDS", 500)).map(|it| first.wrapping_add(it)));
    }
    let cores = u64::try_from(std::thread::available_parallelism()?.get())?;
    let jobs = number_from_env("ULLAGE_TEST_DAMAGE_JOBS", JOBS_PER_CORE * cores).max(1);
    let started = Instant::now();
    let results = with_logs_on_failure(|| Ok(run_all(&seeds, jobs)))?;

    let mut counts = BTreeMap::<String, [u32; 2]>::new();
    let mut failed = Vec::new();
    for (plan, result) in &results {
        let name = match result {
            Ok(outcome) => format!("{outcome:?}"),
            Err(error) => {
                failed.push(plan.seed.to_string());
                let violation = error.downcast_ref::<Violation>();
                violation.map_or("FAILED to run".to_owned(), |it| format!("FAILED {it}"))
            }
        };
        counts.entry(name).or_default()[usize::from(plan.topology != Topology::Standalone)] += 1;
    }
    println!("\n{} rounds in {:.0?}", results.len(), started.elapsed());
    println!("outcome                   standalone  three nodes");
    for (name, [standalone, nodes]) in counts {
        println!("{name:<25} {standalone:>10} {nodes:>12}");
    }
    ensure!(
        failed.is_empty(),
        "replay the failed rounds with: make test-damage SEEDS='{}'",
        failed.join(" ")
    );
    Ok(())
}

fn run_all(seeds: &[u64], jobs: u64) -> Vec<(Plan, anyhow::Result<Outcome>)> {
    let next = AtomicUsize::new(0);
    let (sender, results) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let plan = Plan::from_seed(*seed);
                    let result = run_one(plan).inspect_err(|error| println!("seed {seed} FAILED: {error:#}"));
                    sender
                        .send((plan, result))
                        .expect("the receiver outlives the jobs");
                }
            });
        }
    });
    results.try_iter().collect()
}

fn run_one(plan: Plan) -> anyhow::Result<Outcome> {
    let Plan {
        seed,
        topology,
        fault,
        stop,
        ..
    } = plan;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let keep = std::env::temp_dir().join(format!("ullage-damage-{}/{seed}", std::process::id()));
    let started = Instant::now();
    let report = runtime.block_on(damage::run(plan, Some(&keep)))?;
    let when = if plan.while_running { "before" } else { "after" };
    let round = format!(
        "{topology:?}, {fault:?} {} {when} {stop:?} stop, {:.0?}",
        report.target,
        started.elapsed()
    );
    let outcome = report
        .result
        .with_context(|| format!("{round}, kept in {}", keep.display()))?;
    println!("seed {seed} {outcome:?}: {round}");
    Ok(outcome)
}
