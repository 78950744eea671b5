//! Queries about leases: who holds which space until when, which leases are closed, and what to do with
//! copies written under closed leases.

use super::{by_vendor, cluster, counters, incarnation, quarantine_ends, select};
use crate::codec::versioned;
use crate::fat::keys;
use crate::fat::rows::{LeaseRow, LeaseState, LeaseVendorRow};
use crate::ids::{ClusterIncarnation, CopyId, Epoch, LeaseId, SessionId, VendorId};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The set of closed leases: all below `mark` that are not in `open`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedLeases {
    /// No lease with this or a higher id existed when the set was read.
    pub mark: LeaseId,
    /// The leases below the mark that still accept copies, sorted.
    pub open: Vec<LeaseId>,
}

impl ClosedLeases {
    /// Returns whether `lease` is known to be closed.
    #[must_use]
    pub fn is_closed(&self, lease: LeaseId) -> bool {
        lease < self.mark && self.open.binary_search(&lease).is_err()
    }
}

/// A vendor's request for verdicts on copies written under closed leases. At most `limits::COPIES_PER_BATCH`
/// copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyVerdictRequest {
    pub vendor: VendorId,
    pub copies: Vec<CopyId>,
}

/// What a vendor should do with a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyVerdict {
    /// The FAT references the copy.
    Keep,
    /// The copy's lease is closed and the FAT does not reference it, so it must be deleted.
    Delete,
    /// The lease is open or from another epoch, or the case is otherwise unclear. The vendor does nothing.
    Undecided,
}

/// One verdict for each copy in the request, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyVerdictReply {
    pub verdicts: Vec<CopyVerdict>,
    /// The incarnation of the FAT that responded, if it reports one. A vendor accepts verdicts only from the
    /// incarnation that it follows.
    pub incarnation: Option<ClusterIncarnation>,
}

versioned!(CopyVerdictRequest as "JudgeRequest", CopyVerdictReply = 2 as "JudgeReply");

/// A lease with its rows by vendor.
pub type LeaseWithRows = (LeaseRow, Vec<(VendorId, LeaseVendorRow)>);

pub fn lease(rows: &dyn Read, lease: LeaseId) -> Result<Option<LeaseRow>, StoreError> {
    rows.row(Column::Leases, &keys::lease(lease))
}

/// Returns the lease's rows by vendor.
pub fn lease_rows(rows: &dyn Read, lease: LeaseId) -> Result<Vec<(VendorId, LeaseVendorRow)>, StoreError> {
    by_vendor(rows, Column::Leases, &keys::lease_vendors(lease))
}

/// Serves `Query::Leases`: returns the open and closing leases with their rows.
pub fn leases(rows: &dyn Read) -> Result<Vec<LeaseWithRows>, StoreError> {
    let found = lease_heads(rows, |_| true, usize::MAX)?.into_iter();
    found
        .map(|row| lease_rows(rows, row.lease).map(|rows| (row, rows)))
        .collect()
}

/// Returns up to `limit` open leases that satisfy `keep`.
pub fn open_leases(
    rows: &dyn Read,
    keep: impl Fn(&LeaseRow) -> bool,
    limit: usize,
) -> Result<Vec<LeaseRow>, StoreError> {
    lease_heads(rows, |row| row.state == LeaseState::Open && keep(row), limit)
}

/// Returns the open leases of a session.
pub fn session_leases(rows: &dyn Read, session: SessionId) -> Result<Vec<LeaseRow>, StoreError> {
    open_leases(rows, |row| row.session == session, usize::MAX)
}

/// Counts the open and closing leases of a session, up to `limit`.
pub fn count_session_leases(rows: &dyn Read, session: SessionId, limit: usize) -> Result<usize, StoreError> {
    Ok(lease_heads(rows, |row| row.session == session, limit)?.len())
}

