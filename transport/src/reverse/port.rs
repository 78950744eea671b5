//! The gateway's side: distinguishes reversed connections from ordinary clients, and adds them to the
//! connection pool.

use super::{MAGIC, PREAMBLE_BYTES, parse_preamble, target};
use crate::client::Client;
use crate::credentials::Credentials;
use crate::network::{BoxStream, Listener};
use crate::server::{Adopt, ServerLimits, serve_with};
use futures::future::BoxFuture;
use std::io::{self, Cursor};
use tokio::io::AsyncReadExt as _;
use tokio_util::sync::CancellationToken;
use ullage_model::ids::VendorId;

/// Takes over the reversed connections that arrive at a port.
pub struct Adopter {
    /// The client whose calls use them.
    pub client: Client,
    /// Whether a vendor may connect.
    pub admits: Box<dyn Fn(VendorId) -> bool + Send + Sync>,
}

/// Like [`crate::server::serve`], but also accepts reversed connections. Until their handshake is complete,
/// they count towards `limits.handshakes` and are subject to `limits.handshake`.
pub fn serve_port(
    listener: Box<dyn Listener>,
    credentials: Credentials,
    router: axum::Router,
    limits: ServerLimits,
    adopter: Adopter,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    adopter.client.expect_reversed_connections();
    Box::pin(serve_with(
        listener,
        credentials,
        router,
        limits,
        Some(Box::new(adopter)),
        stop,
    ))
}

impl Adopt for Adopter {
    fn adopt_or_return(&self, mut stream: BoxStream) -> BoxFuture<'_, io::Result<Option<BoxStream>>> {
        Box::pin(async move {
            let first = stream.read_u8().await?;
            if first != MAGIC[0] {
                let (read, write) = tokio::io::split(stream);
                let read = Cursor::new([first]).chain(read);
                let restored: BoxStream = Box::new(tokio::io::join(read, write));
                return Ok(Some(restored));
            }
            let mut preamble = [first; PREAMBLE_BYTES];
            stream.read_exact(&mut preamble[1..]).await?;
            let (vendor, channel) =
                parse_preamble(&preamble).ok_or_else(|| io::Error::other("invalid preamble"))?;
            if !(self.admits)(vendor) {
                return Err(io::Error::other(format!("{vendor} is revoked")));
            }
            let adopted = self.client.adopt(target(vendor, channel), stream).await;
            adopted.map(|()| None).map_err(io::Error::other)
        })
    }
}
