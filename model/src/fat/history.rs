//! Placement history: the changes to chunks' copies other than writes and garbage collection, and the changes
//! to vendors' states.
//!
//! Each command that changes the copies of a live chunk writes one [`EventRow`], which links to the chunk's
//! previous event. The copies at an earlier time are reconstructed by undoing all later events, starting from
//! the current copies. A change that affects all of a vendor's copies is recorded as one vendor event instead
//! of one event per copy.
//!
//! Events are stored in log order, and the oldest are pruned first. Writing, reading and deleting objects
//! creates no events.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::rows::{
    ChunkLocation, ChunkRow, CopyRow, CopyState, EventRow, HistorySubject, MoveRecord, PlacementChange,
    PlacementHistoryRow, StoredChunk,
};
use crate::fat::{chunks, keys, ledger, query};
use crate::ids::VendorId;
use crate::levels::PLACEMENT_HISTORY_LEVEL;
use crate::limits::{
    HISTORY_EVENTS_MAX, HISTORY_EVENTS_PER_STEP, HISTORY_PAGE_EVENTS, HISTORY_RETENTION_MS,
    HISTORY_SUBJECTS_PER_QUERY,
};
use crate::rejection;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError, parse_number};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// One page of the history of a chunk or a vendor, newest event first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPage {
    /// A chunk's current copies. Empty if the chunk has been deleted.
    pub copies: Vec<CopyRow>,
    /// A chunk's most recent moves, oldest first, including those from before events were recorded.
    pub moves: Vec<MoveRecord>,
    /// The current effective state of a vendor's good copies.
    pub counts_as: CopyState,
    /// At most `limits::HISTORY_PAGE_EVENTS`.
    pub events: Vec<EventRow>,
    /// The log index of the event at which to resume, if there are more.
    pub next: Option<u64>,
}

/// Returns one history page for each of the first [`HISTORY_SUBJECTS_PER_QUERY`] `requests`. Each page starts
/// at the event with the given log index, or else at the newest event.
pub fn pages(
    rows: &dyn Read,
    requests: &[(HistorySubject, Option<u64>)],
) -> Result<Vec<HistoryPage>, StoreError> {
    let (from, wall) = (retained(rows)?.from, ledger::wall(rows)?);
    let mut pages = Vec::with_capacity(requests.len().min(HISTORY_SUBJECTS_PER_QUERY));
    for &(subject, event) in requests.iter().take(HISTORY_SUBJECTS_PER_QUERY) {
        let (mut page, last) = current(rows, subject)?;
        let mut next = event.or(last);
        while let Some(index) = next.filter(|index| *index >= from) {
            if page.events.len() == HISTORY_PAGE_EVENTS {
                page.next = next;
                break;
            }
            let mut found: Option<EventRow> = rows.row(Column::Blobs, &keys::event(index, subject))?;
            if let (Some(event), Some(wall)) = (&mut found, &wall) {
                event.at = wall.corrected_date(event.at, event.time);
            }
            next = found.as_ref().and_then(|event| event.before);
            page.events.extend(found);
        }
        pages.push(page);
    }
    Ok(pages)
}

/// Returns a page with the current state, and the log index of the newest event.
fn current(rows: &dyn Read, subject: HistorySubject) -> Result<(HistoryPage, Option<u64>), StoreError> {
    let mut page = HistoryPage {
        copies: Vec::new(),
        moves: Vec::new(),
        counts_as: CopyState::Good,
        events: Vec::new(),
        next: None,
    };
    let last = match subject {
        HistorySubject::Chunk(place) => chunks::get(rows, place)?.and_then(|chunk| {
            (page.copies, page.moves) = (chunk.row.copies, chunk.moves);
            chunk.event
        }),
        HistorySubject::Vendor(vendor) => {
            page.counts_as = effective_state(rows, vendor)?;
            last_of_vendor(rows, vendor)?
        }
    };
    Ok((page, last))
}

