//! The gateway's side of leases (provisional FATs): the space that a session holds, by class and vendor.
//!
//! A lease locks space at several vendors for one session and one class. Writes take space for their copies
//! from it locally, so they do not wait for Raft. The next lease is requested when less than a quarter of the
//! space is left, or before the access tokens expire. The requested size doubles when leases are consumed
//! quickly, and halves when one expires mostly unused.
//!
//! A lease is retired when its access tokens are about to expire, when it is used up or idle, or when a class
//! has too many leases. It is also retired soon after it becomes dirty, which means that a copy was sent
//! under it but never committed: vendors delete such copies only when the lease closes. A retired lease
//! accepts no new copies. It is renewed while copies are outstanding, and returned once there are none.
//!
//! A failed request is cached briefly, so that a full cluster does not cause one request per write. This
//! module is pure apart from a lock; [`super::session`] and [`super::session_keeper`] make the calls to the
//! metadata service.

mod allocation;
mod reserved;

use crate::error::Error;
use crate::limits::{
    DIRTY_LEASE_TIMEOUT, LEASE_BYTES, LEASE_GROWS_BELOW, LEASE_IDLE_TIMEOUT, LEASE_RENEW_MARGIN_MS,
    LEASES_PER_CLASS, NEXT_LEASE_MARGIN_MS, TOKEN_EXPIRY_MARGIN_MS,
};
use std::time::Duration;

use allocation::Stage;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::codec;
use ullage_model::fat::placement;
use ullage_model::fat::rows::ClassRow;
use ullage_model::ids::{ChunkId, LeaseId, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units::disk_space;
use ullage_protocol::chunk::{AccessToken, AccessTokenBody};
use ullage_protocol::metad::ProvisionalFat;

pub use allocation::Placement;
pub use reserved::{ReservationKey, ReservationPools};

/// The current time on both clocks that leases depend on.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The gateway's monotonic clock.
    pub local: MonotonicTime,
    /// Cluster time, extrapolated.
    pub cluster: ClusterTime,
}

/// The leases that one session holds, either for general use or from one reservation.
#[derive(Debug, Default)]
pub struct LeasePool {
    reserved: Option<ReservationKey>,
    classes: Mutex<BTreeMap<String, ClassLeases>>,
}

#[derive(Debug)]
struct ClassLeases {
    leases: Vec<Lease>,
    /// The bytes per vendor to request in the next lease.
    request_bytes: u64,
    requesting: bool,
    rejection: Option<(MonotonicTime, Error)>,
    changed: Arc<Notify>,
    used_at: MonotonicTime,
}

impl Default for ClassLeases {
    fn default() -> Self {
        Self {
            leases: Vec::new(),
            request_bytes: LEASE_BYTES.initial,
            requesting: false,
            rejection: None,
            changed: Arc::new(Notify::new()),
            used_at: MonotonicTime::ORIGIN,
        }
    }
}

#[derive(Debug)]
struct Lease {
    lease: LeaseId,
    rows: Vec<Row>,
    locked: u64,
    token_deadline: ClusterTime,
    deadline: ClusterTime,
    opened: MonotonicTime,
    next_chunk: u32,
    /// The number of copies placed under this lease that are neither committed nor abandoned.
    outstanding: u32,
    dirty_since: Option<MonotonicTime>,
    /// A retiring lease accepts no more copies, and is returned when none are outstanding.
    retiring: bool,
}

#[derive(Debug)]
struct Row {
    vendor: VendorId,
    device_class: String,
    unused: u64,
    access_token: AccessToken,
}

impl Row {
    fn fits(&self, class: &ClassRow, space: u64) -> bool {
        self.unused >= space && placement::allows_device_class(class, &self.device_class)
    }
}

impl Lease {
    fn unused(&self) -> u64 {
        self.rows.iter().map(|row| row.unused).sum()
    }

    fn accepts_copies(&self, now: Now) -> bool {
        // Leases are renewed well before this point. One whose renewal failed must not accept copies, because
        // it might expire before they are committed.
        let until = self.token_deadline.min(self.deadline);
        !self.retiring && now.cluster.plus(TOKEN_EXPIRY_MARGIN_MS) < until
    }

    fn row(&mut self, vendor: VendorId) -> Option<&mut Row> {
        self.rows.iter_mut().find(|row| row.vendor == vendor)
    }
}

fn find<'a>(
    classes: &'a mut BTreeMap<String, ClassLeases>,
    class: &str,
    lease: LeaseId,
) -> Option<&'a mut Lease> {
    classes
        .get_mut(class)?
        .leases
        .iter_mut()
        .find(|entry| entry.lease == lease)
}

