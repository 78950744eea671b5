//! Storage proofs: vendors are asked to read their copies of an object, all bytes of them, and to sign for them. Nothing is
//! kept for that when objects are stored.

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

/// What a vendor signed, and the copies for which it did not.
#[derive(Debug, Default)]
pub struct Signed {
    /// The bytes that a signature covers, and the signature.
    pub receipts: Vec<(Vec<u8>, Signature)>,
    /// Copies that are missing in them, or for which it signed with another digest, and why.
    pub missing: Vec<(CopyId, String)>,
}

impl Store {
    /// Has each vendor read its copies, which should be as given, and sign for them together with `nonce`. What turns out
    /// damaged or lost is reported, as after a read.
    ///
    /// # Errors
    /// When the gateway has no session. That a vendor does not answer is in the result.
    pub async fn prove(
        &self,
        cluster: ClusterId,
        nonce: [u8; 32],
        copies: BTreeMap<VendorId, Vec<ProvenCopy>>,
    ) -> Result<Vec<(VendorId, Signed)>, Error> {
        let session = self.engine.keeper.live_session().await?;
        let view = session.view();
        let asked = copies.into_iter().map(|(vendor, copies)| {
            let (session, info) = (&session, view.vendors.get(&vendor));
            async move {
                let mut signed = Signed::default();
                for copies in copies.chunks(COPIES_PER_PROOF_REQUEST) {
                    let Some(info) = info else {
                        let why = || "it is no vendor of this cluster any more".to_owned();
                        signed.missing.extend(copies.iter().map(|it| (it.copy, why())));
                        continue;
                    };
                    self.ask(session, info, (cluster, nonce), copies, &mut signed)
                        .await;
                }
                (vendor, signed)
            }
        });
        Ok(join_all(asked).await)
    }

    async fn ask(
        &self,
        session: &Session,
        info: &VendorInfo,
        (cluster, nonce): (ClusterId, [u8; 32]),
        copies: &[ProvenCopy],
        signed: &mut Signed,
    ) {
        let vendor = info.row.vendor;
        let request = ProveRequest {
            session: session.id,
            grant: info.read_grant.clone(),
            nonce,
            copies: copies.iter().map(|it| it.copy).collect(),
        };
        let answer = self.engine.context.agents.prove(vendor, request).await;
        let reply = match answer {
            Ok(reply) => reply,
            Err(refusal) => {
                let why = refusal.to_string();
                signed
                    .missing
                    .extend(copies.iter().map(|it| (it.copy, why.clone())));
                return;
            }
        };
        let covered = [STORAGE_CONTEXT, &reply.body].concat();
        let list = codec::decode::<StorageList>(&reply.body).ok().filter(|list| {
            is_signed(&info.row.public_key, &covered, &reply.signature.0)
                && (list.cluster, list.vendor, list.nonce) == (cluster, vendor, nonce)
        });
        let Some(list) = list else {
            tracing::error!(%vendor, name = info.row.name, "a vendor's storage receipt is not what it was asked to sign");
            let why = || "its receipt is not what it was asked to sign".to_owned();
            signed.missing.extend(copies.iter().map(|it| (it.copy, why())));
            return;
        };
        for wanted in copies.iter().filter(|wanted| !list.copies.contains(wanted)) {
            let refusal = reply.missing.iter().find(|(copy, _)| *copy == wanted.copy);
            let (why, lost) = match refusal.map(|(_, refusal)| refusal) {
                Some(refusal @ ChunkRejection::NotFound(_)) => (refusal.to_string(), Some(true)),
                Some(refusal @ ChunkRejection::CopyDamaged(_)) => (refusal.to_string(), Some(false)),
                Some(refusal) => (refusal.to_string(), None),
                None => ("it has other bytes than were stored".to_owned(), Some(false)),
            };
            if let Some(lost) = lost {
                session.report_damaged(
                    vendor,
                    DamagedCopy {
                        copy: wanted.copy,
                        lost,
                    },
                );
            }
            signed.missing.push((wanted.copy, why));
        }
        signed.receipts.push((covered, reply.signature));
    }

    /// The data key of an extent's blob.
    ///
    /// # Errors
    /// When this gateway does not have the key that it is wrapped with.
    pub fn data_key(&self, extent: &Extent, object: Option<&ObjectKey>) -> Result<(BlobId, [u8; 32]), Error> {
        let key = self
            .engine
            .context
            .kek
            .unwrap_data_key(extent.blob, &extent.key, object)?;
        Ok((extent.blob, *key))
    }
}
