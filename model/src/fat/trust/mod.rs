//! Limited trust in vendors: owners that the operator assigns, and probation. From format level 7 on.
//!
//! A vendor can claim any owner, so placement uses only owners that the operator has assigned, in the
//! invitation or later. An assigned owner is stored in the vendor's row, where billing and metrics read it,
//! and a [`TrustRow`] keeps later registrations from overwriting it. All other vendors count as one owner.
//!
//! A vendor on probation leaves it when it has passed the required number of audits. An audit with a wrong
//! response restarts the count. Whenever a vendor's owner or probation changes, a scan of its copies
//! evaluates their chunks again.
//!
//! [`Limits`] holds the placement rules that follow from both.

pub(crate) mod flow;
mod limits;

pub use limits::{Limit, Limits};

use crate::fat::rows::{AuditOutcome, InviteRow, Probation, Terms, TrustRow, VendorRow};
use crate::fat::{cluster, keys, ledger, machines, plan, query, vendor};
use crate::ids::{Digest, VendorId};
use crate::rejection::{Field, Rejection, VendorReason};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, StoreError};
use serde::{Deserialize, Serialize};

impl Terms {
    /// Validates the terms.
    ///
    /// # Errors
    /// Rejects an invalid owner name, and a probation of 0 audits.
    pub fn check(&self) -> Result<(), Rejection> {
        self.owner.as_deref().map(check_owner).transpose()?;
        self.probation_audits.map(new_probation).transpose()?;
        Ok(())
    }
}

/// The operator's changes to how far vendors are trusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustCommand {
    /// Sets the terms of the invitation with this digest of its secret. The gateway reveals the token only
    /// afterwards.
    SetTerms(Digest, Terms),
    /// Assigns a vendor's owner. With `None`, the vendor's own claim applies again from its next
    /// registration.
    SetOwner(VendorId, Option<String>),
    /// Starts a probation of this many audits from zero, or ends the probation.
    SetProbation(VendorId, Option<u32>),
}

pub(crate) fn decide(step: &mut Step<'_>, command: &TrustCommand) -> Result<Reply, TransitionError> {
    match command {
        TrustCommand::SetTerms(secret, terms) => {
            terms.check()?;
            let row = InviteRow {
                terms: terms.clone(),
                ..query::invite(step, secret)?.ok_or(Rejection::NotInvited)?
            };
            step.put(Column::System, keys::invite(secret), &row);
        }
        TrustCommand::SetOwner(vendor, owner) => set_owner(step, *vendor, owner.as_deref())?,
        TrustCommand::SetProbation(vendor, audits) => {
            vendor::require_admitted(step, *vendor)?;
            set_probation(step, *vendor, audits.map(new_probation).transpose()?)?;
        }
    }
    Ok(Reply::Done)
}

/// Records the terms of the invitation with which `vendor` has just joined. Its row already has the assigned
/// owner.
pub(crate) fn accept_terms(
    step: &mut Step<'_>,
    vendor: VendorId,
    terms: &Terms,
) -> Result<(), TransitionError> {
    if *terms != Terms::default() {
        let row = TrustRow {
            owner_assigned: terms.owner.is_some(),
            probation: terms.probation_audits.map(new_probation).transpose()?,
        };
        put(step, vendor, row);
        machines::refresh(step)?;
    }
    Ok(())
}

/// Counts an audit toward the end of the vendor's probation. A distrusted vendor makes no progress.
pub(crate) fn count_audit(
    step: &mut Step<'_>,
    vendor: VendorId,
    outcome: AuditOutcome,
) -> Result<(), StoreError> {
    let Some(probation) = query::probation(step, vendor)? else {
        return Ok(());
    };
    let passed = match outcome {
        AuditOutcome::Passed if query::standing(step, vendor)?.distrusted.is_none() => probation.passed + 1,
        AuditOutcome::Wrong => 0,
        _ => return Ok(()),
    };
    let remaining = (passed < probation.required).then_some(Probation { passed, ..probation });
    set_probation(step, vendor, remaining)
}

fn set_owner(step: &mut Step<'_>, vendor: VendorId, owner: Option<&str>) -> Result<(), TransitionError> {
    let before = vendor::require_admitted(step, vendor)?;
    let trust = query::vendor_trust(step, vendor)?;
    let mut row: VendorRow = before.clone();
    if let Some(owner) = owner {
        check_owner(owner)?;
        owner.clone_into(&mut row.characteristics.owner);
    }
    if row != before {
        step.put(Column::Vendors, keys::vendor(vendor), &row);
        ledger::on_vendor_change(step, Some(&before), &row)?;
    }
    let owner_assigned = owner.is_some();
    if row != before || owner_assigned != trust.owner_assigned {
        let trust = TrustRow {
            owner_assigned,
            ..trust
        };
        put(step, vendor, trust);
        plan::reevaluate_copies(step, vendor)?;
    }
    Ok(())
}

fn set_probation(
    step: &mut Step<'_>,
    vendor: VendorId,
    probation: Option<Probation>,
) -> Result<(), StoreError> {
    let before = query::vendor_trust(step, vendor)?;
    put(step, vendor, TrustRow { probation, ..before });
    if probation.is_some() != before.probation.is_some() {
        plan::reevaluate_copies(step, vendor)?;
    }
    Ok(())
}

fn put(step: &mut Step<'_>, vendor: VendorId, row: TrustRow) {
    let row = (row != TrustRow::default()).then_some(&row);
    step.put_or_delete(Column::Vendors, keys::vendor_trust(vendor), row);
}

fn check_owner(owner: &str) -> Result<(), Rejection> {
    cluster::check_name(Field::OwnerName, owner)?;
    if owner.trim() != owner {
        return Err(VendorReason::OwnerWhitespace.into());
    }
    Ok(())
}

fn new_probation(required: u32) -> Result<Probation, Rejection> {
    if required == 0 {
        return Err(VendorReason::ProbationWithoutAudits.into());
    }
    Ok(Probation { passed: 0, required })
}
