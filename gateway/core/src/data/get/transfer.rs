//! One read request to one copy: its progress, its timeouts, and how its outcome is recorded for the vendor.

use super::hedge::Pace;
use super::output::BlockOutput;
use super::verify::{FrameDecryptor, Plaintext as _};
use crate::cluster::agent_client::{AgentClient, PlainStream};
use crate::cluster::flow::{Load, Permit};
use crate::cluster::paths::{self, Direction, Fault, PathTable};
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::error::{ReadFault, VerifyError};
use crate::limits::{READ_BLOCK_BYTES, READ_STARVATION_TIMEOUT, TRANSFER_STALL_TIMEOUT};
use bytes::Bytes;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use std::ops::Range;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::{ChunkRow, CopyRow, VendorState};
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkRejection, ReadRequest};
use ullage_protocol::frames::CopyKey;

/// The rate of a spinning disk that seeks between chunks. A link's own rate may have been measured on cached data, and a hedge
/// for every cache miss would only make more disks seek.
const DISK_BYTES_PER_MS: u64 = 100_000;

/// The frames to request from one copy.
pub(super) struct CopyRead<'a> {
    pub(super) row: &'a ChunkRow,
    pub(super) copy: &'a CopyRow,
    /// Counted from the start of the copy, which may be a shard.
    pub(super) frames: Range<u64>,
    /// For tracing only.
    pub(super) request_id: u64,
}

/// Checks the stored bytes of a response as they arrive, and appends the result to a buffer.
pub(super) trait FrameSink {
    type Output;
    /// Whether `push` authenticates each frame. Otherwise the caller credits the vendor once it has verified the bytes.
    const AUTHENTICATES: bool;

    fn push(&mut self, received: Bytes, out: &mut Self::Output) -> Result<(), VerifyError>;
    fn frames_done(&self) -> u64;
    fn is_complete(&self) -> bool;
    /// Returns the progress in plaintext bytes.
    fn position(&self, out: &Self::Output) -> u64;

    /// Starts the request as a read of plaintext, if both the sink and the vendor support that.
    fn read_plain(
        &mut self,
        _agents: &dyn AgentClient,
        _vendor: VendorId,
        _request: &ReadRequest,
    ) -> Option<PlainStream> {
        None
    }

    /// Ready when the next bytes should be read.
    fn poll_demand(&self, _cx: &Context<'_>, _out: &Self::Output) -> Poll<()> {
        Poll::Ready(())
    }
}

/// Receives the frames of a read block.
pub(super) struct BlockReceiver<'a> {
    decryptor: FrameDecryptor<'a>,
    key: CopyKey,
    is_plain: bool,
}

impl<'a> BlockReceiver<'a> {
    pub(super) fn new(decryptor: FrameDecryptor<'a>, key: CopyKey) -> Self {
        Self {
            decryptor,
            key,
            is_plain: false,
        }
    }
}

impl FrameSink for BlockReceiver<'_> {
    type Output = BlockOutput;
    const AUTHENTICATES: bool = true;

    fn push(&mut self, received: Bytes, out: &mut BlockOutput) -> Result<(), VerifyError> {
        if !self.is_plain {
            return self.decryptor.push(&received, out);
        }
        out.adopt(self.decryptor.skip(received.len() as u64)?, received);
        Ok(())
    }

    fn frames_done(&self) -> u64 {
        self.decryptor.frames_done()
    }

    fn is_complete(&self) -> bool {
        self.decryptor.finish().is_ok()
    }

    fn position(&self, out: &BlockOutput) -> u64 {
        out.verified_bytes()
    }

    fn read_plain(
        &mut self,
        agents: &dyn AgentClient,
        vendor: VendorId,
        request: &ReadRequest,
    ) -> Option<PlainStream> {
        let plain = agents.read_plain(vendor, request, self.key.clone());
        self.is_plain = plain.is_some();
        plain
    }

    /// A remote read never pauses, because its link would be idle.
    fn poll_demand(&self, cx: &Context<'_>, out: &BlockOutput) -> Poll<()> {
        if self.is_plain && !self.is_complete() {
            out.poll_demand(cx)
        } else {
            Poll::Ready(())
        }
    }
}

/// A request in flight. Dropping it cancels the request.
pub(super) struct ReadTransfer<'a, S: FrameSink = BlockReceiver<'a>> {
    engine: &'a Engine,
    /// The session under which the vendor is credited with the bytes. A preview credits nothing.
    session: Option<SessionId>,
    pub(super) copy: &'a CopyRow,
    permit: Permit,
    /// Stored bytes, unless `is_plain`.
    received: PlainStream,
    is_plain: bool,
    sink: S,
    /// Set while the request waits for the client.
    paused_at: Option<MonotonicTime>,
    /// Moves forward during pauses, which are not the vendor's fault.
    began: MonotonicTime,
    /// The time that the link needed for its bytes in flight when the request began, or that a disk needs for them if the
    /// request is large.
    expected: Duration,
    /// When the last frame was completed, or when the request began.
    last_frame: MonotonicTime,
    /// Plaintext bytes that it has added to the block.
    contributed: u64,
}

