//! Reads the stored bytes of a copy. Only the requested frames are read, and each is verified before it is
//! sent.

mod buffers;

use super::access::Access;
use super::clients::ClientActivity;
use super::traffic::Traffic;
use crate::environment::StoredBytes;
use crate::error::DeviceError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::device::record::{FRAME_STRIDE, HEADER_BYTES, PieceHeader, finish, frame_crc, read_u32};
use crate::storage::device::{Device, Location, Wait};
use crate::storage::local_fat::CopyEntry;
pub(super) use buffers::Buffers;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::VecDeque;
use std::io::IoSliceMut;
use std::sync::Arc;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_model::limits::{FRAME_BYTES, FRAME_TAG_BYTES};
use ullage_model::units;
use ullage_protocol::chunk::{ChunkRejection, ReadRequest};
use ullage_protocol::rebuild::ShardReadRequest;

/// The number of frames in one disk read: 1 MiB.
const WINDOW_FRAMES: u32 = 32;
/// The number of frames sent together, because a few large parts are cheaper than many small ones. If the
/// frames are in the page cache, this many are read inline on the caller's thread, so they are still in the
/// CPU cache when they are sent.
const PART_FRAMES: u32 = 8;
/// The stored size of that many frames.
#[allow(clippy::cast_possible_truncation, reason = "257 KiB")]
const PART_BYTES: usize = (PART_FRAMES as u64 * (FRAME_BYTES + FRAME_TAG_BYTES)) as usize;
/// How many times a read is attempted if compaction keeps moving the copy.
const READ_ATTEMPTS: u32 = 3;

/// Frames of one piece that are read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Window {
    device: DeviceId,
    location: Location,
    piece: PieceHeader,
    first_frame: u32,
    frames: u32,
}

impl Window {
    fn offset(&self) -> u64 {
        let skipped = u64::from(self.first_frame - self.piece.first_frame) * FRAME_STRIDE;
        u64::from(self.location.offset) + HEADER_BYTES as u64 + skipped
    }

    /// Returns the window's frame numbers within the chunk.
    fn frames(&self) -> std::ops::Range<u32> {
        self.first_frame..self.first_frame + self.frames
    }

    /// Returns the stored size of one frame.
    fn frame_bytes(&self, frame: u32) -> usize {
        usize::try_from(self.piece.frame_bytes(frame)).unwrap_or(usize::MAX)
    }

    /// Returns the window truncated to at most `frames` frames.
    fn truncate(self, frames: u32) -> Self {
        Self {
            frames: self.frames.min(frames),
            ..self
        }
    }

    /// Returns the window's size on disk, in bytes.
    fn bytes(&self) -> usize {
        let frames = PieceHeader {
            first_frame: self.first_frame,
            frames: self.frames,
            ..self.piece
        };
        usize::try_from(frames.payload_bytes()).unwrap_or(usize::MAX)
    }
}

struct CopyRead {
    reader: Arc<Reader>,
    copy: CopyId,
    ready: VecDeque<Bytes>,
    next_frame: u32,
    end_frame: u32,
    entry: CopyEntry,
    failed: bool,
}

/// Reads and verifies copies, for clients and for background tasks.
pub(crate) struct Reader {
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) access: Arc<Access>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) clients: Arc<ClientActivity>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) buffers: Arc<Buffers>,
}

