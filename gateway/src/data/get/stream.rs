//! The bytes of an object as a stream, fetched in segments ahead of the client.
//!
//! The segment that the client needs next uses the memory that the read was admitted with; read-ahead borrows memory
//! only while there is plenty. When the session ends or the read's registration expires, the stream drops what it has
//! fetched ahead, registers again and locates the rest of the same version.

use super::choose::Links;
use super::fetch::{self, Segment, fetch};
use super::locate::Locator;
use super::verify::{FrameSpan, Opening};
use super::window::{Fetching, OneAtATime, Registered, Window};
use super::{Lookup, Object, ObjectName, Reading};
use crate::cluster::paths::Direction;
use crate::data::engine::Engine;
use crate::data::object_keys::ReadKey;
use crate::error::Error;
use crate::limits::{
    PRESSURE_LOOK, READ_ADMISSION_WAIT, READ_AHEAD_BYTES, READ_AHEAD_CHUNKS, READ_LIFE, SEGMENT_BYTES,
    SEGMENTS_IN_FLIGHT, SENT_COPIED_BYTES,
};
use crate::memory::Reservation;
use bytes::Bytes;
use futures::{FutureExt as _, Stream, stream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;
use ullage_model::ids::VersionId;
use ullage_model::limits::FRAME_BYTES;
use ullage_model::namespace::lookup::{ByteRange, LocatedSpan, SpanLocation};
use ullage_model::namespace::rows::Extent;
use ullage_model::units::{frames, stored_bytes};
use ullage_protocol::frames::BlobKey;

/// Times one read goes on under another session.
const SESSIONS_PER_READ: u32 = 3;
/// How long only its client drives a segment. It is well below the second after which a link counts as stalled.
const INLINE_TIME: Duration = Duration::from_millis(200);

impl Object {
    /// The plaintext bytes from `first` on, `bytes` of them, cut to the object. They need not be those named when
    /// it was opened, but then where they are is asked for again.
    #[must_use]
    pub fn read(self, first: u64, bytes: u64) -> ObjectStream {
        let first = first.min(self.version.bytes);
        let end = first.saturating_add(bytes).min(self.version.bytes);
        let locator = Locator::new(&self.version.content, self.spans, end);
        ObjectStream {
            version: self.version.version,
            engine: self.engine,
            name: self.name,
            reading: self.reading,
            locator,
            object_key: self.object_key,
            key: None,
            scheduled: first,
            delivered: first,
            position: Arc::new(AtomicU64::new(first)),
            end,
            window: Arc::default(),
            registered: None,
            copies: OneAtATime::default(),
            sessions: 1,
            failed: false,
        }
    }
}

/// Verified plaintext bytes, in order.
pub struct ObjectStream {
    version: VersionId,
    engine: Arc<Engine>,
    name: ObjectName,
    reading: Reading,
    locator: Locator,
    object_key: ReadKey,
    key: Option<Arc<BlobKey>>,
    /// Everything before was scheduled.
    scheduled: u64,
    /// Everything before was handed on.
    delivered: u64,
    /// `delivered` as the segments in flight see it.
    position: Arc<AtomicU64>,
    end: u64,
    /// What is fetched ahead of the client.
    window: Arc<Window>,
    /// While the window holds memory.
    registered: Option<Registered>,
    /// Pieces that were handed on as copies.
    copies: OneAtATime,
    sessions: u32,
    failed: bool,
}

impl std::fmt::Debug for ObjectStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "ObjectStream({}: {} of {})",
            self.version, self.delivered, self.end
        )
    }
}

