//! Sends a snapshot to a follower: first an offer with the checksum of each file, then the bytes that the
//! follower reports as missing. An interrupted transfer resumes where it stopped, because the follower keeps
//! what it has received. Those checksums only protect the transfer, so both ends also verify the snapshot's rows.

use super::health::Health;
use super::link::Link;
use super::network::{ResponseFrames, open_stream, unreachable};
use super::state_machine::RAFT_ROWS;
use super::types::{TypeConfig, Vote, decode, encode};
use super::wire::{FileOffer, SNAPSHOT, SnapshotOffer, SnapshotReceiverMessage};
use bytes::Bytes;
use futures::stream::StreamExt;
use openraft::alias::SnapshotOf;
use openraft::errors::StreamingError;
use openraft::raft::SnapshotResponse;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use ullage_metad_store::{Checksums, Error, Pace, SnapshotDirectory, run_blocking};
use ullage_transport::client::Target;
use ullage_transport::frame::framed;

/// Number of bytes that are read and sent at once.
const BLOCK_BYTES: usize = 512 * 1024;
/// Number of blocks that are read ahead of the connection.
const READAHEAD_BLOCKS: usize = 4;

type Body = mpsc::Sender<io::Result<Bytes>>;

/// Keeps a damaged snapshot from being sent.
pub(super) struct Verifier {
    health: Health,
    /// The last snapshot that was found intact. A resumed transfer does not read it again.
    intact: tokio::sync::Mutex<Option<PathBuf>>,
}

impl Verifier {
    pub(super) fn new(health: Health) -> Self {
        Self {
            health,
            intact: tokio::sync::Mutex::default(),
        }
    }

    async fn verify(&self, directory: Arc<SnapshotDirectory>) -> Result<(), Error> {
        let path = directory.path().to_owned();
        let mut intact = self.intact.lock().await;
        if intact.as_ref() == Some(&path) {
            return Ok(());
        }
        let verified = Pace::default()
            .run(directory.blocks(), move |pace| directory.verify(RAFT_ROWS, pace))
            .await;
        match &verified {
            Ok(()) => *intact = Some(path),
            Err(error) if error.is_damage() => self.health.record_damage(error.to_string()),
            Err(_) => (),
        }
        verified
    }
}

/// Sends `snapshot` to node `to`. Returns once it is installed there, or rejected because of a higher vote.
pub(super) async fn send(
    link: &Link,
    to: u64,
    target: &Target,
    vote: Vote,
    snapshot: SnapshotOf<TypeConfig, Arc<SnapshotDirectory>>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let directory = snapshot.snapshot;
    // Raft retries an offline member several times a second, and the offer must read every new file.
    link.identify(&target.address).await.map_err(unreachable)?;
    link.verifier
        .verify(Arc::clone(&directory))
        .await
        .map_err(unreachable)?;
    let files = offer(&directory, &link.checksums).await.map_err(unreachable)?;
    let offer = SnapshotOffer {
        head: link.head(to),
        vote,
        meta: snapshot.meta,
        files,
    };
    let head = encode(&offer).map_err(unreachable)?;
    let (body, mut outgoing) = mpsc::channel::<io::Result<Bytes>>(READAHEAD_BLOCKS);
    body.try_send(Ok(framed(&head))).map_err(unreachable)?;
    let outgoing = futures::stream::poll_fn(move |context| outgoing.poll_recv(context));
    let mut responses = open_stream(link, target, SNAPSHOT, outgoing.boxed()).await?;
    let wanted = loop {
        match next_response(&mut responses, link.idle).await? {
            SnapshotReceiverMessage::Alive => (),
            SnapshotReceiverMessage::Wanted(wanted) => break wanted,
            last => return final_result(last),
        }
    };
    let sending = send_files(&directory, &offer.files, wanted, body, link.idle);
    let listening = async {
        loop {
            match next_response(&mut responses, link.idle).await? {
                SnapshotReceiverMessage::Alive | SnapshotReceiverMessage::Wanted(_) => (),
                failed @ SnapshotReceiverMessage::Failed(_) => {
                    // A file may have been damaged since it was verified.
                    *link.verifier.intact.lock().await = None;
                    link.checksums.retain(|_| false);
                    return final_result(failed);
                }
                last => return final_result(last),
            }
        }
    };
    tokio::pin!(listening);
    // The receiver may end the transfer before everything has been sent.
    tokio::select! {
        ended = &mut listening => ended,
        sent = sending => match sent {
            Ok(()) => listening.await,
            Err(error) => Err(unreachable(error).into()),
        },
    }
}

