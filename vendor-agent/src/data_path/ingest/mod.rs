//! Stores chunks: check the header, receive, forward, split into pieces, write, and sign a receipt. This file
//! contains the overall sequence for one chunk; each step is in a separate file.

mod forward;
mod memory;
mod receive;
mod rechunk;
mod reports;
mod write;

use super::access::Access;
use super::clients::ClientActivity;
use super::leases::{Admission, Leases};
use super::traffic::Traffic;
use crate::environment::{ChunkParts, HopReports, PeerSender, failed_hop, rejected_by};
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::local_fat::CopyEntry;
use crate::storage::move_writer::Arrival;
use crate::storage::signer::{CopyWriteOutcome, PendingReceipt};
use bytes::Bytes;
use futures::StreamExt as _;
pub(crate) use memory::{Intake, MemoryPermit, SharedIntake};
use reports::Reports;
use std::sync::Arc;
use tokio::sync::oneshot;
use ullage_model::ids::{CopyId, Digest, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MAX, COPIES_MAX, PIECES_MAX};
use ullage_model::units;
use ullage_protocol::chunk::{
    ChunkHeader, ChunkPart, ChunkRejection, HopReport, PieceReceipt, Receipt, SignedReceipts, TokenAction,
};
use ullage_protocol::sequence::Sequence;

/// Who has sent a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    /// The gateway in this process has just computed the digest from the same buffer.
    OwnGateway,
    Other,
}

/// A chunk that has passed admission: its copy ID, lease space and memory are reserved.
struct AdmittedChunk {
    header: ChunkHeader,
    local_vendor: VendorId,
    copy: CopyId,
    /// The device class to which its pieces are written.
    device_class: String,
    /// The number of pieces that it will be split into.
    pieces: u32,
    sender: Sender,
    admission: Admission,
    /// Shared with the task that forwards the chunk.
    memory: Arc<MemoryPermit>,
    /// Set for a copy that the leader moves.
    arrival: Option<Arrival>,
}

/// An admitted chunk whose bytes have not been received yet.
pub(crate) struct PendingChunk {
    ingest: Arc<Ingest>,
    admitted: AdmittedChunk,
}

impl PendingChunk {
    /// Receives and stores the chunk's bytes. The returned stream yields one report per hop as it becomes
    /// available, and the work continues if it is dropped. Progress reports precede them.
    pub(crate) fn receive(self, parts: ChunkParts) -> HopReports {
        let parts = self
            .ingest
            .traffic
            .pace_download(self.admitted.header.chunk, parts);
        self.store(parts)
    }

    /// Like [`PendingChunk::receive`], without the owner's download rate.
    fn store(self, parts: ChunkParts) -> HopReports {
        let Self { ingest, admitted } = self;
        let (reports, stream) = Reports::new(admitted.header.route.len());
        tokio::spawn(async move {
            let vendor = admitted.local_vendor;
            let request_id = admitted.header.request_id;
            let stored = ingest.store(admitted, parts, &reports).await;
            super::request_ids::log(request_id, "write", stored.as_ref().err());
            let report = match stored {
                Ok(receipts) => {
                    ingest.metrics.chunks_stored.inc();
                    HopReport::Stored { vendor, receipts }
                }
                Err(refusal) => {
                    ingest.count_refusal(&refusal);
                    failed_hop(vendor, refusal)
                }
            };
            reports.outcome(report).await;
        });
        stream
    }
}

/// Receives chunks, forwards them along their route, and stores them.
pub(crate) struct Ingest {
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) access: Arc<Access>,
    pub(super) leases: Arc<Leases>,
    pub(super) intake: Arc<Intake>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) clients: Arc<ClientActivity>,
    pub(super) peers: Arc<dyn PeerSender>,
    pub(super) metrics: Arc<Metrics>,
}

impl Ingest {
    /// See [`crate::Agent::put_chunk`]. Spawns its work, so it needs a runtime.
    pub(crate) fn put_chunk(
        self: &Arc<Self>,
        header: ChunkHeader,
        parts: ChunkParts,
        sender: Sender,
    ) -> HopReports {
        let ingest = Arc::clone(self);
        let pending = async move {
            match ingest.begin_chunk(header).await {
                Ok(mut pending) => {
                    pending.admitted.sender = sender;
                    pending.receive(parts)
                }
                Err(refusal) => rejected_by(ingest.membership.vendor().unwrap_or_default(), refusal),
            }
        };
        // Spawned as a separate task, so that dropping the reports does not stop the work.
        let pending = tokio::spawn(pending);
        futures::stream::once(pending)
            .flat_map(|pending| pending.unwrap_or_else(|_| futures::stream::empty().boxed()))
            .boxed()
    }

