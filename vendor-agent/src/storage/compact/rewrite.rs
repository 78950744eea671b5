//! Copies the needed records of a segment to the end of its device, in turns of the device's time share.
//!
//! Live pieces go through the device writer. A tombstone is rewritten as long as another segment with a record that
//! it deletes may still exist.

use super::Compactor;
use crate::error::{AgentError, DeviceError};
use crate::storage::device::record::{ClosedState, HEADER_BYTES, PieceHeader, RecordBody, Tombstone};
use crate::storage::device::scan::{ScannedBody, ScannedRecord};
use crate::storage::device::time_share::{Priority, TURN_BYTES};
use crate::storage::device::{Location, Wait};
use crate::storage::local_fat::IndexUpdate;
use crate::storage::writer::{MovedPiece, WriteJob};
use bytes::Bytes;
use futures::future::try_join_all;
use tokio::sync::oneshot;
use ullage_model::ids::{CopyId, DeviceId};

/// The part of a segment that one turn handles. It is both read and written.
const STEP_BYTES: u64 = TURN_BYTES / 2;
/// The number of control records that are queued together, so that they share syncs.
const CONTROL_RECORDS_PER_STEP: usize = 256;

impl Compactor {
    pub(super) async fn rewrite(
        &self,
        records: Vec<ScannedRecord>,
        priority: Priority,
    ) -> Result<(), AgentError> {
        let mut live = Vec::new();
        let mut control = Vec::new();
        for record in records {
            match &record.body {
                ScannedBody::Piece(header)
                    if self.fat.is_live(self.device.id(), record.location, header)? =>
                {
                    live.push((record.location, *header));
                }
                // A restart or a full queue may have prevented this. It needs no free space, unlike the rest.
                ScannedBody::Piece(_) if self.was_short_of_space() => {
                    self.device.release(&[record.location])?;
                }
                ScannedBody::Piece(_) => {}
                _ => control.push(record),
            }
        }
        let step_of = |location: Location| u64::from(location.offset) / STEP_BYTES;
        for step in live.chunk_by(|a, b| step_of(a.0) == step_of(b.0)) {
            let turn = self.turn(priority).await?;
            self.submit_move(self.read_pieces(step)?).await?;
            drop(turn);
            self.release_dead()?;
            if priority == Priority::Routine {
                let bytes = step.iter().map(|(location, _)| u64::from(location.bytes)).sum();
                self.pause(self.time_for(bytes)).await;
            }
        }
        for step in control.chunks(CONTROL_RECORDS_PER_STEP) {
            let _turn = self.turn(priority).await?;
            let rewrites: Vec<_> = step
                .iter()
                .map(|record| self.rewrite_control(record.clone()))
                .collect();
            try_join_all(rewrites).await?;
        }
        Ok(())
    }

    /// Reads neighbouring `pieces` with one call, so that the requests of clients do not cause seeks between them.
    fn read_pieces(&self, pieces: &[(Location, PieceHeader)]) -> Result<Vec<MovedPiece>, DeviceError> {
        let (Some((first, _)), Some((last, _))) = (pieces.first(), pieces.last()) else {
            return Ok(Vec::new());
        };
        let read = |offset: u32, bytes: u32| {
            self.device
                .read(first.segment, u64::from(offset), bytes as usize, Wait::ForMedium)
        };
        let span = read(first.offset, last.offset - first.offset + last.bytes);
        let piece = |&(from, header): &(Location, PieceHeader)| {
            let record: Bytes = match &span {
                Ok(span) => span.slice((from.offset - first.offset) as usize..),
                // The bad sector may be in a dead record.
                Err(_) => read(from.offset, from.bytes)?,
            };
            let payload = record.slice(HEADER_BYTES..from.bytes as usize);
            Ok(MovedPiece {
                header,
                from,
                payload,
            })
        };
        pieces.iter().map(piece).collect()
    }

    async fn rewrite_control(&self, record: ScannedRecord) -> Result<(), AgentError> {
        match record.body {
            ScannedBody::Piece(_) => Ok(()),
            ScannedBody::Deleted(items) => self.rewrite_tombstones(record.location, items).await,
            ScannedBody::Kept(copies) => self.rewrite_keep_marks(copies).await,
            ScannedBody::Closed(state) => self.rewrite_closed_leases(record.location, state).await,
        }
    }

    async fn rewrite_tombstones(&self, location: Location, items: Vec<Tombstone>) -> Result<(), AgentError> {
        let own = |device: DeviceId, segment: u64| device == self.device.id() && segment == location.segment;
        // The files of a degraded index still list the deleted pieces. After a restart only these tombstones
        // remove them.
        let keep_all = self.fat.is_degraded();
        let (needed, done): (Vec<Tombstone>, Vec<Tombstone>) = items.into_iter().partition(|item| {
            keep_all
                || item
                    .killed
                    .iter()
                    .any(|&(device, segment)| !own(device, segment) && self.links.may_exist(device, segment))
        });
        if !needed.is_empty() {
            let update = IndexUpdate::MovedTombstones(needed.clone(), location);
            self.control(RecordBody::Deleted(needed), update).await?;
        }
        let copies: Vec<CopyId> = done.iter().map(|item| item.copy).collect();
        self.fat.drop_tombstones(self.device.id(), location, &copies)
    }

    async fn rewrite_keep_marks(&self, copies: Vec<CopyId>) -> Result<(), AgentError> {
        let mut needed = Vec::new();
        for copy in copies {
            let entry = self.fat.lookup(copy, Wait::ForMedium)?;
            if entry.is_some_and(|entry| !entry.pieces.is_empty() && entry.kept.contains(&self.device.id())) {
                needed.push(copy);
            }
        }
        if needed.is_empty() {
            return Ok(());
        }
        self.control(RecordBody::Kept(needed.clone()), IndexUpdate::Kept(needed))
            .await
    }

    async fn rewrite_closed_leases(&self, location: Location, state: ClosedState) -> Result<(), AgentError> {
        let newest = self.fat.closed_row(self.device.id())?;
        if newest.is_some_and(|row| (row.segment, row.offset) == (location.segment, location.offset)) {
            self.control(RecordBody::Closed(state.clone()), IndexUpdate::Closed(state))
                .await?;
        }
        Ok(())
    }

    async fn control(&self, body: RecordBody, update: IndexUpdate) -> Result<(), AgentError> {
        let (done, completion) = oneshot::channel();
        self.writer.submit(WriteJob::Control { body, update, done });
        self.wait(completion).await
    }

    /// Waits until all previously submitted jobs are durable and in the index, or have failed.
    pub(super) async fn wait_for_writer(&self) -> Result<(), AgentError> {
        self.submit_move(Vec::new()).await
    }

    async fn submit_move(&self, pieces: Vec<MovedPiece>) -> Result<(), AgentError> {
        let (done, completion) = oneshot::channel();
        self.writer.submit(WriteJob::Move { pieces, done });
        self.wait(completion).await
    }

    async fn wait(&self, completion: oneshot::Receiver<Result<(), DeviceError>>) -> Result<(), AgentError> {
        match completion.await {
            Ok(result) => Ok(result?),
            Err(_) => Err(DeviceError::Gone {
                device: self.device.id(),
                reason: "its writer has stopped".to_owned(),
            }
            .into()),
        }
    }
}
