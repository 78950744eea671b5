//! Lets only one agent at a time act as a vendor, although clones of its data directory have its key.
//!
//! An agent with the active agent's lock ID is its restart, and registers at once. Any other is either a clone or
//! the same vendor after a move or a reboot, and only time distinguishes them. It may register once the active
//! agent has been unresponsive for a timeout or was approved to shut down. It is rejected if the active agent
//! still reports a whole timeout later, so a delayed heartbeat of a killed agent rejects nobody.

use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;

/// The maximum number of waiting agents that are tracked per vendor. Further ones wait for a place.
const WAITING_MAX: usize = 16;
/// A waiting agent that pauses for longer has stopped, and its next start waits afresh.
const ATTEMPT_INTERVAL_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Granted,
    Wait,
    Rejected,
}

#[derive(Debug, Default)]
pub(crate) struct ActiveAgents {
    agents: BTreeMap<VendorId, ActiveAgent>,
}

#[derive(Debug, Default)]
struct ActiveAgent {
    lock_id: u64,
    last_seen: MonotonicTime,
    is_shutting_down: bool,
    /// Until then, this agent yields to one that was already running under the previous leader.
    provisional_until: Option<MonotonicTime>,
    waiting: Vec<WaitingAgent>,
}

#[derive(Debug)]
struct WaitingAgent {
    lock_id: u64,
    since: MonotonicTime,
    last_attempt: MonotonicTime,
}

impl ActiveAgents {
    pub(crate) fn register(
        &mut self,
        vendor: VendorId,
        lock_id: u64,
        now: MonotonicTime,
        timeout: Duration,
    ) -> Admission {
        let is_running = self.is_running(vendor, now, timeout);
        let provisional_until = self
            .agents
            .get(&vendor)
            .map_or(Some(now + timeout), |active| active.provisional_until);
        let active = self.agents.entry(vendor).or_default();
        if !is_running || active.lock_id == lock_id {
            *active = ActiveAgent {
                lock_id,
                last_seen: now,
                provisional_until,
                ..ActiveAgent::default()
            };
            return Admission::Granted;
        }
        let waiting = &mut active.waiting;
        waiting.retain(|agent| now < agent.last_attempt + timeout.max(ATTEMPT_INTERVAL_MAX));
        let known = waiting.iter().position(|agent| agent.lock_id == lock_id);
        let since = known.map_or(now, |index| waiting.remove(index).since);
        if active.last_seen >= since + timeout {
            return Admission::Rejected;
        }
        if waiting.len() < WAITING_MAX {
            waiting.push(WaitingAgent {
                lock_id,
                since,
                last_attempt: now,
            });
        }
        Admission::Wait
    }

    /// Makes the sender of a heartbeat the active agent, if another one has only just registered because this
    /// leader knew of none. Returns whether it did, in which case the sender must restore its registration.
    pub(crate) fn reclaim(&mut self, vendor: VendorId, lock_id: u64, now: MonotonicTime) -> bool {
        let active = self.agents.get(&vendor);
        let yields =
            active.is_some_and(|active| active.lock_id != lock_id && Some(now) < active.provisional_until);
        if yields {
            self.agents.insert(
                vendor,
                ActiveAgent {
                    lock_id,
                    last_seen: now,
                    ..ActiveAgent::default()
                },
            );
        }
        yields
    }

    /// Records a heartbeat, and returns whether it comes from the active agent. After an election, that is the
    /// first agent to report.
    pub(crate) fn heartbeat(&mut self, vendor: VendorId, lock_id: u64, now: MonotonicTime) -> bool {
        let active = self.agents.entry(vendor).or_insert_with(|| ActiveAgent {
            lock_id,
            ..ActiveAgent::default()
        });
        let is_active = active.lock_id == lock_id;
        if is_active {
            active.last_seen = now;
        }
        is_active
    }

