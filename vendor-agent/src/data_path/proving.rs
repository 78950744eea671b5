//! Storage receipts on demand: the agent reads each requested copy in full and signs its digest.

use super::access::Access;
use super::read::Reader;
use crate::storage::Storage;
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::ids::{CopyId, Digest};
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::proof::{
    COPIES_PER_PROOF_REQUEST, ProveReply, ProveRequest, ProvenCopy, STORAGE_CONTEXT, StorageList,
};
use ullage_transport::credentials::WallClock;

/// Signs storage receipts.
pub(crate) struct Prover {
    pub(super) access: Arc<Access>,
    pub(super) reader: Arc<Reader>,
    pub(super) storage: Arc<Storage>,
    pub(super) wall: WallClock,
    /// Held while copies are being read, so that one request is served at a time.
    pub(super) request_lock: tokio::sync::Mutex<()>,
}

impl Prover {
    /// See [`crate::Agent::prove`].
    pub(crate) async fn prove(&self, request: ProveRequest) -> Result<ProveReply, ChunkRejection> {
        let context = self
            .access
            .check_read(&request.access_token, request.session)
            .await?;
        if request.copies.len() > COPIES_PER_PROOF_REQUEST {
            let reason = format!(
                "{} copies were requested, but the limit is {COPIES_PER_PROOF_REQUEST}",
                request.copies.len()
            );
            return Err(ChunkRejection::Header(reason));
        }
        let _guard = self.request_lock.lock().await;
        let (mut copies, mut missing) = (Vec::new(), Vec::new());
        for copy in request.copies {
            let _turn = self.storage.turn_to_read(copy).await;
            match self.digest_of(copy).await {
                Ok(read) => copies.push(read),
                Err(refusal) => missing.push((copy, refusal)),
            }
        }
        let now = (self.wall)().duration_since(UNIX_EPOCH).unwrap_or_default();
        let body = codec::encode(&StorageList {
            cluster: context.cluster,
            vendor: context.vendor,
            nonce: request.nonce,
            time: WallTime(u64::try_from(now.as_millis()).unwrap_or(u64::MAX)),
            copies,
        });
        let signature = self.storage.signer.signature(STORAGE_CONTEXT, &body);
        Ok(ProveReply {
            body,
            signature,
            missing,
        })
    }

    async fn digest_of(&self, copy: CopyId) -> Result<ProvenCopy, ChunkRejection> {
        let mut bytes = self.reader.read_own(copy).await?;
        let (mut hasher, mut stored_bytes) = (blake3::Hasher::new(), 0);
        while let Some(part) = bytes.next().await {
            let part = part?;
            stored_bytes += part.len() as u64;
            hasher.update(&part);
        }
        Ok(ProvenCopy {
            copy,
            digest: Digest(*hasher.finalize().as_bytes()),
            stored_bytes,
        })
    }
}