/// A request that must be sent to the metadata service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseAction {
    /// Return this lease, which has already been removed from the pool.
    Return(LeaseId),
    /// Renew this lease, because chunks placed under it are not committed yet.
    Renew(LeaseId),
    /// Request another lease for this class before the access tokens expire.
    Request(String),
}

impl LeasePool {
    /// Creates an empty pool for a reservation.
    #[must_use]
    pub fn for_reservation(reserved: ReservationKey) -> Self {
        Self {
            reserved: Some(reserved),
            ..Self::default()
        }
    }

    /// Returns the pool's reservation, or `None` for the general pool.
    #[must_use]
    pub fn reserved(&self) -> Option<ReservationKey> {
        self.reserved
    }

    /// Whether the pool has no leases, no request in progress and no cached rejection.
    #[must_use]
    pub fn is_unused(&self, now: Now) -> bool {
        let is_rejected = |entry: &ClassLeases| {
            entry
                .rejection
                .as_ref()
                .is_some_and(|(until, _)| now.local < *until)
        };
        self.lock()
            .values()
            .all(|entry| entry.leases.is_empty() && !entry.requesting && !is_rejected(entry))
    }

    /// Returns the vendors that have at least `space` bytes left for `class`, with their unused bytes. Skips
    /// space on devices that the class does not currently allow, which was leased before the class changed.
    #[must_use]
    pub fn vendors(&self, class: &ClassRow, space: u64, now: Now) -> Vec<(VendorId, u64)> {
        let classes = self.lock();
        let mut vendors: Vec<(VendorId, u64)> = Vec::new();
        for lease in classes
            .get(&class.name)
            .iter()
            .flat_map(|class| &class.leases)
            .filter(|it| it.accepts_copies(now))
        {
            for row in lease.rows.iter().filter(|row| row.fits(class, space)) {
                match vendors.iter_mut().find(|(vendor, _)| *vendor == row.vendor) {
                    Some((_, unused)) => *unused += row.unused,
                    None => vendors.push((row.vendor, row.unused)),
                }
            }
        }
        vendors
    }

    /// Takes `space` bytes at `vendor`, if a lease still has that much.
    #[must_use]
    pub fn take(
        self: &Arc<Self>,
        class: &ClassRow,
        vendor: VendorId,
        space: u64,
        now: Now,
    ) -> Option<Placement> {
        let mut classes = self.lock();
        let entry = classes.get_mut(&class.name)?;
        // Oldest first, so that leases are used up and returned one after the other.
        let lease = entry
            .leases
            .iter_mut()
            .filter(|lease| lease.accepts_copies(now))
            .find(|lease| {
                lease
                    .rows
                    .iter()
                    .any(|row| row.vendor == vendor && row.fits(class, space))
            })?;
        let id = lease.lease;
        let row = lease.row(vendor)?;
        row.unused -= space;
        let placement = Placement {
            vendor,
            lease: id,
            device_class: row.device_class.clone(),
            access_token: row.access_token.clone(),
            score: 0,
            space,
            stage: Stage::Reserved,
            class: class.name.clone(),
            lease_pool: Arc::clone(self),
            local: now.local,
        };
        lease.outstanding += 1;
        Some(placement)
    }

    /// Allocates a chunk id under `lease`, and the following ids for the chunk's `shards`. Returns `None` if the
    /// lease is not in the pool or its counter is exhausted.
    #[must_use]
    pub fn next_chunk_id(&self, class: &str, lease: LeaseId, shards: u8) -> Option<ChunkId> {
        let mut classes = self.lock();
        let entry = find(&mut classes, class, lease)?;
        let counter = entry.next_chunk;
        entry.next_chunk = counter.checked_add(1 + u32::from(shards))?;
        Some(ChunkId { lease, counter })
    }

    /// Returns when the newest lease of `class` was received, and its vendors. These are either all the
    /// vendors that were available, or enough of them.
    #[must_use]
    pub fn newest(&self, class: &str) -> Option<(MonotonicTime, Vec<VendorId>)> {
        let classes = self.lock();
        let newest = classes
            .get(class)?
            .leases
            .iter()
            .max_by_key(|lease| lease.opened)?;
        let vendors = newest.rows.iter().map(|row| row.vendor).collect();
        Some((newest.opened, vendors))
    }

    /// Whether the next lease of `class` should be requested now, because less than a quarter of the space is
    /// left.
    #[must_use]
    pub fn is_low(&self, class: &str, now: Now) -> bool {
        let (locked, unused) = {
            let classes = self.lock();
            let Some(entry) = classes.get(class) else {
                return true;
            };
            let active = entry.leases.iter().filter(|lease| lease.accepts_copies(now));
            active.fold((0, 0), |(locked, unused), lease| {
                (locked + lease.locked, unused + lease.unused())
            })
        };
        unused < locked / 4
    }

