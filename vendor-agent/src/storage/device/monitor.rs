//! Isolates a device whose file system stops responding.
//!
//! A system call on a hung mount cannot be cancelled, so no shared thread may make one. Reads and space
//! queries run on threads that belong to the device, and their callers stop waiting once a watchdog declares
//! the device hung. That state is final: the device is reopened and replayed after its last blocked call has
//! returned (`configured_devices`).
//!
//! The watchdog distinguishes a hang from a busy disk by progress. It queries the free space every second,
//! which on a network mount is a request to the server, and any completed query or write resets its count. It
//! counts its own ticks instead of elapsed time, so a process that was suspended or starved of CPU time does
//! not blame its devices.
//!
//! A device becomes *idle* when it is healthy, is not written to and its space does not change. The watchdog
//! then sleeps, and heartbeats start the queries, at longer intervals. Reads do not end that state unless they
//! fail or a heartbeat finds one overdue.
//!
//! With [`Workers::Tasks`] there are no threads and no watchdog: every call is made directly, and a
//! simulation stays deterministic.

use crate::error::{AgentError, DeviceError};
use crate::storage::device::time_share::{Priority, TimeShare, Turn};
use crate::storage::device::timed::{RunningReads, TimedDevice};
use crate::storage::device::{Device, Fault, Space};
use crate::workers::Workers;
use futures::FutureExt as _;
use parking_lot::Condvar;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;
use ullage_files::detached::{HUNG_TICKS, TICK};
use ullage_files::limits::{BLOCKING_THREAD_TTL, SLEEPS_AFTER, SPIN_UP_TIMEOUT};
use ullage_files::spin_up;
use ullage_model::ids::DeviceId;
use ullage_protocol::disks::FileSystemId;
use ullage_transport::supervisor::Supervisor;

/// A device is idle after this many ticks without activity.
const IDLE_TICKS: u32 = 10;
/// The minimum time between two space queries of an idle device.
const IDLE_QUERY_INTERVAL: Duration = Duration::from_millis(5500);
/// A smaller change of the free space between two queries, such as that of a log file, is no activity.
const IDLE_CHANGE_BYTES: u64 = 16 * 1024 * 1024;
/// A read or a group of writes that takes this many ticks is hung even if space queries succeed, as they do on a local
/// file system whose block device is stuck. The kernel reports a hung task after the same time.
const IO_TICKS: u32 = 120;
/// A device is also hung if a worker that must stop neither does so nor completes a write for this long.
const JOIN_TIMEOUT: Duration = SPIN_UP_TIMEOUT;
/// New pieces avoid a device whose current write has taken this many ticks, so that few of them tie up ingest
/// memory while they wait for it.
const STALLED_TICKS: u32 = 2;
/// How long callers wait for a space query, measured from its start, before they use the previous result.
/// They do not wait for a device whose previous query took longer than this, so a slow or hung device delays
/// only one heartbeat.
const QUERY_WAIT: Duration = Duration::from_millis(750);
/// A successful call that took this long counts as progress. A faster one may have been served from the page
/// cache.
const MIN_UNCACHED_DURATION: Duration = Duration::from_millis(100);
/// The maximum number of concurrent blocking calls per device.
const CALLS_MAX: usize = 32;

/// Runs the blocking calls of one device and detects when they hang.
pub(crate) struct Monitor {
    device: Arc<dyn Device>,
    /// The same device, with reads that the watchdog times.
    pub(crate) timed_device: Arc<dyn Device>,
    /// Only its pool of blocking threads is used. `None` in a simulation.
    threads: Option<Runtime>,
    calls: Arc<Semaphore>,
    state: Mutex<State>,
    changed: Condvar,
    watchdog: OnceLock<Thread>,
    hung: CancellationToken,
    pub(crate) time_share: TimeShare,
}

#[derive(Default)]
struct State {
    /// The result of the last space query.
    space: Option<Space>,
    /// When the running space query began.
    query: Option<Instant>,
    /// The last space query took longer than [`QUERY_WAIT`].
    slow: bool,
    /// Ticks since the device last made progress.
    ticks_without_progress: u32,
    /// Ticks since the running write began.
    write_ticks: Option<u32>,
    reads: Arc<RunningReads>,
    /// Ticks without a completed write while a worker is being joined.
    join_ticks: Option<u32>,
    /// Ticks since the last activity.
    quiet_ticks: u32,
    /// When the last space query began.
    queried_at: Option<Instant>,
    /// When the device was opened or its last write ended.
    written_at: Option<Instant>,
}

impl State {
    fn is_idle(&self) -> bool {
        self.quiet_ticks >= IDLE_TICKS
    }

