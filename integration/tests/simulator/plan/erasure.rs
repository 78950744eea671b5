//! The part of a plan that concerns erasure coding: the layouts that the class goes through, a vendor that
//! stores wrong bytes, and the crashes that interrupt a rebuild and two conversions.
//!
//! Every layout survives the loss of two vendors, and a write is acknowledged only if it survives the loss of
//! one. A run has at most one dishonest vendor, and loses another one only after all chunks are complete.

use super::{Event, FAULTS_MS, Fault, Shape, sub_generator};
use rand::RngExt;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::fat::rows::ClassRow;

/// The number of vendor losses that every layout survives.
pub const PARITY_SHARDS: u32 = 2;

/// How the class stores its chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Copies,
    /// The number of data shards.
    Shards(u32),
}

impl Layout {
    pub fn change(self) -> Vec<ClassChange> {
        let layout = match self {
            Self::Copies => ClassChange::Copies(PARITY_SHARDS + 1),
            Self::Shards(data) => ClassChange::Shards {
                data,
                parity: PARITY_SHARDS,
            },
        };
        vec![layout, ClassChange::WriteQuorum(None)]
    }

    pub fn matches(self, class: &ClassRow) -> bool {
        let data_shards = match self {
            Self::Copies => None,
            Self::Shards(data) => Some(data),
        };
        class.data_shards == data_shards && class.parity_shards() == PARITY_SHARDS
    }
}

/// A step of a rebuild or conversion, as a vendor's device observes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// A source is read. The result has not been stored yet.
    Read,
    /// A result is stored. Its receipt and the commit follow.
    Write,
    /// The previous layout is deleted, after the commit.
    Delete,
}

/// The hosts that an interruption crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Victim {
    /// The vendor that took the step.
    Vendor,
    Leader,
    Gateways,
}

/// The event that starts background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// This vendor fails permanently.
    Rebuild(usize),
    Convert(Layout),
}

/// A crash at a given step of a job. No client is active, so only an audit can be mistaken for a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interruption {
    pub job: Job,
    pub step: Step,
    /// The time between the step and the crash, in ms. It covers the messages that lead to the next step.
    pub delay_ms: u64,
    pub victim: Victim,
    pub down_ms: u64,
}

#[derive(Clone, Debug)]
pub struct ErasurePlan {
    /// The layout with which the run starts.
    pub first: Layout,
    /// The layout when the interruptions begin.
    pub before_interruptions: Layout,
    /// This vendor signs correct receipts, but stores other bytes under valid checksums.
    pub liar: Option<usize>,
    pub interruptions: [Interruption; 3],
}

impl ErasurePlan {
    /// Also returns the class changes that happen among the other faults, while clients are active.
    pub fn generate(seed: u64, latency_ms: u64) -> (Self, [Event; 2]) {
        let random = &mut sub_generator(seed, 3);
        let vendors = Shape::Erasure.vendors();
        let data_shards = random.random_range(2..=3);
        let (first, second) = (Layout::Shards(data_shards), Layout::Shards(5 - data_shards));
        let lost = random.random_range(0..vendors);
        let liar = (lost + random.random_range(1..vendors)) % vendors;
        // Consecutive seeds go through all pairs of a step and a victim.
        let mut interrupt = |job, steps: &[Step], number: u64| Interruption {
            job,
            step: steps[(number / 3) as usize % steps.len()],
            victim: [Victim::Vendor, Victim::Leader, Victim::Gateways][number as usize % 3],
            delay_ms: random.random_range(0..=4 * latency_ms) * random.random_range(0..=1_u64),
            down_ms: random.random_range(100..5_000),
        };
        let all = [Step::Read, Step::Write, Step::Delete];
        let interruptions = [
            interrupt(Job::Rebuild(lost), &all[..2], seed),
            interrupt(Job::Convert(Layout::Copies), &all, seed.wrapping_add(1)),
            interrupt(Job::Convert(first), &all, seed.wrapping_add(5)),
        ];
        let change = |at_ms, layout| Event {
            at_ms,
            duration_ms: 0,
            fault: Fault::ClassChange(layout),
        };
        let half = FAULTS_MS / 2;
        let changes = [
            change(random.random_range(1_000..half), Layout::Copies),
            change(random.random_range(half..FAULTS_MS), second),
        ];
        let plan = Self {
            first,
            before_interruptions: second,
            liar: seed.is_multiple_of(2).then_some(liar),
            interruptions,
        };
        (plan, changes)
    }
}
