//! `make test-damage`: runs many rounds of [`ullage_integration::damage`] in parallel, and counts their outcomes.
//!
//! The rounds have consecutive seeds from `ULLAGE_TEST_SEED`. Seeds on the command line are replayed instead. `files` or
//! `accidents` selects one kind of round, and `--list` prints the plans without running them.

use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Instant;
use tokio::runtime::{Builder, Runtime};
use ullage_integration::clients::skip;
use ullage_integration::daemon::{binary, with_logs_on_failure};
use ullage_integration::damage::{self, Outcome, Plan, Topology, Violation, accidents};
use ullage_integration::seed::{announce, number_from_env};

const USAGE: &str = "usage: damage-test [files | accidents] [--list] [SEED...]";

/// A kind of round. The functions take the round's seed.
struct Kind {
    name: &'static str,
    rounds: u64,
    /// A round spends most of its time waiting for elections and heartbeats.
    jobs_per_core: u64,
    unavailable: fn() -> Option<String>,
    describe: fn(u64) -> String,
    is_cluster: fn(u64) -> bool,
    run: fn(u64, &Path) -> anyhow::Result<Outcome>,
}

static KINDS: [Kind; 2] = [
    Kind {
        name: "files",
        rounds: 500,
        jobs_per_core: 8,
        unavailable: || None,
        describe: |seed| format!("{:?}", Plan::from_seed(seed)),
        is_cluster: |seed| Plan::from_seed(seed).topology != Topology::Standalone,
        run: damage_file,
    },
    Kind {
        name: "accidents",
        rounds: 300,
        jobs_per_core: 4,
        unavailable: accidents::unavailable,
        describe: |seed| accidents::Plan::from_seed(seed).to_string(),
        is_cluster: |seed| accidents::Plan::from_seed(seed).machines() > 1,
        run: cause_accidents,
    },
];

fn main() -> anyhow::Result<()> {
    let (mut only, mut lists, mut replayed) = (None, false, Vec::new());
    for argument in std::env::args().skip(1) {
        match KINDS.iter().find(|it| it.name == argument) {
            Some(kind) => only = Some(kind.name),
            None if argument == "--list" => lists = true,
            None => replayed.push(argument.parse::<u64>().context(USAGE)?),
        }
    }
    let mut replays = Vec::new();
    for kind in KINDS.iter().filter(|kind| only.is_none_or(|it| it == kind.name)) {
        let mut seeds = replayed.clone();
        if seeds.is_empty() {
            let first = announce(kind.name);
            seeds.extend(
                (0..number_from_env("ULLAGE_TEST_DAMAGE_ROUNDS", kind.rounds))
                    .map(|it| first.wrapping_add(it)),
            );
        }
        if lists {
            for seed in seeds {
                println!("seed {seed}: {}", (kind.describe)(seed));
            }
        } else if let Some(reason) = (kind.unavailable)() {
            skip(kind.name, &reason);
        } else {
            let failed = run_and_count(kind, &seeds)?.join(" ");
            if !failed.is_empty() {
                replays.push(format!("make test-damage ONLY={} SEEDS='{failed}'", kind.name));
            }
        }
    }
    ensure!(
        replays.is_empty(),
        "replay the failed rounds with: {}",
        replays.join("; ")
    );
    Ok(())
}

/// Prints a table of the outcomes, and returns the seeds that have failed.
fn run_and_count(kind: &Kind, seeds: &[u64]) -> anyhow::Result<Vec<String>> {
    println!("testing {}", binary()?.display());
    let cores = u64::try_from(std::thread::available_parallelism()?.get())?;
    let jobs = number_from_env("ULLAGE_TEST_DAMAGE_JOBS", kind.jobs_per_core * cores).max(1);
    let started = Instant::now();
    let results = with_logs_on_failure(|| Ok(run_all(kind, seeds, jobs)))?;

    let mut counts = BTreeMap::<String, [u32; 2]>::new();
    let mut failed = Vec::new();
    for (seed, result) in &results {
        let name = match result {
            Ok(outcome) => format!("{outcome:?}"),
            Err(error) => {
                failed.push(seed.to_string());
                let violation = error.downcast_ref::<Violation>();
                violation.map_or("FAILED to run".to_owned(), |it| format!("FAILED {it}"))
            }
        };
        counts.entry(name).or_default()[usize::from((kind.is_cluster)(*seed))] += 1;
    }
    println!(
        "\n{}: {} rounds in {:.0?}",
        kind.name,
        results.len(),
        started.elapsed()
    );
    println!("outcome                   one server  three nodes");
    for (name, [server, nodes]) in counts {
        println!("{name:<25} {server:>10} {nodes:>12}");
    }
    Ok(failed)
}

fn run_all(kind: &Kind, seeds: &[u64], jobs: u64) -> Vec<(u64, anyhow::Result<Outcome>)> {
    let next = AtomicUsize::new(0);
    let (sender, results) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = (kind.run)(seed, &kept_files(kind, seed))
                        .inspect_err(|error| println!("seed {seed} FAILED: {error:#}"));
                    sender
                        .send((seed, result))
                        .expect("the receiver outlives the jobs");
                }
            });
        }
    });
    results.try_iter().collect()
}

fn kept_files(kind: &Kind, seed: u64) -> PathBuf {
    std::env::temp_dir().join(format!(
        "ullage-damage-{}/{}-{seed}",
        std::process::id(),
        kind.name
    ))
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

fn cause_accidents(seed: u64, keep: &Path) -> anyhow::Result<Outcome> {
    let plan = accidents::Plan::from_seed(seed);
    println!("seed {seed} starts: {plan}");
    let started = Instant::now();
    let result = runtime()?.block_on(accidents::run(&plan, keep));
    let outcome =
        result.with_context(|| format!("{plan}, {:.0?}, kept in {}", started.elapsed(), keep.display()))?;
    println!("seed {seed} {outcome:?}: {:.0?}", started.elapsed());
    Ok(outcome)
}

fn damage_file(seed: u64, keep: &Path) -> anyhow::Result<Outcome> {
    let plan = Plan::from_seed(seed);
    let Plan {
        topology,
        fault,
        stop,
        ..
    } = plan;
    let started = Instant::now();
    let report = runtime()?.block_on(damage::run(plan, Some(keep)))?;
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
