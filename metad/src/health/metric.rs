//! The metric `ullage_health_finding`. The leader exports every code. Any other node exports only
//! `metadata_no_quorum`, because there may be no leader to report it.

use crate::error::Error;
use crate::node::Metad;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use ullage_model::health::Code;

struct FindingCollector {
    metad: Weak<Metad>,
    gauges: Mutex<IntGaugeVec>,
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
    let collector = FindingCollector {
        metad: Arc::downgrade(metad),
        descriptions: gauges.desc().into_iter().cloned().collect(),
        gauges: Mutex::new(gauges),
    };
    registry.register(Box::new(collector)).map_err(setting_error)
}

impl Collector for FindingCollector {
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
        gauges.collect()
    }
}
