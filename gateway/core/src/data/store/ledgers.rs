//! Vendor ledger queries for operators.

use super::Store;
use crate::error::Error;
use bytes::Bytes;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::rows::ClosedPeriodRow;
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::query::{Query, QueryResponse};

/// A page of vendor ledger periods.
#[derive(Debug)]
pub struct LedgerPage {
    /// The closed periods, in order.
    pub closed: Vec<ClosedPeriodRow>,
    /// The cursor for the next page, if there is one.
    pub next: Option<Bytes>,
    /// The running totals of all open periods. Set only on the last page.
    pub open: Vec<ClosedPeriodRow>,
}

impl Store {
    /// Returns the page of ledger periods after the cursor `after`. Closed periods are included if they were
    /// opened at or after `from` and before `to`.
    pub async fn vendor_ledgers(
        &self,
        (from, to): (WallTime, WallTime),
        after: Option<Bytes>,
    ) -> Result<LedgerPage, Error> {
        let limit = LIST_PAGE_KEYS_MAX;
        let query = Query::Settled {
            from,
            to,
            after,
            limit,
        };
        expect_response!(
            self.query(query).await?,
            QueryResponse::Settled { settled, next, open } => LedgerPage { closed: settled, next, open },
            "vendor ledgers"
        )
    }
}
