//! Reads ahead the shards that other vendors will request for their rebuilds.
//!
//! Neighbouring shards are requested by different rebuilders at different times, so each would cost a seek. The
//! leader therefore announces them, and the request for one also queues others in `move_reader`. Waiting for a
//! request lets announcements accumulate. The vendor's move window bounds the announced shards and their bytes.

use super::Storage;
use super::device::time_share::Priority;
use super::move_reader::QueuedReads;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::ids::CopyId;

/// The number of other shards that one request queues. Even if scattered, they take a spinning disk about a second.
const READ_AHEAD_SHARDS: usize = 64;
/// A request after a pause of this length probably starts a repair, whose announcements a heartbeat must fetch.
const IDLE_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct SourceShards {
    /// The value is `None` until the shard is requested or chosen for read-ahead.
    announced: BTreeMap<CopyId, Option<QueuedReads>>,
    requested_at: Option<Instant>,
}

impl SourceShards {
    /// Replaces the shards with the leader's latest list.
    pub(crate) fn announce(&mut self, shards: &[CopyId]) {
        let mut earlier = std::mem::take(&mut self.announced);
        self.announced = shards
            .iter()
            .map(|copy| (*copy, earlier.remove(copy).flatten()))
            .collect();
    }

    /// Returns the reads that were already queued for `copy`, and the other shards to queue now.
    fn request(&mut self, copy: CopyId) -> (QueuedReads, Vec<CopyId>) {
        let Some(state) = self.announced.get_mut(&copy) else {
            return (Vec::new(), Vec::new());
        };
        if let Some(reads) = state.replace(Vec::new()) {
            return (reads, Vec::new());
        }
        let mut others = Vec::new();
        let unread = self.announced.iter_mut().filter(|(_, state)| state.is_none());
        for (other, state) in unread.take(READ_AHEAD_SHARDS) {
            *state = Some(Vec::new());
            others.push(*other);
        }
        (Vec::new(), others)
    }
}

impl Storage {
    /// Like [`Storage::prefetch`], for a shard that a rebuilder has requested.
    pub(crate) async fn prefetch_shard(self: &Arc<Self>, copy: CopyId, priority: Priority) {
        let previous = self.source_shards.lock().requested_at.replace(Instant::now());
        if previous.is_none_or(|at| at.elapsed() >= IDLE_TIME) {
            self.report.notify_one();
        }
        let (mut reads, others) = self.source_shards.lock().request(copy);
        if reads.is_empty() {
            reads = self.queue_reads(copy, priority).await;
        }
        for other in others {
            let queued = self.queue_reads(other, priority).await;
            if let Some(state) = self.source_shards.lock().announced.get_mut(&other) {
                *state = Some(queued);
            }
        }
        futures::future::join_all(reads).await;
    }
}

#[cfg(test)]
mod tests {
    use super::{CopyId, READ_AHEAD_SHARDS, SourceShards};
    use ullage_model::ids::LeaseId;

    #[test]
    fn reads_each_announced_shard_ahead_once() {
        let copies = Vec::from_iter((0..100).map(|lease| CopyId {
            lease: LeaseId(lease),
            ..CopyId::default()
        }));
        let mut shards = SourceShards::default();
        shards.announce(&copies[..99]);
        assert!(shards.request(copies[99]).1.is_empty());
        assert_eq!(shards.request(copies[0]).1, &copies[1..=READ_AHEAD_SHARDS]);
        shards.announce(&copies[1..]);
        assert!(shards.request(copies[1]).1.is_empty());
        assert_eq!(shards.request(copies[99]).1, &copies[READ_AHEAD_SHARDS + 1..99]);
        shards.announce(&[]);
        assert!(shards.announced.is_empty());
    }
}
