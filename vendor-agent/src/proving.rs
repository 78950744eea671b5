//! Storage receipts on demand: copies are read, all of their bytes, and what was read is signed.

use crate::agent::Agent;
use crate::receipts::sign;
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::time::Instant;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::ids::{CopyId, Digest};
use ullage_model::wire::chunk::{ChunkRefusal, GrantAction};
use ullage_model::wire::proof::{
    PROVED_AT_ONCE, ProveReply, ProveRequest, ReadCopy, STORAGE_CONTEXT, StorageList,
};

impl Agent {
    /// Reads copies and signs for those that are whole, one request after the other, after clients' work.
    ///
    /// # Errors
    /// When the grant is not good, or too many copies are asked for. What is wrong with a copy is in the answer.
    pub async fn prove(self: &Arc<Self>, request: ProveRequest) -> Result<ProveReply, ChunkRefusal> {
        if self.is_ready() {
            self.grants
                .wait_for_issuer(&request.grant.issuer, &self.report)
                .await;
        }
        let context = self.grant_context(request.session)?;
        if self.grants.check(&request.grant, &context)?.action != GrantAction::Read {
            return Err(ChunkRefusal::Grant("it allows no reading".to_owned()));
        }
        if request.copies.len() > PROVED_AT_ONCE {
            let words = format!(
                "{} copies, at most {PROVED_AT_ONCE} are read",
                request.copies.len()
            );
            return Err(ChunkRefusal::Header(words));
        }
        let _turn = self.proving.lock().await;
        let (mut copies, mut missing) = (Vec::new(), Vec::new());
        for copy in request.copies {
            let begun = Instant::now();
            match self.digest_of(copy).await {
                Ok(read) => copies.push(read),
                Err(refusal) => missing.push((copy, refusal)),
            }
            self.rest_for_clients(begun).await;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let body = codec::encode(&StorageList {
            cluster: context.cluster,
            vendor: context.vendor,
            nonce: request.nonce,
            time: WallTime(u64::try_from(now.as_millis()).unwrap_or(u64::MAX)),
            copies,
        });
        let signature = sign(&self.key, STORAGE_CONTEXT, &body);
        Ok(ProveReply {
            body,
            signature,
            missing,
        })
    }

    async fn digest_of(self: &Arc<Self>, copy: CopyId) -> Result<ReadCopy, ChunkRefusal> {
        let mut bytes = self.read_own(copy).await?;
        let (mut hasher, mut stored_bytes) = (blake3::Hasher::new(), 0);
        while let Some(part) = bytes.next().await {
            let part = part?;
            stored_bytes += part.len() as u64;
            hasher.update(&part);
        }
        Ok(ReadCopy {
            copy,
            digest: Digest(*hasher.finalize().as_bytes()),
            stored_bytes,
        })
    }
}
