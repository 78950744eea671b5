//! Conversion of chunks between whole copies and shards, or from one stripe shape to another.
//!
//! A chunk enters the conversion queue whenever its row is written with a layout other than that of its class:
//! after a class change, a lifecycle transition, or a write for which too few vendors were online. Gateways
//! do the work, because a vendor could invent parity and matching digests unnoticed. One gateway at a time
//! holds a claim on the queue, so that work is not duplicated and one rate limit covers the cluster. Safety
//! does not depend on the claim.
//!
//! The gateway stores the complete new layout under new ids. One command then commits it and orders the
//! deletion of the old copies, so a chunk is never less protected than in either layout. If the gateway fails
//! earlier, its copies are deleted when its lease closes.
//!
//! After a restore, [`salvage`] uses the same queue and command to recover lost chunks. So does a chunk of which only the
//! off-site copy is left.

use crate::cluster_time::ClusterTime;
use crate::codec::{FORMAT_LEVEL, versioned};
use crate::fat::commit::ChunkCommit;
use crate::fat::rows::{
    ChunkLocation, ChunkNote, ChunkRow, ClassRow, CopyKind, CopyState, SalvageSource, Selection,
    SessionState, StoredChunk,
};
use crate::fat::{chunks, class, history, keys, move_controls, placement, placement_scan, query, salvage};
use crate::ids::{ChunkId, SessionId, VendorId};
use crate::levels::ERASURE_LEVEL;
use crate::limits::{
    CHUNK_BYTES_MAX, CONVERSION_CLAIM_MS, COPIES_PER_CHUNK_MAX, LOCATE_PAGE_CHUNKS, NAME_BYTES_MAX,
};
use crate::planted::{Defect, is_planted};
use crate::rejection::{ChunkReason, Violation, check_level};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The state of the conversion queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversionRow {
    /// The number of chunks in the queue.
    pub queued: u64,
    /// When a chunk was last converted, or when the queue stopped being empty if that was later.
    pub progressed: ClusterTime,
    /// The session that converts chunks, and when it last claimed the queue.
    pub claim: Option<(SessionId, ClusterTime)>,
    /// Why that gateway last failed to convert a chunk. Empty if it has not failed since its last claim.
    pub failure: String,
}

versioned!(ConversionRow);

/// See [`crate::command::SessionCommand::Conversion`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConversionCommand {
    /// Takes or renews the claim on the queue. Returns `Reply::Progress`, in which `more` says whether this
    /// session now has the claim.
    Claim {
        /// See [`ConversionRow::failure`].
        failure: String,
    },
    Recode(Recode),
}

/// Replaces the layout of a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recode {
    pub place: ChunkLocation,
    /// The id that the chunk had when the gateway read it.
    pub from: ChunkId,
    /// The name and version of the class whose rule was used for placement.
    pub class: (String, u64),
    /// The chunk under its new id, with all copies or shards of its class's layout.
    pub chunk: ChunkRow,
    pub note: ChunkNote,
}

/// The response to `Query::Conversions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversionPage {
    pub state: ConversionRow,
    /// The operator's pause and rate limit.
    pub control: move_controls::MoveControl,
    /// The next chunks in the queue.
    pub chunks: Vec<QueuedChunk>,
}

/// The parts of a [`StoredChunk`] that a gateway needs to convert it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedChunk {
    pub place: ChunkLocation,
    pub class: String,
    pub row: ChunkRow,
    pub salvage: Vec<SalvageSource>,
}

pub fn state(rows: &dyn Read) -> Result<ConversionRow, StoreError> {
    Ok(rows.row(Column::System, keys::CONVERSION)?.unwrap_or_default())
}

