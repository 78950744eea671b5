//! The choices that make up one round.

use crate::seed::generator;
use rand::RngExt as _;
use rand::rngs::StdRng;

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub seed: u64,
    pub topology: Topology,
    pub fault: Fault,
    pub area: Area,
    pub stop: Stop,
    /// The fault precedes the stop, and clients keep writing in between.
    pub while_running: bool,
    /// The store restarts early in the round, which moves rows from write-ahead logs into table files.
    pub has_tables: bool,
    /// The round continues until the vendors have compared their copies with the FAT, which can lead to deletions.
    pub awaits_comparison: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    Standalone,
    /// Three nodes, of which only the damaged one restarts.
    OneNodeRestarts,
    AllNodesRestart,
    /// One of three nodes misses the last writes. It starts with the damaged node, before the only complete replica does.
    LaggingNode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    FlipBit,
    ZeroBlock,
    GarbageBlock,
    Truncate,
    DeleteFile,
    OlderFile,
    EmptyDirectory,
    DeleteDirectory,
    OlderDirectory,
}

/// Narrows the choice of a file, because few of a store's files hold most of its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Area {
    RaftLog,
    Metadata,
    Segments,
    Anywhere,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Kill,
    Clean,
}

impl Plan {
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let random = &mut generator(seed, 1);
        let topologies = [
            (Topology::Standalone, 5),
            (Topology::OneNodeRestarts, 1),
            (Topology::AllNodesRestart, 2),
            (Topology::LaggingNode, 2),
        ];
        let faults = [
            (Fault::FlipBit, 4),
            (Fault::ZeroBlock, 2),
            (Fault::GarbageBlock, 2),
            (Fault::Truncate, 2),
            (Fault::DeleteFile, 2),
            (Fault::OlderFile, 2),
            (Fault::EmptyDirectory, 1),
            (Fault::DeleteDirectory, 1),
            (Fault::OlderDirectory, 2),
        ];
        let areas = [
            (Area::RaftLog, 1),
            (Area::Metadata, 2),
            (Area::Segments, 1),
            (Area::Anywhere, 3),
        ];
        Self {
            seed,
            topology: weighted(random, &topologies),
            fault: weighted(random, &faults),
            area: weighted(random, &areas),
            stop: weighted(random, &[(Stop::Kill, 2), (Stop::Clean, 1)]),
            while_running: random.random_ratio(1, 4),
            has_tables: random.random(),
            awaits_comparison: random.random_ratio(1, 10),
        }
    }

    /// Returns whether the fault may hit a machine's whole data directory. That is excluded where no running process could
    /// notice it: in a standalone store, and for a rollback while the only other complete replica is offline.
    pub(super) fn may_damage_whole_machine(&self) -> bool {
        match self.topology {
            Topology::Standalone => false,
            Topology::LaggingNode => self.fault != Fault::OlderDirectory,
            Topology::OneNodeRestarts | Topology::AllNodesRestart => true,
        }
    }
}

pub(super) fn weighted<T: Copy>(random: &mut StdRng, choices: &[(T, usize)]) -> T {
    let repeated = choices.iter().flat_map(|(choice, weight)| vec![*choice; *weight]);
    let all: Vec<T> = repeated.collect();
    all[random.random_range(0..all.len())]
}
