//! Counters in open ledger periods: client traffic, moves between vendors, and audits.

use super::{check_level, new_period, open_period, put, wall};
use crate::fat::query;
use crate::fat::rows::{AuditOutcome, Tally};
use crate::ids::VendorId;
use crate::limits::TRANSFERS_PER_REPORT;
use crate::rejection::VendorReason;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::StoreError;
use serde::{Deserialize, Serialize};

/// The traffic between gateways and a vendor's devices of one class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfers {
    pub vendor: VendorId,
    pub device_class: String,
    /// See [`Tally::written_bytes`].
    pub written_bytes: u64,
    /// See [`Tally::read_bytes`].
    pub read_bytes: u64,
}

/// Adds the bytes that gateways wrote to and read from vendors. Unknown vendors are skipped.
///
/// # Errors
/// Rejected if there are more than [`TRANSFERS_PER_REPORT`] entries, or below the ledger's format level.
pub fn record_transfers(step: &mut Step<'_>, transfers: &[Transfers]) -> Result<Reply, TransitionError> {
    check_level(step)?;
    if transfers.len() > TRANSFERS_PER_REPORT {
        return Err(VendorReason::TooManyTransfers.into());
    }
    for transfer in transfers {
        tally(step, transfer.vendor, &transfer.device_class, |tally| {
            tally.written_bytes = tally.written_bytes.saturating_add(transfer.written_bytes);
            tally.read_bytes = tally.read_bytes.saturating_add(transfer.read_bytes);
        })?;
    }
    Ok(Reply::Done)
}

/// Records `bytes` that were copied from one vendor's devices to another's.
pub(crate) fn record_move(
    step: &mut Step<'_>,
    from: (VendorId, &str),
    to: (VendorId, &str),
    bytes: u64,
) -> Result<(), StoreError> {
    tally(step, from.0, from.1, |tally| {
        tally.moved_out_bytes = tally.moved_out_bytes.saturating_add(bytes);
    })?;
    tally(step, to.0, to.1, |tally| {
        tally.moved_in_bytes = tally.moved_in_bytes.saturating_add(bytes);
    })
}

/// Records the outcome of an audit of a copy on the vendor's devices of this class.
pub fn record_audit(
    step: &mut Step<'_>,
    vendor: VendorId,
    device_class: &str,
    outcome: AuditOutcome,
) -> Result<(), StoreError> {
    tally(step, vendor, device_class, |tally| tally.audits.count(outcome))
}

fn tally(
    step: &mut Step<'_>,
    vendor: VendorId,
    device_class: &str,
    add: impl FnOnce(&mut Tally),
) -> Result<(), StoreError> {
    let Some(wall) = wall(step)? else { return Ok(()) };
    let Some(row) = query::vendor(step, vendor)? else {
        return Ok(());
    };
    // Activity reported for a vendor that has since been removed opens a new period, which is closed the next
    // day.
    let (period, now) = (open_period(step, &wall, &row)?, step.at.cluster_time);
    let mut period = period.unwrap_or_else(|| new_period((now, wall.date(now)), Vec::new()));
    let at = period
        .tallies
        .iter()
        .position(|it| it.device_class == device_class);
    let at = at.unwrap_or_else(|| {
        period.tallies.push(Tally {
            device_class: device_class.to_owned(),
            ..Tally::default()
        });
        period.tallies.len() - 1
    });
    add(&mut period.tallies[at]);
    put(step, vendor, &period);
    Ok(())
}