impl Reader {
    /// See [`crate::Agent::read`].
    pub(crate) async fn read(
        self: &Arc<Self>,
        request: ReadRequest,
    ) -> Result<BoxStream<'static, Result<Bytes, ChunkRejection>>, ChunkRejection> {
        let result = self.begin_read(&request).await;
        let outcome = if result.is_ok() { "ok" } else { "refused" };
        self.metrics.reads.with_label_values(&[outcome]).inc();
        Ok(self.traffic.pace_read(result?.into_stream()))
    }

    /// See [`crate::Agent::read_shard`].
    pub(crate) async fn read_shard(
        self: &Arc<Self>,
        request: ShardReadRequest,
    ) -> Result<StoredBytes, ChunkRejection> {
        let is_urgent = self.access.check_shard_read(&request).await?;
        self.traffic.check_upload(is_urgent)?;
        let stored = self.read_own(request.copy).await.inspect_err(|refusal| {
            if matches!(refusal, ChunkRejection::NotFound(_)) {
                // The token shows that the FAT relies on this copy, so the leader must learn that it is missing.
                self.storage.damage.record_damaged(request.copy, true);
            }
        })?;
        let sent = self.metrics.rebuild_bytes.with_label_values(&["sent"]);
        let stored = self.traffic.pace_shard_upload(stored, is_urgent);
        Ok(stored
            .inspect_ok(move |part| sent.inc_by(part.len() as u64))
            .boxed())
    }

    /// Streams all stored bytes of a copy, for this vendor's own use.
    ///
    /// # Errors
    /// If the copy is not found or the agent is not ready. Errors within the stream are as for
    /// [`Reader::read`].
    pub(crate) async fn read_own(
        self: &Arc<Self>,
        copy: CopyId,
    ) -> Result<BoxStream<'static, Result<Bytes, ChunkRejection>>, ChunkRejection> {
        if !self.membership.is_ready() {
            return Err(ChunkRejection::NotReady);
        }
        let entry = self.find_live_copy(copy).await?;
        let plaintext_bytes = entry.pieces.first().map_or(0, |(_, piece)| piece.plaintext_bytes);
        let end_frame = u32::try_from(units::frames(plaintext_bytes)).unwrap_or(u32::MAX);
        Ok(self.reading(copy, entry, 0..end_frame).into_stream())
    }

    fn reading(self: &Arc<Self>, copy: CopyId, entry: CopyEntry, frames: std::ops::Range<u32>) -> CopyRead {
        CopyRead {
            reader: Arc::clone(self),
            copy,
            ready: VecDeque::new(),
            next_frame: frames.start,
            end_frame: frames.end,
            entry,
            failed: false,
        }
    }

    async fn begin_read(self: &Arc<Self>, request: &ReadRequest) -> Result<CopyRead, ChunkRejection> {
        self.access
            .check_read(&request.access_token, request.session)
            .await?;
        self.traffic.check_read()?;
        let entry = self.find_live_copy(request.copy).await?;
        let plaintext_bytes = entry.pieces.first().map_or(0, |(_, piece)| piece.plaintext_bytes);
        let end_frame = request.first_frame.saturating_add(request.frames);
        if request.frames == 0 || u64::from(end_frame) > units::frames(plaintext_bytes) {
            return Err(ChunkRejection::Header(
                "the requested frame range is empty or outside the chunk".to_owned(),
            ));
        }
        self.clients.record();
        Ok(self.reading(request.copy, entry, request.first_frame..end_frame))
    }

    /// Returns the copy's entry if it is stored here and none of its pieces is being deleted.
    async fn find_live_copy(&self, copy: CopyId) -> Result<CopyEntry, ChunkRejection> {
        match self.storage.lookup(copy).await? {
            Some(entry) if entry.tombstones.is_empty() && !entry.pieces.is_empty() => Ok(entry),
            _ => Err(ChunkRejection::NotFound(copy)),
        }
    }

    /// Reads and verifies the first frames of `window` if they are in the page cache, or else the whole
    /// window. Returns the number of frames read, and their data in parts, without checksums.
    async fn read_some(&self, window: Window) -> Result<(u32, Vec<Bytes>), WindowError> {
        let first = window.truncate(PART_FRAMES);
        let opened = self.storage.devices.get(window.device)?;
        match read_frames(&*opened.device, &first, Wait::Never, &self.buffers) {
            Err(WindowError::Device(DeviceError::WouldWait { .. })) => {}
            read => return Ok((first.frames, read?)),
        }
        Ok((window.frames, self.read_window(window, Wait::ForMedium).await?))
    }

    /// Reads and verifies a window in a context that may block on the disk.
    async fn read_window(&self, window: Window, wait: Wait) -> Result<Vec<Bytes>, WindowError> {
        let monitor = Arc::clone(&self.storage.devices.get(window.device)?.monitor);
        let buffers = Arc::clone(&self.buffers);
        monitor
            .call(move |device| read_frames(device, &window, wait, &buffers))
            .await
    }

    /// Rereads every piece of a copy from disk and verifies it. Returns the payload bytes read, which are
    /// fewer than the pieces have if a device is offline or temporarily unavailable.
    ///
    /// # Errors
    /// The faulty device, and whether the copy is lost (`true`) or damaged (`false`).
    pub(crate) async fn verify_copy(&self, entry: &CopyEntry) -> Result<u64, (DeviceId, bool)> {
        let mut bytes = 0;
        for (first_frame, row) in &entry.pieces {
            let mut at = *first_frame;
            let end = first_frame + row.frames;
            while at < end {
                let frames = WINDOW_FRAMES.min(end - at);
                let window = Window {
                    device: row.device,
                    location: row.location(),
                    piece: row.header(entry.copy, *first_frame),
                    first_frame: at,
                    frames,
                };
                match self.read_window(window, Wait::BypassCache).await {
                    Ok(_) => bytes += window.bytes() as u64,
                    Err(WindowError::Damaged) => return Err((row.device, false)),
                    // The state of the data on an offline device is unknown.
                    Err(WindowError::Device(DeviceError::Gone { .. } | DeviceError::Shortage { .. })) => {
                        return Ok(bytes);
                    }
                    Err(WindowError::Device(_)) => return Err((row.device, true)),
                }
                at += frames;
            }
            self.metrics.scrubbed_pieces.inc();
        }
        Ok(bytes)
    }
}

/// The reason why a window could not be read.
#[derive(Debug, thiserror::Error)]
enum WindowError {
    #[error(transparent)]
    Device(#[from] DeviceError),
    #[error("frame checksum mismatch")]
    Damaged,
}

impl CopyRead {
    fn into_stream(self) -> BoxStream<'static, Result<Bytes, ChunkRejection>> {
        futures::stream::unfold(self, |mut reading| async move {
            let item = reading.next().await?;
            Some((item, reading))
        })
        .boxed()
    }

