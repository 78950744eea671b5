//! Writes the pieces of a copy, to different devices if there are enough. A piece that fails is retried on
//! another device. When the last piece is durable and in the local FAT, the receipt is passed to the signer.

use super::rechunk::Piece;
use super::{AdmittedChunk, Sender};
use crate::error::DeviceError;
use crate::storage::device::Location;
use crate::storage::signer::{CopyWriteOutcome, PendingReceipt, PieceFailure, Signer};
use crate::storage::writer::{UploadChunk, WriteJob, reject};
use crate::storage::{Storage, delete};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;
use ullage_model::ids::{DeviceId, Digest, SessionId};
use ullage_model::units;
use ullage_protocol::chunk::{ChunkRejection, PieceReceipt, Receipt, SignedReceipts};

/// The write of one copy's pieces to their devices.
struct CopyWrite {
    signer: Arc<Signer>,
    session: SessionId,
    needs_signature: bool,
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
                needs_signature: self.needs_signature,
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
        let devices = choose_devices(storage, &admitted.device_class, &pieces, &todo, &receipt, &failed);
        if devices.is_empty() {
            abandon(storage, admitted, todo.len() < pieces.len()).await;
            return Err(refusal(&pieces, failed));
        }
        let (done, written) = oneshot::channel();
        let state = State {
            receipt: receipt.clone(),
            waiting: todo.len(),
            failures: Vec::new(),
            done: Some(done),
        };
        let copy_write = Arc::new(CopyWrite {
            signer: Arc::clone(&storage.signer),
            session: admitted.header.owner,
            // The reports of later hops reach the gateway in the same stream.
            needs_signature: admitted.sender == Sender::Other || admitted.header.route.len() > 1,
            state: Mutex::new(state),
        });
        let chunk = admitted.header.sequence.map(|sequence| UploadChunk {
            upload: (admitted.header.owner, admitted.header.request_id),
            // With devices to spare, the upload's next chunk goes to another one.
            sequence: match devices.len() <= todo.len() && failed.is_empty() {
                true => sequence,
                false => sequence.without_waiting(),
            },
        });
        let mut jobs: BTreeMap<DeviceId, Vec<WriteJob>> = BTreeMap::new();
        for (&index, &device) in todo.iter().zip(devices.iter().cycle()) {
            let piece = &pieces[index];
            let copy_write = Arc::clone(&copy_write);
            storage.devices.debit(device, piece_space(piece));
            jobs.entry(device).or_default().push(WriteJob::Put {
                header: piece.header,
                payload: piece.payload.clone(),
                done: Box::new(move |result| copy_write.complete_piece(index, device, result)),
            });
        }
        for (device, jobs) in jobs {
            submit(storage, admitted, device, jobs, chunk);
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

fn submit(
    storage: &Storage,
    admitted: &AdmittedChunk,
    device: DeviceId,
    jobs: Vec<WriteJob>,
    chunk: Option<UploadChunk>,
) {
    match (storage.devices.get(device), &admitted.arrival) {
        (Ok(opened), Some(arrival)) => arrival.submit(&opened, jobs),
        (Ok(opened), None) => {
            opened.monitor.time_share.record_client();
            opened.writer.submit_all(jobs, chunk);
        }
        (Err(error), _) => jobs.into_iter().for_each(|job| reject(job, &error)),
    }
}

/// Returns the devices for the pieces, best first. A device that failed for this copy is not tried again, and
/// devices that have none of its pieces yet are preferred.
fn choose_devices(
    storage: &Storage,
    device_class: &str,
    pieces: &[Piece],
    todo: &[usize],
    receipt: &Receipt,
    failed: &[PieceFailure],
) -> Vec<DeviceId> {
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
    fresh.into_iter().chain(used).collect()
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
