//! Writes the pieces of a copy, to different devices if there are enough. A piece that fails is retried on
//! another device. When the last piece is durable and in the local FAT, the receipt is passed to the signer.

use super::AdmittedChunk;
use super::rechunk::Piece;
use crate::error::DeviceError;
use crate::storage::device::Location;
use crate::storage::signer::{CopyWriteOutcome, PendingReceipt, PieceFailure, Signer};
use crate::storage::writer::WriteJob;
use crate::storage::{Storage, delete};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;
use ullage_model::ids::{DeviceId, Digest, SessionId};
use ullage_model::units;
use ullage_protocol::chunk::{ChunkRejection, PieceReceipt, Receipt, SignedReceipts};

/// The write of one copy's pieces to their devices.
struct CopyWrite {
    signer: Arc<Signer>,
    session: SessionId,
    state: Mutex<State>,
}

struct State {
    receipt: Receipt,
    /// The number of piece writes that have not completed.
    waiting: usize,
    failures: Vec<PieceFailure>,
    done: Option<oneshot::Sender<CopyWriteOutcome>>,
}

impl CopyWrite {
    fn complete_piece(&self, piece: usize, device: DeviceId, result: Result<Location, DeviceError>) {
        let mut state = self.state.lock();
        match result {
            Ok(_) => {
                if let Some(receipt) = state.receipt.pieces.get_mut(piece) {
                    receipt.device = device;
                }
            }
            Err(error) => state.failures.push(PieceFailure { piece, device, error }),
        }
        state.waiting -= 1;
        if state.waiting > 0 {
            return;
        }
        let Some(done) = state.done.take() else { return };
        if state.failures.is_empty() {
            self.signer.push(PendingReceipt {
                session: self.session,
                receipt: state.receipt.clone(),
                done,
            });
        } else {
            // The upload's task may have been dropped at shutdown.
            let _ = done.send(CopyWriteOutcome::Failed(std::mem::take(&mut state.failures)));
        }
    }
}

/// Writes all pieces and returns the signed receipts that include the copy.
pub(super) async fn write(
    storage: &Arc<Storage>,
    admitted: &AdmittedChunk,
    digest: Digest,
    pieces: Vec<Piece>,
) -> Result<SignedReceipts, ChunkRejection> {
    let mut receipt = Receipt {
        copy: admitted.copy,
        digest,
        plaintext_bytes: admitted.header.plaintext_bytes,
        pieces: pieces
            .iter()
            .map(|piece| PieceReceipt {
                device: DeviceId::default(),
                first_frame: piece.header.first_frame,
                frames: piece.header.frames,
            })
            .collect(),
    };
    let mut todo: Vec<usize> = (0..pieces.len()).collect();
    let mut failed: Vec<PieceFailure> = Vec::new();
    loop {
        let placed = choose_devices(storage, &admitted.device_class, &pieces, &todo, &receipt, &failed);
        let Ok(placed) = placed else {
            abandon(storage, admitted, todo.len() < pieces.len()).await;
            return Err(refusal(&pieces, failed));
        };
        let (done, written) = oneshot::channel();
        let state = State {
            receipt: receipt.clone(),
            waiting: placed.len(),
            failures: Vec::new(),
            done: Some(done),
        };
        let copy_write = Arc::new(CopyWrite {
            signer: Arc::clone(&storage.signer),
            session: admitted.header.owner,
            state: Mutex::new(state),
        });
        for (piece, device) in placed {
            submit(storage, &copy_write, &pieces[piece], piece, device);
        }
        match written.await {
            Ok(CopyWriteOutcome::Signed(receipts)) => return Ok(receipts),
            Ok(CopyWriteOutcome::Failed(failures)) => {
                recheck_devices(storage, &failures).await?;
                receipt = copy_write.state.lock().receipt.clone();
                todo = failures.iter().map(|failure| failure.piece).collect();
                failed.extend(failures);
            }
            // The pieces may be durable, so the sender must not assume that their space is free.
            Err(_) => {
                return Err(ChunkRejection::Devices(
                    "the agent stopped before it could sign a receipt for the copy".to_owned(),
                ));
            }
        }
    }
}

/// Rechecks the devices that failed. This may block on their file systems.
async fn recheck_devices(storage: &Arc<Storage>, failures: &[PieceFailure]) -> Result<(), ChunkRejection> {
    let failed: Vec<DeviceId> = failures.iter().map(|failure| failure.device).collect();
    let checked = storage.blocking(move |storage| {
        for device in failed {
            storage.devices.poll_device(device);
        }
    });
    checked
        .await
        .map_err(|error| ChunkRejection::Devices(error.to_string()))
}

fn submit(storage: &Storage, copy_write: &Arc<CopyWrite>, piece: &Piece, index: usize, device: DeviceId) {
    let write_state = Arc::clone(copy_write);
    storage.devices.debit(device, piece_space(piece));
    match storage.devices.get(device) {
        Ok(opened) => opened.writer.submit(WriteJob::Put {
            header: piece.header,
            payload: piece.payload.clone(),
            done: Box::new(move |result| write_state.complete_piece(index, device, result)),
        }),
        Err(error) => write_state.complete_piece(index, device, Err(error)),
    }
}

/// Chooses a device for each piece to be written. A device that failed for this copy is not tried again, and
/// devices that have none of its pieces yet are preferred.
fn choose_devices(
    storage: &Storage,
    device_class: &str,
    pieces: &[Piece],
    todo: &[usize],
    receipt: &Receipt,
    failed: &[PieceFailure],
) -> Result<Vec<(usize, DeviceId)>, ()> {
    let excluded: Vec<DeviceId> = failed.iter().map(|failure| failure.device).collect();
    let largest = todo
        .iter()
        .map(|piece| piece_space(&pieces[*piece]))
        .max()
        .unwrap_or(0);
    let usable = storage.devices.choose(device_class, largest, &excluded);
    let taken: Vec<DeviceId> = (0..pieces.len())
        .filter(|piece| !todo.contains(piece))
        .map(|piece| receipt.pieces[piece].device)
        .collect();
    let (fresh, used): (Vec<DeviceId>, Vec<DeviceId>) =
        usable.into_iter().partition(|device| !taken.contains(device));
    let order: Vec<DeviceId> = fresh.into_iter().chain(used).collect();
    if order.is_empty() {
        return Err(());
    }
    Ok(todo
        .iter()
        .enumerate()
        .map(|(turn, piece)| (*piece, order[turn % order.len()]))
        .collect())
}

fn piece_space(piece: &Piece) -> u64 {
    let plaintext = u64::from(piece.header.frames) * ullage_model::limits::FRAME_BYTES;
    units::disk_space(plaintext.min(piece.header.plaintext_bytes), 1)
}

fn refusal(pieces: &[Piece], failed: Vec<PieceFailure>) -> ChunkRejection {
    let other_failure = failed
        .iter()
        .find(|failure| !matches!(failure.error, DeviceError::Full { .. }));
    match other_failure {
        Some(failure) => ChunkRejection::Devices(failure.error.to_string()),
        None => ChunkRejection::Full {
            needed: pieces.iter().map(piece_space).sum(),
        },
    }
}

/// Deletes the pieces already written for a copy that could not be stored. Any that cannot be deleted now are
/// evaluated when the lease closes.
async fn abandon(storage: &Arc<Storage>, admitted: &AdmittedChunk, any: bool) {
    if any && let Err(error) = delete::delete_copies(storage, vec![admitted.copy]).await {
        tracing::warn!(copy = %admitted.copy, %error, "cannot delete the pieces of a failed write; they will be cleaned up when the lease closes");
    }
}
