//! Compares this history with the position that a vendor has seen, and signs the next position for it.
//!
//! Only the signature of a known metadata node proves a rollback, so a dishonest vendor cannot stop the cluster.
//! An unknown node may have joined in the lost history, so its signature suspends deletion on that vendor alone.
//! A position with an invalid signature is damaged, and is replaced.

use super::member_calls::is_signed;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::witnesses::VendorWitness;
use crate::node::Metad;
use crate::raft::applied_position;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::lineage::{self, RollbackRow};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorRow;
use ullage_model::namespace::grants::GrantsQuery;
use ullage_model::query::Query;
use ullage_protocol::agent::HeartbeatReply;
use ullage_protocol::witness::{SignedPosition, WitnessReport};

/// Heartbeats share one signature for this long.
const SIGNATURE_REUSE: Duration = Duration::from_millis(250);

impl Metad {
    /// Checks and records a vendor's report, and adds the resulting orders to `reply`.
    pub(super) async fn consult_witness(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
        report: &WitnessReport,
        reply: &mut HeartbeatReply,
    ) -> Result<(), Error> {
        let mut disputes = false;
        if let Some(seen) = &report.seen
            && self.is_contradicted_by(leadership, seen).await?
        {
            disputes = !query::issuers(&**self.stale())?.contains(&seen.issuer);
            if !disputes && self.rollback()?.is_none() {
                let index = seen.position.index;
                tracing::error!(vendor = %row.vendor, index, "the metadata was rolled back: it lacks a committed log entry that a vendor has seen; run `ullage admin status`");
                let witness = format!("vendor {}", row.name);
                leadership.witnesses.lock().rollback = Some(RollbackRow { witness, index });
                self.wake();
            }
        }
        let witness = VendorWitness {
            disputes,
            has_position: report.seen.is_some(),
            unknown_copies: report.unknown_copies,
            leftover_bytes: report.leftover_bytes,
        };
        leadership.witnesses.lock().vendors.insert(row.vendor, witness);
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
        let is_trusted = is_witnessed && !is_rolled_back && !disputes;
        if !is_trusted {
            reply.deletions.clear();
        }
        reply.witness.leadership = Some(leadership.id);
        reply.witness.suspends_deletion = !is_trusted || !report.is_present;
        if !reply.witness.suspends_deletion {
            reply.witness.position = self.signed_position(leadership)?;
            if report.unknown_copies > 0 || report.leftover_bytes > 0 {
                reply.witness.released = leadership.witnesses.lock().released.clone();
            }
        }
        Ok(())
    }

    async fn is_contradicted_by(
        &self,
        leadership: &Leadership,
        seen: &SignedPosition,
    ) -> Result<bool, Error> {
        if !self.lacks(seen)? {
            return Ok(false);
        }
        let signed = SignedPosition::signed_bytes(self.cluster(), seen.founded, seen.position);
        if !is_signed(&seen.issuer, &signed, &seen.signature) {
            return Ok(false);
        }
        // A deposed leader also lacks what its successor has committed.
        self.confirmed(leadership).await?;
        self.lacks(seen)
    }

    fn lacks(&self, seen: &SignedPosition) -> Result<bool, Error> {
        let state = self.stale();
        let rows = state.snapshot();
        Ok(seen.founded == query::incarnation(&rows)?.founded
            && lineage::get(&rows)?.lacks(seen.position, applied_position(&rows)?.index))
    }

    fn signed_position(&self, leadership: &Leadership) -> Result<Option<SignedPosition>, Error> {
        if let Some((at, signed)) = &leadership.witnesses.lock().signed
            && at.elapsed() < SIGNATURE_REUSE
        {
            return Ok(Some(signed.clone()));
        }
        let state = self.stale();
        let rows = state.snapshot();
        let Some(position) = lineage::get(&rows)?.position(applied_position(&rows)?.index) else {
            return Ok(None);
        };
        let founded = query::incarnation(&rows)?.founded;
        let signed = self
            .token_signer()
            .sign_position(self.cluster(), founded, position);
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
