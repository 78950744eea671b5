//! Tracks open audits and verifies the vendors' proofs.
//!
//! Each vendor has at most one open audit. Its order is repeated in every heartbeat response until the vendor
//! responds or the audit ends. A proof passes if it reproduces the copy's digest in the FAT. Responses with
//! another nonce are ignored, so a repeated response does not count twice.
//!
//! The `audits` background task chooses the copies, and commits the outcomes that are queued here. None of
//! this state is replicated, so open audits are forgotten when the leader changes.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::AuditOutcome;
use ullage_model::ids::{CopyId, Digest, VendorId};
use ullage_protocol::audit::{AuditOrder, AuditReadError, AuditResponse};

/// An audit to which the vendor has not responded yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenAudit {
    pub(crate) order: AuditOrder,
    /// The BLAKE3 digest of the stored bytes of the chunk or shard, as recorded in the FAT.
    pub(crate) digest: Digest,
    /// When the audit started, by the leader's clock.
    pub(crate) since: MonotonicTime,
    /// Another vendor caused it, so only a wrong proof counts. Otherwise false accusations could multiply the
    /// penalties of a slow vendor, or shorten the probation of an accomplice.
    pub(crate) is_requested: bool,
}

impl OpenAudit {
    /// Returns `None` if the outcome does not count.
    fn finish(&self, vendor: VendorId, outcome: AuditOutcome) -> Option<FinishedAudit> {
        (!self.is_requested || outcome == AuditOutcome::Wrong).then_some(FinishedAudit {
            vendor,
            copy: self.order.copy,
            outcome,
        })
    }
}

/// An audit that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FinishedAudit {
    pub(crate) vendor: VendorId,
    pub(crate) copy: CopyId,
    pub(crate) outcome: AuditOutcome,
}

#[derive(Debug, Default)]
struct Inner {
    /// The open audit of each vendor, or `None` for a vendor that has reported to this leader and has no open one.
    vendors: BTreeMap<VendorId, Option<OpenAudit>>,
    /// The outcomes to commit, oldest first. There is at most one per vendor and response.
    finished: VecDeque<FinishedAudit>,
    /// For each vendor, a copy that another vendor claims to be wrong.
    requested: BTreeMap<VendorId, CopyId>,
}

/// The audits of one leadership.
#[derive(Debug, Default)]
pub(crate) struct Audits(Mutex<Inner>);

impl Audits {
    /// Starts an audit, replacing any open audit of `vendor`.
    pub(crate) fn begin(&self, vendor: VendorId, audit: OpenAudit) {
        self.0.lock().vendors.insert(vendor, Some(audit));
    }

    /// Requests an audit of `copy` ahead of the schedule, unless one is already requested for `vendor`.
    pub(crate) fn request(&self, vendor: VendorId, copy: CopyId) {
        self.0.lock().requested.entry(vendor).or_insert(copy);
    }

    /// Removes and returns the copy of `vendor` whose audit was requested.
    pub(crate) fn take_request(&self, vendor: VendorId) -> Option<CopyId> {
        self.0.lock().requested.remove(&vendor)
    }

    /// Whether `vendor` has reported to this leader.
    pub(crate) fn has_reported(&self, vendor: VendorId) -> bool {
        self.0.lock().vendors.contains_key(&vendor)
    }

    /// Returns the open audit of `vendor`.
    pub(crate) fn open(&self, vendor: VendorId) -> Option<OpenAudit> {
        self.0.lock().vendors.get(&vendor).copied().flatten()
    }

    /// Returns the orders to include in each heartbeat response to `vendor`.
    pub(crate) fn orders(&self, vendor: VendorId) -> Vec<AuditOrder> {
        self.open(vendor).map(|open| open.order).into_iter().collect()
    }

    /// Processes a vendor's audit responses. Returns true if an audit ended.
    pub(crate) fn record_responses(&self, vendor: VendorId, responses: Vec<AuditResponse>) -> bool {
        let mut any_ended = false;
        self.0.lock().vendors.entry(vendor).or_insert(None);
        for response in responses {
            let open = self
                .open(vendor)
                .filter(|open| open.order.nonce == response.nonce);
            let Some(open) = open else { continue };
            let outcome = evaluate(&open, &response);
            if outcome == AuditOutcome::Wrong {
                let reason = response.result.err().map_or_else(
                    || "the proof does not match the chunk's digest".to_owned(),
                    |reason| reason.to_string(),
                );
                tracing::warn!(%vendor, copy = %open.order.copy, reason, "vendor failed a storage audit");
            }
            self.end(vendor, &open, outcome);
            any_ended = true;
        }
        any_ended
    }