impl ObjectStream {
    /// Plaintext bytes still to come.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.end - self.delivered
    }

    /// The next bytes; `None` after the last. After an error nothing more comes, and all that came was right.
    ///
    /// While memory is scarce they come in small copies, one at a time: the next waits until the last was dropped.
    /// Between two calls, what was fetched ahead may be taken away for others; it is fetched again then.
    ///
    /// # Errors
    /// When the bytes cannot be read and verified, or the read was cut.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.failed || self.delivered == self.end {
            return Ok(None);
        }
        // Until then it is the client that is waited for.
        self.copies.gone().await;
        if self.window.asked() {
            self.scheduled = self.delivered;
        }
        let next = self.next_or_fail().await;
        self.failed = next.is_err();
        if self.failed || self.delivered == self.end {
            // Nothing is ahead any more; what is handed on keeps its own memory.
            self.window = Arc::default();
            self.registered = None;
        }
        self.window.handed(self.engine.context.clock.monotonic());
        next.map(Some)
    }

    /// The same as a stream.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, Error>> + Send + 'static {
        stream::unfold(self, |mut reading| async move {
            let next = reading.next().await.transpose()?;
            Some((next, reading))
        })
    }

    async fn next_or_fail(&mut self) -> Result<Bytes, Error> {
        loop {
            if self.reading.session.has_ended() {
                self.sessions += 1;
                if self.sessions > SESSIONS_PER_READ {
                    return Err(Error::SessionLost);
                }
                self.register_again().await?;
            } else if self.is_overdue() {
                self.register_again().await?;
            }
            if let Some(piece) = self.piece() {
                self.delivered += piece.len() as u64;
                self.position.store(self.delivered, Ordering::Relaxed);
                return Ok(piece);
            }
            self.object_key
                .open(&self.engine.context.kek, &self.reading.session)
                .await?;
            self.schedule().await?;
            let window = &self.window;
            match std::future::poll_fn(|cx| window.poll_next(cx)).await {
                Some(Ok(bytes)) => window.set_rest(bytes),
                Some(Err(Error::SessionLost)) => self.reading.session.mark_ended(),
                // Its copies may have been deleted since the registration expired, so it is located again.
                Some(Err(_)) if self.is_overdue() => {}
                Some(Err(error)) => return Err(error),
                None => return Err(Error::UnexpectedAnswer("where bytes are")),
            }
        }
    }

    fn is_overdue(&self) -> bool {
        let now = self.engine.context.clock.monotonic();
        self.reading.reader.is_expired(now)
    }

    /// What is handed on of the segment in front: all of it, as long as there is memory. What a client was handed
    /// and does not take cannot be taken away again, so when memory is scarce it gets small copies, and the segment
    /// stays where it can be dropped.
    fn piece(&self) -> Option<Bytes> {
        if self.engine.read_memory.is_scarce() {
            let piece = self.window.cut(SENT_COPIED_BYTES)?;
            Some(self.copies.copy(&piece))
        } else {
            self.window.cut(usize::MAX)
        }
    }

    /// Copies may have been erased since the session ended or the read's registration expired. What is not handed on
    /// yet is located again, and must still be the same version.
    async fn register_again(&mut self) -> Result<(), Error> {
        self.window.clear();
        self.scheduled = self.delivered;
        self.reading = Reading::begin(&self.engine).await?;
        let range = ByteRange::From {
            first: self.delivered,
            bytes: self.end - self.delivered,
        };
        let answer = self.reading.ask(&self.name, range).await?;
        match Lookup::of(answer, |answer| answer)? {
            Lookup::Found(answer) if answer.version.version == self.version => {
                self.locator = Locator::new(&answer.version.content, answer.spans, self.end);
                Ok(())
            }
            _ => Err(Error::Cut(
                "the object was replaced or deleted after the read's registration had expired",
            )),
        }
    }

    /// Starts segments until the window is full: the one at the head in the read's own memory, further ones as
    /// far as there is memory for them now. A client that takes nothing keeps what was fetched ahead for it, so
    /// reading ahead leaves half of the memory to reads that are yet to come.
    async fn schedule(&mut self) -> Result<(), Error> {
        while self.scheduled < self.end && self.window.in_flight() < SEGMENTS_IN_FLIGHT {
            let span = self
                .locator
                .span_at(&self.reading.session, self.scheduled)
                .await?;
            if let SpanLocation::Inline(sealed) = &span.place {
                let bytes = self.open_inline(&span, sealed)?;
                self.scheduled += bytes.len() as u64;
                self.window.push(Box::pin(std::future::ready(Ok(bytes))), None);
                continue;
            }
            let wanted = self.end - self.scheduled;
            let links = match &span.place {
                SpanLocation::Chunk { row, .. } if wanted > SEGMENT_BYTES.0 => {
                    Links::of(&self.engine.context.flows, row)
                }
                _ => Links::default(),
            };
            let usual = READ_AHEAD_BYTES
                .0
                .min(span.extent.chunk_bytes * READ_AHEAD_CHUNKS);
            if self.scheduled - self.delivered >= usual.max(links.read_ahead()) {
                return Ok(());
            }
            let is_head = self.window.in_flight() == 0;
            let (memory, most) = if is_head {
                self.head_memory(wanted, links).await?
            } else {
                let most = links.segment_bytes();
                match self.engine.read_memory.try_borrow(most.min(wanted)) {
                    Some(borrowed) => (Arc::new(borrowed), most),
                    None => return Ok(()),
                }
            };
            let segment = self.segment(span, most)?;
            self.scheduled += segment.bytes as u64;
            let engine = Arc::clone(&self.engine);
            let session = Arc::clone(&self.reading.session);
            let mut fetching: Fetching = Box::pin(fetch(engine, session, segment, Arc::clone(&memory)));
            if !is_head || self.scheduled < self.end {
                fetching = in_background(fetching);
            }
            self.window.push(fetching, Some(&memory));
        }
        Ok(())
    }

    /// Memory for the segment at the head, and how many bytes that may have. It is short, so that first bytes come
    /// soon, unless one request can fetch all that is `wanted` and the links are not known to be slow.
    async fn head_memory(&mut self, wanted: u64, links: Links) -> Result<(Arc<Reservation>, u64), Error> {
        let own = self.own_memory().await?;
        let (short, long) = SEGMENT_BYTES;
        if (short + 1..=long).contains(&wanted)
            && !links.are_slow()
            && let Some(borrowed) = self.engine.read_memory.try_borrow(wanted)
        {
            return Ok((Arc::new(borrowed), long));
        }
        Ok((own, short))
    }

    /// The memory that the read is admitted with. A read that gave way has been admitted before: it waits for up to
    /// [`READ_LIFE`]. A new read waits longer than usual while slow vendors are what holds the memory.
    async fn own_memory(&mut self) -> Result<Arc<Reservation>, Error> {
        if let Some(own) = self.window.own() {
            return Ok(own);
        }
        let needed = SEGMENT_BYTES.0.min(self.end - self.delivered);
        let context = &self.engine.context;
        let began = context.clock.monotonic();
        let own = loop {
            let admitted = self.admitted(needed).await;
            let waited = context.clock.monotonic().saturating_sub(began);
            match admitted {
                Err(Error::SlowDown(_))
                    if self.registered.is_some()
                        || (waited < READ_ADMISSION_WAIT && context.flows.has_backlog(Direction::Read)) =>
                {
                    if waited >= READ_LIFE {
                        return Err(Error::Cut("it waited too long for the gateway's read memory"));
                    }
                    tokio::time::sleep(PRESSURE_LOOK).await;
                }
                admitted => break Arc::new(admitted?),
            }
        };
        self.window.set_own(Arc::clone(&own));
        if self.registered.is_none() {
            self.registered = Some(self.engine.windows.register(&self.window));
        }
        Ok(own)
    }

    /// Reserves memory. While it waits, reads whose clients take nothing give way.
    async fn admitted(&self, bytes: u64) -> Result<Reservation, Error> {
        let memory = &self.engine.read_memory;
        if let Some(reservation) = memory.try_reserve(bytes) {
            return Ok(reservation);
        }
        let mut admission = std::pin::pin!(memory.admit(bytes));
        loop {
            // Polled first: what is given back goes to those who wait already.
            if let Ok(admitted) = tokio::time::timeout(Duration::ZERO, &mut admission).await {
                return admitted;
            }
            let now = self.engine.context.clock.monotonic();
            self.engine.windows.make_room(bytes, now);
            if let Ok(admitted) = tokio::time::timeout(PRESSURE_LOOK, &mut admission).await {
                return admitted;
            }
        }
    }

    /// The part of `span` that starts where scheduling stands and ends with the span, the range, the last whole
    /// frame within `most` bytes, or the run ([`fetch::run`]), so that all reads of the chunk ask for the same.
    fn segment(&mut self, span: LocatedSpan, most: u64) -> Result<Segment, Error> {
        let key = self.key_of(&span.extent)?;
        let SpanLocation::Chunk { index, offset, row } = span.place else {
            return Err(Error::UnexpectedAnswer("where bytes are"));
        };
        let unsound = Error::UnexpectedAnswer("where bytes are");
        let start = self
            .scheduled
            .checked_sub(span.offset)
            .and_then(|into| offset.checked_add(into));
        let start = start.ok_or_else(|| unsound.clone())?;
        let left = span
            .offset
            .saturating_add(span.bytes)
            .min(self.end)
            .saturating_sub(self.scheduled);
        let first = start / FRAME_BYTES;
        let run_end = (fetch::run(first) + 1) * SEGMENT_BYTES.1;
        let window_end = (first * FRAME_BYTES).saturating_add(most).min(run_end);
        let stop = start.saturating_add(left).min(window_end);
        let frame_span = FrameSpan {
            index,
            chunk_plaintext_bytes: row.plaintext_bytes,
            chunk_bytes: span.extent.chunk_bytes,
            blob_bytes: span.extent.blob_bytes,
            first,
            count: stop.div_ceil(FRAME_BYTES).saturating_sub(first),
        };
        let skip = start % FRAME_BYTES;
        if stop <= start || !frame_span.is_sound() || skip + (stop - start) > frame_span.plaintext_bytes() {
            return Err(unsound);
        }
        let source = self.locator.source().cloned().ok_or(unsound)?;
        Ok(Segment {
            key,
            span: frame_span,
            row,
            // Both are below the length of a chunk.
            skip: usize::try_from(skip).unwrap_or(usize::MAX),
            bytes: usize::try_from(stop - start).unwrap_or(usize::MAX),
            source,
            offset: self.scheduled,
            client_position: Arc::clone(&self.position),
            request_id: self.name.request_id,
        })
    }

    /// The wanted bytes of a blob that came with its place: opened at once.
    fn open_inline(&mut self, span: &LocatedSpan, sealed: &Bytes) -> Result<Bytes, Error> {
        let extent = &span.extent;
        let unsound = || Error::UnexpectedAnswer("where bytes are");
        let start = extent.offset.checked_add(self.scheduled).ok_or_else(unsound)?;
        let stop = extent
            .offset
            .saturating_add(span.offset.saturating_add(span.bytes).min(self.end))
            .min(extent.blob_bytes);
        if stop <= start || sealed.len() as u64 != stored_bytes(extent.blob_bytes) {
            return Err(unsound());
        }
        let key = self.key_of(extent)?;
        let frame_span = FrameSpan {
            index: 0,
            chunk_plaintext_bytes: extent.blob_bytes,
            chunk_bytes: extent.blob_bytes.next_multiple_of(FRAME_BYTES),
            blob_bytes: extent.blob_bytes,
            first: 0,
            count: frames(extent.blob_bytes),
        };
        let mut plain = Vec::with_capacity(sealed.len());
        let mut opening = Opening::new(&key, frame_span);
        opening
            .push(sealed, &mut plain)
            .and_then(|()| opening.finish())
            .map_err(|error| Error::Unreadable {
                blob: extent.blob,
                reason: error.to_string(),
            })?;
        self.engine.context.metrics.read_bytes.inc_by(stop - start);
        // Both are at most the length of `plain`.
        let range = usize::try_from(start).unwrap_or(0)..usize::try_from(stop).unwrap_or(0);
        Ok(Bytes::from(plain).slice(range))
    }

    fn key_of(&mut self, extent: &Extent) -> Result<Arc<BlobKey>, Error> {
        match &self.key {
            Some(key) if key.blob() == extent.blob => Ok(Arc::clone(key)),
            _ => {
                let key = self.engine.context.kek.unwrap_data_key(
                    extent.blob,
                    &extent.key,
                    self.object_key.get(),
                )?;
                let key = Arc::new(BlobKey::new(extent.blob, &key));
                self.key = Some(Arc::clone(&key));
                Ok(key)
            }
        }
    }
}