impl<'a, S: FrameSink> ReadTransfer<'a, S> {
    /// Sends the request. `sink` must expect exactly the frames of `read`.
    pub(super) fn start(
        engine: &'a Engine,
        session: &Session,
        read: &CopyRead<'a>,
        mut sink: S,
        permit: Permit,
    ) -> Result<Self, ReadFault> {
        let copy = read.copy;
        let view = session.view();
        let info = view.vendors.get(&copy.vendor).ok_or(ReadFault::UnknownVendor)?;
        // Its recorded address may time out, or lead to a vendor that still serves the original store.
        if session.is_preview && info.row.state == VendorState::Dead {
            return Err(ReadFault::AbsentFromPreview);
        }
        let request = ReadRequest {
            session: session.id,
            access_token: info.read_token.clone(),
            copy: read.row.copy_id(copy),
            // Chunks have at most 512 frames.
            first_frame: u32::try_from(read.frames.start).unwrap_or(u32::MAX),
            frames: u32::try_from(read.frames.end - read.frames.start).unwrap_or(u32::MAX),
            request_id: read.request_id,
        };
        let context = &engine.context;
        let began = context.clock.monotonic();
        context.paths.began(copy.vendor);
        let load = permit.load();
        let mut expected = time_in_flight(&load);
        if permit.remaining() >= READ_BLOCK_BYTES.long {
            expected = expected.max(Duration::from_millis(load.in_flight / DISK_BYTES_PER_MS));
        }
        let plain = sink.read_plain(&*context.agents, copy.vendor, &request);
        Ok(Self {
            engine,
            session: (!session.is_preview).then_some(session.id),
            copy,
            expected,
            permit,
            is_plain: plain.is_some(),
            received: plain.unwrap_or_else(|| {
                context
                    .agents
                    .read(copy.vendor, request)
                    .try_flatten_stream()
                    .map_ok(Ok)
                    .boxed()
            }),
            paused_at: None,
            sink,
            began,
            last_frame: began,
            contributed: 0,
        })
    }

    /// Verifies the bytes that have arrived and appends new frames to `out`. Ready when the request has
    /// ended.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, out: &mut S::Output) -> Poll<Result<(), ReadFault>> {
        loop {
            ready!(self.poll_demand(cx, out));
            let Some(bytes) = ready!(self.received.poll_next_unpin(cx)) else {
                break;
            };
            let bytes = bytes.map_err(ReadFault::Refused)?.map_err(VerifyError::Frame)?;
            let length = bytes.len() as u64;
            self.permit.progressed(if self.is_plain {
                stored_bytes(length)
            } else {
                length
            });
            let (frames, position) = (self.sink.frames_done(), self.sink.position(out));
            let pushed = self.sink.push(bytes, out);
            self.contributed += self.sink.position(out) - position;
            pushed.map_err(ReadFault::InvalidData)?;
            if self.sink.frames_done() > frames {
                self.last_frame = self.engine.context.clock.monotonic();
            }
        }
        // A stream that ends early without an error counts as a failed link, not as a damaged copy.
        Poll::Ready(if self.is_complete() {
            Ok(())
        } else {
            Err(ReadFault::Refused(ChunkRejection::Cut))
        })
    }

    fn poll_demand(&mut self, cx: &Context<'_>, out: &S::Output) -> Poll<()> {
        let clock = &self.engine.context.clock;
        if let Some(paused_at) = self.paused_at.take() {
            self.last_frame = clock.monotonic();
            self.began = self.began + self.last_frame.since(paused_at);
        }
        let demand = self.sink.poll_demand(cx, out);
        if demand.is_ready() {
            self.permit.resume();
        } else {
            self.permit.pause();
            self.paused_at = Some(clock.monotonic());
        }
        demand
    }

    /// Whether all frames have arrived, even if the end of the stream has not.
    pub(super) fn is_complete(&self) -> bool {
        self.sink.is_complete()
    }

    /// Records in the path table how long the vendor was given before the request timed out.
    pub(super) fn record_timeout(&self, now: MonotonicTime) {
        let waited = self.pace(now).stalled_for;
        let paths = &self.engine.context.paths;
        paths.timed_out(self.copy.vendor, Direction::Read, now, waited);
    }

    /// Whether the vendor has stalled as a whole, or serves only other requests.
    pub(super) fn has_timed_out(&self, now: MonotonicTime) -> bool {
        let load = self.permit.load();
        has_stalled(
            &self.engine.context.paths,
            self.copy.vendor,
            &load,
            now.since(self.began),
        ) || now.since(self.last_frame) >= READ_STARVATION_TIMEOUT + 4 * time_in_flight(&load)
    }

    pub(super) fn pace(&self, now: MonotonicTime) -> Pace {
        let load = self.permit.load();
        let elapsed = now.since(self.began);
        Pace {
            elapsed,
            allowed: self.engine.context.paths.hedge_after(self.copy.vendor)
                + 2 * (load.round_trip + self.expected),
            remaining: time_in_flight(&load).max(now.since(self.last_frame)),
            stalled_for: load.stalled_for,
            round_trip: load.round_trip,
        }
    }

    pub(super) fn succeeded(self) {
        let context = &self.engine.context;
        let now = context.clock.monotonic();
        let transfer = paths::TransferSample {
            direction: Direction::Read,
            bytes: self.contributed,
            took: now.since(self.began),
        };
        context.paths.succeeded(self.copy.vendor, now, transfer);
        context.metrics.reads.with_label_values(&["good"]).inc();
    }

    /// Ends a request whose frames are not needed from this copy any more.
    pub(super) fn cancel(self) {
        if self.is_complete() {
            return self.succeeded();
        }
        let context = &self.engine.context;
        let now = context.clock.monotonic();
        let waited = now.since(self.began);
        let was_silent = self.contributed == 0 && self.permit.load().stalled_for >= waited;
        context.paths.overtaken(self.copy.vendor, now, waited, was_silent);
    }
}

