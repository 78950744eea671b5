//! The leader's health state. It is lost with the leadership, and the next leader collects it again.

mod name_conflicts;
mod scans;

use name_conflicts::NameConflicts;
use parking_lot::Mutex;
use scans::{ClassSearch, UnreadableScan};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::fat::rows::ChunkCounts;
use ullage_model::health::{Code, Finding, HealthReport};
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::members::MemberSpace;

/// How long a new leader waits for vendors and metadata nodes to report before it evaluates health without
/// them. It is half of a gateway's timeout for a status request.
const WARM_UP: Duration = Duration::from_secs(3);
/// How long a class may wait for the space of deleted data before it counts as unwritable. A gateway waits longer than this
/// before it fails a write.
const ERASING_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(crate) struct HealthState {
    pub(crate) started: Instant,
    /// The last periodic evaluation; `None` during the warm-up.
    report: watch::Sender<Option<Arc<HealthReport>>>,
    /// When that evaluation expires for status requests, and the chunk counts that it saw.
    validity: Mutex<Option<(Instant, ChunkCounts)>>,
    /// The findings of that evaluation, for heartbeat responses.
    by_vendor: Mutex<BTreeMap<VendorId, Vec<Finding>>>,
    pub(crate) unreadable: Mutex<UnreadableScan>,
    pub(crate) classes: Mutex<ClassSearch>,
    pub(crate) name_conflicts: Mutex<NameConflicts>,
    /// When a second agent of each vendor was last rejected, and that agent's address.
    pub(crate) rejected_clones: Mutex<BTreeMap<VendorId, (MonotonicTime, String)>>,
    /// The last renewal of each session before a newer one with the same stored gateway ID appeared.
    pub(crate) superseded_sessions: Mutex<BTreeMap<SessionId, ClusterTime>>,
    /// The other nodes whose disks are full; `None` before the first poll.
    pub(crate) full_disks: Mutex<Option<BTreeSet<u64>>>,
    /// The reports of the other nodes that responded to the last poll.
    pub(crate) member_spaces: Mutex<BTreeMap<u64, MemberSpace>>,
    pub(crate) quorum_needs_full_disk: AtomicBool,
    /// The disks have no space for the metadata's mirrors or backup to grow.
    pub(crate) are_data_disks_full: AtomicBool,
    /// The leader's own process is stopping its gateway and its vendors, so new findings are no faults.
    pub(crate) is_stopping: AtomicBool,
    /// For each class that has no space for a lease, the time from which that is reported.
    shortages: Mutex<BTreeMap<String, MonotonicTime>>,
    /// See [`HealthState::successor`].
    pub(crate) successor: Mutex<Option<u64>>,
}

impl Default for HealthState {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            report: watch::Sender::new(None),
            validity: Mutex::default(),
            by_vendor: Mutex::default(),
            unreadable: Mutex::default(),
            classes: Mutex::default(),
            name_conflicts: Mutex::default(),
            rejected_clones: Mutex::default(),
            superseded_sessions: Mutex::default(),
            full_disks: Mutex::default(),
            member_spaces: Mutex::default(),
            shortages: Mutex::default(),
            successor: Mutex::default(),
            quorum_needs_full_disk: AtomicBool::new(false),
            are_data_disks_full: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
        }
    }
}

impl HealthState {
    pub(crate) fn is_past_warm_up(&self) -> bool {
        self.started.elapsed() >= WARM_UP
    }

    /// Waits until this leader knows enough to evaluate health, for at most [`WARM_UP`] from its election.
    pub(crate) async fn warmed_up(&self) {
        let mut report = self.report.subscribe();
        tokio::select! {
            biased;
            _ = report.wait_for(Option::is_some) => {}
            () = tokio::time::sleep_until(self.started + WARM_UP) => {}
        }
    }

