//! Metrics that are read from the state on each scrape: space, vendors, leases, sessions and backlogs. The
//! backlogs require a scan of rows, so their counts are capped.

use super::vendor_series::{OTHERS, VendorSeries};
use super::{repair_status, reserved_space, usable_space};
use crate::node::Metad;
use crate::store::Throttled;
use prometheus::{IntGauge, IntGaugeVec, Registry};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use ullage_metrics::{GaugeSeries as _, metrics, to_i64};
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{LeaseState, SessionState, VendorRow, VendorState};
use ullage_model::fat::{backup_progress, usable};
use ullage_model::ids::VendorId;
use ullage_model::limits::BACKLOG_COUNTED_MAX;
use ullage_model::namespace::{bucket, tenant_limits};
use ullage_model::store::{Read, StoreError};

/// The label value for each vendor state.
const VENDOR_STATES: [(&str, VendorState); 4] = [
    ("healthy", VendorState::Healthy),
    ("stale", VendorState::Stale),
    ("dead", VendorState::Dead),
    ("revoked", VendorState::Revoked),
];

metrics! {
    struct StateMetrics {
        /// Capacity of a vendor's devices in bytes.
        ///
        /// It excludes `gone` devices and dead vendors' free space.
        #[metric("ullage_metad_capacity_bytes", labels("vendor", "device_class"))]
        capacity: IntGaugeVec,
        /// A vendor's space in bytes, by state: free, reserved, leased, used or erasing (being deleted).
        ///
        /// It can exceed the capacity after a device is lost; `free` is then 0. `reserved` excludes leased space.
        #[metric("ullage_metad_room_bytes", labels("vendor", "device_class", "state"))]
        space: IntGaugeVec,
        /// Deleted data that a vendor keeps during the deletion delay, in bytes. It counts as free space.
        #[metric("ullage_metad_retained_bytes", labels("vendor", "device_class"))]
        retained: IntGaugeVec,
        /// Plaintext bytes that can still be stored in a storage class with all its copies or shards.
        ///
        /// It excludes dead and drained vendors, and surplus space that placement rules cannot use.
        #[metric("ullage_metad_class_free_bytes", labels("class"))]
        class_free: IntGaugeVec,
        /// Free space in bytes after losing the fullest vendor and re-replicating its copies; negative if they would not fit.
        ///
        /// It ignores zones and device classes.
        #[metric("ullage_metad_repair_room_bytes")]
        repair_headroom: IntGauge,
        /// Plaintext bytes of all reservations by state: used, left, or short (no vendor has space for them).
        #[metric("ullage_metad_reservation_bytes", labels("state"))]
        reservations: IntGaugeVec,
        /// Bytes of objects stored inline in the FAT.
        #[metric("ullage_metad_inline_bytes")]
        inline: IntGauge,
        /// Accounts that use at least 90% of their storage quota.
        #[metric("ullage_metad_accounts_near_quota")]
        accounts_near_quota: IntGauge,
        /// Buckets by quota usage.
        ///
        /// `quota` is `none`, `below`, `near` (90 %) or `full`. With over 10,000 buckets, the bucket totals are refreshed at most
        /// once a minute.
        #[metric("ullage_metad_buckets", labels("quota"))]
        buckets: IntGaugeVec,
        /// Objects, versions, delete markers and open multipart uploads in all buckets.
        ///
        /// `kind` is `objects` (current), `versions` (all), `delete_markers` or `uploads`.
        #[metric("ullage_metad_bucket_items", labels("kind"))]
        bucket_items: IntGaugeVec,
        /// Plaintext bytes of object versions and upload parts in all buckets.
        ///
        /// `of` is `versions`, or `parts` for incomplete uploads.
        #[metric("ullage_metad_object_bytes", labels("of"))]
        object_bytes: IntGaugeVec,
        /// Chunks by replication health: full, misplaced, degraded (under-replicated), last (one copy left, or no spare shard),
        /// lost.
        ///
        /// A chunk is `misplaced` if all copies exist, but some must move.
        #[metric("ullage_metad_chunks", labels("copies"))]
        chunks: IntGaugeVec,
        /// Longest time that a chunk has been under-replicated, in seconds; 0 if none is.
        ///
        /// It covers the first 1000 chunks in the repair queue.
        #[metric("ullage_metad_oldest_short_chunk_seconds")]
        oldest_under_replicated: IntGauge,
        /// Copies re-replicated or moved in this leader's term, by reason and state: done, failed, in_flight.
        ///
        /// `reason` is `repair`, `drain`, `placement`, `relief` (offload request) or `balance`. Only the leader exports it.
        #[metric("ullage_metad_moves", labels("reason", "state"))]
        moves: IntGaugeVec,
        /// The longest time that a device of a vendor has stored data without a complete scrub, in seconds.
        ///
        /// It is absent for an empty vendor. Only the leader exports it.
        #[metric("ullage_metad_scrub_age_seconds", labels("vendor"))]
        scrubbed: IntGaugeVec,
        /// Unix time in seconds of the last metadata backup; absent if there has been none.
        ///
        /// It is the time at which that backup started.
        #[metric("ullage_metad_backup_timestamp_seconds")]
        backup: IntGaugeVec,
        /// Age of the newest state that the slowest continuous backup can restore; absent if none is monitored.
        #[metric("ullage_metad_backup_lag_seconds")]
        backup_lag: IntGaugeVec,
        /// Vendors by state.
        ///
        /// `state` is `healthy`, `stale` (late heartbeat, so no new leases), `dead` or `revoked`.
        #[metric("ullage_metad_vendors", labels("state" = VENDOR_STATES.map(|(label, _)| label)))]
        vendors: IntGaugeVec,
        /// Always 1; the labels give a vendor's location, owner and software version.
        ///
        /// It omits revoked vendors.
        #[metric("ullage_metad_vendor_info", labels("vendor", "zone", "region", "owner", "version"))]
        vendor_info: IntGaugeVec,
        /// 1 for a vendor's current state, 0 for the other states.
        #[metric("ullage_metad_vendor_state", labels("vendor", "state"))]
        vendor_state: IntGaugeVec,
        /// Unix time in seconds at which this leader last saw a vendor.
        ///
        /// Only the leader exports it.
        #[metric("ullage_metad_vendor_heard_timestamp_seconds", labels("vendor"))]
        vendor_last_seen: IntGaugeVec,
        /// Audits of a vendor's copies since it joined, by outcome.
        ///
        /// `outcome` is `passed`, `wrong`, `slow`, `offline` or `cannot_tell` (inconclusive).
        #[metric("ullage_metad_audits", labels("vendor", "outcome"))]
        audits: IntGaugeVec,
        /// 1 while a vendor is being drained because it failed its audits.
        #[metric("ullage_metad_vendor_distrusted", labels("vendor"))]
        distrusted: IntGaugeVec,
        /// Gateway sessions by state.
        ///
        /// An ended session counts for an hour.
        #[metric("ullage_metad_sessions", labels("state" = ["live", "ended"]))]
        sessions: IntGaugeVec,
        /// Leases (provisional FATs) by state.
        ///
        /// A lease is closing until its vendors have confirmed its end.
        #[metric("ullage_metad_leases", labels("state" = ["open", "closing"]))]
        leases: IntGaugeVec,
        /// Deletion orders that vendors have not acknowledged, capped at 10000.
        #[metric("ullage_metad_erase_backlog_copies")]
        deletion_backlog: IntGauge,
        /// Items waiting in the garbage collection queue, capped at 10000.
        ///
        /// The items are unreferenced blobs, manifests and uploads.
        #[metric("ullage_metad_release_backlog_items")]
        garbage_backlog: IntGauge,
        /// Free bytes on the file system of the data directory.
        #[metric("ullage_metad_disk_free_bytes")]
        disk_free: IntGauge,
        /// Size of the file system of the data directory in bytes.
        #[metric("ullage_metad_disk_capacity_bytes")]
        disk_capacity: IntGauge,
        /// 1 while writes are rejected because the disk is nearly full.
        #[metric("ullage_metad_disk_low")]
        disk_low: IntGauge,
        /// Commands proposed by a background task of the leader since this node started.
        #[metric("ullage_metad_duty_steps", labels("duty"))]
        task_steps: IntGaugeVec,
        /// 1 while a background task of the leader has more work than fits in one iteration.
        #[metric("ullage_metad_duty_busy", labels("duty"))]
        task_busy: IntGaugeVec,
        /// 1 while this node believes that it is the Raft leader.
        #[metric("ullage_metad_leads")]
        leads: IntGauge,
        /// 1 while this node knows a Raft leader and has recently seen a quorum.
        ///
        /// It falls to 0 after about 6 s without a quorum.
        #[metric("ullage_metad_raft_has_leader")]
        has_leader: IntGauge,
        /// Metadata nodes by role, as known to this node.
        #[metric("ullage_metad_members", labels("role" = ["voter", "learner"]))]
        members: IntGaugeVec,
        /// Number of additional voters that can fail before writes stop, as seen by the leader.
        ///
        /// A voter counts as failed after 5 s without a response. Only the leader exports it.
        #[metric("ullage_metad_raft_spare_voters")]
        spare_voters: IntGaugeVec,
        /// Log entries that a member has not stored yet, as seen by the leader.
        ///
        /// `member` is the member's address. Only the leader exports it.
        #[metric("ullage_metad_raft_lag_entries", labels("member"))]
        lag: IntGaugeVec,
    }
}

