//! Decides which history of the metadata is current. See docs/internals/decisions/current-history.md.
//!
//! Snapshots, restores and clones leave several histories of one store, and each is consistent in itself. Only a comparison can show
//! that one lacks acknowledged writes. Disks, vendors and peers therefore present a [`Stamp`], and the pure function [`evaluate`]
//! compares those with the node's replica and its mirrors. A node calls it before it starts Raft, and the leader calls it when vendors
//! report. The callers only collect the evidence and carry out the verdict.

mod local;
mod rule;
mod stamp;

pub use local::GatewayClaim;
pub use local::{DiskHistory, LocalReplica};
pub use rule::{
    Evidence, Mirror, Obstacle, Replica, Report, Restore, Source, Verdict, Waited, Witness, evaluate,
    refutation, successor,
};
pub use stamp::{History, Incarnation, Relation, Stamp, leadership_id};

use std::ops::Range;
use std::time::Duration;
use ullage_model::fat::{lineage, query, restore};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::witness::SignedPosition;

/// How long a start waits for all witnesses.
pub const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// How long it waits for the essential ones. A disk is mounted only after it has spun up, but one that is lost must not keep the store down.
pub const TIMEOUT: Duration = ullage_files::limits::SPIN_UP_TIMEOUT;

impl Waited {
    pub fn of(elapsed: Duration, timeout: Duration) -> Self {
        if elapsed >= timeout {
            Self::Timeout
        } else if elapsed >= GRACE_PERIOD {
            Self::GracePeriod
        } else {
            Self::Briefly
        }
    }
}

impl History {
    /// Returns the history of a state at `last_index`, or `None` if the state has no cluster yet.
    pub fn of(rows: &dyn Read, last_index: u64, is_sole_voter: bool) -> Result<Option<Self>, StoreError> {
        let Some(row) = query::cluster(rows)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            incarnation: Incarnation {
                cluster: row.cluster,
                founded: query::incarnation(rows)?.founded,
            },
            unrelated: unrelated_incarnations(rows)?,
            lineage: lineage::get(rows)?,
            last_index: Some(last_index),
            is_sole_voter,
        }))
    }
}

/// Returns [`History::unrelated`] for a state.
pub fn unrelated_incarnations(rows: &dyn Read) -> Result<Range<u64>, StoreError> {
    // An external backup does not show whether the store was restored after it was taken.
    let unrelated = restore::last(rows)?.and_then(|restored| {
        let predecessor = match restored.origin.is_recovery {
            true => restored.origin.founded,
            false => restored.origin.newest_seen?.0,
        };
        Some(predecessor.plus(1).0..restored.founded)
    });
    Ok(unrelated.unwrap_or_default())
}

impl From<&SignedPosition> for Stamp {
    fn from(signed: &SignedPosition) -> Self {
        Self {
            incarnation: Incarnation {
                cluster: signed.cluster,
                founded: signed.founded,
            },
            position: Some(signed.position),
        }
    }
}
