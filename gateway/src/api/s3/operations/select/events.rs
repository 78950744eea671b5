//! Encodes the response to a select as an event stream (Amazon S3 API reference, "Appendix:
//! SelectObjectContent Response").

use super::worker::RunningSelect;
use crate::api::trace;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use ullage_gateway_core::limits::READ_REGISTRATION_TTL;
use ullage_s3_protocol::event_stream::{event, failure};
use ullage_s3_protocol::xml::XmlWriter;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// The maximum run time of a select. It limits the cost of an object that decompresses to far more than its
/// stored size.
const SELECT_TIMEOUT: Duration = Duration::from_secs(45 * 60);
const _: () = assert!(
    SELECT_TIMEOUT.as_secs() < READ_REGISTRATION_TTL.as_secs(),
    "a select must time out before its read does"
);

/// Returns the stream of messages, with a keepalive every `keepalive_interval`.
///
/// # Errors
/// An error before the first message is returned, so that it gets its own HTTP status. A later error is sent
/// as the last message.
pub(super) async fn stream(
    running: RunningSelect,
    keepalive_interval: Duration,
    reports_progress: bool,
) -> Result<BoxStream<'static, Bytes>> {
    let now = Instant::now();
    let events = Events {
        running,
        reports_progress,
        keepalive_interval,
        next_keepalive: now + keepalive_interval,
        deadline: now + SELECT_TIMEOUT,
        returned: 0,
    };
    let (first, events) = events.next().await?;
    let rest = stream::unfold(events, |events| async move {
        Some(
            events?
                .next()
                .await
                .inspect_err(trace::note_error)
                .unwrap_or_else(|error| (failure(&error), None)),
        )
    });
    Ok(stream::iter([first]).chain(rest).map(Bytes::from).boxed())
}

struct Events {
    running: RunningSelect,
    reports_progress: bool,
    keepalive_interval: Duration,
    next_keepalive: Instant,
    deadline: Instant,
    /// Bytes of records sent so far.
    returned: u64,
}

impl Events {
    /// Returns the next messages, and `self` unless they are the last.
    async fn next(mut self) -> Result<(Vec<u8>, Option<Self>)> {
        if Instant::now() > self.deadline {
            let message =
                "The select exceeded its time limit. Split it up with ScanRange, or use smaller objects.";
            return Err(S3Error::new(ErrorCode::RequestTimeout, message));
        }
        let mut messages = match timeout_at(self.next_keepalive, self.running.next()).await {
            Ok(Ok(Some(records))) => {
                self.returned += records.len() as u64;
                event("Records", Some("application/octet-stream"), &records)
            }
            Ok(Ok(None)) => {
                return Ok((
                    [
                        self.progress(),
                        self.counters_event("Stats"),
                        event("End", None, &[]),
                    ]
                    .concat(),
                    None,
                ));
            }
            Ok(Err(error)) => return Err(error),
            Err(_elapsed) => event("Cont", None, &[]),
        };
        if Instant::now() >= self.next_keepalive {
            self.next_keepalive = Instant::now() + self.keepalive_interval;
            messages.extend(self.progress());
        }
        Ok((messages, Some(self)))
    }

    fn progress(&self) -> Vec<u8> {
        if self.reports_progress {
            self.counters_event("Progress")
        } else {
            Vec::new()
        }
    }

    fn counters_event(&self, name: &'static str) -> Vec<u8> {
        let counters = &self.running.counters;
        let mut xml = XmlWriter::new();
        xml.open(name);
        xml.text(
            "BytesScanned",
            &counters.scanned.load(Ordering::Relaxed).to_string(),
        );
        xml.text(
            "BytesProcessed",
            &counters.processed.load(Ordering::Relaxed).to_string(),
        );
        xml.text("BytesReturned", &self.returned.to_string());
        xml.close(name);
        event(name, Some("text/xml"), xml.finish().as_bytes())
    }
}
