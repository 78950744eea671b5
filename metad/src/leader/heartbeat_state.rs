//! The parts of a heartbeat response that come from scans of members, sessions and leases. They are read from
//! a state that a quorum has confirmed. In a large cluster, heartbeats share one reading for a short time.

use super::leadership::Leadership;
use super::pacing;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::query::{self, ClosedLeases, DeletionPermit};
use ullage_model::fat::rows::LeaseState;
use ullage_model::ids::{ClusterIncarnation, Epoch, LeaseId, SessionId, VendorId};
use ullage_model::limits::MOVER_INSTANCE;
use ullage_model::signature::PublicKey;
use ullage_model::store::{Read, StoreError};

#[derive(Debug)]
pub(crate) struct HeartbeatState {
    pub(crate) incarnation: ClusterIncarnation,
    pub(crate) cluster_time: ClusterTime,
    pub(crate) quarantine_ends: Epoch,
    pub(crate) issuers: Vec<PublicKey>,
    pub(crate) metad: Vec<String>,
    pub(crate) revoked: Vec<VendorId>,
    pub(crate) closed: ClosedLeases,
    pub(crate) permit: DeletionPermit,
    pub(crate) compare_delay: Duration,
    /// `None` in a small cluster.
    pub(crate) leases: Option<LeaseIndex>,
}

impl HeartbeatState {
    pub(crate) fn read(rows: &impl Read, leadership: &Leadership) -> Result<Self, StoreError> {
        let (cluster_time, chunks) = (query::cluster_time(rows)?, query::chunk_counts(rows)?);
        // The FAT does not count copies, so this is an upper bound.
        let widest = query::classes(rows)?.iter().map(|class| class.copies).max();
        let chunks = chunks.full + chunks.misplaced + chunks.degraded + chunks.last;
        let (revoked, leases) = match leadership.roster() {
            Some(roster) => (roster.revoked.clone(), Some(LeaseIndex::read(rows)?)),
            None => (query::revoked(rows)?, None),
        };
        Ok(Self {
            incarnation: query::incarnation(rows)?,
            cluster_time,
            quarantine_ends: query::quarantine_ends(rows)?,
            issuers: query::issuers(rows)?,
            metad: query::member_addresses(rows)?,
            revoked,
            closed: query::closed_leases(rows)?,
            permit: leadership.deletion_permit(rows, cluster_time)?,
            compare_delay: pacing::compare_delay(chunks.saturating_mul(widest.unwrap_or(1).into())),
            leases,
        })
    }

    /// Returns up to `limit` closing leases that `vendor` has not confirmed according to `rows`.
    pub(crate) fn leases_to_confirm(
        &self,
        rows: &impl Read,
        vendor: VendorId,
        limit: usize,
    ) -> Result<Vec<LeaseId>, StoreError> {
        let Some(leases) = &self.leases else {
            return query::leases_to_confirm(rows, vendor, limit);
        };
        let mut found = Vec::new();
        for &lease in leases.closing.get(&vendor).into_iter().flatten().take(limit) {
            if query::lease_rows(rows, lease)?
                .iter()
                .any(|(at, row)| *at == vendor && !row.confirmed)
            {
                found.push(lease);
            }
        }
        Ok(found)
    }
}

#[derive(Debug, Default)]
pub(crate) struct LeaseIndex {
    /// The closing leases that each vendor has not confirmed.
    closing: BTreeMap<VendorId, Vec<LeaseId>>,
    /// The vendors of each gateway's open leases.
    open: BTreeMap<SessionId, BTreeSet<VendorId>>,
}

impl LeaseIndex {
    fn read(rows: &impl Read) -> Result<Self, StoreError> {
        let mut index = Self::default();
        for (lease, vendors) in query::leases(rows)? {
            for (vendor, row) in vendors {
                if lease.state == LeaseState::Open {
                    index.open.entry(lease.session).or_default().insert(vendor);
                } else if !row.confirmed {
                    index.closing.entry(vendor).or_default().push(lease.lease);
                }
            }
        }
        for mover in query::sessions(rows)?
            .iter()
            .filter(|row| row.instance == MOVER_INSTANCE)
        {
            index.open.remove(&mover.session);
        }
        Ok(index)
    }

    /// Returns the vendors that a gateway could put into one chain with `vendor`, possibly with duplicates.
    pub(crate) fn chain_peers(&self, vendor: VendorId) -> impl Iterator<Item = VendorId> {
        self.open
            .values()
            .filter(move |vendors| vendors.contains(&vendor))
            .flatten()
            .copied()
    }
}
