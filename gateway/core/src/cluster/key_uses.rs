//! Collects the uses of access keys and reports them to the metadata service in batches.
//!
//! A key is recorded at most once per [`KEY_USE_RESOLUTION`], so nearly every request only takes a read lock.
//! Only requests with a valid signature are recorded, which bounds the memory by the number of keys that
//! exist. A gateway that is killed loses the uses of its last [`KEY_USE_REPORT_INTERVAL`].

use crate::cluster::session::Session;
use crate::error::Error;
use crate::limits::{KEY_USE_REPORT_INTERVAL, KEY_USE_RESOLUTION, KEY_USE_SHUTDOWN_TIMEOUT};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::{MonotonicTime, WallTime};
use ullage_model::command::SessionCommand;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{KEY_USES_PER_COMMAND, KeyUseRow};

#[derive(Debug)]
struct Entry {
    used: KeyUseRow,
    reported: bool,
}

impl Entry {
    fn is_recent(&self, now: WallTime) -> bool {
        Duration::from_millis(now.0.abs_diff(self.used.time.0)) < KEY_USE_RESOLUTION
    }
}

#[derive(Debug, Default)]
struct State {
    by_key: BTreeMap<String, Entry>,
    /// Measured on the monotonic clock.
    last_report: MonotonicTime,
}

/// The recent uses of access keys at this gateway.
#[derive(Debug, Default)]
pub struct KeyUses(RwLock<State>);

impl KeyUses {
    /// Records that `user` signed a request for `service` with `access_key`.
    pub fn record(&self, access_key: &str, user: UserId, time: WallTime, service: &str, region: &str) {
        let state = self.0.read();
        let known = state.by_key.get(access_key);
        if known.is_some_and(|entry| entry.used.user == user && entry.is_recent(time)) {
            return;
        }
        drop(state);
        let used = KeyUseRow {
            user,
            time,
            service: service.to_owned(),
            region: region.to_owned(),
        };
        let entry = Entry {
            used,
            reported: false,
        };
        self.0.write().by_key.insert(access_key.to_owned(), entry);
    }

    /// Reports the new uses once per [`KEY_USE_REPORT_INTERVAL`], and forgets old ones.
    pub async fn report_if_due(&self, session: &Session, monotonic: MonotonicTime, wall: WallTime) {
        {
            let mut state = self.0.write();
            if monotonic.since(state.last_report) < KEY_USE_REPORT_INTERVAL {
                return;
            }
            state.last_report = monotonic;
            state
                .by_key
                .retain(|_, entry| entry.is_recent(wall) || !entry.reported);
        }
        if let Err(error) = self.report(session).await {
            tracing::warn!(%error, "cannot store the last use of access keys; will retry");
        }
    }

    /// Reports the new uses before the session ends.
    pub async fn report_at_shutdown(&self, session: &Session) {
        let reported = tokio::time::timeout(KEY_USE_SHUTDOWN_TIMEOUT, self.report(session)).await;
        if !matches!(reported, Ok(Ok(()))) {
            tracing::warn!(outcome = ?reported, "the most recent uses of access keys were not stored before shutdown");
        }
    }

    /// Reports the new uses now. Reporting one twice is harmless.
    ///
    /// # Errors
    /// When the metadata service does not store them; they then stay for the next report.
    pub async fn report(&self, session: &Session) -> Result<(), Error> {
        for batch in self.unreported().chunks(KEY_USES_PER_COMMAND) {
            session
                .submit(SessionCommand::RecordKeyUses(batch.to_vec()))
                .await?;
            let mut state = self.0.write();
            for (access_key, used) in batch {
                if let Some(entry) = state.by_key.get_mut(access_key) {
                    entry.reported |= entry.used == *used;
                }
            }
        }
        Ok(())
    }

    fn unreported(&self) -> Vec<(String, KeyUseRow)> {
        let state = self.0.read();
        let new = state.by_key.iter().filter(|(_, entry)| !entry.reported);
        new.map(|(key, entry)| (key.clone(), entry.used.clone()))
            .collect()
    }
}
