//! The simulator: the real services over the real transport on a simulated network, simulated disks and simulated
//! time, with faults that follow from a seed. See docs/internals/testing.md.
//!
//! - [`plan`]: what befalls the cluster; [`driver`]: makes it happen; [`stage`]: how far the run is.
//! - [`raft`], with [`register`]: replication groups alone.
//! - [`network`], [`slow_line`], [`time`], [`system_clock`], [`entropy`]: what the services get instead of the machine's.
//! - [`history`], [`linearizability`]: what clients saw, and whether that can be.
//! - [`process`]: one process per seed. [`watch`]: panics, errors, and the digest of a run.
//! - [`expected`]: which errors a fault explains.

#![allow(
    clippy::expect_used,
    clippy::panic,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    clippy::cast_possible_truncation,
    reason = "a test fails by panicking"
)]

mod cluster;
mod driver;
mod entropy;
mod expected;
mod gateway;
mod history;
mod linearizability;
mod metad;
mod network;
mod plan;
mod process;
mod raft;
mod register;
mod slow_line;
mod stage;
mod system_clock;
mod time;
mod traffic;
mod vendor;
mod watch;

use cluster::ClusterScenario;
use driver::Driver;
use history::History;
use plan::{Defect, Plan, Shape};
use raft::RaftScenario;
use stage::Stage;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use tracing::Level;

/// Seeds of replication groups alone, unless the environment says otherwise.
const RAFT_SEEDS: u64 = 300;
/// Seeds of whole clusters, unless the environment says otherwise.
const CLUSTER_SEEDS: u64 = 120;
/// How many of those seeds, of each shape, also run a second time and are compared, unless the environment says otherwise.
const REPLAYED_SEEDS: u64 = 6;
/// The real time that a seed may take. Most need a few seconds, but CI runs them at the lowest priority.
const SEED_TIME_LIMIT: Duration = Duration::from_secs(900);

/// One seed, as the environment names it. This is what the other tests start in processes of its own, and what
/// replays a seed that failed.
#[test]
#[ignore = "one seed, by ULLAGE_SIM_SEED and ULLAGE_SIM_SHAPE"]
fn one_seed() {
    let seed = process::number(process::SEED).expect("ULLAGE_SIM_SEED names the seed");
    let shape = std::env::var(process::SHAPE).ok();
    let shape = shape.as_deref().map_or(Some(Shape::Cluster), Shape::named);
    let shape = shape.expect("ULLAGE_SIM_SHAPE is cluster or raft");
    let defect = std::env::var(process::DEFECT).ok();
    let defect = defect.map(|name| Defect::named(&name).expect("ULLAGE_SIM_DEFECT names a defect"));
    watch::note_panics();
    let print = std::env::var(process::PRINT).ok();
    let print: Option<Level> = print.map(|level| level.parse().expect("ULLAGE_SIM_PRINT is a log level"));
    let plan = Plan::of(shape, seed, defect);
    // The name is random, so it is drawn outside the seeded thread.
    let scratch = tempfile::Builder::new()
        .prefix("ullage-sim-")
        .tempdir()
        .expect("a temporary directory");
    let directory = scratch.path().to_owned();
    entropy::seed_aws_lc();
    let (running, ended) = channel::<()>();
    // A thread of its own: the order of this one's hash maps was drawn before anybody could seed it.
    let simulated = std::thread::spawn(move || {
        let _running = running;
        entropy::seed_this_thread(seed);
        system_clock::set(Duration::ZERO);
        simulate(&plan, &directory, print);
    });
    assert!(
        ended.recv_timeout(SEED_TIME_LIMIT) != Err(RecvTimeoutError::Timeout),
        "seed {seed} has not ended within {SEED_TIME_LIMIT:?}"
    );
    if let Err(panic) = simulated.join() {
        std::panic::resume_unwind(panic);
    }
}

