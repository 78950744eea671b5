//! Access logs: records are gathered in memory, bucket by bucket, and written as objects from time to time. As at Amazon this is
//! best effort: no request waits for its record, and what cannot be kept or written is dropped and counted.

pub(crate) mod record;

use super::context::{File, WorkerContext};
use super::report_metrics::ReportMetrics;
use crate::data::settings::Bucket;
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::BucketId;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_protocol::logging::Logging;
use ullage_s3_protocol::time::UnixMs;

/// Bytes of records that are gathered or being written; beyond them records are dropped.
const BUFFER_BYTES_MAX: i64 = 32 << 20;
/// Logs that are gathered at a time; records of further ones are dropped.
const LOGS_MAX: usize = 4096;
/// With so many bytes, or so many logs, the interval is not waited for.
const EARLY_BYTES: usize = 4 << 20;
const EARLY_LOGS: usize = LOGS_MAX / 4;
/// Logs that are written at a time.
const WRITES_AT_ONCE: usize = 8;
/// How long a gateway that ends goes on writing.
const LAST_WRITES_WAIT: Duration = Duration::from_secs(5);

/// The records that are not written yet.
#[derive(Debug)]
pub(crate) struct AccessLogs {
    interval: Duration,
    gathered: Mutex<Gathered>,
    filling_up: Notify,
    metrics: ReportMetrics,
}

#[derive(Debug, Default)]
struct Gathered {
    /// By bucket, day and configuration: a record goes where it was meant to when it was made.
    logs: BTreeMap<(BucketId, u64, Arc<Logging>), Log>,
    bytes: usize,
}

/// What becomes one object.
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
            gathered: Mutex::default(),
            filling_up: Notify::new(),
            metrics,
        }
    }

    /// Takes the record of a request that came `at` that time.
    pub(crate) fn add(&self, source: &Arc<Bucket>, at: UnixMs, line: &str) {
        let Some(logging) = logging_of(source) else {
            return;
        };
        let key = (source.bucket, at.0 / DAY_MS, Arc::clone(logging));
        let mut gathered = self.gathered();
        let has_place = gathered.logs.len() < LOGS_MAX || gathered.logs.contains_key(&key);
        if !has_place || self.metrics.buffered_bytes.get() >= BUFFER_BYTES_MAX {
            self.metrics.records_overflowed.inc();
            return;
        }
        let log = gathered.logs.entry(key).or_insert_with(|| Log {
            source: Arc::clone(source),
            text: String::new(),
            records: 0,
        });
        log.text.push_str(line);
        log.records += 1;
        gathered.bytes += line.len();
        self.metrics.buffered_bytes.add(line.len() as i64);
        if gathered.bytes >= EARLY_BYTES || gathered.logs.len() >= EARLY_LOGS {
            self.filling_up.notify_one();
        }
    }

    fn gathered(&self) -> MutexGuard<'_, Gathered> {
        self.gathered.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes logs until requests have `ended`, and once more then.
pub(super) async fn work(shared: &WorkerContext, logs: &AccessLogs, ended: CancellationToken) {
    let writing = async {
        let mut is_last = false;
        while !is_last {
            tokio::select! {
                () = sleep(logs.interval) => {}
                () = logs.filling_up.notified() => {}
                () = ended.cancelled() => is_last = true,
            }
            let gathered = std::mem::take(&mut *logs.gathered());
            futures::stream::iter(gathered.logs)
                .for_each_concurrent(WRITES_AT_ONCE, |((_, day, logging), log)| {
                    write(shared, &logs.metrics, logging, UnixMs(day * DAY_MS), log)
                })
                .await;
        }
    };
    let given_up = async {
        ended.cancelled().await;
        sleep(LAST_WRITES_WAIT).await;
    };
    tokio::select! {
        () = writing => {}
        () = given_up => warn!(bytes = logs.metrics.buffered_bytes.get(), "records of access logs were not written in time, and are lost"),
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
            warn!(bucket = source.name, records, %error, "an access log was not written, and is lost");
            metrics.records_undeliverable.inc_by(records);
        }
    }
    metrics.buffered_bytes.sub(file.bytes.len() as i64);
}

/// That of a bucket whose requests are logged.
pub(crate) fn logging_of(bucket: &Bucket) -> Option<&Arc<Logging>> {
    let read = |text: &str| {
        let read = Logging::parse(text.as_bytes());
        let read = read.inspect_err(
            |error| warn!(bucket = bucket.name, %error, "a logging configuration cannot be read"),
        );
        read.ok().flatten().map(Arc::new)
    };
    bucket
        .document(BucketDocumentKind::Logging)?
        .parse_as(read)?
        .as_ref()
}
