//! Detects vendors that send heartbeats although no gateway can connect to them.
//!
//! A vendor is declared unreachable when every gateway that reports on it has failed for [`FAILING_FOR`]
//! while its heartbeats arrived. Failures during a restart or a pause of the vendor therefore do not count,
//! and one gateway with a broken network cannot take a vendor out of service. A gateway that reaches none of
//! several vendors is itself reported as isolated, and its failures do not count. Only a successful check or
//! a new address clears the verdict.
//!
//! An outbound-only vendor fails a gateway's check when it has no connection to that gateway. The reports
//! also carry the gateways' vendor ports, which the leader passes on to the vendors.
//!
//! The verdict is not replicated, but its effect, the vendor's state in the FAT, is. A new leader does not
//! know why a vendor is stale or dead, so it keeps that state while the gateways report failures, until one
//! of them has reached the vendor.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ullage_metad_health::facts::MissingVendors;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::OUTBOUND_ONLY_ADDRESS;
use ullage_model::fat::rows::VendorRow;
use ullage_model::ids::VendorId;
use ullage_protocol::enrol::VendorPortState;
use ullage_protocol::outbound::GatewayPorts;
use ullage_protocol::reachability::{FailedChecks, ReachabilityReport, expects_connections};

const FAILING_FOR: Duration = Duration::from_secs(10);
/// A gateway that has not reported for this long no longer counts. Gateways report every 2 s.
const REPORT_TTL: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Report {
    received: MonotonicTime,
    reached: BTreeSet<VendorId>,
    failed: BTreeMap<VendorId, FailedChecks>,
    vendor_port: Option<String>,
}

impl Report {
    /// Only failures to connect count here. An outbound-only vendor must connect to the gateway.
    fn is_isolated(&self) -> bool {
        self.reached.is_empty() && self.failed_to_connect().nth(1).is_some()
    }

    fn failed_to_connect(&self) -> impl Iterator<Item = &FailedChecks> {
        let failed = self.failed.values();
        failed.filter(|failed| failed.address != OUTBOUND_ONLY_ADDRESS)
    }
}

/// The verdict that a vendor is unreachable, with its cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unreachable {
    address: String,
    /// The error of one gateway.
    pub(crate) error: String,
    declared: MonotonicTime,
    /// How long all gateways had been failing when the verdict was declared. This may extend to before this
    /// node started.
    failed_before: Duration,
}

impl Unreachable {
    /// Returns the time since any gateway last reached the vendor.
    pub(crate) fn duration(&self, now: MonotonicTime) -> Duration {
        self.failed_before + now.since(self.declared)
    }
}

#[derive(Debug, Default)]
struct Vendor {
    /// The first and the last of the heartbeats that arrived without a gap.
    heartbeats: Option<(MonotonicTime, MonotonicTime)>,
    /// When the next heartbeat is overdue.
    running_until: MonotonicTime,
    /// Whether a gateway has reached the vendor during this leadership.
    reached: bool,
    verdict: Option<Unreachable>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Keyed by the gateway's instance number.
    reports: BTreeMap<u64, Report>,
    vendors: BTreeMap<VendorId, Vendor>,
}

/// The gateways' current reports about one vendor.
enum Checks<'a> {
    Unknown,
    Reached,
    /// The failures, each with the time at which it was received.
    Failed(Vec<(MonotonicTime, &'a FailedChecks)>),
}

impl Inner {
    fn checks(&self, row: &VendorRow, now: MonotonicTime) -> Checks<'_> {
        let mut failures = Vec::new();
        let reports = self.reports.values();
        for report in reports.filter(|report| now.since(report.received) < REPORT_TTL) {
            if report.reached.contains(&row.vendor) {
                return Checks::Reached;
            }
            let failed = report.failed.get(&row.vendor);
            let failed = failed.filter(|failed| failed.address == row.characteristics.address);
            if let Some(failed) = failed.filter(|_| !report.is_isolated()) {
                failures.push((report.received, failed));
            }
        }
        match failures.is_empty() {
            true => Checks::Unknown,
            false => Checks::Failed(failures),
        }
    }

    fn verdict(&self, row: &VendorRow) -> Option<&Unreachable> {
        let verdict = self.vendors.get(&row.vendor)?.verdict.as_ref();
        verdict.filter(|verdict| expects_connections(row) && verdict.address == row.characteristics.address)
    }

    /// Whether the checks, reported at `received`, failed for [`FAILING_FOR`] while the vendor's heartbeats
    /// arrived.
    fn failed_while_running(&self, failed: &FailedChecks, received: MonotonicTime) -> bool {
        let heartbeats = self
            .vendors
            .get(&failed.vendor)
            .and_then(|vendor| vendor.heartbeats);
        heartbeats.is_some_and(|(first_heartbeat, last_heartbeat)| {
            let from = received.minus(Duration::from_millis(failed.first_ago_ms));
            let until = received.minus(Duration::from_millis(failed.last_ago_ms));
            until.min(last_heartbeat).since(from.max(first_heartbeat)) >= FAILING_FOR
        })
    }

    fn new_verdict(&self, row: &VendorRow, now: MonotonicTime) -> Option<Unreachable> {
        let Checks::Failed(failures) = self.checks(row, now) else {
            return None;
        };
        let mut failed_before = Duration::MAX;
        for (received, failed) in &failures {
            if !self.failed_while_running(failed, *received) {
                return None;
            }
            let first_ago = Duration::from_millis(failed.first_ago_ms);
            failed_before = failed_before.min(first_ago + now.since(*received));
        }
        Some(Unreachable {
            address: row.characteristics.address.clone(),
            error: failures.first()?.1.error.clone(),
            declared: now,
            failed_before,
        })
    }
}

