//! Reads the stored bytes of a copy. Only the requested frames are sent, and each is verified first.
//!
//! Frames are read from the page cache in small parts, as the receiver takes them. At the first miss, one call on the device's
//! threads loads the rest of the request into the cache. That call also reports a damaged copy, because a failing disk is slow,
//! and the gateway has usually cancelled the read by then.
//!
//! For a gateway in the same process, frames are decrypted in the buffer into which they were read. Authentication is stronger
//! than the checksum, which is then checked only after a failure, to find out whether the device is at fault.

mod buffers;
mod window;

use super::access::Access;
use super::clients::ClientActivity;
use super::downloads::Downloads;
use super::traffic::Traffic;
use crate::environment::StoredBytes;
use crate::error::DeviceError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::device::time_share::Priority;
use crate::storage::device::{Device, Wait};
use crate::storage::local_fat::CopyEntry;
pub(super) use buffers::Buffers;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use ullage_model::ids::{CopyId, DeviceId, SessionId};
use ullage_model::limits::{FRAME_BYTES, FRAME_TAG_BYTES};
use ullage_model::units;
use ullage_protocol::chunk::{ChunkRejection, ReadRequest};
use ullage_protocol::frames::{CopyKey, CryptError};
use ullage_protocol::rebuild::ShardReadRequest;
use window::{Window, WindowError, read_frames};

/// The number of frames in one blocking read from a device that cannot prefetch: 1 MiB.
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
/// Half of the time that a rebuilder waits for a response.
const SHARD_PREFETCH_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Verified plaintext in whole frames. The inner error is a frame that fails authentication although its checksum is correct.
pub(crate) type PlainBytes = BoxStream<'static, Result<Result<Bytes, CryptError>, ChunkRejection>>;

struct CopyRead {
    reader: Arc<Reader>,
    copy: CopyId,
    ready: VecDeque<Bytes>,
    next_frame: u32,
    end_frame: u32,
    entry: CopyEntry,
    failed: bool,
    /// The session of the reading gateway; `None` for a background task.
    client: Option<SessionId>,
    /// The session belongs to a preview, so its ID may mean another session in the download totals.
    is_preview: bool,
    /// Decrypts the frames for a gateway in this process.
    key: Option<CopyKey>,
    has_prefetched: bool,
    request_id: u64,
}

/// Reads and verifies copies, for clients and for background tasks.
pub(crate) struct Reader {
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) access: Arc<Access>,
    pub(super) traffic: Arc<Traffic>,
    pub(super) clients: Arc<ClientActivity>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) downloads: Arc<Downloads>,
    pub(super) buffers: Arc<Buffers>,
}

