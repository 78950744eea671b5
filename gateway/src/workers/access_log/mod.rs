//! Access logs. Records are buffered in memory per bucket, and periodically written as objects. As in Amazon
//! S3, this is best effort: no request waits for its record, and records that cannot be buffered or written
//! are dropped and counted.

pub(crate) mod record;

use super::context::{File, WorkerContext};
use super::report_metrics::ReportMetrics;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::BucketId;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_protocol::logging::Logging;
use ullage_s3_protocol::time::UnixMs;

/// The maximum size of the records that are buffered or being written. Further records are dropped.
const BUFFER_BYTES_MAX: i64 = 32 << 20;
/// The maximum number of logs that are buffered at once. Records for further logs are dropped.
const LOGS_MAX: usize = 4096;
/// The buffer is flushed before the interval ends once it reaches this size, or `EARLY_FLUSH_LOGS` logs.
const EARLY_FLUSH_BYTES: usize = 4 << 20;
const EARLY_FLUSH_LOGS: usize = LOGS_MAX / 4;
/// The number of logs that are written concurrently.
const WRITE_CONCURRENCY: usize = 8;
/// How long a gateway that shuts down keeps writing logs.
const SHUTDOWN_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The records that have not been written yet.
#[derive(Debug)]
pub(crate) struct AccessLogs {
    interval: Duration,
    buffer: Mutex<LogBuffer>,
    flush_early: Notify,
    metrics: ReportMetrics,
}

#[derive(Debug, Default)]
struct LogBuffer {
    /// Keyed by bucket, day and logging configuration, so that a record is written to the destination that
    /// was configured when it was created.
    logs: BTreeMap<(BucketId, u64, Arc<Logging>), Log>,
    bytes: usize,
}

/// The records that will be written as one object.
#[derive(Debug)]
struct Log {
    source: Arc<Bucket>,
    text: String,
    records: u64,
}

impl AccessLogs {
    pub(super) fn new(interval: Duration, metrics: ReportMetrics) -> Self {
        Self {
            interval,
            buffer: Mutex::default(),
            flush_early: Notify::new(),
            metrics,
        }
    }

    /// Buffers the record of a request that arrived at time `at`.
    pub(crate) fn add(&self, source: &Arc<Bucket>, at: UnixMs, line: &str) {
        let Some(logging) = logging_of(source) else {
            return;
        };
        let key = (source.bucket, at.0 / DAY_MS, Arc::clone(logging));
        let mut buffer = self.buffer.lock();
        let has_space = buffer.logs.len() < LOGS_MAX || buffer.logs.contains_key(&key);
        if !has_space || self.metrics.buffered_bytes.get() >= BUFFER_BYTES_MAX {
            self.metrics.records_overflowed.inc();
            return;
        }
        let log = buffer.logs.entry(key).or_insert_with(|| Log {
            source: Arc::clone(source),
            text: String::new(),
            records: 0,
        });
        log.text.push_str(line);
        log.records += 1;
        buffer.bytes += line.len();
        self.metrics.buffered_bytes.add(line.len() as i64);
        if buffer.bytes >= EARLY_FLUSH_BYTES || buffer.logs.len() >= EARLY_FLUSH_LOGS {
            self.flush_early.notify_one();
        }
    }
}

/// Writes logs periodically until `ended` signals that all requests have finished, and then one last time.
pub(super) async fn run(shared: &WorkerContext, logs: &AccessLogs, ended: CancellationToken) {
    let writing = async {
        let mut is_last = false;
        while !is_last {
            tokio::select! {
                () = sleep(logs.interval) => {}
                () = logs.flush_early.notified() => {}
                () = ended.cancelled() => is_last = true,
            }
            let buffer = std::mem::take(&mut *logs.buffer.lock());
            futures::stream::iter(buffer.logs)
                .for_each_concurrent(WRITE_CONCURRENCY, |((_, day, logging), log)| {
                    write(shared, &logs.metrics, logging, UnixMs(day * DAY_MS), log)
                })
                .await;
        }
    };
    let timed_out = async {
        ended.cancelled().await;
        sleep(SHUTDOWN_FLUSH_TIMEOUT).await;
    };
    tokio::select! {
        () = writing => {}
        () = timed_out => warn!(bytes = logs.metrics.buffered_bytes.get(), "timed out writing access logs during shutdown; the buffered records are lost"),
    }
}

async fn write(
    shared: &WorkerContext,
    metrics: &ReportMetrics,
    logging: Arc<Logging>,
    day: UnixMs,
    log: Log,
) {
    let Log {
        source,
        text,
        records,
    } = log;
    let dated = if logging.is_dated_by_events() {
        day
    } else {
        UnixMs(shared.clock.wall().0)
    };
    let file = File {
        key: logging.key(&source, &shared.region, dated, shared.random.number()),
        content_type: "text/plain",
        bytes: text.into(),
    };
    match shared
        .host
        .deliver(&source, &logging.destination(&source), &file)
        .await
    {
        Ok(()) => metrics.records_written.inc_by(records),
        Err(error) => {
            warn!(bucket = source.name, records, %error, "cannot write an access log; its records are lost");
            metrics.records_undeliverable.inc_by(records);
        }
    }
    metrics.buffered_bytes.sub(file.bytes.len() as i64);
}

/// Returns the bucket's logging configuration, if access logging is enabled.
pub(crate) fn logging_of(bucket: &Bucket) -> Option<&Arc<Logging>> {
    let read = |text: &str| {
        let read = Logging::parse(text.as_bytes());
        let read = read.inspect_err(
            |error| warn!(bucket = bucket.name, %error, "cannot parse a bucket's logging configuration"),
        );
        read.ok().flatten().map(Arc::new)
    };
    bucket
        .document(BucketDocumentKind::Logging)?
        .parse_as(read)?
        .as_ref()
}
