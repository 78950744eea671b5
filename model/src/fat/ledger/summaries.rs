//! Queries over open and closed ledger periods: see [`crate::fat::ledger`].

use crate::cluster_time::WallTime;
use crate::fat::ledger::{accrue_uptime, open_period, period_totals, settled_before, wall};
use crate::fat::rows::{ClosedPeriodRow, UptimeSample};
use crate::fat::{keys, query};
use crate::ids::VendorId;
use crate::step::ReadRows;
use crate::store::{Column, Read, StoreError};
use crate::units::PARTS;
use bytes::Bytes;
use std::ops::Bound;

/// Returns the totals so far of all open periods.
pub fn open_periods(rows: &dyn Read) -> Result<Vec<ClosedPeriodRow>, StoreError> {
    let Some(wall) = wall(rows)? else {
        return Ok(Vec::new());
    };
    let now = query::cluster_time(rows)?;
    let mut periods = Vec::new();
    for (vendor, mut spaces) in query::vendors(rows, query::Kinds::All)? {
        if let Some(period) = open_period(rows, &wall, &vendor)? {
            periods.push(period_totals(&wall, now, &vendor, period, &mut spaces));
        }
    }
    Ok(periods)
}

/// Returns up to `limit` closed periods that started in `from..to`, in order, beginning after the key
/// `after`. Also returns the key to resume after, if there may be more.
pub fn closed_periods(
    rows: &dyn Read,
    (from, to): (WallTime, WallTime),
    after: Option<Bytes>,
    limit: usize,
) -> Result<(Vec<ClosedPeriodRow>, Option<Bytes>), StoreError> {
    let mut range = settled_before(to);
    range = range.from(match after {
        Some(after) if after >= keys::closed_periods_from(from) => Bound::Excluded(after),
        _ => Bound::Included(keys::closed_periods_from(from)),
    });
    if from >= to || limit == 0 {
        return Ok((Vec::new(), None));
    }
    let found: Vec<(Bytes, ClosedPeriodRow)> = rows.rows(Column::Blobs, &range, limit)?;
    let next = found
        .last()
        .filter(|_| found.len() == limit)
        .map(|(key, _)| key.clone());
    Ok((found.into_iter().map(|(_, row)| row).collect(), next))
}

/// Returns the fraction of the last seven days during which a vendor was healthy, in parts per [`PARTS`]. If
/// its ledger is younger than that, the whole ledger is used. Time without a leader does not count. Returns
/// `None` if there is no data yet.
pub fn availability(rows: &dyn Read, vendor: VendorId) -> Result<Option<u32>, StoreError> {
    let (Some(wall), Some(row)) = (wall(rows)?, query::vendor(rows, vendor)?) else {
        return Ok(None);
    };
    let Some(mut period) = open_period(rows, &wall, &row)? else {
        return Ok(None);
    };
    let now = query::cluster_time(rows)?;
    accrue_uptime(now, row.state, &mut period);
    let open = UptimeSample {
        online_ms: period.online_ms,
        of_ms: now.since(period.opened),
    };
    let (mut uptime_ms, mut total_ms) = (0_u128, 0_u128);
    for part in period.recent.iter().chain([&open]) {
        uptime_ms += u128::from(part.online_ms);
        total_ms += u128::from(part.of_ms);
    }
    let share = (uptime_ms * u128::from(PARTS)).checked_div(total_ms);
    Ok(share.map(|share| u32::try_from(share).unwrap_or(PARTS)))
}