impl Reader {
    /// See [`crate::Agent::read`].
    pub(crate) async fn read(
        self: &Arc<Self>,
        request: ReadRequest,
    ) -> Result<BoxStream<'static, Result<Bytes, ChunkRejection>>, ChunkRejection> {
        Ok(self
            .traffic
            .pace_read(self.begin_counted(&request).await?.into_stream()))
    }

    /// See [`crate::Agent::read_plain`].
    pub(crate) fn read_plain(self: &Arc<Self>, request: &ReadRequest, key: CopyKey) -> Option<PlainBytes> {
        if self.traffic.paces_reads() {
            return None;
        }
        let reader = Arc::clone(self);
        let request = request.clone();
        let parts = futures::stream::once(async move {
            let mut reading = reader.begin_counted(&request).await?;
            reading.key = Some(key);
            Ok::<_, ChunkRejection>(reading.into_parts())
        });
        Some(parts.try_flatten().boxed())
    }

    async fn begin_counted(self: &Arc<Self>, request: &ReadRequest) -> Result<CopyRead, ChunkRejection> {
        let result = self.begin_read(request).await;
        super::request_ids::log(request.request_id, "read", result.as_ref().err());
        let outcome = if result.is_ok() { "ok" } else { "refused" };
        self.metrics.reads.with_label_values(&[outcome]).inc();
        result
    }

    /// See [`crate::Agent::read_shard`].
    pub(crate) async fn read_shard(
        self: &Arc<Self>,
        request: ShardReadRequest,
    ) -> Result<StoredBytes, ChunkRejection> {
        let is_urgent = self.access.check_shard_read(&request).await?;
        self.traffic.check_upload(is_urgent)?;
        let priority = if is_urgent {
            Priority::Urgent
        } else {
            self.clients.move_priority()
        };
        // After a timeout, the shard is read outside the device's turns.
        let _ = tokio::time::timeout(
            SHARD_PREFETCH_TIMEOUT,
            self.storage.prefetch_shard(request.copy, priority),
        )
        .await;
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
            client: None,
            is_preview: false,
            key: None,
            has_prefetched: false,
            request_id: 0,
        }
    }

    async fn begin_read(self: &Arc<Self>, request: &ReadRequest) -> Result<CopyRead, ChunkRejection> {
        let is_preview = self
            .access
            .check_read_or_preview(&request.access_token, request.session)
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
        Ok(CopyRead {
            client: Some(request.session),
            is_preview,
            request_id: request.request_id,
            ..self.reading(request.copy, entry, request.first_frame..end_frame)
        })
    }

    /// Returns the copy's entry if it is stored here and none of its pieces is being deleted.
    async fn find_live_copy(&self, copy: CopyId) -> Result<CopyEntry, ChunkRejection> {
        match self.storage.lookup(copy).await? {
            Some(entry) if entry.tombstones.is_empty() && !entry.pieces.is_empty() => Ok(entry),
            _ => Err(ChunkRejection::NotFound(copy)),
        }
    }

    async fn prefetch(&self, window: Window) -> Result<bool, DeviceError> {
        let monitor = Arc::clone(&self.storage.devices.get(window.device)?.monitor);
        let storage = Arc::downgrade(&self.storage);
        monitor
            .call(move |device| Ok(prefetch(&storage, device, &window)))
            .await
    }

    /// Reads and verifies a window in a context that may block on the disk.
    async fn read_window(&self, window: Window, wait: Wait) -> Result<Vec<Bytes>, WindowError> {
        let monitor = Arc::clone(&self.storage.devices.get(window.device)?.monitor);
        let buffers = Arc::clone(&self.buffers);
        monitor
            .call(move |device| read_frames(device, &window, wait, &buffers, None))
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
                    Err(WindowError::Damaged | WindowError::Unauthentic(_)) => {
                        return Err((row.device, false));
                    }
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

impl CopyRead {
    fn into_stream(self) -> BoxStream<'static, Result<Bytes, ChunkRejection>> {
        let damaged = ChunkRejection::CopyDamaged(self.copy);
        self.into_parts()
            .map(move |part| part?.map_err(|_| damaged.clone()))
            .boxed()
    }

    fn into_parts(self) -> PlainBytes {
        futures::stream::unfold(self, |mut reading| async move {
            let item = reading.next().await?;
            Some((item, reading))
        })
        .boxed()
    }

    async fn next(&mut self) -> Option<Result<Result<Bytes, CryptError>, ChunkRejection>> {
        if self.ready.is_empty() && !self.failed && self.next_frame < self.end_frame {
            let filled = match self.client {
                Some(_) => ullage_files::spin_up::wake_all_if_slow(std::pin::pin!(self.fill())).await,
                None => self.fill().await,
            };
            let failure = match filled {
                Ok(Ok(())) => None,
                Ok(Err(unauthentic)) => Some(Ok(Err(unauthentic))),
                Err(refusal) => {
                    super::request_ids::log(self.request_id, "read", Some(&refusal));
                    Some(Err(refusal))
                }
            };
            if failure.is_some() {
                self.failed = true;
                self.reader.metrics.reads.with_label_values(&["failed"]).inc();
                return failure;
            }
        }
        let part = self.ready.pop_front()?;
        let bytes = part.len() as u64;
        let stored = if self.key.is_some() {
            units::stored_bytes(bytes)
        } else {
            bytes
        };
        self.reader.metrics.bytes_read.inc_by(stored);
        if let Some(session) = self.client.filter(|_| !self.is_preview) {
            self.reader.downloads.count_sent(session, stored);
        }
        Some(Ok(Ok(part)))
    }

    async fn fill(&mut self) -> Result<Result<(), CryptError>, ChunkRejection> {
        for _ in 0..READ_ATTEMPTS {
            let Some(window) = self.window_at(self.next_frame) else {
                self.reader.storage.damage.record_damaged(self.copy, true);
                return Err(ChunkRejection::CopyDamaged(self.copy));
            };
            match self.read_some(window).await {
                Ok((frames, parts)) => {
                    self.next_frame = window.first_frame + frames;
                    self.ready.extend(parts);
                    return Ok(Ok(()));
                }
                Err(WindowError::Unauthentic(error)) => return Ok(Err(error)),
                Err(error) => {
                    // Compaction may have moved the copy, or a deletion order may have removed it.
                    self.entry = self.reader.find_live_copy(self.copy).await?;
                    if self.window_at(self.next_frame) == Some(window) {
                        if let WindowError::Device(
                            error @ (DeviceError::Gone { .. } | DeviceError::Shortage { .. }),
                        ) = error
                        {
                            // The device may return soon. If it does not, its copies are reported lost
                            // together.
                            return Err(ChunkRejection::Devices(error.to_string()));
                        }
                        return Err(ChunkRejection::CopyDamaged(self.copy));
                    }
                }
            }
        }
        Err(ChunkRejection::Overloaded)
    }

    /// Reads and verifies the first frames of `window`. Returns their number, and their data in parts.
    async fn read_some(&mut self, window: Window) -> Result<(u32, Vec<Bytes>), WindowError> {
        let opened = self.reader.storage.devices.get(window.device)?;
        if self.client.is_some() {
            opened.monitor.time_share.record_client();
        }
        let prefetches = !self.has_prefetched && window.frames >= PART_FRAMES;
        // Even a read that does not wait starts the kernel's read-ahead, which would cost a spinning disk another seek.
        if !(prefetches && window.frames > WINDOW_FRAMES && opened.device.is_spinning()) {
            let first = window.truncate(PART_FRAMES);
            match read_frames(
                &*opened.device,
                &first,
                Wait::Never,
                &self.reader.buffers,
                self.key.as_ref(),
            ) {
                // The blocking read below reports any damage.
                Err(WindowError::Device(_) | WindowError::Damaged) => {}
                read => return Ok((first.frames, read?)),
            }
        }
        // The later pieces are on other devices, which can work at the same time.
        let mut later = Vec::new();
        if prefetches {
            self.has_prefetched = true;
            later.extend(
                std::iter::successors(Some(window), |last| self.window_at(last.frames().end)).skip(1),
            );
        }
        let monitor = Arc::clone(&opened.monitor);
        drop(opened);
        let buffers = Arc::clone(&self.reader.buffers);
        let key = self.key.clone();
        let storage = Arc::downgrade(&self.reader.storage);
        let read = move |device: &dyn Device| {
            let is_cached = prefetches && prefetch(&storage, device, &window);
            let first = window.truncate(if is_cached { PART_FRAMES } else { WINDOW_FRAMES });
            read_frames(device, &first, Wait::ForMedium, &buffers, key.as_ref())
                .map(|parts| (first.frames, parts))
                .inspect_err(|error| report_damage(&storage, &first, error))
        };
        let later = futures::future::join_all(later.into_iter().map(|window| self.reader.prefetch(window)));
        // A device that is offline returns that error again when its piece is read.
        futures::future::join(monitor.call(read), later).await.0
    }

    /// Returns the requested frames from `frame` to the end of its piece.
    fn window_at(&self, frame: u32) -> Option<Window> {
        let (first_frame, row) = self
            .entry
            .pieces
            .iter()
            .find(|(first_frame, piece)| (*first_frame..first_frame + piece.frames).contains(&frame))?;
        let end = self.end_frame.min(first_frame + row.frames);
        (frame < end).then(|| Window {
            device: row.device,
            location: row.location(),
            piece: row.header(self.copy, *first_frame),
            first_frame: frame,
            frames: end - frame,
        })
    }
}

