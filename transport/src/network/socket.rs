//! TCP sockets that keep little unsent data in the kernel.
//!
//! By default the kernel accepts up to 4 MiB per socket, which takes half a minute on a 1 Mbit/s link.
//! `TCP_NOTSENT_LOWAT` limits the part that has not been sent yet, and leaves the bytes in flight to
//! congestion control.

use super::BoxStream;
use crate::drain_rate::DrainRate;
use crate::forward::forward_writes;
use socket2::SockRef;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Unsent bytes that the kernel may hold for a slow connection.
const SLOW_UNSENT_BYTES: u32 = 16 * 1024;
/// The same for a fast connection: 8 ms at 1 Gbit/s, so that a late wake-up does not leave the link idle.
const FAST_UNSENT_BYTES: u32 = 1024 * 1024;

/// Configures a new connection to `peer`. Loopback has no slow link to queue for, and keeps the kernel's
/// defaults.
pub(super) fn configured(stream: TcpStream, peer: SocketAddr) -> io::Result<BoxStream> {
    stream.set_nodelay(true)?;
    if peer.ip().to_canonical().is_loopback() {
        return Ok(Box::new(stream));
    }
    // Some sandboxed kernels lack the option. Connections work without it, but are less efficient on a slow
    // link.
    if let Err(error) = SockRef::from(&stream).set_tcp_notsent_lowat(SLOW_UNSENT_BYTES) {
        tracing::debug!(%error, "cannot set TCP_NOTSENT_LOWAT");
        return Ok(Box::new(stream));
    }
    let rate = DrainRate::default();
    Ok(Box::new(Socket { stream, rate }))
}

struct Socket {
    stream: TcpStream,
    rate: DrainRate,
}

impl Socket {
    fn observe_write(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let was_fast = self.rate.is_fast();
        match written {
            Poll::Pending => self.rate.blocked(),
            Poll::Ready(Ok(bytes)) => {
                self.rate.wrote(bytes);
            }
            Poll::Ready(Err(_)) => {}
        }
        if self.rate.is_fast() != was_fast {
            let limit = if was_fast {
                SLOW_UNSENT_BYTES
            } else {
                FAST_UNSENT_BYTES
            };
            SockRef::from(&self.stream).set_tcp_notsent_lowat(limit)?;
        }
        written
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for Socket {
    forward_writes!(observe_write);
}
