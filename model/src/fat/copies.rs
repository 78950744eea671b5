//! Adding and removing copies of a live chunk. Every move is built from these commands, whether it is for
//! repair, a drain, placement, offloading or rebalancing.
//!
//! The leader decides that a copy is needed, chooses its target, and has a vendor send it. The state may have
//! changed by the time the receipt arrives, so this module validates the move again before it commits the
//! space. The chunk must still be referenced, the source copy must still be readable, and the target must not
//! be dead or already have a copy.
//!
//! The command that adds a copy also deletes any copy that becomes surplus. A copy whose command was rejected
//! is deleted by its vendor when the lease closes. A needed copy is dropped without a replacement only if it
//! is damaged or its vendor is under a forced drain.

use crate::fat::chunks;
use crate::fat::commit::ChunkCommit;
use crate::fat::rows::{
    ChunkLocation, ChunkRow, CopyRow, CopyState, MoveReason, MoveRecord, Selection, StoredChunk, VendorState,
};
use crate::fat::space::SpaceBatch;
use crate::fat::{ledger, off_site, placement, query, retained, vendor};
use crate::ids::{CopyId, SessionId, VendorId};
use crate::levels::{FORWARDED_SHARDS_LEVEL, REPAIR_LEVEL};
use crate::limits::{CHUNKS_PER_SCAN_STEP, COPIES_MAX, MOVER_INSTANCE, MOVES_KEPT};
use crate::planted::{Defect, is_planted};
use crate::rejection::{ChunkReason, ClusterReason, PlacementReason, Rejection};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::StoreError;
use crate::units::stored_bytes;
use serde::{Deserialize, Serialize};

/// See [`crate::command::Command::AddCopy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddCopy {
    /// The leader's session, which holds the lease for the new copy.
    pub session: SessionId,
    /// The location of the chunk's row.
    pub place: ChunkLocation,
    /// The source copy and its vendor.
    pub source: (CopyId, VendorId),
    /// The new copy.
    pub copy: CopyRow,
    pub reason: MoveReason,
    /// The vendor whose copy should be deleted if the chunk then has enough copies.
    pub instead_of: Option<VendorId>,
}

/// Rejects the command below [`REPAIR_LEVEL`].
pub(crate) fn check_level(step: &Step<'_>) -> Result<(), Rejection> {
    if step.level < REPAIR_LEVEL {
        return Err(ClusterReason::NeedsLevel {
            level: step.level,
            needed: REPAIR_LEVEL,
        }
        .into());
    }
    Ok(())
}

/// Adds a copy for which its vendor has signed a receipt, and deletes the copies that become surplus. How the
/// vendor was selected is recorded for as long as the copy exists. For a rebuilt shard, `other_sources` are the
/// vendors besides `add.source` whose shards were read. If a rebuilder decoded the shard along with its own and
/// forwarded it, both name only that rebuilder. An off-site copy is joined from its sources in the same way.
///
/// # Errors
/// Rejected if the chunk or the source copy is gone, if the target already has a copy, is offline or is not
/// eligible, or if the lease is closed or has too little space left. The vendor then deletes the copy when
/// the lease closes.
pub fn add(
    step: &mut Step<'_>,
    add: &AddCopy,
    selection: Option<&Selection>,
    other_sources: &[VendorId],
) -> Result<Reply, TransitionError> {
    check_level(step)?;
    if add.copy.level() > step.level {
        crate::rejection::check_level(step.level, add.copy.level())?;
    }
    if let Some(selection) = selection {
        selection.check()?;
    }
    let session = query::session(step, add.session)?.filter(|row| row.instance == MOVER_INSTANCE);
    if session.is_none() {
        return Err(Rejection::SessionGone.into());
    }
    let mut chunk = live_chunk(step, add.place, add.source.0)?;
    let mut class =
        query::class(step, &chunk.class)?.ok_or_else(|| Rejection::NoSuchClass(chunk.class.clone()))?;
    let is_usable = |copy: &&CopyRow| {
        copy.state.is_readable()
            || is_planted(Defect::CopiedFromDamaged)
            || is_planted(Defect::AddedToGarbage)
    };
    let Some(source) = chunk.row.find(add.source.1, add.source.0).filter(is_usable) else {
        return Err(ChunkReason::SourceUnusable { copy: add.source.0 }.into());
    };
    let is_rebuilt = !other_sources.is_empty();
    let fits_layout = chunk.row.accepts(&add.copy.kind) && (source.kind != add.copy.kind) == is_rebuilt;
    if !(fits_layout || add.copy.is_off_site()) || other_sources.len() >= COPIES_MAX as usize {
        return Err(ChunkReason::Shards {
            chunk: chunk.row.chunk,
        }
        .into());
    }
    let to = add.copy.vendor;
    let has_one = chunk.row.copies.iter().any(|copy| copy.vendor == to);
    if has_one && !is_planted(Defect::TwiceAtVendor) {
        return Err(PlacementReason::AlreadyOnVendor {
            chunk: chunk.row.chunk,
            vendor: to,
        }
        .into());
    }
    let row = vendor::require_admitted(step, to)?;
    if row.state == VendorState::Dead {
        return Err(PlacementReason::VendorOffline { vendor: to }.into());
    }
    let mut copy = add.copy.clone();
    if copy.is_off_site() {
        class = off_site::rule_for(&class);
        placement::check_vendors(&class, std::iter::once(&row))?;
    }
    copy.state = query::vendor_plan(step, to)?.copy_state(&row);
    let mut settling = ChunkCommit::default();
    settling.commit_copy(step, (add.session, &class), &chunk.row, &copy, add.place)?;
    let is_forwarded = step.level >= FORWARDED_SHARDS_LEVEL && other_sources == [add.source.1];
    let other_senders = if is_forwarded { &[] } else { other_sources };
    for from in std::iter::once(&add.source.1).chain(other_senders) {
        record_move_in_ledgers(step, *from, &chunk.row, &copy)?;
    }
    if let Some(deletion) = &chunk.retained {
        retained::marking::mark_copy(
            step,
            &mut settling.space_rows,
            deletion,
            add.place,
            &chunk.row,
            &copy,
        )?;
    }
    chunk.row.copies.push(copy);
    if chunk.moves.len() >= MOVES_KEPT {
        chunk.moves.drain(..=chunk.moves.len() - MOVES_KEPT);
    }
    chunk.moves.push(MoveRecord {
        at: step.at.cluster_time,
        from: add.source.1,
        to,
        reason: add.reason,
    });
    record_selection(&mut chunk, to, selection);
    chunks::trim_surplus(step, &mut settling.space_rows, add.place, chunk, add.instead_of)?;
    settling.write(step);
    Ok(Reply::Done)
}

