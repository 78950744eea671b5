//! The leader's unreplicated state about vendors and sessions: each vendor's last heartbeat and load, the
//! progress of each session's reads, the position in each vendor's queue of deletion orders, and the times at
//! which leases were recalled. It is lost when the leader changes, and the next leader collects it again.

use super::free_space::FreeSpace;
use super::reachability::Reachability;
use super::scrubs::Scrubs;
use super::shutdown_approval::ShutdownApprovals;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
pub use ullage_metad_health::facts::LastVendorReport;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, LeaseId, SessionId, VendorId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_model::signature::PublicKey;
use ullage_model::traffic::{TrafficReport, TrafficState};
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::alerts::AlertLease;
use ullage_protocol::device_faults::DeviceFaultReport;
use ullage_protocol::repair::{OffloadRequest, QuarantineUsage};
use ullage_protocol::scrub::ScrubReport;

/// A vendor that reports a corrupted copy lists the resulting scrub in its heartbeats within this time.
const SCRUB_START_TIME: Duration = Duration::from_secs(5);

/// The maximum number of sent deletion orders that are cached per vendor. Other orders are looked up in the
/// FAT when they are acknowledged.
const ISSUED_MAX: usize = 4 * COPIES_PER_BATCH;

/// The position of a deletion order in its vendor's queue: the log index at which the copy became garbage,
/// and the copy.
pub type DeletionOrderPosition = (u64, CopyId);

#[derive(Debug, Default)]
struct DeletionOrderCursor {
    /// No order before this position remains, and none will be added.
    first: Option<DeletionOrderPosition>,
    /// The last order in the previous response, if more orders follow it.
    next: Option<DeletionOrderPosition>,
    /// The queue index of each copy whose deletion was ordered recently.
    issued: BTreeMap<CopyId, u64>,
}

/// The leader's unreplicated state about vendors and sessions.
#[derive(Debug, Default)]
pub struct SoftState {
    vendors: Mutex<BTreeMap<VendorId, LastVendorReport>>,
    /// See [`SoftState::heartbeat_stretch`].
    heartbeat_stretch: Mutex<Duration>,
    /// See [`SoftState::last_arrival`].
    last_arrival: Mutex<MonotonicTime>,
    /// An index of the reports, because the move planner needs these in every step.
    offload_requests: Mutex<BTreeMap<VendorId, OffloadRequest>>,
    observed: Mutex<BTreeMap<SessionId, u64>>,
    orders: Mutex<BTreeMap<VendorId, DeletionOrderCursor>>,
    recalled: Mutex<BTreeMap<LeaseId, MonotonicTime>>,
    /// The vendors whose reports caused the epoch to be raised.
    epoch_raised_for: Mutex<BTreeSet<VendorId>>,
    /// The keys with which vendors from before a restore have rejoined, by their former ids.
    rejoined: Mutex<BTreeMap<VendorId, PublicKey>>,
    /// The key of each registration in progress.
    registering: Mutex<Vec<PublicKey>>,
    pub(crate) active_agents: Mutex<super::active_agents::ActiveAgents>,
    /// The vendors' shutdown requests.
    pub shutdowns: ShutdownApprovals,
    /// Addresses that vendors want checked before they register them.
    pub(crate) address_checks: super::address_checks::AddressChecks,
    /// Scrub orders that vendors have not confirmed.
    pub(crate) scrubs: Scrubs,
    /// Which vendors the gateways can connect to.
    pub(crate) reachability: Reachability,
    /// The vendors' effective capacity and free space.
    pub(crate) space: FreeSpace,
    /// What nodes report about their `--disk` paths.
    pub(crate) machines: super::machines::Machines,
    pub(crate) traces: Mutex<super::traces::Traces>,
    /// The sender of each alert URL, by the URL's digest, and when it last renewed its lease.
    pub(crate) alert_leases: Mutex<BTreeMap<[u8; 32], (MonotonicTime, AlertLease)>>,
}

/// Marks a registration as in progress until it is dropped.
pub(crate) struct RegistrationGuard<'a> {
    soft: &'a SoftState,
    key: PublicKey,
}

impl Drop for RegistrationGuard<'_> {
    fn drop(&mut self) {
        let mut keys = self.soft.registering.lock();
        if let Some(at) = keys.iter().position(|key| *key == self.key) {
            keys.swap_remove(at);
        }
    }
}