async fn next_response(
    responses: &mut ResponseFrames,
    idle: Duration,
) -> Result<SnapshotReceiverMessage, StreamingError<TypeConfig>> {
    let next = tokio::time::timeout(idle, responses.next()).await;
    let next = next.map_err(|_| unreachable("timed out waiting for the snapshot receiver"))?;
    let bytes = next.ok_or_else(|| unreachable("the snapshot receiver closed the stream"))?;
    let decoded = decode(&bytes.map_err(unreachable)?);
    Ok(decoded.map_err(unreachable)?)
}

fn final_result(
    message: SnapshotReceiverMessage,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    match message {
        SnapshotReceiverMessage::Done(response) => Ok(response),
        SnapshotReceiverMessage::Failed(error) => Err(unreachable(error).into()),
        SnapshotReceiverMessage::Alive | SnapshotReceiverMessage::Wanted(_) => {
            Err(unreachable("the snapshot receiver sent an unexpected response").into())
        }
    }
}

/// Lists the files of a snapshot with their checksums.
async fn offer(
    directory: &Arc<SnapshotDirectory>,
    checksums: &Arc<Checksums>,
) -> Result<Vec<FileOffer>, Error> {
    let (listed, blocks) = (Arc::clone(directory), directory.blocks());
    let files: BTreeMap<String, u64> = run_blocking(blocks, move || listed.files())
        .await??
        .into_iter()
        .collect();
    checksums.retain(|name| files.contains_key(name));
    let mut offers = Vec::with_capacity(files.len());
    // One file at a time, so that a cancelled transfer stops reading.
    for (name, bytes) in files {
        let (directory, checksums) = (Arc::clone(directory), Arc::clone(checksums));
        let describe = move || {
            let checksum = checksums.of(directory.path(), &name);
            checksum.map(|blake3| FileOffer { name, bytes, blake3 })
        };
        offers.push(run_blocking(blocks, describe).await??);
    }
    Ok(offers)
}

async fn send_files(
    directory: &Arc<SnapshotDirectory>,
    files: &[FileOffer],
    wanted: Vec<(u32, u64)>,
    body: Body,
    idle: Duration,
) -> Result<(), Error> {
    let send_error = |reason: &str| Error::Peer {
        action: "send a snapshot to",
        address: String::new(),
        reason: reason.to_owned(),
    };
    for (at, mut offset) in wanted {
        let file = files
            .get(at as usize)
            .ok_or_else(|| send_error("the receiver requested a file that is not in the offer"))?;
        while offset < file.bytes {
            let (from, name) = (Arc::clone(directory), file.name.clone());
            let piece =
                run_blocking(directory.blocks(), move || from.read(&name, offset, BLOCK_BYTES)).await??;
            if piece.is_empty() {
                return Err(Error::damaged(
                    directory.path(),
                    format!("{} was truncated during the transfer", file.name),
                ));
            }
            offset += piece.len() as u64;
            match tokio::time::timeout(idle, body.send(Ok(piece))).await {
                Ok(Ok(())) => (),
                Ok(Err(_)) => return Err(send_error("the connection is closed")),
                Err(_) => {
                    return Err(send_error(
                        "timed out waiting for the receiver to accept more data",
                    ));
                }
            }
        }
    }
    Ok(())
}
