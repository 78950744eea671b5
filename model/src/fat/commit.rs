//! Commits chunks to the final FAT, which turns leased space into space used by copies. This is where the FAT
//! and the namespace meet on the write path. Every PUT runs this code, so it reads each row only once and
//! never scans.

use crate::fat::chunks;
use crate::fat::rows::{
    ChunkLocation, ChunkNote, ChunkRow, ClassRow, CopyRow, CopyState, LeaseVendorRow, Selection, StoredChunk,
    VendorRow,
};
use crate::fat::space::{Holder, SpaceBatch};
use crate::fat::{allocate, class, keys, placement, query, vendor};
use crate::ids::{LeaseId, SessionId, VendorId};
use crate::levels::REPAIR_LEVEL;
use crate::limits::CHUNKS_PER_SLICE;
use crate::rejection::{ChunkReason, Rejection, Violation};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read};

/// Commits `chunks` to a blob, starting at `first`, under `class` (its name and settings version). Checks the
/// placement and lease of every copy, moves the copy's space from leased to used, and writes the chunk rows
/// together with their `notes`.
///
/// # Errors
/// Rejected if the class has changed, the numbers of notes and chunks differ, a chunk or its placement
/// violates the class, or a lease is closed or has too little space left.
pub fn commit_chunks(
    step: &mut Step<'_>,
    session: SessionId,
    class: &(String, u64),
    first: ChunkLocation,
    chunks: &[ChunkRow],
    notes: &[ChunkNote],
) -> Result<(), TransitionError> {
    let class = class::current(step, class)?;
    let end_index = u32::try_from(chunks.len())
        .ok()
        .and_then(|chunks| first.index.checked_add(chunks));
    if chunks.len() > CHUNKS_PER_SLICE || end_index.is_none() {
        return Err(ChunkReason::TooManyToCommit.into());
    }
    if !notes.is_empty() && notes.len() != chunks.len() {
        let (notes, chunks) = (notes.len(), chunks.len());
        return Err(ChunkReason::NoteCount { notes, chunks }.into());
    }
    let mut notes = notes.iter();
    let mut batch = ChunkCommit::default();
    let blob = first.blob;
    for (chunk, index) in chunks.iter().zip(first.index..) {
        placement::check_layout(&class, step.level, chunk)?;
        let rule = class.rule_for(chunk.shape());
        placement::check_chunk(&rule, placement::write_quorum(&rule, step.level), chunk)?;
        batch.check_vendors(step, &rule, chunk)?;
        for copy in &chunk.copies {
            let place = ChunkLocation { blob, index };
            batch.commit_copy(step, (session, &class), chunk, copy, place)?;
        }
        let mut stored = batch.stored_chunk(step, &class, chunk);
        if let Some(note) = notes.next() {
            note.selection.check()?;
            stored.selections.push(Selection {
                moved_to: None,
                ..note.selection.clone()
            });
        }
        chunks::write(step, ChunkLocation { blob, index }, stored)?;
    }
    batch.write(step);
    Ok(())
}

/// The leases and vendors that the copies of one command share. There are only a few, so a linear search of a
/// vector is faster than a map.
#[derive(Default)]
pub(crate) struct ChunkCommit {
    open: Vec<LeaseId>,
    leased: Vec<(LeaseId, VendorId, LeaseVendorRow)>,
    pub(crate) space_rows: SpaceBatch,
    /// Each vendor with the effective state of a copy stored on it.
    vendors: Vec<(VendorRow, CopyState)>,
}

impl ChunkCommit {
    /// Builds the row of a new chunk. Its vendors must already have been checked.
    pub(crate) fn stored_chunk(&self, step: &Step<'_>, class: &ClassRow, chunk: &ChunkRow) -> StoredChunk {
        let mut stored_chunk = StoredChunk::from(chunk.clone());
        if step.level >= REPAIR_LEVEL {
            stored_chunk.class.clone_from(&class.name);
            for copy in &mut stored_chunk.row.copies {
                let known = self.vendors.iter().find(|(row, _)| row.vendor == copy.vendor);
                copy.state = known.map_or(CopyState::Good, |(_, state)| *state);
            }
        }
        stored_chunk
    }