/// Records the transfer in the ledgers of both vendors.
fn record_move_in_ledgers(
    step: &mut Step<'_>,
    from: VendorId,
    chunk: &ChunkRow,
    copy: &CopyRow,
) -> Result<(), StoreError> {
    let Some(source) = chunk
        .copies
        .iter()
        .find(|it| it.vendor == from && !it.is_superseded())
    else {
        return Ok(());
    };
    let bytes = stored_bytes(chunk.contents(source).plaintext_bytes);
    ledger::record_move(
        step,
        (from, &source.device_class),
        (copy.vendor, &copy.device_class),
        bytes,
    )
}

/// Records how `to` was selected, and drops the records for vendors that have lost their copy.
fn record_selection(chunk: &mut StoredChunk, to: VendorId, selection: Option<&Selection>) {
    let copies = &chunk.row.copies;
    chunk.selections.retain(|existing| match existing.moved_to {
        None => true,
        Some(vendor) => vendor != to && copies.iter().any(|copy| copy.vendor == vendor),
    });
    chunk.selections.extend(selection.map(|selection| Selection {
        moved_to: Some(to),
        ..selection.clone()
    }));
}

/// Deletes the surplus copies of chunks. Chunks that are gone or have no surplus are skipped.
///
/// # Errors
/// Rejected if there are more than [`CHUNKS_PER_SCAN_STEP`] chunks.
pub fn trim_surplus(step: &mut Step<'_>, places: &[ChunkLocation]) -> Result<Reply, TransitionError> {
    check_level(step)?;
    if places.len() > CHUNKS_PER_SCAN_STEP {
        return Err(ChunkReason::TooManyToTrim.into());
    }
    let mut spaces = SpaceBatch::default();
    for &place in places {
        if let Some(chunk) = chunks::get(step, place)? {
            chunks::trim_surplus(step, &mut spaces, place, chunk, None)?;
        }
    }
    spaces.write(step);
    Ok(Reply::Done)
}

/// Drops a copy that blocks repair or a drain.
///
/// # Errors
/// Rejected if the copy is still needed; see `Command::DropCopy`.
pub fn drop_copy(
    step: &mut Step<'_>,
    place: ChunkLocation,
    name: CopyId,
    vendor: VendorId,
) -> Result<Reply, TransitionError> {
    check_level(step)?;
    let mut chunk = live_chunk(step, place, name)?;
    let Some(state) = chunk.row.find(vendor, name).map(|copy| copy.state) else {
        return Err(ChunkReason::NoSuchCopy { copy: name, vendor }.into());
    };
    let row = &chunk.row;
    let dispensable = match state {
        CopyState::Damaged => {
            row.count_distinct(|copy| copy.state.is_readable()) >= row.needed()
                || is_planted(Defect::LastCopyDropped)
        }
        CopyState::Leaving => {
            let class = query::class(step, &chunk.class)?;
            let write_quorum = class.map_or(u32::MAX, |class| class.rule_for(row.shape()).write_quorum);
            let mut healthy = Vec::new();
            for copy in &row.copies {
                let vendor = query::vendor(step, copy.vendor)?;
                healthy.extend(
                    vendor
                        .filter(|it| it.state == VendorState::Healthy)
                        .map(|it| it.vendor),
                );
            }
            let good =
                row.count_distinct(|copy| copy.state == CopyState::Good && healthy.contains(&copy.vendor));
            let enough = good >= write_quorum as usize || is_planted(Defect::BelowWriteQuorum);
            query::vendor_plan(step, vendor)?.forced && enough
        }
        CopyState::Good | CopyState::Deleting | CopyState::Offline => false,
    };
    if !dispensable {
        return Err(PlacementReason::CopyNeeded { copy: name, vendor }.into());
    }
    let mut spaces = SpaceBatch::default();
    let now = (step.at.index, step.at.cluster_time);
    chunks::retire(step, &mut spaces, now, place, &mut chunk, vendor)?;
    spaces.write(step);
    chunks::put(step, place, chunk)?;
    Ok(Reply::Done)
}

/// Returns the chunk of `copy` at `place`, if it is still referenced.
fn live_chunk(step: &Step<'_>, place: ChunkLocation, copy: CopyId) -> Result<StoredChunk, TransitionError> {
    let is_live = |chunk: &StoredChunk| {
        let has_live_copy = !chunks::is_released(&chunk.row);
        chunk.row.has_id(copy.chunk) && (has_live_copy || is_planted(Defect::AddedToGarbage))
    };
    chunks::get(step, place)?
        .filter(is_live)
        .ok_or_else(|| ChunkReason::Deleted { chunk: copy.chunk }.into())
}
