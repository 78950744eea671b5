//! The layer between HTTP/2 and TLS, which keeps bulk data from getting ahead of pings and cancellations.
//!
//! On a slow connection it accepts a write only when the previous one has left the TLS buffer. Until then the
//! data stays with HTTP/2, which can still drop it.
//!
//! It also never reports a flush as pending. `h2` sends a pong only after a complete flush, and reads nothing
//! until it has; but it sends the next data frame after an incomplete one. A saturated connection would
//! therefore never respond to a ping. The flush still finishes: the socket wakes the task, and both reading
//! and writing continue it.

use crate::activity::Activity;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A TLS stream as HTTP/2 sees it.
#[derive(Debug)]
pub(crate) struct Unbuffered<S> {
    stream: S,
    activity: Arc<Activity>,
    is_flushing: bool,
}

impl<S: AsyncWrite + Unpin> Unbuffered<S> {
    pub(crate) fn new(stream: S, activity: Arc<Activity>) -> Self {
        Self {
            stream,
            activity,
            is_flushing: false,
        }
    }

    fn advance_flush(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.is_flushing = Pin::new(&mut self.stream).poll_flush(cx)?.is_pending();
        Ok(())
    }

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.activity.is_fast() {
            true => Poll::Ready(Ok(())),
            false => Pin::new(&mut self.stream).poll_flush(cx),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Unbuffered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_flushing {
            self.advance_flush(cx)?;
        }
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unbuffered<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_ready(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, from)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_ready(cx))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, from)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.advance_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