/// Returns the open leases that hold uncommitted space, and whether each has already been recalled.
pub fn recallable_leases(rows: &dyn Read) -> Result<Vec<(LeaseId, bool)>, StoreError> {
    let mut found = Vec::new();
    for row in open_leases(rows, |_| true, usize::MAX)? {
        let has_uncommitted = |(_, row): &(VendorId, LeaseVendorRow)| row.locked > row.settled;
        if lease_rows(rows, row.lease)?.iter().any(has_uncommitted) {
            found.push((row.lease, row.recalled));
        }
    }
    Ok(found)
}

/// Returns an open lease that holds uncommitted space on one of `vendors` and has not been recalled yet.
pub fn lease_to_recall(rows: &dyn Read, vendors: &BTreeSet<VendorId>) -> Result<Option<LeaseId>, StoreError> {
    for row in open_leases(rows, |row| !row.recalled, usize::MAX)? {
        let has_uncommitted =
            |(vendor, row): &(VendorId, LeaseVendorRow)| vendors.contains(vendor) && row.locked > row.settled;
        if lease_rows(rows, row.lease)?.iter().any(has_uncommitted) {
            return Ok(Some(row.lease));
        }
    }
    Ok(None)
}

/// Returns the set of closed leases, in the form that agents store.
pub fn closed_leases(rows: &dyn Read) -> Result<ClosedLeases, StoreError> {
    let open = open_leases(rows, |_| true, usize::MAX)?
        .into_iter()
        .map(|row| row.lease)
        .collect();
    let (epoch, counters) = (cluster(rows)?.map(|row| row.epoch), counters(rows)?);
    let next = counters.map_or(0, |counters| counters.lease);
    Ok(ClosedLeases {
        mark: LeaseId(epoch.unwrap_or_default().id(next)),
        open,
    })
}

/// Returns up to `limit` closing leases that are waiting for a confirmation from `vendor`.
pub fn leases_to_confirm(
    rows: &dyn Read,
    vendor: VendorId,
    limit: usize,
) -> Result<Vec<LeaseId>, StoreError> {
    let mut found = Vec::new();
    for row in lease_heads(rows, |row| row.state == LeaseState::Closing, usize::MAX)? {
        if found.len() >= limit {
            break;
        }
        let key = keys::lease_vendor(row.lease, vendor);
        if rows
            .row::<LeaseVendorRow>(Column::Leases, &key)?
            .is_some_and(|row| !row.confirmed)
        {
            found.push(row.lease);
        }
    }
    Ok(found)
}

/// Evaluates copies whose leases the requesting vendor considers closed. Only a copy that the FAT does not
/// reference may be deleted. If it is from this epoch, its lease must be closed. If it is from an earlier
/// epoch, an operator must have ended the quarantine.
pub fn evaluate_copies(
    rows: &dyn Read,
    request: &CopyVerdictRequest,
) -> Result<CopyVerdictReply, StoreError> {
    let epoch = cluster(rows)?.map(|row| row.epoch);
    let (closed, quarantine_ends) = (closed_leases(rows)?, quarantine_ends(rows)?);
    let evaluate_copies = |copy: &CopyId| {
        let key = keys::copy(request.vendor, *copy);
        let copy_epoch = Epoch::of(copy.lease.0);
        Ok(if rows.get(Column::Copies, &key)?.is_some() {
            CopyVerdict::Keep
        } else if (Some(copy_epoch) == epoch && closed.is_closed(copy.lease)) || copy_epoch < quarantine_ends
        {
            CopyVerdict::Delete
        } else {
            CopyVerdict::Undecided
        })
    };
    let verdicts: Result<Vec<CopyVerdict>, StoreError> = request.copies.iter().map(evaluate_copies).collect();
    Ok(CopyVerdictReply {
        verdicts: verdicts?,
        incarnation: Some(incarnation(rows)?),
    })
}

fn lease_heads(
    rows: &dyn Read,
    keep: impl Fn(&LeaseRow) -> bool,
    limit: usize,
) -> Result<Vec<LeaseRow>, StoreError> {
    select(rows, Column::Leases, &KeyRange::prefix(b"l"), limit, keep)
}
