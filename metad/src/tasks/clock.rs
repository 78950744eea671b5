//! Advances cluster time. docs/internals/decisions/idle-clock.md has the reasons.
//!
//! The leader commits a tick if commands were proposed since the last one, which dates them for a restore, or if the tick has
//! work to do. Otherwise it advances the time only in memory, where `query::cluster_time` finds it, and saves it in rare
//! checkpoints. The proposer commits that time in front of the next command. The time stands still while a tick or a checkpoint
//! cannot be written, so no lease expires because its renewal is stuck.
//!
//! Followers count from the last tick too, so that they serve the current time and a new leader continues from it.

use crate::error::Error;
use crate::node::Metad;
use crate::store::activity::IDLE_INTERVAL;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::MissedTickBehavior;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::command::Command;
use ullage_model::decide::tick_has_work;
use ullage_model::fat::query;
use ullage_transport::ticks::Ticks;

const NAME: &str = "cluster_time";
/// A step advances the time by at most this many intervals. Cluster time does not catch up after a longer gap.
const INTERVALS_PER_STEP_MAX: u64 = 2;
/// The interval of checkpoints is half the age of the term within these bounds, so that time also passes in a crash loop.
const CHECKPOINT_MS_MIN: u64 = 30_000;
const CHECKPOINT_MS_MAX: u64 = 300_000;
/// The interval of checkpoints while an operator queries the status.
const REQUESTED_CHECKPOINT_MS: u64 = 5000;

#[derive(Debug, Default)]
struct ClusterClock {
    last_step: MonotonicTime,
    /// When the leader last checked whether a tick has work.
    last_check: MonotonicTime,
    /// The last term that this node has led, and when it started.
    term: u64,
    term_started: ClusterTime,
    /// The committed time at the last step.
    committed: ClusterTime,
    /// `committed` and the time that this node has counted since.
    counted: ClusterTime,
    saved: ClusterTime,
    needs_tick: bool,
}

/// Runs until it is dropped.
pub(crate) async fn run(metad: Arc<Metad>) {
    let mut clock = ClusterClock::default();
    let ticks = Ticks::start();
    let mut interval = tokio::time::interval(Duration::from_millis(metad.config().tick_ms.max(1)));
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        if let Err(error) = Box::pin(clock.step(&metad)).await {
            clock.needs_tick = true;
            super::report_failure(NAME, &error);
        }
        if metad.activity().is_idle() {
            let next = ticks.next_multiple(interval.period());
            interval.reset_at(next);
        } else {
            metad.wake();
        }
    }
}

impl ClusterClock {
    async fn step(&mut self, metad: &Metad) -> Result<(), Error> {
        let mut step_ms = self.take_elapsed_ms(metad);
        let state = metad.stale();
        let committed = query::committed_time(&**state)?;
        state.forget_time_up_to(committed);
        let has_ticked = std::mem::replace(&mut self.committed, committed) != committed;
        let has_quorum = metad.group.leader().is_some() && !metad.lacks_quorum.load(Ordering::Relaxed);
        let Some(leadership) = metad.active_leadership() else {
            if has_ticked || !has_quorum {
                metad.activity().record();
            }
            if has_ticked {
                self.counted = committed;
                // The leader may have continued from an earlier time than this node had counted. If this node kept its lead
                // until it is elected, the time would jump, and shorten every retention and lease that began meanwhile.
                if metad.group.leader_term().is_none() {
                    state.forget_time_up_to(ClusterTime(u64::MAX));
                }
            } else if has_quorum {
                self.counted = self.counted.plus(step_ms);
                state.advance_time(self.counted);
            }
            return Ok(());
        };
        let now = query::cluster_time(&**state)?;
        drop(state);
        if self.term != leadership.term {
            self.term = leadership.term;
            self.term_started = now;
            self.needs_tick = true;
            // The previous leader may have counted this interval.
            step_ms = 0;
        }
        self.counted = now.plus(step_ms);
        self.needs_tick |= metad.proposer.take_undated() || !has_quorum;
        if self.needs_tick {
            metad.proposer.propose_tick(self.counted).await?;
            self.needs_tick = false;
        } else if self.has_work(metad)? {
            // Its changes count as activity, and are dated by another tick.
            let date = metad.clock().wall();
            metad
                .propose(&Command::DatedTick {
                    to: self.counted,
                    date,
                })
                .await?;
        } else {
            metad.stale().advance_time(self.counted);
            if !self.is_checkpoint_due(metad) {
                return Ok(());
            }
            metad.save_time().await?;
        }
        self.saved = self.counted;
        metad.is_checkpoint_requested.store(false, Ordering::Relaxed);
        metad.task_states.change(NAME, |state| state.steps += 1);
        Ok(())
    }

    /// Leaves fractions of a millisecond for the next step, because they would add up to 43 seconds a day.
    fn take_elapsed_ms(&mut self, metad: &Metad) -> u64 {
        let elapsed = metad.clock().now().since(self.last_step);
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        self.last_step = self.last_step + Duration::from_millis(elapsed_ms);
        elapsed_ms.min(metad.config().tick_ms.saturating_mul(INTERVALS_PER_STEP_MAX))
    }

    fn has_work(&mut self, metad: &Metad) -> Result<bool, Error> {
        if metad.activity().is_idle() && self.last_step.since(self.last_check) < IDLE_INTERVAL {
            return Ok(false);
        }
        self.last_check = self.last_step;
        Ok(tick_has_work(&metad.stale().snapshot(), self.counted)?)
    }

    fn is_checkpoint_due(&self, metad: &Metad) -> bool {
        let interval_ms = if metad.is_checkpoint_requested.load(Ordering::Relaxed) {
            REQUESTED_CHECKPOINT_MS
        } else {
            (self.counted.since(self.term_started) / 2).clamp(CHECKPOINT_MS_MIN, CHECKPOINT_MS_MAX)
        };
        self.counted.since(self.saved) >= interval_ms
    }
}
