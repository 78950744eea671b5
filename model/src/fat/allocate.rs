//! Creation and renewal of provisional FATs (leases).
//!
//! Gateways write to vendors concurrently and must not promise the same free bytes twice, but a Raft command
//! before every chunk would be too slow. A lease therefore locks space at several vendors in advance, for one
//! session and one class, until a deadline. The leader chooses the vendors in [`super::choice::choose_rows`],
//! and this module validates that choice and locks the space. [`super::commit`] turns leased space into used
//! space, and [`super::close`] frees the rest when the lease ends.
//!
//! Each row of a lease moves bytes on one vendor and device class from free (or reserved) to leased. Every
//! vendor must satisfy the class, must not be draining, and must have that much space. Reserved space is
//! exempt from the class's minimum availability. Together the vendors must be able to hold the write quorum.
//! That last check is skipped for the leader's own session, whose leases hold additional copies of existing
//! chunks.
//!
//! Only the session that holds an open lease can renew it, and renewal never moves the deadline earlier.
//!
//! The other parts are `service/allocate.rs` in the metadata service, `cluster/leases/` in the gateway, and
//! `data_path/leases.rs` and `maintenance/lease_closing.rs` in the vendor agent.

use crate::cluster_time::ClusterTime;
use crate::fat::rows::{ClassRow, LeaseRow, LeaseState, LeaseVendorRow, SpaceRow, VendorRow};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{cluster, keys, off_site, placement, query, session, vendor};
use crate::ids::{LeaseId, SessionId, VendorId};
use crate::levels::{OFF_SITE_LEVEL, REPAIR_LEVEL};
use crate::limits::{LEASE_MS_MAX, LEASES_PER_SESSION, VENDORS_PER_LEASE};
use crate::planted::{Defect, is_planted};
use crate::rejection::{LeaseReason, PlacementReason, Rejection, Violation};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read};

/// Locks space for `session`. No other session can use those bytes until the lease is closed.
///
/// # Errors
/// Rejected if the class or a vendor does not exist, the rows do not satisfy the class, or a vendor has too
/// little free space.
pub fn allocate(
    step: &mut Step<'_>,
    session: SessionId,
    class: &str,
    rows: &[(VendorId, String, u64)],
    duration_ms: u64,
) -> Result<Reply, TransitionError> {
    let class = match class {
        off_site::RULE if step.level >= OFF_SITE_LEVEL && session::is_mover(step, session)? => {
            off_site::lease_rule()
        }
        _ => query::class(step, class)?.ok_or_else(|| Rejection::NoSuchClass(class.to_owned()))?,
    };
    lease(step, session, class, rows, duration_ms, Holder::Free)
}

/// Creates a lease from the space that `from` holds.
///
/// # Errors
/// See [`allocate`].
pub(crate) fn lease(
    step: &mut Step<'_>,
    session: SessionId,
    class: ClassRow,
    rows: &[(VendorId, String, u64)],
    duration_ms: u64,
    from: Holder,
) -> Result<Reply, TransitionError> {
    let deadline = deadline(step.at.cluster_time, duration_ms)?;
    if rows.len() > VENDORS_PER_LEASE {
        return Err(PlacementReason::TooManyVendors.into());
    }
    if query::count_session_leases(step, session, LEASES_PER_SESSION)? >= LEASES_PER_SESSION {
        return Err(LeaseReason::TooManyLeases.into());
    }
    let mut vendors: Vec<VendorRow> = Vec::with_capacity(rows.len());
    let mut spaces = SpaceBatch::default();
    for row in rows {
        if vendors.iter().any(|vendor| vendor.vendor == row.0) {
            return Err(PlacementReason::DuplicateVendor { vendor: row.0 }.into());
        }
        vendors.push(lock(step, &mut spaces, &class, row, (from, Holder::Leased))?);
    }
    // Space for additional copies of existing chunks does not have to be spread over vendors or zones.
    if !session::is_mover(step, session)? {
        let rule = class.rule_for(None);
        let write_quorum = placement::write_quorum(&rule, step.level);
        placement::check_spread(&rule, write_quorum, &vendors)?;
        placement::check_lease_limits(&rule, write_quorum as usize, &query::sites(step, &vendors)?)?;
    }
    spaces.write(step);
    let lease = LeaseId(cluster::mint(step, |counters| &mut counters.lease)?);
    for (vendor, device_class, bytes) in rows {
        let row = LeaseVendorRow {
            device_class: device_class.clone(),
            locked: *bytes,
            settled: 0,
            confirmed: false,
        };
        step.put(Column::Leases, keys::lease_vendor(lease, *vendor), &row);
    }
    let row = LeaseRow {
        lease,
        session,
        class: class.name,
        deadline,
        state: LeaseState::Open,
        recalled: false,
    };
    step.put(Column::Leases, keys::lease(lease), &row);
    Ok(Reply::Lease { lease, deadline })
}

