//! The deletion receipts and storage receipts that the in-memory vendors sign, either honestly or with an
//! injected fault.

use super::{Agents, CLUSTER, signed};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::ids::{CopyId, Digest, VendorId};
use ullage_model::signature::Signature;
use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};
use ullage_protocol::chunk::{AccessTokenBody, ChunkRejection};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::proof::{ProveReply, ProveRequest, ProvenCopy, STORAGE_CONTEXT, StorageList};

/// How a vendor handles deletion orders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionBehaviour {
    /// Deletes the copies and signs a receipt.
    #[default]
    Honest,
    /// Neither deletes nor signs.
    Offline,
    /// Signs a receipt but keeps the copies.
    SignsWithoutDeleting,
}

/// What a vendor signs when it receives a request for a storage receipt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProofBehaviour {
    /// Signs the digests of the copies that it stores.
    #[default]
    Honest,
    /// Replays its first receipt.
    Replayed,
    /// Signs the wrong nonce.
    OtherNonce,
    /// Signs with the wrong cluster ID.
    OtherCluster,
    /// Signs with the wrong vendor ID.
    OtherVendor,
    /// Signs the correct digests with the wrong key.
    OtherKey,
    /// Signs digests that do not match the stored bytes.
    WrongDigest,
}

impl Agents {
    /// Handles a deletion order according to the vendor's `DeletionBehaviour`, and returns the signature.
    /// Returns `None` if `copies` is empty or the vendor is offline.
    pub(super) fn delete_and_sign(&self, vendor: VendorId, copies: &[CopyId]) -> Option<Signature> {
        self.with(vendor, |agent| {
            if copies.is_empty() || agent.deletion_behaviour == DeletionBehaviour::Offline {
                return None;
            }
            if agent.deletion_behaviour == DeletionBehaviour::Honest {
                agent.copies.retain(|copy, _| !copies.contains(copy));
            }
            let list = DeletedCopies {
                cluster: CLUSTER,
                vendor,
                copies: copies.to_vec(),
            };
            Some(signed(&agent.key, DELETION_CONTEXT, &codec::encode(&list)))
        })
    }

    pub fn set_deletion_behaviour(&self, vendor: VendorId, deletion_behaviour: DeletionBehaviour) {
        self.with(vendor, |agent| agent.deletion_behaviour = deletion_behaviour);
    }

    pub fn set_proof_behaviour(&self, vendor: VendorId, proof_behaviour: ProofBehaviour) {
        self.with(vendor, |agent| agent.proof_behaviour = proof_behaviour);
    }

    pub(super) fn sign_storage_receipt(
        &self,
        vendor: VendorId,
        request: &ProveRequest,
    ) -> Result<ProveReply, ChunkRejection> {
        let grant: AccessTokenBody = codec::decode(&request.access_token.body).unwrap();
        assert_eq!((grant.vendor, grant.session), (vendor, request.session));
        self.with(vendor, |agent| {
            if agent.down {
                return Err(ChunkRejection::Link("down".to_owned()));
            }
            if let (ProofBehaviour::Replayed, Some(first)) = (agent.proof_behaviour, &agent.first_proof) {
                return Ok(first.clone());
            }
            let mut list = StorageList {
                cluster: CLUSTER,
                vendor,
                nonce: request.nonce,
                time: WallTime(1_800_000_000_000),
                copies: Vec::new(),
            };
            let mut missing = Vec::new();
            for copy in &request.copies {
                match agent.copies.get(copy) {
                    Some(bytes) => list.copies.push(ProvenCopy {
                        copy: *copy,
                        digest: Digest::of(bytes),
                        stored_bytes: bytes.len() as u64,
                    }),
                    None => missing.push((*copy, ChunkRejection::NotFound(*copy))),
                }
            }
            let mut key = &agent.key;
            let forger = SigningKey::from_seed(&[99; 32]);
            match agent.proof_behaviour {
                ProofBehaviour::Honest | ProofBehaviour::Replayed => {}
                ProofBehaviour::OtherNonce => list.nonce[0] ^= 1,
                ProofBehaviour::OtherCluster => list.cluster.0 ^= 1,
                ProofBehaviour::OtherVendor => list.vendor.0 ^= 1,
                ProofBehaviour::OtherKey => key = &forger,
                ProofBehaviour::WrongDigest => list.copies.iter_mut().for_each(|copy| copy.digest.0[0] ^= 1),
            }
            let body = codec::encode(&list);
            let reply = ProveReply {
                signature: signed(key, STORAGE_CONTEXT, &body),
                body,
                missing,
            };
            agent.first_proof.get_or_insert_with(|| reply.clone());
            Ok(reply)
        })
    }
}
