//! The metric `ullage_health_finding`. The leader exports every code. Any other node exports only
//! `metadata_no_quorum`, because there may be no leader to report it. The leader of a store with disks also exports
//! its protection report.

use crate::node::Metad;
use prometheus::{IntGaugeVec, Registry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use ullage_metrics::{GaugeSeries as _, metrics, to_i64};
use ullage_model::health::Code;
use ullage_model::store::StoreError;
use ullage_protocol::protection::ProtectionReport;

metrics! {
    struct HealthMetrics {
        /// Number of current health findings with this code, as the leader evaluates them.
        ///
        /// The leader exports every [code](../runbooks/README.md#findings). Other nodes export only `metadata_no_quorum`, which
        /// is 1 after six seconds without a quorum.
        #[metric("ullage_health_finding", labels("code", "severity"))]
        findings: IntGaugeVec,
        /// Number of further disks or machines that may fail in a store with disks.
        ///
        /// `of` is `data` or `metadata`, and `domain` is `disk` or `machine`. Only the leader exports it, in a standalone store or with `--disk`.
        #[metric("ullage_failures_tolerated", labels("of", "domain"))]
        tolerated: IntGaugeVec,
        /// Bytes of large objects that still fit into the default class of a store with disks.
        ///
        /// Only the leader exports it, in a standalone store or with `--disk`.
        #[metric("ullage_usable_bytes")]
        usable: IntGaugeVec,
    }
}

pub(crate) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    metad.export_on_scrape(registry, "the health findings", HealthMetrics::read)
}

impl HealthMetrics {
    fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        let gauge = |code: Code| {
            self.findings
                .with_label_values(&[code.name(), code.severity().name()])
        };
        if let Some(leadership) = metad.active_leadership()
            && let Some(report) = leadership.health.last_report()
        {
            for code in Code::ALL {
                let findings = report.findings.iter().filter(|finding| finding.is(*code));
                gauge(*code).set(to_i64(findings.count()));
            }
            match metad.protection(&leadership) {
                Ok(Some(report)) => self.set_protection(&report),
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "cannot read the protection report for the metrics"),
            }
        }
        let no_quorum = gauge(Code::MetadataNoQuorum);
        if metad.lacks_quorum.load(Ordering::Relaxed) {
            no_quorum.set(1);
        }
        Ok(())
    }

    fn set_protection(&self, report: &ProtectionReport) {
        for (of, tolerated) in [("data", &report.data), ("metadata", &report.metadata)] {
            for (domain, failures) in [("disk", tolerated.disks), ("machine", tolerated.machines)] {
                self.tolerated.set(&[of, domain], failures.into());
            }
        }
        self.usable.set(&[], report.usable_bytes);
    }
}
