//! The read window: the bytes that one read holds ahead of its client, and their eviction under memory
//! pressure.
//!
//! All reads share one memory budget. A client that stops consuming its response would keep its read-ahead,
//! so enough such clients could starve every other read. Each admitted read therefore registers its window
//! here. A read that has to wait for memory evicts the windows whose clients have been idle for
//! `READ_IDLE_TIMEOUT_UNDER_PRESSURE`, longest idle first, until enough memory is free. Eviction loses no
//! data: when the client continues, the stream waits for memory and fetches the bytes again. The read is
//! aborted only if that wait reaches `READ_REGISTRATION_TTL`.
//!
//! A window is evicted only between the client's requests for bytes, never while the client is waiting for a
//! block. Bytes that have already been delivered cannot be evicted, so while less than a quarter of the
//! budget is free, the stream delivers small copied buffers one at a time ([`BufferGate`]), and the block
//! stays in the window.
//!
//! This module does not decide which bytes to fetch; `stream.rs` does.

use super::output::PartQueue;
use crate::error::{AbortReason, Error};
use crate::limits::READ_IDLE_TIMEOUT_UNDER_PRESSURE;
use crate::memory::MemoryPermit;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, Stream};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;
use ullage_model::cluster_time::MonotonicTime;

/// How long a block is polled only by its client before it gets its own task. This is well below the one
/// second after which a link counts as stalled.
const INLINE_TIME: Duration = Duration::from_millis(200);

/// A block that is being fetched. It resolves to the parts that it has not streamed.
pub type BlockFuture = BoxFuture<'static, Result<Vec<Bytes>, Error>>;

/// The bytes that one read has fetched or is fetching, and the memory reserved for them.
///
/// The client is either waiting for bytes ([`ReadWindow::mark_active`]) or has received some and not
/// requested more ([`ReadWindow::mark_idle`]). Another task may evict the bytes only in the second state, in
/// which no task is waiting for the blocks in flight.
#[derive(Default)]
pub struct ReadWindow(Mutex<State>);

#[derive(Default)]
struct State {
    in_flight: FuturesOrdered<BlockFuture>,
    /// For each block in flight, its parts if it is streamed.
    queues: VecDeque<Option<Arc<PartQueue>>>,
    /// The parts that are delivered next. None is empty.
    head: VecDeque<Bytes>,
    /// The memory that the read was admitted with, which is used for the head block.
    own: Option<Arc<MemoryPermit>>,
    /// All memory reserved for this read.
    reserved: Vec<Weak<MemoryPermit>>,
    /// When the client last received bytes, unless it has requested more since.
    idle_since: Option<MonotonicTime>,
    evicted: bool,
}

impl std::fmt::Debug for ReadWindow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state();
        write!(
            f,
            "Window({} in flight, idle since {:?})",
            state.in_flight.len(),
            state.idle_since
        )
    }
}

impl ReadWindow {
    /// Records that the client requests bytes. Returns whether the window has been evicted since the previous
    /// call.
    pub fn mark_active(&self) -> bool {
        let mut state = self.state();
        state.idle_since = None;
        std::mem::take(&mut state.evicted)
    }

    /// Records that the client has received bytes.
    pub fn mark_idle(&self, now: MonotonicTime) {
        self.state().idle_since = Some(now);
    }

