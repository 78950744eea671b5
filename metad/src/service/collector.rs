//! Metrics that are read from the state on each scrape: space, vendors, leases, sessions and backlogs. The
//! backlogs require a scan of rows, so their counts are capped.

use super::vendor_series::{OTHERS, VendorSeries};
use super::{ledger_metrics, lifecycle_metrics, repair_status, reserved_space, usable_space};
use crate::error::Error;
use crate::node::Metad;
use crate::store::Throttled;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use ullage_model::fat::backup_progress;
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{LeaseState, SessionState, VendorRow, VendorState};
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

/// Reads a node's state on each scrape, without keeping the node alive.
struct StateCollector {
    metad: Weak<Metad>,
    gauges: Mutex<Gauges>,
    descriptions: Vec<Desc>,
}

struct Gauges {
    capacity: IntGaugeVec,
    space: IntGaugeVec,
    retained: IntGaugeVec,
    vendors: IntGaugeVec,
    leases: IntGaugeVec,
    sessions: IntGaugeVec,
    deletion_backlog: IntGauge,
    garbage_backlog: IntGauge,
    inline: IntGauge,
    buckets: IntGaugeVec,
    accounts_near_quota: IntGauge,
    bucket_items: IntGaugeVec,
    object_bytes: IntGaugeVec,
    disk_free: IntGauge,
    disk_low: IntGauge,
    leads: IntGauge,
    members: IntGaugeVec,
    chunks: IntGaugeVec,
    oldest_under_replicated: IntGauge,
    moves: IntGaugeVec,
    scrubbed: IntGaugeVec,
    audits: IntGaugeVec,
    distrusted: IntGaugeVec,
    task_steps: IntGaugeVec,
    task_busy: IntGaugeVec,
    disk_capacity: IntGauge,
    has_leader: IntGauge,
    spare_voters: IntGaugeVec,
    lag: IntGaugeVec,
    vendor_info: IntGaugeVec,
    vendor_state: IntGaugeVec,
    vendor_last_seen: IntGaugeVec,
    class_free: IntGaugeVec,
    repair_headroom: IntGauge,
    reservations: IntGaugeVec,
    backup: IntGaugeVec,
    backup_lag: IntGaugeVec,
    /// Until then the bucket gauges keep their values.
    next_bucket_scan: Cell<Instant>,
}

/// Registers the state metrics of `metad`.
pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> Result<(), Error> {
    let registration_error = |error: prometheus::Error| Error::Setting {
        key: "metrics",
        reason: error.to_string(),
    };
    let gauges = Gauges::new().map_err(registration_error)?;
    let collector = StateCollector {
        metad: Arc::downgrade(metad),
        descriptions: gauges.descriptions(),
        gauges: Mutex::new(gauges),
    };
    registry
        .register(Box::new(collector))
        .map_err(registration_error)?;
    lifecycle_metrics::register(metad, registry).map_err(registration_error)?;
    super::disk_metrics::register(metad, registry).map_err(registration_error)?;
    super::traffic_metrics::register(metad, registry).map_err(registration_error)?;
    ledger_metrics::register(metad, registry).map_err(registration_error)
}