/// Registers the state metrics of `metad`.
pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    let mut bucket_scan = BucketScan {
        totals: bucket::Totals::default(),
        next: Instant::now(),
    };
    let read = move |metrics: &StateMetrics, metad: &Metad| metrics.read(metad, &mut bucket_scan);
    metad.export_on_scrape(registry, "the metadata service's state", read)
}

/// The result of the last scan of the buckets.
struct BucketScan {
    totals: bucket::Totals,
    /// Until then, scrapes report `totals` again.
    next: Instant,
}

impl BucketScan {
    fn totals(&mut self, rows: &impl Read) -> Result<bucket::Totals, StoreError> {
        let started = Instant::now();
        if started >= self.next {
            self.totals = bucket::totals(rows)?;
            self.next = started + bucket_scan_interval(&self.totals, started.elapsed());
        }
        Ok(self.totals)
    }
}

/// Tenants control the number of buckets, so a long scan of them is limited to a twentieth of the time.
fn bucket_scan_interval(totals: &bucket::Totals, scan_time: Duration) -> Duration {
    const ALWAYS_SCANNED_MAX: u64 = 10_000;
    if totals.without_quota + totals.within_quota + totals.near_quota + totals.full <= ALWAYS_SCANNED_MAX {
        return Duration::ZERO;
    }
    (scan_time * 20).max(Duration::from_secs(60))
}