    pub(crate) fn shutdown_approved(&mut self, vendor: VendorId) {
        if let Some(active) = self.agents.get_mut(&vendor) {
            active.is_shutting_down = true;
        }
    }

    pub(crate) fn is_running(&self, vendor: VendorId, now: MonotonicTime, timeout: Duration) -> bool {
        let active = self.agents.get(&vendor);
        active.is_some_and(|active| !active.is_shutting_down && now < active.last_seen + timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Granted, Rejected, Wait};
    use super::{ActiveAgents, Admission, Duration, VendorId};
    use ullage_model::cluster_time::MonotonicTime;

    const VENDOR: VendorId = VendorId(7);
    const ORIGINAL: u64 = 1;
    const OTHER: u64 = 2;

    fn running() -> ActiveAgents {
        let mut agents = ActiveAgents::default();
        assert!(heartbeat(&mut agents, ORIGINAL, 0));
        agents
    }

    fn heartbeat(agents: &mut ActiveAgents, lock_id: u64, second: u64) -> bool {
        agents.heartbeat(VENDOR, lock_id, MonotonicTime::from_secs(second))
    }

    fn register(agents: &mut ActiveAgents, lock_id: u64, second: u64) -> Admission {
        agents.register(
            VENDOR,
            lock_id,
            MonotonicTime::from_secs(second),
            Duration::from_secs(5),
        )
    }

    #[test]
    fn running_agent_displaces_clone_that_reached_a_new_leader_first() {
        let mut agents = ActiveAgents::default();
        assert_eq!(register(&mut agents, OTHER, 0), Granted);
        assert!(!agents.reclaim(VENDOR, ORIGINAL, MonotonicTime::from_secs(5)));
        assert!(agents.reclaim(VENDOR, ORIGINAL, MonotonicTime::from_secs(1)));
        assert_eq!(register(&mut agents, ORIGINAL, 1), Granted);
        assert!(!agents.reclaim(VENDOR, OTHER, MonotonicTime::from_secs(1)));
        assert_eq!(register(&mut agents, OTHER, 1), Wait);
    }

    #[test]
    fn restart_and_move_after_approved_shutdown_do_not_wait() {
        let mut agents = running();
        assert_eq!(register(&mut agents, ORIGINAL, 0), Granted);
        agents.shutdown_approved(VENDOR);
        assert!(heartbeat(&mut agents, ORIGINAL, 0));
        assert_eq!(register(&mut agents, OTHER, 0), Granted);
        assert_eq!(register(&mut agents, ORIGINAL, 0), Wait);
    }

    #[test]
    fn delayed_heartbeat_of_killed_agent_only_delays_a_move() {
        let mut agents = running();
        assert_eq!(register(&mut agents, OTHER, 1), Wait);
        assert!(heartbeat(&mut agents, ORIGINAL, 3));
        assert_eq!(register(&mut agents, OTHER, 7), Wait);
        assert_eq!(register(&mut agents, OTHER, 8), Granted);
        assert!(!heartbeat(&mut agents, ORIGINAL, 60));
    }

    #[test]
    fn rejects_clone_only_while_original_keeps_reporting() {
        let mut agents = running();
        for second in 0..5 {
            assert_eq!(register(&mut agents, OTHER, second), Wait);
            assert!(heartbeat(&mut agents, ORIGINAL, second + 1));
        }
        assert_eq!(register(&mut agents, OTHER, 5), Rejected);
        assert_eq!(register(&mut agents, OTHER, 6), Wait);
        assert_eq!(register(&mut agents, OTHER, 10), Granted);
    }

    #[test]
    fn earlier_attempt_does_not_count_against_a_later_move() {
        let mut agents = running();
        assert_eq!(register(&mut agents, OTHER, 0), Wait);
        assert!(heartbeat(&mut agents, ORIGINAL, 60));
        assert_eq!(register(&mut agents, OTHER, 61), Wait);
        assert_eq!(register(&mut agents, OTHER, 65), Granted);
    }
}
