//! Reports the status of repair and rebalancing to operators.

use crate::health::outages;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use ullage_metad_health::facts::Scan;
use ullage_model::fat::lost_after::{self, LostAfter, Timeouts};
use ullage_model::fat::rows::{ChunkCounts, Health, VendorPlan};
use ullage_model::fat::{move_controls, query};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficReport;
use ullage_protocol::metad::MetadError;
use ullage_protocol::repair::{RepairStatusReply, VendorRepairStatus};

/// Number of queued chunks that are searched for the one that has been under-replicated the longest.
const OLDEST_SEARCH_LIMIT: usize = 1000;

impl Metad {
    /// Returns the chunk counts by health, the vendors' plans and the moves.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or the state cannot be read.
    pub async fn repair_status(self: &Arc<Self>) -> Result<RepairStatusReply, MetadError> {
        let leadership = self.leading().await?;
        self.is_checkpoint_requested.store(true, Ordering::Relaxed);
        leadership.health.warmed_up().await;
        if leadership.roster().is_none() {
            return self.read_repair_status(&leadership);
        }
        let (metad, permit) = (Arc::clone(self), self.long_query()?);
        let read = move || {
            let _permit = permit;
            metad.read_repair_status(&leadership)
        };
        self.run_blocking(read).await?
    }

    fn read_repair_status(&self, leadership: &Leadership) -> Result<RepairStatusReply, MetadError> {
        let state = self.stale();
        let mut uncompared = leadership.uncompared(&**state)?;
        let rows = state.snapshot();
        // A vendor may have returned in the meantime.
        uncompared.extend(leadership.uncompared(&rows)?);
        let now = self.clock().now();
        let dead = Duration::from_millis(self.config().dead_ms);
        let drained = query::vendor_plans(&rows)?.into_iter();
        let drained = drained.filter(|(_, plan)| plan.drain.is_some()).count() as u64;
        let releases = query::vendor_releases(&rows)?;
        let vendor_status = |(vendor, plan): (VendorId, VendorPlan)| {
            let seen = leadership.soft.vendor(vendor).unwrap_or_default();
            let moves = leadership.moves.lock();
            VendorRepairStatus {
                vendor,
                plan,
                bytes_per_second: match plan.drain {
                    // Other vendors also send copies of a draining vendor's chunks.
                    Some(_) => moves.tally.drain_rate(now) / drained.max(1),
                    None => moves.tally.rate(vendor, now),
                },
                in_flight: moves.sending(vendor).moves as u64,
                scrub: seen.scrub,
                pressure: seen.offload_request.map(|request| request.reason),
                release: releases.get(&vendor).cloned().unwrap_or_default(),
                leaving: leadership
                    .soft
                    .shutdowns
                    .last_decision(vendor)
                    .filter(|_| now.since(seen.at) < dead),
                quarantined: seen.quarantined,
            }
        };
        let read = || -> Result<RepairStatusReply, StoreError> {
            let (mut vendors, mut quarantine_holders) = (Vec::new(), Vec::new());
            let offline_copies = outages::offline_copies(leadership, &rows)?;
            let Scan {
                at_risk, weakened, ..
            } = outages::scan(leadership, &rows)?;
            for row in query::vendor_rows(&rows, query::Kinds::All)? {
                if leadership.may_hold_quarantined(&rows, &row)? {
                    quarantine_holders.push(row.vendor);
                }
                vendors.push((row.vendor, query::vendor_plan(&rows, row.vendor)?));
            }
            let counts = query::chunk_counts(&rows)?;
            // A separate statement, so that the lock is released before the health checks take it.
            let waiting = leadership.moves.lock().waiting.clone();
            let repair_time_left_ms = leadership.moves.lock().time_left_ms(&counts, now);
            let is_paused = move_controls::get(&rows)?.repair.paused;
            // A large cluster is too expensive to evaluate for each request.
            let cached = leadership.health.current_report(counts, !uncompared.is_empty());
            let health = match leadership.roster().and(cached) {
                Some(report) => Arc::unwrap_or_clone(report),
                None => self.evaluate_health(leadership, &rows)?,
            };
            let health = ullage_metad_health::bounded(health);
            let online = without_copies(
                counts,
                offline_copies.saturating_add(weakened.full),
                at_risk.last + weakened.last,
            );
            Ok(RepairStatusReply {
                chunks: Some(online),
                scanning: query::placement_scan(&rows)?.is_some() || !uncompared.is_empty(),
                vendors: vendors.into_iter().map(vendor_status).collect(),
                moves: leadership.moves.done(),
                waiting: waiting.into_iter().collect(),
                oldest_ms: oldest_under_replicated_ms(&rows)?,
                backup: query::backup_time(&rows)?,
                annotations: health.findings.iter().map(|it| it.annotation.clone()).collect(),
                health: Some(health),
                space: leadership.soft.space.report(),
                scrubs: leadership.soft.scrub_reports(),
                traffic: leadership
                    .soft
                    .traffic(|report| *report != TrafficReport::default()),
                lost_after: own_timeouts(&rows, self.config().vendor_timeouts())?,
                quarantine_holders,
                repair_time_left_ms: repair_time_left_ms.filter(|_| !is_paused),
                protection: self.protection(leadership)?,
                vendor_backup: self.vendor_backup_status(leadership, &rows)?,
                off_site: crate::health::off_site::status(leadership, &rows)?,
            })
        };
        let reply = read()?;
        // If this node has stepped down in the meantime, it does not know which metadata nodes respond.
        if self.group.leader_term() != Some(leadership.term) {
            return Err(self.not_leader().into());
        }
        Ok(reply)
    }
}

/// Counts one more chunk as under-replicated for each of the `offline` copies. This is an upper bound, because
/// the FAT does not record the device of a copy, and two of them may belong to one chunk. Up to `last` of
/// these chunks have no spare copy left.
fn without_copies(counts: ChunkCounts, offline: u64, last: u64) -> ChunkCounts {
    let full = offline.min(counts.full);
    let misplaced = (offline - full).min(counts.misplaced);
    let degraded = counts.degraded + full + misplaced;
    let last = last.min(degraded);
    ChunkCounts {
        full: counts.full - full,
        misplaced: counts.misplaced - misplaced,
        degraded: degraded - last,
        last: counts.last + last,
        ..counts
    }
}

/// Returns the vendors that have their own lost-after timeout.
fn own_timeouts(rows: &impl Read, timeouts: Timeouts) -> Result<Vec<(VendorId, LostAfter)>, StoreError> {
    let now = query::cluster_time(rows)?;
    let mut found = Vec::new();
    for row in query::vendor_rows(rows, query::Kinds::All)? {
        let plan = query::vendor_plan(rows, row.vendor)?;
        let setting = lost_after::get(rows, (&row, &plan), timeouts, now)?;
        found.extend(setting.map(|setting| (row.vendor, setting)));
    }
    Ok(found)
}

/// Returns the longest time that a chunk at the front of the repair queue has been under-replicated, in
/// milliseconds.
pub(super) fn oldest_under_replicated_ms(rows: &impl Read) -> Result<Option<u64>, StoreError> {
    let now = query::cluster_time(rows)?;
    let mut since = BTreeSet::new();
    for health in [Health::Lost, Health::Last, Health::Degraded] {
        let queued = query::unhealthy(rows, health, None, OLDEST_SEARCH_LIMIT)?;
        since.extend(queued.into_iter().map(|(_, row)| row.since));
    }
    Ok(since.first().map(|since| now.since(*since)))
}
