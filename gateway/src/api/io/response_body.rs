//! Response bodies: complete documents, or an object's bytes streamed as they are read and verified.

use super::keepalive_body::KeepaliveBody;
use crate::api::metrics::CancellationGuard;
use crate::api::trace::Recording;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use http::Response;
use http_body::{Body, Frame, SizeHint};
use prometheus::{Histogram, IntCounter};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;
use tracing::warn;
use ullage_gateway_core::cluster::metad_client::BackupBytes;
use ullage_gateway_core::error::{AbortReason, Error};

/// An object's verified bytes.
pub(crate) type ObjectBytes = BoxStream<'static, Result<Bytes, Error>>;

pub enum ResponseBody {
    /// A body that is entirely in memory. It is taken when it is sent.
    Whole(Option<Bytes>),
    /// An object's bytes. Exactly the number announced in the headers is sent, or the connection is aborted.
    Object {
        /// The bytes that were read before the headers were sent.
        first: Option<Bytes>,
        rest: ObjectBytes,
        /// The number of bytes still to be sent.
        left: u64,
        /// Counts the bytes sent.
        sent: IntCounter,
        /// Counts the request as cancelled if the client disconnects early.
        cancellation: CancellationGuard,
        /// Records the time since `started` when the last byte is sent.
        last_byte: Histogram,
        /// When the request arrived.
        started: Instant,
    },
    /// A stream of unknown length. An aborted connection signals that it is incomplete.
    Streamed(BackupBytes),
    /// A document that is still being produced.
    Keepalive(KeepaliveBody),
    /// The body of a recorded request.
    Recorded(Box<Self>, Box<Recording>),
}

impl ResponseBody {
    pub fn whole(bytes: Bytes) -> Self {
        Self::Whole((!bytes.is_empty()).then_some(bytes))
    }

    /// Continues `recording` until the body of `response` ends or is dropped.
    pub(crate) fn recorded(response: Response<Self>, recording: Option<Box<Recording>>) -> Response<Self> {
        let Some(mut recording) = recording else {
            return response;
        };
        recording.set_status(response.status());
        if response.body().is_end_stream() {
            recording.end();
        }
        response.map(|body| Self::Recorded(Box::new(body), recording))
    }

    fn poll_recorded(
        &mut self,
        recording: &mut Recording,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let next = std::task::ready!(recording.enter(|| Pin::new(&mut *self).poll_frame(cx)));
        match &next {
            Some(Ok(frame)) => recording.count_sent(frame.data_ref().map_or(0, Bytes::len)),
            Some(Err(error)) => recording.abort(error.to_string()),
            None => {}
        }
        if next.is_none() || Self::is_end_stream(self) {
            recording.end();
        }
        Poll::Ready(next)
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match &mut *self {
            Self::Whole(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            Self::Keepalive(body) => body.poll(cx),
            Self::Recorded(body, recording) => body.poll_recorded(recording, cx),
            Self::Streamed(bytes) => Poll::Ready(std::task::ready!(bytes.poll_next_unpin(cx)).map(|next| {
                let next = next.map(Frame::data);
                next.map_err(|error| Error::Unavailable(error.to_string()))
            })),
            Self::Object { left: 0, .. } => Poll::Ready(None),
            Self::Object {
                first,
                rest,
                left,
                sent,
                cancellation,
                last_byte,
                started,
            } => {
                let next = match first.take() {
                    Some(bytes) => Some(Ok(bytes)),
                    None => std::task::ready!(rest.poll_next_unpin(cx)),
                };
                match next {
                    Some(Ok(bytes)) => {
                        // Never send more than the headers announced, because the client would parse the
                        // excess as the next response.
                        *left = match left.checked_sub(bytes.len() as u64) {
                            Some(left) => left,
                            None => {
                                cancellation.disarm();
                                return Poll::Ready(Some(Err(Error::UnexpectedResponse("an object read"))));
                            }
                        };
                        if *left == 0 {
                            cancellation.disarm();
                            last_byte.observe(started.elapsed().as_secs_f64());
                        }
                        sent.inc_by(bytes.len() as u64);
                        Poll::Ready(Some(Ok(Frame::data(bytes))))
                    }
                    Some(Err(error)) => {
                        cancellation.disarm();
                        warn!(%error, left, "object read failed after the response had started; aborting the connection");
                        Poll::Ready(Some(Err(error)))
                    }
                    None => {
                        cancellation.disarm();
                        Poll::Ready(Some(Err(Error::ReadAborted(AbortReason::Truncated))))
                    }
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole(bytes) => bytes.is_none(),
            Self::Object { left, .. } => *left == 0,
            Self::Streamed(_) => false,
            Self::Keepalive(body) => body.is_end(),
            Self::Recorded(body, _) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64),
            Self::Object { left, .. } => SizeHint::with_exact(*left),
            Self::Streamed(_) | Self::Keepalive(_) => SizeHint::default(),
            Self::Recorded(body, _) => body.size_hint(),
        }
    }
}
