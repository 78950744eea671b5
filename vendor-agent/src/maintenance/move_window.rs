//! Decides how many sends, or rebuilds, run at once.
//!
//! Between vendors on a fast network the disks are the limit, and they need many moves at once to form batches.
//! The leader marks such moves as *batched*. They are limited by a window of bytes, which grows while moves
//! finish quickly and shrinks when they do not, so it never queues more than a few seconds of data on the link.
//!
//! On a slow link, many moves would crowd out the clients. Only a few *paced* moves run at once, and while
//! clients are active only one, which is followed by a pause. A link that turns out to be too slow for even the
//! smallest window has all its moves paced.

use crate::data_path::clients::ClientActivity;
use crate::data_path::traffic::Traffic;
use crate::storage::device::time_share::{Priority, TURN_BYTES};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::ids::ChunkId;

/// A smaller move counts as this many bytes, because it may cost a seek.
const MOVE_BYTES_MIN: u64 = 128 * 1024;
/// A faster move widens the window by its size, and a slower one narrows it.
const TARGET_DURATION: Duration = Duration::from_secs(2);
/// The link is slow if two successive moves take this long in the smallest window, which is about 30 Mbit/s.
const SLOW_DURATION: Duration = Duration::from_secs(4);
/// Batching is tried again when no move has exceeded [`TARGET_DURATION`] for this long.
const SLOW_TTL: Duration = Duration::from_secs(30);

pub(crate) struct MoveWindow {
    /// The number of paced moves while no client is active.
    paced_max: usize,
    clients: Arc<ClientActivity>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    batched: BTreeSet<ChunkId>,
    bytes_max: u64,
    /// How far the window has grown beyond [`TURN_BYTES`].
    growth: u64,
    batched_bytes: u64,
    paced: usize,
    slow_at: Option<Instant>,
    /// When a first slow move ended. It and the moves beside it may only have waited for a disk to spin up.
    suspected_at: Option<Instant>,
}

/// A running move's part of the window, until it is dropped.
pub(super) struct MoveSlot<'a> {
    window: &'a MoveWindow,
    /// `None` for a paced move.
    bytes: Option<u64>,
    had_smallest_window: bool,
    started_at: Instant,
}

impl MoveWindow {
    pub(super) fn new(paced_max: usize, clients: &Arc<ClientActivity>) -> Self {
        Self {
            paced_max,
            clients: Arc::clone(clients),
            state: Mutex::default(),
        }
    }

    /// Sets the moves that may be batched, and the size up to which the window may grow.
    pub(crate) fn set_batched(&self, chunks: &[ChunkId], bytes_max: u64) {
        let mut state = self.state.lock();
        state.batched = chunks.iter().copied().collect();
        state.bytes_max = bytes_max;
    }

    pub(crate) fn is_link_slow(&self) -> bool {
        self.state.lock().is_link_slow()
    }

    /// Returns a slot for a move of `bytes` if it may start now.
    pub(super) fn try_start(&self, chunk: ChunkId, bytes: u64) -> Option<MoveSlot<'_>> {
        let mut state = self.state.lock();
        let is_batched = state.batched.contains(&chunk) && !state.is_link_slow();
        let bytes = is_batched.then_some(bytes.max(MOVE_BYTES_MIN));
        let paced_max = || {
            if self.clients.has_priority() {
                1
            } else {
                self.paced_max
            }
        };
        match bytes {
            Some(bytes) if state.batched_bytes < (TURN_BYTES + state.growth).min(state.bytes_max) => {
                state.batched_bytes += bytes
            }
            None if state.paced < paced_max() => state.paced += 1,
            _ => return None,
        }
        Some(MoveSlot {
            window: self,
            bytes,
            had_smallest_window: state.growth == 0,
            started_at: Instant::now(),
        })
    }
}

impl State {
    fn is_link_slow(&self) -> bool {
        self.slow_at.is_some_and(|at| at.elapsed() < SLOW_TTL)
    }
}

impl MoveSlot<'_> {
    pub(super) fn is_batched(&self) -> bool {
        self.bytes.is_some()
    }

    /// Adapts the window to the duration of a move without faults. A timeout would say nothing about the link.
    pub(super) fn record_success(&self) {
        let elapsed = self.started_at.elapsed();
        let mut state = self.window.state.lock();
        let bytes = self.bytes.unwrap_or(0);
        if elapsed < TARGET_DURATION {
            state.growth = (state.growth + bytes).min(state.bytes_max);
            return;
        }
        state.growth = state.growth.saturating_sub(bytes);
        if state.is_link_slow() {
            state.slow_at = Some(Instant::now());
        } else if self.is_batched() && self.had_smallest_window && elapsed >= SLOW_DURATION {
            match state.suspected_at {
                Some(at) if self.started_at < at => {}
                Some(at) if self.started_at < at + SLOW_TTL => state.slow_at = Some(Instant::now()),
                _ => state.suspected_at = Some(Instant::now()),
            }
        }
    }

    /// Frees the slot. After a paced move, active clients first get their share of the link.
    pub(super) async fn finish(self, is_urgent: bool) {
        if !self.is_batched() && self.window.clients.has_priority() {
            let priority = if is_urgent {
                Priority::Urgent
            } else {
                Priority::Routine
            };
            sleep(priority.pause_after(self.started_at.elapsed())).await;
        }
    }
}

impl Drop for MoveSlot<'_> {
    fn drop(&mut self) {
        let mut state = self.window.state.lock();
        match self.bytes {
            Some(bytes) => state.batched_bytes -= bytes,
            None => state.paced -= 1,
        }
    }
}

/// The order in which moves start: urgent ones first, then by chunk ID, which is roughly the order on the disks.
pub(super) fn start_order(traffic: &Traffic, chunk: ChunkId) -> (bool, ChunkId) {
    (!traffic.is_urgent(chunk), chunk)
}

#[cfg(test)]
mod tests {
    use super::{Arc, ChunkId, Duration, MoveSlot, MoveWindow, SLOW_TTL, sleep};

    /// Runs as many moves of 4 MiB as may start beside a client, for `seconds`. Returns their number.
    async fn round(window: &MoveWindow, seconds: u64) -> usize {
        window.clients.record();
        let slots = Vec::from_iter(std::iter::from_fn(|| {
            window.try_start(ChunkId::default(), 4 << 20)
        }));
        sleep(Duration::from_secs(seconds)).await;
        slots.iter().for_each(MoveSlot::record_success);
        slots.len()
    }

    #[tokio::test(start_paused = true)]
    async fn spin_up_does_not_mark_the_link_as_slow() {
        let window = MoveWindow::new(4, &Arc::default());
        window.set_batched(&[ChunkId::default()], 64 << 20);
        for _ in 0..2 {
            assert_eq!(round(&window, 20).await, 4);
            assert!(!window.is_link_slow());
            sleep(10 * SLOW_TTL).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn window_follows_the_link_and_leaves_a_slow_one_to_clients() {
        let window = MoveWindow::new(4, &Arc::default());
        assert_eq!(round(&window, 1).await, 1, "the leader has not marked the move");
        window.set_batched(&[ChunkId::default()], 64 << 20);
        for (seconds, moves) in [
            (1, 4),
            (1, 8),
            (1, 16),
            (9, 16),
            (9, 4),
            (9, 4),
            (20, 1),
            (20, 1),
            (1, 1),
        ] {
            assert_eq!(round(&window, seconds).await, moves);
        }
        sleep(SLOW_TTL).await;
        assert_eq!(round(&window, 1).await, 4);
    }
}
