//! The metric `ullage_health_finding`. The leader exports every code. Any other node exports only
//! `metadata_no_quorum`, because there may be no leader to report it. The leader of a store with disks also exports
//! its protection report.

use crate::error::Error;
use crate::node::Metad;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use ullage_model::health::Code;

struct HealthCollector {
    metad: Weak<Metad>,
    gauges: Mutex<IntGaugeVec>,
    /// Changed only while `gauges` is locked, like `usable`.
    tolerated: IntGaugeVec,
    usable: IntGauge,
    descriptions: Vec<Desc>,
}

pub(crate) fn register(metad: &Arc<Metad>, registry: &Registry) -> Result<(), Error> {
    let setting_error = |error: prometheus::Error| Error::Setting {
        key: "metrics",
        reason: error.to_string(),
    };
    let options = Opts::new(
        "ullage_health_finding",
        "Number of current health findings with this code, as the leader evaluates them.",
    );
    let gauges = IntGaugeVec::new(options, &["code", "severity"]).map_err(setting_error)?;
    let options = Opts::new(
        "ullage_failures_tolerated",
        "Number of further disks or machines that may fail in a store with disks.",
    );
    let tolerated = IntGaugeVec::new(options, &["of", "domain"]).map_err(setting_error)?;
    let usable = IntGauge::new(
        "ullage_usable_bytes",
        "Bytes of large objects that still fit into the default class of a store with disks.",
    )
    .map_err(setting_error)?;
    let collector = HealthCollector {
        metad: Arc::downgrade(metad),
        descriptions: [gauges.desc(), tolerated.desc(), usable.desc()]
            .into_iter()
            .flatten()
            .cloned()
            .collect(),
        tolerated,
        usable,
        gauges: Mutex::new(gauges),
    };
    registry.register(Box::new(collector)).map_err(setting_error)
}

impl Collector for HealthCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(metad) = self.metad.upgrade() else {
            return Vec::new();
        };
        let gauges = self.gauges.lock();
        gauges.reset();
        let gauge = |code: Code| gauges.with_label_values(&[code.name(), code.severity().name()]);
        if let Some(report) = metad
            .active_leadership()
            .and_then(|leadership| leadership.health.last_report())
        {
            for code in Code::ALL {
                let findings = report.findings.iter().filter(|finding| finding.is(*code));
                gauge(*code).set(i64::try_from(findings.count()).unwrap_or(i64::MAX));
            }
        }
        let no_quorum = gauge(Code::MetadataNoQuorum);
        if metad.lacks_quorum.load(Ordering::Relaxed) {
            no_quorum.set(1);
        }
        [gauges.collect(), self.protection(&metad)].concat()
    }
}

impl HealthCollector {
    fn protection(&self, metad: &Metad) -> Vec<MetricFamily> {
        let Some(leadership) = metad
            .active_leadership()
            .filter(|it| it.health.last_report().is_some())
        else {
            return Vec::new();
        };
        let report = match metad.protection(&leadership) {
            Ok(Some(report)) => report,
            Ok(None) => return Vec::new(),
            Err(error) => {
                tracing::warn!(%error, "cannot read the protection report for the metrics");
                return Vec::new();
            }
        };
        for (of, tolerated) in [("data", report.data), ("metadata", report.metadata)] {
            for (domain, failures) in [("disk", tolerated.disks), ("machine", tolerated.machines)] {
                self.tolerated
                    .with_label_values(&[of, domain])
                    .set(failures.into());
            }
        }
        self.usable
            .set(i64::try_from(report.usable_bytes).unwrap_or(i64::MAX));
        [self.tolerated.collect(), self.usable.collect()].concat()
    }
}
