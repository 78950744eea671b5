//! Notifies a follower's append stream of the index for which reads on that follower are waiting.
//!
//! The stream normally holds entries and the commit index back until the follower has synced earlier ones. A follower applies
//! committed entries without syncing them, so a read need not wait for that.

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

/// The demand of each member that has an open stream.
#[derive(Default)]
pub(super) struct ReadDemands(Mutex<BTreeMap<u64, Weak<ReadDemand>>>);

#[derive(Default)]
pub(super) struct ReadDemand {
    index: AtomicU64,
    stream: AtomicWaker,
}

impl ReadDemands {
    pub(super) fn register_stream(&self, node: u64) -> Arc<ReadDemand> {
        let demand = Arc::new(ReadDemand::default());
        let mut demands = self.0.lock();
        demands.retain(|_, demand| demand.strong_count() > 0);
        demands.insert(node, Arc::downgrade(&demand));
        demand
    }

    pub(super) fn raise(&self, node: u64, index: u64) {
        let demand = self.0.lock().get(&node).and_then(Weak::upgrade);
        if let Some(demand) = demand
            && demand.index.fetch_max(index, Ordering::AcqRel) < index
        {
            demand.stream.wake();
        }
    }
}

impl ReadDemand {
    /// Returns the highest read index so far, and wakes `waker` when it rises.
    pub(super) fn watch(&self, waker: &Waker) -> u64 {
        self.stream.register(waker);
        self.index.load(Ordering::Acquire)
    }
}
