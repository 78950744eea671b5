//! What a request reports while it runs: its operation, its access log records, and whether its response
//! should begin early.

use super::access_records::AccessRecords;
use crate::api::trace;
use futures::future::BoxFuture;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// The progress of a request, as seen by the code that sends its response.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The details for the request's access log records.
    pub(crate) access_records: AccessRecords,
    operation: OnceLock<&'static str>,
    early_response_allowed: AtomicBool,
    names_region: AtomicBool,
    encryption: OnceLock<Vec<(&'static str, String)>>,
}

impl Progress {
    /// Returns the operation's name, once the request has been routed.
    pub(crate) fn operation(&self) -> Option<&'static str> {
        self.operation.get().copied()
    }

    pub(crate) fn set_operation(&self, operation: &'static str) {
        // A request has one operation and is routed only once.
        let _ = self.operation.set(operation);
        trace::note(|record| record.operation = self.operation().map(str::to_owned));
    }

    /// Requests `x-amz-bucket-region` in the response, whatever the outcome.
    pub(crate) fn name_region(&self) {
        self.names_region.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`Progress::name_region`] was called.
    pub(crate) fn names_region(&self) -> bool {
        self.names_region.load(Ordering::Relaxed)
    }

    /// Sets the encryption headers to send if the response starts early.
    pub(crate) fn set_encryption_headers(&self, headers: &[(&'static str, String)]) {
        self.encryption.get_or_init(|| headers.to_vec());
    }

    /// Returns the headers from the first call to [`Progress::set_encryption_headers`].
    pub(crate) fn encryption(&self) -> Vec<(&'static str, String)> {
        self.encryption.get().cloned().unwrap_or_default()
    }

    /// Allows a 200 status to be sent before the outcome is known. Call this only after the checks that fail
    /// immediately have passed and the body has been read, and only if the outcome is reported in a document
    /// and not in headers.
    pub(crate) fn allow_early_response(&self) {
        self.early_response_allowed.store(true, Ordering::Relaxed);
    }
}

/// Returns the result of `work`, or `None` if it is still running `timeout` after it called
/// [`Progress::allow_early_response`]. In that case `work` is not cancelled, and continues when it is polled
/// again.
pub(crate) async fn wait_or_respond_early<T>(
    work: &mut BoxFuture<'static, T>,
    progress: &Progress,
    timeout: Duration,
) -> Option<T> {
    let mut timer: Option<Pin<Box<Sleep>>> = None;
    // The flag is set while `work` is being polled in this closure, so no separate wakeup is needed.
    poll_fn(|cx| {
        if let Poll::Ready(result) = work.as_mut().poll(cx) {
            return Poll::Ready(Some(result));
        }
        if !progress.early_response_allowed.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        let timer = timer.get_or_insert_with(|| Box::pin(sleep(timeout)));
        timer.as_mut().poll(cx).map(|()| None)
    })
    .await
}
