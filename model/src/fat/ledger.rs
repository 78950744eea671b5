//! Vendor ledgers: how much each vendor stored and for how long, its traffic, and its availability. Vendors
//! are paid from these records.
//!
//! Each vendor has one open ledger period, whose figures are updated by the commands that change them. A
//! closed period becomes an immutable [`ClosedPeriodRow`]. Periods are closed daily (UTC), when the vendor's
//! price or owner changes, and when the vendor is removed.
//!
//! The date comes from the leader's replicated wall clock ([`WallRow`]), but storage time and uptime are
//! measured in cluster time. A wrong clock therefore cannot add time that did not pass, and time without a
//! leader does not count against any vendor.

mod earnings;
mod summaries;
mod tallies;

use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::rows::{
    ClosedPeriodRow, DeviceClassUsage, OpenPeriodRow, SpaceRow, Tally, UptimeSample, VendorRow, VendorState,
    WallRow,
};
use crate::fat::{keys, query};
use crate::ids::VendorId;
use crate::levels::LEDGER_LEVEL;
use crate::limits::{ROWS_PER_COMMAND, ROWS_PER_LEDGER_CLOSE, SETTLEMENT_RETENTION_DAYS};
use crate::rejection::{self, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::ops::Bound;

pub use earnings::{EarningsPage, earnings};
pub use summaries::{availability, closed_periods, open_periods};
pub(crate) use tallies::record_move;
pub use tallies::{Transfers, record_audit, record_transfers};

/// Days are UTC days, without leap seconds.
pub const DAY_MS: u64 = 24 * 3_600_000;
/// Prices are per GiB per month, and a month has 30 days.
pub const MONTH_MS: u64 = 30 * DAY_MS;
const GIB: u64 = 1 << 30;
/// The window over which a vendor's availability is calculated.
const AVAILABILITY_WINDOW_MS: u64 = 7 * DAY_MS;
/// If the clocks of two leaders differ by more than this, one of them is wrong.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// Returns the amount owed for `byte_ms` at `price`, in micro-units, rounded half up. This is the only place
/// where money is rounded: totals are sums of these amounts.
#[must_use]
pub fn amount(byte_ms: u128, price: u64) -> u128 {
    let unit = u128::from(GIB) * u128::from(MONTH_MS);
    let (whole, rest) = (byte_ms / unit, byte_ms % unit);
    let price = u128::from(price);
    whole
        .saturating_mul(price)
        .saturating_add((rest * price + unit / 2) / unit)
}

/// Returns the number of the UTC day that contains `time`, counted from 1970.
#[must_use]
pub const fn day(time: WallTime) -> u64 {
    time.0 / DAY_MS
}

impl WallRow {
    /// Converts cluster time to wall-clock time. For a time before the clock was last set, the result is an
    /// upper bound, because cluster time stops while there is no leader.
    #[must_use]
    pub fn date(&self, time: ClusterTime) -> WallTime {
        let (later, earlier) = (time.since(self.at), self.at.since(time));
        WallTime(self.wall.0.saturating_add(later).saturating_sub(earlier))
    }

    /// Corrects a `date` that was recorded at cluster time `time`. If it is later than is possible, the clock
    /// was ahead at the time and has since been corrected, so the latest possible date is returned instead.
    #[must_use]
    pub fn corrected_date(&self, date: WallTime, time: ClusterTime) -> WallTime {
        let latest = self.date(time);
        match date.0.saturating_sub(latest.0) > MAX_CLOCK_SKEW_MS {
            true => latest,
            false => date,
        }
    }
}

/// Returns the replicated wall clock, or `None` before ledgers are kept.
pub fn wall(rows: &dyn Read) -> Result<Option<WallRow>, StoreError> {
    rows.row(Column::System, keys::WALL_CLOCK)
}

/// Returns the wall-clock time at `cluster_time`, or `None` before ledgers are kept.
pub fn now(rows: &dyn Read, cluster_time: ClusterTime) -> Result<Option<WallTime>, StoreError> {
    Ok(wall(rows)?.map(|wall| wall.date(cluster_time)))
}

/// Adds the byte-milliseconds that `row` has accrued between its last update and `now`. `taken` is the bytes
/// that were used or being deleted during that time.
pub(crate) fn accrue_storage(wall: &WallRow, now: ClusterTime, taken: u64, row: &mut SpaceRow) {
    let ms = now.since(row.counted_to.max(wall.since));
    let byte_ms = u128::from(taken) * u128::from(ms);
    row.byte_ms = row.byte_ms.saturating_add(byte_ms);
    row.counted_to = now;
}

/// Returns whether there are periods to close or prune when the leader's clock reads `now`.
pub fn is_due(rows: &dyn Read, now: WallTime) -> Result<bool, StoreError> {
    Ok(!due_vendors(rows, now)?.is_empty() || !expired_keys(rows, 1)?.is_empty())
}

/// Returns the vendors whose open period started on an earlier day than `now`.
fn due_vendors(rows: &dyn Read, now: WallTime) -> Result<Vec<VendorRow>, StoreError> {
    let Some(wall) = wall(rows)? else {
        return Ok(Vec::new());
    };
    let mut due_vendors = Vec::new();
    for row in query::vendor_rows(rows, query::Kinds::All)? {
        let period = open_period(rows, &wall, &row)?;
        if period.is_some_and(|period| day(wall.corrected_date(period.from, period.opened)) < day(now)) {
            due_vendors.push(row);
        }
    }
    Ok(due_vendors)
}

/// Returns a vendor's open period. A removed vendor has none, unless activity was reported for it after its
/// removal.
pub(crate) fn open_period(
    rows: &dyn Read,
    wall: &WallRow,
    vendor: &VendorRow,
) -> Result<Option<OpenPeriodRow>, StoreError> {
    let found: Option<OpenPeriodRow> = rows.row(Column::Vendors, &keys::open_period(vendor.vendor))?;
    Ok(match found {
        None if vendor.state == VendorState::Revoked => None,
        // The vendor was already registered when the cluster started to keep ledgers.
        None => Some(new_period((wall.since, wall.first), Vec::new())),
        found => found,
    })
}

/// Returns an empty period that starts at the given cluster time and date.
pub(crate) fn new_period(
    (opened, from): (ClusterTime, WallTime),
    recent: Vec<UptimeSample>,
) -> OpenPeriodRow {
    OpenPeriodRow {
        opened,
        from,
        counted_to: opened,
        recent,
        ..OpenPeriodRow::default()
    }
}

/// Adds the time up to `now` to the vendor's uptime if `state` is healthy.
pub(crate) fn accrue_uptime(now: ClusterTime, state: VendorState, period: &mut OpenPeriodRow) {
    if state == VendorState::Healthy {
        let ms = now.since(period.counted_to);
        period.online_ms = period.online_ms.saturating_add(ms);
    }
    period.counted_to = now;
}

pub(crate) fn put(step: &mut Step<'_>, vendor: VendorId, period: &OpenPeriodRow) {
    step.put(Column::Vendors, keys::open_period(vendor), period);
}

/// Replicates the leader's wall clock, and closes as many periods from earlier days as fit in one command.
/// The reply reports whether more remain.
///
/// # Errors
/// Rejected below [`LEDGER_LEVEL`], or before the cluster is initialised.
pub fn settle(step: &mut Step<'_>, now: WallTime) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let at = step.at.cluster_time;
    let (since, first) = wall(step)?.map_or((at, now), |before| (before.since, before.first));
    let row = WallRow {
        wall: now,
        at,
        since,
        first,
    };
    step.put(Column::System, Bytes::from_static(keys::WALL_CLOCK), &row);
    for vendor in due_vendors(step, now)? {
        if step.changed_rows() + ROWS_PER_LEDGER_CLOSE > ROWS_PER_COMMAND / 2 {
            break;
        }
        close(step, &vendor)?;
    }
    for key in expired_keys(step, ROWS_PER_COMMAND / 4)? {
        step.delete(Column::Blobs, key);
    }
    Ok(Reply::Progress {
        more: is_due(step, now)?,
    })
}

pub(crate) fn check_level(step: &Step<'_>) -> Result<(), Rejection> {
    rejection::check_level(step.level, LEDGER_LEVEL)
}

/// Returns the keys of up to `limit` closed periods that are past their retention, oldest first. Age is
/// measured in cluster time, so a wrong wall clock cannot expire them.
fn expired_keys(rows: &dyn Read, limit: usize) -> Result<Vec<Bytes>, StoreError> {
    let now = query::cluster_time(rows)?;
    let oldest: Vec<(Bytes, ClosedPeriodRow)> =
        rows.rows(Column::Blobs, &KeyRange::prefix(keys::CLOSED_PERIODS), limit)?;
    let is_old = |row: &ClosedPeriodRow| now.since(row.closed) > SETTLEMENT_RETENTION_DAYS * DAY_MS;
    let expired_keys = oldest.into_iter().take_while(|(_, row)| is_old(row));
    Ok(expired_keys.map(|(key, _)| key).collect())
}

/// Returns the key range of the closed periods that started before `to`.
pub(crate) fn settled_before(to: WallTime) -> KeyRange {
    KeyRange {
        start: Bound::Included(Bytes::from_static(keys::CLOSED_PERIODS)),
        end: Bound::Excluded(keys::closed_periods_from(to)),
    }
}

/// Closes a vendor's period and opens the next one. `vendor` is the row that applied until now.
pub(crate) fn close(step: &mut Step<'_>, vendor: &VendorRow) -> Result<(), StoreError> {
    let Some(wall) = wall(step)? else { return Ok(()) };
    let now = step.at.cluster_time;
    let Some(mut period) = open_period(step, &wall, vendor)? else {
        return Ok(());
    };
    let id = vendor.vendor;
    let mut recent = std::mem::take(&mut period.recent);
    let mut spaces = query::spaces(step, id)?;
    // No real vendor has this many device classes. Any remainder is included in the next period.
    spaces.truncate(ROWS_PER_LEDGER_CLOSE - 4);
    let settled = period_totals(&wall, now, vendor, period, &mut spaces);
    for (device_class, mut space) in spaces {
        let key = keys::space(id, &device_class);
        space.byte_ms = 0;
        match space.is_empty() {
            true => step.delete(Column::Space, key),
            false => step.put(Column::Space, key, &space),
        }
    }
    let removed = vendor.state == VendorState::Revoked;
    if !removed || !settled.held.is_empty() {
        let key = keys::closed_period(settled.from, id, step.at.index);
        step.put(Column::Blobs, key, &settled);
    }
    if removed {
        step.delete(Column::Vendors, keys::open_period(id));
        return Ok(());
    }
    record_availability(&mut recent, &settled);
    put(step, id, &new_period((now, settled.to), recent));
    Ok(())
}

/// Adds a closed period to the availability history, and drops entries outside the availability window. Short
/// periods are merged, so there is about one entry per day however often the price changes.
fn record_availability(recent: &mut Vec<UptimeSample>, settled: &ClosedPeriodRow) {
    match recent.last_mut() {
        Some(last) if last.of_ms.saturating_add(settled.of_ms) <= DAY_MS => {
            last.online_ms += settled.online_ms;
            last.of_ms += settled.of_ms;
        }
        _ => recent.push(UptimeSample {
            online_ms: settled.online_ms,
            of_ms: settled.of_ms,
        }),
    }
    let total_ms = |recent: &[UptimeSample]| recent.iter().map(|it| it.of_ms).fold(0, u64::saturating_add);
    while recent.len() > 1 && total_ms(&recent[1..]) >= AVAILABILITY_WINDOW_MS {
        recent.remove(0);
    }
}

/// Returns the totals of an open period as if it were closed at `now`, and brings `spaces` up to that time.
/// Data on a removed vendor is not paid for.
pub(crate) fn period_totals(
    wall: &WallRow,
    now: ClusterTime,
    vendor: &VendorRow,
    mut period: OpenPeriodRow,
    spaces: &mut [(String, SpaceRow)],
) -> ClosedPeriodRow {
    accrue_uptime(now, vendor.state, &mut period);
    let mut usage: Vec<DeviceClassUsage> = Vec::with_capacity(spaces.len());
    for (device_class, space) in spaces {
        accrue_storage(wall, now, space.taken(), space);
        let at = period
            .tallies
            .iter()
            .position(|it| it.device_class == *device_class);
        let tally = at.map(|at| period.tallies.swap_remove(at));
        let byte_ms = match vendor.state {
            VendorState::Revoked => 0,
            _ => space.byte_ms,
        };
        if byte_ms > 0 || tally.is_some() {
            let device_class = device_class.clone();
            let tally = tally.unwrap_or_else(|| Tally {
                device_class,
                ..Tally::default()
            });
            usage.push(DeviceClassUsage { byte_ms, tally });
        }
    }
    usage.extend(
        period
            .tallies
            .into_iter()
            .map(|tally| DeviceClassUsage { byte_ms: 0, tally }),
    );
    usage.sort_by(|one, other| one.tally.device_class.cmp(&other.tally.device_class));
    let from = wall.corrected_date(period.from, period.opened);
    ClosedPeriodRow {
        vendor: vendor.vendor,
        name: vendor.name.clone(),
        owner: vendor.characteristics.owner.clone(),
        price: vendor.characteristics.price,
        from,
        to: wall.date(now).max(from),
        closed: now,
        of_ms: now.since(period.opened),
        online_ms: period.online_ms,
        held: usage,
    }
}

/// Updates the ledger after a vendor's row was created or changed.
pub(crate) fn on_vendor_change(
    step: &mut Step<'_>,
    before: Option<&VendorRow>,
    now: &VendorRow,
) -> Result<(), StoreError> {
    let Some(wall) = wall(step)? else { return Ok(()) };
    let time = step.at.cluster_time;
    let Some(before) = before else {
        let opened = (time, wall.date(time));
        put(step, now.vendor, &new_period(opened, Vec::new()));
        return Ok(());
    };
    let terms = |row: &VendorRow| (row.characteristics.price, row.characteristics.owner.clone());
    if terms(before) != terms(now) || now.state == VendorState::Revoked {
        return close(step, before);
    }
    if before.state != now.state
        && let Some(mut period) = open_period(step, &wall, before)?
    {
        accrue_uptime(time, before.state, &mut period);
        put(step, now.vendor, &period);
    }
    Ok(())
}