    pub(crate) fn publish(&self, report: HealthReport, counts: ChunkCounts, ttl: Duration) {
        let mut by_vendor: BTreeMap<VendorId, Vec<Finding>> = BTreeMap::new();
        // A vendor logs its findings as warnings, and every start has this one.
        for finding in report
            .findings
            .iter()
            .filter(|finding| !finding.is(Code::DiskStarting))
        {
            if let Some(vendor) = finding.subject.vendor() {
                by_vendor.entry(vendor).or_default().push(finding.clone());
            }
        }
        *self.by_vendor.lock() = by_vendor;
        self.report.send_replace(Some(Arc::new(report)));
        *self.validity.lock() = Some((Instant::now() + ttl, counts));
    }

    /// Returns the last report, unless it has expired, a count of unhealthy chunks has since left or reached zero, or it does not
    /// show that a returning vendor `is_comparing` its copies.
    pub(crate) fn current_report(
        &self,
        counts: ChunkCounts,
        is_comparing: bool,
    ) -> Option<Arc<HealthReport>> {
        let (expires, evaluated) = (*self.validity.lock())?;
        let problems = |it: ChunkCounts| [it.misplaced, it.degraded, it.last, it.lost].map(|count| count > 0);
        let is_comparison = |it: &Finding| it.is(Code::PlacementScanRunning) && it.subject.vendor().is_some();
        self.last_report()
            .filter(|report| !is_comparing || report.findings.iter().any(is_comparison))
            .filter(|_| Instant::now() < expires && problems(evaluated) == problems(counts))
    }

    pub(crate) fn last_report(&self) -> Option<Arc<HealthReport>> {
        self.report.borrow().clone()
    }

    /// Returns the findings about `vendor` and its devices from the last periodic evaluation.
    pub(crate) fn findings_about(&self, vendor: VendorId) -> Vec<Finding> {
        self.by_vendor.lock().get(&vendor).cloned().unwrap_or_default()
    }

    /// Whether new data must be rejected, because it could only be committed with a follower whose disk is
    /// full.
    pub(crate) fn rejects_data(&self) -> bool {
        self.quorum_needs_full_disk.load(Ordering::Relaxed)
    }

    pub(crate) fn are_data_disks_full(&self) -> bool {
        self.are_data_disks_full.load(Ordering::Relaxed)
    }

    pub(crate) fn record_writable(&self, class: &str) {
        self.shortages.lock().remove(class);
    }

    /// Records that `class` has no space for a lease, and returns whether writes merely wait for it. That is normal in a nearly
    /// full store that is being overwritten. Once a shortage has been reported, only space ends it, and not another deletion.
    pub(crate) fn tolerates_shortage(&self, class: &str, is_erasing: bool, now: MonotonicTime) -> bool {
        let mut shortages = self.shortages.lock();
        let reported_from = shortages.entry(class.to_owned()).or_insert(now + ERASING_TIMEOUT);
        if !is_erasing {
            *reported_from = MonotonicTime::ORIGIN;
        }
        now < *reported_from
    }

    /// Returns the voter to hand over to while another follower's disk is full.
    pub(crate) fn successor(&self) -> Option<u64> {
        *self.successor.lock()
    }

    pub(crate) fn is_disk_full(&self, node: u64) -> bool {
        self.full_disks
            .lock()
            .as_ref()
            .is_some_and(|full| full.contains(&node))
    }

    pub(crate) fn is_class_in_use(&self, rows: &impl Read, class: &str) -> Result<bool, StoreError> {
        let (evidence, is_undecided) = {
            let search = self.classes.lock();
            (search.evidence(class), search.is_undecided())
        };
        evidence.map_or(Ok(is_undecided), |evidence| evidence.uses(rows, class))
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkCounts, Duration, HealthReport, HealthState};

    #[test]
    fn report_is_not_reused_once_expired_or_contradicted() {
        let (state, counts) = (HealthState::default(), ChunkCounts::default());
        state.publish(HealthReport::default(), counts, Duration::from_secs(1000));
        assert!(
            state
                .current_report(ChunkCounts { full: 1, ..counts }, false)
                .is_some()
        );
        assert!(
            state
                .current_report(ChunkCounts { last: 1, ..counts }, false)
                .is_none()
        );
        assert!(state.current_report(counts, true).is_none());
        state.publish(HealthReport::default(), counts, Duration::ZERO);
        assert!(state.current_report(counts, false).is_none());
    }
}
