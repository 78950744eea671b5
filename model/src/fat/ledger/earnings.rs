//! A vendor's earnings, as shown to its owner.
//!
//! Closed ledger periods are ordered by start time and then by vendor. Most vendors' periods start at the
//! same moment each day, so the query jumps from one start time to the next instead of reading the rows of
//! other vendors.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::fat::ledger::{amount, open_period, period_totals, settled_before, wall};
use crate::fat::rows::ClosedPeriodRow;
use crate::fat::{keys, query};
use crate::ids::VendorId;
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// A page ends once this many rows have been read.
const ROWS_PER_PAGE: usize = 1024;

/// One page of a vendor's ledger periods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarningsPage {
    /// The start of each period, and its amount in millionths of the currency.
    pub accounts: Vec<(WallTime, u64)>,
    /// Where the next page starts, unless this is the last.
    pub next: Option<WallTime>,
}

versioned!(EarningsPage);

/// Returns the amounts of the periods of `vendor` that started at `from` or later. The last page includes the
/// open period.
pub fn earnings(rows: &dyn Read, vendor: VendorId, mut from: WallTime) -> Result<EarningsPage, StoreError> {
    let mut periods = Vec::new();
    let mut rows_read = 0;
    while rows_read < ROWS_PER_PAGE {
        let later = settled_before(WallTime(u64::MAX)).from(Bound::Included(keys::closed_periods_from(from)));
        let mut first: Vec<(Bytes, ClosedPeriodRow)> = rows.rows(Column::Blobs, &later, 1)?;
        let Some((_, first)) = first.pop() else {
            periods.extend(open_period_totals(rows, vendor)?.as_ref().map(earned));
            return Ok(EarningsPage {
                accounts: periods,
                next: None,
            });
        };
        let own = KeyRange {
            start: Bound::Included(keys::closed_period(first.from, vendor, 0)),
            end: Bound::Included(keys::closed_period(first.from, vendor, u64::MAX)),
        };
        let own: Vec<(Bytes, ClosedPeriodRow)> = rows.rows(Column::Blobs, &own, ROWS_PER_PAGE)?;
        rows_read += 1 + own.len();
        periods.extend(own.iter().map(|(_, row)| earned(row)));
        from = WallTime(first.from.0.saturating_add(1));
    }
    Ok(EarningsPage {
        accounts: periods,
        next: Some(from),
    })
}

fn open_period_totals(rows: &dyn Read, vendor: VendorId) -> Result<Option<ClosedPeriodRow>, StoreError> {
    let (Some(wall), Some(row)) = (wall(rows)?, query::vendor(rows, vendor)?) else {
        return Ok(None);
    };
    let (now, mut spaces) = (query::cluster_time(rows)?, query::spaces(rows, vendor)?);
    let period = open_period(rows, &wall, &row)?;
    Ok(period.map(|period| period_totals(&wall, now, &row, period, &mut spaces)))
}

fn earned(period: &ClosedPeriodRow) -> (WallTime, u64) {
    let amounts = period
        .held
        .iter()
        .map(|usage| amount(usage.byte_ms, period.price));
    let sum = amounts.fold(0, u128::saturating_add);
    (period.from, u64::try_from(sum).unwrap_or(u64::MAX))
}