    /// Ends an audit of `vendor` and queues its outcome.
    pub(crate) fn end(&self, vendor: VendorId, open: &OpenAudit, outcome: AuditOutcome) {
        let mut inner = self.0.lock();
        inner.vendors.insert(vendor, None);
        inner.finished.extend(open.finish(vendor, outcome));
    }

    /// Ends the open audit of `vendor` if it reports the challenged copy in `damaged`. The caller must commit
    /// the outcome before that report. Otherwise repair may remove the copy first, and the audit of a removed
    /// copy does not count.
    pub(crate) fn end_if_reported(
        &self,
        vendor: VendorId,
        damaged: &[DamagedCopy],
        responses: &[AuditResponse],
    ) -> Option<FinishedAudit> {
        let mut inner = self.0.lock();
        let slot = inner.vendors.get_mut(&vendor)?;
        let open = (*slot)?;
        let is_lost = damaged.iter().find(|it| it.copy == open.order.copy)?.lost;
        let outcome = match responses.iter().find(|it| it.nonce == open.order.nonce) {
            Some(response) => evaluate(&open, response),
            // The challenge stays outstanding, so the report gets the smaller penalty for a lost copy.
            None if is_lost => AuditOutcome::Inconclusive,
            None => AuditOutcome::Wrong,
        };
        if outcome == AuditOutcome::Wrong {
            tracing::warn!(%vendor, copy = %open.order.copy, reason = %AuditReadError::Damaged, "vendor failed a storage audit");
        }
        *slot = None;
        open.finish(vendor, outcome)
    }

    /// Removes and returns the oldest outcome. An outcome is never retried, because a proposal that seemed to
    /// fail may still be committed, and a vendor must not fail twice for one audit. Losing an outcome is
    /// harmless.
    pub(crate) fn take_finished(&self) -> Option<FinishedAudit> {
        self.0.lock().finished.pop_front()
    }
}

fn evaluate(open: &OpenAudit, response: &AuditResponse) -> AuditOutcome {
    let AuditOrder { stored_bytes, at, .. } = open.order;
    match &response.result {
        Ok(proof) if proof.digest(stored_bytes, at) == Some(open.digest) => AuditOutcome::Passed,
        Ok(_) | Err(AuditReadError::NotHere | AuditReadError::Damaged) => AuditOutcome::Wrong,
        Err(AuditReadError::NotNow) => AuditOutcome::Inconclusive,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(nonce: u64) -> OpenAudit {
        OpenAudit {
            order: AuditOrder {
                nonce,
                copy: CopyId::default(),
                stored_bytes: 1,
                at: 0,
            },
            digest: Digest([0; 32]),
            since: MonotonicTime::ORIGIN,
            is_requested: false,
        }
    }

    #[test]
    fn outcome_is_proposed_at_most_once() {
        let (audits, vendor) = (Audits::default(), VendorId(1));
        audits.begin(vendor, open(7));
        let response = AuditResponse {
            nonce: 7,
            result: Err(AuditReadError::NotHere),
        };
        assert!(audits.record_responses(vendor, vec![response.clone()]));
        assert!(
            !audits.record_responses(vendor, vec![response]),
            "a repeated response is ignored"
        );
        let outcome = audits.take_finished().map(|audit| audit.outcome);
        assert_eq!(
            (outcome, audits.take_finished()),
            (Some(AuditOutcome::Wrong), None)
        );
    }

    #[test]
    fn requested_audit_counts_only_if_the_proof_is_wrong() {
        let (audits, vendor) = (Audits::default(), VendorId(1));
        let requested = OpenAudit {
            is_requested: true,
            ..open(7)
        };
        for outcome in [AuditOutcome::Slow, AuditOutcome::Passed, AuditOutcome::Wrong] {
            audits.begin(vendor, requested);
            audits.end(vendor, &requested, outcome);
            assert!(audits.open(vendor).is_none());
            assert_eq!(audits.take_finished().is_some(), outcome == AuditOutcome::Wrong);
        }
    }
}
