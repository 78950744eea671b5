//! Moves a version's chunks into its new class after a lifecycle transition. Only the chunk rows change here.
//! Repair then finds the chunks misplaced or under-replicated, and deletes no copy until the new class's
//! requirements are met. Inline data is not moved.
//!
//! A chunk has only one class, but objects created by a server-side copy share their chunks with the source.
//! A shared chunk therefore changes class only if no version loses a guarantee: either the new class is at
//! least as strict as the old one, or all versions that refer to the chunk are moving to that class.
//! Otherwise the chunk is skipped and retried later with exponential backoff.
//! A shared chunk has an off-site copy if either class has one. Any other chunk keeps its copy [for a while](off_site_transition).
//!
//! A large version takes several commands: when the budget is spent, the move is queued again with the offset
//! that it has reached.

use super::clock::Clock;
use super::perform::Budget;
use super::queue::{self, Move, SharedContent, Task, VersionRef};
use super::state;
use crate::fat::rows::{ChunkLocation, ClassRow};
use crate::fat::space::SpaceBatch;
use crate::fat::tolerance::Tolerance;
use crate::fat::{chunks, off_site, off_site_queue, off_site_transition, placement, query};
use crate::ids::{BlobId, BucketId};
use crate::namespace::rows::{BlobRow, BlobStorage, Content, Extent, ManifestRow, VersionEntry, VersionRow};
use crate::namespace::{copy, keys, locate, version};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError, stop_if};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// The maximum number of versions that are checked for agreement on the class of their shared chunks.
const SHARERS_MAX: usize = 256;
/// Skipped chunks are first retried after one day divided by this number.
const FIRST_RETRY_DAY_DIVISOR: u64 = 32;
/// How many times the retry delay doubles. The longest delay is 8 days.
const RETRY_DOUBLINGS_MAX: u32 = 8;

/// Starts moving the chunks of `row`, whose class has just changed.
pub(super) fn begin(
    step: &mut Step<'_>,
    of: &VersionRef,
    row: &VersionRow,
    budget: &mut Budget,
) -> Result<(), TransitionError> {
    new_move(of.clone(), row).map_or(Ok(()), |task| advance(step, task, row, budget))
}

/// Resumes a move that was taken from the queue.
pub(super) fn resume(step: &mut Step<'_>, task: Move, budget: &mut Budget) -> Result<(), TransitionError> {
    state::change(step, |state| state.moves = state.moves.saturating_sub(1))?;
    version_of(step, &task)?.map_or(Ok(()), |row| advance(step, task, &row, budget))
}

/// Queues a move for a new version that shares the chunks of `source`, if those chunks are still waiting to
/// change class. The new version needs its own move because the source version may be deleted first.
pub(crate) fn inherit(
    step: &mut Step<'_>,
    bucket: BucketId,
    key: &str,
    row: &VersionRow,
    source: &Content,
) -> Result<(), StoreError> {
    if matches!(source, Content::Shared(_) | Content::Manifest(_))
        && state::read(step)?.is_some_and(|state| state.moves > 0)
        && let Some(task) = new_move(VersionRef::new(bucket, key, row.version), row)
        && let Some(content) = SharedContent::of(source)
        && !moves(step, content, &row.class, 1)?.is_empty()
    {
        enqueue(step, task, 0)?;
    }
    Ok(())
}

fn new_move(of: VersionRef, row: &VersionRow) -> Option<Move> {
    Some(Move {
        of,
        content: SharedContent::of(&row.content)?,
        class: row.class.clone(),
        offset: 0,
        left_out: false,
        rounds: 0,
    })
}

/// Returns the move's version, if it still exists with the same class and content.
fn version_of(rows: &dyn Read, task: &Move) -> Result<Option<Box<VersionRow>>, StoreError> {
    Ok(
        match version::of_id(rows, task.of.bucket, &task.of.key, task.of.version)? {
            Some(VersionEntry::Object(row))
                if row.class == task.class && SharedContent::of(&row.content) == Some(task.content) =>
            {
                Some(row)
            }
            _ => None,
        },
    )
}

fn enqueue(step: &mut Step<'_>, task: Move, wait_ms: u64) -> Result<(), StoreError> {
    let (clock, task) = (Clock::of(step)?, Task::Move(task));
    match queue::due_of(step, &task.name())? {
        Some(_) => queue::remove(step, &task.name())?,
        None => state::change(step, |state| state.moves += 1)?,
    }
    queue::set(step, &clock, &task, Some(clock.after(wait_ms)))
}

