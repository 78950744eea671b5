//! Reports of damaged or lost copies, and of lost copies that were found again. A damaged copy keeps its
//! space and its entry in the FAT until repair or deletion removes it. Readers use another copy in the
//! meantime.

use crate::fat::rows::{ChunkLocation, CopyState};
use crate::fat::{audit, chunks, keys, query, vendor};
use crate::ids::{CopyId, VendorId};
use crate::levels::REPAIR_LEVEL;
use crate::limits::COPIES_PER_BATCH;
use crate::rejection::ChunkReason;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::Column;
use serde::{Deserialize, Serialize};

/// A copy that failed verification on its vendor, during a scrub or a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedCopy {
    pub copy: CopyId,
    /// The data is gone because the device was lost, as opposed to being corrupted.
    pub lost: bool,
}

/// Marks `copies` on `vendor` as damaged. Copies that are already damaged or being deleted, or that the FAT
/// does not list on that vendor, are skipped.
///
/// # Errors
/// Rejected if the vendor does not exist, or if there are more than [`COPIES_PER_BATCH`] copies.
pub fn report(
    step: &mut Step<'_>,
    vendor: VendorId,
    copies: &[DamagedCopy],
) -> Result<Reply, TransitionError> {
    let reported = copies.iter().map(|damaged| (damaged.copy, damaged.lost));
    // This includes the copies of a vendor that was declared lost. It may return and report damage before its
    // vendor scan has reached them.
    let may_be_good = |state| !matches!(state, CopyState::Damaged | CopyState::Deleting);
    let reply = change_states(step, vendor, reported, may_be_good, CopyState::Damaged)?;
    audit::on_copies_lost(step, vendor, copies)?;
    Ok(reply)
}

/// Marks damaged `copies` on `vendor` as good again, after the vendor has found and verified them.
///
/// # Errors
/// See [`report`].
pub fn report_found(
    step: &mut Step<'_>,
    vendor: VendorId,
    copies: &[CopyId],
) -> Result<Reply, TransitionError> {
    let copies = copies.iter().map(|copy| (*copy, false));
    let row = vendor::require(step, vendor)?;
    let good = query::vendor_plan(step, vendor)?.copy_state(&row);
    // Below this level there are no vendor plans, so a revoked vendor's copies count as good like any others.
    let good = if step.level < REPAIR_LEVEL {
        CopyState::Good
    } else {
        good
    };
    change_states(step, vendor, copies, |state| state == CopyState::Damaged, good)
}

fn change_states(
    step: &mut Step<'_>,
    vendor: VendorId,
    copies: impl ExactSizeIterator<Item = (CopyId, bool)>,
    from: impl Fn(CopyState) -> bool,
    to: CopyState,
) -> Result<Reply, TransitionError> {
    vendor::require(step, vendor)?;
    if copies.len() > COPIES_PER_BATCH {
        return Err(ChunkReason::TooManyCopies.into());
    }
    for (copy, is_lost) in copies {
        let index_key = keys::copy(vendor, copy);
        let Some(place) = step.row::<ChunkLocation>(Column::Copies, &index_key)? else {
            continue;
        };
        let mut chunk = chunks::require(step, place)?;
        let at = chunk.row.position(vendor, copy);
        if let Some(at) = at.filter(|at| from(chunk.row.copies[*at].state)) {
            chunk.row.copies[at].state = to;
            match is_lost {
                true => chunks::put_after_loss(step, place, chunk)?,
                false => chunks::put(step, place, chunk)?,
            }
        }
    }
    Ok(Reply::Done)
}