/// Returns a copy's own state, ignoring the state that it inherits from its vendor.
fn own_state(state: CopyState) -> CopyState {
    match state {
        CopyState::Good | CopyState::Leaving | CopyState::Offline => CopyState::Good,
        CopyState::Damaged | CopyState::Deleting => state,
    }
}

/// Records the changes to the copies of a chunk that is about to be written, unless the chunk is garbage. If
/// `lost` is set, newly damaged copies are recorded as lost.
pub(crate) fn record_chunk_change(
    step: &mut Step<'_>,
    place: ChunkLocation,
    chunk: &mut StoredChunk,
    lost: bool,
) -> Result<(), StoreError> {
    let copies = &chunk.row.copies;
    let is_released = copies.iter().all(|copy| copy.state == CopyState::Deleting);
    if step.level < PLACEMENT_HISTORY_LEVEL || is_released {
        return Ok(());
    }
    let Some(before) = chunks::get(step, place)? else {
        return Ok(());
    };
    let now = step.at.cluster_time;
    let moved = chunk.moves.last().filter(|last| last.at == now);
    let changes = changes(&before.row.copies, copies, moved, lost);
    if !changes.is_empty() {
        chunk.event = write(step, HistorySubject::Chunk(place), chunk.event, changes)?;
    }
    Ok(())
}

/// Records that `chunk` is about to be converted, and returns the log index of its newest event.
pub(crate) fn record_conversion(
    step: &mut Step<'_>,
    place: ChunkLocation,
    chunk: &StoredChunk,
) -> Result<Option<u64>, StoreError> {
    let changes = vec![PlacementChange::Recoded(Box::new(chunk.row.clone()))];
    write(step, HistorySubject::Chunk(place), chunk.event, changes)
}

/// Returns the changes that turn the copies `before` into the copies `now`.
fn changes(
    before: &[CopyRow],
    now: &[CopyRow],
    moved: Option<&MoveRecord>,
    lost: bool,
) -> Vec<PlacementChange> {
    let same = |one: &CopyRow, other: &CopyRow| {
        (one.vendor, one.lease, &one.kind) == (other.vendor, other.lease, &other.kind)
    };
    let new = now.iter().filter(|is| !before.iter().any(|was| same(was, is)));
    let added = new.map(|is| PlacementChange::Came {
        vendor: is.vendor,
        lease: is.lease,
        moved: moved
            .filter(|moved| moved.to == is.vendor)
            .map(|moved| (moved.from, moved.reason)),
    });
    let mut changes: Vec<PlacementChange> = added.collect();
    for was in before {
        match now.iter().find(|is| same(was, is)) {
            None => changes.push(PlacementChange::Gone(was.clone())),
            Some(is) if own_state(is.state) != own_state(was.state) => {
                changes.push(PlacementChange::Turned {
                    vendor: was.vendor,
                    lease: was.lease,
                    was: was.state,
                    is: is.state,
                    lost: lost && is.state == CopyState::Damaged,
                })
            }
            Some(_) => {}
        }
    }
    changes
}

/// Records a change in the effective state of a vendor's good copies.
pub(crate) fn record_vendor_change(
    step: &mut Step<'_>,
    vendor: VendorId,
    was: CopyState,
    is: CopyState,
) -> Result<(), StoreError> {
    if step.level < PLACEMENT_HISTORY_LEVEL || was == is {
        return Ok(());
    }
    let last = last_of_vendor(step, vendor)?;
    let changes = vec![PlacementChange::Counts { was, is }];
    if let Some(index) = write(step, HistorySubject::Vendor(vendor), last, changes)? {
        step.put_number(Column::Vendors, keys::vendor_event(vendor), index);
    }
    Ok(())
}

/// Returns the log index of a vendor's newest event.
pub fn last_of_vendor(rows: &dyn Read, vendor: VendorId) -> Result<Option<u64>, StoreError> {
    let index = |bytes: Bytes| parse_number(&bytes, &format!("the last event of {vendor}"));
    rows.get(Column::Vendors, &keys::vendor_event(vendor))?
        .map(index)
        .transpose()
}

