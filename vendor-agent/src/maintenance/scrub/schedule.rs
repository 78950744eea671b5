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
    /// Keeps an entry for exactly these devices.
    pub(super) fn track(&mut self, devices: &BTreeSet<DeviceId>, now_s: u64) {
        let entry = |&device: &DeviceId| {
            let known = self.0.iter().find(|entry| entry.device == device);
            Entry {
                device,
                // A date from a clock that was ahead must not postpone the next scrub.
                since_s: known.map_or(now_s, |entry| entry.since_s.min(now_s)),
                was_scrubbed: known.is_some_and(|entry| entry.was_scrubbed),
            }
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
        })
    }

    pub(super) fn due(&self, now_s: u64, pause_s: u64) -> BTreeSet<DeviceId> {
        let due = self.ages(now_s).filter(|age| age.age_s > pause_s);
        due.map(|age| age.device).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_in_the_future_postpones_a_scrub_by_one_pause_at_most() {
        let devices = BTreeSet::from([DeviceId(1)]);
        let mut schedule = Schedule::default();
        schedule.record_completion(DeviceId(1), u64::MAX);
        schedule.track(&devices, 100);
        schedule.track(&devices, 110);
        assert!(schedule.due(110, 10).is_empty());
        assert_eq!(schedule.due(111, 10), devices);
    }
}
