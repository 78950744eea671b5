//! The two bodies of a call. The request body is sent as fast as flow control allows, and the response body
//! is yielded as it arrives.

use super::StreamBody;
use super::pool::StreamSlot;
use crate::activity::Activity;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::poll_fn;
use h2::{Reason, RecvStream, SendStream};
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::oneshot;

/// Sends all of `body`, unless the peer resets the stream first. An error in the body resets the stream.
pub(super) async fn send(mut body: StreamBody, stream: &mut SendStream<Bytes>, activity: &Activity) {
    loop {
        let frame = tokio::select! {
            biased;
            // The peer has already responded or does not want the body. The response determines the outcome.
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return,
            frame = body.frame() => frame,
        };
        let data = match frame.map(|frame| frame.map(Frame::into_data)) {
            None => {
                // This fails only if the stream is closed, in which case the peer is not waiting for the end.
                let _ = stream.send_data(Bytes::new(), true);
                return;
            }
            Some(Err(error)) => {
                tracing::debug!(%error, "request body failed; resetting the stream");
                return stream.send_reset(Reason::CANCEL);
            }
            Some(Ok(Ok(data))) => data,
            // Trailers are ignored because no call uses them.
            Some(Ok(Err(_))) => continue,
        };
        let ends = body.is_end_stream();
        if send_part(data, ends, stream, activity).await.is_none() || ends {
            return;
        }
    }
}

/// Sends `data` as flow control allows. Returns `None` if the stream is closed.
async fn send_part(
    mut data: Bytes,
    ends: bool,
    stream: &mut SendStream<Bytes>,
    activity: &Activity,
) -> Option<()> {
    if data.is_empty() && ends {
        return stream.send_data(data, true).ok();
    }
    while !data.is_empty() {
        stream.reserve_capacity(data.len().min(activity.frame_bytes()));
        while stream.capacity() == 0 {
            poll_fn(|cx| stream.poll_capacity(cx)).await?.ok()?;
        }
        let part = data.split_to(data.len().min(stream.capacity()).min(activity.frame_bytes()));
        stream.send_data(part, ends && data.is_empty()).ok()?;
    }
    Some(())
}

/// Runs [`send`] in a separate task until the sender of `alive` is dropped. The stream is then reset, unless
/// it has already ended in both directions.
pub(super) fn send_while(
    body: StreamBody,
    mut stream: SendStream<Bytes>,
    activity: Arc<Activity>,
    alive: oneshot::Receiver<()>,
) {
    let is_whole = body.size_hint().exact().is_some();
    let mut sending = Box::pin(async move {
        let dropped = tokio::select! {
            () = send(body, &mut stream, &activity) => return,
            dropped = alive => dropped,
        };
        debug_assert!(dropped.is_err(), "no value is ever sent on `alive`");
        stream.send_reset(Reason::CANCEL);
    });
    // A short message needs no task, and is sent in the same packet as its headers.
    if !is_whole || sending.as_mut().now_or_never().is_none() {
        tokio::spawn(sending);
    }
}

/// A response body as the client receives it. Its data frames are never empty. Dropping it resets the stream
/// in both directions, unless both have ended.
#[derive(Debug)]
pub struct IncomingBody {
    stream: RecvStream,
    ended: bool,
    _slot: StreamSlot,
    /// Dropping this ends the request body.
    _alive: Option<oneshot::Sender<()>>,
}

impl IncomingBody {
    pub(super) fn new(stream: RecvStream, slot: StreamSlot, alive: Option<oneshot::Sender<()>>) -> Self {
        Self {
            ended: false,
            stream,
            _slot: slot,
            _alive: alive,
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        loop {
            match ready!(self.stream.poll_data(cx)) {
                Some(Ok(data)) => {
                    // Data counts as consumed once it is yielded, because the reader pulls it and controls
                    // its own buffering.
                    self.stream.flow_control().release_capacity(data.len())?;
                    if !data.is_empty() {
                        return Poll::Ready(Some(Ok(data)));
                    }
                }
                // A server that has sent its complete response needs no more of the request (RFC 9113, 8.1).
                Some(Err(error)) if error.reason() == Some(Reason::NO_ERROR) => return Poll::Ready(None),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => {
                    let trailers: Option<HeaderMap> = ready!(self.stream.poll_trailers(cx))?;
                    drop(trailers);
                    return Poll::Ready(None);
                }
            }
        }
    }
}

impl Body for IncomingBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let next = ready!(self.poll_next(cx));
        self.ended = !matches!(next, Some(Ok(_)));
        Poll::Ready(next.map(|data| data.map(Frame::data).map_err(io::Error::other)))
    }

    fn is_end_stream(&self) -> bool {
        self.ended || self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
