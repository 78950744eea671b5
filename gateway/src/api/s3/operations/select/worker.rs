//! Runs a select on a blocking thread, which reads the object's data and produces records for the response.
//! The select stops when the receiver of its records is dropped.

use super::select_error;
use crate::api::context::ApiContext;
use crate::api::limits::SELECT_PAGE_MEMORY;
use crate::api::select_slots::Slot;
use crate::s3_errors::s3_error;
use bytes::{Buf as _, Bytes};
use std::cell::RefCell;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tracing::error;
use ullage_gateway_core::data::get::{Object, ObjectStream};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::request_times::{self, RequestTimes};
use ullage_s3_protocol::{ErrorCode, Result, S3Error};
use ullage_s3_select::limits::PARQUET_MEMORY_MAX;
use ullage_s3_select::options::Request;
use ullage_s3_select::{Code, Host};

const _: () = assert!(
    PARQUET_MEMORY_MAX as u64 <= SELECT_PAGE_MEMORY,
    "a select that runs alone must be able to reserve its maximum page memory"
);

/// Bytes read so far.
#[derive(Default)]
pub(super) struct Counters {
    /// As stored in the object.
    pub(super) scanned: AtomicU64,
    /// After decompression.
    pub(super) processed: AtomicU64,
}

/// A running select. Dropping this cancels it.
pub(super) struct RunningSelect {
    pub(super) counters: Arc<Counters>,
    records: mpsc::Receiver<Vec<u8>>,
    outcome: JoinHandle<Result<()>>,
}

impl RunningSelect {
    /// Returns the next records. Cancel-safe, but must not be called again after it has returned `None` or an
    /// error.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        if let Some(records) = self.records.recv().await {
            return Ok(Some(records));
        }
        match (&mut self.outcome).await {
            Ok(outcome) => outcome.map(|()| None),
            Err(error) if error.is_cancelled() => Err(ErrorCode::ServiceUnavailable.into()),
            Err(error) => {
                error!(%error, "S3 Select worker panicked");
                Err(ErrorCode::InternalError.into())
            }
        }
    }
}

/// `slot` is held until the thread finishes.
pub(super) fn start(shared: &ApiContext, request: Request, object: Object, slot: Slot) -> RunningSelect {
    let (sender, records) = mpsc::channel(1);
    let counters = Arc::<Counters>::default();
    let worker = Worker {
        object,
        records: sender,
        counters: Arc::clone(&counters),
        slot,
        failure: RefCell::new(None),
        times: request_times::current(),
    };
    let now_ms = shared.clock.wall().0;
    let outcome = tokio::task::spawn_blocking(move || {
        let outcome = ullage_s3_select::run(&request, now_ms, &worker);
        worker.failure.take().map_or(outcome.map_err(select_error), Err)
    });
    RunningSelect {
        counters,
        records,
        outcome,
    }
}

struct Worker {
    object: Object,
    records: mpsc::Sender<Vec<u8>>,
    counters: Arc<Counters>,
    slot: Slot,
    /// The first error on the gateway's side. It is returned to the client instead of any parser error that
    /// it causes.
    failure: RefCell<Option<S3Error>>,
    times: Option<RequestTimes>,
}

impl Worker {
    fn fail(&self, error: S3Error) -> ullage_s3_select::Error {
        self.failure.borrow_mut().get_or_insert(error);
        Code::InternalError.error("The select was aborted.")
    }

    /// Returns the error for when the client has disconnected or the gateway is shutting down.
    fn abandoned(&self) -> ullage_s3_select::Error {
        self.fail(ErrorCode::ServiceUnavailable.into())
    }
}

impl Host for Worker {
    fn object_bytes(&self) -> u64 {
        self.object.version.bytes
    }

    fn read(&self, range: Range<u64>) -> Box<dyn Read + '_> {
        let remaining = range.end.saturating_sub(range.start);
        let stream = self.object.clone().read(range.start, remaining);
        let (sender, pieces) = mpsc::channel(1);
        let records = self.records.clone();
        let times = self.times.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = request_times::scope(times, forward(stream, &sender)) => {}
                () = sender.closed() => {}
                () = records.closed() => {}
            }
        });
        Box::new(RangeReader {
            worker: self,
            pieces,
            piece: Bytes::new(),
            remaining,
        })
    }

    fn advance(&self, processed_bytes: usize) -> ullage_s3_select::Result<()> {
        self.counters
            .processed
            .fetch_add(processed_bytes as u64, Ordering::Relaxed);
        if self.records.is_closed() {
            Err(self.abandoned())
        } else {
            Ok(())
        }
    }

    fn reserve(&self, bytes: usize) -> ullage_s3_select::Result<()> {
        if self.slot.reserve_pages(bytes as u64) {
            return Ok(());
        }
        crate::s3_errors::log_overload("the memory for Parquet pages is exhausted");
        Err(self.fail(S3Error::new(
            ErrorCode::SlowDown,
            "The memory for Parquet pages is in use by other selects. Try again later.",
        )))
    }

    fn send(&self, records: Vec<u8>) -> ullage_s3_select::Result<()> {
        self.records.blocking_send(records).map_err(|_| self.abandoned())
    }
}

type Piece = std::result::Result<Bytes, Error>;

async fn forward(mut stream: ObjectStream, pieces: &mpsc::Sender<Piece>) {
    while let Ok(permit) = pieces.reserve().await
        && let Some(piece) = stream.next().await.transpose()
    {
        permit.send(piece);
    }
}

/// Reads a range of the object. A stream that ends before the range does is an error, not end of file.
struct RangeReader<'a> {
    worker: &'a Worker,
    pieces: mpsc::Receiver<Piece>,
    piece: Bytes,
    remaining: u64,
}

impl Read for RangeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() && self.remaining > 0 {
            // Drop the previous buffer first: when memory is scarce, the next one cannot arrive until it is
            // released.
            self.piece = Bytes::new();
            let piece = self
                .pieces
                .blocking_recv()
                .ok_or_else(|| self.worker.abandoned())?;
            self.piece = piece.map_err(|error| self.worker.fail(s3_error(error)))?;
        }
        let bytes = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..bytes]);
        self.remaining -= bytes as u64;
        self.worker
            .counters
            .scanned
            .fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(bytes)
    }
}