    /// Moves a copy's space from leased to used, and adds the copy to the index.
    pub(crate) fn commit_copy(
        &mut self,
        step: &mut Step<'_>,
        (session, class): (SessionId, &ClassRow),
        chunk: &ChunkRow,
        commit_copy: &CopyRow,
        place: ChunkLocation,
    ) -> Result<(), TransitionError> {
        self.check_lease(step, session, class, commit_copy.lease)?;
        let asked = chunk.copy_space(commit_copy);
        let exceeded = Rejection::LeaseExceeded {
            lease: commit_copy.lease,
            vendor: commit_copy.vendor,
            requested: asked,
        };
        let Some(leased) = self.leased(step, commit_copy)? else {
            return Err(exceeded.into());
        };
        if leased.device_class != commit_copy.device_class {
            let (lease, device_class, vendor) =
                (commit_copy.lease, &commit_copy.device_class, commit_copy.vendor);
            return Err(placement::violation(
                class,
                Violation::LeaseDeviceClass {
                    lease,
                    device_class: device_class.to_owned(),
                    vendor,
                },
            )
            .into());
        }
        if leased.locked.saturating_sub(leased.settled) < asked {
            return Err(exceeded.into());
        }
        leased.settled += asked;
        let space_key = (commit_copy.vendor, commit_copy.device_class.as_str());
        self.space_rows
            .shift(step, space_key, asked, Holder::Leased, Holder::Used)?;
        let key = keys::copy(commit_copy.vendor, chunk.copy_id(commit_copy));
        if step.get(Column::Copies, &key)?.is_some() {
            return Err(ChunkReason::CopyExists {
                copy: chunk.copy_id(commit_copy),
            }
            .into());
        }
        step.put(Column::Copies, key, &place);
        Ok(())
    }

    fn check_lease(
        &mut self,
        step: &Step<'_>,
        session: SessionId,
        class: &ClassRow,
        lease: LeaseId,
    ) -> Result<(), TransitionError> {
        if self.open.contains(&lease) {
            return Ok(());
        }
        let row = allocate::open_lease(step, session, lease)?;
        if row.class != class.name {
            let made_for = &row.class;
            return Err(placement::violation(
                class,
                Violation::LeaseClass {
                    lease,
                    class: made_for.to_owned(),
                },
            )
            .into());
        }
        self.open.push(lease);
        Ok(())
    }

    fn leased(
        &mut self,
        step: &Step<'_>,
        copy: &CopyRow,
    ) -> Result<Option<&mut LeaseVendorRow>, TransitionError> {
        let same = |(lease, vendor, _): &(LeaseId, VendorId, LeaseVendorRow)| {
            *lease == copy.lease && *vendor == copy.vendor
        };
        let at = match self.leased.iter().position(same) {
            Some(at) => at,
            None => {
                let key = keys::lease_vendor(copy.lease, copy.vendor);
                let Some(row) = step.row(Column::Leases, &key)? else {
                    return Ok(None);
                };
                self.leased.push((copy.lease, copy.vendor, row));
                self.leased.len() - 1
            }
        };
        Ok(Some(&mut self.leased[at].2))
    }

    pub(crate) fn check_vendors(
        &mut self,
        step: &Step<'_>,
        class: &ClassRow,
        chunk: &ChunkRow,
    ) -> Result<(), TransitionError> {
        for copy in &chunk.copies {
            if !self.vendors.iter().any(|(row, _)| row.vendor == copy.vendor) {
                let row = vendor::require(step, copy.vendor)?;
                let state = match step.level >= REPAIR_LEVEL {
                    true => query::vendor_plan(step, copy.vendor)?.copy_state(&row),
                    false => CopyState::Good,
                };
                self.vendors.push((row, state));
            }
        }
        let here = |row: &&VendorRow| chunk.copies.iter().any(|copy| copy.vendor == row.vendor);
        let vendors = self.vendors.iter().map(|(row, _)| row).filter(here);
        placement::check_vendors(class, vendors.clone())?;
        placement::check_limits(class, &query::sites(step, vendors)?)?;
        Ok(())
    }

    /// Writes the shared lease and space rows.
    pub(crate) fn write(self, step: &mut Step<'_>) {
        for (lease, vendor, row) in &self.leased {
            step.put(Column::Leases, keys::lease_vendor(*lease, *vendor), row);
        }
        self.space_rows.write(step);
    }
}