    /// Counts a tick. Returns whether the device is hung.
    fn tick(&mut self) -> bool {
        if self.query.is_some() {
            self.ticks_without_progress += 1;
        }
        self.write_ticks = self.write_ticks.map(|ticks| ticks + 1);
        self.join_ticks = self.join_ticks.map(|ticks| ticks + 1);
        let read_ticks = self.reads.tick();
        let is_waiting = self.ticks_without_progress > 1
            || read_ticks > 1
            || self.write_ticks.or(self.join_ticks).is_some();
        self.quiet_ticks = if is_waiting {
            0
        } else {
            self.quiet_ticks.saturating_add(1)
        };
        let may_be_asleep = self
            .query
            .zip(self.written_at)
            .is_some_and(|(query, write)| query >= write + SLEEPS_AFTER);
        let timeout = if may_be_asleep {
            SPIN_UP_TIMEOUT
        } else {
            TICK * HUNG_TICKS
        };
        TICK * self.ticks_without_progress >= timeout
            || read_ticks >= IO_TICKS
            || self.write_ticks >= Some(IO_TICKS)
            || self.join_ticks.is_some_and(|ticks| TICK * ticks >= JOIN_TIMEOUT)
    }
}

/// Whether the result of a space query needs no attention.
fn is_steady(before: &Space, now: &Space) -> bool {
    now.fault.is_none()
        && !now.owner.offloading
        && now.allocated == before.allocated
        && now.file_system_free.abs_diff(before.file_system_free) < IDLE_CHANGE_BYTES
}

/// Returns the error for a device that does not respond.
pub(crate) fn unresponsive(device: DeviceId) -> DeviceError {
    DeviceError::Gone {
        device,
        reason: "its file system does not respond".to_owned(),
    }
}

impl Monitor {
    pub(crate) fn new(device: Arc<dyn Device>, workers: Workers) -> Result<Arc<Self>, AgentError> {
        let name = format!("device-{}", device.id().0);
        let threads = (workers == Workers::Threads).then(|| {
            tokio::runtime::Builder::new_current_thread()
                // One more for the space query, which must never wait for a thread.
                .max_blocking_threads(CALLS_MAX + 1)
                .thread_keep_alive(BLOCKING_THREAD_TTL)
                .thread_name(&name)
                .build()
        });
        let threads = threads.transpose();
        let reads = Arc::new(RunningReads::default());
        Ok(Arc::new(Self {
            timed_device: Arc::new(TimedDevice {
                inner: Arc::clone(&device),
                reads: Arc::clone(&reads),
            }),
            device,
            threads: threads.map_err(|source| AgentError::Thread { name, source })?,
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            state: Mutex::new(State {
                reads,
                written_at: Some(Instant::now()),
                ..State::default()
            }),
            watchdog: OnceLock::new(),
            changed: Condvar::new(),
            hung: CancellationToken::new(),
            time_share: TimeShare::default(),
        }))
    }

    /// Starts the watchdog, which runs until the monitor is dropped or it has called `on_hang`.
    pub(crate) fn watch(
        self: &Arc<Self>,
        supervisor: &Supervisor,
        on_hang: impl FnOnce() + Send + 'static,
    ) -> Result<(), AgentError> {
        if self.threads.is_none() {
            return Ok(());
        }
        let weak = Arc::downgrade(self);
        let watchdog = async move {
            loop {
                std::thread::sleep(TICK);
                let Some(monitor) = weak.upgrade() else { return };
                let mut state = monitor.state.lock();
                state.reads.restart_before(monitor.device.last_bad_sector());
                if state.tick() {
                    monitor.hung.cancel();
                    drop(state);
                    monitor.changed.notify_all();
                    tracing::error!(device = %monitor.device.id(), "the device's file system does not respond; the device is offline until it does");
                    return on_hang();
                }
                if state.write_ticks == Some(STALLED_TICKS) {
                    spin_up::wake_all();
                }
                if state.is_idle() {
                    monitor.watchdog.get_or_init(std::thread::current);
                    drop(state);
                    drop(monitor);
                    std::thread::park();
                } else {
                    drop(state);
                    monitor.query_space();
                }
            }
        };
        let name = format!("watchdog-{}", self.device.id().0);
        let watchdog = supervisor.supervise(&name, Box::pin(watchdog.in_current_span()));
        // The loop blocks instead of awaiting, so one poll runs it to its end.
        let started = std::thread::Builder::new()
            .name(name.clone())
            .spawn(move || watchdog.now_or_never());
        started
            .map(drop)
            .map_err(|source| AgentError::Thread { name, source })
    }

