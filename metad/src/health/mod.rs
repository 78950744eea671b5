//! Evaluates the cluster's health. The evaluation runs on the leader, which is the only node that has both
//! the FAT and the recent reports of vendors and other metadata nodes. Each check is a file in this module
//! and a line in [`Metad::evaluate_health`].

mod full_disks;
mod keep_free;
mod outbound;
mod paused;
mod prices;
mod probation;

mod causes;
mod classes;
mod clones;
mod connections;
mod conversion;
mod data;
mod departures;
pub(crate) mod devices;
mod disks;
mod empty_vendors;
mod hosts;
mod imports;
mod key_shares;
mod layout;
pub(crate) mod machines;
mod membership;
mod metadata;
mod metric;
mod mirror;
mod monitor;
mod newer_backup;
mod nodes;
pub(crate) mod off_site;
mod protection;
mod reachability;
mod replicas;
mod request_logs;
mod restore;
mod retained;
mod rollback;
mod scrubs;
mod secret_rotation;
mod services;
mod text;
pub(crate) mod traffic;
mod vendor_backup;
mod vendors;

pub(crate) use metric::register as register_metric;

use crate::leader::leadership::Leadership;
use crate::leader::soft_state::LastVendorReport;
use crate::node::Metad;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::health::{Finding, HealthReport, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::machine::MachineReport;

/// The maximum number of findings per code in a status response.
const FINDINGS_PER_CODE: usize = 20;
/// How often a node checks whether it has taken over as the leader, once Raft has elected it.
const TAKE_OVER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The inputs of the checks.
pub(crate) struct Inputs<'a, R> {
    pub(crate) metad: &'a Metad,
    pub(crate) leadership: &'a Leadership,
    /// One consistent state of the tables.
    pub(crate) rows: &'a R,
    pub(crate) vendors: &'a [VendorWithSpace],
    pub(crate) machines: &'a [Arc<MachineReport>],
}

impl<'a, R> Inputs<'a, R> {
    /// Returns the vendors that are not reserved for off-site copies.
    fn local_vendors(&self) -> impl Iterator<Item = &'a VendorWithSpace> + use<'a, R> {
        self.vendors
            .iter()
            .filter(|(row, _)| !row.characteristics.is_off_site())
    }

    /// Returns what findings about the whole store call a vendor.
    fn noun(&self) -> &'static str {
        crate::leader::disks::noun(self.vendors.iter().map(|(row, _)| row), self.machines)
    }

    /// Whether a vendor's last report to this leader, if there is one, arrived within `stale_ms`.
    fn is_recent(&self, report: Option<&LastVendorReport>) -> bool {
        let stale = Duration::from_millis(self.metad.config().stale_ms);
        report.is_some_and(|report| report.silence(self.metad.clock().now()) < stale)
    }
}

