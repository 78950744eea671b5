//! Runs each seed in its own process by re-executing this test binary. A seed is therefore unaffected by
//! state that earlier seeds left in memory and replays exactly, and a failing seed does not affect the
//! others.

use crate::plan::Shape;
use parking_lot::Mutex;
use std::io::Read;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The environment variable that selects a single seed.
pub const SEED: &str = "ULLAGE_SIM_SEED";
/// The environment variable that sets the number of seeds to run.
pub const SEEDS: &str = "ULLAGE_SIM_SEEDS";
/// The environment variable that sets the first seed.
pub const FIRST: &str = "ULLAGE_SIM_FIRST";
/// The environment variable that sets how many seeds run twice.
pub const REPLAYED: &str = "ULLAGE_SIM_REPLAYED";
/// The environment variable that injects a defect into the simulated cluster. See [`super::plan::Defect`].
pub const DEFECT: &str = "ULLAGE_SIM_DEFECT";

/// The environment variable that selects what is simulated. See [`Shape::from_name`].
pub const SHAPE: &str = "ULLAGE_SIM_SHAPE";
/// The environment variable that makes a run print events of the given log level and above.
pub const PRINT: &str = "ULLAGE_SIM_PRINT";
/// The environment variable that includes every network message in the digest.
pub const TRACE: &str = "ULLAGE_SIM_TRACE";

/// Reads a number from an environment variable.
pub fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable}={text} is not a number")),
    )
}

/// The prefix of the line on which a run prints its digest.
pub const DIGEST: &str = "digest of the run: ";

/// The result of running one seed.
#[derive(Clone, Debug)]
pub struct SeedResult {
    pub seed: u64,
    pub passed: bool,
    /// The standard output, followed by the standard error.
    pub output: String,
}

impl SeedResult {
    /// Returns the digest of all events in the run.
    pub fn digest(&self) -> Option<&str> {
        self.output.lines().find_map(|line| line.strip_prefix(DIGEST))
    }

    /// Returns the command that reproduces the failure, followed by the end of the output.
    pub fn report(&self, shape: Shape) -> String {
        let output: Vec<&str> = self.output.lines().collect();
        let tail = output[output.len().saturating_sub(250)..].join("\n");
        let Self { seed, .. } = self;
        let shape = shape.name();
        format!(
            "seed {seed} failed; to reproduce: {SEED}={seed} {SHAPE}={shape} {PRINT}=info cargo test \
             --release --workspace --config integration/tests.toml --test simulator -- --ignored --exact \
             one_seed --nocapture\n{tail}"
        )
    }
}

/// Runs one seed in a child process.
pub fn run(shape: Shape, seed: u64, defect: Option<&str>, trace: bool) -> SeedResult {
    let binary = std::env::current_exe().expect("find the path of the test binary");
    let mut command = Command::new(binary);
    command
        .args([
            "--ignored",
            "--exact",
            "one_seed",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(SEED, seed.to_string())
        .env(SHAPE, shape.name())
        .env_remove(DEFECT)
        .env_remove(PRINT)
        .env_remove(TRACE)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    if let Some(defect) = defect {
        command.env(DEFECT, defect);
    }
    if trace {
        command.env(TRACE, "1");
    }
    let mut child = command.spawn().expect("re-execute the test binary");
    let mut stderr = child.stderr.take().expect("stderr is piped");
    let errors = std::thread::spawn(move || {
        let mut text = Vec::new();
        // After a read error, keep the output that was read so far.
        let _ = stderr.read_to_end(&mut text);
        text
    });
    let mut output = Vec::new();
    if let Some(mut stdout) = child.stdout.take() {
        let _ = stdout.read_to_end(&mut output);
    }
    let status = child.wait().expect("wait for the child process");
    output.extend(errors.join().unwrap_or_default());
    SeedResult {
        seed,
        passed: status.success(),
        output: String::from_utf8_lossy(&output).into_owned(),
    }
}

/// Runs a seed twice. It passes only if both runs have the same log lines, network events and client history.
fn run_twice(shape: Shape, seed: u64) -> SeedResult {
    let first = run(shape, seed, None, true);
    if !first.passed {
        return first;
    }
    let mut second = run(shape, seed, None, true);
    if first.digest().is_none() || first.digest() != second.digest() {
        second.passed = false;
        second.output += &format!(
            "the seed is not deterministic: the digest of its first run was {:?}\n",
            first.digest()
        );
    }
    second
}

/// Runs seeds in parallel, one per processor, and the first `replayed` of them twice. Returns the first
/// failure.
pub fn run_all(shape: Shape, seeds: &[u64], replayed: usize) -> Option<SeedResult> {
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let next = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    let failed = Mutex::new(None::<SeedResult>);
    std::thread::scope(|scope| {
        for _ in 0..workers.min(seeds.len()) {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed)
                    && let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed))
                {
                    let result = if seeds[..replayed].contains(&seed) {
                        run_twice(shape, seed)
                    } else {
                        run(shape, seed, None, false)
                    };
                    if !result.passed {
                        stop.store(true, Ordering::Relaxed);
                        failed.lock().get_or_insert(result);
                    }
                }
            });
        }
    });
    failed.into_inner()
}