    /// Ends the device's idle state, or postpones it.
    pub(crate) fn record_activity(&self) {
        if std::mem::take(&mut self.state.lock().quiet_ticks) >= IDLE_TICKS {
            self.wake_watchdog();
        }
    }

    fn wake_watchdog(&self) {
        if let Some(watchdog) = self.watchdog.get() {
            watchdog.unpark();
        }
    }

    /// Returns the result of the last space query if the device is idle, and starts the next query when it is due.
    /// Never blocks.
    pub(crate) fn idle_space(self: &Arc<Self>) -> Option<Space> {
        let state = self.state.lock();
        let space = state.space.clone().filter(|_| state.is_idle())?;
        let is_overdue =
            state.query.is_some_and(|at| at.elapsed() > QUERY_WAIT) || state.reads.has_older_than(QUERY_WAIT);
        let is_due = state
            .queried_at
            .is_none_or(|at| at.elapsed() >= IDLE_QUERY_INTERVAL);
        drop(state);
        if is_overdue {
            self.record_activity();
            return None;
        }
        if is_due {
            self.query_space();
        }
        Some(space)
    }

    /// Returns the device's file system, if the last space query has identified it.
    pub(crate) fn file_system(&self) -> Option<FileSystemId> {
        self.state.lock().space.as_ref()?.owner.file_system
    }

    /// Waits for a turn. Returns `None` once the device is hung, because the current turn may then never end.
    pub(crate) async fn turn(&self, priority: Priority) -> Option<Turn> {
        self.hung
            .run_until_cancelled(self.time_share.turn(priority))
            .await
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.hung.is_cancelled()
    }

    /// Limits the wait for a worker, because the watchdog does not time all calls of a compactor.
    pub(crate) fn set_joining(&self, is_joining: bool) {
        self.state.lock().join_ticks = is_joining.then_some(0);
        self.record_activity();
    }

    /// Returns whether the current write is taking unusually long.
    pub(crate) fn is_stalled(&self) -> bool {
        self.state.lock().write_ticks >= Some(STALLED_TICKS)
    }

    /// Starts a space query unless one is running.
    pub(crate) fn query_space(self: &Arc<Self>) {
        let Some(threads) = &self.threads else { return };
        let mut state = self.state.lock();
        if state.query.is_some() || self.is_hung() {
            return;
        }
        state.query = Some(Instant::now());
        state.queried_at = state.query;
        drop(state);
        let monitor = Arc::clone(self);
        threads.spawn_blocking(move || {
            let started_at = Instant::now();
            let space = monitor.device.space();
            let mut state = monitor.state.lock();
            state.slow = started_at.elapsed() > QUERY_WAIT;
            let has_changed = !state
                .space
                .as_ref()
                .is_some_and(|before| is_steady(before, &space));
            (state.space, state.query, state.ticks_without_progress) = (Some(space), None, 0);
            drop(state);
            if has_changed {
                monitor.record_activity();
            }
            monitor.changed.notify_all();
        });
    }

    /// Returns the result of the query that [`Monitor::query_space`] started, or the previous result if that
    /// query is slow. Blocks briefly; only the first call waits until the device responds or is declared
    /// hung.
    pub(crate) fn space(&self) -> Space {
        if self.threads.is_none() {
            return self.device.space();
        }
        let mut state = self.state.lock();
        while let Some(started_at) = state.query.filter(|_| !self.is_hung()) {
            let wait = match state.space {
                Some(_) if state.slow => break,
                Some(_) => QUERY_WAIT.saturating_sub(started_at.elapsed()),
                None => TICK,
            };
            if wait.is_zero() {
                break;
            }
            self.changed.wait_for(&mut state, wait);
            if state.query != Some(started_at) {
                break;
            }
        }
        let mut space = state.space.clone().unwrap_or_default();
        if self.is_hung() {
            space.fault = Some(Fault::Gone(unresponsive(self.device.id()).to_string()));
        }
        space
    }

    /// Runs `write` on the calling thread, which must be the device writer's, while the watchdog times it.
    pub(crate) fn write<T>(&self, write: impl FnOnce() -> Result<T, DeviceError>) -> Result<T, DeviceError> {
        self.state.lock().write_ticks = Some(0);
        self.record_activity();
        let written = write();
        let mut state = self.state.lock();
        state.write_ticks = None;
        state.written_at = Some(Instant::now());
        if written.is_ok() {
            state.ticks_without_progress = 0;
            state.join_ticks = state.join_ticks.and(Some(0));
        }
        written
    }