/// The gateways' reports and the verdicts of one leadership. Times are by the leader's monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Reachability(Mutex<Inner>);

impl Reachability {
    /// Records a heartbeat. After a gap of `gap`, earlier failures no longer count.
    pub(crate) fn heartbeat(&self, vendor: VendorId, now: MonotonicTime, gap: Duration) {
        let mut inner = self.0.lock();
        let state = inner.vendors.entry(vendor).or_default();
        state.running_until = now + gap;
        let heartbeats = &mut state.heartbeats;
        let unbroken = heartbeats.filter(|(_, last)| now.since(*last) < gap);
        *heartbeats = Some((unbroken.map_or(now, |(first, _)| first), now));
    }

    /// Records the report of `gateway`, and clears the verdicts on the vendors that it reached.
    pub(crate) fn report(&self, gateway: u64, report: ReachabilityReport, now: MonotonicTime) {
        let mut inner = self.0.lock();
        for vendor in &report.reached {
            if let Some(state) = inner.vendors.get_mut(vendor) {
                state.reached = true;
                if state.verdict.take().is_some() {
                    tracing::info!(%vendor, "vendor is reachable again");
                }
            }
        }
        let failed = report.failed.into_iter().map(|failed| (failed.vendor, failed));
        let report = Report {
            received: now,
            reached: report.reached.into_iter().collect(),
            failed: failed.collect(),
            vendor_port: report.vendor_port,
        };
        let reports = &mut inner.reports;
        reports.retain(|_, report| now.since(report.received) < REPORT_TTL);
        reports.insert(gateway, report);
    }

    /// Declares the vendor unreachable if the reports justify it, and returns the verdict.
    pub(crate) fn evaluate(&self, row: &VendorRow, now: MonotonicTime) -> Option<Unreachable> {
        let mut inner = self.0.lock();
        if let Some(verdict) = inner.verdict(row) {
            return Some(verdict.clone());
        }
        let verdict = inner.new_verdict(row, now).filter(|_| expects_connections(row));
        if let Some(Unreachable { address, error, .. }) = &verdict {
            tracing::warn!(vendor = %row.vendor, address, error, "vendor sends heartbeats, but no gateway can connect to it");
        }
        inner.vendors.get_mut(&row.vendor)?.verdict.clone_from(&verdict);
        verdict
    }

    /// Returns one failure from each gateway that cannot connect to any vendor, although at least one is
    /// running.
    pub(crate) fn isolated_gateways(&self, now: MonotonicTime) -> Vec<FailedChecks> {
        let inner = self.0.lock();
        let reports = inner.reports.values();
        let isolated =
            reports.filter(|report| report.is_isolated() && now.since(report.received) < REPORT_TTL);
        let examples = isolated.filter_map(|report| {
            let mut failures = report.failed_to_connect();
            failures.find(|failed| inner.failed_while_running(failed, report.received))
        });
        examples.cloned().collect()
    }

    /// Returns the gateways that have lacked connections from running outbound-only vendors for
    /// [`FAILING_FOR`].
    pub(crate) fn missing_vendors(&self, now: MonotonicTime) -> Vec<MissingVendors> {
        let inner = self.0.lock();
        let reports = inner.reports.iter();
        let current: Vec<_> = reports
            .filter(|(_, report)| now.since(report.received) < REPORT_TTL)
            .collect();
        let is_reached = |vendor| current.iter().any(|(_, other)| other.reached.contains(&vendor));
        let missing = current.iter().filter_map(|(gateway, report)| {
            let failed = report.failed.values().filter(|failed| {
                failed.address == OUTBOUND_ONLY_ADDRESS
                    && is_reached(failed.vendor)
                    && inner.failed_while_running(failed, report.received)
            });
            let vendors: Vec<VendorId> = failed.map(|failed| failed.vendor).collect();
            let same_port = current
                .iter()
                .filter(|(_, other)| other.vendor_port == report.vendor_port);
            (!vendors.is_empty()).then(|| MissingVendors {
                gateway: **gateway,
                vendor_port: report.vendor_port.clone(),
                port_is_shared: report.vendor_port.is_some() && same_port.count() > 1,
                vendors,
            })
        });
        missing.collect()
    }

