//! The part of a plan that concerns storage faults. Each run has one incident, and consecutive seeds go through all of them.

use super::{METADS, Plan, sub_generator};
use rand::RngExt;

/// The number of incidents is odd, so that each occurs with both even and odd seeds.
pub const INCIDENTS: [Incident; 15] = [
    Incident::OneReplica(ReplicaDamage::CorruptMarker),
    Incident::OneReplica(ReplicaDamage::CorruptLog),
    Incident::LaggingPeer(ReplicaDamage::TruncatedLog),
    Incident::LaggingPeer(ReplicaDamage::OlderDirectory),
    Incident::CorruptSnapshot,
    Incident::OneReplica(ReplicaDamage::CorruptState),
    Incident::ClusterRollback,
    Incident::VoterRollback,
    Incident::UnwitnessedRollback,
    Incident::Majority(ReplicaDamage::CorruptLogAndMark),
    Incident::Devices(DeviceDamage::Corrupt),
    Incident::Devices(DeviceDamage::Truncated),
    Incident::Devices(DeviceDamage::Older),
    Incident::Devices(DeviceDamage::OlderWithoutIndex),
    Incident::LaggingPeer(ReplicaDamage::Wiped),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    OneReplica(ReplicaDamage),
    /// The damaged node and one that has missed the last writes start before the intact one.
    LaggingPeer(ReplicaDamage),
    /// Only one replica stays intact.
    Majority(ReplicaDamage),
    /// The leader's state is corrupt when a replaced node needs its snapshot.
    CorruptSnapshot,
    /// Like [`Incident::LaggingPeer`], but the node returns from a snapshot of its machine, and only the intact node knows.
    VoterRollback,
    /// All metadata nodes return from snapshots of their machines, and only the vendors know.
    ClusterRollback,
    /// The same, but the vendors have also lost their witness files.
    UnwitnessedRollback,
    /// The devices of one vendor are damaged.
    Devices(DeviceDamage),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaDamage {
    TruncatedLog,
    CorruptLog,
    /// The high-water mark is unreadable too.
    CorruptLogAndMark,
    CorruptMarker,
    CorruptState,
    OlderDirectory,
    OlderMachine,
    Wiped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceDamage {
    Corrupt,
    Truncated,
    Older,
    OlderWithoutIndex,
}

impl Incident {
    /// Returns the first seed with this incident.
    pub fn seed(self) -> u64 {
        let position = INCIDENTS.iter().position(|other| *other == self);
        position.expect("the incident is listed") as u64 + 1
    }

    /// Whether the leader will lack acknowledged writes.
    pub fn is_rollback(self) -> bool {
        matches!(
            self,
            Self::VoterRollback | Self::ClusterRollback | Self::UnwitnessedRollback
        )
    }
}

#[derive(Clone, Copy, Debug)]
pub struct StoragePlan {
    pub incident: Incident,
    /// The metadata node that is damaged, counted from the leader.
    pub victim_offset: usize,
    /// Whether a lagging node is cut off rather than down.
    pub lags_by_partition: bool,
    /// Whether a vendor's index is flushed just before each crash, and so knows what its devices have lost.
    pub flushes_index: bool,
    /// Set during the run, because the vendor must have a copy to lose.
    pub damaged_vendor: Option<usize>,
}

impl Plan {
    pub(super) fn add_incident(&mut self) {
        let random = &mut sub_generator(self.seed, 4);
        let incident = INCIDENTS[self.seed.wrapping_sub(1) as usize % INCIDENTS.len()];
        self.storage = Some(StoragePlan {
            incident,
            victim_offset: random.random_range(0..METADS),
            lags_by_partition: random.random(),
            flushes_index: random.random(),
            damaged_vendor: None,
        });
        if !self.seed.is_multiple_of(2) {
            self.events.clear();
        }
        self.connectivity.iter_mut().for_each(|vendor| vendor.slow = None);
        match incident {
            Incident::CorruptSnapshot => self.log_bytes = (8 << 10, 4 << 10),
            // A flushed state would still have the writes that the log loses.
            Incident::LaggingPeer(ReplicaDamage::TruncatedLog) => {
                self.flush_one_in = 0;
                self.log_bytes = (1 << 30, 1 << 30);
            }
            _ => {}
        }
    }
}