    /// Marks `class` as in use, so that its leases are not returned as idle. Returns a handle that is
    /// notified when a lease request succeeds or fails.
    #[must_use]
    pub fn mark_in_use(&self, class: &str, now: MonotonicTime) -> Arc<Notify> {
        let mut classes = self.lock();
        let entry = match classes.get_mut(class) {
            Some(entry) => entry,
            None => classes.entry(class.to_owned()).or_default(),
        };
        entry.used_at = now;
        Arc::clone(&entry.changed)
    }

    /// Returns the error of the last lease request, if it is still cached.
    #[must_use]
    pub fn cached_rejection(&self, class: &str, now: MonotonicTime) -> Option<Error> {
        let classes = self.lock();
        let (until, reason) = classes.get(class)?.rejection.as_ref()?;
        (now < *until).then(|| reason.clone())
    }

    /// Starts a lease request for `class`, and returns the bytes to request per vendor. Returns `None` if a
    /// request is already in progress or a rejection is cached. Otherwise the caller must call
    /// [`LeasePool::finish_request`].
    #[must_use]
    pub fn begin_request(&self, class: &str, now: Now) -> Option<u64> {
        let mut classes = self.lock();
        let entry = classes.entry(class.to_owned()).or_default();
        if entry.requesting
            || entry
                .rejection
                .as_ref()
                .is_some_and(|(until, _)| now.local < *until)
        {
            return None;
        }
        entry.requesting = true;
        let newest = entry
            .leases
            .iter()
            .filter(|lease| lease.accepts_copies(now))
            .map(|lease| lease.opened)
            .max();
        if newest.is_some_and(|opened| now.local.since(opened) < LEASE_GROWS_BELOW) {
            entry.request_bytes = (entry.request_bytes * 2).min(LEASE_BYTES.max);
        }
        Some(entry.request_bytes)
    }

    /// Records the result of a lease request. An error comes with the duration for which to cache it.
    pub fn finish_request(&self, class: &str, now: Now, result: Result<ProvisionalFat, (Duration, Error)>) {
        let mut classes = self.lock();
        let entry = classes.entry(class.to_owned()).or_default();
        entry.requesting = false;
        match result {
            Ok(fat) => {
                entry.rejection = None;
                entry.add(fat, now);
            }
            Err((ttl, reason)) => entry.rejection = Some((now.local + ttl, reason)),
        }
        entry.changed.notify_waiters();
    }

    /// Returns the actions that are due, and removes the leases that are to be returned from the pool.
    #[must_use]
    pub fn due_actions(&self, now: Now) -> Vec<LeaseAction> {
        let mut due_actions = Vec::new();
        for (class, entry) in self.lock().iter_mut() {
            entry.due_actions(class, now, &mut due_actions);
        }
        due_actions
    }

    /// Permanently retires all leases because their session is ending, and returns their ids.
    #[must_use]
    pub fn retire_all(&self) -> Vec<LeaseId> {
        let mut classes = self.lock();
        let leases = classes.values_mut().flat_map(|class| &mut class.leases);
        leases
            .map(|lease| {
                lease.retiring = true;
                lease.lease
            })
            .collect()
    }

    #[must_use]
    pub fn lease_ids(&self) -> BTreeSet<LeaseId> {
        let classes = self.lock();
        classes
            .values()
            .flat_map(|class| &class.leases)
            .map(|lease| lease.lease)
            .collect()
    }

    /// Returns the number of leases and their total unused bytes.
    #[must_use]
    pub fn totals(&self) -> (usize, u64) {
        let classes = self.lock();
        let leases = classes.values().flat_map(|class| &class.leases);
        leases.fold((0, 0), |(count, unused), lease| {
            (count + 1, unused + lease.unused())
        })
    }

    /// Releases the unused space of a recalled lease, and returns the bytes by which to shrink it at each
    /// vendor.
    #[must_use]
    pub fn recall(&self, lease: LeaseId) -> Vec<(VendorId, u64)> {
        let mut classes = self.lock();
        let lease = classes
            .values_mut()
            .flat_map(|class| &mut class.leases)
            .find(|entry| entry.lease == lease);
        lease.map(Lease::take_unused).unwrap_or_default()
    }

