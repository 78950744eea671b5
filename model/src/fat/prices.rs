//! Approval of vendors' price increases.
//!
//! A vendor reports its price whenever it registers. Billing and placement use the price in the vendor's row,
//! so an increase that needs approval stays out of that row and waits in a [`PriceIncreaseRow`]. A decrease
//! applies at once.
//!
//! A vendor cannot avoid approval by returning under a new id. One that takes the name of a removed vendor
//! starts from that vendor's price. One that rejoins a restored cluster without an invitation has no approved
//! price, and starts from 0.

use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::fat::{keys, ledger, plan, query, vendor};
use crate::ids::VendorId;
use crate::levels::{ADMIN_LEVEL, FIRST_FORMAT_LEVEL};
use crate::rejection::AdminProblem;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// How long an automatically accepted increase is reported, in ms of cluster time.
pub const ACCEPTED_REPORTED_MS: u64 = 7 * 24 * 3_600_000;
/// A new cluster leaves format level 1 within seconds. One that has run at that level for longer than this is
/// being upgraded.
const NEW_CLUSTER_MS: u64 = 3_600_000;
/// `Column::System`: an empty row that exists while increases need approval.
const APPROVAL_REQUIRED: &[u8] = b"price-approval";
/// `Column::Vendors`: this prefix, then the vendor's id.
const INCREASES: &[u8] = b"P";

/// The state of an increase that the operator has not approved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncreaseState {
    /// The previous price still applies.
    Pending,
    /// The requested price has applied since this time, because the cluster accepts increases automatically.
    Accepted(ClusterTime),
    /// The vendor withdrew the increase. The row is kept so that the next request is compared with this one.
    Withdrawn,
}

/// A vendor's last unapproved price increase. Prices are in millionths per GiB and month.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PriceIncreaseRow {
    pub vendor: VendorId,
    /// The price before the increase.
    pub previous: u64,
    /// The price that the vendor reported.
    pub requested: u64,
    pub state: IncreaseState,
    /// An earlier unapproved request was lower. The operator may have seen only that one, and must state the
    /// price to approve.
    pub raised_again: bool,
}

versioned!(PriceIncreaseRow);

impl PriceIncreaseRow {
    fn is_open(&self, now: ClusterTime) -> bool {
        match self.state {
            IncreaseState::Pending => true,
            IncreaseState::Accepted(at) => now.since(at) < ACCEPTED_REPORTED_MS,
            IncreaseState::Withdrawn => false,
        }
    }
}

/// The response to `Query::Prices`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prices {
    /// Whether increases wait for approval.
    pub approval_required: bool,
    /// Increases that are pending, or were accepted automatically within [`ACCEPTED_REPORTED_MS`].
    pub increases: Vec<PriceIncreaseRow>,
}

/// Returns the cluster's approval setting, and the increases that the operator should know about.
pub fn prices(rows: &dyn Read) -> Result<Prices, StoreError> {
    let now = query::cluster_time(rows)?;
    Ok(Prices {
        approval_required: is_approval_required(rows)?,
        increases: all(rows)?.into_iter().filter(|row| row.is_open(now)).collect(),
    })
}

/// Returns a vendor's last unapproved increase, in any state.
pub fn increase(rows: &dyn Read, vendor: VendorId) -> Result<Option<PriceIncreaseRow>, StoreError> {
    rows.row(Column::Vendors, &key(vendor))
}

fn key(vendor: VendorId) -> Bytes {
    [INCREASES, &vendor.0.to_be_bytes()].concat().into()
}

/// Every increase that is recorded, by vendor.
pub fn all(rows: &dyn Read) -> Result<Vec<PriceIncreaseRow>, StoreError> {
    rows.all_rows(Column::Vendors, INCREASES)
}

fn is_approval_required(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(rows.get(Column::System, APPROVAL_REQUIRED)?.is_some())
}

/// Increases that are already pending stay pending until they are approved or their vendor registers again.
pub(crate) fn require_approval(step: &mut Step<'_>, required: bool) {
    let key = Bytes::from_static(APPROVAL_REQUIRED);
    if required {
        step.put_bytes(Column::System, key, Bytes::new());
    } else {
        step.delete(Column::System, key);
    }
}

/// Makes a new cluster require approval when its format level first rises.
pub(crate) fn set_first_default(step: &mut Step<'_>, from: u32, to: u32) -> Result<(), StoreError> {
    if from == FIRST_FORMAT_LEVEL
        && to >= ADMIN_LEVEL
        && (step.at.cluster_time.0 < NEW_CLUSTER_MS || query::is_unused(step)?)
    {
        require_approval(step, true);
    }
    Ok(())
}

/// Records the price that a vendor reports when it registers, and returns the price that applies. `current`
/// is the price that has applied so far.
pub(crate) fn report(
    step: &mut Step<'_>,
    vendor: VendorId,
    current: u64,
    reported: u64,
) -> Result<u64, StoreError> {
    if step.level < ADMIN_LEVEL {
        return Ok(reported);
    }
    let now = step.at.cluster_time;
    let mut earlier = increase(step, vendor)?;
    if earlier.is_some_and(|row| matches!(row.state, IncreaseState::Accepted(_)) && !row.is_open(now)) {
        delete_increase(step, vendor);
        earlier = None;
    }
    let accepted = earlier.filter(|row| row.is_open(now) && row.state != IncreaseState::Pending);
    if reported <= current {
        let row = match accepted {
            Some(row) if reported > row.previous => Some(PriceIncreaseRow {
                requested: reported,
                ..row
            }),
            _ => earlier.map(|row| PriceIncreaseRow {
                state: IncreaseState::Withdrawn,
                ..row
            }),
        };
        if let Some(row) = row.filter(|row| Some(*row) != earlier) {
            step.put(Column::Vendors, key(vendor), &row);
        }
        return Ok(reported);
    }
    let (applies, previous, state) = if is_approval_required(step)? {
        (current, current, IncreaseState::Pending)
    } else {
        let previous = accepted.map_or(current, |row| row.previous);
        (reported, previous, IncreaseState::Accepted(now))
    };
    let row = PriceIncreaseRow {
        vendor,
        previous,
        requested: reported,
        state,
        raised_again: earlier.is_some_and(|row| row.raised_again || reported > row.requested),
    };
    step.put(Column::Vendors, key(vendor), &row);
    Ok(applies)
}

/// Approving the price that already applies succeeds, so that a request can be repeated.
pub(crate) fn approve(step: &mut Step<'_>, vendor: VendorId, price: u64) -> Result<(), TransitionError> {
    let before = vendor::require_admitted(step, vendor)?;
    match increase(step, vendor)?.filter(|row| row.state != IncreaseState::Withdrawn) {
        Some(row) if row.requested != price => {
            return Err(AdminProblem::OtherPriceRequested {
                vendor,
                requested: row.requested,
                approved: price,
            }
            .into());
        }
        None if before.characteristics.price != price => {
            return Err(AdminProblem::NoPriceIncrease(vendor).into());
        }
        _ => delete_increase(step, vendor),
    }
    if before.characteristics.price != price {
        let mut row = before.clone();
        row.characteristics.price = price;
        step.put(Column::Vendors, keys::vendor(vendor), &row);
        ledger::on_vendor_change(step, Some(&before), &row)?;
        plan::on_vendor_change(step, Some(&before), &row)?;
    }
    Ok(())
}

pub(crate) fn delete_increase(step: &mut Step<'_>, vendor: VendorId) {
    if step.level >= ADMIN_LEVEL {
        step.delete(Column::Vendors, key(vendor));
    }
}
