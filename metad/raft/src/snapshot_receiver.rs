//! Receives snapshots from the leader, one at a time, into a dedicated directory. Each file is verified
//! against its checksum, and the snapshot is made durable and then installed. A newer leader's transfer
//! preempts an older one. Received data is kept, so that the next attempt can resume.

use super::core::{Core, stopped};
use super::snapshot::meta_of;
use super::state_machine::RAFT_ROWS;
use super::types::{TypeConfig, encode};
use super::wire::{FileOffer, PeerError, SnapshotOffer, SnapshotReceiverMessage};
use bytes::{Buf, Bytes, BytesMut};
use futures::stream::{BoxStream, StreamExt};
use openraft::alias::SnapshotOf;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::SnapshotResponse;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use ullage_metad_store::{Checksums, Error, IncomingSnapshot, Pace, SnapshotDirectory, run_blocking};
use ullage_transport::frame::framed;

/// How often the receiver sends a keepalive to the sender.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of files in a snapshot.
const FILES_MAX: usize = 65_536;
/// Files are synced in steps of this size. Writing back gigabytes at once would block all other syncs on the disk.
const SYNC_BYTES: u64 = 4 * 1024 * 1024;

/// The file data that follows the offer.
pub(super) type SnapshotByteStream = BoxStream<'static, Result<Bytes, PeerError>>;

/// Allows one transfer at a time. A new transfer cancels the current one.
#[derive(Debug, Default)]
pub(super) struct SnapshotReceiveSlot {
    cancel: Mutex<Option<oneshot::Sender<()>>>,
    lock: tokio::sync::Mutex<()>,
    checksums: Arc<Checksums>,
}

impl SnapshotReceiveSlot {
    /// Cancels the current transfer and waits for it to end. Returns the lock, and a receiver that resolves
    /// when a later transfer wants it.
    async fn preempt(&self) -> (tokio::sync::MutexGuard<'_, ()>, oneshot::Receiver<()>) {
        let (cancel, cancelled) = oneshot::channel();
        let before = self.cancel.lock().replace(cancel);
        drop(before);
        (self.lock.lock().await, cancelled)
    }
}

/// Sends responses to the snapshot's sender.
#[derive(Clone)]
pub(super) struct SnapshotResponder(pub(super) mpsc::Sender<Bytes>);

impl SnapshotResponder {
    pub(super) async fn send(&self, response: &SnapshotReceiverMessage) {
        match encode(response) {
            // The sender may have disconnected.
            Ok(bytes) => drop(self.0.send(framed(&bytes)).await),
            Err(error) => tracing::error!(%error, "cannot encode a snapshot response"),
        }
    }
}

/// Receives the snapshot that `offer` describes, installs it, and reports the result.
pub(super) async fn receive(
    core: Arc<Core>,
    offer: SnapshotOffer,
    pieces: SnapshotByteStream,
    responder: SnapshotResponder,
) {
    let keepalive = async {
        let mut tick = tokio::time::interval(KEEPALIVE_INTERVAL);
        loop {
            tick.tick().await;
            responder.send(&SnapshotReceiverMessage::Alive).await;
        }
    };
    let last = tokio::select! {
        last = receive_and_install(&core, offer, pieces, &responder) => last,
        () = keepalive => return,
    };
    let last = last.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to receive a snapshot");
        SnapshotReceiverMessage::Failed(PeerError::Failed(error.to_string()))
    });
    responder.send(&last).await;
}

async fn receive_and_install(
    core: &Core,
    offer: SnapshotOffer,
    pieces: SnapshotByteStream,
    responder: &SnapshotResponder,
) -> Result<SnapshotReceiverMessage, Error> {
    let own_vote = core.server.borrow_watched().vote;
    if offer.vote < own_vote {
        return Ok(SnapshotReceiverMessage::Done(SnapshotResponse::new(own_vote)));
    }
    check_file_list(&offer.files)?;
    let started = Instant::now();
    let (guard, mut cancelled) = core.receiving.preempt().await;
    let snapshot = transfer(core, &offer, pieces, responder, &mut cancelled).await?;
    // The transfer cannot be cancelled from here on. This is safe because openraft rejects a snapshot that is
    // older than its state.
    let snapshot = SnapshotOf::<TypeConfig, _> {
        meta: offer.meta,
        snapshot,
    };
    let installed = core.raft.install_full_snapshot(offer.vote, snapshot).await;
    drop(guard);
    match installed {
        Ok(response) => {
            let seconds = started.elapsed().as_secs_f64();
            core.metrics.snapshot_received_seconds.observe(seconds);
            Ok(SnapshotReceiverMessage::Done(response))
        }
        Err(error) => Err(stopped(error)),
    }
}