impl Metad {
    /// Runs every check on `rows`.
    pub(crate) fn evaluate_health(
        &self,
        leadership: &Leadership,
        rows: &impl Read,
    ) -> Result<HealthReport, StoreError> {
        let vendors = query::vendors(rows, query::Kinds::All)?;
        let inputs = Inputs {
            metad: self,
            leadership,
            rows,
            vendors: &vendors,
            machines: &leadership.soft.machines.current(self.clock().now()),
        };
        let unreadable = leadership
            .health
            .unreadable(&traffic::unavailable(leadership, rows)?);
        let mut findings: Vec<Finding> = Vec::new();
        findings.extend(data::unreadable(&inputs, unreadable)?);
        rollback::check(&inputs, &mut findings)?;
        newer_backup::check(&inputs, &mut findings)?;
        data::check(&inputs, &mut findings)?;
        restore::check(&inputs, &mut findings)?;
        classes::check(&inputs, &mut findings)?;
        layout::check(&inputs, &mut findings)?;
        findings.extend(hosts::check(&inputs)?);
        metadata::check(&inputs, &mut findings)?;
        replicas::check(&inputs, &mut findings)?;
        mirror::check(&inputs, &mut findings);
        key_shares::check(&inputs, &mut findings);
        full_disks::check(&inputs, &mut findings)?;
        connections::check(&inputs, &mut findings);
        vendors::check(&inputs, &mut findings)?;
        membership::check(&inputs, &mut findings);
        clones::check(&inputs, &mut findings)?;
        reachability::check(&inputs, &mut findings);
        outbound::check(&inputs, &mut findings)?;
        request_logs::check(&inputs, &mut findings)?;
        scrubs::check(&inputs, &mut findings);
        traffic::check(&inputs, &mut findings);
        departures::check(&inputs, &mut findings)?;
        services::check(&inputs, &mut findings)?;
        vendor_backup::check(&inputs, &mut findings)?;
        keep_free::check(&inputs, &mut findings);
        conversion::check(&inputs, &mut findings)?;
        retained::check(rows, &mut findings)?;
        imports::check(rows, &mut findings)?;
        paused::check(&inputs, &mut findings)?;
        secret_rotation::check(&inputs, &mut findings)?;
        prices::check(&inputs, &mut findings)?;
        probation::check(&inputs, &mut findings)?;
        machines::check(&inputs, &mut findings);
        empty_vendors::check(&inputs, &mut findings)?;
        off_site::check(&inputs, &mut findings)?;
        // Last, because it replaces the findings about vendors.
        disks::check(&inputs, &mut findings)?;
        rollback::hide_consequences(&inputs, &mut findings);
        causes::attribute(&inputs, &mut findings)?;
        findings.sort_by_key(|finding| Reverse((finding.severity, finding.unhealthy)));
        Ok(HealthReport { findings, unreadable })
    }
}

/// Replaces the findings beyond [`FINDINGS_PER_CODE`] of each code with one that counts them.
pub(crate) fn bounded(mut report: HealthReport) -> HealthReport {
    let mut totals: BTreeMap<String, usize> = BTreeMap::new();
    for finding in &report.findings {
        *totals.entry(finding.code.clone()).or_default() += 1;
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    report.findings.retain_mut(|finding| {
        let before = counts.entry(finding.code.clone()).or_default();
        *before += 1;
        let total = totals.get(&finding.code).copied().unwrap_or(0);
        if *before == FINDINGS_PER_CODE && total > FINDINGS_PER_CODE {
            finding.subject = Subject::Cluster;
            finding.annotation.command = None;
            finding.cause = format!(
                "there are {} more findings of this kind",
                total - FINDINGS_PER_CODE + 1
            );
            "The log of the metadata leader lists them all.".clone_into(&mut finding.next_step);
        }
        *before <= FINDINGS_PER_CODE
    });
    report
}

/// Runs the background tasks for health until `stop` resolves.
pub(crate) async fn run(metad: Arc<Metad>, mut stop: watch::Receiver<bool>) {
    // The order is fixed, so that a simulation is reproducible.
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopped| *stopped) => {}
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

#[cfg(test)]
mod tests {
    use super::{FINDINGS_PER_CODE, Finding, HealthReport, Subject, bounded};
    use ullage_model::health::Code;

    #[test]
    fn counts_the_findings_beyond_the_limit_of_their_code() {
        let finding =
            |code, number: usize| Finding::new(code, Subject::Target(number.to_string()), "fails", "Fix it.");
        let many = (0..50).map(|number| finding(Code::DeliveryFailing, number));
        let few = (0..FINDINGS_PER_CODE).map(|number| finding(Code::InventoryFailing, number));
        let findings = bounded(HealthReport {
            findings: many.chain(few.clone()).collect(),
            ..HealthReport::default()
        })
        .findings;
        let summary = &findings[FINDINGS_PER_CODE - 1];
        assert_eq!(summary.cause, "there are 31 more findings of this kind");
        assert!(summary.is(Code::DeliveryFailing) && summary.subject == Subject::Cluster);
        assert_eq!(findings[FINDINGS_PER_CODE..], few.collect::<Vec<_>>());
    }
}