/// Moves a segment to a task of its own if it is not complete after [`INLINE_TIME`]. The window is polled only while the
/// client asks for bytes, and a segment that made no progress in between would occupy its vendor's link and make it look
/// stalled to all other reads. Starting the task at once would decrypt bytes so early that they leave the processor's
/// cache before they are sent, which costs a tenth of the throughput on a fast network.
fn in_background(fetching: Fetching) -> Fetching {
    let inline = Arc::new(Mutex::new(Some(fetching)));
    let handover = Arc::downgrade(&inline);
    let continuing = async move {
        tokio::time::sleep(INLINE_TIME).await;
        let fetching = handover
            .upgrade()?
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()?;
        Some(fetching.await)
    };
    let mut task = AbortOnDropHandle::new(tokio::spawn(continuing.in_current_span()));
    Box::pin(std::future::poll_fn(move |cx| {
        let mut inline = inline.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Poll::Ready(fetched)) = inline.as_mut().map(|fetching| fetching.poll_unpin(cx)) {
            *inline = None;
            return Poll::Ready(fetched);
        }
        task.poll_unpin(cx).map(|joined| match joined {
            Ok(Some(fetched)) => fetched,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Ok(None) | Err(_) => Err(Error::Cut("the gateway is shutting down")),
        })
    }))
}
