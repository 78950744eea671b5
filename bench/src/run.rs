//! Runs a workload: uploads the objects that it needs, starts the workers on all threads at once, collects
//! their counts, and cleans up.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use rand::RngExt as _;
use rand::rngs::StdRng;
use ullage_integration::process::{processor_time, processor_times};
use ullage_integration::seed::generator;

use crate::client::{BenchClient, Context, Failure, back_off, retry_while_throttled, upload};
use crate::stats::{Counts, Summary};
use crate::target::Target;
use crate::workload::{Spec, Workload};

/// The number of connections used to upload and delete objects outside the measurement.
const SETUP_CONNECTIONS: usize = 64;
/// The number of GETs per ten operations in a mixed workload.
const MIXED_GETS: u32 = 7;
/// A worker stops after this many failures, so that it does not keep sending requests to a dead server.
const MAX_FAILURES: u64 = 1_000;
/// How long requests may continue after the end of a run.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

/// A workload whose objects have been uploaded to an endpoint, ready to be measured.
pub struct PreparedWorkload {
    target: Target,
    spec: Spec,
    prefix: String,
    prepared: u64,
    written: u64,
    rounds: u64,
}

impl PreparedWorkload {
    /// Creates the bucket and the objects that the workload needs. `name` keeps the keys of different
    /// workloads separate.
    pub fn new(target: &Target, spec: &Spec, name: &str) -> anyhow::Result<Self> {
        let prefix = format!("bench-{:016x}/{name}", rand::random::<u64>());
        let mut prepared = Self {
            target: target.clone(),
            spec: spec.clone(),
            prefix,
            prepared: 0,
            written: 0,
            rounds: 0,
        };
        let context = prepared.context();
        on_one_thread(async move { BenchClient::new(&context).ensure_bucket().await })?;
        prepared.prepare()?;
        Ok(prepared)
    }

    #[must_use]
    pub fn spec(&self) -> &Spec {
        &self.spec
    }

    /// Measures the CPU time of these processes from now on.
    pub fn set_pids(&mut self, pids: &[u32]) {
        pids.clone_into(&mut self.target.pids);
    }

    /// Returns the key of an object that was uploaded beforehand.
    #[must_use]
    pub fn first_key(&self) -> String {
        self.context().prepared_key(0)
    }

    /// Performs one run of another workload on the same objects, so `spec` must have the same size and number of keys.
    pub fn run_as(&mut self, spec: Spec) -> anyhow::Result<Summary> {
        self.spec = spec;
        self.run()
    }

    fn context(&self) -> Arc<Context> {
        Context::new(&self.target, &self.spec, &self.prefix)
    }

    /// Uploads the workload's objects, unless they already exist.
    pub fn prepare(&mut self) -> anyhow::Result<()> {
        if self.spec.workload.needs_objects() && self.prepared == 0 {
            let context = self.context();
            for_each(&context, self.spec.keys, async |client, index| {
                let key = client.context.prepared_key(index);
                retry_while_throttled(async || client.put(&key).await).await
            })?;
            self.prepared = self.spec.keys;
        }
        Ok(())
    }

