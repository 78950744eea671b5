//! Keeps the leader's roster of a large cluster up to date.

use super::Metad;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::pacing;
use crate::leader::roster::Roster;
use crate::store::Throttled;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::limits::SMALL_CLUSTER_VENDORS;

impl Metad {
    /// Runs until the node stops.
    pub(crate) async fn keep_roster_fresh(self: Arc<Self>) {
        let mut stop = self.stop.subscribe();
        loop {
            let mut vendors = 0;
            if let Some(leadership) = self.active_leadership() {
                if let Err(error) = self.refresh_roster(&leadership).await {
                    tracing::warn!(%error, "cannot read the list of vendors; retrying");
                }
                vendors = leadership.roster_size();
            }
            tokio::select! {
                biased;
                _ = stop.wait_for(|stopped| *stopped) => return,
                () = self.pause(pacing::pass_interval(vendors)) => {}
            }
        }
    }

    /// Whether so many vendors have registered that the cluster is large. Followers know this too.
    pub(crate) fn is_large_cluster(&self) -> Result<bool, Error> {
        let small = SMALL_CLUSTER_VENDORS as u64;
        Ok(query::count_vendors(&**self.stale(), small + 1)? > small)
    }

    /// Returns how long a [`Throttled`] scan of all vendors may pause in total. Only the leader of a large cluster
    /// pauses, and only after its first evaluation of health.
    pub(crate) fn scan_pause_budget(&self) -> Duration {
        self.active_leadership()
            .filter(|leadership| self.blocks && leadership.health.last_report().is_some())
            .map_or(Duration::ZERO, |leadership| {
                pacing::scan_pause_budget(leadership.roster_size())
            })
    }

    /// Whether the store is standalone, or has one metadata node and no vendors except friends and the disks of one machine.
    pub(crate) fn is_one_machine(&self) -> Result<bool, Error> {
        if self.client.is_none() {
            return Ok(true);
        }
        let vendors = query::vendor_rows(&**self.stale(), query::Kinds::Own)?;
        let admitted = vendors.iter().filter(|row| row.state != VendorState::Revoked);
        let machines: BTreeSet<_> = admitted
            .map(|row| row.characteristics.disk().map(|disk| disk.machine))
            .collect();
        Ok(self.group.is_sole_voter_and_leader() && machines.len() == 1 && !machines.contains(&None))
    }

    /// Replaces the roster, unless the cluster is small, and sets the pace of heartbeats.
    pub(super) async fn refresh_roster(&self, leadership: &Arc<Leadership>) -> Result<(), Error> {
        if !self.is_large_cluster()? {
            let stretch = if self.activity().is_idle() && self.is_one_machine()? {
                pacing::IDLE_HEARTBEAT_STRETCH
            } else {
                Duration::ZERO
            };
            leadership.soft.set_heartbeat_stretch(stretch);
            return Ok(());
        }
        let (state, budget) = (self.stale(), self.scan_pause_budget());
        let (leadership, timeouts) = (Arc::clone(leadership), self.config.vendor_timeouts());
        let heartbeat = Duration::from_millis(self.config.heartbeat_ms);
        let now = self.clock().now();
        let refresh = move || {
            let rows = Throttled::new(state.snapshot(), budget);
            let mut roster = Roster::read(&rows, &leadership.soft, timeouts)?;
            roster.plan_checks(&rows, &leadership.soft, now)?;
            leadership
                .soft
                .set_heartbeat_stretch(pacing::heartbeat_stretch(roster.admitted(), heartbeat));
            // Freeing a roster takes milliseconds, so it happens after the lock is released.
            let _previous = leadership.roster.lock().replace(Arc::new(roster));
            Ok(())
        };
        self.run_blocking(refresh).await?
    }
}
