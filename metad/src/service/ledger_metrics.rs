//! Metrics of the vendors' open ledgers, read from the state on each scrape.

use super::vendor_series::{OTHERS, VendorSeries};
use crate::node::Metad;
use crate::store::Throttled;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{GaugeVec, Opts, Registry};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use ullage_model::fat::ledger::amount;
use ullage_model::fat::query;
use ullage_model::fat::rows::ClosedPeriodRow;
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_model::units::PARTS;

/// Reads a node's state on each scrape, without keeping the node alive.
struct LedgerCollector {
    metad: Weak<Metad>,
    /// Reset and filled by one scrape at a time.
    gauges: Mutex<Gauges>,
    descriptions: Vec<Desc>,
}

struct Gauges {
    byte_seconds: GaugeVec,
    amount: GaugeVec,
    transferred: GaugeVec,
    audits: GaugeVec,
    availability: GaugeVec,
}

/// Registers the ledger metrics of `metad`.
pub(super) fn register(metad: &Arc<Metad>, registry: &Registry) -> prometheus::Result<()> {
    let gauges = Gauges::new()?;
    let descriptions = gauges.all().into_iter().flat_map(Collector::desc).cloned();
    registry.register(Box::new(LedgerCollector {
        metad: Arc::downgrade(metad),
        descriptions: descriptions.collect(),
        gauges: Mutex::new(gauges),
    }))
}

impl Gauges {
    fn new() -> prometheus::Result<Self> {
        let gauge = |name: &str, help: &str, labels| {
            GaugeVec::new(Opts::new(format!("ullage_metad_{name}"), help), labels)
        };
        Ok(Self {
            byte_seconds: gauge(
                "account_held_byte_seconds",
                "Byte-seconds of copies stored on a vendor in its current ledger period, which is normally today.",
                &["vendor", "device_class"],
            )?,
            amount: gauge(
                "account_amount_micro",
                "Amount owed to a vendor for the current ledger period, in micro-units of the cluster's currency.",
                &["vendor", "owner"],
            )?,
            transferred: gauge(
                "account_transferred_bytes",
                "Bytes transferred to and from a vendor in the current ledger period, by direction.",
                &["vendor", "way"],
            )?,
            audits: gauge(
                "account_audits",
                "Audits of a vendor's copies in the current ledger period, by outcome.",
                &["vendor", "outcome"],
            )?,
            availability: gauge(
                "vendor_availability_ratio",
                "Fraction of the last seven days during which a vendor was online.",
                &["vendor"],
            )?,
        })
    }

    fn all(&self) -> [&GaugeVec; 5] {
        [
            &self.byte_seconds,
            &self.amount,
            &self.transferred,
            &self.audits,
            &self.availability,
        ]
    }

    fn read(&self, metad: &Metad) -> Result<(), StoreError> {
        for gauge in self.all() {
            gauge.reset();
        }
        let state = metad.stale();
        let rows = Throttled::new(state.snapshot(), metad.scan_pause_budget());
        // The name of a removed vendor may have been reused by another.
        let removed: BTreeSet<VendorId> = query::revoked(&rows)?.into_iter().collect();
        let series = VendorSeries::read(metad, &rows)?;
        for mut ledger in ullage_model::fat::ledger::open_periods(&rows)? {
            if removed.contains(&ledger.vendor) {
                continue;
            }
            if !series.includes(ledger.vendor) {
                (ledger.name, ledger.owner) = (OTHERS.to_owned(), OTHERS.to_owned());
                self.read_ledger(&ledger);
                continue;
            }
            self.read_ledger(&ledger);
            if let Some(parts) = ullage_model::fat::ledger::availability(&rows, ledger.vendor)? {
                self.availability
                    .with_label_values(&[&ledger.name])
                    .set(f64::from(parts) / f64::from(PARTS));
            }
        }
        Ok(())
    }

    fn read_ledger(&self, ledger: &ClosedPeriodRow) {
        let name = ledger.name.as_str();
        let mut owed = 0;
        for held in &ledger.held {
            let (byte_ms, tally) = (held.byte_ms, &held.tally);
            owed += amount(byte_ms, ledger.price);
            self.byte_seconds
                .with_label_values(&[name, &tally.device_class])
                .add(to_f64(byte_ms) / 1000.0);
            for (direction, bytes) in [
                ("written", tally.written_bytes),
                ("read", tally.read_bytes),
                ("moved_in", tally.moved_in_bytes),
                ("moved_out", tally.moved_out_bytes),
            ] {
                let sum = self.transferred.with_label_values(&[name, direction]);
                sum.add(to_f64(bytes.into()));
            }
            let audits = tally.audits;
            for (outcome, audits) in [
                ("passed", audits.passed),
                ("offline", audits.offline),
                ("slow", audits.slow),
                ("wrong", audits.wrong),
                ("cannot_tell", audits.cannot_tell),
            ] {
                let sum = self.audits.with_label_values(&[name, outcome]);
                sum.add(to_f64(audits.into()));
            }
        }
        self.amount
            .with_label_values(&[name, &ledger.owner])
            .add(to_f64(owed));
    }
}

/// Converts to the nearest metric value. Metrics have 53 bits of precision.
#[allow(clippy::cast_precision_loss)]
fn to_f64(value: u128) -> f64 {
    value as f64
}

impl Collector for LedgerCollector {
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
            tracing::error!(%error, "cannot read the vendor ledgers for metrics");
            return Vec::new();
        }
        gauges.all().into_iter().flat_map(Collector::collect).collect()
    }
}
