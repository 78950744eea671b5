//! Applies records to the index. The same rules are used for newly written records and for records replayed
//! at startup.

use super::rows::{
    ClosedRow, PieceRow, PositionRow, SegmentRow, TombstoneRow, copy_prefix, device_key, kept_key, lease_key,
    piece_key, segment_key, tombstone_key,
};
use super::store::{Batch, Walk};
use super::{CopyEntry, LocalFat, add_row, empty};
use crate::error::AgentError;
use crate::storage::device::record::{ClosedState, PieceHeader, Tombstone, record_span};
use crate::storage::device::scan::{ScannedBody, ScannedRecord};
use crate::storage::device::{Location, Position, Wait};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::codec::{decode, encode};
use ullage_model::ids::{CopyId, DeviceId, LeaseId};

/// The effect of a durable record on the index.
#[derive(Clone, Debug)]
pub enum IndexUpdate {
    /// A piece of a copy that was not stored here before.
    NewPiece(PieceHeader),
    /// A piece found by a replay. It may be already indexed, moved, or dead.
    ReplayedPiece(PieceHeader),
    /// A replayed piece with a bad sector, which must not replace another record of the same piece.
    UnreadablePiece(PieceHeader),
    /// A piece that compaction rewrote, with its previous location.
    MovedPiece(PieceHeader, Location),
    /// Tombstones for deleted copies.
    Deleted(Vec<Tombstone>),
    /// Tombstones that compaction rewrote, with their previous location.
    MovedTombstones(Vec<Tombstone>, Location),
    Kept(Vec<CopyId>),
    Closed(ClosedState),
}

impl IndexUpdate {
    /// Returns the update for a record found by a replay.
    #[must_use]
    pub fn from_scan(record: ScannedRecord) -> Self {
        match record.body {
            ScannedBody::Piece(piece) if record.is_unreadable => Self::UnreadablePiece(piece),
            ScannedBody::Piece(piece) => Self::ReplayedPiece(piece),
            ScannedBody::Deleted(items) => Self::Deleted(items),
            ScannedBody::Kept(copies) => Self::Kept(copies),
            ScannedBody::Closed(state) => Self::Closed(state),
        }
    }
}

/// Returns the space that a record of this size uses in a segment, without the padding before it.
pub(super) fn padded_bytes(bytes: u32) -> u64 {
    record_span(0, u64::from(bytes)).1
}

/// A batch under construction. Its changes to the in-memory rows are published only when it is complete,
/// because its lookups may block on disk I/O and must not block other callers.
struct BatchBuilder<'a> {
    fat: &'a LocalFat,
    batch: Batch,
    segments: BTreeMap<(DeviceId, u64), SegmentRow>,
    unevaluated: BTreeSet<LeaseId>,
    dead: Vec<(DeviceId, Location)>,
}

impl LocalFat {
    /// Adds durable records of `device`, all before `end`, to the index in one batch. Returns the locations
    /// of the piece records that are now dead, so that their devices can free the space.
    ///
    /// # Errors
    /// Fails if the index fails. The records are then durable but not indexed, and the device must not be
    /// written to until a restart has replayed it.
    pub fn apply(
        &self,
        device: DeviceId,
        records: &[(Location, IndexUpdate)],
        end: Position,
    ) -> Result<Vec<(DeviceId, Location)>, AgentError> {
        let _guard = self.write_lock.lock();
        let mut changes = BatchBuilder {
            fat: self,
            batch: Batch::default(),
            segments: BTreeMap::new(),
            unevaluated: BTreeSet::new(),
            dead: Vec::new(),
        };
        for (location, update) in records {
            changes.apply(device, *location, update)?;
        }
        let BatchBuilder {
            mut batch,
            dead,
            segments,
            unevaluated,
            ..
        } = changes;
        for (key, row) in &segments {
            batch.put(segment_key(key.0, key.1), encode(row));
        }
        batch.put(device_key(b'm', device), encode(&PositionRow::from(end)));
        // Hold the lock until the batch is written, so that a reader of these rows also finds the pieces that
        // they count.
        let mut published = self.segments.lock();
        self.rows.write(batch)?;
        for ((device, segment), row) in segments {
            published.entry(device).or_default().insert(segment, row);
        }
        drop(published);
        // Update the counts after the rows, so that a reader of a count finds all the pieces that it covers.
        let mut arrivals = self.unevaluated.lock();
        for lease in unevaluated {
            *arrivals.entry(lease).or_default() += 1;
        }
        Ok(dead)
    }

