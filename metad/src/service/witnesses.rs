//! Compares this history with the position that a vendor has seen, and signs the next position for it.
//!
//! Only a signed position proves a rollback, so a dishonest vendor cannot stop the cluster. The key is derived from the
//! cluster secret, which a rollback leaves unchanged, so a node can verify the signature of a leader that it has never
//! known. An unknown key may belong to another secret of a rotation, so it only suspends deletion on that vendor. A
//! position with an invalid signature is damaged, and is replaced.
//!
//! A position from a later incarnation or from another cluster may also come from a restore drill or a reused secret.
//! It therefore counts only if such vendors outnumber those that remain.

use super::member_calls::is_signed;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::witnesses::{Dispute, VendorWitness};
use crate::node::Metad;
use crate::raft::applied_position;
use ed25519_dalek::{Signer as _, SigningKey};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::lineage::{self, RollbackRow};
use ullage_model::fat::query;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::namespace::grants::GrantsQuery;
use ullage_model::query::Query;
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::agent::HeartbeatReply;
use ullage_protocol::metad::MetadError;
use ullage_protocol::witness::{SignedPosition, WitnessReport};

/// Heartbeats share one signature for this long.
const SIGNATURE_REUSE: Duration = Duration::from_millis(250);

impl Metad {
    /// Records the rollback that a report proves, and returns what it claims without proof. The vendor may be unknown,
    /// because it joined in the lost history.
    ///
    /// # Errors
    /// Fails if the vendor belongs to another cluster, where its ID means a different vendor.
    pub(super) async fn check_witness(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        report: &WitnessReport,
    ) -> Result<Option<Dispute>, MetadError> {
        if let Some(seen) = &report.seen
            && self.is_contradicted_by(leadership, seen).await?
        {
            let is_issuer = |key: &SigningKey| key.verifying_key().to_bytes() == seen.issuer.0;
            if !self.history_keys().iter().any(is_issuer) {
                return Ok(Some(Dispute::UnknownSigner));
            }
            self.record_contradiction(leadership, vendor, seen)?;
            if seen.cluster != self.cluster() {
                return Err(MetadError::Unavailable(format!(
                    "this vendor belongs to cluster {}, but the metadata nodes have founded cluster {}; check their \
                     data directories, or restore a backup",
                    seen.cluster,
                    self.cluster()
                )));
            }
        }
        Ok(report.knows_lost_leases.then_some(Dispute::LostLeases))
    }

    /// Records a vendor's report, and adds the resulting orders to `reply`.
    pub(super) fn order_witness(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        report: &WitnessReport,
        dispute: Option<Dispute>,
        reply: &mut HeartbeatReply,
    ) -> Result<(), Error> {
        let witness = VendorWitness {
            confirms: report.seen.is_some() && dispute.is_none(),
            is_unsaved: report.is_unsaved,
            unknown_copies: report.unknown_copies,
            leftover_bytes: report.leftover_bytes,
        };
        let mut witnesses = leadership.witnesses.lock();
        witnesses.vendors.insert(vendor, witness);
        let earlier = match dispute {
            Some(dispute) => witnesses.disputing.insert(vendor, dispute),
            None => witnesses.disputing.remove(&vendor),
        };
        if dispute.is_some() && dispute != earlier {
            // The operator did not have this evidence when ordering the deletion.
            witnesses.released = ClosedLeases::default();
        }
        let is_admitted =
            |vendor: &VendorId| !matches!(self.admitted_vendor(*vendor), Err(MetadError::Refused(_)));
        reply.witness.keeps_leftovers = witnesses.disputing.keys().any(is_admitted);
        drop(witnesses);
        let is_witnessed = self.is_witnessed();
        if !is_witnessed {
            self.wake();
        }
        let is_rolled_back = self.rollback()?.is_some();
        if is_rolled_back {
            // These orders name leases whose IDs the lost history has used differently.
            reply.close.clear();
            reply.send.clear();
            reply.rebuild.clear();
        }
        let is_trusted = is_witnessed && !is_rolled_back && dispute != Some(Dispute::UnknownSigner);
        if !is_trusted {
            reply.deletions.clear();
        }
        reply.witness.leadership = Some(leadership.id);
        reply.witness.suspends_deletion = !is_trusted || !report.is_present;
        if !reply.witness.suspends_deletion {
            reply.witness.position = self.signed_position(leadership)?;
            if report.unknown_copies > 0 || report.leftover_bytes > 0 || report.knows_lost_leases {
                reply.witness.released = leadership.witnesses.lock().released.clone();
            }
        }
        // Either side may be the clone. The vendor still gets its position, with which it exposes the other side.
        if self.group.is_cloned() {
            reply.deletions.clear();
            reply.witness.suspends_deletion = true;
        }
        Ok(())
    }