/// Extends a lease's deadline. The deadline never moves earlier.
///
/// # Errors
/// Rejected if the lease is not open or belongs to another session.
pub fn renew(
    step: &mut Step<'_>,
    session: SessionId,
    lease: LeaseId,
    duration_ms: u64,
) -> Result<Reply, TransitionError> {
    let mut row = open_lease(step, session, lease)?;
    row.deadline = row.deadline.max(deadline(step.at.cluster_time, duration_ms)?);
    step.put(Column::Leases, keys::lease(lease), &row);
    Ok(Reply::Deadline(row.deadline))
}

/// Returns the lease's row.
///
/// # Errors
/// Rejected if the lease is not open or belongs to another session.
pub fn open_lease(rows: &dyn Read, session: SessionId, lease: LeaseId) -> Result<LeaseRow, TransitionError> {
    rows.row::<LeaseRow>(Column::Leases, &keys::lease(lease))?
        .filter(|row| row.session == session)
        .filter(|row| row.state == LeaseState::Open || is_planted(Defect::UnderClosedLease))
        .ok_or_else(|| Rejection::LeaseClosed(lease).into())
}

/// Moves bytes from one holder to another, after checking that `class` may use them.
///
/// # Errors
/// Rejected if the vendor does not satisfy the class, is draining, or has too little space.
pub(crate) fn lock(
    step: &Step<'_>,
    spaces: &mut SpaceBatch,
    class: &ClassRow,
    (id, device_class, bytes): &(VendorId, String, u64),
    (from, to): (Holder, Holder),
) -> Result<VendorRow, TransitionError> {
    let row = vendor::require(step, *id)?;
    placement::check_row(class, &row, device_class)?;
    // Reserved space stays usable even if the vendor's availability drops.
    if from != Holder::Reserved {
        placement::check_availability(step, class, *id)?.map_err(|unfit| {
            placement::violation(
                class,
                Violation::Unreliable {
                    vendor: *id,
                    reason: unfit,
                },
            )
        })?;
    }
    if step.level >= REPAIR_LEVEL && query::vendor_plan(step, *id)?.drain.is_some() {
        return Err(PlacementReason::VendorDraining {
            name: row.name.clone(),
        }
        .into());
    }
    let free = spaces
        .get(step, *id, device_class)?
        .map_or(0, |space: &mut SpaceRow| match from {
            Holder::Reserved => space.reserved,
            _ if to == Holder::Leased => space.writable(),
            _ => space.free(),
        });
    if *bytes == 0 || *bytes > free {
        return Err(Rejection::NoSpace {
            vendor: *id,
            free,
            requested: *bytes,
        }
        .into());
    }
    spaces.shift(step, (*id, device_class), *bytes, from, to)?;
    Ok(row)
}

fn deadline(now: ClusterTime, duration_ms: u64) -> Result<ClusterTime, Rejection> {
    if !(1..=LEASE_MS_MAX).contains(&duration_ms) {
        return Err(LeaseReason::Ttl { duration_ms }.into());
    }
    Ok(now.plus(duration_ms))
}