fn simulate(plan: &Plan, scratch: &Path, print: Option<Level>) {
    let subscriber = watch::Subscribed {
        print,
        network: std::env::var_os(process::TRACE).is_some(),
        scratch: scratch.display().to_string(),
    };
    let result = tracing::subscriber::with_default(subscriber, || run(plan, scratch, print.is_some()));
    let transcript = match result {
        Ok(transcript) => transcript,
        Err(error) => {
            println!("{plan:#?}");
            panic!("seed {}: {error:#}", plan.seed);
        }
    };
    watch::forgive(|error| expected::is_lost_device(plan, error));
    let kept = watch::take_kept();
    assert_eq!(watch::panics(), Vec::<String>::new(), "a task panicked");
    assert!(
        kept.errors.is_empty(),
        "{plan:?}\nseed {}: no fault explains these errors: {:#?}",
        plan.seed,
        kept.errors
    );
    let transcript = blake3::hash(transcript.as_bytes()).to_hex()[..16].to_owned();
    println!(
        "{}{transcript} {} {}",
        process::DIGEST,
        kept.events,
        kept.digest()
    );
}

fn run(plan: &Plan, scratch: &Path, verbose: bool) -> anyhow::Result<String> {
    if verbose {
        println!("{:?}", plan.connectivity);
    }
    let (stage, history) = (Stage::default(), History::default());
    match plan.shape {
        Shape::Raft => {
            let scenario = RaftScenario::new(plan, &stage, &history, scratch);
            Driver::new(plan.clone(), stage, history.clone(), scenario, verbose).run()?;
        }
        Shape::Cluster => {
            let scenario = ClusterScenario::new(plan, &stage, &history, scratch);
            Driver::new(plan.clone(), stage, history.clone(), scenario, verbose).run()?;
        }
    }
    let (answered, open, reads) = history.counts();
    println!("{answered} writes answered, {open} open, {reads} reads");
    Ok(history.transcript())
}

fn all_pass(shape: Shape, count: u64) {
    let seeds = match process::number(process::SEED) {
        Some(seed) => vec![seed],
        None => {
            let first = process::number(process::FIRST).unwrap_or(1);
            let count = process::number(process::SEEDS).unwrap_or(count);
            (first..first + count).collect()
        }
    };
    let replayed = process::number(process::REPLAYED).unwrap_or(REPLAYED_SEEDS);
    let replayed = seeds.len().min(replayed as usize);
    if let Some(failed) = process::run_all(shape, &seeds, replayed) {
        panic!("{}", failed.report(shape));
    }
    println!(
        "{} seeds passed, {replayed} of them twice with identical traces",
        seeds.len()
    );
}

/// Replication groups keep what they acknowledged, whatever befalls them.
#[test]
fn raft_seeds() {
    all_pass(Shape::Raft, RAFT_SEEDS);
}

/// Clusters keep what they acknowledged, whatever befalls them, and store again when it is over.
#[test]
fn cluster_seeds() {
    all_pass(Shape::Cluster, CLUSTER_SEEDS);
}

/// The seeds that are replayed include the kinds of vendor whose timing depends on every byte.
#[test]
fn replayed_seeds_have_slow_and_outbound_only_vendors() {
    let plans = (1..=REPLAYED_SEEDS).map(|seed| Plan::of(Shape::Cluster, seed, None));
    let vendors: Vec<_> = plans.flat_map(|plan| plan.connectivity).collect();
    assert!(vendors.iter().any(|vendor| vendor.slow.is_some()));
    assert!(vendors.iter().any(|vendor| vendor.outbound_only));
}

/// Disks that only say they sync are found out: the simulation can fail.
#[test]
fn lying_disks_are_found_out() {
    let found = (1..=12).any(|seed| {
        let ended = process::run(Shape::Raft, seed, Some("disks-lie"), false);
        !ended.passed && ended.output.contains("is not linearizable")
    });
    assert!(found, "no seed noticed that acknowledged writes were not durable");
}
