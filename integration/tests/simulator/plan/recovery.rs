//! The part of a plan that concerns recovery from the backup on vendors, or from the off-site copy.

use super::{Event, FAULTS_MS, Fault, Plan, Shape, SlowLink, sub_generator};
use rand::RngExt as _;
use std::ops::Range;

/// The vendors of a run with an off-site copy: the store's own, its friends, and those that join after the loss of the site.
pub const OWN: Range<usize> = 0..4;
pub const FRIENDS: Range<usize> = 4..6;
pub const REPLACEMENTS: Range<usize> = 6..9;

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
    /// All metadata and all vendors except the friends are destroyed after the random faults.
    SiteLoss,
}

impl Plan {
    pub fn disaster(&self) -> Option<Disaster> {
        match self.shape {
            Shape::Recovery => Some(DISASTERS[self.seed.wrapping_sub(1) as usize % DISASTERS.len()]),
            Shape::OffSite => Some(Disaster::SiteLoss),
            _ => None,
        }
    }

    /// Returns the number of vendors that join at the start.
    pub fn first_vendors(&self) -> usize {
        match self.shape {
            Shape::OffSite => FRIENDS.end,
            shape => shape.vendors(),
        }
    }

    pub fn is_friend(&self, vendor: usize) -> bool {
        self.shape == Shape::OffSite && FRIENDS.contains(&vendor)
    }

    /// Whether the friends must join shards.
    pub fn has_off_site_stripes(&self) -> bool {
        self.shape == Shape::OffSite && self.seed.is_multiple_of(2)
    }

    /// Puts the friends behind NAT and slow links, and may take a device from one of them.
    fn add_friends(&mut self) {
        let mut random = sub_generator(self.seed, 9);
        // With versions, the clients would outrun the links for ever. A log of a few KiB is purged before any round is backed up.
        (self.versioned, self.log_bytes.1) = (false, self.log_bytes.1.max(4 << 20));
        self.connectivity.fill(Default::default());
        for friend in FRIENDS {
            self.connectivity[friend].outbound_only = true;
            self.connectivity[friend].slow = Some(SlowLink {
                to_vendor_bits_per_s: random.random_range(2..=20) * 1_000_000,
                from_vendor_bits_per_s: random.random_range(4..=20) * 1_000_000,
                round_trip_ms: random.random_range(20..=100),
            });
        }
        if random.random_bool(0.4) {
            self.events.push(Event {
                at_ms: random.random_range(0..FAULTS_MS - 1_000),
                duration_ms: random.random_range(100..12_000),
                fault: Fault::DeviceLoss(random.random_range(FRIENDS)),
            });
        }
    }

    pub(super) fn adapt_to_disaster(&mut self) {
        if self.shape == Shape::OffSite {
            self.add_friends();
        }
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
            Shape::Cluster | Shape::OffSite if self.seed.is_multiple_of(3) => 5_000,
            _ => 0,
        }
    }
}