/// Rejects an implausible file list, and names that are not plain file names.
fn check_file_list(files: &[FileOffer]) -> Result<(), Error> {
    let plain = |name: &str| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        !name.is_empty() && name.len() <= 255 && !name.starts_with('.') && name.bytes().all(plain)
    };
    let names: BTreeSet<_> = files.iter().map(|file| &file.name).collect();
    if files.is_empty() || files.len() > FILES_MAX || names.len() < files.len() {
        return Err(receive_error(
            "the file list is empty, too long or contains duplicates",
        ));
    }
    match files.iter().find(|file| !plain(&file.name)) {
        Some(file) => Err(receive_error(&format!(
            "{:?} is not a valid snapshot file name",
            file.name
        ))),
        None => Ok(()),
    }
}

fn receive_error(reason: &str) -> Error {
    Error::Peer {
        action: "receive a snapshot from",
        address: "the leader".to_owned(),
        reason: reason.to_owned(),
    }
}

async fn transfer(
    core: &Core,
    offer: &SnapshotOffer,
    pieces: SnapshotByteStream,
    responder: &SnapshotResponder,
    cancelled: &mut oneshot::Receiver<()>,
) -> Result<Arc<SnapshotDirectory>, Error> {
    let blocks = core.states.blocks();
    let (states, files) = (Arc::clone(&core.states), offer.files.clone());
    let checksums = Arc::clone(&core.receiving.checksums);
    let (mut incoming, wanted) = run_blocking(blocks, move || {
        let incoming = states.incoming()?;
        let wanted = missing(&incoming, &files, &checksums)?;
        Ok::<_, Error>((incoming, wanted))
    })
    .await??;
    let missing_bytes: u64 = wanted
        .iter()
        .map(|(at, offset)| {
            let file = offer.files.get(*at as usize);
            file.map_or(0, |file| file.bytes - offset)
        })
        .sum();
    let all: u64 = offer.files.iter().map(|file| file.bytes).sum();
    tracing::info!(
        total_bytes = all,
        missing_bytes,
        "receiving a snapshot from the leader"
    );
    core.metrics.snapshot_bytes_resumed.inc_by(all - missing_bytes);
    responder
        .send(&SnapshotReceiverMessage::Wanted(wanted.clone()))
        .await;
    let mut source = SnapshotByteSource {
        pieces,
        rest: Bytes::new(),
        idle: core.idle,
    };
    for (at, mut offset) in wanted {
        let Some(file) = offer.files.get(at as usize).cloned() else {
            continue;
        };
        while offset < file.bytes {
            // Cancel only between writes, so that no write is still in progress when the next transfer
            // inspects the files.
            let piece = tokio::select! {
                piece = source.next(file.bytes - offset) => piece?,
                _ = &mut *cancelled => return Err(receive_error("a newer transfer preempted this one")),
            };
            let (name, length) = (file.name.clone(), piece.len() as u64);
            let end = offset + length;
            let is_sync_due = end == file.bytes || end / SYNC_BYTES > offset / SYNC_BYTES;
            incoming = run_blocking(blocks, move || {
                incoming.write(&name, offset, &piece)?;
                if is_sync_due {
                    incoming.sync(&name)?;
                }
                Ok::<_, Error>(incoming)
            })
            .await??;
            offset = end;
            core.metrics.snapshot_bytes_received.inc_by(length);
        }
        let checksums = Arc::clone(&core.receiving.checksums);
        checksums.evict(&file.name);
        incoming = run_blocking(blocks, move || {
            if checksums.of(incoming.path(), &file.name)? != file.blake3 {
                incoming.remove(&file.name)?;
                return Err(receive_error(&format!("checksum mismatch in {}", file.name)));
            }
            Ok(incoming)
        })
        .await??;
    }
    let states = Arc::clone(&core.states);
    let snapshot = run_blocking(blocks, move || states.received(incoming)).await??;
    let expected = offer.meta.last_log_id;
    let verify = move |pace: &mut Pace| {
        if !meta_of(&snapshot).is_ok_and(|found| found.last_log_id == expected) {
            return Err(receive_error(
                "the snapshot does not end at the offered log entry",
            ));
        }
        snapshot.verify(RAFT_ROWS, pace)?;
        Ok(snapshot)
    };
    Pace::default().run(blocks, verify).await
}