    /// Drops all bytes, but keeps the read's own memory.
    pub fn clear(&self) {
        let mut state = self.state();
        state.in_flight = FuturesOrdered::new();
        state.queues.clear();
        state.head.clear();
    }

    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.state().in_flight.len()
    }

    /// Adds a block and its `memory`, which is `None` if the bytes need no permit.
    pub fn push(
        &self,
        block: BlockFuture,
        queue: Option<Arc<PartQueue>>,
        memory: Option<&Arc<MemoryPermit>>,
    ) {
        let mut state = self.state();
        state.in_flight.push_back(block);
        state.queues.push_back(queue);
        if let Some(memory) = memory {
            state.reserved.retain(|permit| permit.strong_count() > 0);
            state.reserved.push(Arc::downgrade(memory));
        }
    }

    /// Returns the memory that the read was admitted with.
    #[must_use]
    pub fn own(&self) -> Option<Arc<MemoryPermit>> {
        self.state().own.clone()
    }

    pub fn set_own(&self, own: Arc<MemoryPermit>) {
        let mut state = self.state();
        state.reserved.push(Arc::downgrade(&own));
        state.own = Some(own);
    }

    /// Adds bytes that need no fetch, which saves a small object the allocations of a block. No block may be in flight.
    pub fn push_head(&self, bytes: Bytes) {
        self.state().head.push_back(bytes);
    }

    /// Polls until more bytes are available to [`ReadWindow::split_head`]. Returns `None` if no block is in flight.
    pub fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Result<(), Error>>> {
        let state = &mut *self.state();
        if !state.head.is_empty() {
            return Poll::Ready(Some(Ok(())));
        }
        if let Poll::Ready(fetched) = Pin::new(&mut state.in_flight).poll_next(cx) {
            let queue = state.queues.pop_front().flatten();
            let streamed = queue.map(|queue| queue.take_all()).unwrap_or_default();
            return Poll::Ready(fetched).map_ok(|rest| state.head.extend(streamed.into_iter().chain(rest)));
        }
        let Some(Some(queue)) = state.queues.front() else {
            return Poll::Pending;
        };
        state.head.push_back(ready!(queue.poll_pop(cx)));
        Poll::Ready(Some(Ok(())))
    }

    /// Removes and returns up to `max_bytes` from the start of the next part.
    pub fn split_head(&self, max_bytes: usize) -> Option<Bytes> {
        let mut state = self.state();
        let part = state.head.front_mut()?;
        if max_bytes < part.len() {
            Some(part.split_to(max_bytes))
        } else {
            state.head.pop_front()
        }
    }

    /// Evicts the window if its tenant is above its share and another tenant is waiting.
    pub fn evict_if_preempted(&self) {
        if self.own().is_some_and(|own| own.is_preempted()) {
            self.evict();
        }
    }

    /// Drops all bytes and memory of an idle window. Returns the number of bytes of memory that were freed,
    /// not counting streamed parts that have their own permits.
    fn evict(&self) -> u64 {
        let Some(mut state) = self.0.try_lock() else {
            return 0;
        };
        if state.idle_since.is_none() {
            return 0;
        }
        let reserved = std::mem::take(&mut state.reserved);
        let bytes = |of: &[Weak<MemoryPermit>]| -> u64 {
            let mut live: Vec<_> = of.iter().filter_map(Weak::upgrade).collect();
            // Several blocks share the read's own memory, so count each permit once.
            live.sort_by_key(|live| Arc::as_ptr(live).addr());
            live.dedup_by(|a, b| Arc::ptr_eq(a, b));
            live.iter().map(|live| live.bytes()).sum()
        };
        let before = bytes(&reserved);
        state.in_flight = FuturesOrdered::new();
        state.queues.clear();
        state.head.clear();
        state.own = None;
        state.evicted = true;
        let after = bytes(&reserved);
        state.reserved = reserved;
        state.reserved.retain(|permit| permit.strong_count() > 0);
        before.saturating_sub(after)
    }

    /// Returns since when the window has been idle, or `None` if it cannot be evicted.
    fn idle_since(&self) -> Option<MonotonicTime> {
        let state = self.0.try_lock()?;
        let holds = state.own.is_some() || !state.in_flight.is_empty() || !state.head.is_empty();
        state.idle_since.filter(|_| holds)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

/// The windows of all reads that have been admitted to the memory budget.
#[derive(Debug, Default)]
pub struct WindowRegistry {
    state: Mutex<RegistryState>,
}

#[derive(Debug, Default)]
struct RegistryState {
    next: u64,
    windows: BTreeMap<u64, Arc<ReadWindow>>,
    /// The time of the last scan, if it found no window to evict.
    last_empty_scan: Option<MonotonicTime>,
}

/// How long to skip further scans after one that found nothing to evict.
const SCAN_PAUSE: Duration = Duration::from_millis(50);

/// Keeps a window in the registry, where it can be evicted, until this is dropped.
#[derive(Debug)]
pub struct WindowRegistration {
    number: u64,
    registry: Arc<WindowRegistry>,
}

impl WindowRegistry {
    #[must_use]
    pub fn register(self: &Arc<Self>, window: &Arc<ReadWindow>) -> WindowRegistration {
        let mut state = self.state();
        let number = state.next;
        state.next += 1;
        state.windows.insert(number, Arc::clone(window));
        WindowRegistration {
            number,
            registry: Arc::clone(self),
        }
    }

    /// Evicts the windows of idle clients, longest idle first, until `bytes` of memory have been freed.
    pub fn reclaim(&self, bytes: u64, now: MonotonicTime) {
        let mut idle = {
            let mut state = self.state();
            if state.last_empty_scan.is_some_and(|at| now < at + SCAN_PAUSE) {
                return;
            }
            let idle = state.windows.values().filter_map(|window| {
                let since = window.idle_since()?;
                (now >= since + READ_IDLE_TIMEOUT_UNDER_PRESSURE).then(|| (since, Arc::clone(window)))
            });
            let idle: Vec<_> = idle.collect();
            state.last_empty_scan = idle.is_empty().then_some(now);
            idle
        };
        idle.sort_by_key(|(since, _)| *since);
        let mut freed = 0;
        for (_, window) in idle {
            if freed >= bytes {
                return;
            }
            freed += window.evict();
        }
    }

    fn state(&self) -> MutexGuard<'_, RegistryState> {
        self.state.lock()
    }
}

impl Drop for WindowRegistration {
    fn drop(&mut self) {
        let removed = self.registry.state().windows.remove(&self.number);
        drop(removed);
    }
}

/// Allows one delivered buffer at a time: the stream waits until the previous one has been dropped.
#[derive(Clone, Debug, Default)]
pub struct BufferGate(Arc<Mutex<GateState>>);

