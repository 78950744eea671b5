//! The progress of each continuous backup. It is replicated, so that a new leader also notices a backup that has stopped.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The name of the place follows. It is empty below format level 8, and for the reports of earlier releases.
const KEY: &[u8] = b"backup-progress";
const PLACES_MAX: usize = 64;

/// The latest report of `ullage admin backup --follow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupProgressRow {
    /// The backup can restore the writes up to this time, by the wall clock of a metadata node. It is 0 if no full backup has succeeded.
    pub time: WallTime,
    /// The last attempt to take a full backup, or to delete expired files, failed.
    pub failing: bool,
}

versioned!(BackupProgressRow);

impl BackupProgressRow {
    #[must_use]
    pub fn lag_ms(&self, now: WallTime) -> u64 {
        self.time.age_ms(now)
    }
}

fn key(place: &str) -> Bytes {
    Bytes::from([KEY, place.as_bytes()].concat())
}

/// Returns the monitored places with their progress.
pub fn all(rows: &dyn Read) -> Result<Vec<(String, BackupProgressRow)>, StoreError> {
    let found = rows.rows::<BackupProgressRow>(Column::System, &KeyRange::prefix(KEY), usize::MAX)?;
    let place = |key: &[u8]| String::from_utf8_lossy(key.strip_prefix(KEY).unwrap_or(key)).into_owned();
    Ok(found.into_iter().map(|(key, row)| (place(&key), row)).collect())
}

/// Records a report that names no place. `None` stops monitoring all places.
pub(crate) fn set(
    step: &mut Step<'_>,
    progress: Option<&BackupProgressRow>,
) -> Result<Reply, TransitionError> {
    if let Some(row) = progress {
        step.put(Column::System, key(""), row);
    } else {
        // Released levels delete this row even if it is absent, which enters the replicas' digest.
        step.delete(Column::System, key(""));
        for (place, _) in all(step)? {
            step.delete(Column::System, key(&place));
        }
    }
    Ok(Reply::Done)
}

pub(crate) fn set_place(
    step: &mut Step<'_>,
    place: &str,
    progress: &BackupProgressRow,
) -> Result<Reply, TransitionError> {
    if step.get(Column::System, &key(place))?.is_none() {
        // Before an upgrade, this backup reported without a name. Another that still does so writes the row again.
        step.delete(Column::System, key(""));
        let places = all(step)?;
        let healthiest = places.iter().max_by_key(|(_, it)| (!it.failing, it.time.0));
        if let Some((evicted, _)) = healthiest.filter(|_| places.len() >= PLACES_MAX) {
            step.delete(Column::System, key(evicted));
        }
    }
    step.put(Column::System, key(place), progress);
    Ok(Reply::Done)
}