    fn record_contradiction(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        seen: &SignedPosition,
    ) -> Result<(), Error> {
        if self.rollback()?.is_some() {
            return Ok(());
        }
        let state = self.stale();
        let cluster = self.cluster();
        let replaced_cluster = (seen.cluster != cluster).then_some(seen.cluster);
        let row = query::vendor(&**state, vendor)?.filter(|_| replaced_cluster.is_none());
        if row.as_ref().is_some_and(|row| row.state == VendorState::Revoked) {
            return Ok(());
        }
        let mut witnesses = leadership.witnesses.lock();
        if replaced_cluster.is_some() || seen.founded != query::incarnation(&**state)?.founded {
            if row.is_some() {
                witnesses.disputing.insert(vendor, Dispute::LaterIncarnation);
            }
            let elsewhere = &mut witnesses.elsewhere;
            if !elsewhere.insert((seen.cluster, vendor)) {
                return Ok(());
            }
            let mut remaining = query::vendor_rows(&**state)?;
            remaining.retain(|row| {
                row.state != VendorState::Revoked && !elsewhere.contains(&(cluster, row.vendor))
            });
            // A vendor counts once, however many clusters it presents.
            let moved: BTreeSet<VendorId> = elsewhere.iter().map(|(_, vendor)| *vendor).collect();
            if moved.len() <= remaining.len() {
                return Ok(());
            }
        }
        let index = seen.position.index;
        tracing::error!(%vendor, index, "the metadata was rolled back: it lacks a committed log entry that a vendor has seen; run `ullage admin status`");
        witnesses.rollback = Some(RollbackRow {
            witness: row.map_or_else(
                || "a vendor that it does not list".to_owned(),
                |row| format!("vendor {}", row.name),
            ),
            index,
            replaced_cluster,
        });
        self.wake();
        Ok(())
    }

    /// Returns the keys of the cluster secrets, the current one first, and then this node's own. A standalone store has
    /// only that one.
    fn history_keys(&self) -> Vec<SigningKey> {
        let mut keys = Vec::new();
        if let Some(issuing) = self.issuing() {
            let cas = issuing
                .ca
                .active()
                .into_iter()
                .filter_map(|ca| issuing.ca.get(ca));
            keys.extend(cas.map(|ca| SigningKey::from_bytes(ca.history_key())));
        }
        keys.push(self.token_signer().key().clone());
        keys
    }

    async fn is_contradicted_by(
        &self,
        leadership: &Leadership,
        seen: &SignedPosition,
    ) -> Result<bool, Error> {
        if !self.lacks(seen)? {
            return Ok(false);
        }
        let signed = SignedPosition::signed_bytes(seen.cluster, seen.founded, seen.position);
        if !is_signed(&seen.issuer, &signed, &seen.signature) {
            return Ok(false);
        }
        // A deposed leader also lacks what its successor has committed.
        self.confirmed(leadership).await?;
        self.lacks(seen)
    }

    pub(super) fn lacks(&self, seen: &SignedPosition) -> Result<bool, Error> {
        let state = self.stale();
        let rows = state.snapshot();
        let founded = query::incarnation(&rows)?.founded;
        if seen.cluster != self.cluster() || seen.founded > founded {
            return Ok(true);
        }
        Ok(seen.founded == founded
            && lineage::get(&rows)?.lacks(seen.position, applied_position(&rows)?.index))
    }

    fn signed_position(&self, leadership: &Leadership) -> Result<Option<SignedPosition>, Error> {
        // An idle log grows only by checkpoints, for which no vendor should wake its disks.
        let idle_since = self.activity().idle_since();
        if let Some((at, signed)) = &leadership.witnesses.lock().signed
            && (at.elapsed() < SIGNATURE_REUSE || idle_since.is_some_and(|since| *at >= since))
        {
            return Ok(Some(signed.clone()));
        }
        let state = self.stale();
        let rows = state.snapshot();
        let Some(position) = lineage::get(&rows)?.position(applied_position(&rows)?.index) else {
            return Ok(None);
        };
        let founded = query::incarnation(&rows)?.founded;
        let cluster = self.cluster();
        let key = self.history_keys().swap_remove(0);
        let signature = key.sign(&SignedPosition::signed_bytes(cluster, founded, position));
        let signed = SignedPosition {
            cluster,
            founded,
            position,
            issuer: PublicKey(key.verifying_key().to_bytes()),
            signature: Signature(signature.to_vec().into()),
        };
        leadership.witnesses.lock().signed = Some((Instant::now(), signed.clone()));
        Ok(Some(signed))
    }
}

/// Whether `query` is rejected after a rollback. The operator needs the others to inspect the cluster.
pub(super) fn reads_objects(query: &Query) -> bool {
    matches!(
        query,
        Query::Bucket(_)
            | Query::Buckets { .. }
            | Query::Grants(GrantsQuery::Buckets { .. })
            | Query::BucketDocument { .. }
            | Query::Object { .. }
            | Query::ObjectParts { .. }
            | Query::Locate { .. }
            | Query::List(_)
            | Query::Versions(_)
            | Query::Upload { .. }
            | Query::WholeUpload { .. }
            | Query::Uploads(_)
            | Query::Parts { .. }
    )
}