    /// Removes tombstones that are not needed any more from the index, because their record at `location` is
    /// about to be removed.
    pub fn drop_tombstones(
        &self,
        device: DeviceId,
        location: Location,
        copies: &[CopyId],
    ) -> Result<(), AgentError> {
        let _guard = self.write_lock.lock();
        let mut batch = Batch::default();
        for &copy in copies {
            let key = tombstone_key(copy, device);
            let row = self
                .rows
                .get(&key)?
                .and_then(|row| decode::<TombstoneRow>(&row).ok());
            if row.is_some_and(|row| (row.segment, row.offset) == (location.segment, location.offset)) {
                batch.delete(key);
            }
        }
        self.rows.write(batch)
    }
}

impl BatchBuilder<'_> {
    fn apply(
        &mut self,
        device: DeviceId,
        location: Location,
        update: &IndexUpdate,
    ) -> Result<(), AgentError> {
        match update {
            IndexUpdate::NewPiece(piece) => {
                self.put_piece(piece, PieceRow::new(device, location, piece));
                self.mark_unevaluated(piece.copy.lease);
            }
            IndexUpdate::ReplayedPiece(piece) => self.replay_piece(device, location, piece, true)?,
            IndexUpdate::UnreadablePiece(piece) => self.replay_piece(device, location, piece, false)?,
            IndexUpdate::MovedPiece(piece, from) => {
                let mut row = PieceRow::new(device, location, piece);
                let old = self.entry(piece.copy)?;
                if let Some(old) = piece_of(&old, piece.first_frame) {
                    row.stale.clone_from(&old.stale);
                }
                add_stale(&mut row.stale, (device, from.segment));
                self.segment(device, from.segment, |stats| {
                    stats.live = stats.live.saturating_sub(padded_bytes(from.bytes))
                });
                self.put_piece(piece, row);
            }
            IndexUpdate::Deleted(items) => {
                for item in items {
                    self.apply_tombstone(device, location, item, None)?;
                }
                self.control(device, location);
            }
            IndexUpdate::MovedTombstones(items, from) => {
                for item in items {
                    self.apply_tombstone(device, location, item, Some(*from))?;
                }
                self.control(device, location);
            }
            IndexUpdate::Kept(copies) => {
                for copy in copies {
                    if self.entry(*copy)?.is_some_and(|entry| !entry.pieces.is_empty()) {
                        self.batch.put(kept_key(*copy, device), []);
                    }
                }
                self.control(device, location);
            }
            IndexUpdate::Closed(state) => {
                let row = ClosedRow {
                    segment: location.segment,
                    offset: location.offset,
                    state: state.clone(),
                };
                self.batch.put(device_key(b'x', device), encode(&row));
                self.control(device, location);
            }
        }
        Ok(())
    }

    /// Returns the entry for `copy` after all earlier records, including those in this batch.
    fn entry(&self, copy: CopyId) -> Result<Option<CopyEntry>, AgentError> {
        let prefix = copy_prefix(copy);
        let mut changed = self.batch.with_prefix(&prefix).peekable();
        if changed.peek().is_none() {
            return Ok(self.fat.lookup(copy, Wait::ForMedium)?);
        }
        let mut rows = BTreeMap::new();
        let written = Walk::Copy(Wait::ForMedium);
        self.fat.rows.walk(&prefix, written, |key, row| {
            rows.insert(key.to_vec(), row.to_vec());
            Ok(true)
        })?;
        for (key, row) in changed {
            match row {
                Some(row) => rows.insert(key.clone(), row.clone()),
                None => rows.remove(key),
            };
        }
        let mut entry = None;
        for (key, row) in &rows {
            add_row(entry.get_or_insert_with(|| empty(copy)), key, row)?;
        }
        Ok(entry)
    }

    fn replay_piece(
        &mut self,
        device: DeviceId,
        location: Location,
        piece: &PieceHeader,
        is_readable: bool,
    ) -> Result<(), AgentError> {
        let entry = self.entry(piece.copy)?;
        let here = (device, location.segment);
        let killed = entry
            .iter()
            .flat_map(|entry| &entry.tombstones)
            .any(|(_, tombstone)| tombstone.killed.contains(&here));
        if killed {
            // Create the segment's row, so that the segment is removed when it contains nothing else.
            self.segment(device, location.segment, |_| {});
            return Ok(());
        }
        let mut row = PieceRow::new(device, location, piece);
        if let Some(known) = piece_of(&entry, piece.first_frame) {
            if known.device == device && known.location() == location {
                return Ok(());
            }
            // An interrupted compaction leaves two records, and the one in the newer segment is kept. A write
            // that failed on one device and was retried on another may also leave two.
            let newer = is_readable && known.device == device && known.segment < location.segment;
            if newer {
                row.stale.clone_from(&known.stale);
                add_stale(&mut row.stale, (known.device, known.segment));
                let (old, bytes) = ((known.device, known.segment), known.bytes);
                self.segment(old.0, old.1, |stats| {
                    stats.live = stats.live.saturating_sub(padded_bytes(bytes))
                });
            } else {
                let mut kept = known.clone();
                add_stale(&mut kept.stale, here);
                self.batch
                    .put(piece_key(piece.copy, piece.first_frame), encode(&kept));
                self.segment(device, location.segment, |_| {});
                return Ok(());
            }
        }
        self.put_piece(piece, row);
        self.mark_unevaluated(piece.copy.lease);
        Ok(())
    }

    fn apply_tombstone(
        &mut self,
        device: DeviceId,
        location: Location,
        item: &Tombstone,
        moved_from: Option<Location>,
    ) -> Result<(), AgentError> {
        let entry = self.entry(item.copy)?;
        let mut left = 0;
        for (first_frame, piece) in entry.iter().flat_map(|entry| &entry.pieces) {
            if !item.killed.contains(&(piece.device, piece.segment)) {
                left += 1;
                continue;
            }
            self.batch.delete(piece_key(item.copy, *first_frame));
            let bytes = padded_bytes(piece.bytes);
            self.segment(piece.device, piece.segment, |stats| {
                stats.live = stats.live.saturating_sub(bytes)
            });
            self.dead.push((piece.device, piece.location()));
        }
        if left == 0 {
            for kept in entry.iter().flat_map(|entry| &entry.kept) {
                self.batch.delete(kept_key(item.copy, *kept));
            }
        }
        let mut row = TombstoneRow::new(location, item);
        let known = entry
            .iter()
            .flat_map(|entry| &entry.tombstones)
            .find(|(stored_on, _)| *stored_on == device);
        if let Some((_, known)) = known {
            known
                .killed
                .iter()
                .for_each(|segment| add_stale(&mut row.killed, *segment));
            // If a newer tombstone was written in the meantime, the row keeps pointing to it, because it will
            // outlive the moved one.
            if moved_from.is_some_and(|from| (known.segment, known.offset) != (from.segment, from.offset)) {
                (row.segment, row.offset) = (known.segment, known.offset);
            }
        }
        self.batch.put(tombstone_key(item.copy, device), encode(&row));
        Ok(())
    }

    fn put_piece(&mut self, piece: &PieceHeader, row: PieceRow) {
        let bytes = padded_bytes(row.bytes);
        self.segment(row.device, row.segment, |stats| stats.live += bytes);
        self.batch
            .put(piece_key(piece.copy, piece.first_frame), encode(&row));
    }

    fn control(&mut self, device: DeviceId, location: Location) {
        self.segment(device, location.segment, |stats| {
            stats.control += padded_bytes(location.bytes)
        });
    }

    fn segment(&mut self, device: DeviceId, segment: u64, change: impl FnOnce(&mut SegmentRow)) {
        let key = (device, segment);
        let fat = self.fat;
        let known = || fat.segment_row(device, segment).unwrap_or_default();
        change(self.segments.entry(key).or_insert_with(known));
    }

    fn mark_unevaluated(&mut self, lease: LeaseId) {
        if self.unevaluated.insert(lease) && !self.fat.is_unevaluated(lease) {
            self.batch.put(lease_key(lease), []);
        }
    }
}

