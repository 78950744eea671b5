//! Counts the bytes that cross the agent's sockets, as the owner's provider would.
//!
//! The count includes TLS, HTTP/2, heartbeats and probes. The agent cannot see packets, so the headers of
//! TCP, UDP and IP and the acknowledgements are estimated from the number of bytes. Retransmissions are not
//! counted.

use futures::future::BoxFuture;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network, ReceivedDatagram};

/// The payload of a full TCP packet on a link with an MTU of 1500 bytes.
const PACKET_PAYLOAD_BYTES: u64 = 1448;
/// IPv4 and TCP with timestamps.
const TCP_HEADER_BYTES: u64 = 52;
/// IPv4 and UDP.
const UDP_HEADER_BYTES: u64 = 28;

/// The bytes since the last call of [`Meter::take`].
#[derive(Debug, Default)]
pub(crate) struct Meter {
    sent: AtomicU64,
    received: AtomicU64,
}

impl Meter {
    /// Returns a network that counts all of its traffic in this meter.
    pub(crate) fn wrap(self: &Arc<Self>, network: Arc<dyn Network>) -> Arc<dyn Network> {
        Arc::new(self.metered(network))
    }

    /// Returns the bytes sent and received, and starts again from zero.
    pub(super) fn take(&self) -> (u64, u64) {
        (
            self.sent.swap(0, Ordering::Relaxed),
            self.received.swap(0, Ordering::Relaxed),
        )
    }

    fn metered<T>(self: &Arc<Self>, inner: T) -> Metered<T> {
        Metered {
            inner,
            meter: Arc::clone(self),
        }
    }
}

/// Counts `bytes` of a TCP stream with their headers, and an acknowledgement for every second packet in the
/// `opposite` direction.
fn count_stream(direction: &AtomicU64, opposite: &AtomicU64, bytes: usize) {
    let packets = (bytes as u64).div_ceil(PACKET_PAYLOAD_BYTES);
    direction.fetch_add(bytes as u64 + packets * TCP_HEADER_BYTES, Ordering::Relaxed);
    opposite.fetch_add(packets * TCP_HEADER_BYTES / 2, Ordering::Relaxed);
}

/// A network, listener, connection or datagram socket whose traffic is counted.
#[derive(Debug)]
struct Metered<T> {
    inner: T,
    meter: Arc<Meter>,
}

impl Network for Metered<Arc<dyn Network>> {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            let stream = self.inner.connect(address).await?;
            Ok(Box::new(self.meter.metered(stream)) as BoxStream)
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = self.inner.listen(address).await?;
            Ok(Box::new(self.meter.metered(listener)) as Box<dyn Listener>)
        })
    }

    fn datagrams<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        Box::pin(async move {
            let socket = self.inner.datagrams(address).await?;
            Ok(Box::new(self.meter.metered(socket)) as Box<dyn Datagrams>)
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        self.inner.resolve(address)
    }
}

impl Listener for Metered<Box<dyn Listener>> {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.inner.accept().await?;
            Ok((Box::new(self.meter.metered(stream)) as BoxStream, from))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.inner.local_address()
    }
}

impl Datagrams for Metered<Box<dyn Datagrams>> {
    fn send<'a>(&'a self, bytes: &'a [u8], to: SocketAddr) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            self.inner.send(bytes, to).await?;
            let counted = bytes.len() as u64 + UDP_HEADER_BYTES;
            self.meter.sent.fetch_add(counted, Ordering::Relaxed);
            Ok(())
        })
    }

    fn receive<'a>(&'a self, into: &'a mut [u8]) -> BoxFuture<'a, io::Result<ReceivedDatagram>> {
        Box::pin(async move {
            let received = self.inner.receive(into).await?;
            let counted = received.bytes as u64 + UDP_HEADER_BYTES;
            self.meter.received.fetch_add(counted, Ordering::Relaxed);
            Ok(received)
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.inner.local_address()
    }
}

impl AsyncRead for Metered<BoxStream> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        count_stream(
            &self.meter.received,
            &self.meter.sent,
            buffer.filled().len() - before,
        );
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered<BoxStream> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write(context, bytes))?;
        count_stream(&self.meter.sent, &self.meter.received, written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write_vectored(context, slices))?;
        count_stream(&self.meter.sent, &self.meter.received, written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::{Arc, BoxStream, Meter};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn counts_headers_and_acknowledgements() {
        let meter = Arc::new(Meter::default());
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let mut near = meter.metered(Box::new(near) as BoxStream);
        let mut ten_packets = vec![0; 14_480];
        near.write_all(&ten_packets).await.unwrap();
        assert_eq!(meter.take(), (15_000, 260));
        far.write_all(&ten_packets).await.unwrap();
        near.read_exact(&mut ten_packets).await.unwrap();
        assert_eq!(meter.take(), (260, 15_000));
    }
}