    async fn next(&mut self) -> Option<Result<Bytes, ChunkRejection>> {
        let needs_fill = self.ready.is_empty() && !self.failed && self.next_frame < self.end_frame;
        if needs_fill && let Err(refusal) = self.fill().await {
            self.failed = true;
            self.reader.metrics.reads.with_label_values(&["failed"]).inc();
            return Some(Err(refusal));
        }
        let frame = self.ready.pop_front()?;
        self.reader.metrics.bytes_read.inc_by(frame.len() as u64);
        Some(Ok(frame))
    }

    async fn fill(&mut self) -> Result<(), ChunkRejection> {
        for _ in 0..READ_ATTEMPTS {
            let Some(window) = self.window() else {
                self.reader.storage.damage.record_damaged(self.copy, true);
                return Err(ChunkRejection::CopyDamaged(self.copy));
            };
            match self.reader.read_some(window).await {
                Ok((frames, parts)) => {
                    self.next_frame = window.first_frame + frames;
                    self.ready.extend(parts);
                    return Ok(());
                }
                Err(error) => {
                    // Compaction may have moved the copy, or a deletion order may have removed it.
                    self.entry = self.reader.find_live_copy(self.copy).await?;
                    if self.window() == Some(window) {
                        if let WindowError::Device(
                            error @ (DeviceError::Gone { .. } | DeviceError::Shortage { .. }),
                        ) = error
                        {
                            // The device may return soon. If it does not, its copies are reported lost
                            // together.
                            return Err(ChunkRejection::Devices(error.to_string()));
                        }
                        tracing::warn!(copy = %self.copy, frame = window.first_frame, device = %window.device, %error, "cannot read a copy; reporting it as damaged or lost");
                        let lost = !matches!(error, WindowError::Damaged);
                        self.reader
                            .storage
                            .damage
                            .record_read_failure(window.device, self.copy, lost);
                        return Err(ChunkRejection::CopyDamaged(self.copy));
                    }
                }
            }
        }
        Err(ChunkRejection::Overloaded)
    }

    /// Returns the next contiguous frames.
    fn window(&self) -> Option<Window> {
        let (first_frame, row) = self.entry.pieces.iter().find(|(first_frame, piece)| {
            (*first_frame..first_frame + piece.frames).contains(&self.next_frame)
        })?;
        let end = self
            .end_frame
            .min(first_frame + row.frames)
            .min(self.next_frame + WINDOW_FRAMES);
        Some(Window {
            device: row.device,
            location: row.location(),
            piece: row.header(self.copy, *first_frame),
            first_frame: self.next_frame,
            frames: end - self.next_frame,
        })
    }
}

/// The size of a frame's checksum on disk.
const CHECKSUM_BYTES: usize = 4;

/// Reads the frames of a window, scattering the interleaved checksums into a separate buffer, and verifies
/// every frame.
fn read_frames(
    device: &dyn Device,
    window: &Window,
    wait: Wait,
    buffers: &Arc<Buffers>,
) -> Result<Vec<Bytes>, WindowError> {
    let mut parts: Vec<_> = (window.first_frame..window.first_frame + window.frames)
        .step_by(PART_FRAMES as usize)
        .map(|first| {
            let frames = first..window.frames().end.min(first.saturating_add(PART_FRAMES));
            let bytes = frames.clone().map(|frame| window.frame_bytes(frame)).sum();
            (frames, buffers.take(bytes))
        })
        .collect();
    let mut sums = vec![0; window.frames as usize * CHECKSUM_BYTES];
    let mut slices = Vec::with_capacity(2 * window.frames as usize);
    let mut sums_left = sums.as_mut_slice();
    for (frames, part) in &mut parts {
        let mut left = part.as_mut();
        for frame in frames.clone() {
            let (bytes, rest) = left.split_at_mut(window.frame_bytes(frame).min(left.len()));
            let (sum, others) = sums_left.split_at_mut(CHECKSUM_BYTES.min(sums_left.len()));
            slices.extend([IoSliceMut::new(bytes), IoSliceMut::new(sum)]);
            (left, sums_left) = (rest, others);
        }
    }
    device.read_into(window.location.segment, window.offset(), &mut slices, wait)?;
    let mut sums = sums.chunks_exact(CHECKSUM_BYTES);
    for (frames, part) in &parts {
        let mut left = part.as_ref();
        for (frame, sum) in frames.clone().zip(&mut sums) {
            let (bytes, rest) = left.split_at(window.frame_bytes(frame).min(left.len()));
            let mut crc = frame_crc(window.piece.copy, frame);
            crc.update(bytes);
            if finish(&crc) != read_u32(sum, 0) {
                return Err(WindowError::Damaged);
            }
            left = rest;
        }
    }
    Ok(parts.into_iter().map(|(_, part)| part.into()).collect())
}
