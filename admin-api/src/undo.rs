//! How far back a deletion or an overwrite can be undone.

use crate::vendor_backup::VendorBackup;
use serde::{Deserialize, Serialize};
use ullage_model::fat::retained::DelaySummary;

/// The delay runs on cluster time, so by the wall clock it may end early by this share of itself.
const DELAY_TOLERANCE_DIVISOR: u64 = 100;

/// How far back `bucket recover` finds every object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Undo {
    /// The earliest time that can be recovered completely, in milliseconds since 1970. Null if none can.
    pub since_ms: Option<u64>,
    /// How long ago that was, in milliseconds.
    pub reach_ms: u64,
    /// The deletion delay, which is the longest possible reach.
    pub delay_ms: u64,
    /// What ends the reach: the `delay`, the `history` of the metadata backup, or the `erasure` of deleted data.
    pub limited_by: String,
}

impl Undo {
    #[must_use]
    pub fn new(deleted: &DelaySummary, backup: Option<&VendorBackup>) -> Self {
        let delay_ms = deleted.delay_ms;
        let none = |limit: &str| Self {
            delay_ms,
            limited_by: limit.to_owned(),
            ..Self::default()
        };
        let Some(horizon) = deleted.horizon else {
            return none("delay");
        };
        let Some((now_ms, oldest_ms)) = backup.and_then(history) else {
            return none("history");
        };
        let since_ms = now_ms.saturating_sub(delay_ms).max(oldest_ms).max(horizon.0);
        let reach_ms = now_ms.saturating_sub(since_ms);
        let limit = if reach_ms >= delay_ms - delay_ms / DELAY_TOLERANCE_DIVISOR {
            "delay"
        } else if horizon.0 > oldest_ms {
            "erasure"
        } else {
            "history"
        };
        Self {
            since_ms: Some(since_ms),
            reach_ms,
            ..none(limit)
        }
    }
}

/// Returns the leader's time, and the time at which the backup begins.
fn history(backup: &VendorBackup) -> Option<(u64, u64)> {
    Some((backup.time_ms?.saturating_add(backup.lag_ms?), backup.oldest_ms?))
}

#[cfg(test)]
mod tests {
    use super::{DelaySummary, Undo, VendorBackup};
    use ullage_model::cluster_time::WallTime;

    #[test]
    fn reach_is_the_least_of_delay_history_and_erasure() {
        for (oldest_ms, horizon_ms, reach_ms, limit) in [
            (Some(1000), Some(0), 4000, "delay"),
            (Some(1000), Some(6010), 3990, "delay"),
            (Some(7000), Some(6500), 3000, "history"),
            (Some(7000), Some(9000), 1000, "erasure"),
            (None, Some(0), 0, "history"),
            (Some(1000), None, 0, "delay"),
        ] {
            let deleted = DelaySummary {
                delay_ms: 4000,
                horizon: horizon_ms.map(WallTime),
                vendors: Vec::new(),
            };
            let backup = VendorBackup {
                time_ms: Some(9990),
                lag_ms: Some(10),
                oldest_ms,
                ..VendorBackup::default()
            };
            let undo = Undo::new(&deleted, Some(&backup));
            assert_eq!((undo.reach_ms, undo.limited_by.as_str()), (reach_ms, limit));
            assert_eq!(undo.since_ms, (reach_ms > 0).then_some(10_000 - reach_ms));
        }
    }
}