#[derive(Debug, Default)]
struct GateState {
    buffers: usize,
    waker: Option<Waker>,
}

impl BufferGate {
    /// Copies `bytes` into a new buffer that does not hold their memory. The buffer closes the gate until it
    /// is dropped.
    #[must_use]
    pub fn copy(&self, bytes: &[u8]) -> Bytes {
        struct TrackedBuffer(Vec<u8>, BufferGate);
        impl AsRef<[u8]> for TrackedBuffer {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        impl Drop for TrackedBuffer {
            fn drop(&mut self) {
                let mut state = self.1.state();
                state.buffers -= 1;
                let waker = state.waker.take();
                drop(state);
                if let Some(waker) = waker {
                    waker.wake();
                }
            }
        }
        self.state().buffers += 1;
        Bytes::from_owner(TrackedBuffer(bytes.to_vec(), self.clone()))
    }

    /// Waits until all buffers have been dropped.
    pub async fn wait_until_dropped(&self) {
        std::future::poll_fn(|cx| {
            let mut state = self.state();
            if state.buffers == 0 {
                return Poll::Ready(());
            }
            state.waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    fn state(&self) -> MutexGuard<'_, GateState> {
        self.0.lock()
    }
}

/// Moves a block to its own task if it is not complete after [`INLINE_TIME`]. The window is polled only
/// while the client requests bytes, and a block that made no progress in between would occupy its vendor's
/// link and make it look stalled to all other reads. Starting the task at once would decrypt bytes so early
/// that they leave the processor's cache before they are sent, which costs a tenth of the throughput on a
/// fast network.
pub(super) fn in_background(fetching: BlockFuture, queue: Option<&Arc<PartQueue>>) -> BlockFuture {
    // Weak, so that evicting the window frees the parts at once.
    let queue = queue.map(Arc::downgrade);
    let inline = Arc::new(Mutex::new(Some(fetching)));
    let handover = Arc::downgrade(&inline);
    let continuing = async move {
        tokio::time::sleep(INLINE_TIME).await;
        let fetching = handover.upgrade()?.lock().take()?;
        if let Some(queue) = queue {
            queue.upgrade()?.set_eager();
        }
        Some(fetching.await)
    };
    let mut task = AbortOnDropHandle::new(tokio::spawn(continuing.in_current_span()));
    Box::pin(std::future::poll_fn(move |cx| {
        let mut inline = inline.lock();
        if let Some(Poll::Ready(fetched)) = inline.as_mut().map(|fetching| fetching.poll_unpin(cx)) {
            *inline = None;
            return Poll::Ready(fetched);
        }
        task.poll_unpin(cx).map(|joined| match joined {
            Ok(Some(fetched)) => fetched,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Ok(None) | Err(_) => Err(Error::ReadAborted(AbortReason::ShuttingDown)),
        })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Budget;

    const LONG: Duration = READ_IDLE_TIMEOUT_UNDER_PRESSURE;

    fn window_with_memory(budget: &Budget, bytes: u64) -> Arc<ReadWindow> {
        let window = Arc::new(ReadWindow::default());
        let own = Arc::new(budget.try_reserve(bytes).unwrap());
        let block = std::future::ready(Ok(Vec::new())).boxed();
        window.push(block, None, Some(&own));
        window.set_own(own);
        window
    }

    #[test]
    fn evicts_longest_idle_windows_and_only_as_many_as_needed() {
        let budget = Budget::new(4096, "full");
        let windows = Arc::new(WindowRegistry::default());
        let readers: Vec<_> = (0..4).map(|_| window_with_memory(&budget, 1024)).collect();
        let mut registered: Vec<_> = readers.iter().map(|window| windows.register(window)).collect();
        let at = MonotonicTime::from_secs;
        readers[0].mark_idle(at(3));
        readers[1].mark_idle(at(1));
        readers[2].mark_idle(at(2));
        windows.reclaim(2048, at(1));
        assert_eq!(budget.in_use(), 4096, "no window has been idle for long enough");
        windows.reclaim(1500, at(3) + LONG);
        assert_eq!(budget.in_use(), 2048);
        let evicted: Vec<_> = readers.iter().map(|window| window.mark_active()).collect();
        assert_eq!(evicted, [false, true, true, false]);
        windows.reclaim(4096, at(60) + LONG);
        assert_eq!(budget.in_use(), 2048, "active clients keep their read-ahead");
        readers[0].mark_idle(at(70));
        drop(registered.remove(0));
        windows.reclaim(4096, at(80));
        assert_eq!(budget.in_use(), 2048, "an unregistered window is not evicted");
    }

    #[tokio::test]
    async fn gate_waits_until_previous_buffer_is_dropped() {
        let gate = BufferGate::default();
        gate.wait_until_dropped().await;
        let buffer = gate.copy(b"abc");
        assert!(gate.wait_until_dropped().now_or_never().is_none());
        let waiter = tokio::spawn({
            let gate = gate.clone();
            async move { gate.wait_until_dropped().await }
        });
        tokio::task::yield_now().await;
        drop(buffer);
        waiter.await.unwrap();
    }
}