impl StateMetrics {
    fn read(&self, metad: &Metad, bucket_scan: &mut BucketScan) -> Result<(), StoreError> {
        let state = metad.stale();
        let rows = Throttled::new(state.snapshot(), metad.scan_pause_budget());
        let mut vendors = query::vendors(&rows, query::Kinds::All)?;
        for (vendor, spaces) in &mut vendors {
            if matches!(vendor.state, VendorState::Dead | VendorState::Revoked) {
                spaces.iter_mut().for_each(|(_, space)| space.discard_free());
            }
        }
        let series = VendorSeries::read(metad, &rows)?;
        let releases = query::vendor_releases(&rows)?;
        let admitted = vendors.iter().map(|(vendor, _)| vendor);
        let admitted = admitted.filter(|vendor| vendor.state != VendorState::Revoked);
        let names: BTreeSet<&str> = admitted.map(|vendor| vendor.name.as_str()).collect();
        for (vendor, spaces) in &vendors {
            let release = releases.get(&vendor.vendor).map_or("", String::as_str);
            // The name of a revoked vendor may have been reused by another.
            let is_named = vendor.state != VendorState::Revoked || !names.contains(vendor.name.as_str());
            let has_series = series.includes(vendor.vendor);
            self.read_vendor(vendor, release, is_named && has_series);
            for (class, space) in spaces.iter().filter(|_| is_named) {
                let (name, class) = (if has_series { &vendor.name } else { OTHERS }, class.as_str());
                self.capacity.add(&[name, class], space.capacity);
                self.retained.add(&[name, class], space.retained);
                for (state, bytes) in [
                    ("free", space.free()),
                    ("reserved", space.reserved),
                    ("leased", space.leased),
                    ("used", space.used),
                    ("erasing", space.deleting),
                ] {
                    self.space.add(&[name, class, state], bytes);
                }
            }
        }
        for (lease, _) in query::leases(&rows)? {
            let state = match lease.state {
                LeaseState::Open => "open",
                LeaseState::Closing => "closing",
            };
            self.leases.with_label_values(&[state]).inc();
        }
        for session in query::sessions(&rows)? {
            let state = match session.state {
                SessionState::Live => "live",
                SessionState::Ended { .. } => "ended",
            };
            self.sessions.with_label_values(&[state]).inc();
        }
        let counts = query::counts(&rows, BACKLOG_COUNTED_MAX)?;
        self.deletion_backlog.set(to_i64(counts.deletion_orders));
        self.garbage_backlog.set(to_i64(counts.garbage_entries));
        self.inline.set(to_i64(query::inline(&rows)?.used_bytes));
        let places = backup_progress::all(&rows)?.into_iter().map(|(_, it)| it);
        if let Some(progress) = places.filter(|it| it.time.0 > 0).min_by_key(|it| it.time.0) {
            let lag_ms = progress.lag_ms(metad.clock().wall());
            self.backup_lag.set(&[], lag_ms / 1000);
        }
        if let Some(time) = query::backup_time(&rows)? {
            self.backup.set(&[], time.0 / 1000);
        }
        for (state, bytes) in reserved_space::totals(&rows)? {
            self.reservations.set(&[state], bytes);
        }
        self.read_buckets(&rows, bucket_scan)?;
        self.disk_free.set(to_i64(metad.space().free_bytes()));
        self.disk_low.set(i64::from(metad.space().is_low()));
        self.disk_capacity.set(to_i64(metad.space().capacity_bytes()));
        self.read_group(metad);
        self.read_repair(metad, &rows, &vendors, &series)?;
        self.read_usable_space(&rows, metad.without_unreachable(vendors))
    }

