//! Counts the stored bytes that the vendor has sent to gateways, and how many of them the gateways have confirmed.
//!
//! Both totals are saved in one file, so they cover the same period even after a crash. A gateway confirms a running
//! total for its session, of which only the increase counts, and only up to the session's unconfirmed bytes. The
//! confirmed total therefore never exceeds the sent one, even if the gateway began to count before this vendor did.

use crate::error::AgentError;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::device::data_dir::DataDir;
use parking_lot::Mutex;
use prometheus::IntCounter;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::Notify;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::SessionId;
use ullage_protocol::chunk::DownloadConfirmation;
use ullage_transport::credentials::WallClock;

/// The time from a change to its save. It is long enough for the confirmation of a read to share that write.
const SAVE_DELAY: Duration = Duration::from_secs(10);
/// Beyond this number, the session that has not read for the longest time is forgotten.
const SESSIONS_MAX: usize = 1024;

/// What gateways have downloaded from a vendor, in stored bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownloadTotals {
    /// The time of the first download that was counted.
    pub since: Option<WallTime>,
    pub sent_bytes: u64,
    pub confirmed_bytes: u64,
}

impl DownloadTotals {
    /// Returns the totals that were last saved in the data directory `data`. Blocks.
    ///
    /// # Errors
    /// Fails if the file exists but cannot be read.
    pub fn read(data: &Path) -> Result<Self, AgentError> {
        Ok(DataDir::read_downloads::<Record>(data)?
            .unwrap_or_default()
            .totals)
    }
}

pub(crate) struct Downloads {
    storage: Arc<Storage>,
    wall: WallClock,
    record: Mutex<Record>,
    saved: Mutex<DownloadTotals>,
    changed: Notify,
    sent: IntCounter,
    confirmed: IntCounter,
}

impl Downloads {
    pub(super) fn load(data: &Path, storage: Arc<Storage>, wall: WallClock, metrics: &Metrics) -> Self {
        let record = DataDir::read_downloads(data).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the download totals; counting from zero");
            None
        });
        let record: Record = record.unwrap_or_default();
        Self {
            storage,
            wall,
            saved: Mutex::new(record.totals),
            record: Mutex::new(record),
            changed: Notify::new(),
            sent: metrics.download_bytes.with_label_values(&["sent"]),
            confirmed: metrics.download_bytes.with_label_values(&["confirmed"]),
        }
    }

    pub(super) fn count_sent(&self, session: SessionId, bytes: u64) {
        let mut record = self.record.lock();
        record.totals.since.get_or_insert_with(|| {
            let now = (self.wall)().duration_since(UNIX_EPOCH).unwrap_or_default();
            WallTime(u64::try_from(now.as_millis()).unwrap_or(u64::MAX))
        });
        record.count_sent(session, bytes);
        drop(record);
        self.sent.inc_by(bytes);
        self.changed.notify_one();
    }

    pub(crate) fn confirm(&self, confirmation: DownloadConfirmation) {
        self.confirmed.inc_by(self.record.lock().confirm(confirmation));
        self.changed.notify_one();
    }

    /// Runs until it is dropped. It has no timer while nothing is read.
    pub(crate) async fn keep_saving(self: &Arc<Self>) {
        loop {
            self.changed.notified().await;
            tokio::time::sleep(SAVE_DELAY).await;
            self.save().await;
        }
    }

    /// Saves the totals if they have changed.
    pub(crate) async fn save(self: &Arc<Self>) {
        let totals = self.record.lock().totals;
        if totals == *self.saved.lock() {
            return;
        }
        let downloads = Arc::clone(self);
        let saving = self.storage.save(move |data_dir| {
            // The copy is taken under the directory's lock, so that a cancelled save cannot undo a later one.
            let record = downloads.record.lock().clone();
            data_dir.save_downloads(&record)?;
            *downloads.saved.lock() = record.totals;
            Ok(())
        });
        if let Err(error) = saving.await {
            tracing::warn!(%error, "cannot save the download totals; `ullage vendor status` shows older ones");
        }
    }
}

/// The content of the file `downloads`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Record {
    totals: DownloadTotals,
    sessions: BTreeMap<SessionId, SessionBytes>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct SessionBytes {
    unconfirmed: u64,
    /// The highest total that the gateway has reported.
    reported: u64,
    /// The vendor's `sent_bytes` after this session's last read, which orders the sessions without a clock.
    last_read: u64,
}

impl Record {
    fn count_sent(&mut self, session: SessionId, bytes: u64) {
        self.totals.sent_bytes = self.totals.sent_bytes.saturating_add(bytes);
        let entry = self.sessions.entry(session).or_default();
        entry.unconfirmed = entry.unconfirmed.saturating_add(bytes);
        entry.last_read = self.totals.sent_bytes;
        if self.sessions.len() > SESSIONS_MAX
            && let Some((&oldest, _)) = self.sessions.iter().min_by_key(|(_, entry)| entry.last_read)
        {
            self.sessions.remove(&oldest);
        }
    }

    /// Returns the number of newly confirmed bytes.
    fn confirm(&mut self, confirmation: DownloadConfirmation) -> u64 {
        let Some(entry) = self.sessions.get_mut(&confirmation.session) else {
            return 0;
        };
        let increase = confirmation.total_bytes.saturating_sub(entry.reported);
        let bytes = increase.min(entry.unconfirmed);
        entry.reported += increase;
        entry.unconfirmed -= bytes;
        self.totals.confirmed_bytes = self.totals.confirmed_bytes.saturating_add(bytes);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::{DownloadConfirmation, Record, SESSIONS_MAX, SessionId};

    fn confirm(record: &mut Record, session: u64, total_bytes: u64) -> u64 {
        let session = SessionId(session);
        record.confirm(DownloadConfirmation { session, total_bytes })
    }

    #[test]
    fn repeated_and_late_confirmations_count_once_even_after_a_restart() {
        let mut record = Record::default();
        record.count_sent(SessionId(1), 100);
        assert_eq!(
            [30, 30, 50, 30].map(|total| confirm(&mut record, 1, total)),
            [30, 0, 20, 0]
        );
        let mut record: Record = serde_json::from_slice(&serde_json::to_vec(&record).unwrap()).unwrap();
        assert_eq!([50, 60].map(|total| confirm(&mut record, 1, total)), [0, 10]);
        assert_eq!(
            (record.totals.sent_bytes, record.totals.confirmed_bytes),
            (100, 60)
        );
    }

    #[test]
    fn session_confirms_only_what_was_counted_as_sent_to_it() {
        let mut record = Record::default();
        record.count_sent(SessionId(1), 100);
        assert_eq!(confirm(&mut record, 2, 500), 0);
        record.count_sent(SessionId(2), 10);
        assert_eq!(confirm(&mut record, 2, 510), 10);
        record.count_sent(SessionId(2), 10);
        assert_eq!(confirm(&mut record, 2, 514), 4);
    }

    #[test]
    fn forgets_the_sessions_that_stopped_reading() {
        let mut record = Record::default();
        for session in 2..2002 {
            record.count_sent(SessionId(1), 1);
            record.count_sent(SessionId(session), 1);
        }
        assert_eq!(record.sessions.len(), SESSIONS_MAX);
        assert_eq!(confirm(&mut record, 1, 2000), 2000);
    }
}