/// Returns whether `window` is in the page cache. After a failure, the frames before the bad sector can still be read.
fn prefetch(storage: &Weak<Storage>, device: &dyn Device, window: &Window) -> bool {
    window.prefetch(device).unwrap_or_else(|error| {
        report_damage(storage, window, &error.into());
        false
    })
}

/// Reports the copy if `error` shows that it is damaged or lost. Blocks.
fn report_damage(storage: &Weak<Storage>, window: &Window, error: &WindowError) {
    let lost = match error {
        WindowError::Unauthentic(_)
        | WindowError::Device(DeviceError::Gone { .. } | DeviceError::Shortage { .. }) => return,
        WindowError::Damaged => false,
        WindowError::Device(_) => true,
    };
    let Some(storage) = storage.upgrade() else { return };
    let copy = window.piece.copy;
    match storage.fat.is_live(window.device, window.location, &window.piece) {
        // Compaction has moved the copy, or a deletion order has removed it.
        Ok(false) => {}
        Ok(true) if storage.damage.is_pending(copy) => {}
        Ok(true) => {
            tracing::warn!(%copy, frame = window.first_frame, device = %window.device, %error, "cannot read a copy; reporting it as damaged or lost");
            storage.damage.record_read_failure(window.device, copy, lost);
        }
        Err(error) => tracing::warn!(%copy, %error, "cannot look up a copy after a failed read"),
    }
}