/// Writes an event that follows the one at `last`, and returns the log index of the newest event.
fn write(
    step: &mut Step<'_>,
    subject: HistorySubject,
    last: Option<u64>,
    changes: Vec<PlacementChange>,
) -> Result<Option<u64>, StoreError> {
    let time = step.at.cluster_time;
    // The date is unknown for a moment after the cluster reaches this format level.
    let Some(at) = ledger::now(step, time)? else {
        return Ok(last);
    };
    let index = step.at.index;
    let key = keys::event(index, subject);
    let earlier: Option<EventRow> = match last == Some(index) {
        true => step.row(Column::Blobs, &key)?,
        false => None,
    };
    let event = match earlier {
        Some(mut event) => {
            event.changes.extend(changes);
            event
        }
        None => {
            let mut history = retained(step)?;
            history.events += 1;
            step.put(Column::System, Bytes::from_static(keys::HISTORY), &history);
            EventRow {
                at,
                time,
                before: last,
                changes,
            }
        }
    };
    step.put(Column::Blobs, key, &event);
    Ok(Some(index))
}

/// Returns the size and start of the retained history.
pub fn retained(rows: &dyn Read) -> Result<PlacementHistoryRow, StoreError> {
    Ok(rows.row(Column::System, keys::HISTORY)?.unwrap_or_default())
}

/// Returns the time from which the history is complete, or `None` below [`PLACEMENT_HISTORY_LEVEL`].
pub fn since(rows: &dyn Read) -> Result<Option<WallTime>, StoreError> {
    let Some(wall) = ledger::wall(rows)? else {
        return Ok(None);
    };
    let history = retained(rows)?;
    let forgotten = wall.corrected_date(history.forgotten, history.time);
    Ok(Some(wall.corrected_date(wall.first, wall.since).max(forgotten)))
}

/// Returns up to `limit` events, oldest first.
fn oldest(
    rows: &dyn Read,
    retained: &PlacementHistoryRow,
    limit: usize,
) -> Result<Vec<(Bytes, EventRow)>, StoreError> {
    // Start after the pruned events, to avoid scanning their tombstones every time.
    let first = Bound::Included(keys::events_from(retained.from));
    rows.rows(Column::Blobs, &KeyRange::prefix(keys::EVENTS).from(first), limit)
}

/// Returns the number of events that must be pruned early because there are too many.
fn excess(retained: &PlacementHistoryRow) -> u64 {
    retained.events.saturating_sub(HISTORY_EVENTS_MAX)
}

fn is_old(event: &EventRow, now: ClusterTime) -> bool {
    now.since(event.time) > HISTORY_RETENTION_MS
}

/// Returns whether any event is due to be pruned at `now`.
pub fn is_due(rows: &dyn Read, now: ClusterTime) -> Result<bool, StoreError> {
    let retained = retained(rows)?;
    if excess(&retained) > 0 {
        return Ok(true);
    }
    Ok(oldest(rows, &retained, 1)?
        .iter()
        .any(|(_, event)| is_old(event, now)))
}

/// Runs one bounded step of pruning the oldest events.
///
/// # Errors
/// Rejected below [`PLACEMENT_HISTORY_LEVEL`].
pub fn prune(step: &mut Step<'_>) -> Result<Reply, TransitionError> {
    rejection::check_level(step.level, PLACEMENT_HISTORY_LEVEL)?;
    let now = step.at.cluster_time;
    let wall = ledger::wall(step)?;
    let mut history = retained(step)?;
    for (key, event) in oldest(step, &history, HISTORY_EVENTS_PER_STEP)? {
        if excess(&history) == 0 && !is_old(&event, now) {
            break;
        }
        history.events = history.events.checked_sub(1).ok_or_else(|| {
            StoreError::Inconsistent("more events were pruned than were counted".to_owned())
        })?;
        history.from = index_of(&key)?;
        if let Some(wall) = &wall {
            let before = wall.corrected_date(history.forgotten, history.time);
            history.forgotten = wall.corrected_date(event.at, event.time).max(before);
        }
        history.time = event.time;
        step.delete(Column::Blobs, key);
    }
    step.put(Column::System, Bytes::from_static(keys::HISTORY), &history);
    Ok(Reply::Progress {
        more: is_due(step, now)?,
    })
}

