//! Reads the stored bytes of a whole chunk without any key, for conversion to another layout.
//!
//! Without the key, frames cannot be authenticated, so every copy or shard is compared with the digest that was
//! recorded when it was written, and the result with the digest of the chunk.

use super::gather::{Gather, SourceCheck};
use super::off_site::{self, Site};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::error::{Error, ReadError};
use crate::limits::READ_AHEAD_BYTES;
use bytes::Bytes;
use ullage_model::fat::rows::{ChunkRow, StripeShape};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::units::{frames, stored_bytes};
use ullage_protocol::erasure::{self, ErasureError};

/// The priority in the links' queues, which is behind the normal read-ahead of clients.
const PRIORITY: u64 = READ_AHEAD_BYTES;

/// Returns the encrypted frames of the chunk, whether it is stored as copies or as shards. Copies that are
/// proven to be damaged are reported. The caller reserves the memory: the chunk's stored size for a replicated
/// chunk, and twice that while the shards of an erasure-coded chunk are joined.
///
/// # Errors
/// `ChunkUnreadable` if too few copies or shards can be read and verified, or `SessionLost` if the session has
/// ended.
pub async fn read_sealed_chunk(engine: &Engine, session: &Session, row: &ChunkRow) -> Result<Bytes, Error> {
    let vendors: Vec<VendorId> = row.copies.iter().map(|copy| copy.vendor).collect();
    engine.keeper.ensure_vendors_known(&vendors).await?;
    // Local copies that fail are reported or go offline, and the next pass over the queue then reads from the friend.
    match off_site::sites(session, row, false) {
        [Site::Friend, ..] => read_copies(engine, session, &row.off_site_view()).await,
        _ => read_copies(engine, session, row).await,
    }
}

async fn read_copies(engine: &Engine, session: &Session, row: &ChunkRow) -> Result<Bytes, Error> {
    let unreadable = |reason: ReadError| {
        if session.has_ended() {
            return Error::SessionLost;
        }
        Error::ChunkUnreadable {
            chunk: row.chunk,
            reason: Box::new(reason),
        }
    };
    let gather = Gather {
        engine,
        session,
        row,
        frames: 0..frames(row.plaintext_bytes),
        without: None,
        check: SourceCheck::Digest,
        priority: &|| PRIORITY,
        request_id: 0,
    };
    engine.hedge_budget.earn();
    let mut sources = gather.run().await.map_err(unreadable)?;
    let Some(shape) = row.shape() else {
        // The digest of a whole copy is the chunk's digest, so it has been checked.
        let copy = sources.pop().map(|source| Bytes::from_owner(source.stored));
        return copy.ok_or_else(|| unreadable(ReadError::NoCopies));
    };
    let inputs: Vec<(u8, &[u8])> = sources.iter().map(|it| (it.shard, it.stored.as_ref())).collect();
    let sealed = join(engine, row, shape, &inputs).map_err(|error| unreadable(error.into()))?;
    if Digest::of(&sealed) != row.digest {
        return Err(unreadable(ReadError::JoinedDigest));
    }
    Ok(sealed)
}

/// Concatenates the data shards, and decodes those that are not among the inputs.
pub(super) fn join(
    engine: &Engine,
    row: &ChunkRow,
    shape: StripeShape,
    inputs: &[(u8, &[u8])],
) -> Result<Bytes, ErasureError> {
    let capacity = usize::try_from(stored_bytes(row.plaintext_bytes)).unwrap_or(usize::MAX);
    let mut sealed = engine.pool.take(capacity, None);
    erasure::join(shape, row.plaintext_bytes, inputs, &mut sealed.bytes)?;
    Ok(Bytes::from_owner(sealed))
}
