//! The deterministic simulator. It runs the real services over the real transport on a simulated network,
//! with simulated disks and simulated time, and injects faults that are derived from a seed. See
//! docs/internals/testing.md.
//!
//! - [`plan`] decides which faults occur, [`driver`] injects them, and [`progress`] tracks the state of the
//!   run.
//! - [`raft`], with [`register`], simulates a Raft group without the other services.
//! - [`machines`] simulates the recommended layouts, in which each [`machine`] runs all services.
//! - [`network`], [`slow_link`], [`time`], [`system_clock`] and [`entropy`] replace the machine's network,
//!   clocks and randomness.
//! - [`history`] records what the clients observed, and [`linearizability`] checks it.
//! - [`stripes`] checks erasure-coded chunks, and [`watched_device`] observes and falsifies their shards.
//! - [`process`] runs each seed in its own process.
//! - [`monitor`] collects panics and errors, and computes the digest of a run.
//! - [`expected`] decides which errors are explained by a fault.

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
mod machine;
mod machines;
mod metad;
mod monitor;
mod network;
mod plan;
mod process;
mod progress;
mod raft;
mod register;
mod slow_link;
mod stripes;
mod system_clock;
mod time;
mod traffic;
mod vendor;
mod watched_device;

use cluster::ClusterScenario;
use driver::Driver;
use history::History;
use machines::{MachinesScenario, STOPPED_AS_LEADER};
use plan::recovery::DISASTERS;
use plan::storage::{INCIDENTS, Incident, ReplicaDamage};
use plan::{Defect, Host, Plan, Shape};
use progress::Progress;
use raft::RaftScenario;
use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use tracing::Level;
use ullage_integration::damage::accidents::plan::{self as accidents, Growth, Slot, Slots};
use ullage_integration::linearizability;
use ullage_integration::seed::ci_or_all;

/// The number of seeds for the Raft-only simulation in CI. The environment can override it.
const RAFT_SEEDS: u64 = 20;
/// The number of seeds for the whole-cluster simulation in CI. The environment can override it.
const CLUSTER_SEEDS: u64 = 20;
/// The number of seeds that cover every interruption of erasure coding. CI runs a third of them.
const ERASURE_SEEDS: u64 = 9;
/// The number of seeds for each of the shapes with whole machines in CI.
const MACHINE_SEEDS: u64 = 6;
/// The default number of seeds of each shape that run twice, to check that they are deterministic. The
/// environment can override it.
const REPLAYED_SEEDS: u64 = 6;
/// The same for erasure coding, whose runs are longer. One of the two has a dishonest vendor.
const REPLAYED_ERASURE_SEEDS: u64 = 2;
/// The same for storage faults.
const REPLAYED_STORAGE_SEEDS: u64 = 1;
/// One restore, and one recovery of a bucket.
const REPLAYED_RECOVERY_SEEDS: u64 = 2;
/// The same for each of the shapes with whole machines.
const REPLAYED_MACHINE_SEEDS: u64 = 1;
/// The limit on the real time that one seed takes. Most need a few seconds, but CI runs them at the lowest
/// priority.
const SEED_TIME_LIMIT: Duration = Duration::from_secs(900);
/// A file system in memory, for the few real files of a run.
const SHARED_MEMORY: &str = "/dev/shm";
/// In a container, it is often small and needed by other programs.
const SHARED_MEMORY_FREE_BYTES_MIN: u64 = 4 << 30;

/// Runs the single seed that the environment specifies. The other tests start this test in child processes,
/// and it is also used to replay a failed seed.
#[test]
#[ignore = "runs one seed, selected by ULLAGE_SIM_SEED and ULLAGE_SIM_SHAPE"]
fn one_seed() {
    let seed = process::number(process::SEED).expect("ULLAGE_SIM_SEED must be set");
    let shape = std::env::var(process::SHAPE).ok();
    let shape = shape.as_deref().map_or(Some(Shape::Cluster), Shape::from_name);
    let shape = shape.expect(
        "ULLAGE_SIM_SHAPE must be cluster, erasure, storage, recovery, off-site, one-machine, three-machines or raft",
    );
    let defect = std::env::var(process::DEFECT).ok();
    let defect =
        defect.map(|name| Defect::from_name(&name).expect("ULLAGE_SIM_DEFECT must name a known defect"));
    monitor::record_panics();
    let print = std::env::var(process::PRINT).ok();
    let print: Option<Level> =
        print.map(|level| level.parse().expect("ULLAGE_SIM_PRINT must be a log level"));
    let plan = Plan::generate(shape, seed, defect);
    // The directory's name is random, so it is created outside the seeded thread.
    let scratch = tempfile::Builder::new()
        .prefix("ullage-sim-")
        .tempdir_in(scratch_parent())
        .expect("create a temporary directory");
    let directory = scratch.path().to_owned();
    // Simulated time can wait for the tests that run in real time. The thread below inherits this priority.
    rustix::process::nice(10).expect("lower the CPU priority");
    entropy::seed_aws_lc();
    let (running, finished) = channel::<()>();
    // Use a new thread, because the current thread's hash map keys were generated before it could be seeded.
    let simulated = std::thread::spawn(move || {
        let _running = running;
        entropy::seed_this_thread(seed);
        system_clock::set(Duration::ZERO);
        simulate(&plan, &directory, print);
    });
    assert!(
        finished.recv_timeout(SEED_TIME_LIMIT) != Err(RecvTimeoutError::Timeout),
        "seed {seed} did not finish within {SEED_TIME_LIMIT:?}"
    );
    if let Err(panic) = simulated.join() {
        std::panic::resume_unwind(panic);
    }
}

