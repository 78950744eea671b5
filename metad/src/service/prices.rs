//! Writes the audit log line for a price increase, which a vendor requests by registering.

use super::unavailable;
use crate::node::Metad;
use ullage_model::fat::prices;
use ullage_model::fat::prices::{IncreaseState, PriceIncreaseRow};
use ullage_model::fat::query;
use ullage_model::signature::PublicKey;
use ullage_protocol::metad::MetadError;
use ullage_transport::vendor_names;

/// The log target that gateways use for their audit lines.
const AUDIT: &str = "ullage_audit";

impl Metad {
    /// Returns the last unapproved price increase of the vendor with `key`.
    pub(super) fn price_increase(&self, key: &PublicKey) -> Result<Option<PriceIncreaseRow>, MetadError> {
        let state = self.stale();
        let Some(row) = query::vendor_by_key(&**state, key)? else {
            return Ok(None);
        };
        vendor_names::record(row.vendor, &row.name);
        prices::increase(&**state, row.vendor).map_err(unavailable)
    }
}

/// Writes an audit line if a registration has changed the vendor's unapproved increase.
pub(super) fn audit(before: Option<PriceIncreaseRow>, after: Option<PriceIncreaseRow>) {
    let Some(row) = after.filter(|_| after != before) else {
        return;
    };
    let outcome = match row.state {
        IncreaseState::Pending => "pending",
        IncreaseState::Accepted(_) => "accepted",
        IncreaseState::Withdrawn => "withdrawn",
    };
    tracing::info!(
        target: AUDIT,
        vendor = %row.vendor,
        previous = row.previous,
        requested = row.requested,
        outcome,
        "vendor price increase"
    );
}
