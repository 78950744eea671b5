//! Queries the audit results of vendors.

use super::Store;
use crate::error::Error;
use ullage_model::fat::rows::StandingRow;
use ullage_model::ids::VendorId;
use ullage_model::typed::query;

impl Store {
    /// Returns the audit standing of every vendor that has been audited.
    pub async fn audit_standings(&self) -> Result<Vec<(VendorId, StandingRow)>, Error> {
        self.query(query::Standings).await
    }
}
