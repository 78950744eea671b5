//! Detects a disk on which syncs of the log are slow or stalled.
//!
//! A spinning disk syncs in 10 to 50 ms, and now and then takes seconds because it is busy or asleep. Only an unbroken series of
//! slow syncs is therefore reported.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_protocol::condition::SyncProblem;

const SLOW: Duration = Duration::from_millis(200);
const SERIES_MIN: u32 = 16;
/// An idle store has no sync that could end a series.
const SERIES_TTL: Duration = Duration::from_secs(600);
/// A follower whose sync has run this long no longer counts as responding to the leader.
const OVERDUE: Duration = Duration::from_secs(2);
const STALLED: Duration = Duration::from_secs(15);
/// A sync also waits for mirrors whose disks are spinning up, until their own timeout drops them.
const STALLED_WITH_MIRRORS: Duration = STALLED.saturating_add(SPIN_UP_TIMEOUT);

#[derive(Debug, Default)]
pub(super) struct SyncWatch(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    running_since: Option<Instant>,
    has_mirrors: bool,
    series: Option<Series>,
}

#[derive(Clone, Copy, Debug)]
struct Series {
    syncs: u32,
    total: Duration,
    last: Instant,
}

impl State {
    fn recent_series(&self) -> Option<Series> {
        self.series.filter(|series| series.last.elapsed() < SERIES_TTL)
    }
}

impl SyncWatch {
    pub(super) fn start(&self, has_mirrors: bool) {
        let mut state = self.0.lock();
        state.has_mirrors = has_mirrors;
        state.running_since = Some(Instant::now());
    }

    pub(super) fn finish(&self, took: Duration) {
        let mut state = self.0.lock();
        let before = state.recent_series();
        state.running_since = None;
        state.series = (took >= SLOW).then(|| Series {
            syncs: before.map_or(1, |series| series.syncs.saturating_add(1)),
            total: before.map_or(took, |series| series.total + took),
            last: Instant::now(),
        });
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.0
            .lock()
            .running_since
            .is_some_and(|since| since.elapsed() >= OVERDUE)
    }

    pub(super) fn problem(&self) -> Option<SyncProblem> {
        let state = self.0.lock();
        let running = state
            .running_since
            .map_or(Duration::ZERO, |since| since.elapsed());
        let limit = if state.has_mirrors {
            STALLED_WITH_MIRRORS
        } else {
            STALLED
        };
        if running >= limit {
            return Some(SyncProblem::Stalled { running });
        }
        let series = state
            .recent_series()
            .filter(|series| series.syncs >= SERIES_MIN)?;
        Some(SyncProblem::Slow {
            mean: series.total / series.syncs,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reports_only_a_recent_unbroken_series_of_slow_syncs() {
        let watch = SyncWatch::default();
        for ms in [8000, 30, 400, 900, 50].repeat(20) {
            watch.finish(Duration::from_millis(ms));
            assert_eq!(watch.problem(), None);
        }
        for _ in 0..SERIES_MIN {
            watch.finish(SLOW);
        }
        assert_eq!(watch.problem(), Some(SyncProblem::Slow { mean: SLOW }));
        tokio::time::sleep(SERIES_TTL).await;
        assert_eq!(watch.problem(), None);
    }
}