    /// Releases the unused space of all other classes, so that `class` can lease it.
    #[must_use]
    pub fn release_other_classes(&self, class: &str) -> Vec<(LeaseId, Vec<(VendorId, u64)>)> {
        let mut classes = self.lock();
        let others = classes.iter_mut().filter(|(name, _)| name.as_str() != class);
        let leases = others.flat_map(|(_, entry)| &mut entry.leases);
        leases
            .map(|lease| (lease.lease, lease.take_unused()))
            .filter(|(_, rows)| !rows.is_empty())
            .collect()
    }

    /// Removes a lease that the metadata service reports as closing or unknown, so that nothing more is
    /// placed under it.
    pub fn closed(&self, lease: LeaseId) {
        let mut classes = self.lock();
        for entry in classes.values_mut() {
            entry.leases.retain(|it| it.lease != lease);
        }
    }

    /// Records the new deadline of a lease.
    pub fn renewed(&self, lease: LeaseId, deadline: ClusterTime) {
        let mut classes = self.lock();
        for entry in classes.values_mut().flat_map(|class| &mut class.leases) {
            if entry.lease == lease {
                entry.deadline = deadline;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, ClassLeases>> {
        self.classes.lock()
    }
}

impl Lease {
    fn take_unused(&mut self) -> Vec<(VendorId, u64)> {
        let rows = self.rows.iter_mut().filter(|row| row.unused > 0);
        rows.map(|row| (row.vendor, std::mem::take(&mut row.unused)))
            .collect()
    }
}

impl ClassLeases {
    fn add(&mut self, fat: ProvisionalFat, now: Now) {
        // Unless its access tokens have their own deadline, they expire with the lease.
        let deadline_of = |token: &AccessToken| {
            codec::decode::<AccessTokenBody>(&token.body)
                .ok()
                .map(|body| body.deadline)
        };
        let token_deadline = fat
            .rows
            .iter()
            .filter_map(|row| deadline_of(&row.access_token))
            .min();
        // Never retire the new lease, because it may have exactly the space that the others lack.
        let active = self.leases.iter().filter(|lease| !lease.retiring).count();
        if active >= LEASES_PER_CLASS {
            let emptiest = self.leases.iter_mut().filter(|lease| !lease.retiring);
            if let Some(lease) = emptiest.min_by_key(|lease| lease.unused()) {
                lease.retiring = true;
            }
        }
        self.leases.push(Lease {
            lease: fat.lease,
            locked: fat.rows.iter().map(|row| row.bytes).sum(),
            token_deadline: token_deadline.unwrap_or(fat.deadline),
            deadline: fat.deadline,
            opened: now.local,
            next_chunk: 0,
            outstanding: 0,
            dirty_since: None,
            retiring: false,
            rows: fat
                .rows
                .into_iter()
                .map(|row| Row {
                    vendor: row.vendor,
                    device_class: row.device_class,
                    unused: row.bytes,
                    access_token: row.access_token,
                })
                .collect(),
        });
    }

    fn due_actions(&mut self, class: &str, now: Now, due_actions: &mut Vec<LeaseAction>) {
        // Copies that are queued for a slow vendor may need the access tokens of a successor lease.
        let idle = now.local.since(self.used_at) > LEASE_IDLE_TIMEOUT
            && self.leases.iter().all(|lease| lease.outstanding == 0);
        let min_space = disk_space(FRAME_BYTES, 1);
        for lease in &mut self.leases {
            let age = |since: MonotonicTime| now.local.since(since);
            let expiring = now.cluster.plus(TOKEN_EXPIRY_MARGIN_MS) >= lease.token_deadline;
            let dirty = lease
                .dirty_since
                .is_some_and(|since| age(since) > DIRTY_LEASE_TIMEOUT);
            let used_up = lease.rows.iter().all(|row| row.unused < min_space);
            if expiring && !lease.retiring && lease.unused() > lease.locked / 4 * 3 {
                self.request_bytes = (self.request_bytes / 2).max(LEASE_BYTES.min);
            }
            lease.retiring |= expiring || dirty || used_up || idle;
        }
        let expires_soon = |lease: &Lease| now.cluster.plus(NEXT_LEASE_MARGIN_MS) >= lease.token_deadline;
        let all_expire = self
            .leases
            .iter()
            .all(|lease| lease.retiring || expires_soon(lease));
        if !idle && all_expire && !self.leases.is_empty() {
            due_actions.push(LeaseAction::Request(class.to_owned()));
        }
        self.leases.retain(|lease| {
            let is_finished = lease.retiring && lease.outstanding == 0;
            if is_finished {
                due_actions.push(LeaseAction::Return(lease.lease));
            } else if now.cluster.plus(LEASE_RENEW_MARGIN_MS) >= lease.deadline {
                due_actions.push(LeaseAction::Renew(lease.lease));
            }
            !is_finished
        });
    }
}

#[cfg(test)]
mod tests;
