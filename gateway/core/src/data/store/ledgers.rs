//! Vendor ledger queries for operators.

use super::Store;
use crate::error::Error;
use bytes::Bytes;
use ullage_model::cluster_time::WallTime;
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::typed::{LedgerPage, query};

impl Store {
    /// Returns the page of ledger periods after the cursor `after`. Closed periods are included if they were
    /// opened at or after `from` and before `to`.
    pub async fn vendor_ledgers(
        &self,
        (from, to): (WallTime, WallTime),
        after: Option<Bytes>,
    ) -> Result<LedgerPage, Error> {
        let limit = LIST_PAGE_KEYS_MAX;
        let query = query::Settled {
            from,
            to,
            after,
            limit,
        };
        self.query(query).await
    }
}
