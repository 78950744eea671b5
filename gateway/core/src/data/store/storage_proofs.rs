//! Storage proofs: each vendor reads its copies of an object in full and signs a receipt for them. This needs
//! no extra data to be stored with objects.

use super::Store;
use crate::cluster::session::Session;
use crate::error::Error;
use crate::kek::ObjectKey;
use ullage_protocol::proof_document::is_signed;

use futures::future::join_all;
use std::collections::BTreeMap;
use ullage_model::codec;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::ids::{BlobId, ClusterId, CopyId, VendorId};
use ullage_model::namespace::rows::Extent;
use ullage_model::signature::Signature;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::metad::VendorInfo;
use ullage_protocol::proof::{
    COPIES_PER_PROOF_REQUEST, ProveRequest, ProvenCopy, STORAGE_CONTEXT, StorageList,
};

/// A vendor's signed receipts, and the copies that it did not prove.
#[derive(Debug, Default)]
pub struct VendorProof {
    /// The signed bytes and the signature of each receipt.
    pub receipts: Vec<(Vec<u8>, Signature)>,
    /// The copies that the receipts omit or list with the wrong digest, each with the reason.
    pub missing: Vec<(CopyId, String)>,
}

impl Store {
    /// Requests that each vendor read its copies and sign them together with `nonce`. `copies` gives the
    /// expected contents. Copies that turn out to be damaged or lost are reported, as they are after a read.
    ///
    /// # Errors
    /// Fails if the gateway has no session. A vendor that does not respond is reported in the result instead.
    pub async fn prove(
        &self,
        cluster: ClusterId,
        nonce: [u8; 32],
        copies: BTreeMap<VendorId, Vec<ProvenCopy>>,
    ) -> Result<Vec<(VendorId, VendorProof)>, Error> {
        let session = self.engine.keeper.live_session().await?;
        session
            .use_vendors(&copies.keys().copied().collect::<Vec<_>>())
            .await?;
        let view = session.view();
        let proofs = copies.into_iter().map(|(vendor, copies)| {
            let (session, info) = (&session, view.vendors.get(&vendor));
            async move {
                let mut signed = VendorProof::default();
                for copies in copies.chunks(COPIES_PER_PROOF_REQUEST) {
                    let Some(info) = info else {
                        let reason = || "the vendor is no longer a member of this cluster".to_owned();
                        signed.missing.extend(copies.iter().map(|it| (it.copy, reason())));
                        continue;
                    };
                    self.request_proof(session, info, (cluster, nonce), copies, &mut signed)
                        .await;
                }
                (vendor, signed)
            }
        });
        Ok(join_all(proofs).await)
    }

    async fn request_proof(
        &self,
        session: &Session,
        info: &VendorInfo,
        (cluster, nonce): (ClusterId, [u8; 32]),
        copies: &[ProvenCopy],
        signed: &mut VendorProof,
    ) {
        let vendor = info.row.vendor;
        let request = ProveRequest {
            session: session.id,
            access_token: info.read_token.clone(),
            nonce,
            copies: copies.iter().map(|it| it.copy).collect(),
        };
        let response = self.engine.context.agents.prove(vendor, request).await;
        let reply = match response {
            Ok(reply) => reply,
            Err(refusal) => {
                let reason = refusal.to_string();
                signed
                    .missing
                    .extend(copies.iter().map(|it| (it.copy, reason.clone())));
                return;
            }
        };
        let covered = [STORAGE_CONTEXT, &reply.body].concat();
        let list = codec::decode::<StorageList>(&reply.body).ok().filter(|list| {
            is_signed(&info.row.public_key, &covered, &reply.signature.0)
                && (list.cluster, list.vendor, list.nonce) == (cluster, vendor, nonce)
        });
        let Some(list) = list else {
            tracing::error!(%vendor, name = info.row.name, "vendor's storage receipt is invalid or does not match the request");
            let reason = || "the vendor's receipt is invalid or does not match the request".to_owned();
            signed.missing.extend(copies.iter().map(|it| (it.copy, reason())));
            return;
        };
        for expected in copies.iter().filter(|expected| !list.copies.contains(expected)) {
            let refusal = reply.missing.iter().find(|(copy, _)| *copy == expected.copy);
            let (reason, lost) = match refusal.map(|(_, refusal)| refusal) {
                Some(refusal @ ChunkRejection::NotFound(_)) => (refusal.to_string(), Some(true)),
                Some(refusal @ ChunkRejection::CopyDamaged(_)) => (refusal.to_string(), Some(false)),
                Some(refusal) => (refusal.to_string(), None),
                None => (
                    "the vendor's copy differs from the data that was stored".to_owned(),
                    Some(false),
                ),
            };
            if let Some(lost) = lost {
                session.report_damaged(
                    vendor,
                    DamagedCopy {
                        copy: expected.copy,
                        lost,
                    },
                );
            }
            signed.missing.push((expected.copy, reason));
        }
        signed.receipts.push((covered, reply.signature));
    }

    /// Returns the data key of an extent's blob.
    ///
    /// # Errors
    /// Fails if this gateway does not have the key that wraps it.
    pub fn data_key(&self, extent: &Extent, object: Option<&ObjectKey>) -> Result<(BlobId, [u8; 32]), Error> {
        let key = self
            .engine
            .context
            .kek
            .unwrap_data_key(extent.blob, &extent.key, object)?;
        Ok((extent.blob, *key))
    }
}