/// Moves as many chunks as the budget allows, but at least one, and queues the rest.
fn advance(
    step: &mut Step<'_>,
    mut task: Move,
    row: &VersionRow,
    budget: &mut Budget,
) -> Result<(), TransitionError> {
    let class = query::class(step, &task.class)?.ok_or_else(|| {
        StoreError::Inconsistent(format!(
            "a version has class {}, which does not exist",
            task.class
        ))
    })?;
    let mut owners = Owners {
        all_agree: all_agree(step, &task, budget)?,
        content: task.content,
        extents: None,
    };
    'extents: for (start, extent) in extents_from(step, row, task.offset)? {
        let end = start + extent.bytes;
        if extent.storage == BlobStorage::Inline {
            task.offset = end;
            continue;
        }
        let is_exclusive = owners.own_exclusively(step, extent.blob, budget)?;
        while task.offset < end {
            let in_blob = extent.offset + (task.offset - start);
            let index = u32::try_from(in_blob / extent.chunk_bytes)
                .map_err(|_| StoreError::Inconsistent(format!("{} has too many chunks", extent.blob)))?;
            task.left_out |= !change_chunk_class(
                step,
                ChunkLocation {
                    blob: extent.blob,
                    index,
                },
                &class,
                is_exclusive,
            )?;
            task.offset = end.min(task.offset + extent.chunk_bytes - in_blob % extent.chunk_bytes);
            budget.spend(1);
            if budget.is_spent(step) {
                break 'extents;
            }
        }
    }
    if task.offset < row.bytes {
        // `inherit` checks only shared content for pending moves, which saves a read on every ordinary PUT.
        copy::share_own(step, task.of.bucket, &task.of.key, row)?;
        enqueue(step, task, 0)?;
    } else if task.left_out {
        let wait_ms =
            (Clock::of(step)?.day.0 / FIRST_RETRY_DAY_DIVISOR) << task.rounds.min(RETRY_DOUBLINGS_MAX);
        let next = Move {
            offset: 0,
            left_out: false,
            rounds: task.rounds.saturating_add(1),
            ..task
        };
        enqueue(step, next, wait_ms)?;
    }
    Ok(())
}

/// Returns the next extents of a version with their start offsets, beginning with the extent that contains
/// `offset`.
fn extents_from(rows: &dyn Read, row: &VersionRow, offset: u64) -> Result<Vec<(u64, Extent)>, StoreError> {
    let mut found = Vec::from_iter(row.content.extent().map(|extent| (0, extent.clone())));
    if let Content::Manifest(manifest) = row.content {
        locate::manifest_extents(rows, manifest, offset, |start, extent| {
            if start + extent.bytes > offset {
                found.push((start, extent.clone()));
            }
            Ok(stop_if(found.len() >= Budget::UNITS_PER_COMMAND))
        })?;
    }
    Ok(found)
}

/// Changes a chunk's class, unless that would weaken the guarantees of other versions. Returns whether the
/// chunk is now in `class`.
fn change_chunk_class(
    step: &mut Step<'_>,
    place: ChunkLocation,
    class: &ClassRow,
    is_exclusive: bool,
) -> Result<bool, StoreError> {
    let mut chunk = chunks::require(step, place)?;
    if chunk.class == class.name {
        return Ok(true);
    }
    let off_site = off_site::get(step)?;
    let is_allowed = is_exclusive
        || query::class(step, &chunk.class)?.is_some_and(|old| is_at_least_as_strict(class, &old))
            && off_site.covers(step, &class.name)? >= off_site.covers(step, &chunk.class)?;
    if is_allowed {
        let old_class = std::mem::replace(&mut chunk.class, class.name.clone());
        if is_exclusive {
            off_site_transition::keep_copy(step, place, &chunk, old_class)?;
        } else {
            off_site_queue::want_class(step, place, &chunk, &old_class)?;
        }
        let mut space_changes = SpaceBatch::default();
        chunks::trim_surplus(step, &mut space_changes, place, chunk, None)?;
        space_changes.write(step);
    } else {
        off_site_queue::want_class(step, place, &chunk, &class.name)?;
    }
    Ok(is_allowed)
}

