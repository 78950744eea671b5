//! Invariants of the vendors' terms: requested prices, assigned owners and probation.

use ullage_model::fat::prices::{IncreaseState, all};
use ullage_model::fat::query;
use ullage_model::fat::rows::{TrustRow, VendorState};
use ullage_model::store::{Read, StoreError};

pub(super) fn check_prices(rows: &dyn Read) -> Result<(), StoreError> {
    for row in all(rows)? {
        let admitted = query::vendor(rows, row.vendor)?.filter(|it| it.state != VendorState::Revoked);
        let price = admitted.map(|it| it.characteristics.price);
        let matches_vendor = match row.state {
            IncreaseState::Pending => price == Some(row.previous),
            IncreaseState::Accepted(_) => price == Some(row.requested),
            IncreaseState::Withdrawn => price.is_some(),
        };
        if !matches_vendor || row.previous >= row.requested {
            return Err(StoreError::Inconsistent(format!(
                "{row:?} does not match the price {price:?}"
            )));
        }
    }
    Ok(())
}

pub(super) fn check_trust(rows: &dyn Read) -> Result<(), StoreError> {
    for (vendor, trust) in query::vendors_trust(rows)? {
        let has_owner = query::vendor(rows, vendor)?.map(|row| !row.characteristics.owner.is_empty());
        let is_valid = trust != TrustRow::default()
            && has_owner.is_some_and(|has_owner| has_owner || !trust.owner_assigned)
            && trust.probation.is_none_or(|it| it.passed < it.required);
        if !is_valid {
            return Err(StoreError::Inconsistent(format!(
                "{vendor} has an invalid trust row: {trust:?}"
            )));
        }
    }
    for (_, invite) in query::invites(rows, |_| true, usize::MAX)? {
        let invalid = |why| StoreError::Inconsistent(format!("an invitation has invalid terms: {why}"));
        invite.terms.check().map_err(invalid)?;
    }
    Ok(())
}
