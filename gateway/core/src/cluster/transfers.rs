//! Counts the bytes transferred between this gateway and each vendor, by device class, and periodically
//! reports them to the metadata service for the vendor ledgers. A gateway that is killed loses the counts
//! that it has not reported yet.

use crate::cluster::confirmations::Confirmations;
use crate::cluster::session::Session;
use crate::error::Error;
use crate::limits::{TRANSFER_REPORT_INTERVAL, TRANSFER_REPORT_SHUTDOWN_TIMEOUT};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::SessionCommand;
use ullage_model::fat::ledger::Transfers;
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::TRANSFERS_PER_REPORT;

/// Bytes written to and read from the devices of one class.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ByteCounts {
    device_class: String,
    written: u64,
    read: u64,
}

#[derive(Debug, Default)]
struct UnreportedTransfers {
    by_vendor: BTreeMap<VendorId, Vec<ByteCounts>>,
    /// The time of the last report.
    last_report: MonotonicTime,
}

/// The byte counts that have not been reported yet.
#[derive(Debug, Default)]
pub struct TransferCounters {
    unreported: Mutex<UnreportedTransfers>,
    pub(super) confirmations: Confirmations,
}

impl TransferCounters {
    /// Records `bytes` stored bytes for which a vendor has signed a receipt.
    pub fn written(&self, vendor: VendorId, device_class: &str, bytes: u64) {
        self.add(vendor, device_class, bytes, 0);
    }

    /// Records `bytes` stored bytes that were read from a vendor and verified.
    pub fn read(&self, session: SessionId, vendor: VendorId, device_class: &str, bytes: u64) {
        self.add(vendor, device_class, 0, bytes);
        self.confirmations.add(session, vendor, bytes);
    }

    fn add(&self, vendor: VendorId, device_class: &str, written: u64, read: u64) {
        let mut unreported = self.unreported.lock();
        let classes = unreported.by_vendor.entry(vendor).or_default();
        let at = classes
            .iter()
            .position(|counts| counts.device_class == device_class);
        let at = at.unwrap_or_else(|| {
            classes.push(ByteCounts {
                device_class: device_class.to_owned(),
                ..ByteCounts::default()
            });
            classes.len() - 1
        });
        classes[at].written = classes[at].written.saturating_add(written);
        classes[at].read = classes[at].read.saturating_add(read);
    }

    /// Takes all counts if a report is due.
    fn take_due(&self, now: MonotonicTime) -> Vec<Transfers> {
        let mut unreported = self.unreported.lock();
        if unreported.by_vendor.is_empty() || now.since(unreported.last_report) < TRANSFER_REPORT_INTERVAL {
            return Vec::new();
        }
        unreported.last_report = now;
        let by_vendor = std::mem::take(&mut unreported.by_vendor);
        let to_rows = |(vendor, counts): (VendorId, Vec<ByteCounts>)| {
            counts.into_iter().map(move |counts| Transfers {
                vendor,
                device_class: counts.device_class,
                written_bytes: counts.written,
                read_bytes: counts.read,
            })
        };
        by_vendor.into_iter().flat_map(to_rows).collect()
    }

    /// Sends a report if one is due.
    pub async fn report_if_due(&self, session: &Session, now: MonotonicTime) {
        let due = self.take_due(now);
        for transfers in due.chunks(TRANSFERS_PER_REPORT) {
            let result = session
                .submit(SessionCommand::NoteTransfers(transfers.to_vec()))
                .await;
            match result {
                Ok(_) => {}
                // Do not retry, because a duplicate report would be counted twice.
                Err(error @ (Error::OutcomeUnknown(_) | Error::Rejected(_))) => {
                    tracing::warn!(%error, "cannot report vendor traffic; it may be missing from the vendor ledgers");
                }
                // The report was definitely not applied, so add its counts to the next one.
                Err(error) => {
                    tracing::debug!(%error, "cannot report vendor traffic; will include it in the next report");
                    for row in transfers {
                        self.add(row.vendor, &row.device_class, row.written_bytes, row.read_bytes);
                    }
                }
            }
        }
    }

    /// Reports the remaining counts before the session ends.
    pub async fn report_at_shutdown(&self, session: &Session) {
        let report = self.report_if_due(session, MonotonicTime::MAX);
        if tokio::time::timeout(TRANSFER_REPORT_SHUTDOWN_TIMEOUT, report)
            .await
            .is_err()
        {
            tracing::warn!(
                "the final vendor traffic report timed out at shutdown; that traffic is missing from the vendor ledgers"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{TRANSFER_REPORT_INTERVAL, TransferCounters, Transfers};
    use ullage_model::cluster_time::MonotonicTime;
    use ullage_model::ids::{SessionId, VendorId};

    #[test]
    fn reports_each_count_once_and_at_most_once_per_interval() {
        let counts = TransferCounters::default();
        counts.written(VendorId(1), "hdd", 5);
        counts.written(VendorId(1), "ssd", 1);
        counts.read(SessionId(1), VendorId(1), "hdd", 7);
        let row = |device_class: &str, written_bytes, read_bytes| Transfers {
            vendor: VendorId(1),
            device_class: device_class.to_owned(),
            written_bytes,
            read_bytes,
        };
        let interval = TRANSFER_REPORT_INTERVAL;
        let at = MonotonicTime::after_origin;
        assert_eq!(
            counts.take_due(at(interval)),
            [row("hdd", 5, 7), row("ssd", 1, 0)]
        );
        counts.read(SessionId(1), VendorId(1), "hdd", 2);
        assert_eq!(counts.take_due(at(interval * 3 / 2)), []);
        assert_eq!(counts.take_due(at(interval * 2)), [row("hdd", 0, 2)]);
        assert_eq!(counts.take_due(at(interval * 9)), []);
    }
}