    /// Returns the vendor ports of the gateways that are running.
    pub(crate) fn gateway_ports(&self, now: MonotonicTime) -> GatewayPorts {
        let inner = self.0.lock();
        let reports = inner.reports.values();
        let current = reports.filter(|report| now.since(report.received) < REPORT_TTL);
        let addresses: BTreeSet<&String> = current.filter_map(|report| report.vendor_port.as_ref()).collect();
        GatewayPorts {
            addresses: addresses.into_iter().cloned().collect(),
        }
    }

    /// Returns the vendor port of the gateway with the instance number `gateway`.
    pub(crate) fn vendor_port(&self, gateway: u64, now: MonotonicTime) -> VendorPortState {
        match self.0.lock().reports.get(&gateway) {
            Some(report) if now.since(report.received) < REPORT_TTL => report
                .vendor_port
                .clone()
                .map_or(VendorPortState::Closed, VendorPortState::Open),
            _ => VendorPortState::Unknown,
        }
    }

    /// Returns the verdict on the vendor, if it is unreachable.
    pub(crate) fn verdict(&self, row: &VendorRow) -> Option<Unreachable> {
        self.0.lock().verdict(row).cloned()
    }

    /// Whether the vendor sends heartbeats, but has been neither reached nor declared unreachable in this term.
    pub(crate) fn is_unchecked(&self, row: &VendorRow, now: MonotonicTime) -> bool {
        let inner = self.0.lock();
        let state = inner.vendors.get(&row.vendor);
        state.is_some_and(|state| !state.reached && now < state.running_until)
            && expects_connections(row)
            && inner.verdict(row).is_none()
    }

