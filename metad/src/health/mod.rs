//! Evaluates the cluster's health on the leader, which is the only node that has both the FAT and the recent reports of vendors and
//! other metadata nodes. This module collects the facts and runs the polls and scans behind them. The checks are in `metad/health/`.

mod classes;
mod facts;
mod full_disks;
mod key_shares;
mod metric;
mod monitor;
mod nodes;
pub(crate) mod off_site;
pub(crate) mod outages;

pub(crate) use metric::register as register_metric;

use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::sync::Arc;
use std::time::Duration;
use ullage_metad_health::protection;
use ullage_model::fat::query;
use ullage_model::health::HealthReport;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::protection::ProtectionReport;

/// How often a node checks whether it has taken over as the leader, once Raft has elected it.
const TAKE_OVER_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Metad {
    /// Runs every check on `rows`.
    pub(crate) fn evaluate_health(
        &self,
        leadership: &Leadership,
        rows: &dyn Read,
    ) -> Result<HealthReport, StoreError> {
        if self.is_preview() {
            return Ok(ullage_metad_health::preview());
        }
        let vendors = query::vendors(rows, query::Kinds::All)?;
        ullage_metad_health::evaluate(&facts::collect(self, leadership, rows, &vendors)?)
    }

    /// Returns `None` in a cluster without disks, and in a new one whose layout is not final.
    pub(crate) fn protection(&self, leadership: &Leadership) -> Result<Option<ProtectionReport>, StoreError> {
        let state = self.stale();
        // The losses of a disk that finishes its comparison from here on may be missing from the snapshot.
        let uncompared = leadership.uncompared(&**state)?;
        let rows = &state.snapshot();
        let is_standalone = self.client().is_none() && self.config().surroundings.high_water.is_some();
        if self.is_preview() || (!is_standalone && protection::default_class(rows)?.is_none()) {
            return Ok(None);
        }
        let vendors = query::vendors(rows, query::Kinds::All)?;
        let mut facts = facts::for_protection(self, leadership, rows, &vendors)?;
        facts.leader.uncompared.extend(uncompared);
        // A disk may have returned while the reports were collected.
        facts.leader.uncompared.extend(leadership.uncompared(rows)?);
        protection::report(&facts, is_standalone)
    }
}

/// Runs the background tasks for health until it is dropped.
pub(crate) async fn run(metad: Arc<Metad>) {
    if metad.is_preview() {
        return Box::pin(monitor::run(metad)).await;
    }
    // The order is fixed, so that a simulation is reproducible.
    tokio::select! {
        biased;
        () = Box::pin(nodes::watch_quorum(Arc::clone(&metad))) => {}
        () = Box::pin(nodes::watch_disks(Arc::clone(&metad))) => {}
        () = Box::pin(full_disks::watch(Arc::clone(&metad))) => {}
        () = Box::pin(key_shares::publish_demand(Arc::clone(&metad))) => {}
        () = Box::pin(monitor::run(metad)) => {}
    }
}

/// Waits until this node is the leader and has taken over.
async fn next_leadership(metad: &Metad) -> Arc<Leadership> {
    let mut elections = metad.group.watch_leadership();
    loop {
        if let Some(leadership) = metad.active_leadership() {
            return leadership;
        }
        tokio::time::sleep(TAKE_OVER_POLL_INTERVAL).await;
        let has_stopped = elections.wait_for(|now| now.leads).await.is_err();
        if has_stopped {
            std::future::pending::<()>().await;
        }
    }
}
