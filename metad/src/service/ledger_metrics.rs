//! Metrics of the vendors' open ledgers, read from the state on each scrape.

use super::vendor_series::{OTHERS, VendorSeries};
use crate::node::Metad;
use crate::store::Throttled;
use prometheus::GaugeVec;
use std::collections::BTreeSet;
use ullage_metrics::metrics;
use ullage_model::fat::ledger::amount;
use ullage_model::fat::query;
use ullage_model::fat::rows::ClosedPeriodRow;
use ullage_model::ids::VendorId;
use ullage_model::store::StoreError;
use ullage_model::units::PARTS;

metrics! {
    pub(super) struct LedgerMetrics {
        /// Byte-seconds of copies stored on a vendor in its current ledger period, which is normally today.
        #[metric("ullage_metad_account_held_byte_seconds", labels("vendor", "device_class"))]
        byte_seconds: GaugeVec,
        /// Amount owed to a vendor for the current ledger period, in micro-units of the cluster's currency.
        #[metric("ullage_metad_account_amount_micro", labels("vendor", "owner"))]
        amount: GaugeVec,
        /// Bytes transferred to and from a vendor in the current ledger period, by direction.
        ///
        /// `way` is `written` or `read` by gateways, or `moved_in` or `moved_out` between vendors.
        #[metric("ullage_metad_account_transferred_bytes", labels("vendor", "way"))]
        transferred: GaugeVec,
        /// Audits of a vendor's copies in the current ledger period, by outcome.
        #[metric("ullage_metad_account_audits", labels("vendor", "outcome"))]
        audits: GaugeVec,
        /// Fraction of the last seven days during which a vendor was online.
        #[metric("ullage_metad_vendor_availability_ratio", labels("vendor"))]
        availability: GaugeVec,
    }
}

impl LedgerMetrics {
    pub(super) fn read(&self, metad: &Metad) -> Result<(), StoreError> {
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