    /// Runs `work` on one of the device's threads. `work` must not own the agent, because it may never
    /// return.
    ///
    /// # Errors
    /// Returns the error of `work`, or [`DeviceError::Gone`] as soon as the device is declared hung.
    pub(crate) async fn call<T: Send + 'static, E: From<DeviceError> + Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&dyn Device) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E> {
        let Some(threads) = &self.threads else {
            return work(&*self.device);
        };
        let called = async {
            let permit = Arc::clone(&self.calls).acquire_owned().await;
            let monitor = Arc::clone(self);
            let running = threads.spawn_blocking(move || {
                let _permit = permit;
                let started_at = Instant::now();
                let result = work(&*monitor.timed_device);
                if result.is_err() {
                    monitor.record_activity();
                } else if started_at.elapsed() >= MIN_UNCACHED_DURATION {
                    monitor.state.lock().ticks_without_progress = 0;
                }
                result
            });
            running.await.unwrap_or_else(|error| {
                Err(E::from(DeviceError::Gone {
                    device: self.device.id(),
                    reason: error.to_string(),
                }))
            })
        };
        tokio::select! {
            biased;
            () = self.hung.cancelled() => Err(E::from(unresponsive(self.device.id()))),
            result = called => result,
        }
    }

    /// Returns a handle that outlives the monitor and indicates when the device may be reopened.
    pub(crate) fn retired(&self) -> RetiredDevice {
        RetiredDevice {
            device: Arc::downgrade(&self.device),
            hung: self.hung.clone(),
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.wake_watchdog();
        // Dropping a runtime would wait for its threads, and this may be one of them.
        if let Some(threads) = self.threads.take() {
            threads.shutdown_background();
        }
    }
}

/// A device that was taken out of service.
pub(crate) struct RetiredDevice {
    device: std::sync::Weak<dyn Device>,
    hung: CancellationToken,
}

impl RetiredDevice {
    /// Returns whether a blocked call may still change the device's files. Every such call holds a reference
    /// to the device.
    pub(crate) fn is_blocked(&self) -> bool {
        self.hung.is_cancelled() && self.device.strong_count() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::device::directory::tests::new_device;

    fn ticks_until_hung(state: &mut State) -> Option<u32> {
        (1..=10 * IO_TICKS).find(|_| state.tick())
    }

    #[test]
    fn read_that_keeps_finding_bad_sectors_is_not_hung() {
        let mut state = State::default();
        let reads = Arc::clone(&state.reads);
        let _running = reads.begin();
        let failure = Some(Instant::now() + TICK);
        assert!(!(1..IO_TICKS).any(|_| state.tick()));
        let hung_after = (1..=IO_TICKS).find(|_| {
            reads.restart_before(failure);
            state.tick()
        });
        assert_eq!(hung_after, Some(IO_TICKS));
    }

    #[test]
    fn stuck_read_ends_the_idle_state_and_hangs_the_device_while_other_reads_complete() {
        let temp_dir = tempfile::tempdir().unwrap();
        let device = Arc::new(new_device(temp_dir.path()));
        let monitor = Monitor::new(device, Workers::Tasks { flush: TICK }).unwrap();
        monitor.state.lock().space = Some(Space::default());
        let reads = Arc::clone(&monitor.state.lock().reads);
        let tick_during_read = || {
            let _running = reads.begin();
            monitor.state.lock().tick()
        };
        assert!(!(0..2 * IO_TICKS).any(|_| tick_during_read()));
        assert!(monitor.idle_space().is_some());

        let _stuck = reads.begin();
        std::thread::sleep(TICK);
        assert!(monitor.idle_space().is_none());
        assert_eq!((1..=IO_TICKS).find(|_| tick_during_read()), Some(IO_TICKS));
        assert!(!monitor.state.lock().is_idle());
    }

    #[test]
    fn only_unfinished_query_write_or_join_counts_towards_hang() {
        assert_eq!(ticks_until_hung(&mut State::default()), None);
        let mut querying = State {
            query: Some(Instant::now()),
            ..State::default()
        };
        assert_eq!(ticks_until_hung(&mut querying), Some(HUNG_TICKS));
        let mut waking = State {
            written_at: Some(Instant::now()),
            query: Some(Instant::now() + SLEEPS_AFTER),
            ..State::default()
        };
        assert_eq!(
            ticks_until_hung(&mut waking).map(|ticks| TICK * ticks),
            Some(SPIN_UP_TIMEOUT)
        );
        assert!(!waking.is_idle());
        let mut writing = State {
            write_ticks: Some(0),
            ..State::default()
        };
        assert_eq!(ticks_until_hung(&mut writing), Some(IO_TICKS));
        let mut joining = State {
            join_ticks: Some(0),
            ..State::default()
        };
        assert_eq!(
            ticks_until_hung(&mut joining).map(|ticks| TICK * ticks),
            Some(JOIN_TIMEOUT)
        );
    }
}
