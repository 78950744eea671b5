//! Tracks the leases at this vendor: which are closed, how much space each has used, and which copies are in
//! flight.
//!
//! The metadata service reuses a lease's uncommitted space once the vendor has confirmed the close, so no
//! chunk may be stored under the lease after that. Every incoming copy therefore needs an [`Admission`],
//! which is rejected if the lease is closed, if the copy would exceed the bytes that its access token allows,
//! or if the same copy is already being received. A copy that ends without being stored returns its space.
//!
//! Closing a lease rejects new copies immediately, but does not interrupt those in flight. The caller waits
//! for them with [`Leases::wait_idle`]. This state is only in memory; `maintenance/lease_closing.rs` persists
//! closures and evaluates the copies.

use crate::storage::device::record::ClosedState;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;
use ullage_model::ids::{CopyId, LeaseId};
use ullage_protocol::chunk::ChunkRejection;

#[derive(Default)]
struct LeaseUse {
    space: u64,
    in_flight: u64,
}

#[derive(Default)]
struct Inner {
    closed: ClosedState,
    uses: BTreeMap<LeaseId, LeaseUse>,
    in_flight: BTreeSet<CopyId>,
}

#[derive(Default)]
pub struct Leases {
    inner: Mutex<Inner>,
    idle: Notify,
}

/// A copy that is being received. Its ID and its space are reserved until this is dropped.
pub struct Admission {
    leases: Arc<Leases>,
    copy: CopyId,
    space: u64,
    stored: bool,
}

impl Admission {
    /// Marks the copy as stored, so that its space remains in use.
    pub fn mark_stored(&mut self) {
        self.stored = true;
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut inner = self.leases.inner.lock();
        inner.in_flight.remove(&self.copy);
        let closed = inner.closed.is_closed(self.copy.lease);
        if let Some(used) = inner.uses.get_mut(&self.copy.lease) {
            used.in_flight -= 1;
            if !self.stored {
                used.space -= self.space;
            }
            if used.in_flight == 0 && closed {
                inner.uses.remove(&self.copy.lease);
                self.leases.idle.notify_waiters();
            }
        }
    }
}

impl Leases {
    /// Starts with the closed leases that are recorded on the devices.
    #[must_use]
    pub fn new(closed: ClosedState) -> Self {
        Self {
            inner: Mutex::new(Inner {
                closed,
                ..Inner::default()
            }),
            idle: Notify::new(),
        }
    }

    /// Whether the space used under `lease` is known.
    #[must_use]
    pub fn is_counted(&self, lease: LeaseId) -> bool {
        self.inner.lock().uses.contains_key(&lease)
    }

    /// Sets the space used under `lease`, unless it is already known.
    pub fn count(&self, lease: LeaseId, space: u64) {
        self.inner
            .lock()
            .uses
            .entry(lease)
            .or_insert(LeaseUse { space, in_flight: 0 });
    }

    /// Reserves the ID of `copy`, and `space` bytes of its lease's `cap`.
    ///
    /// # Errors
    /// If the lease is closed or has too little space left, or the copy is already being received.
    pub fn admit(self: &Arc<Self>, copy: CopyId, space: u64, cap: u64) -> Result<Admission, ChunkRejection> {
        let mut inner = self.inner.lock();
        if inner.closed.is_closed(copy.lease) {
            return Err(ChunkRejection::LeaseClosed(copy.lease));
        }
        if inner.in_flight.contains(&copy) {
            return Err(ChunkRejection::Header(format!(
                "{copy} is already being received"
            )));
        }
        let used = inner.uses.entry(copy.lease).or_default();
        if used.space.saturating_add(space) > cap {
            return Err(ChunkRejection::AccessToken(format!(
                "{} of the {cap} bytes allowed under {} are already used, and the chunk needs {space} more",
                used.space, copy.lease
            )));
        }
        used.space += space;
        used.in_flight += 1;
        inner.in_flight.insert(copy);
        Ok(Admission {
            leases: Arc::clone(self),
            copy,
            space,
            stored: false,
        })
    }

    /// Whether `lease` is known to be closed.
    #[must_use]
    pub fn is_closed(&self, lease: LeaseId) -> bool {
        self.inner.lock().closed.is_closed(lease)
    }

    /// Returns the set of leases known to be closed.
    #[must_use]
    pub fn closed(&self) -> ClosedState {
        self.inner.lock().closed.clone()
    }

    /// Merges `closed` into the set of closed leases. Chunks under them are rejected from now on.
    pub fn merge_closed(&self, closed: &ClosedState) {
        let mut inner = self.inner.lock();
        inner.closed.merge(closed);
        let Inner { closed, uses, .. } = &mut *inner;
        uses.retain(|lease, used| used.in_flight > 0 || !closed.is_closed(*lease));
    }

    /// Closes leases. Chunks under them are rejected from now on.
    pub fn close(&self, leases: &[LeaseId]) {
        let mut inner = self.inner.lock();
        for lease in leases {
            inner.closed.close(*lease);
        }
    }

    /// Returns when no copy under `lease` is in flight.
    pub async fn wait_idle(&self, lease: LeaseId) {
        loop {
            let notified = self.idle.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if self
                .inner
                .lock()
                .uses
                .get(&lease)
                .is_none_or(|used| used.in_flight == 0)
            {
                return;
            }
            notified.await;
        }
    }
}