/// Returns the parts of `files` that have not been received, as (position, offset). Removes files that are
/// not in the offer.
fn missing(
    incoming: &IncomingSnapshot,
    files: &[FileOffer],
    checksums: &Checksums,
) -> Result<Vec<(u32, u64)>, Error> {
    let existing: BTreeMap<String, u64> = incoming.files()?.into_iter().collect();
    let offered: BTreeSet<&str> = files.iter().map(|file| file.name.as_str()).collect();
    checksums.retain(|name| offered.contains(name));
    for name in existing.keys().filter(|name| !offered.contains(name.as_str())) {
        incoming.remove(name)?;
    }
    let mut wanted = Vec::new();
    for (at, file) in files.iter().enumerate() {
        let at = u32::try_from(at).map_err(|_| receive_error("the snapshot has too many files"))?;
        let is_intact = || Ok::<_, Error>(checksums.of(incoming.path(), &file.name)? == file.blake3);
        match existing.get(&file.name).copied() {
            // An empty file must be created here, because no data will arrive for it.
            None if file.bytes == 0 => incoming.write(&file.name, 0, &[])?,
            None => wanted.push((at, 0)),
            Some(length) if length < file.bytes => wanted.push((at, length)),
            Some(length) if length == file.bytes && is_intact()? => (),
            Some(_) => {
                incoming.remove(&file.name)?;
                wanted.push((at, 0));
            }
        }
    }
    Ok(wanted)
}

/// Splits the data that follows the offer at file boundaries.
struct SnapshotByteSource {
    pieces: SnapshotByteStream,
    rest: Bytes,
    idle: Duration,
}

impl SnapshotByteSource {
    /// Returns at least one byte and at most `limit` bytes.
    async fn next(&mut self, limit: u64) -> Result<Bytes, Error> {
        while self.rest.is_empty() {
            let piece = tokio::time::timeout(self.idle, self.pieces.next()).await;
            let piece = piece.map_err(|_| receive_error("timed out waiting for data"))?;
            let piece =
                piece.ok_or_else(|| receive_error("the stream ended before the snapshot was complete"))?;
            self.rest = piece.map_err(|error| receive_error(&error.to_string()))?;
        }
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        Ok(self.rest.split_to(limit.min(self.rest.len())))
    }
}

/// Splits a transfer into its first message and the data that follows.
pub(super) async fn split(
    mut body: SnapshotByteStream,
    limit: usize,
) -> Result<(Bytes, SnapshotByteStream), PeerError> {
    let mut head = BytesMut::new();
    loop {
        if let Some(length) = head.first_chunk::<4>() {
            let length = u32::from_be_bytes(*length) as usize;
            if length > limit {
                return Err(PeerError::Failed("the snapshot offer is too large".to_owned()));
            }
            if head.len() - 4 >= length {
                head.advance(4);
                let message = head.split_to(length).freeze();
                let rest = futures::stream::iter([Ok(head.freeze())]).chain(body);
                return Ok((message, rest.boxed()));
            }
        }
        match body.next().await {
            Some(Ok(piece)) => head.extend_from_slice(&piece),
            Some(Err(error)) => return Err(error),
            None => {
                return Err(PeerError::Failed(
                    "the stream ended in the middle of the snapshot offer".to_owned(),
                ));
            }
        }
    }
}