    /// Performs one measured run. Failed operations are only counted; a failure to connect or a worker
    /// failure is an error.
    pub fn run(&mut self) -> anyhow::Result<Summary> {
        self.prepare()?;
        self.rounds += 1;
        let next = Arc::new(AtomicU64::new(0));
        let threads = self.spec.threads.clamp(1, self.spec.connections.max(1));
        let barrier = Arc::new(Barrier::new(threads + 1));
        let mut workers = Vec::new();
        for thread in 0..threads {
            let connections =
                self.spec.connections / threads + usize::from(thread < self.spec.connections % threads);
            let share = ThreadWork {
                context: self.context(),
                next: Arc::clone(&next),
                connections,
                base: self.written,
                seed: self.spec.seed ^ (self.rounds << 32) ^ ((thread as u64) << 16),
            };
            let barrier = Arc::clone(&barrier);
            workers.push(std::thread::spawn(move || on_one_thread(share.work(&barrier))));
        }
        let pids = &self.target.pids;
        let server_before = processor_times(pids)?;
        let client_before = processor_time(std::process::id())?;
        barrier.wait();
        let mut counts = Counts::default();
        // The workers report their own times, because this thread may be scheduled long after them.
        let mut span: Option<Range<Instant>> = None;
        let mut failed = None;
        for worker in workers {
            match worker.join().map_err(|_| anyhow!("a client thread panicked"))? {
                Ok((part, own)) => {
                    counts.merge(part);
                    span =
                        Some(span.map_or(own.clone(), |all| all.start.min(own.start)..all.end.max(own.end)));
                }
                Err(error) => failed = Some(error),
            }
        }
        let server = processor_times(pids)?.saturating_sub(server_before);
        let server = (!pids.is_empty()).then_some(server);
        let client = processor_time(std::process::id())?.saturating_sub(client_before);
        let taken = next.load(Ordering::Relaxed);
        match self.spec.workload {
            Workload::Put | Workload::Mixed | Workload::Multipart => self.written += taken,
            Workload::Delete => self.remove_prepared()?,
            _ => {}
        }
        failed.map_or(Ok(()), Err)?;
        Ok(Summary::new(
            &self.target.label,
            &counts,
            span.map_or(Duration::ZERO, |span| span.end - span.start),
            server,
            client,
        ))
    }

    /// Deletes every object that this workload created.
    pub fn clean_up(&mut self) -> anyhow::Result<()> {
        self.remove_prepared()?;
        let context = self.context();
        let written = std::mem::take(&mut self.written);
        for_each(&context, written, async |client, index| {
            let key = client.context.new_key(index);
            retry_while_throttled(async || client.delete(&key).await).await
        })
    }

    fn remove_prepared(&mut self) -> anyhow::Result<()> {
        let context = self.context();
        let prepared = std::mem::take(&mut self.prepared);
        for_each(&context, prepared, async |client, index| {
            let key = client.context.prepared_key(index);
            retry_while_throttled(async || client.delete(&key).await).await
        })
    }
}

fn on_one_thread<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the Tokio runtime")?;
    runtime.block_on(future)
}

/// Runs `operation` for each index below `count` over many connections, outside the measurement.
fn for_each<F>(context: &Arc<Context>, count: u64, operation: F) -> anyhow::Result<()>
where
    F: AsyncFn(&mut BenchClient, u64) -> anyhow::Result<u64>,
{
    if count == 0 {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the Tokio runtime")?;
    let next = AtomicU64::new(0);
    let clients = (0..SETUP_CONNECTIONS.min(usize::try_from(count).unwrap_or(usize::MAX))).map(|_| async {
        let mut client = BenchClient::new(context);
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= count {
                return anyhow::Ok(());
            }
            operation(&mut client, index).await?;
        }
    });
    runtime
        .block_on(futures::future::try_join_all(clients))
        .map(|_| ())
}

/// One client thread's share of a run.
struct ThreadWork {
    context: Arc<Context>,
    next: Arc<AtomicU64>,
    connections: usize,
    base: u64,
    seed: u64,
}

