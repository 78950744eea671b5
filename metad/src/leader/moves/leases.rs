//! The leases that the leader's session holds for moves. Each lease is for one class, and each move takes its
//! space from a lease locally, without a Raft command. The moves task requests another lease when none has
//! space at a move's targets.
//!
//! The space of an aborted move is not reused, because the target may have stored the copy. It is freed when
//! the lease closes. A lease is renewed only while it has moves in flight, and is otherwise returned shortly
//! before it expires, or as soon as there is nothing to move.

use std::time::Duration;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::fat::rows::{CopyKind, CopyRow, CopyState};
use ullage_model::ids::{LeaseId, VendorId};
use ullage_model::limits::{LEASE_MS, LEASES_PER_SESSION};

/// A lease is not used for new moves once it has less than this time left, because a copy must arrive and be
/// committed before its lease closes.
const REMAINING_MS_MIN: u64 = 30_000;
/// The delay before another lease is requested, after no space was found for a class.
const LEASE_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The space for one copy at one vendor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MovePlacement {
    pub(crate) vendor: VendorId,
    pub(crate) lease: LeaseId,
    pub(crate) device_class: String,
}

impl MovePlacement {
    /// Returns the row of the copy, or of `shard`, once it is stored here.
    pub(crate) fn copy_row(&self, shard: Option<u8>, pieces: u32) -> CopyRow {
        CopyRow {
            vendor: self.vendor,
            lease: self.lease,
            device_class: self.device_class.clone(),
            pieces,
            score: 0,
            state: CopyState::Good,
            kind: shard.map_or(CopyKind::Whole, CopyKind::Shard),
        }
    }
}

#[derive(Debug)]
struct MoveLease {
    lease: LeaseId,
    class: String,
    deadline: ClusterTime,
    rows: Vec<(VendorId, String, u64)>,
    outstanding: usize,
}

/// The leases of the leader's session.
#[derive(Debug, Default)]
pub(crate) struct MoveLeases {
    leases: Vec<MoveLease>,
    /// The recent lease requests that found no space: the class, the vendors and the time.
    rejections: Vec<(String, Vec<VendorId>, MonotonicTime)>,
}

impl MoveLeases {
    /// Adds a new lease.
    pub(crate) fn add(
        &mut self,
        lease: LeaseId,
        class: String,
        deadline: ClusterTime,
        rows: Vec<(VendorId, String, u64)>,
    ) {
        self.leases.push(MoveLease {
            lease,
            class,
            deadline,
            rows,
            outstanding: 0,
        });
    }

    /// Takes `bytes` of space for `class` at the first of `targets` that has enough.
    pub(crate) fn take(
        &mut self,
        class: &str,
        targets: &[VendorId],
        bytes: u64,
        now: ClusterTime,
    ) -> Option<MovePlacement> {
        for &vendor in targets {
            let usable = |entry: &&mut MoveLease| {
                entry.class == class && entry.deadline.since(now) >= REMAINING_MS_MIN
            };
            for entry in self.leases.iter_mut().filter(usable) {
                let has = |row: &&mut (VendorId, String, u64)| row.0 == vendor && row.2 >= bytes;
                if let Some((_, device_class, unused)) = entry.rows.iter_mut().find(has) {
                    *unused -= bytes;
                    entry.outstanding += 1;
                    return Some(MovePlacement {
                        vendor,
                        lease: entry.lease,
                        device_class: device_class.clone(),
                    });
                }
            }
        }
        None
    }

    /// Records that the move which used `placed` has been committed or aborted.
    pub(crate) fn finish(&mut self, placed: &MovePlacement) {
        if let Some(entry) = self.leases.iter_mut().find(|entry| entry.lease == placed.lease) {
            entry.outstanding = entry.outstanding.saturating_sub(1);
        }
    }

    /// Returns the `bytes` that were taken for a move that was never ordered.
    pub(crate) fn put_back(&mut self, placed: &MovePlacement, bytes: u64) {
        self.finish(placed);
        let lease = self.leases.iter_mut().filter(|entry| entry.lease == placed.lease);
        let mut rows = lease.flat_map(|entry| &mut entry.rows);
        if let Some(row) = rows.find(|row| row.0 == placed.vendor && row.1 == placed.device_class) {
            row.2 += bytes;
        }
    }

    /// Records that no space was found for `class` at any of `targets`.
    pub(crate) fn record_rejection(&mut self, class: &str, targets: Vec<VendorId>, now: MonotonicTime) {
        self.rejections
            .retain(|(_, _, at)| now.since(*at) < LEASE_RETRY_DELAY);
        self.rejections.push((class.to_owned(), targets, now));
    }

    /// Whether it is worth requesting a lease for `class` at `targets` now.
    pub(crate) fn may_request(&self, class: &str, targets: &[VendorId], now: MonotonicTime) -> bool {
        let is_recent = |(rejected_class, vendors, since): &(String, Vec<VendorId>, MonotonicTime)| {
            rejected_class == class
                && now.since(*since) < LEASE_RETRY_DELAY
                && targets.iter().all(|target| vendors.contains(target))
        };
        !self.rejections.iter().any(is_recent)
    }

