//! The record of a request in progress.

use super::{Recorder, reason};
use crate::workers::access_log::record::redact_secrets;
use futures::future::BoxFuture;
use http::StatusCode;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use ullage_admin_api::trace::RequestRecord;
use ullage_gateway_core::request_times::{self, RequestTimes};
use ullage_s3_protocol::{Head, S3Error};

/// The length of the longest valid object key.
const LONG_TEXT_BYTES: usize = 1024;
const SHORT_TEXT_BYTES: usize = 256;

tokio::task_local! {
    static RECORD: Arc<Mutex<RequestRecord>>;
}

/// Changes the current request's record, if it has one. `change` must not call this function again.
pub(crate) fn note(change: impl FnOnce(&mut RequestRecord)) {
    RECORD
        .try_with(|record| change(&mut record.lock()))
        .unwrap_or_default();
}

pub(crate) fn is_recorded() -> bool {
    RECORD.try_with(|_| ()).is_ok()
}

/// Notes the bucket and the key, unless a key is already known.
pub(crate) fn note_head(head: &Head<'_>) {
    note(|record| {
        if record.key.is_none() {
            record.bucket = head.bucket().map(str::to_owned);
            record.key = head.key().map(str::to_owned);
        }
    });
}

pub(crate) fn note_error(error: &S3Error) {
    note(|record| {
        if !error.status().is_redirection() {
            record.error = Some(error.name().to_owned());
            record.reason = reason::of(error);
        }
    });
}

/// Publishes the record when it is dropped.
pub struct Recording {
    recorder: Arc<Recorder>,
    record: Arc<Mutex<RequestRecord>>,
    times: RequestTimes,
    started: Instant,
    has_ended: bool,
}

impl Recording {
    pub(crate) fn new(recorder: &Arc<Recorder>, record: RequestRecord, started: Instant) -> Box<Self> {
        Box::new(Self {
            recorder: Arc::clone(recorder),
            record: Arc::new(Mutex::new(record)),
            times: RequestTimes::default(),
            started,
            has_ended: false,
        })
    }

    /// Makes this the current record while `work` runs.
    pub(crate) fn scope<T: 'static>(&self, work: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        let timed = request_times::scope(Some(self.times.clone()), work);
        Box::pin(RECORD.scope(Arc::clone(&self.record), timed))
    }

    /// Like [`Self::scope`], for one poll of the response body.
    pub(crate) fn enter<T>(&self, poll: impl FnOnce() -> T) -> T {
        RECORD.sync_scope(Arc::clone(&self.record), || self.times.enter(poll))
    }

    pub(crate) fn set_status(&self, status: StatusCode) {
        self.record.lock().status = Some(status.as_u16());
    }

    pub(crate) fn count_sent(&self, bytes: usize) {
        self.record.lock().sent_bytes += bytes as u64;
    }

    /// Notes that the whole response was passed to the connection.
    pub(crate) fn end(&mut self) {
        self.has_ended = true;
    }

    pub(crate) fn abort(&self, reason: String) {
        let mut record = self.record.lock();
        record.error = Some("ResponseAborted".to_owned());
        record.reason = Some(reason);
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        let mut record = std::mem::take(&mut *self.record.lock());
        if !self.has_ended {
            record.error.get_or_insert_with(|| "ConnectionClosed".to_owned());
        }
        record.metadata_us = microseconds(self.times.metadata.elapsed());
        record.vendors_us = microseconds(self.times.vendors.elapsed());
        record.duration_us = microseconds(self.started.elapsed());
        // A client that percent-encodes a whole presigned URL puts its query into the path.
        for name in [&mut record.bucket, &mut record.key].into_iter().flatten() {
            *name = redact_secrets(name);
        }
        for text in [&mut record.key, &mut record.reason].into_iter().flatten() {
            shorten(text, LONG_TEXT_BYTES);
        }
        for text in [&mut record.bucket, &mut record.user_agent].into_iter().flatten() {
            shorten(text, SHORT_TEXT_BYTES);
        }
        shorten(&mut record.method, SHORT_TEXT_BYTES);
        self.recorder.publish(record);
    }
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn shorten(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        let end = (0..=bytes_max).rfind(|at| text.is_char_boundary(*at));
        *text = format!("{}…", &text[..end.unwrap_or(0)]);
    }
}
