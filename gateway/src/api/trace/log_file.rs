//! Writes the request log on its own thread, which may block for as long as the disk or the pipe does.

use futures::FutureExt as _;
use parking_lot::Mutex;
use prometheus::{IntCounter, Registry};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use ullage_admin_api::trace::RequestRecord;
use ullage_gateway_core::error::Error;
use ullage_metrics::metrics;
use ullage_transport::supervisor::Supervisor;

/// A record takes about 600 bytes, and at most 4 KiB.
const QUEUED_RECORDS_MAX: usize = 4096;
const STANDARD_OUTPUT: &str = "-";
const ROTATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the health finding lasts after a record was lost.
const PROBLEM_TTL: Duration = Duration::from_secs(600);

metrics! {
    struct LogMetrics {
        /// Records that the request log lacks because its destination was slow or failed.
        #[metric("ullage_gateway_request_log_dropped_total")]
        dropped: IntCounter,
    }
}

#[derive(Debug)]
pub(super) struct LogFile {
    queue: mpsc::Sender<Message>,
    losses: Arc<Losses>,
}

#[derive(Debug)]
enum Message {
    Record(Box<RequestRecord>),
    /// The writer drops the sender when it has written all earlier records.
    Flush(oneshot::Sender<()>),
}

#[derive(Debug)]
struct Losses {
    records: IntCounter,
    last: Mutex<Option<(Instant, String)>>,
}

impl Losses {
    fn count(&self, cause: String) {
        self.records.inc();
        *self.last.lock() = Some((Instant::now(), cause));
    }
}

impl LogFile {
    /// Registers the metric, and opens the log if there is a `path`.
    pub(super) fn start(
        path: Option<&Path>,
        registry: &Registry,
        supervisor: &Supervisor,
    ) -> Result<Option<Self>, Error> {
        let metrics = LogMetrics::register(registry).map_err(|error| Error::Config(error.to_string()))?;
        let Some(path) = path else {
            return Ok(None);
        };
        let unusable = |error: io::Error| {
            Error::Config(format!(
                "request_log = {}: cannot open the log: {error}. Specify a writable file, or - for standard output",
                path.display()
            ))
        };
        let losses = Arc::new(Losses {
            records: metrics.dropped,
            last: Mutex::default(),
        });
        let writer = Writer {
            path: path.to_owned(),
            file: open(path).map_err(unusable)?,
            checked_at: Instant::now(),
            is_within_line: false,
            losses: Arc::clone(&losses),
        };
        let (queue, messages) = mpsc::channel(QUEUED_RECORDS_MAX);
        let thread = std::thread::Builder::new().name("request-log".to_owned());
        let writing = supervisor.supervise("request log", Box::pin(async move { writer.run(messages) }));
        // The writer blocks instead of awaiting, so one poll runs it to its end.
        thread.spawn(move || writing.now_or_never()).map_err(unusable)?;
        Ok(Some(Self { queue, losses }))
    }

    pub(super) fn append(&self, record: RequestRecord) {
        if self.queue.try_send(Message::Record(Box::new(record))).is_err() {
            self.losses.count("the destination is too slow".to_owned());
        }
    }

    pub(super) async fn flush(&self) {
        let (sender, written) = oneshot::channel();
        if self.queue.send(Message::Flush(sender)).await.is_ok() {
            written.await.unwrap_or_default();
        }
    }

    /// Returns why a record was lost recently.
    pub(super) fn problem(&self) -> Option<String> {
        let (at, cause) = self.losses.last.lock().clone()?;
        (at.elapsed() < PROBLEM_TTL).then_some(cause)
    }
}

struct Writer {
    path: PathBuf,
    file: File,
    checked_at: Instant,
    /// A failed write has left a part of a line, which must not damage the next record.
    is_within_line: bool,
    losses: Arc<Losses>,
}

impl Writer {
    fn run(mut self, mut messages: mpsc::Receiver<Message>) {
        while let Some(message) = messages.blocking_recv() {
            match message {
                Message::Record(record) => {
                    if let Err(error) = self.write(&record) {
                        self.losses
                            .count(format!("cannot write to {}: {error}", self.path.display()));
                    }
                }
                Message::Flush(sender) => drop(sender),
            }
        }
    }

    /// Uses one system call per line, so that lines stay whole in a pipe that standard error shares.
    fn write(&mut self, record: &RequestRecord) -> io::Result<()> {
        self.reopen_if_rotated()?;
        let separator = if self.is_within_line { "\n" } else { "" };
        let line = format!("{separator}{}\n", record.to_json()?);
        let written = self.file.write(line.as_bytes())?;
        self.is_within_line = true;
        self.file.write_all(&line.as_bytes()[written..])?;
        self.is_within_line = false;
        Ok(())
    }

    fn reopen_if_rotated(&mut self) -> io::Result<()> {
        if self.checked_at.elapsed() < ROTATION_CHECK_INTERVAL || self.path == Path::new(STANDARD_OUTPUT) {
            return Ok(());
        }
        let current = self.file.metadata().ok().zip(self.path.metadata().ok());
        if current.is_none_or(|(held, named)| (held.dev(), held.ino()) != (named.dev(), named.ino())) {
            self.file = open(&self.path)?;
            self.is_within_line = false;
        }
        self.checked_at = Instant::now();
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    if path == Path::new(STANDARD_OUTPUT) {
        // A duplicate, so that a blocked write does not hold the process's lock on standard output.
        return Ok(io::stdout().as_fd().try_clone_to_owned()?.into());
    }
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o640)
        .open(path)
}