/// Returns the locations of up to `limit` queued chunks after `after`.
pub fn queued(
    rows: &dyn Read,
    after: Option<ChunkLocation>,
    limit: usize,
) -> Result<Vec<ChunkLocation>, StoreError> {
    let range = KeyRange::prefix(keys::UNCONVERTED).after(after.map(keys::unconverted));
    if limit == 0 {
        return Ok(Vec::new());
    }
    let found = rows.row_keys(Column::Blobs, &range, Direction::Forward, limit)?;
    let place = |key: &Bytes| placement_scan::parse_chunk_key(&key[keys::UNCONVERTED.len()..]);
    found.iter().map(place).collect()
}

/// Serves `Query::Conversions`.
pub fn page(
    rows: &dyn Read,
    after: Option<ChunkLocation>,
    limit: usize,
) -> Result<ConversionPage, StoreError> {
    let state = state(rows)?;
    // Do not scan an empty queue, which may consist of many tombstones.
    let limit = if state.queued == 0 {
        0
    } else {
        limit.min(LOCATE_PAGE_CHUNKS)
    };
    let mut found = Vec::new();
    for place in queued(rows, after, limit)? {
        let chunk = chunks::require(rows, place)?;
        found.push(QueuedChunk {
            place,
            class: chunk.class,
            row: chunk.row,
            salvage: chunk.salvage,
        });
    }
    Ok(ConversionPage {
        state,
        control: move_controls::get(rows)?.conversion,
        chunks: found,
    })
}

/// Returns whether the layout of a live chunk differs from that of `class`, or the chunk must be salvaged or copied back
/// from a friend.
#[must_use]
pub fn is_needed(class: &ClassRow, chunk: &StoredChunk) -> bool {
    if chunk.retained.is_some() {
        return false;
    }
    // A chunk cannot have the layout of a level that the cluster has not reached, so all replicas agree.
    !class.has_layout(FORMAT_LEVEL, &chunk.row)
        || !salvage::offered_layouts(&chunk.row, &chunk.salvage).is_empty()
        || chunk.row.has_off_site_copy() && !chunk.row.is_locally_readable()
}

/// Adds a chunk to the queue or removes it.
pub(super) fn update_queue(
    step: &mut Step<'_>,
    place: ChunkLocation,
    was_queued: bool,
    is_queued: bool,
) -> Result<(), StoreError> {
    if was_queued == is_queued {
        return Ok(());
    }
    let mut row = state(step)?;
    if is_queued {
        if row.queued == 0 {
            row.progressed = step.at.cluster_time;
            row.failure.clear();
        }
        row.queued += 1;
        step.put_bytes(Column::Blobs, keys::unconverted(place), Bytes::new());
    } else {
        row.queued = row.queued.checked_sub(1).ok_or_else(|| {
            StoreError::Inconsistent("more chunks await conversion than were counted".to_owned())
        })?;
        step.delete(Column::Blobs, keys::unconverted(place));
    }
    put(step, &row);
    Ok(())
}

fn put(step: &mut Step<'_>, row: &ConversionRow) {
    step.put(Column::System, Bytes::from_static(keys::CONVERSION), row);
}

pub(crate) fn decide(
    step: &mut Step<'_>,
    session: SessionId,
    command: &ConversionCommand,
) -> Result<Reply, TransitionError> {
    check_level(step.level, ERASURE_LEVEL)?;
    match command {
        ConversionCommand::Claim { failure } => Ok(Reply::Progress {
            more: claim(step, session, failure)?,
        }),
        ConversionCommand::Recode(command) => recode(step, session, command),
    }
}

fn claim(step: &mut Step<'_>, session: SessionId, failure: &str) -> Result<bool, StoreError> {
    let (mut row, now) = (state(step)?, step.at.cluster_time);
    if let Some((holder, since)) = row.claim
        && holder != session
        && now.since(since) < CONVERSION_CLAIM_MS
        && query::session(step, holder)?.is_some_and(|row| row.state == SessionState::Live)
    {
        return Ok(false);
    }
    row.claim = Some((session, now));
    failure[..failure.floor_char_boundary(2 * NAME_BYTES_MAX)].clone_into(&mut row.failure);
    put(step, &row);
    Ok(true)
}