    /// Checks a chunk's header and reserves its copy ID, lease space and memory, before any of its bytes are
    /// read.
    pub(crate) async fn begin_chunk(
        self: &Arc<Self>,
        header: ChunkHeader,
    ) -> Result<PendingChunk, ChunkRejection> {
        let request_id = header.request_id;
        match self.admit(header).await {
            Ok(admitted) => Ok(PendingChunk {
                ingest: Arc::clone(self),
                admitted,
            }),
            Err(refusal) => {
                self.count_refusal(&refusal);
                super::request_ids::log(request_id, "write", Some(&refusal));
                Err(refusal)
            }
        }
    }

    /// Stores a shard that this agent has rebuilt, and returns its receipt.
    pub(crate) async fn store_rebuilt(
        self: &Arc<Self>,
        header: ChunkHeader,
        shard: Bytes,
        digest: Digest,
    ) -> Result<SignedReceipts, ChunkRejection> {
        let parts = futures::stream::iter([Ok(ChunkPart::Data(shard)), Ok(ChunkPart::End(digest))]);
        let reports = self.begin_chunk(header).await?.store(parts.boxed());
        let mut reports =
            reports.filter(|report| std::future::ready(!matches!(report, HopReport::Progress { .. })));
        match reports.next().await {
            Some(HopReport::Stored { receipts, .. }) => Ok(receipts),
            Some(HopReport::Failed { refusal, .. }) => Err(refusal),
            Some(HopReport::Progress { .. }) | None => Err(ChunkRejection::NotReady),
        }
    }

    fn count_refusal(&self, refusal: &ChunkRejection) {
        let reason = refusal_label(refusal);
        self.metrics.chunks_refused.with_label_values(&[reason]).inc();
    }

    async fn store(
        self: &Arc<Self>,
        mut admitted: AdmittedChunk,
        parts: ChunkParts,
        reports: &Reports,
    ) -> Result<SignedReceipts, ChunkRejection> {
        let next = forward::start(self, &admitted, reports.clone());
        let received = receive::receive(self, &admitted, parts, next, reports).await?;
        let copy = admitted.copy;
        if let Some(existing) = self.storage.lookup(copy).await? {
            return self.existing_copy(&admitted, &received, &existing).await;
        }
        // Chunks that wait for their successors must leave memory for those, and for other uploads.
        if self.intake.is_scarce() {
            admitted.header.sequence = admitted.header.sequence.map(Sequence::without_waiting);
        }
        let pieces = rechunk::cut(&admitted.header, copy, admitted.pieces, &received);
        let signed = write::write(&self.storage, &admitted, received.digest, pieces).await?;
        admitted.admission.mark_stored();
        Ok(signed)
    }

    /// Checks the header and the access token, and reserves the copy ID, lease space and memory.
    async fn admit(&self, header: ChunkHeader) -> Result<AdmittedChunk, ChunkRejection> {
        let token = header.route.first().map(|hop| &hop.access_token);
        let context = self.access.context(token, header.owner).await?;
        let bad = |reason: &str| ChunkRejection::Header(reason.to_owned());
        let hop = header.route.first().ok_or_else(|| bad("the route is empty"))?;
        if header.route.len() > COPIES_MAX as usize {
            return Err(bad("the route has too many hops"));
        }
        if hop.vendor != context.vendor {
            return Err(bad("the route starts with another vendor"));
        }
        for (index, later) in header.route.iter().enumerate() {
            if header.route[..index]
                .iter()
                .any(|earlier| earlier.vendor == later.vendor)
            {
                return Err(bad("the route contains the same vendor twice"));
            }
        }
        if header.pieces == 0 || header.pieces > PIECES_MAX {
            return Err(bad("the number of pieces is out of range"));
        }
        if header.plaintext_bytes > CHUNK_BYTES_MAX {
            return Err(bad("the chunk exceeds the maximum size"));
        }
        let body = self.access.tokens.check(&hop.access_token, &context)?;
        let TokenAction::Write {
            lease,
            device_class,
            bytes: cap,
        } = body.action
        else {
            return Err(ChunkRejection::AccessToken("it does not allow writes".to_owned()));
        };
        if lease != hop.lease {
            return Err(ChunkRejection::AccessToken(format!(
                "it was issued for {lease}, but the route specifies {}",
                hop.lease
            )));
        }
        self.traffic.check_write(&header)?;
        let copy = CopyId {
            chunk: header.chunk,
            lease,
        };
        let frames = u32::try_from(units::frames(header.plaintext_bytes)).unwrap_or(u32::MAX);
        let pieces = header.pieces.min(frames.max(1));
        if !self.leases.is_counted(lease) {
            self.load_lease_usage(lease).await?;
        }
        let space = units::disk_space(header.plaintext_bytes, pieces);
        let admission = self.leases.admit(copy, space, cap)?;
        let memory = self
            .intake
            .reserve(units::stored_bytes(header.plaintext_bytes), header.route.len())
            .await?;
        let memory = Arc::new(memory);
        // Copies that the leader moves have no request ID.
        if header.request_id != 0 {
            self.clients.record();
        }
        // Imports and conversions have none either, but their copies use the lease that named the chunk.
        let is_moved = header.request_id == 0 && lease != header.chunk.lease;
        Ok(AdmittedChunk {
            arrival: is_moved.then(|| self.storage.arrivals.begin(self.clients.move_priority())),
            local_vendor: context.vendor,
            copy,
            device_class,
            pieces,
            sender: Sender::Other,
            admission,
            memory,
            header,
        })
    }