fn piece_of(entry: &Option<CopyEntry>, first_frame: u32) -> Option<&PieceRow> {
    entry
        .iter()
        .flat_map(|entry| &entry.pieces)
        .find(|(first, _)| *first == first_frame)
        .map(|(_, row)| row)
}

fn add_stale(stale: &mut Vec<(DeviceId, u64)>, segment: (DeviceId, u64)) {
    if !stale.contains(&segment) {
        stale.push(segment);
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Batch, CopyId, DeviceId, IndexUpdate, LeaseId, LocalFat, Location, PieceHeader, Position, Tombstone,
        kept_key,
    };
    use super::{ScannedBody, ScannedRecord};
    use crate::storage::local_fat::{IndexBackend, MemoryIndex};
    use std::path::Path;
    use ullage_model::ids::{ChunkId, Digest, SessionId};

    const DEVICE: DeviceId = DeviceId(0);
    const LEASE: LeaseId = LeaseId(7);

    fn copy(counter: u32) -> CopyId {
        let chunk = ChunkId {
            lease: LEASE,
            counter,
        };
        CopyId { chunk, lease: LEASE }
    }

    fn piece(counter: u32) -> IndexUpdate {
        IndexUpdate::ReplayedPiece(PieceHeader {
            copy: copy(counter),
            piece: 0,
            pieces: 1,
            first_frame: 0,
            frames: 1,
            plaintext_bytes: 100,
            digest: Digest::of(b"chunk"),
            session: SessionId(1),
        })
    }

    fn tombstone(counter: u32) -> IndexUpdate {
        let killed = vec![(DEVICE, 1)];
        let copy = copy(counter);
        IndexUpdate::Deleted(vec![Tombstone { copy, killed }])
    }

    fn at(offset: u32) -> Location {
        Location {
            segment: 1,
            offset,
            bytes: 500,
        }
    }

    fn end() -> Position {
        Position {
            segment: 1,
            offset: 100_000,
        }
    }

    fn open() -> LocalFat {
        let backend = IndexBackend::InMemory(MemoryIndex::default());
        LocalFat::open(Path::new(""), &backend, 0).unwrap()
    }

    #[test]
    fn batched_and_individual_records_give_same_index() {
        let kept = || IndexUpdate::Kept(vec![copy(1)]);
        let control = [
            vec![kept(), tombstone(1)],
            vec![tombstone(1), kept()],
            vec![tombstone(1), tombstone(1)],
            vec![kept(), tombstone(1), kept(), tombstone(2)],
        ];
        for records in control {
            let records: Vec<(Location, IndexUpdate)> =
                (2..).map(|place| at(place * 1000)).zip(records).collect();
            let fats = [open(), open()];
            for fat in &fats {
                let pieces = [(at(0), piece(1)), (at(1000), piece(2))];
                fat.apply(DEVICE, &pieces, end()).unwrap();
            }
            fats[0].apply(DEVICE, &records, end()).unwrap();
            for record in &records {
                fats[1]
                    .apply(DEVICE, std::slice::from_ref(record), end())
                    .unwrap();
            }
            let rows = |fat: &LocalFat| (fat.list(None, 10).unwrap(), fat.segment_rows(DEVICE));
            assert_eq!(rows(&fats[0]), rows(&fats[1]), "{records:?}");
        }
    }

    #[test]
    fn unreadable_record_of_an_interrupted_compaction_does_not_replace_the_original() {
        let IndexUpdate::ReplayedPiece(header) = piece(1) else {
            unreachable!()
        };
        for (is_unreadable, segment) in [(true, 1), (false, 2)] {
            let fat = open();
            fat.apply(DEVICE, &[(at(0), piece(1))], end()).unwrap();
            let moved = ScannedRecord {
                is_unreadable,
                ..ScannedRecord::after(2, 0, 500, ScannedBody::Piece(header)).unwrap()
            };
            let end = moved.end;
            fat.apply(DEVICE, &[(moved.location, IndexUpdate::from_scan(moved))], end)
                .unwrap();
            assert_eq!(fat.list(None, 1).unwrap()[0].pieces[0].1.segment, segment);
        }
    }

    #[test]
    fn keep_mark_without_pieces_is_not_listed() {
        let fat = open();
        fat.apply(DEVICE, &[(at(0), piece(2))], end()).unwrap();
        let mut batch = Batch::default();
        for counter in [0, 1, 3] {
            batch.put(kept_key(copy(counter), DEVICE), []);
        }
        fat.rows.write(batch).unwrap();
        let ids = |after, limit| -> Vec<CopyId> {
            let listed = fat.list(after, limit).unwrap();
            listed.iter().map(|entry| entry.copy).collect()
        };
        assert_eq!(ids(None, 1), [copy(2)]);
        assert_eq!(ids(None, 9), [copy(2)]);
        assert_eq!(ids(Some(copy(2)), 1), []);
    }

    #[test]
    fn lease_stays_unevaluated_if_copies_arrive_after_listing() {
        let fat = open();
        fat.apply(DEVICE, &[(at(0), piece(2))], end()).unwrap();
        let before = fat.arrivals(LEASE);
        // Simulate a returning device with a copy whose id sorts before the listed ones.
        fat.apply(DEVICE, &[(at(1000), piece(1))], end()).unwrap();
        assert!(!fat.mark_evaluated(LEASE, before).unwrap());
        assert!(fat.is_unevaluated(LEASE));
        assert!(fat.mark_evaluated(LEASE, fat.arrivals(LEASE)).unwrap());
        assert!(!fat.is_unevaluated(LEASE));
    }
}
