//! Compares one stamp with one history.

use serde::{Deserialize, Serialize};
use std::ops::Range;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::epoch;
use ullage_model::fat::lineage::{HistoryPosition, LineageRow};
use ullage_model::ids::{ClusterId, VendorId};

/// The top bits of the ID of a leadership that began without other voters. The ID is signed, so stamps need no further field.
const SOLE_VOTER_PREFIX: u64 = 0x50_1e_00;
const SOLE_VOTER_RANDOM_BITS: u32 = 40;

/// A store between two restores or recoveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    pub cluster: ClusterId,
    /// A fencing number, which is 0 until the first restore. A higher one does not prove that its history is the current one.
    pub founded: u64,
}

impl Incarnation {
    /// Whether it is one of the [`History::unrelated`] incarnations, and `vendor` has joined it. One of the store's own disks may
    /// have followed an abandoned restore, and is still needed.
    pub fn is_copy_with(self, vendor: VendorId, unrelated: &Range<u64>) -> bool {
        unrelated.contains(&self.founded) && epoch::is_allocated_since(vendor.0, WallTime(self.founded))
    }
}

/// The newest committed position that a disk, vendor or peer has seen. Mirrors store it, so its layout is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub incarnation: Incarnation,
    /// `None` if a disk records only the incarnation.
    pub position: Option<HistoryPosition>,
}

/// The log of a replica or mirror.
#[derive(Clone, Debug)]
pub struct History {
    pub incarnation: Incarnation,
    /// The earlier incarnations from which it is known not to descend, such as restored copies of the store.
    pub unrelated: Range<u64>,
    pub lineage: LineageRow,
    /// `None` if positions cannot be compared: a follower may lag behind its disks, and a mirror has to be loaded first.
    pub last_index: Option<u64>,
    pub is_sole_voter: bool,
}

/// What a stamp is to a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Included,
    /// It is from an earlier incarnation, which an operator has ended.
    Superseded,
    /// It continues a known leadership further than the history does.
    Ahead,
    /// Its leadership is unknown.
    Forked,
    /// It is a sole voter's fork of a history that has several voters.
    ForkedAlone,
    /// It is from another cluster or a later incarnation.
    Foreign,
}

impl Relation {
    pub fn is_contradiction(self) -> bool {
        !matches!(self, Self::Included | Self::Superseded)
    }
}

impl History {
    /// Returns a history of which only the incarnation is known.
    pub fn unread(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            unrelated: 0..0,
            lineage: LineageRow::default(),
            last_index: None,
            is_sole_voter: false,
        }
    }

    /// Returns the stamp of its last entry.
    pub fn stamp(&self) -> Stamp {
        Stamp {
            incarnation: self.incarnation,
            position: self.last_index.and_then(|index| self.lineage.position(index)),
        }
    }

    pub fn relation(&self, stamp: &Stamp) -> Relation {
        let Incarnation { cluster, founded } = stamp.incarnation;
        if cluster != self.incarnation.cluster || founded > self.incarnation.founded {
            return Relation::Foreign;
        }
        if founded < self.incarnation.founded {
            return Relation::Superseded;
        }
        let Some((seen, last_index)) = stamp.position.zip(self.last_index) else {
            return Relation::Included;
        };
        let is_its_start = |start: &HistoryPosition| start.leadership == seen.leadership;
        if !self.lineage.lacks(seen, last_index) {
            Relation::Included
        } else if self.lineage.starts.iter().any(is_its_start) {
            Relation::Ahead
        } else if !self.is_sole_voter && seen.leadership >> SOLE_VOTER_RANDOM_BITS == SOLE_VOTER_PREFIX {
            Relation::ForkedAlone
        } else {
            Relation::Forked
        }
    }
}

pub fn leadership_id(random: u64, is_sole_voter: bool) -> u64 {
    match is_sole_voter {
        true => (SOLE_VOTER_PREFIX << SOLE_VOTER_RANDOM_BITS) | (random % (1 << SOLE_VOTER_RANDOM_BITS)),
        false => random,
    }
}
