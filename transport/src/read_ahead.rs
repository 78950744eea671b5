//! A connection that is read in large blocks. TLS reads 4 KiB at a time (rustls's record buffer), and each
//! read would otherwise be a separate system call.

use crate::forward::forward_writes;
use bytes::{Buf, BytesMut};
use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// The read size: about one HTTP/2 frame. No connection buffers more, and
/// `ServerLimits` limits the number of connections.
const STEP_BYTES: usize = 256 * 1024;

thread_local! {
    /// The buffer that a connection on this thread emptied last. It is probably still in the processor's cache.
    static SPARE: Cell<BytesMut> = Cell::default();
}

/// A connection with a read-ahead buffer, which it holds only while there are unread bytes in it.
#[derive(Debug)]
pub(crate) struct ReadAhead<S> {
    stream: S,
    ahead: BytesMut,
}

impl<S> ReadAhead<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream,
            ahead: BytesMut::new(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, ahead } = self.get_mut();
        let mut polled = Poll::Ready(Ok(()));
        if ahead.is_empty() {
            if into.remaining() >= STEP_BYTES {
                return Pin::new(stream).poll_read(cx, into);
            }
            *ahead = SPARE.take();
            ahead.reserve(STEP_BYTES);
            polled = poll_read_buf(Pin::new(stream), cx, ahead).map_ok(drop);
        }
        let count = ahead.len().min(into.remaining());
        into.put_slice(&ahead[..count]);
        ahead.advance(count);
        if ahead.is_empty() {
            SPARE.set(std::mem::take(ahead));
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    forward_writes!();
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{ReadAhead, STEP_BYTES};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn preserves_byte_order_and_eof_for_any_read_size() {
        let sent: Vec<u8> = (0..5 * STEP_BYTES + 77)
            .map(|at| at.to_le_bytes()[at % 3])
            .collect();
        for read_size in [100, 4096, STEP_BYTES - 1, STEP_BYTES, 3 * STEP_BYTES] {
            let (mut near, far) = tokio::io::duplex(2 * STEP_BYTES);
            let body = sent.clone();
            let writer = tokio::spawn(async move {
                near.write_all(&body).await.unwrap();
            });
            let mut far = ReadAhead::new(far);
            let mut received = Vec::new();
            let mut part = vec![0; read_size];
            loop {
                let count = far.read(&mut part).await.unwrap();
                if count == 0 {
                    break;
                }
                received.extend_from_slice(&part[..count]);
            }
            writer.await.unwrap();
            assert!(received == sent, "reading {read_size} bytes at a time");
        }
    }

    #[tokio::test]
    async fn idle_connection_holds_no_buffer() {
        let (mut near, far) = tokio::io::duplex(64);
        let mut far = ReadAhead::new(far);
        near.write_all(b"word").await.unwrap();
        far.read_u16().await.unwrap();
        assert!(far.ahead.capacity() > 0);
        far.read_u16().await.unwrap();
        {
            let mut more = std::pin::pin!(far.read_u8());
            assert!(futures::poll!(&mut more).is_pending());
        }
        assert_eq!(far.ahead.capacity(), 0);
        drop(near);
    }
}