impl SoftState {
    /// Returns the most that is added to the configured heartbeat interval. Timeouts are extended by as much.
    pub(crate) fn heartbeat_stretch(&self) -> Duration {
        *self.heartbeat_stretch.lock()
    }

    pub(crate) fn set_heartbeat_stretch(&self, stretch: Duration) {
        *self.heartbeat_stretch.lock() = stretch;
    }

    /// Returns the latest time at which a vendor contacted this leader for the first time.
    pub(crate) fn last_arrival(&self) -> MonotonicTime {
        *self.last_arrival.lock()
    }

    /// Returns [`LastVendorReport::at`] and [`LastVendorReport::allowance`] without copying the report.
    pub(crate) fn last_contact(&self, vendor: VendorId) -> Option<(MonotonicTime, Duration)> {
        self.vendors
            .lock()
            .get(&vendor)
            .map(|report| (report.at, report.allowance))
    }

    /// Records a heartbeat. Returns true if the previous one arrived within `steady`. An unresponsive vendor
    /// is only restored once its heartbeats are steady, because the state of a flapping vendor would
    /// otherwise change endlessly.
    pub fn record_heartbeat(&self, heartbeat: &Heartbeat, at: MonotonicTime, steady: Duration) -> bool {
        let mut free: BTreeMap<String, u64> = BTreeMap::new();
        for device in &heartbeat.devices {
            // Record zero for a class without healthy devices, because a missing entry means "unknown".
            let sum = free.entry(device.class.clone()).or_insert(0);
            if device.state == DeviceState::Healthy {
                *sum = sum.saturating_add(device.free);
            }
        }
        let report = LastVendorReport {
            at,
            allowance: heartbeat.line.allowance() + self.heartbeat_stretch(),
            free,
            in_flight_bytes: heartbeat.in_flight_bytes,
            offload_request: heartbeat.offload.clone(),
            scrub: heartbeat.scrub,
            quarantined: self.quarantined_of(heartbeat),
            is_uncompared: heartbeat.is_uncompared,
            searched: heartbeat.witness.searched,
            // The losses in this heartbeat are not committed yet, and more may follow.
            compared: heartbeat
                .compared
                .filter(|_| heartbeat.damaged.is_empty())
                .unwrap_or_default(),
            unready_since: heartbeat.is_unready.then(|| {
                let before = self.last_heartbeat(heartbeat.vendor);
                before.and_then(|before| before.unready_since).unwrap_or(at)
            }),
            disks: heartbeat.disks.clone(),
            faults: heartbeat.faults.sanitized(),
            scrubs: heartbeat.scrubs.clone(),
            scrub_ages: heartbeat.scrub_ages.clone(),
            corruption_at: match heartbeat.damaged.iter().any(|copy| !copy.lost) {
                true => Some(at),
                false => self
                    .vendors
                    .lock()
                    .get(&heartbeat.vendor)
                    .and_then(|before| before.corruption_at),
            },
            traffic: heartbeat.traffic,
        };
        match &heartbeat.offload {
            Some(request) => self
                .offload_requests
                .lock()
                .insert(heartbeat.vendor, request.clone()),
            None => self.offload_requests.lock().remove(&heartbeat.vendor),
        };
        let before = self.vendors.lock().insert(heartbeat.vendor, report);
        if before.is_none() {
            *self.last_arrival.lock() = at;
        }
        self.scrubs.heartbeat(heartbeat.vendor, &heartbeat.scrubs);
        before.is_some_and(|before| at.since(before.at) < steady + heartbeat.line.allowance())
    }

    /// A vendor that has restarted reports no quarantined copies until it has counted them again.
    fn quarantined_of(&self, heartbeat: &Heartbeat) -> QuarantineUsage {
        let epochs = heartbeat.compared.zip(heartbeat.incarnation);
        let is_counting = epochs.is_some_and(|(compared, incarnation)| compared < incarnation.epoch);
        let vendors = self.vendors.lock();
        let earlier = vendors.get(&heartbeat.vendor).filter(|_| is_counting);
        earlier.map_or(heartbeat.quarantined, |report| report.quarantined)
    }