impl<S: FrameSink> Drop for ReadTransfer<'_, S> {
    fn drop(&mut self) {
        let context = &self.engine.context;
        context.paths.ended(self.copy.vendor);
        if S::AUTHENTICATES
            && self.contributed > 0
            && let Some(session) = self.session
        {
            let bytes = stored_bytes(self.contributed);
            context
                .transfers
                .read(session, self.copy.vendor, &self.copy.device_class, bytes);
        }
    }
}

/// How long a link needs for its bytes in flight; zero if it has not been measured.
fn time_in_flight(load: &Load) -> Duration {
    load.rate
        .map_or(Duration::ZERO, |_| load.time_for(load.in_flight))
}

/// Whether a vendor's link has been stalled for too long during the time that a request has `waited`.
pub(super) fn has_stalled(paths: &PathTable, vendor: VendorId, load: &Load, waited: Duration) -> bool {
    let stalled = load.stalled_for.min(waited);
    // The first comparison avoids the path table lookup for healthy reads.
    stalled >= TRANSFER_STALL_TIMEOUT.min
        && stalled >= paths.stall_timeout(vendor, Direction::Read) + 4 * load.round_trip
}

/// Records why a copy could not be read. A copy counts as damaged only if its bytes fail verification or the
/// vendor says so, never because it is slow.
pub(super) fn record_read_failure(
    engine: &Engine,
    session: &Session,
    row: &ChunkRow,
    copy: &CopyRow,
    fault: &ReadFault,
) {
    let now = engine.context.clock.monotonic();
    let copy_id = row.copy_id(copy);
    let (label, path_fault, lost) = match fault {
        ReadFault::InvalidData(_) => ("damaged", Some(Fault::InvalidData), Some(false)),
        ReadFault::Refused(ChunkRejection::CopyDamaged(_)) => ("damaged", None, Some(false)),
        // If the copy has moved, the FAT does not list it under this id any more, and the report is ignored.
        ReadFault::Refused(ChunkRejection::NotFound(_)) => ("not_found", None, Some(true)),
        ReadFault::Refused(ChunkRejection::Overloaded | ChunkRejection::NotReady) => {
            ("busy", Some(Fault::Busy), None)
        }
        ReadFault::Refused(_) => ("failed", Some(Fault::Failed), None),
        ReadFault::Unresponsive => ("silent", Some(Fault::Unresponsive), None),
        ReadFault::UnknownVendor | ReadFault::AbsentFromPreview => ("unknown_vendor", None, None),
    };
    engine.context.metrics.reads.with_label_values(&[label]).inc();
    tracing::debug!(vendor = %copy.vendor, copy = %copy_id, %fault, "cannot read a copy from a vendor");
    if let Some(path_fault) = path_fault {
        engine.context.paths.failed(copy.vendor, now, path_fault);
    }
    if let Some(lost) = lost {
        session.report_damaged(copy.vendor, DamagedCopy { copy: copy_id, lost });
    }
}
