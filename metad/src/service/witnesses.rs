//! Compares this history with the position that a vendor has seen, and signs the next position for it.
//!
//! Only a signed position proves a rollback, so a dishonest vendor cannot stop the cluster. The key is derived from the
//! cluster secret, which a rollback leaves unchanged, so a node can verify the signature of a leader that it has never
//! known. An unknown key may belong to another secret of a rotation, so it only suspends deletion on that vendor. A
//! position with an invalid signature is damaged, and is replaced.
//!
//! [`crate::history`] decides whether a contradiction stops the store. A vendor whose stamp is outvoted gets no orders, and neither does
//! a node's disk with any contradiction, so that they stay as the other history has left them.

use crate::error::Error;
use crate::history::{Relation, Stamp};
use crate::leader::leadership::Leadership;
use crate::leader::witnesses::{Dispute, VendorWitness};
use crate::node::Metad;
use crate::recovery::restore::applied_position;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::lineage;
use ullage_model::fat::query;
use ullage_model::ids::VendorId;
use ullage_model::namespace::grants::GrantsQuery;
use ullage_model::query::Query;
use ullage_protocol::agent::HeartbeatReply;
use ullage_protocol::ed25519::{SigningKey, verify_strict};
use ullage_protocol::metad::MetadError;
use ullage_protocol::witness::{SignedPosition, WitnessReport};

/// Heartbeats share one signature for this long.
const SIGNATURE_REUSE: Duration = Duration::from_millis(250);

/// A vendor's stamp, and what it is to this history.
struct Compared {
    stamp: Stamp,
    relation: Relation,
    /// It is a contradiction that the vendor cannot have invented.
    is_proven: bool,
}

impl Metad {
    /// Records the rollback that a report proves, and returns what it claims without proof. The vendor may be unknown,
    /// because it joined in the lost history.
    ///
    /// # Errors
    /// Fails if the vendor belongs to another cluster, where its ID means a different vendor, or must stay untouched.
    pub(super) async fn check_witness(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        report: &WitnessReport,
    ) -> Result<Option<Dispute>, MetadError> {
        let lost_leases = report.knows_lost_leases.then_some(Dispute::LostLeases);
        let record = |stamp| leadership.witnesses.lock().stamps.insert(vendor, stamp) != Some(stamp);
        let Some(Compared {
            stamp,
            relation,
            is_proven,
        }) = self.compare_stamp(leadership, vendor, report).await?
        else {
            record(None);
            return Ok(lost_leases);
        };
        if !relation.is_contradiction() {
            record(Some(stamp));
            return Ok(lost_leases);
        }
        let is_other_cluster = is_proven && stamp.incarnation.cluster != self.cluster();
        let is_new = match is_other_cluster {
            true => leadership
                .witnesses
                .lock()
                .of_other_clusters
                .insert(vendor, stamp)
                .is_none(),
            false => record(is_proven.then_some(stamp)),
        };
        if is_new && is_other_cluster {
            tracing::warn!(
                %vendor, cluster = %stamp.incarnation.cluster,
                "a vendor of another store with the same secret has connected. To get that store back, start with an empty --data and \
                 --restore-from off-site or vendors"
            );
        }
        if is_new && is_proven {
            self.evaluate_vendors(leadership)?;
        }
        if is_other_cluster {
            return Err(MetadError::Unavailable(format!(
                "this vendor belongs to cluster {}, but the metadata nodes have founded cluster {}; check their \
                 data directories, or restore a backup",
                stamp.incarnation.cluster,
                self.cluster()
            )));
        }
        let dispute = match relation {
            _ if !is_proven => Dispute::UnknownSigner,
            Relation::Foreign => Dispute::LaterIncarnation,
            _ => Dispute::Fork,
        };
        leadership.witnesses.lock().dispute(vendor, Some(dispute));
        let row = query::vendor(&**self.stale(), vendor)?;
        let is_disk = row.is_some_and(|row| row.characteristics.disk().is_some());
        if is_disk || (is_proven && self.rollback()?.is_none()) {
            return Err(MetadError::Unavailable(
                "this vendor has seen writes that the metadata lacks, so this metadata is stale, or the vendor has followed a copy of \
                 the store; run `ullage admin status`".to_owned(),
            ));
        }
        Ok(Some(dispute))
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
            is_unsaved: report.is_unsaved,
            unknown_copies: report.unknown_copies,
            leftover_bytes: report.leftover_bytes,
        };
        let mut witnesses = leadership.witnesses.lock();
        witnesses.vendors.insert(vendor, witness);
        witnesses.dispute(vendor, dispute);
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
        reply.witness.suspends_deletion = !is_trusted;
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
            keys.extend(cas.map(|ca| SigningKey::from_seed(ca.history_key())));
        }
        keys.push(self.token_signer().key().clone());
        keys
    }

    /// Returns `None` if the vendor has no intact stamp.
    async fn compare_stamp(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        report: &WitnessReport,
    ) -> Result<Option<Compared>, Error> {
        // A mirror on one of this node's disks is stamped sooner than the device. The node has read that stamp itself.
        if let Some(stamp) = self.config().surroundings.replica.mirror_stamp(vendor) {
            let relation = self.history()?.ok_or(Error::LeaderNotReady)?.relation(&stamp);
            if matches!(relation, Relation::Ahead | Relation::Forked) {
                return Ok(Some(Compared {
                    stamp,
                    relation,
                    is_proven: true,
                }));
            }
        }
        let Some(seen) = &report.seen else { return Ok(None) };
        let is_issuer = |key: &SigningKey| key.public_key() == seen.issuer;
        Ok(self
            .verified_relation(leadership, seen)
            .await?
            .map(|relation| Compared {
                stamp: seen.into(),
                relation,
                is_proven: relation.is_contradiction() && self.history_keys().iter().any(is_issuer),
            }))
    }

    /// Returns `None` if `seen` contradicts this history only because it is damaged.
    async fn verified_relation(
        &self,
        leadership: &Leadership,
        seen: &SignedPosition,
    ) -> Result<Option<Relation>, Error> {
        let relation = self.relation(seen)?;
        if !relation.is_contradiction() {
            return Ok(Some(relation));
        }
        let signed = SignedPosition::signed_bytes(seen.cluster, seen.founded, seen.position);
        if !verify_strict(&seen.issuer, &signed, &seen.signature) {
            return Ok(None);
        }
        // A deposed leader also lacks what its successor has committed.
        self.confirmed(leadership).await?;
        self.relation(seen).map(Some)
    }

    pub(super) fn relation(&self, seen: &SignedPosition) -> Result<Relation, Error> {
        Ok(self
            .history()?
            .ok_or(Error::LeaderNotReady)?
            .relation(&seen.into()))
    }

    fn signed_position(&self, leadership: &Leadership) -> Result<Option<SignedPosition>, Error> {
        // No vendor should wake its disks for the ticks of the clock.
        if let Some((at, signed)) = &leadership.witnesses.lock().signed
            && (at.elapsed() < SIGNATURE_REUSE || signed.position.index >= self.proposer.last_change())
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
            issuer: key.public_key(),
            signature,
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
            | Query::WholeUpload { .. }
            | Query::Uploads(_)
            | Query::Parts { .. }
    )
}
