//! A connection with a write timeout. A client that reads nothing for [`WRITE_STALL_TIMEOUT`] is
//! disconnected, so that the data waiting for it does not stay in memory. Read timeouts are enforced
//! elsewhere.
//!
//! The HTTP server keeps a buffer as large as a connection's reads, even while the connection is idle. That
//! memory is outside the budgets, so reads become smaller when many connections have sent large bodies.

use super::limits::{BULK_READ_BYTES, READ_BYTES_MIN, WRITE_STALL_TIMEOUT};
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};

/// The number of open connections that have read [`READ_BYTES_MIN`] at once.
static BULK_READERS: AtomicUsize = AtomicUsize::new(0);

/// A TCP connection with a write timeout. The timer runs only while a write is blocked.
pub(super) struct WriteTimeoutStream {
    stream: TcpStream,
    stalled: Option<Pin<Box<Sleep>>>,
    is_bulk_reader: bool,
}

impl WriteTimeoutStream {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self {
            stream,
            stalled: None,
            is_bulk_reader: false,
        }
    }

    /// Returns the result of a write, or an error if the write has been blocked for too long.
    fn check_timeout<T>(&mut self, cx: &mut Context<'_>, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.stalled = None;
            return polled;
        }
        let timer = self
            .stalled
            .get_or_insert_with(|| Box::pin(sleep_until(Instant::now() + WRITE_STALL_TIMEOUT)));
        match timer.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "write timed out: the client is not reading the response",
            ))),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl AsyncRead for WriteTimeoutStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let limit = (BULK_READ_BYTES / BULK_READERS.load(Ordering::Relaxed).max(1)).max(READ_BYTES_MIN);
        let before = buffer.filled().len();
        let polled = Pin::new(&mut (&mut self.stream).take(limit as u64)).poll_read(cx, buffer);
        if !self.is_bulk_reader && buffer.filled().len() - before >= READ_BYTES_MIN {
            self.is_bulk_reader = true;
            BULK_READERS.fetch_add(1, Ordering::Relaxed);
        }
        polled
    }
}

impl Drop for WriteTimeoutStream {
    fn drop(&mut self) {
        if self.is_bulk_reader {
            BULK_READERS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl AsyncWrite for WriteTimeoutStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_timeout(cx, polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.check_timeout(cx, polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        self.check_timeout(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