    /// Whether a stale or dead vendor must keep that state although it is running. `awaits_reports` is true
    /// while gateways may not have found this leader, or checked this vendor, yet.
    pub(crate) fn blocks_return(&self, row: &VendorRow, now: MonotonicTime, awaits_reports: bool) -> bool {
        let inner = self.0.lock();
        if inner.verdict(row).is_some() {
            return true;
        }
        let was_reached = inner.vendors.get(&row.vendor).is_some_and(|state| state.reached);
        match inner.checks(row, now) {
            _ if was_reached || !expects_connections(row) => false,
            Checks::Reached => false,
            Checks::Failed(_) => true,
            Checks::Unknown => awaits_reports,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ullage_model::cluster_time::ClusterTime;
    use ullage_model::fat::rows::Characteristics;
    use ullage_model::fat::rows::VendorState;
    use ullage_model::signature::PublicKey;

    const VENDOR: VendorId = VendorId(1);

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::from_secs(seconds)
    }

    fn row(address: &str) -> VendorRow {
        VendorRow {
            vendor: VENDOR,
            name: "v1".to_owned(),
            public_key: PublicKey([0; 32]),
            characteristics: Characteristics {
                address: address.to_owned(),
                ..Characteristics::default()
            },
            devices: Vec::new(),
            state: VendorState::Stale,
            registered: ClusterTime(0),
        }
    }

    fn report(reached: &[u64], failed: &[u64], seconds: u64) -> ReachabilityReport {
        let failed = failed.iter().map(|vendor| FailedChecks {
            vendor: VendorId(*vendor),
            address: "a:1".to_owned(),
            first_ago_ms: seconds * 1000,
            last_ago_ms: 0,
            error: "refused".to_owned(),
        });
        ReachabilityReport {
            reached: reached.iter().copied().map(VendorId).collect(),
            failed: failed.collect(),
            vendor_port: None,
        }
    }

    /// Returns a leader that received heartbeats at `seconds`, and `reports` at second 100.
    fn leader(seconds: impl IntoIterator<Item = u64>, reports: &[ReachabilityReport]) -> Reachability {
        let leader = Reachability::default();
        for second in seconds {
            leader.heartbeat(VENDOR, at(second), Duration::from_secs(5));
        }
        for (gateway, report) in (1..).zip(reports) {
            leader.report(gateway, report.clone(), at(100));
        }
        leader
    }

    fn is_declared(leader: &Reachability) -> bool {
        leader.evaluate(&row("a:1"), at(100)).is_some()
    }

    #[test]
    fn verdict_requires_all_non_isolated_gateways_to_fail_for_long_enough() {
        let failing = report(&[2], &[1], 10);
        for (other, expected) in [
            (report(&[2], &[1], 30), true),
            (report(&[2], &[1], 9), false),
            (report(&[1, 2], &[], 0), false),
            (report(&[], &[1, 2], 1), true),
        ] {
            let leader = leader(0..=100, &[failing.clone(), other.clone()]);
            assert_eq!(is_declared(&leader), expected, "{other:?}");
        }
        assert!(!is_declared(&leader(0..=100, &[report(&[], &[1, 2], 60)])));
        assert!(is_declared(&leader(0..=100, &[report(&[], &[1], 60)])));
    }

    #[test]
    fn failures_count_only_while_heartbeats_arrive() {
        let reports = [report(&[2], &[1], 60)];
        assert!(!is_declared(&leader(0..=45, &reports)), "the vendor has stopped");
        let paused = (0..=40).chain(95..=100);
        assert!(
            !is_declared(&leader(paused, &reports)),
            "the vendor has just returned"
        );
    }

    #[test]
    fn only_successful_check_or_new_address_clears_verdict() {
        let leader = leader(90..=100, &[report(&[2], &[1], 500)]);
        assert!(is_declared(&leader));
        let verdict = leader.evaluate(&row("a:1"), at(200));
        assert_eq!(
            verdict.map(|verdict| verdict.duration(at(200))),
            Some(Duration::from_secs(600))
        );
        assert!(leader.blocks_return(&row("a:1"), at(200), false));
        assert!(!leader.blocks_return(&row("a:2"), at(200), false));
        leader.report(9, report(&[1], &[], 0), at(200));
        assert!(!leader.blocks_return(&row("a:1"), at(200), true));
    }

    fn outbound_report(reached: &[u64], failed: &[u64], port: Option<&str>) -> ReachabilityReport {
        let mut report = report(reached, failed, 60);
        for failed in &mut report.failed {
            OUTBOUND_ONLY_ADDRESS.clone_into(&mut failed.address);
        }
        report.vendor_port = port.map(str::to_owned);
        report
    }

    #[test]
    fn unconnected_outbound_only_vendor_is_unreachable_without_isolating_gateway() {
        let leader = leader(0..=100, &[outbound_report(&[], &[1, 2], None)]);
        assert!(leader.evaluate(&row(OUTBOUND_ONLY_ADDRESS), at(100)).is_some());
        assert!(leader.isolated_gateways(at(100)).is_empty());
        assert!(leader.missing_vendors(at(100)).is_empty());
    }

    #[test]
    fn reports_gateway_that_lacks_a_vendor_connected_to_another() {
        for (port, port_is_shared) in [(None, false), (Some("g2:1"), false), (Some("g1:1"), true)] {
            let reports = [
                outbound_report(&[1], &[], Some("g1:1")),
                outbound_report(&[], &[1], port),
            ];
            let leader = leader(0..=100, &reports);
            assert!(leader.evaluate(&row(OUTBOUND_ONLY_ADDRESS), at(100)).is_none());
            let expected = MissingVendors {
                gateway: 2,
                vendor_port: port.map(str::to_owned),
                port_is_shared,
                vendors: vec![VENDOR],
            };
            assert_eq!(leader.missing_vendors(at(100)), [expected]);
        }
    }

    #[test]
    fn gateway_that_stops_reporting_is_removed_from_port_list() {
        let reports = [Some("g2:1"), None, Some("g1:1")].map(|port| outbound_report(&[], &[], port));
        let leader = leader([], &reports);
        assert_eq!(leader.gateway_ports(at(100)).addresses, ["g1:1", "g2:1"]);
        leader.report(1, reports[0].clone(), at(110));
        assert_eq!(leader.gateway_ports(at(100) + REPORT_TTL).addresses, ["g2:1"]);
    }

    #[test]
    fn running_vendor_is_unchecked_until_reached_or_declared_unreachable() {
        let is_unchecked = |leader: &Reachability| leader.is_unchecked(&row("a:1"), at(100));
        assert!(!is_unchecked(&leader([50], &[])));
        assert!(!is_unchecked(&leader([100], &[report(&[1], &[], 0)])));
        let failing = leader(0..=100, &[report(&[2], &[1], 10)]);
        assert!(is_unchecked(&failing));
        assert!(is_declared(&failing) && !is_unchecked(&failing));
    }

    #[test]
    fn new_leader_waits_for_successful_check() {
        let blocks =
            |reports: &[_], awaits| leader([100], reports).blocks_return(&row("a:1"), at(100), awaits);
        assert!(blocks(&[], true) && !blocks(&[], false));
        assert!(blocks(&[report(&[2], &[1], 0)], false));
        assert!(!blocks(&[report(&[1], &[], 0)], true));
    }
}