    fn read_group(&self, metad: &Metad) {
        let group = &metad.group;
        let leads = group.leader_term().is_some();
        self.leads.set(i64::from(leads));
        // A partitioned node remembers its last leader.
        let has_leader = group.leader().is_some() && !metad.lacks_quorum.load(Ordering::Relaxed);
        self.has_leader.set(i64::from(has_leader));
        if let Some(spare) = group.spare_voters() {
            self.spare_voters.set(&[], spare);
        }
        let members = group.members().members;
        let last = members.iter().filter_map(|member| member.matched_index).max();
        for member in members {
            let role = if member.voter { "voter" } else { "learner" };
            self.members.with_label_values(&[role]).inc();
            if leads {
                let lag = last.unwrap_or(0) - member.matched_index.unwrap_or(0);
                self.lag.set(&[&member.address], lag);
            }
        }
    }

    fn read_vendor(&self, vendor: &VendorRow, release: &str, is_named: bool) {
        let (name, characteristics) = (vendor.name.as_str(), &vendor.characteristics);
        for (label, state) in VENDOR_STATES {
            let is_in = vendor.state == state;
            self.vendors.add(&[label], u64::from(is_in));
            if is_named {
                self.vendor_state.set(&[name, label], u64::from(is_in));
            }
        }
        if is_named && vendor.state != VendorState::Revoked {
            self.vendor_info.set(
                &[
                    name,
                    &characteristics.zone,
                    &characteristics.region,
                    &characteristics.owner,
                    release,
                ],
                1,
            );
        }
    }

    fn read_usable_space(
        &self,
        rows: &impl Read,
        mut vendors: Vec<VendorWithSpace>,
    ) -> Result<(), StoreError> {
        let plans = query::vendor_plans(rows)?.into_iter();
        let drained: BTreeSet<VendorId> = plans
            .filter(|(_, plan)| plan.drain.is_some())
            .map(|(vendor, _)| vendor)
            .collect();
        vendors.retain(|(vendor, _)| !drained.contains(&vendor.vendor));
        let trust = query::trust_rules(rows)?;
        for class in query::classes(rows)? {
            let free = usable::class_free_bytes(&class, &vendors, &trust);
            self.class_free.set(&[&class.name], free);
        }
        self.repair_headroom
            .set(usable_space::repair_headroom_bytes(&vendors));
        Ok(())
    }