fn recode(step: &mut Step<'_>, session: SessionId, command: &Recode) -> Result<Reply, TransitionError> {
    let Recode {
        place, chunk: new, ..
    } = command;
    let class = class::current(step, &command.class)?;
    let old = source(step, command)?;
    if !class.has_layout(step.level, new) {
        return Err(placement::violation(&class, Violation::Layout { chunk: new.chunk }).into());
    }
    placement::check_layout(&class, step.level, new)?;
    // A chunk keeps its length, which may exceed the chunk size of its new class.
    let rule = ClassRow {
        chunk_bytes: CHUNK_BYTES_MAX,
        ..class.rule_for(new.shape()).into_owned()
    };
    let required = match is_planted(Defect::IncompleteConversion) {
        true => rule.write_quorum,
        false => rule.copies,
    };
    placement::check_chunk(&rule, required, new)?;
    command.note.selection.check()?;
    let mut batch = ChunkCommit::default();
    batch.check_vendors(step, &rule, new)?;
    for copy in &new.copies {
        batch.commit_copy(step, (session, &class), new, copy, *place)?;
    }
    let mut row = batch.stored_chunk(step, &class, new).row;
    // A vendor may have been declared lost or drained since it signed its receipt.
    if row.copies.iter().any(|copy| copy.state != CopyState::Good) {
        return Err(ChunkReason::ConversionOutdated { chunk: command.from }.into());
    }
    let mut retired = old.clone();
    let vendors: Vec<VendorId> = retired.row.local_copies().map(|copy| copy.vendor).collect();
    let now = (step.at.index, step.at.cluster_time);
    for vendor in vendors {
        chunks::retire(step, &mut batch.space_rows, now, *place, &mut retired, vendor)?;
    }
    row.copies.extend(retired.row.off_site_copies().cloned());
    for copy in retired.row.local_copies() {
        let mut superseded = copy.clone();
        let mut contents = retired.row.contents(copy);
        if is_planted(Defect::SupersededUnderNewId) {
            contents.chunk = new.chunk;
        }
        superseded.kind = CopyKind::Superseded(Box::new(contents));
        row.copies.push(superseded);
    }
    let selection = Selection {
        moved_to: None,
        ..command.note.selection.clone()
    };
    let event = history::record_conversion(step, *place, &old)?;
    chunks::write(
        step,
        *place,
        StoredChunk {
            row,
            selections: vec![selection],
            event,
            ..old
        },
    )?;
    batch.write(step);
    let progressed = step.at.cluster_time;
    put(
        step,
        &ConversionRow {
            progressed,
            ..state(step)?
        },
    );
    Ok(Reply::Done)
}

/// Returns the chunk that `command` replaces, if it still needs exactly that conversion.
fn source(step: &Step<'_>, command: &Recode) -> Result<StoredChunk, TransitionError> {
    let (new, chunk) = (&command.chunk, command.from);
    let is_unchanged = |old: &StoredChunk| {
        old.unconverted
            && old.row.chunk == command.from
            && old.class == command.class.0
            && old.row.plaintext_bytes == new.plaintext_bytes
            && (old.row.digest == new.digest || is_planted(Defect::OtherBytesConverted))
            && !old.row.has_id(new.chunk)
            && old
                .row
                .off_site_copies()
                .all(|kept| new.copies.iter().all(|copy| copy.vendor != kept.vendor))
            && !new.has_id(old.row.chunk)
            && !old
                .row
                .copies
                .iter()
                .any(|copy| new.has_id(old.row.contents(copy).chunk))
    };
    let old = chunks::get(step, command.place)?.filter(is_unchanged);
    let old = old.ok_or(ChunkReason::ConversionOutdated { chunk })?;
    if old.row.copies.len() + new.copies.len() > COPIES_PER_CHUNK_MAX {
        return Err(ChunkReason::TooManySuperseded { chunk }.into());
    }
    Ok(old)
}
