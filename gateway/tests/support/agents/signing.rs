//! What vendors in memory sign on demand: that copies are erased, and that they hold them; or what they say instead.

use super::{Agents, CLUSTER, signed};
use ed25519_dalek::SigningKey;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec;
use ullage_model::ids::{CopyId, Digest, VendorId};
use ullage_model::signature::Signature;
use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};
use ullage_protocol::chunk::{AccessTokenBody, ChunkRejection};
use ullage_protocol::proof::{ProveReply, ProveRequest, ProvenCopy, STORAGE_CONTEXT, StorageList};

/// What a vendor does with copies that it is to erase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Erasing {
    /// It erases them, and signs.
    #[default]
    Honest,
    /// It is away, and does neither.
    Away,
    /// It signs, and has them still.
    Lies,
}

/// What a vendor signs when it is asked for a storage receipt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Proving {
    /// What it has read.
    #[default]
    Honest,
    /// What it signed the first time that it was asked.
    Replayed,
    /// The number of another proof.
    OtherNonce,
    /// That it is the vendor of another cluster.
    OtherCluster,
    /// That it is another vendor.
    OtherVendor,
    /// What it has read, with a key that is not its own.
    OtherKey,
    /// Digests of bytes that were never stored.
    WrongDigest,
}

impl Agents {
    /// Has `vendor` erase copies as it does that, and sign; nothing if there are none, or it is away.
    pub(super) fn erase_and_sign(&self, vendor: VendorId, copies: &[CopyId]) -> Option<Signature> {
        self.with(vendor, |agent| {
            if copies.is_empty() || agent.erasing == Erasing::Away {
                return None;
            }
            if agent.erasing == Erasing::Honest {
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

    pub fn set_erasing(&self, vendor: VendorId, erasing: Erasing) {
        self.with(vendor, |agent| agent.erasing = erasing);
    }

    pub fn set_proving(&self, vendor: VendorId, proving: Proving) {
        self.with(vendor, |agent| agent.proving = proving);
    }

    pub(super) fn prove_now(
        &self,
        vendor: VendorId,
        request: &ProveRequest,
    ) -> Result<ProveReply, ChunkRejection> {
        let grant: AccessTokenBody = codec::decode(&request.grant.body).unwrap();
        assert_eq!((grant.vendor, grant.session), (vendor, request.session));
        self.with(vendor, |agent| {
            if agent.down {
                return Err(ChunkRejection::Link("down".to_owned()));
            }
            if let (Proving::Replayed, Some(first)) = (agent.proving, &agent.proved) {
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
            let forger = SigningKey::from_bytes(&[99; 32]);
            match agent.proving {
                Proving::Honest | Proving::Replayed => {}
                Proving::OtherNonce => list.nonce[0] ^= 1,
                Proving::OtherCluster => list.cluster.0 ^= 1,
                Proving::OtherVendor => list.vendor.0 ^= 1,
                Proving::OtherKey => key = &forger,
                Proving::WrongDigest => list.copies.iter_mut().for_each(|copy| copy.digest.0[0] ^= 1),
            }
            let body = codec::encode(&list);
            let reply = ProveReply {
                signature: signed(key, STORAGE_CONTEXT, &body),
                body,
                missing,
            };
            agent.proved.get_or_insert_with(|| reply.clone());
            Ok(reply)
        })
    }
}