/// Returns whether `new` protects and constrains data at least as much as `old`. Copies and shards are
/// compared by the losses that they survive, not by their number.
fn is_at_least_as_strict(new: &ClassRow, old: &ClassRow) -> bool {
    let losses_after_write =
        |class: &ClassRow| class.write_quorum.saturating_sub(class.data_shards.unwrap_or(1));
    new.parity_shards() >= old.parity_shards()
        && losses_after_write(new) >= losses_after_write(old)
        && Tolerance::of(new).zones >= Tolerance::of(old).zones
        && placement::required_zones(new) >= placement::required_zones(old)
        && (old.device_class.is_none() || new.device_class == old.device_class)
        && new.max_price.unwrap_or(u64::MAX) <= old.max_price.unwrap_or(u64::MAX)
        && (old.bounds.regions.is_empty() || new.bounds.regions == old.bounds.regions)
        && new.bounds.min_availability >= old.bounds.min_availability
        && new.bounds.max_copies_per_owner.unwrap_or(u32::MAX)
            <= old.bounds.max_copies_per_owner.unwrap_or(u32::MAX)
}

/// The versions that refer to the content of a move.
struct Owners {
    content: SharedContent,
    all_agree: bool,
    /// The number of the manifest's extents that refer to each blob. Computed on first use.
    extents: Option<BTreeMap<BlobId, u32>>,
}

impl Owners {
    /// Returns whether these versions agree on the class, and no upload part or other manifest refers to
    /// `blob`.
    fn own_exclusively(
        &mut self,
        rows: &dyn Read,
        blob: BlobId,
        budget: &mut Budget,
    ) -> Result<bool, StoreError> {
        let (SharedContent::Manifest(manifest), true) = (self.content, self.all_agree) else {
            return Ok(self.all_agree);
        };
        let all = references(rows, SharedContent::Blob(blob))?;
        if all > 1 && self.extents.is_none() {
            let counts = self.extents.insert(BTreeMap::new());
            locate::manifest_extents(rows, manifest, 0, |_, extent| {
                *counts.entry(extent.blob).or_default() += 1;
                Ok(ControlFlow::Continue(()))
            })?;
            budget.spend((counts.len() / Budget::READS_PER_UNIT).min(Budget::UNITS_PER_COMMAND / 2));
        }
        Ok(all == 1 || self.extents.as_ref().and_then(|it| it.get(&blob)) == Some(&all))
    }
}

/// Returns whether every other reference to the content is a version with a queued move to the same class.
fn all_agree(rows: &dyn Read, task: &Move, budget: &mut Budget) -> Result<bool, StoreError> {
    let others = references(rows, task.content)?.saturating_sub(1) as usize;
    if others == 0 {
        return Ok(true);
    }
    let queued = moves(rows, task.content, &task.class, SHARERS_MAX)?;
    budget.spend(queued.len() / Budget::READS_PER_UNIT);
    if queued.len() < others {
        return Ok(false);
    }
    budget.spend(queued.len().min(Budget::UNITS_PER_COMMAND / 2));
    let mut agreeing = 0;
    for row_key in queued {
        if let Some(Task::Move(other)) = queue::named(rows, queue::name_in(&row_key))?
            && other.of != task.of
            && version_of(rows, &other)?.is_some()
        {
            agreeing += 1;
        }
    }
    Ok(agreeing == others)
}

/// Returns the row keys of the queued moves of `content` to `class`.
fn moves(
    rows: &dyn Read,
    content: SharedContent,
    class: &str,
    limit: usize,
) -> Result<Vec<bytes::Bytes>, StoreError> {
    let range = KeyRange::prefix(&queue::name_key(&content.moves_to(class)));
    rows.row_keys(Column::Uploads, &range, Direction::Forward, limit)
}

/// Returns the reference count of `content`. A blob without a row belongs to a single version.
fn references(rows: &dyn Read, content: SharedContent) -> Result<u32, StoreError> {
    let count = match content {
        SharedContent::Blob(blob) => rows
            .row::<BlobRow>(Column::Blobs, &keys::shared_blob(blob))?
            .map(|row| row.references),
        SharedContent::Manifest(manifest) => rows
            .row::<ManifestRow>(Column::Manifests, &keys::manifest(manifest))?
            .map(|row| row.references),
    };
    Ok(count.unwrap_or(1))
}
