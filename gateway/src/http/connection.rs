//! A connection with a write timeout. A client that reads nothing for [`CLIENT_IDLE_TIMEOUT`] is
//! disconnected, so that the data waiting for it does not stay in memory. Read timeouts are enforced
//! elsewhere.
//!
//! The HTTP server keeps a buffer as large as a connection's reads, even while the connection is idle. That
//! memory is outside the budgets, so reads become smaller when many connections have sent large bodies.

use super::limits::{BULK_READ_BYTES, READ_BYTES_MIN};
use crate::api::connection_shares;
use socket2::SockRef;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};
use ullage_gateway_core::limits::CLIENT_IDLE_TIMEOUT;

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

    /// Returns the result of writing `slices`, or an error if the client has read nothing for too long.
    fn check_timeout(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<usize>>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if polled.is_ready() {
            self.stalled = None;
            return polled;
        }
        let timer = self
            .stalled
            .get_or_insert_with(|| Box::pin(sleep_until(Instant::now() + CLIENT_IDLE_TIMEOUT)));
        ready!(timer.as_mut().poll(cx));
        self.stalled = None;
        // The kernel reports a socket as writable only when a third of its buffer is free, which can take a slow
        // client many minutes. A direct write succeeds as soon as any of it is free.
        if !connection_shares::must_yield() {
            match SockRef::from(&self.stream).send_vectored(slices) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "write timed out: the client is not reading the response",
        )))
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
        self.check_timeout(cx, polled, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.check_timeout(cx, polled, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::WriteTimeoutStream;
    use std::io::{ErrorKind, Read as _};
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;
    use tokio::time::Instant;
    use ullage_gateway_core::limits::CLIENT_IDLE_TIMEOUT;

    #[tokio::test(start_paused = true)]
    async fn slow_reader_stays_connected_until_it_stops_reading() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut server = WriteTimeoutStream::new(listener.accept().await.unwrap().0);
        let began = Instant::now();
        let writing = tokio::spawn(async move {
            let bytes = vec![0; 1 << 20];
            loop {
                if let Err(error) = server.write_all(&bytes).await {
                    return error.kind();
                }
            }
        });
        let mut buffer = vec![0; 128 << 10];
        while began.elapsed() < 5 * CLIENT_IDLE_TIMEOUT {
            tokio::time::sleep(CLIENT_IDLE_TIMEOUT / 3).await;
            assert!(!writing.is_finished(), "disconnected after {:?}", began.elapsed());
            client.read_exact(&mut buffer).unwrap();
        }
        assert_eq!(writing.await.unwrap(), ErrorKind::TimedOut);
    }
}