    /// Records that the epoch was raised for `vendor`, which learns of it from the next response.
    pub fn record_epoch_raised(&self, vendor: VendorId) {
        self.epoch_raised_for.lock().insert(vendor);
    }

    /// Whether the epoch has already been raised for `vendor`. If that vendor reports such a high epoch
    /// again, its report is false.
    #[must_use]
    pub fn was_epoch_raised_for(&self, vendor: VendorId) -> bool {
        self.epoch_raised_for.lock().contains(&vendor)
    }

    /// Whether the vendor that had the id `vendor` before a restore may rejoin with `key`. Only the first key
    /// that is presented for an id is accepted.
    pub fn may_rejoin(&self, vendor: VendorId, key: &PublicKey) -> bool {
        *self.rejoined.lock().entry(vendor).or_insert(*key) == *key
    }

    /// Records the start of a registration. The vendor's row is applied before [`SoftState::registered`] can
    /// be called with its id.
    pub(crate) fn registering(&self, key: PublicKey) -> RegistrationGuard<'_> {
        self.registering.lock().push(key);
        RegistrationGuard { soft: self, key }
    }

    pub(super) fn registering_keys(&self) -> Vec<PublicKey> {
        self.registering.lock().clone()
    }

    /// Whether a registration with this key is in progress.
    pub(crate) fn is_registering(&self, key: &PublicKey) -> bool {
        self.registering.lock().contains(key)
    }

    /// Records a registration, which counts as contact with the vendor.
    pub fn registered(&self, vendor: VendorId, at: MonotonicTime) {
        if self.last_contact(vendor).is_none() {
            *self.last_arrival.lock() = at;
        }
        let mut vendors = self.vendors.lock();
        let report = vendors.entry(vendor).or_default();
        report.at = at;
        report.is_uncompared = true;
    }

    pub(super) fn uncompared(&self) -> Vec<VendorId> {
        let vendors = self.vendors.lock();
        let uncompared = vendors.iter().filter(|(_, report)| report.is_uncompared);
        uncompared.map(|(vendor, _)| *vendor).collect()
    }

    /// Returns the latest report of `vendor` to this leader.
    #[must_use]
    pub fn vendor(&self, vendor: VendorId) -> Option<LastVendorReport> {
        self.vendors.lock().get(&vendor).cloned()
    }

    /// Like [`SoftState::vendor`], but returns `None` if the vendor has only registered and has not reported
    /// any device yet.
    #[must_use]
    pub fn last_heartbeat(&self, vendor: VendorId) -> Option<LastVendorReport> {
        self.vendor(vendor).filter(|report| !report.free.is_empty())
    }

    /// Returns the faults in the last heartbeat of `vendor`.
    pub(crate) fn faults(&self, vendor: VendorId) -> DeviceFaultReport {
        let vendors = self.vendors.lock();
        vendors
            .get(&vendor)
            .map(|report| report.faults.clone())
            .unwrap_or_default()
    }

    /// Returns the vendors whose last heartbeat reported copies on offline devices, and how many.
    pub(crate) fn offline_copies(&self) -> Vec<(VendorId, u64)> {
        let vendors = self.vendors.lock();
        let counts = vendors
            .iter()
            .map(|(vendor, report)| (*vendor, report.faults.offline_copies));
        counts.filter(|(_, copies)| *copies > 0).collect()
    }

    /// Whether `vendor` has a damaged device that has not been scrubbed since. `None` before its first heartbeat to this leader.
    pub(crate) fn has_unchecked_damage(&self, vendor: VendorId) -> Option<bool> {
        if self.scrubs.is_pending(vendor) {
            return Some(true);
        }
        self.scrubs.reported(vendor)?;
        let report = self.vendor(vendor)?;
        Some(
            report
                .corruption_at
                .is_some_and(|at| report.at.since(at) < SCRUB_START_TIME),
        )
    }

    /// Returns the last scrub report of each vendor that has sent a heartbeat.
    #[must_use]
    pub fn scrub_reports(&self) -> Vec<(VendorId, ScrubReport)> {
        let vendors = self.vendors.lock();
        let reporting = vendors.iter().filter(|(_, report)| report.scrubs.rate.is_some());
        reporting
            .map(|(vendor, report)| (*vendor, report.scrubs.clone()))
            .collect()
    }

    /// Returns the last traffic report of each vendor, if it matches `filter`.
    #[must_use]
    pub fn traffic(&self, filter: impl Fn(&TrafficReport) -> bool) -> Vec<(VendorId, TrafficReport)> {
        let vendors = self.vendors.lock();
        let reports = vendors.iter().map(|(vendor, last)| (*vendor, last.traffic));
        reports.filter(|(_, report)| filter(report)).collect()
    }

    /// Returns the vendors whose traffic state is `threshold` or worse.
    #[must_use]
    pub fn traffic_states(&self, threshold: TrafficState) -> BTreeMap<VendorId, TrafficState> {
        let reports = self.traffic(|report| report.state() >= threshold).into_iter();
        reports.map(|(vendor, report)| (vendor, report.state())).collect()
    }

    /// Returns the vendors' offload requests.
    #[must_use]
    pub fn offload_requests(&self) -> Vec<(VendorId, OffloadRequest)> {
        self.offload_requests.lock().clone().into_iter().collect()
    }

    /// Records that all of a session's reads that started before `index` was applied have finished.
    pub fn observed(&self, session: SessionId, index: u64) {
        let mut observed = self.observed.lock();
        let highest = observed.entry(session).or_insert(0);
        *highest = (*highest).max(index);
    }

    /// Returns the log index before which no running read of any of `sessions` started. Returns 0 while any
    /// of them has not reported to this leader.
    #[must_use]
    pub fn safe_index(&self, sessions: &BTreeSet<SessionId>) -> u64 {
        let mut observed = self.observed.lock();
        observed.retain(|session, _| sessions.contains(session));
        let reported = sessions
            .iter()
            .map(|session| observed.get(session).copied().unwrap_or(0));
        reported.min().unwrap_or(u64::MAX)
    }

    /// Returns the position before which `vendor` has no deletion orders left.
    #[must_use]
    pub fn first_order(&self, vendor: VendorId) -> Option<DeletionOrderPosition> {
        self.orders.lock().get(&vendor).and_then(|orders| orders.first)
    }

    /// Records that `vendor` has no deletion orders before `place`, and that none will be added.
    pub fn no_order_before(&self, vendor: VendorId, place: DeletionOrderPosition) {
        let mut orders = self.orders.lock();
        let orders = orders.entry(vendor).or_default();
        orders.first = orders.first.max(Some(place));
    }

    /// Returns the last order that was sent to `vendor`, if more orders follow it.
    #[must_use]
    pub fn next_order(&self, vendor: VendorId) -> Option<DeletionOrderPosition> {
        self.orders.lock().get(&vendor).and_then(|orders| orders.next)
    }

    /// Records the last order that is being sent to `vendor`, or `None` if no more orders follow it.
    pub fn set_next_order(&self, vendor: VendorId, last: Option<DeletionOrderPosition>) {
        self.orders.lock().entry(vendor).or_default().next = last;
    }

    /// Caches the orders that are being sent to `vendor`.
    pub fn issued(&self, vendor: VendorId, sent: &[DeletionOrderPosition]) {
        let mut orders = self.orders.lock();
        let issued = &mut orders.entry(vendor).or_default().issued;
        if issued.len() + sent.len() > ISSUED_MAX {
            issued.clear();
        }
        issued.extend(sent.iter().map(|(index, copy)| (*copy, *index)));
    }

    /// Splits `copies` into the positions of those whose orders are cached, and the remaining copies.
    #[must_use]
    pub fn issued_positions(
        &self,
        vendor: VendorId,
        copies: &[CopyId],
    ) -> (Vec<DeletionOrderPosition>, Vec<CopyId>) {
        let orders = self.orders.lock();
        let issued = orders.get(&vendor).map(|orders| &orders.issued);
        let (mut found, mut others) = (Vec::new(), Vec::new());
        for copy in copies {
            match issued.and_then(|issued| issued.get(copy)) {
                Some(index) => found.push((*index, *copy)),
                None => others.push(*copy),
            }
        }
        (found, others)
    }

    /// Returns the latest time at which any of `leases` was recalled, using `now` for a lease that this
    /// leader has not seen recalled before. Forgets all other leases.
    pub fn recalled(&self, leases: &[LeaseId], now: MonotonicTime) -> MonotonicTime {
        let mut recalled = self.recalled.lock();
        let leases: BTreeSet<LeaseId> = leases.iter().copied().collect();
        recalled.retain(|lease, _| leases.contains(lease));
        for lease in leases {
            recalled.entry(lease).or_insert(now);
        }
        recalled.values().copied().max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        BTreeSet, CopyId, DeviceState, Duration, Heartbeat, LeaseId, SessionId, SoftState, VendorId,
    };
    use ullage_model::cluster_time::MonotonicTime;
    use ullage_model::fat::rows::DeviceReport;
    use ullage_model::ids::{ChunkId, DeviceId};

    #[test]
    fn session_that_has_not_reported_blocks_all_deletions() {
        let soft = SoftState::default();
        let (one, two) = (SessionId(1), SessionId(2));
        soft.observed(one, 7);
        soft.observed(one, 5);
        assert_eq!(soft.safe_index(&BTreeSet::from([one])), 7);
        assert_eq!(soft.safe_index(&BTreeSet::from([one, two])), 0);
        assert_eq!(soft.safe_index(&BTreeSet::new()), u64::MAX);
    }

    #[test]
    fn vendor_is_steady_after_two_timely_heartbeats() {
        let soft = SoftState::default();
        let heartbeat = Heartbeat::new(VendorId(1), Vec::new());
        let second = MonotonicTime::from_secs;
        assert!(!soft.record_heartbeat(&heartbeat, second(10), Duration::from_secs(5)));
        assert!(soft.record_heartbeat(&heartbeat, second(14), Duration::from_secs(5)));
        assert!(
            !soft.record_heartbeat(&heartbeat, second(20), Duration::from_secs(5)),
            "the heartbeat came after a gap"
        );
        soft.registered(VendorId(1), second(60));
        assert!(soft.record_heartbeat(&heartbeat, second(61), Duration::from_secs(5)));
    }

    #[test]
    fn only_the_first_registration_or_heartbeat_is_an_arrival() {
        let (soft, second) = (SoftState::default(), MonotonicTime::from_secs);
        let heartbeat = |vendor, at| {
            soft.record_heartbeat(
                &Heartbeat::new(VendorId(vendor), Vec::new()),
                second(at),
                Duration::from_secs(5),
            )
        };
        soft.registered(VendorId(1), second(1));
        heartbeat(1, 2);
        assert_eq!(soft.last_arrival(), second(1));
        heartbeat(2, 3);
        soft.registered(VendorId(2), second(4));
        assert_eq!(soft.last_arrival(), second(3));
    }

    #[test]
    fn read_only_devices_have_no_free_space() {
        let soft = SoftState::default();
        let device = |device, free, state| DeviceReport {
            device: DeviceId(device),
            class: "hdd".to_owned(),
            capacity: 1000,
            free,
            state,
        };
        let mut heartbeat = Heartbeat::new(
            VendorId(1),
            vec![
                device(0, 300, DeviceState::Healthy),
                device(1, 400, DeviceState::ReadOnly),
            ],
        );
        let second = MonotonicTime::from_secs;
        let free = |heartbeat: &Heartbeat| {
            soft.record_heartbeat(heartbeat, second(1), Duration::from_secs(5));
            soft.vendor(VendorId(1)).unwrap().free["hdd"]
        };
        assert_eq!(free(&heartbeat), 300);
        heartbeat.devices[0].state = DeviceState::ReadOnly;
        assert_eq!(free(&heartbeat), 0, "the free space is zero, not unknown");
    }

    #[test]
    fn sent_orders_are_cached_and_first_position_only_advances() {
        let soft = SoftState::default();
        let vendor = VendorId(1);
        let copy = |counter| CopyId {
            chunk: ChunkId {
                lease: LeaseId(1),
                counter,
            },
            lease: LeaseId(1),
        };
        soft.issued(vendor, &[(7, copy(1)), (8, copy(2))]);
        let (found, others) = soft.issued_positions(vendor, &[copy(2), copy(3)]);
        assert_eq!((found, others), (vec![(8, copy(2))], vec![copy(3)]));
        soft.no_order_before(vendor, (8, copy(0)));
        soft.no_order_before(vendor, (7, copy(9)));
        assert_eq!(soft.first_order(vendor), Some((8, copy(0))));
    }
}
