//! The operator's controls over background moves: a pause and a rate limit, each for repair, for
//! rebalancing and for conversion.
//!
//! They are stored in the FAT so that they survive a leader change. The leader enforces them when it starts a
//! move, and a gateway when it starts a conversion; `decide` accepts a finished move regardless. Offloading for a disk's owner is never paused or
//! limited.

use crate::codec::versioned;
use crate::fat::keys;
use crate::fat::rows::MoveReason;
use crate::levels::MOVE_CONTROLS_LEVEL;
use crate::rejection::check_level;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU64;

/// The moves that one control covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveKind {
    /// Moves that a chunk needs: re-replication, drains, and changes of placement rules.
    Repair,
    /// Moves that only even out how full the vendors are.
    Rebalance,
    /// Conversion of chunks between whole copies and shards.
    Conversion,
}

impl MoveKind {
    /// Its name in the admin API and on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair => "repair",
            Self::Rebalance => "rebalance",
            Self::Conversion => "conversion",
        }
    }

    /// Whether its control applies to moves made for `reason`.
    #[must_use]
    pub fn covers(self, reason: MoveReason) -> bool {
        match reason {
            MoveReason::Repair | MoveReason::Drain | MoveReason::Placement => self == Self::Repair,
            MoveReason::Balance => self == Self::Rebalance,
            MoveReason::Offload | MoveReason::OffSite => false,
        }
    }
}

/// The control of one kind of move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveControl {
    /// No new moves start. Moves in flight finish.
    pub paused: bool,
    /// Bytes per second for the whole cluster; `None` means unlimited.
    pub limit: Option<NonZeroU64>,
}

/// All controls. Without this row nothing is paused or limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveControlsRow {
    pub repair: MoveControl,
    pub rebalance: MoveControl,
    pub conversion: MoveControl,
}

versioned!(MoveControlsRow);

impl MoveControlsRow {
    #[must_use]
    pub fn of(self, kind: MoveKind) -> MoveControl {
        match kind {
            MoveKind::Repair => self.repair,
            MoveKind::Rebalance => self.rebalance,
            MoveKind::Conversion => self.conversion,
        }
    }
}

/// A change of one field, so that concurrent changes of the pause and of the limit do not undo each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlChange {
    /// Sets [`MoveControl::paused`].
    Paused(bool),
    /// Sets [`MoveControl::limit`].
    Limit(Option<NonZeroU64>),
}

pub fn get(rows: &dyn Read) -> Result<MoveControlsRow, StoreError> {
    Ok(rows.row(Column::System, keys::MOVE_CONTROLS)?.unwrap_or_default())
}

/// Changes one control. Idempotent.
pub(crate) fn change(
    step: &mut Step<'_>,
    kind: MoveKind,
    change: ControlChange,
) -> Result<Reply, TransitionError> {
    check_level(step.level, MOVE_CONTROLS_LEVEL)?;
    let mut row = get(step)?;
    let control = match kind {
        MoveKind::Repair => &mut row.repair,
        MoveKind::Rebalance => &mut row.rebalance,
        MoveKind::Conversion => &mut row.conversion,
    };
    match change {
        ControlChange::Paused(paused) => control.paused = paused,
        ControlChange::Limit(limit) => control.limit = limit,
    }
    step.put(Column::System, Bytes::from_static(keys::MOVE_CONTROLS), &row);
    Ok(Reply::Done)
}