    /// Computes the space already used under a lease that this process has not seen yet.
    async fn load_lease_usage(&self, lease: ullage_model::ids::LeaseId) -> Result<(), ChunkRejection> {
        let mut space = 0;
        let mut after = None;
        while self.storage.fat.is_unevaluated(lease) {
            let page = self
                .storage
                .list_lease(lease, after, 512)
                .await
                .map_err(|error| ChunkRejection::Devices(error.to_string()))?;
            let Some(last) = page.last() else { break };
            after = Some(last.copy);
            for (_, piece) in page.iter().filter_map(|entry| entry.pieces.first()) {
                space += units::disk_space(piece.plaintext_bytes, u32::from(piece.pieces));
            }
        }
        self.leases.count(lease, space);
        Ok(())
    }

    /// Handles a copy that is already stored. Identical bytes get the same receipt. Anything else is
    /// rejected, because a copy ID is never reused.
    async fn existing_copy(
        &self,
        admitted: &AdmittedChunk,
        received: &receive::ReceivedChunk,
        existing_copy: &CopyEntry,
    ) -> Result<SignedReceipts, ChunkRejection> {
        let copy = admitted.copy;
        let same = existing_copy.pieces.first().is_some_and(|(_, piece)| {
            piece.digest == received.digest && piece.plaintext_bytes == admitted.header.plaintext_bytes
        });
        if !existing_copy.is_complete() || !same {
            return Err(ChunkRejection::Header(format!(
                "{copy} was already written, and a copy ID cannot be reused"
            )));
        }
        let pieces = existing_copy
            .pieces
            .iter()
            .map(|(first_frame, piece)| PieceReceipt {
                device: piece.device,
                first_frame: *first_frame,
                frames: piece.frames,
            })
            .collect();
        let receipt = Receipt {
            copy,
            digest: received.digest,
            plaintext_bytes: admitted.header.plaintext_bytes,
            pieces,
        };
        let (done, signed) = oneshot::channel();
        self.storage.signer.push(PendingReceipt {
            session: admitted.header.owner,
            needs_signature: true,
            receipt,
            done,
        });
        self.storage.signer.sign_pending();
        match signed.await {
            Ok(CopyWriteOutcome::Signed(receipts)) => Ok(receipts),
            // The copy is stored, so its space remains in use.
            _ => Err(ChunkRejection::Devices(
                "the agent stopped before it could sign another receipt for the copy".to_owned(),
            )),
        }
    }
}

fn refusal_label(refusal: &ChunkRejection) -> &'static str {
    match refusal {
        ChunkRejection::AccessToken(_) => "grant",
        ChunkRejection::LeaseClosed(_) => "lease_closed",
        ChunkRejection::Header(_) => "header",
        ChunkRejection::Damaged => "damaged",
        ChunkRejection::Full { .. } => "full",
        ChunkRejection::Devices(_) => "devices",
        ChunkRejection::NotFound(_) => "not_found",
        ChunkRejection::CopyDamaged(_) => "copy_damaged",
        ChunkRejection::Overloaded => "overloaded",
        ChunkRejection::NotReady => "not_ready",
        ChunkRejection::Cut => "cut",
        ChunkRejection::Link(_) => "link",
    }
}