    /// Returns a lease that has moves in flight and is due for renewal.
    pub(crate) fn to_renew(&self, now: ClusterTime) -> Option<LeaseId> {
        let due = |entry: &&MoveLease| entry.outstanding > 0 && entry.deadline.since(now) < LEASE_MS;
        self.leases
            .iter()
            .find(|entry| entry.deadline > now && due(entry))
            .map(|entry| entry.lease)
    }

    /// Sets the deadline of a lease. Pass a deadline in the past if the lease could not be renewed.
    pub(crate) fn renewed(&mut self, lease: LeaseId, deadline: ClusterTime) {
        if let Some(entry) = self.leases.iter_mut().find(|entry| entry.lease == lease) {
            entry.deadline = deadline;
        }
    }

    /// Removes and returns a lease that should be given back: one without moves in flight that is about to
    /// expire, or any such lease if there is nothing to move (`idle`).
    pub(crate) fn take_unused(&mut self, now: ClusterTime, idle: bool) -> Option<LeaseId> {
        self.leases.retain(|entry| entry.deadline > now);
        // A fast repair uses up leases faster than they expire.
        let has_many = self.leases.len() > LEASES_PER_SESSION / 2;
        let is_unused = |entry: &MoveLease| {
            entry.outstanding == 0 && (idle || has_many || entry.deadline.since(now) < REMAINING_MS_MIN)
        };
        let at = self.leases.iter().position(is_unused)?;
        Some(self.leases.remove(at).lease)
    }

    /// Forgets all leases, after the session has ended.
    pub(crate) fn clear(&mut self) {
        self.leases.clear();
        self.rejections.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterTime, LeaseId, MoveLeases, VendorId};
    use ullage_model::cluster_time::MonotonicTime;

    const A: VendorId = VendorId(1);
    const B: VendorId = VendorId(2);

    #[test]
    fn takes_space_from_first_target_that_has_enough() {
        let mut leases = MoveLeases::default();
        let rows = vec![(A, "hdd".to_owned(), 100), (B, "ssd".to_owned(), 50)];
        leases.add(LeaseId(7), "STANDARD".to_owned(), ClusterTime(60_000), rows);
        let now = ClusterTime(0);
        let mut take = |targets: &[VendorId], bytes| {
            leases
                .take("STANDARD", targets, bytes, now)
                .map(|placed| placed.vendor)
        };
        assert_eq!(take(&[B, A], 40), Some(B));
        assert_eq!(
            take(&[B, A], 40),
            Some(A),
            "only 10 bytes are left at the first target"
        );
        assert_eq!(take(&[B], 40), None);
        assert_eq!(leases.take("OTHER", &[A], 1, now), None);
        let late = ClusterTime(40_000);
        assert_eq!(
            leases.take("STANDARD", &[A], 1, late),
            None,
            "the lease expires soon"
        );
    }

    #[test]
    fn lease_is_returned_when_no_move_is_in_flight() {
        let mut leases = MoveLeases::default();
        let rows = vec![(A, "hdd".to_owned(), 100)];
        leases.add(LeaseId(7), "STANDARD".to_owned(), ClusterTime(60_000), rows);
        let placed = leases.take("STANDARD", &[A], 1, ClusterTime(0));
        assert_eq!(
            leases.take_unused(ClusterTime(0), true),
            None,
            "a move is in flight"
        );
        assert_eq!(
            leases.to_renew(ClusterTime(0)),
            None,
            "the lease has enough time left"
        );
        assert_eq!(leases.to_renew(ClusterTime(1)), Some(LeaseId(7)));
        leases.renewed(LeaseId(7), ClusterTime(90_000));
        assert_eq!(leases.to_renew(ClusterTime(1)), None);
        leases.renewed(LeaseId(7), ClusterTime::default());
        assert_eq!(leases.to_renew(ClusterTime(1)), None, "the lease has ended early");
        leases.renewed(LeaseId(7), ClusterTime(90_000));
        leases.finish(&placed.expect("leased space"));
        assert_eq!(
            leases.take_unused(ClusterTime(0), false),
            None,
            "more moves may follow"
        );
        assert_eq!(leases.take_unused(ClusterTime(0), true), Some(LeaseId(7)));
        assert_eq!(leases.take_unused(ClusterTime(0), true), None);
    }

    #[test]
    fn rejected_lease_request_is_not_repeated_immediately() {
        let mut leases = MoveLeases::default();
        leases.record_rejection("STANDARD", vec![A], MonotonicTime::from_secs(10));
        assert!(!leases.may_request("STANDARD", &[A], MonotonicTime::from_secs(11)));
        assert!(
            leases.may_request("STANDARD", &[A, B], MonotonicTime::from_secs(11)),
            "another vendor may have space"
        );
        assert!(leases.may_request("OTHER", &[A], MonotonicTime::from_secs(11)));
        assert!(leases.may_request("STANDARD", &[A], MonotonicTime::from_secs(12)));
    }
}