/// Returns the log index in an event's key.
pub fn index_of(key: &[u8]) -> Result<u64, StoreError> {
    let index = key.get(1..9).and_then(|index| index.try_into().ok());
    let inconsistent = || StoreError::Inconsistent("an event's key is too short".to_owned());
    index.map(u64::from_be_bytes).ok_or_else(inconsistent)
}

/// Reverts `event`, which must be the newest change to `copies`.
pub fn undo(copies: &mut Vec<CopyRow>, event: &EventRow) {
    for change in event.changes.iter().rev() {
        match change {
            PlacementChange::Came { vendor, lease, .. } => {
                // If it replaced another shard under the same lease, that one was just restored after it.
                let is_new =
                    |copy: &CopyRow| copy.vendor == *vendor && copy.lease == *lease && !copy.is_superseded();
                if let Some(at) = copies.iter().position(is_new) {
                    copies.remove(at);
                }
            }
            PlacementChange::Turned {
                vendor, lease, was, ..
            } => {
                let mut copies = copies.iter_mut().filter(|copy| !copy.is_superseded());
                if let Some(copy) = copies.find(|copy| copy.vendor == *vendor && copy.lease == *lease) {
                    copy.state = *was;
                }
            }
            PlacementChange::Gone(copy) => copies.push(copy.clone()),
            PlacementChange::Recoded(before) => copies.clone_from(&before.copies),
            PlacementChange::Counts { .. } => {}
        }
    }
}

/// Returns the events of `history` that happened after `time`, newest first. They may include an event with
/// an earlier date, if the leader's clock was behind.
fn events_after(history: &HistoryPage, time: WallTime) -> &[EventRow] {
    let first = history.events.iter().rposition(|event| event.at > time);
    first.map_or(&[], |first| &history.events[..=first])
}

/// Returns the copies of a chunk at `time`, given its history back to then. Use [`state_at`] for their
/// effective states.
#[must_use]
pub fn copies_at(history: &HistoryPage, time: WallTime) -> Vec<CopyRow> {
    let mut copies = history.copies.clone();
    for event in events_after(history, time) {
        undo(&mut copies, event);
    }
    copies
}

/// Returns the row that the first conversion after `time` replaced, if there was one. It has the chunk's id and
/// layout at `time`.
#[must_use]
pub fn layout_at(history: &HistoryPage, time: WallTime) -> Option<&ChunkRow> {
    let events = events_after(history, time).iter().rev();
    events
        .flat_map(|event| &event.changes)
        .find_map(|change| match change {
            PlacementChange::Recoded(before) => Some(&**before),
            _ => None,
        })
}

/// Returns the effective state at `time` of a copy in `state`, given its vendor's history back to then.
#[must_use]
pub fn state_at(state: CopyState, vendor: &HistoryPage, time: WallTime) -> CopyState {
    match own_state(state) {
        CopyState::Good => {
            let changes = events_after(vendor, time)
                .iter()
                .rev()
                .flat_map(|event| &event.changes);
            let mut before = changes.filter_map(|change| match change {
                PlacementChange::Counts { was, .. } => Some(*was),
                _ => None,
            });
            before.next().unwrap_or(vendor.counts_as)
        }
        other => other,
    }
}

/// Returns the current effective state of a vendor's good copies.
pub fn effective_state(rows: &dyn Read, vendor: VendorId) -> Result<CopyState, StoreError> {
    let plan = query::vendor_plan(rows, vendor)?;
    Ok(query::vendor(rows, vendor)?.map_or(CopyState::Offline, |row| plan.copy_state(&row)))
}
