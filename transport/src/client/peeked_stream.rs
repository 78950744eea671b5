//! A connection whose first bytes have already been read.

use crate::forward::forward_writes;
use bytes::{Buf, Bytes};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The maximum number of bytes to read in advance. The server's SETTINGS frame is shorter.
const FIRST_BYTES: usize = 1024;

/// Yields the bytes that were read in advance, then reads from the connection.
pub(super) struct PeekedStream<S> {
    first: Bytes,
    stream: S,
}

impl<S: AsyncRead + Unpin> PeekedStream<S> {
    /// Waits until the peer sends its first bytes.
    pub(super) async fn wait_for_first_bytes(mut stream: S) -> Result<Self, String> {
        let mut first = Vec::with_capacity(FIRST_BYTES);
        match stream.read_buf(&mut first).await {
            Ok(0) => Err("the server closed the connection".to_owned()),
            Ok(_) => Ok(Self {
                first: first.into(),
                stream,
            }),
            Err(error) => Err(format!("the server refused the connection: {error}")),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PeekedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, into);
        }
        let count = self.first.len().min(into.remaining());
        into.put_slice(&self.first[..count]);
        self.first.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PeekedStream<S> {
    forward_writes!();
}
