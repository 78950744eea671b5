//! The trait through which the gateway calls vendor agents. It has an in-process and a network
//! implementation.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::fmt;
use std::time::Duration;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::{
    ChunkHeader, ChunkPart, ChunkRejection, DownloadConfirmation, HopReport, ReadRequest,
};
use ullage_protocol::frames::{CopyKey, CryptError};
use ullage_protocol::metad::VendorInfo;
use ullage_protocol::proof::{ProveReply, ProveRequest};

/// The bytes of an outgoing chunk. An error means that the sender aborted the transfer.
pub type ChunkStream = BoxStream<'static, Result<ChunkPart, ChunkRejection>>;
/// The reports from the hops of one chunk. The stream ends when no more reports can arrive.
pub type ReportStream = BoxStream<'static, HopReport>;
/// The stored bytes of a read, in order, in buffers of any size.
pub type StoredStream = BoxStream<'static, Result<Bytes, ChunkRejection>>;
/// The verified plaintext of a read, in whole frames. The inner error is a frame that failed authentication.
pub type PlainStream = BoxStream<'static, Result<Result<Bytes, CryptError>, ChunkRejection>>;

/// The result of probing the path to a vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathMeasurement {
    pub round_trip: Duration,
    /// The number of routers on the path plus one for the final hop, if it could be measured.
    pub hops: Option<u8>,
    /// The number of UDP probes sent for this measurement that got no reply.
    pub lost: u32,
}

/// A client for vendor agents. Dropping a future or a stream cancels the call.
pub trait AgentClient: Send + Sync + fmt::Debug {
    /// Sends a chunk to `to`, the first vendor on the header's route. The future may resolve before all parts
    /// have been consumed. Reports arrive as the hops store their copies.
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>>;

    /// Reads frames of a copy, and returns their stored bytes including the authentication tags.
    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>>;

    /// Reads frames from a vendor in this process, and decrypts them in its buffers. `None` if [`AgentClient::read`] must be
    /// used instead.
    fn read_plain(&self, _to: VendorId, _request: &ReadRequest, _key: CopyKey) -> Option<PlainStream> {
        None
    }

    /// Reports to `to` how many of its bytes were verified. It succeeds without effect if the vendor does not count them.
    fn confirm_downloads(
        &self,
        _to: VendorId,
        _confirmation: DownloadConfirmation,
    ) -> BoxFuture<'static, Result<(), ChunkRejection>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Requests a storage proof: `to` reads the copies in full and signs the result.
    fn prove(
        &self,
        _to: VendorId,
        _request: ProveRequest,
    ) -> BoxFuture<'static, Result<ProveReply, ChunkRejection>> {
        Box::pin(async {
            Err(ChunkRejection::Link(
                "this vendor client does not support storage proofs".to_owned(),
            ))
        })
    }

    /// Whether `vendor` runs in this process, so that its bytes cross no socket.
    fn is_local(&self, _vendor: VendorId) -> bool {
        false
    }

    /// Whether `vendor` is ready and has an online device. `None` unless it runs in this process.
    fn can_serve_locally(&self, _vendor: VendorId) -> Option<bool> {
        None
    }

    /// Updates the client's list of vendors, including their addresses, after a session renewal.
    fn update_vendors(&self, _vendors: &[VendorInfo]) {}

    /// Adds vendors and revocations to that list.
    fn add_vendors(&self, _vendors: &[VendorInfo], _revoked: &[VendorId]) {}

    /// Configures how the client finds the vendors of relays and listings, which a partial view may lack.
    fn set_lookup(&self, _lookup: VendorLookup) {}

    /// Returns how much longer a request to `to` may take than on a local network, based on the measured
    /// round trip.
    fn allowance(&self, _to: VendorId) -> Duration {
        Duration::ZERO
    }

    /// Returns whether `to` can serve, or the reason why it did not respond within `timeout` plus its allowance.
    /// `None` if the vendor is not reached over a network.
    fn ping(&self, _to: VendorId, _timeout: Duration) -> Option<BoxFuture<'static, Result<bool, String>>> {
        None
    }

    /// `host:port` where this gateway accepts connections from vendors, if it does.
    fn vendor_port(&self) -> Option<String> {
        None
    }

    /// Whether `to` responds at `address`, which it need not have registered, within `timeout`.
    fn ping_at(&self, _to: VendorId, _address: String, _timeout: Duration) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Measures the path to `to`. Returns `None` if there is no path to measure.
    fn probe(&self, _to: VendorId) -> Option<BoxFuture<'static, Result<PathMeasurement, ChunkRejection>>> {
        None
    }
}

type LookupFuture = BoxFuture<'static, Result<(), crate::error::Error>>;

/// Adds a vendor to the gateway's view, and so to the client's list.
#[derive(derive_more::Debug)]
#[debug("VendorLookup")]
pub struct VendorLookup(pub(super) Box<dyn Fn(VendorId) -> LookupFuture + Send + Sync>);