impl ThreadWork {
    async fn work(self, barrier: &Barrier) -> anyhow::Result<(Counts, Range<Instant>)> {
        let multipart = self.context.spec.workload == Workload::Multipart;
        let clients_per_worker = if multipart {
            self.context.spec.parts_in_flight
        } else {
            1
        };
        let mut workers = Vec::new();
        let mut connect_error = None;
        for index in 0..self.connections {
            let mut clients: Vec<BenchClient> = (0..clients_per_worker)
                .map(|_| BenchClient::new(&self.context))
                .collect();
            for client in &mut clients {
                if let Err(error) = client.connect().await {
                    connect_error = Some(error);
                }
            }
            workers.push(Worker {
                clients,
                next: Arc::clone(&self.next),
                base: self.base,
                random: generator(self.seed, index as u64),
                counts: Counts::default(),
                token: None,
            });
        }
        // Every thread must reach the barrier, even if it failed to connect, because the others wait for it
        // there.
        barrier.wait();
        if let Some(error) = connect_error {
            return Err(error);
        }
        let started = Instant::now();
        let deadline = started + self.context.spec.limit.time;
        let mut tasks = Vec::new();
        for mut worker in workers {
            tasks.push(tokio::spawn(async move {
                worker.work(deadline).await;
                worker.counts
            }));
        }
        let mut counts = Counts::default();
        for task in tasks {
            let ended = tokio::time::timeout_at((deadline + LAST_REQUEST_TIMEOUT).into(), task).await;
            counts.merge(
                ended
                    .context("the store stopped responding")?
                    .context("a worker task failed")?,
            );
        }
        Ok((counts, started..Instant::now()))
    }
}

struct Worker {
    clients: Vec<BenchClient>,
    next: Arc<AtomicU64>,
    base: u64,
    random: StdRng,
    counts: Counts,
    token: Option<String>,
}

impl Worker {
    async fn work(&mut self, deadline: Instant) {
        let Some(spec) = self.clients.first().map(|client| client.context.spec.clone()) else {
            return;
        };
        let max_operations = match spec.workload {
            Workload::Delete => spec.limit.operations.min(spec.keys),
            _ => spec.limit.operations,
        };
        let mut failures = 0;
        while failures < MAX_FAILURES && Instant::now() < deadline {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            if index >= max_operations {
                break;
            }
            let started = Instant::now();
            match self.operation(&spec, index).await {
                Ok(bytes) => {
                    self.counts.latencies.record(started.elapsed());
                    self.counts.operations += 1;
                    self.counts.bytes += bytes;
                }
                Err(failure) => match back_off(failure).await {
                    None => self.counts.refused += 1,
                    Some(message) => {
                        self.counts.errors += 1;
                        failures += 1;
                        self.counts.first_error.get_or_insert(message);
                    }
                },
            }
        }
    }

    async fn operation(&mut self, spec: &Spec, index: u64) -> Result<u64, Failure> {
        if spec.workload == Workload::Multipart {
            let Some(client) = self.clients.first() else {
                return Ok(0);
            };
            let key = client.context.new_key(self.base + index);
            return upload(&mut self.clients, &key).await;
        }
        let Some(client) = self.clients.first_mut() else {
            return Ok(0);
        };
        let context = Arc::clone(&client.context);
        let keys = spec.keys.max(1);
        let chosen = if spec.in_order {
            index % keys
        } else {
            self.random.random_range(0..keys)
        };
        match spec.workload {
            Workload::Put | Workload::Multipart => client.put(&context.new_key(self.base + index)).await,
            Workload::Overwrite => client.put(&context.prepared_key(chosen)).await,
            Workload::Get => client.get(&context.prepared_key(chosen), None).await,
            Workload::Head => client.head(&context.prepared_key(chosen)).await,
            Workload::Mixed if self.random.random_range(0..10) < MIXED_GETS => {
                client.get(&context.prepared_key(chosen), None).await
            }
            Workload::Mixed => client.put(&context.new_key(self.base + index)).await,
            Workload::Range => {
                let offset = self
                    .random
                    .random_range(0..=spec.size.saturating_sub(spec.range_bytes));
                client
                    .get(&context.prepared_key(chosen), Some((offset, spec.range_bytes)))
                    .await
            }
            Workload::List => {
                let (bytes, token) = client.list(self.token.as_deref()).await?;
                self.token = token;
                Ok(bytes)
            }
            Workload::Delete => client.delete(&context.prepared_key(index)).await,
        }
    }
}
