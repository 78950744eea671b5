//! When each device was last scrubbed, and whether its periodic scrub is due.
//!
//! Times are seconds of the wall clock, because a disk also ages while the agent or the whole cluster is off.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use ullage_model::ids::DeviceId;
use ullage_protocol::scrub::ScrubAge;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Schedule(Vec<Entry>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    device: DeviceId,
    /// The end of the last complete scrub or, before that, when the device was first seen with data.
    since_s: u64,
    was_scrubbed: bool,
}

impl Schedule {
    /// Keeps an entry for exactly these devices. A new entry starts from the date that its device has `recorded`.
    pub(super) fn track(
        &mut self,
        devices: &BTreeSet<DeviceId>,
        now_s: u64,
        recorded: impl Fn(DeviceId) -> Option<u64>,
    ) {
        let entry = |&device: &DeviceId| {
            let known = self.0.iter().find(|entry| entry.device == device);
            known.copied().unwrap_or_else(|| {
                let ended_s = recorded(device);
                Entry {
                    device,
                    since_s: ended_s.unwrap_or(now_s),
                    was_scrubbed: ended_s.is_some(),
                }
            })
        };
        self.0 = devices.iter().map(entry).collect();
    }

    pub(super) fn record_completion(&mut self, device: DeviceId, now_s: u64) {
        self.0.retain(|entry| entry.device != device);
        self.0.push(Entry {
            device,
            since_s: now_s,
            was_scrubbed: true,
        });
        self.0.sort_by_key(|entry| entry.device);
    }

    pub(super) fn ages(&self, now_s: u64) -> impl Iterator<Item = ScrubAge> {
        self.0.iter().map(move |entry| ScrubAge {
            device: entry.device,
            age_s: now_s.saturating_sub(entry.since_s),
            was_scrubbed: entry.was_scrubbed,
            is_late: false,
        })
    }

    pub(super) fn due(&self, now_s: u64, pause_s: u64) -> BTreeSet<DeviceId> {
        // A date in the future comes from a wrong clock, and must not postpone the next scrub.
        let is_due = |entry: &&Entry| {
            now_s
                .checked_sub(entry.since_s)
                .is_none_or(|age_s| age_s > pause_s)
        };
        self.0.iter().filter(is_due).map(|entry| entry.device).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrub_is_due_after_the_pause_or_if_its_date_is_in_the_future() {
        let devices = BTreeSet::from([DeviceId(1)]);
        let mut schedule = Schedule::default();
        schedule.record_completion(DeviceId(1), 100);
        schedule.track(&devices, 5, |_| Some(1));
        assert_eq!(schedule.due(5, 10), devices);
        assert!(schedule.due(110, 10).is_empty());
        assert_eq!(schedule.due(111, 10), devices);
    }
}
