//! The part of a plan that concerns recovery from the backup on vendors.

use super::{Plan, Shape};

/// Consecutive seeds go through all of them.
pub const DISASTERS: [Disaster; 4] = [
    Disaster::MetadataLoss {
        disturbs_restore: false,
    },
    Disaster::Mistake { full_vendors: 1 },
    Disaster::MetadataLoss {
        disturbs_restore: true,
    },
    Disaster::Mistake { full_vendors: 2 },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disaster {
    /// All metadata and one holder of the backup are destroyed after the random faults, which may recur during the restore.
    MetadataLoss { disturbs_restore: bool },
    /// Objects are overwritten and deleted, and vendors run out of space before they are recovered. A chunk has two copies.
    Mistake { full_vendors: usize },
}

impl Plan {
    pub fn disaster(&self) -> Option<Disaster> {
        (self.shape == Shape::Recovery)
            .then(|| DISASTERS[self.seed.wrapping_sub(1) as usize % DISASTERS.len()])
    }

    pub(super) fn adapt_to_disaster(&mut self) {
        if matches!(self.disaster(), Some(Disaster::Mistake { .. })) {
            // With versions, nothing would be retained.
            self.versioned = false;
            // A log of a few KiB is purged before it is backed up, and the times in such a gap cannot be recovered.
            self.log_bytes.1 = 1 << 30;
        }
    }

    pub fn deletion_delay_ms(&self) -> u64 {
        match self.shape {
            Shape::Recovery => 24 * 3600 * 1000,
            // It expires during the faults.
            Shape::Cluster if self.seed.is_multiple_of(3) => 5_000,
            _ => 0,
        }
    }
}