    fn read_repair(
        &self,
        metad: &Metad,
        rows: &impl Read,
        vendors: &[VendorWithSpace],
        series: &VendorSeries,
    ) -> Result<(), StoreError> {
        let counts = query::chunk_counts(rows)?;
        for (copies, chunks) in [
            ("full", counts.full),
            ("misplaced", counts.misplaced),
            ("degraded", counts.degraded),
            ("last", counts.last),
            ("lost", counts.lost),
        ] {
            self.chunks.set(&[copies], chunks);
        }
        self.oldest_under_replicated.set(to_i64(
            repair_status::oldest_under_replicated_ms(rows)?.unwrap_or(0) / 1000,
        ));
        for (name, task) in metad.task_states.all() {
            self.task_steps.set(&[name], task.steps);
            self.task_busy.set(&[name], u64::from(task.busy));
        }
        self.read_audits(rows, vendors, series)?;
        // Only the leader has the remaining values, so only the leader exports them.
        let Some(leadership) = metad.active_leadership() else {
            return Ok(());
        };
        for done in leadership.moves.done() {
            for (state, copies) in [
                ("done", done.copies),
                ("failed", done.failed),
                ("in_flight", done.in_flight),
            ] {
                self.moves.set(&[done.reason.name(), state], copies);
            }
        }
        let wall = metad
            .issuing()
            .map_or_else(SystemTime::now, |issuing| (issuing.wall)());
        let wall = wall.duration_since(UNIX_EPOCH).unwrap_or_default();
        for (row, _) in vendors {
            let seen = leadership.soft.vendor(row.vendor);
            let Some(seen) = seen.filter(|_| row.state != VendorState::Revoked) else {
                continue;
            };
            let has_series = series.includes(row.vendor);
            if has_series {
                let seen_at = wall.saturating_sub(metad.clock().now().since(seen.at));
                self.vendor_last_seen.set(&[&row.name], seen_at.as_secs());
            }
            if let Some(age) = seen.scrub_ages.oldest_s().or(seen.scrub.finished_ago_s) {
                let oldest = self
                    .scrubbed
                    .with_label_values(&[if has_series { &row.name } else { OTHERS }]);
                oldest.set(oldest.get().max(to_i64(age)));
            }
        }
        Ok(())
    }

    fn read_audits(
        &self,
        rows: &impl Read,
        vendors: &[VendorWithSpace],
        series: &VendorSeries,
    ) -> Result<(), StoreError> {
        let admitted = vendors
            .iter()
            .filter(|(row, _)| row.state != VendorState::Revoked && series.includes(row.vendor));
        for (row, _) in admitted {
            let standing = query::standing(rows, row.vendor)?;
            for (outcome, audits) in [
                ("passed", standing.audits.passed),
                ("wrong", standing.audits.wrong),
                ("slow", standing.audits.slow),
                ("offline", standing.audits.offline),
                ("cannot_tell", standing.audits.cannot_tell),
            ] {
                self.audits.set(&[row.name.as_str(), outcome], audits);
            }
            self.distrusted
                .set(&[&row.name], u64::from(standing.distrusted.is_some()));
        }
        Ok(())
    }

    fn read_buckets(&self, rows: &impl Read, scan: &mut BucketScan) -> Result<(), StoreError> {
        let near_quota = tenant_limits::storage::accounts_near_quota(rows)?;
        self.accounts_near_quota.set(to_i64(near_quota));
        let totals = scan.totals(rows)?;
        for (quota, buckets) in [
            ("none", totals.without_quota),
            ("below", totals.within_quota),
            ("near", totals.near_quota),
            ("full", totals.full),
        ] {
            self.buckets.set(&[quota], buckets);
        }
        for (kind, items) in [
            ("objects", totals.usage.objects),
            ("versions", totals.usage.versions),
            ("delete_markers", totals.usage.delete_markers),
            ("uploads", totals.usage.uploads),
        ] {
            self.bucket_items.set(&[kind], items);
        }
        for (of, bytes) in [
            ("versions", totals.usage.bytes),
            ("parts", totals.usage.part_bytes),
        ] {
            self.object_bytes.set(&[of], bytes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, bucket::Totals, bucket_scan_interval};

    #[test]
    fn many_buckets_are_not_scanned_for_every_scrape() {
        for (without_quota, scan_s, interval_s) in [(9_999, 5, 0), (10_000, 1, 60), (10_000, 5, 100)] {
            let totals = Totals {
                without_quota,
                full: 1,
                ..Totals::default()
            };
            assert_eq!(
                bucket_scan_interval(&totals, Duration::from_secs(scan_s)).as_secs(),
                interval_s
            );
        }
    }
}
