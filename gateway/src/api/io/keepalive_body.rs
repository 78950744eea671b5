//! Responses that start before their outcome is known. Clients time out if they receive nothing for a while
//! (the AWS SDKs after one minute). Slow operations therefore respond as Amazon S3 does: they send a 200
//! status, then whitespace for as long as the operation takes, and finally the document, which is an Error
//! document if the operation failed (Amazon S3 API reference, "CopyObject").

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::Frame;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use ullage_gateway_core::error::Error;
use ullage_s3_protocol::responses::{KEEPALIVE_BODY_PREFIX, KEEPALIVE_WHITESPACE};

/// The body of a response whose headers have already been sent. The operation continues while the body is
/// polled. As with any other request, it is cancelled if the client disconnects.
pub struct KeepaliveBody {
    /// The start of the document. `None` once it has been sent.
    first: Option<Bytes>,
    /// The future that produces the rest of the document. `None` once that has been sent.
    rest: Option<BoxFuture<'static, Bytes>>,
    keep_alive: Interval,
}

impl KeepaliveBody {
    /// Creates a body that sends whitespace every `interval` until `rest` completes.
    pub(crate) fn new(rest: BoxFuture<'static, Bytes>, interval: Duration) -> Self {
        let mut keep_alive = interval_at(Instant::now() + interval, interval);
        keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            first: Some(Bytes::from_static(KEEPALIVE_BODY_PREFIX.as_bytes())),
            rest: Some(rest),
            keep_alive,
        }
    }

    pub(crate) fn is_end(&self) -> bool {
        self.first.is_none() && self.rest.is_none()
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let frame = |bytes| Poll::Ready(Some(Ok(Frame::data(bytes))));
        if let Some(first) = self.first.take() {
            return frame(first);
        }
        let Some(rest) = &mut self.rest else {
            return Poll::Ready(None);
        };
        if let Poll::Ready(bytes) = rest.as_mut().poll(cx) {
            self.rest = None;
            return frame(bytes);
        }
        std::task::ready!(self.keep_alive.poll_tick(cx));
        frame(Bytes::from_static(KEEPALIVE_WHITESPACE.as_bytes()))
    }
}