/// The services sync their real files hundreds of times in a run, which takes seconds on a disk and has no effect on the simulation.
fn scratch_parent() -> PathBuf {
    match ullage_files::file_system::space(Path::new(SHARED_MEMORY)) {
        Ok(space) if space.free_bytes >= SHARED_MEMORY_FREE_BYTES_MIN => SHARED_MEMORY.into(),
        _ => std::env::temp_dir(),
    }
}

fn simulate(plan: &Plan, scratch: &Path, print: Option<Level>) {
    let subscriber = monitor::RunSubscriber {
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
    monitor::discard_errors(|error| expected::is_lost_device(plan, error));
    let captured = monitor::take_captured();
    assert_eq!(monitor::panics(), Vec::<String>::new(), "a task panicked");
    assert!(
        captured.errors.is_empty(),
        "{plan:?}\nseed {}: no fault explains these errors: {:#?}",
        plan.seed,
        captured.errors
    );
    let transcript = blake3::hash(transcript.as_bytes()).to_hex()[..16].to_owned();
    println!(
        "{}{transcript} {} {}",
        process::DIGEST,
        captured.events,
        captured.digest()
    );
}

fn run(plan: &Plan, scratch: &Path, verbose: bool) -> anyhow::Result<String> {
    if verbose {
        println!("{:?}", plan.connectivity);
    }
    let (progress, history) = (Progress::default(), History::default());
    match plan.shape {
        Shape::Raft => {
            let scenario = RaftScenario::new(plan, &progress, &history, scratch);
            Driver::new(plan.clone(), progress, history.clone(), scenario, verbose).run()?;
        }
        Shape::OneMachine | Shape::ThreeMachines => {
            let scenario = MachinesScenario::new(plan, &progress, &history, scratch);
            Driver::new(plan.clone(), progress, history.clone(), scenario, verbose).run_accidents()?;
        }
        Shape::Cluster | Shape::Erasure | Shape::Storage | Shape::Recovery | Shape::OffSite => {
            let scenario = ClusterScenario::new(plan, &progress, &history, scratch);
            let mut driver = Driver::new(plan.clone(), progress, history.clone(), scenario, verbose);
            match (plan.storage, plan.disaster()) {
                (Some(storage), _) => driver.run_incident(storage)?,
                (None, Some(disaster)) => driver.run_disaster(disaster)?,
                (None, None) => driver.run()?,
            }
        }
    }
    let (completed, open, reads) = history.counts();
    println!("{completed} writes completed, {open} with unknown outcome, {reads} reads");
    Ok(history.transcript())
}

fn assert_seeds_pass(shape: Shape, count: u64, replayed: u64) {
    let seeds = match process::number(process::SEED) {
        Some(seed) => vec![seed],
        None => {
            let first = process::number(process::FIRST).unwrap_or(1);
            let count = process::number(process::SEEDS).unwrap_or(count);
            (first..first + count).collect()
        }
    };
    let replayed = process::number(process::REPLAYED).unwrap_or(replayed);
    let replayed = seeds.len().min(replayed as usize);
    if let Some(failed) = process::run_all(shape, &seeds, replayed) {
        panic!("{}", failed.report(shape));
    }
    println!(
        "{} seeds passed, {replayed} of them twice with identical traces",
        seeds.len()
    );
}

/// A Raft group loses no acknowledged write, whichever faults occur.
#[test]
fn raft_seeds() {
    assert_seeds_pass(Shape::Raft, ci_or_all(RAFT_SEEDS, 300), REPLAYED_SEEDS);
}

/// A cluster loses no acknowledged write, whichever faults occur, and accepts writes again afterwards.
#[test]
fn cluster_seeds() {
    assert_seeds_pass(Shape::Cluster, ci_or_all(CLUSTER_SEEDS, 120), REPLAYED_SEEDS);
}

/// Rebuilds and conversions finish, lose nothing and blame no honest vendor, wherever a crash interrupts them.
#[test]
fn erasure_seeds() {
    assert_seeds_pass(
        Shape::Erasure,
        ci_or_all(ERASURE_SEEDS / 3, ERASURE_SEEDS),
        REPLAYED_ERASURE_SEEDS,
    );
}

/// After damage to its storage, a cluster heals itself or stops. It keeps the evidence and erases no chunk.
#[test]
fn storage_seeds() {
    assert_seeds_pass(Shape::Storage, INCIDENTS.len() as u64, REPLAYED_STORAGE_SEEDS);
}

/// The backup on vendors restores every write that it has confirmed, and undoes overwrites and deletions.
#[test]
fn recovery_seeds() {
    assert_seeds_pass(
        Shape::Recovery,
        ci_or_all(DISASTERS.len() as u64, 12),
        REPLAYED_RECOVERY_SEEDS,
    );
}

/// Everything that was live at the announced time is off-site, and returns after the loss of all metadata and all other vendors.
#[test]
fn off_site_seeds() {
    assert_seeds_pass(Shape::OffSite, ci_or_all(4, 60), 1);
}

#[test]
fn detects_announcement_of_unsent_data() {
    let result = process::run(Shape::OffSite, 1, Some("announces-unsent-data"), false);
    assert!(
        !result.passed && result.output.contains("but is not off-site"),
        "{}",
        result.output
    );
}

/// After combined accidents, a single server serves every acknowledged write, or stops and names a way back.
#[test]
fn one_machine_seeds() {
    assert_seeds_pass(
        Shape::OneMachine,
        ci_or_all(MACHINE_SEEDS, 100),
        REPLAYED_MACHINE_SEEDS,
    );
}

/// The same for three machines.
#[test]
fn three_machines_seeds() {
    assert_seeds_pass(
        Shape::ThreeMachines,
        ci_or_all(MACHINE_SEEDS, 100),
        REPLAYED_MACHINE_SEEDS,
    );
}

#[test]
fn detects_a_restore_that_loses_confirmed_writes() {
    let result = process::run(Shape::Recovery, 1, Some("restores-older-state"), false);
    assert!(
        !result.passed && result.output.contains("is not linearizable"),
        "{}",
        result.output
    );
}

#[test]
fn ci_seeds_inject_every_kind_of_fault() {
    // A cluster also loses vendors and devices.
    for (shape, seeds, kinds) in [(Shape::Raft, RAFT_SEEDS, 6), (Shape::Cluster, CLUSTER_SEEDS, 8)] {
        let events = (1..=seeds).flat_map(|seed| Plan::generate(shape, seed, None).events);
        let covered: HashSet<_> = events.map(|event| std::mem::discriminant(&event.fault)).collect();
        assert_eq!(covered.len(), kinds, "{shape:?}");
    }
}

#[test]
fn erasure_seeds_crash_every_kind_of_host_at_every_step() {
    let plans = (1..=ERASURE_SEEDS).map(|seed| Plan::generate(Shape::Erasure, seed, None));
    let plans: Vec<_> = plans.filter_map(|plan| plan.erasure).collect();
    // A rebuild has two steps and a conversion has three, and there are three kinds of victim.
    for (job, pairs) in [6, 9, 9].into_iter().enumerate() {
        let interruptions = plans.iter().map(|plan| plan.interruptions[job]);
        let covered: BTreeSet<_> = interruptions.map(|it| (it.step, it.victim)).collect();
        assert_eq!(covered.len(), pairs, "job {job}: {covered:?}");
    }
}

/// The replayed seeds must include the kinds of vendor whose timing is sensitive to every byte sent.
#[test]
fn replayed_seeds_have_slow_and_outbound_only_vendors() {
    let plans = (1..=REPLAYED_SEEDS).map(|seed| Plan::generate(Shape::Cluster, seed, None));
    let vendors: Vec<_> = plans.flat_map(|plan| plan.connectivity).collect();
    assert!(vendors.iter().any(|vendor| vendor.slow.is_some()));
    assert!(vendors.iter().any(|vendor| vendor.outbound_only));
}

/// Shows that the simulation can fail: it must detect disks that acknowledge a sync without persisting the
/// data.
#[test]
fn detects_disks_that_fake_syncs() {
    let found = (1..=12).any(|seed| {
        let result = process::run(Shape::Raft, seed, Some("disks-lie"), false);
        !result.passed && result.output.contains("is not linearizable")
    });
    assert!(
        found,
        "no seed detected that acknowledged writes were not durable"
    );
}

/// Checks that `defect` causes `violation`. [`storage_seeds`] is the control: it runs the same seed without the defect.
fn assert_detected(defect: &str, incident: Incident, violation: &str) {
    let result = process::run(Shape::Storage, incident.seed(), Some(defect), false);
    assert!(
        !result.passed && result.output.contains(violation),
        "{}={defect} did not cause {violation:?}:\n{}",
        process::DEFECT,
        result.output
    );
}

#[test]
fn detects_silent_truncation_of_the_log() {
    assert_detected(
        "silent-truncation",
        Incident::LaggingPeer(ReplicaDamage::TruncatedLog),
        "the leader lacks committed entries",
    );
}

#[test]
fn detects_a_replica_that_rejoins_with_its_old_id() {
    assert_detected(
        "rejoins-with-old-id",
        Incident::LaggingPeer(ReplicaDamage::TruncatedLog),
        "the leader lacks committed entries",
    );
}

#[test]
fn detects_unverified_snapshots() {
    assert_detected(
        "unverified-snapshots",
        Incident::CorruptSnapshot,
        "a damaged snapshot was installed",
    );
}

#[test]
fn detects_vendors_that_forget_their_witness() {
    assert_detected(
        "forgets-witness",
        Incident::ClusterRollback,
        "serves requests without its latest metadata",
    );
}

#[test]
fn detects_the_erasure_of_unlisted_copies() {
    assert_detected(
        "erases-unlisted-copies",
        Incident::UnwitnessedRollback,
        "a committed copy is erased",
    );
}

/// Checks that `defect` makes the store lose writes or serve old data.
fn assert_rewind_is_detected(shape: Shape, defect: &str, has_accidents: impl Fn(&accidents::Plan) -> bool) {
    let output = fail_with_defect(shape, defect, has_accidents);
    assert!(output.contains("is not linearizable"), "{output}");
}

/// Checks that the first seed with these accidents, and without other faults, passes only without `defect`. Returns the output of the
/// failed run.
fn fail_with_defect(shape: Shape, defect: &str, has_accidents: impl Fn(&accidents::Plan) -> bool) -> String {
    let is_wanted = |seed: &u64| {
        let plan = Plan::generate(shape, *seed, None);
        let plan = plan.machines();
        let accidents = &plan.accidents;
        has_accidents(accidents)
            && accidents.missing.is_empty()
            && accidents.emptied.is_none()
            && accidents.leftover.is_none()
            && accidents.rehearsal.is_none()
            && !accidents.changes_leadership
            && plan.after_snapshot.is_empty()
            && plan.during_recovery.is_empty()
    };
    let seed = (1..100_000).find(is_wanted).expect("a seed has these accidents");
    let result = process::run(shape, seed, Some(defect), false);
    assert!(
        !result.passed,
        "seed {seed} did not detect {defect}:\n{}",
        result.output
    );
    let control = process::run(shape, seed, None, false);
    assert!(control.passed, "{}", control.report(shape));
    result.output
}

#[test]
fn detects_a_disk_of_a_copy_that_takes_over_the_store() {
    assert_rewind_is_detected(Shape::OneMachine, "copy-disk-wins", |plan| {
        plan.stray.is_some() && plan.rolled_back.is_empty() && plan.late.is_empty() && plan.growth.is_none()
    });
}

#[test]
fn detects_a_rolled_back_server_that_ignores_its_late_mirror() {
    assert_rewind_is_detected(Shape::OneMachine, "ignores-late-disks", |plan| {
        plan.rolled_back == Slots::from([Slot::System(0)])
            && plan.late == Slots::from([Slot::Data(0, 0)])
            && plan.shape == (1, 4)
            && plan.late_seconds > 2
            && plan.growth.is_none()
            && plan.stray.is_none()
    });
}

#[test]
fn detects_three_rolled_back_system_disks_that_keep_serving() {
    assert_rewind_is_detected(Shape::ThreeMachines, "no-device-stamps", |plan| {
        plan.rolled_back == Slots::from([0, 1, 2].map(Slot::System))
            && plan.late.is_empty()
            && plan.stray.is_none()
    });
}

/// The stale server elects itself, and its four disks then outvote the two of the intact majority, whose leader stops too.
#[test]
fn detects_a_rolled_back_first_server_that_stops_the_intact_majority() {
    let output = fail_with_defect(Shape::OneMachine, "ignores-peers", |plan| {
        plan.growth == Some(Growth::AfterSnapshot)
            && plan.shape == (1, 4)
            && plan.rolled_back == Slots::from([Slot::System(0)])
            && plan.late.is_empty()
            && plan.stray.is_none()
    });
    let has_stopped = |machine| output.contains(&format!("{}: {STOPPED_AS_LEADER}", Host::Machine(machine)));
    // Whether a client reads from the stale server first depends on the timing.
    let is_detected =
        output.contains("an intact store has stopped") || output.contains("is not linearizable");
    assert!(
        is_detected && has_stopped(0) && (has_stopped(1) || has_stopped(2)),
        "{output}"
    );
}
