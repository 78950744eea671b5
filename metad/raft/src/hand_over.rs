//! Leadership transfer. A failed transfer blocks writes until the next election, so the target must be a voter that is
//! online and has caught up.

use super::core::{Core, stopped};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;
use ullage_metad_store::Error;

/// Maximum number of entries by which the target may lag. These entries are presumed to be in flight to it.
const LAG_MAX: u64 = 1000;
/// How often the leader checks for an eligible target, and then for the new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often the candidates are probed to check that they are still online.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

impl super::Group {
    /// Sets whether this node may start an election when it gets no heartbeats. It votes for other nodes
    /// either way.
    pub fn allow_elections(&self, allowed: bool) {
        self.core().raft.runtime_config().elect(allowed);
    }
}

impl Core {
    /// See [`super::Group::hand_over`].
    pub(super) async fn hand_over(&self, to: Option<u64>, timeout: Duration) -> Result<u64, Error> {
        let deadline = Instant::now() + timeout;
        let mut last_probe = Instant::now();
        let next = loop {
            if !self.leads() {
                return Err(self.not_leader());
            }
            let error = match self.next_leader(to) {
                Ok(next) => break next,
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            if last_probe.elapsed() >= PROBE_INTERVAL {
                last_probe = Instant::now();
                if !self.any_other_voter_responds().await {
                    return Err(error);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        tracing::info!(to = format!("{next:016x}"), "transferring Raft leadership");
        self.raft.trigger().transfer_leader(next).await.map_err(stopped)?;
        loop {
            let leader = self.leader();
            if let Some((leader, _)) = leader
                && leader != self.me.node
            {
                // The transfer is complete even if a node other than the target was elected.
                return Ok(leader);
            }
            // The target may be shutting down too, if all nodes were stopped at the same time.
            let target_is_offline = last_probe.elapsed() >= PROBE_INTERVAL && {
                last_probe = Instant::now();
                !self.is_responsive(next, &self.membership()).await
            };
            if target_is_offline || Instant::now() >= deadline {
                return Err(Error::Members {
                    reason: format!("node {next:016x} did not take over as the leader"),
                });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether any other voter responds.
    async fn any_other_voter_responds(&self) -> bool {
        let membership = self.membership();
        let others = membership.voter_ids().filter(|voter| *voter != self.me.node);
        let probes = others.map(|voter| self.is_responsive(voter, &membership));
        join_all(probes).await.contains(&true)
    }

    /// Returns `to` if it is eligible, or by default the most up-to-date voter that is online.
    fn next_leader(&self, to: Option<u64>) -> Result<u64, Error> {
        let metrics = self.raft_metrics();
        let last = metrics.last_log_index.unwrap_or(0);
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let eligible = |node: &u64| {
            let matched = Self::matched(&metrics, *node)?.index;
            let since_response = Self::time_since_response(&metrics, *node)?;
            let online = since_response < Duration::from_millis(self.config.election_min_ms);
            (*node != self.me.node && online && last.saturating_sub(matched) <= LAG_MAX)
                .then_some((matched, *node))
        };
        let rejected = |reason: &str| Error::Members {
            reason: reason.to_owned(),
        };
        match to {
            Some(to) if to == self.me.node => Err(rejected("the target node is already the leader")),
            Some(to) if !voters.contains(&to) => Err(rejected("the target node is not a voter")),
            Some(to) => eligible(&to)
                .map(|(_, node)| node)
                .ok_or_else(|| rejected("the target node is offline or has not caught up")),
            None => voters
                .iter()
                .filter_map(eligible)
                .max()
                .map(|(_, node)| node)
                .ok_or_else(|| rejected("no other voter is online and caught up")),
        }
    }
}
