//! A seeded load generator. Each writer puts, overwrites and deletes its own keys, and records the outcomes
//! in a history. A failed request fails the test, unless the test has declared a fault.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use crate::content::Content;
use crate::history::{History, Outcome, State};
use crate::http1::Body;
use crate::retry::{Fault, INITIAL_BACKOFF};
use crate::s3::S3;
use crate::seed::generator;

/// The minimum size that S3 allows for each part of a multipart upload except the last.
const PART_BYTES: u64 = 5 << 20;

/// The workload of the writers.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The bucket, which must exist.
    pub bucket: String,
    pub seed: u64,
    /// Number of writers, each with one request in flight.
    pub writers: u64,
    /// Number of keys per writer. Fewer keys cause more overwrites.
    pub keys_per_writer: u64,
    /// Object sizes to choose from.
    pub lengths: Vec<u64>,
    /// On average, one in this many operations is a delete. 0 disables deletes.
    pub delete_every: u64,
    /// A fault that is in effect from the start. [`Traffic::expect_fault`] declares a later one.
    pub fault: Option<Fault>,
    /// Number of attempts during a fault before an operation's outcome is recorded as unknown. Retries use
    /// exponential backoff, as in an SDK.
    pub attempts: u32,
    /// How long a writer sleeps after each acknowledged operation, for tests that need elapsed time rather
    /// than load.
    pub pause: Duration,
}

impl Plan {
    /// A mix of small and medium objects (inline, single-chunk and multi-chunk), with overwrites and deletes.
    #[must_use]
    pub fn varied(bucket: &str, seed: u64) -> Self {
        Self {
            bucket: bucket.to_owned(),
            seed,
            writers: 8,
            keys_per_writer: 20,
            lengths: vec![0, 1, 100, 4096, 4097, 40_000, 300_000, 5_000_000, PART_BYTES + 77],
            delete_every: 6,
            fault: None,
            attempts: 1,
            pause: Duration::ZERO,
        }
    }
}

/// A set of running writers.
pub struct Traffic {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
    fault: Arc<OnceLock<Fault>>,
    writers: Vec<JoinHandle<anyhow::Result<History>>>,
}

impl Traffic {
    /// Starts the writers. Each `round` uses a different random sequence. `before` is the history of the keys
    /// so far.
    #[must_use]
    pub fn start(s3: &S3, plan: &Plan, round: u64, before: &History) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let done = Arc::new(AtomicU64::new(0));
        let fault = Arc::new(plan.fault.map_or_else(OnceLock::new, OnceLock::from));
        let writers = (0..plan.writers)
            .map(|index| {
                let mut writer = Writer {
                    s3: s3.clone(),
                    plan: plan.clone(),
                    fault: Arc::clone(&fault),
                    index,
                    round,
                    random: generator(plan.seed, round * 1_000 + index),
                    history: writer_history(before, index),
                };
                let (stop, done) = (Arc::clone(&stop), Arc::clone(&done));
                tokio::spawn(async move {
                    let mut step = 0;
                    while !stop.load(Ordering::Relaxed) {
                        if writer.step(step).await? {
                            done.fetch_add(1, Ordering::Relaxed);
                            if !writer.plan.pause.is_zero() {
                                tokio::time::sleep(writer.plan.pause).await;
                            }
                        } else {
                            // The server is down or rejecting requests, so an immediate retry would only
                            // waste CPU time.
                            tokio::time::sleep(Duration::from_millis(20)).await;
                        }
                        step += 1;
                    }
                    Ok(writer.history)
                })
            })
            .collect();
        Self {
            stop,
            done,
            fault,
            writers,
        }
    }

    /// Allows requests to fail from now on. Call this just before injecting the fault.
    pub fn expect_fault(&self, fault: Fault) {
        self.fault.get_or_init(|| fault);
    }

    /// Returns the number of operations acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Lets each writer finish its current request, and returns the merged history.
    ///
    /// # Errors
    /// If a request failed before a fault was declared, or a writer panicked.
    pub async fn finish(self) -> anyhow::Result<History> {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = History::default();
        for writer in self.writers {
            history.merge(writer.await.context("join a writer")??);
        }
        Ok(history)
    }
}

fn writer_key(writer: u64, number: u64) -> String {
    format!("writer-{writer}/key-{number:05}")
}

fn writer_history(before: &History, writer: u64) -> History {
    let mut own = History::default();
    let prefix = format!("writer-{writer}/");
    for (key, allowed) in before.keys().filter(|(key, _)| key.starts_with(&prefix)) {
        own.confirm(key, allowed.confirmed);
        for state in &allowed.in_doubt {
            own.record(key, *state, Outcome::Unknown);
        }
    }
    own.acknowledged = 0;
    own.unknown = 0;
    own
}

struct Writer {
    s3: S3,
    plan: Plan,
    fault: Arc<OnceLock<Fault>>,
    index: u64,
    round: u64,
    random: StdRng,
    history: History,
}

impl Writer {
    /// Performs one operation, and returns whether it was acknowledged.
    async fn step(&mut self, step: u64) -> anyhow::Result<bool> {
        let key = writer_key(self.index, self.random.random_range(0..self.plan.keys_per_writer));
        let delete = self.plan.delete_every > 0 && self.random.random_range(0..self.plan.delete_every) == 0;
        let length = self.plan.lengths[self.random.random_range(0..self.plan.lengths.len())];
        let state = if delete {
            State::Absent
        } else {
            State::Holds(Content::new(
                self.plan.seed,
                &format!("{key}#{}.{step}", self.round),
                length,
            ))
        };
        let outcome = if self.perform_with_retries(&key, state).await? {
            Outcome::Acknowledged
        } else {
            Outcome::Unknown
        };
        self.history.record(&key, state, outcome);
        Ok(outcome == Outcome::Acknowledged)
    }

    async fn perform_with_retries(&mut self, key: &str, state: State) -> anyhow::Result<bool> {
        let mut backoff = INITIAL_BACKOFF;
        for attempt in 1..=self.plan.attempts {
            match self.perform(key, state).await {
                Ok(()) => return Ok(true),
                Err(error) if self.fault.get().is_none() => {
                    // The test may time out waiting for progress before it collects this error.
                    eprintln!("writer {} has stopped: {error:#}", self.index);
                    return Err(error.context(format!("{key} failed although no fault was injected")));
                }
                Err(_) if attempt == self.plan.attempts => {}
                Err(_) => tokio::time::sleep(backoff).await,
            }
            backoff *= 2;
        }
        Ok(false)
    }

    async fn perform(&self, key: &str, state: State) -> anyhow::Result<()> {
        let bucket = &self.plan.bucket;
        let response = match state {
            State::Absent => self.s3.delete(bucket, key).await,
            State::Holds(content) if content.length > PART_BYTES => {
                self.s3.put_multipart(bucket, key, content, PART_BYTES).await
            }
            State::Holds(content) => self.s3.put(bucket, key, Body::Content(content)).await,
        };
        response.map(drop)
    }
}