fn gauge_vec(name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntGaugeVec> {
    IntGaugeVec::new(Opts::new(format!("ullage_metad_{name}"), help), labels)
}

fn single_gauge(name: &str, help: &str) -> prometheus::Result<IntGauge> {
    IntGauge::new(format!("ullage_metad_{name}"), help)
}

/// Tenants control the number of buckets, so a long scan of them is limited to a twentieth of the time.
fn bucket_scan_interval(totals: &bucket::Totals, scan_time: Duration) -> Duration {
    const ALWAYS_SCANNED_MAX: u64 = 10_000;
    if totals.without_quota + totals.within_quota + totals.near_quota + totals.full <= ALWAYS_SCANNED_MAX {
        return Duration::ZERO;
    }
    (scan_time * 20).max(Duration::from_secs(60))
}

fn to_i64(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn add(gauge: &IntGauge, value: u64) {
    gauge.set(gauge.get().saturating_add(to_i64(value)));
}

impl Gauges {
    fn new() -> prometheus::Result<Self> {
        Ok(Self {
            next_bucket_scan: Cell::new(Instant::now()),
            retained: gauge_vec(
                "retained_bytes",
                "Deleted data that a vendor keeps during the deletion delay, in bytes. It counts as free space.",
                &["vendor", "device_class"],
            )?,
            capacity: gauge_vec(
                "capacity_bytes",
                "Capacity of a vendor's devices in bytes.",
                &["vendor", "device_class"],
            )?,
            space: gauge_vec(
                "room_bytes",
                "A vendor's space in bytes, by state: free, reserved, leased, used or erasing (being deleted).",
                &["vendor", "device_class", "state"],
            )?,
            vendors: gauge_vec("vendors", "Vendors by state.", &["state"])?,
            leases: gauge_vec("leases", "Leases (provisional FATs) by state.", &["state"])?,
            sessions: gauge_vec("sessions", "Gateway sessions by state.", &["state"])?,
            deletion_backlog: single_gauge(
                "erase_backlog_copies",
                "Deletion orders that vendors have not acknowledged, capped at 10000.",
            )?,
            garbage_backlog: single_gauge(
                "release_backlog_items",
                "Items waiting in the garbage collection queue, capped at 10000.",
            )?,
            inline: single_gauge("inline_bytes", "Bytes of objects stored inline in the FAT.")?,
            buckets: gauge_vec("buckets", "Buckets by quota usage.", &["quota"])?,
            accounts_near_quota: single_gauge(
                "accounts_near_quota",
                "Accounts that use at least 90% of their storage quota.",
            )?,
            bucket_items: gauge_vec(
                "bucket_items",
                "Objects, versions, delete markers and open multipart uploads in all buckets.",
                &["kind"],
            )?,
            object_bytes: gauge_vec(
                "object_bytes",
                "Plaintext bytes of object versions and upload parts in all buckets.",
                &["of"],
            )?,
            disk_free: single_gauge(
                "disk_free_bytes",
                "Free bytes on the file system of the data directory.",
            )?,
            disk_low: single_gauge(
                "disk_low",
                "1 while writes are rejected because the disk is nearly full.",
            )?,
            leads: single_gauge("leads", "1 while this node believes that it is the Raft leader.")?,
            members: gauge_vec(
                "members",
                "Metadata nodes by role, as known to this node.",
                &["role"],
            )?,
            chunks: gauge_vec(
                "chunks",
                "Chunks by replication health: full, misplaced, degraded (under-replicated), last (one copy left, or no spare shard), lost.",
                &["copies"],
            )?,
            oldest_under_replicated: single_gauge(
                "oldest_short_chunk_seconds",
                "Longest time that a chunk has been under-replicated, in seconds; 0 if none is.",
            )?,
            moves: gauge_vec(
                "moves",
                "Copies re-replicated or moved in this leader's term, by reason and state: done, failed, in_flight.",
                &["reason", "state"],
            )?,
            scrubbed: gauge_vec(
                "scrub_age_seconds",
                "The longest time that a device of a vendor has stored data without a complete scrub, in seconds.",
                &["vendor"],
            )?,
            audits: gauge_vec(
                "audits",
                "Audits of a vendor's copies since it joined, by outcome.",
                &["vendor", "outcome"],
            )?,
            distrusted: gauge_vec(
                "vendor_distrusted",
                "1 while a vendor is being drained because it failed its audits.",
                &["vendor"],
            )?,
            task_steps: gauge_vec(
                "duty_steps",
                "Commands proposed by a background task of the leader since this node started.",
                &["duty"],
            )?,
            task_busy: gauge_vec(
                "duty_busy",
                "1 while a background task of the leader has more work than fits in one iteration.",
                &["duty"],
            )?,
            disk_capacity: single_gauge(
                "disk_capacity_bytes",
                "Size of the file system of the data directory in bytes.",
            )?,
            has_leader: single_gauge(
                "raft_has_leader",
                "1 while this node knows a Raft leader and has recently seen a quorum.",
            )?,
            spare_voters: gauge_vec(
                "raft_spare_voters",
                "Number of additional voters that can fail before writes stop, as seen by the leader.",
                &[],
            )?,
            lag: gauge_vec(
                "raft_lag_entries",
                "Log entries that a member has not stored yet, as seen by the leader.",
                &["member"],
            )?,
            vendor_info: gauge_vec(
                "vendor_info",
                "Always 1; the labels give a vendor's location, owner and software version.",
                &["vendor", "zone", "region", "owner", "version"],
            )?,
            vendor_state: gauge_vec(
                "vendor_state",
                "1 for a vendor's current state, 0 for the other states.",
                &["vendor", "state"],
            )?,
            vendor_last_seen: gauge_vec(
                "vendor_heard_timestamp_seconds",
                "Unix time in seconds at which this leader last saw a vendor.",
                &["vendor"],
            )?,
            class_free: gauge_vec(
                "class_free_bytes",
                "Plaintext bytes that can still be stored in a storage class with all its copies or shards.",
                &["class"],
            )?,
            repair_headroom: single_gauge(
                "repair_room_bytes",
                "Free space in bytes after losing the fullest vendor and re-replicating its copies; negative if they would not fit.",
            )?,
            reservations: gauge_vec(
                "reservation_bytes",
                "Plaintext bytes of all reservations by state: used, left, or short (no vendor has space for them).",
                &["state"],
            )?,
            backup_lag: gauge_vec(
                "backup_lag_seconds",
                "Age of the newest state that the slowest continuous backup can restore; absent if none is monitored.",
                &[],
            )?,
            backup: gauge_vec(
                "backup_timestamp_seconds",
                "Unix time in seconds of the last metadata backup; absent if there has been none.",
                &[],
            )?,
        })
    }

    fn all(&self) -> [&dyn Collector; 37] {
        [
            &self.capacity,
            &self.space,
            &self.retained,
            &self.vendors,
            &self.leases,
            &self.sessions,
            &self.deletion_backlog,
            &self.garbage_backlog,
            &self.inline,
            &self.buckets,
            &self.accounts_near_quota,
            &self.bucket_items,
            &self.object_bytes,
            &self.disk_free,
            &self.disk_low,
            &self.leads,
            &self.members,
            &self.chunks,
            &self.oldest_under_replicated,
            &self.moves,
            &self.scrubbed,
            &self.audits,
            &self.distrusted,
            &self.task_steps,
            &self.task_busy,
            &self.disk_capacity,
            &self.has_leader,
            &self.spare_voters,
            &self.lag,
            &self.vendor_info,
            &self.vendor_state,
            &self.vendor_last_seen,
            &self.class_free,
            &self.repair_headroom,
            &self.reservations,
            &self.backup,
            &self.backup_lag,
        ]
    }

    fn descriptions(&self) -> Vec<Desc> {
        let descriptions = |gauge: &dyn Collector| gauge.desc().into_iter().cloned().collect::<Vec<_>>();
        self.all().into_iter().flat_map(descriptions).collect()
    }

    fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let state = metad.stale();
        let rows = Throttled::new(state.snapshot(), metad.scan_pause_budget());
        for gauge in [
            &self.capacity,
            &self.space,
            &self.vendor_info,
            &self.retained,
            &self.vendor_state,
            &self.class_free,
        ] {
            gauge.reset();
        }
        self.zero();
        let mut vendors = query::vendors(&rows)?;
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
                add(&self.capacity.with_label_values(&[name, class]), space.capacity);
                add(&self.retained.with_label_values(&[name, class]), space.retained);
                for (state, bytes) in [
                    ("free", space.free()),
                    ("reserved", space.reserved),
                    ("leased", space.leased),
                    ("used", space.used),
                    ("erasing", space.deleting),
                ] {
                    add(&self.space.with_label_values(&[name, class, state]), bytes);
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
        self.backup_lag.reset();
        let places = backup_progress::all(&rows)?.into_iter().map(|(_, it)| it);
        if let Some(progress) = places.filter(|it| it.time.0 > 0).min_by_key(|it| it.time.0) {
            let lag_ms = progress.lag_ms(metad.clock().wall());
            self.backup_lag
                .with_label_values::<&str>(&[])
                .set(to_i64(lag_ms / 1000));
        }
        if let Some(time) = query::backup_time(&rows)? {
            self.backup
                .with_label_values::<&str>(&[])
                .set(to_i64(time.0 / 1000));
        }
        for (state, bytes) in reserved_space::totals(&rows)? {
            self.reservations.with_label_values(&[state]).set(to_i64(bytes));
        }
        self.read_buckets(&rows)?;
        self.disk_free.set(to_i64(metad.space().free_bytes()));
        self.disk_low.set(i64::from(metad.space().is_low()));
        self.disk_capacity.set(to_i64(metad.space().capacity_bytes()));
        self.read_group(metad);
        self.read_repair(metad, &rows, &vendors, &series)?;
        self.read_usable_space(&rows, metad.without_unreachable(vendors))
    }

    fn read_group(&self, metad: &Metad) {
        for gauge in [&self.spare_voters, &self.lag] {
            gauge.reset();
        }
        let group = &metad.group;
        let leads = group.leader_term().is_some();
        self.leads.set(i64::from(leads));
        // A partitioned node remembers its last leader.
        let has_leader = group.leader().is_some() && !metad.lacks_quorum.load(Ordering::Relaxed);
        self.has_leader.set(i64::from(has_leader));
        if let Some(spare) = group.spare_voters() {
            self.spare_voters
                .with_label_values::<&str>(&[])
                .set(to_i64(spare));
        }
        let members = group.members().members;
        let last = members.iter().filter_map(|member| member.matched_index).max();
        for member in members {
            let role = if member.voter { "voter" } else { "learner" };
            self.members.with_label_values(&[role]).inc();
            if leads {
                let lag = last.unwrap_or(0) - member.matched_index.unwrap_or(0);
                self.lag.with_label_values(&[&member.address]).set(to_i64(lag));
            }
        }
    }

    fn read_vendor(&self, vendor: &VendorRow, release: &str, is_named: bool) {
        let (name, characteristics) = (vendor.name.as_str(), &vendor.characteristics);
        for (label, state) in VENDOR_STATES {
            let is_in = vendor.state == state;
            self.vendors.with_label_values(&[label]).add(i64::from(is_in));
            if is_named {
                self.vendor_state
                    .with_label_values(&[name, label])
                    .set(i64::from(is_in));
            }
        }
        if is_named && vendor.state != VendorState::Revoked {
            self.vendor_info
                .with_label_values(&[
                    name,
                    &characteristics.zone,
                    &characteristics.region,
                    &characteristics.owner,
                    release,
                ])
                .set(1);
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
            let free = usable_space::class_free_bytes(&class, &vendors, &trust);
            self.class_free
                .with_label_values(&[&class.name])
                .set(to_i64(free));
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
            self.chunks.with_label_values(&[copies]).set(to_i64(chunks));
        }
        self.oldest_under_replicated.set(to_i64(
            repair_status::oldest_under_replicated_ms(rows)?.unwrap_or(0) / 1000,
        ));
        for (name, task) in metad.task_states.all() {
            self.task_steps.with_label_values(&[name]).set(to_i64(task.steps));
            self.task_busy
                .with_label_values(&[name])
                .set(i64::from(task.busy));
        }
        for gauge in [&self.moves, &self.scrubbed, &self.vendor_last_seen] {
            gauge.reset();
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
                self.moves
                    .with_label_values(&[done.reason.name(), state])
                    .set(to_i64(copies));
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
                self.vendor_last_seen
                    .with_label_values(&[&row.name])
                    .set(to_i64(seen_at.as_secs()));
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
        for gauge in [&self.audits, &self.distrusted] {
            gauge.reset();
        }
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
                self.audits
                    .with_label_values(&[row.name.as_str(), outcome])
                    .set(to_i64(audits));
            }
            self.distrusted
                .with_label_values(&[&row.name])
                .set(i64::from(standing.distrusted.is_some()));
        }
        Ok(())
    }

    fn read_buckets(&self, rows: &impl Read) -> Result<(), StoreError> {
        let near_quota = tenant_limits::storage::accounts_near_quota(rows)?;
        self.accounts_near_quota.set(to_i64(near_quota));
        let started = Instant::now();
        if started < self.next_bucket_scan.get() {
            return Ok(());
        }
        let totals = bucket::totals(rows)?;
        self.next_bucket_scan
            .set(started + bucket_scan_interval(&totals, started.elapsed()));
        for (quota, buckets) in [
            ("none", totals.without_quota),
            ("below", totals.within_quota),
            ("near", totals.near_quota),
            ("full", totals.full),
        ] {
            self.buckets.with_label_values(&[quota]).set(to_i64(buckets));
        }
        for (kind, items) in [
            ("objects", totals.usage.objects),
            ("versions", totals.usage.versions),
            ("delete_markers", totals.usage.delete_markers),
            ("uploads", totals.usage.uploads),
        ] {
            self.bucket_items.with_label_values(&[kind]).set(to_i64(items));
        }
        for (of, bytes) in [
            ("versions", totals.usage.bytes),
            ("parts", totals.usage.part_bytes),
        ] {
            self.object_bytes.with_label_values(&[of]).set(to_i64(bytes));
        }
        Ok(())
    }

    /// Exports empty states as 0 instead of omitting them.
    fn zero(&self) {
        for (gauge, states) in [
            (&self.vendors, &["healthy", "stale", "dead", "revoked"][..]),
            (&self.leases, &["open", "closing"][..]),
            (&self.sessions, &["live", "ended"][..]),
            (&self.members, &["voter", "learner"][..]),
        ] {
            for state in states {
                gauge.with_label_values(&[*state]).set(0);
            }
        }
    }
}

impl Collector for StateCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    /// Returns no metrics if the node has stopped or its state cannot be read, rather than reporting unknown
    /// values.
    fn collect(&self) -> Vec<MetricFamily> {
        let Some(metad) = self.metad.upgrade() else {
            return Vec::new();
        };
        let gauges = self.gauges.lock();
        if let Err(error) = gauges.read(&metad) {
            tracing::error!(%error, "cannot read the metadata service's state for metrics");
            return Vec::new();
        }
        gauges.all().into_iter().flat_map(Collector::collect).collect()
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
