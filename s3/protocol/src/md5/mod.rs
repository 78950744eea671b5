//! MD5 for ETags, using multi-buffer SIMD hashing across concurrent uploads.
//!
//! MD5 is the most expensive part of a large PUT, because every step depends on the previous one. Independent
//! messages have no such dependency, so the bodies of concurrent uploads are hashed in parallel SIMD lanes
//! (`kernel.rs`).
//!
//! Each hasher queues incoming bytes. Once enough have accumulated, it offers them to its caller as a [`Backlog`], which any thread
//! can hash, alone or together with the bytes that other hashers have queued. If the caller ignores the backlog, the hasher
//! processes it itself a little later, so its memory is always bounded. Small bodies are hashed immediately.

mod kernel;
mod stream;

use bytes::Bytes;
use kernel::SIMD_WIDTH;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError, Weak};
use stream::{QueuedInput, Stream, hash_batch};

pub type Md5Digest = [u8; 16];

/// Bodies up to this size are hashed immediately, without queueing.
const UNBATCHED_BYTES_MAX: u64 = 4 * 1024;
/// The number of queued bytes that form a backlog. Hashing them takes long enough to be worth waking another thread.
const BACKLOG_BYTES: usize = 1024 * 1024;
/// The number of queued slices that form a backlog.
const BACKLOG_SLICES: usize = 48;
/// The number of queued bytes at which a hasher processes its own queue.
const QUEUED_BYTES_MAX: usize = 2 * BACKLOG_BYTES;
/// The same limit for all hashers together. Queued bytes are outside the gateway's memory budgets.
const TOTAL_QUEUED_BYTES_MAX: usize = 24 * BACKLOG_BYTES;
/// Maximum number of queued slices, because even a tiny slice can keep a whole read buffer alive. Connections
/// that fill their read buffers stay below this limit, and slower ones keep up without batching.
const QUEUED_SLICES_MAX: usize = 64;
/// The minimum number of queued bytes for a message to be included in another hasher's batch.
const BATCH_JOIN_BYTES_MIN: usize = 4 * 1024;
/// The number of messages considered for one batch. Those with the most queued bytes are included.
const BATCH_CANDIDATES: usize = 4 * SIMD_WIDTH;

/// The process-wide registry of messages that queue their bytes.
static BATCHER: Md5Batcher = Md5Batcher {
    messages: Mutex::new(Messages {
        all: Vec::new(),
        len_after_prune: 0,
    }),
};

/// The bytes in all inboxes.
static TOTAL_QUEUED_BYTES: AtomicUsize = AtomicUsize::new(0);

struct Md5Batcher {
    messages: Mutex<Messages>,
}

/// Registered messages, oldest first. Some may already have been dropped.
struct Messages {
    all: Vec<Weak<Message>>,
    /// The length of `all` after dropped messages were last pruned.
    len_after_prune: usize,
}

/// A message whose bytes are queued before they are hashed. `stream` must be locked before `inbox`, and a
/// thread that drains the inbox must hold both, which guarantees that bytes are hashed in order.
#[derive(Debug, Default)]
struct Message {
    stream: Mutex<Stream>,
    inbox: Mutex<Inbox>,
}

#[derive(Debug, Default)]
struct Inbox {
    pieces: VecDeque<Bytes>,
    bytes: usize,
}

impl Inbox {
    /// Counts a piece that is being added, and returns the bytes in all inboxes.
    fn count(&mut self, piece: &Bytes) -> usize {
        self.bytes += piece.len();
        TOTAL_QUEUED_BYTES.fetch_add(piece.len(), Ordering::Relaxed) + piece.len()
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        TOTAL_QUEUED_BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// These are the standard mutexes, because poisoning reveals a digest that a panic has left incomplete.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

impl Message {
    fn queued_bytes(&self) -> usize {
        lock(&self.inbox).bytes
    }

    /// Drains the inbox. The caller must hold the `stream` lock.
    fn take_queued<'a>(&self, stream: &'a mut Stream) -> QueuedInput<'a> {
        let mut inbox = mem::take(&mut *lock(&self.inbox));
        QueuedInput {
            stream,
            bytes: mem::take(&mut inbox.pieces),
        }
    }

    /// Hashes all of this message's queued bytes without involving other messages.
    fn flush(&self) {
        let mut stream = lock(&self.stream);
        hash_batch(&mut [self.take_queued(&mut stream)]);
    }

    /// Returns unhashed bytes to the front of the inbox, ahead of any that arrived in the meantime. The
    /// caller must hold the `stream` lock.
    fn requeue(&self, left: VecDeque<Bytes>) {
        let mut inbox = lock(&self.inbox);
        for piece in left.into_iter().rev() {
            inbox.count(&piece);
            inbox.pieces.push_front(piece);
        }
    }
}

impl Md5Batcher {
    fn join(&self, message: &Arc<Message>) {
        let mut messages = lock(&self.messages);
        if messages.all.len() > 2 * messages.len_after_prune + SIMD_WIDTH {
            messages.all.retain(|entry| entry.strong_count() > 0);
            messages.len_after_prune = messages.all.len();
        }
        messages.all.push(Arc::downgrade(message));
    }

    /// Hashes all queued bytes of `own`, and in the same SIMD passes as many of the other messages' queued
    /// bytes as is worthwhile.
    fn run_batch(&self, own: &Message) {
        // Another batch may be hashing these bytes, so check the queue after taking the lock.
        let own_stream = lock(&own.stream);
        if own.queued_bytes() == 0 {
            return;
        }
        let mut others: Vec<(usize, Arc<Message>)> = lock(&self.messages)
            .all
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|other| !std::ptr::eq(&**other, own))
            .map(|other| (other.queued_bytes(), other))
            .filter(|(bytes, _)| *bytes >= BATCH_JOIN_BYTES_MIN)
            .take(BATCH_CANDIDATES)
            .collect();
        others.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
        others.truncate(SIMD_WIDTH - 1);
        let mut streams = vec![(own, own_stream)];
        // A locked stream is being hashed by another thread, so skip it.
        streams.extend(
            others
                .iter()
                .filter_map(|(_, other)| Some((&**other, try_lock(&other.stream)?))),
        );
        let mut inputs: Vec<QueuedInput<'_>> = streams
            .iter_mut()
            .map(|(message, stream)| message.take_queued(stream))
            .collect();
        hash_batch(&mut inputs);
        let left: Vec<VecDeque<Bytes>> = inputs.into_iter().map(|input| input.bytes).collect();
        for ((message, _stream), left) in streams.iter().zip(left) {
            message.requeue(left);
        }
    }
}

/// The queued input of one hasher.
#[derive(Debug)]
pub struct Backlog(Arc<Message>);

impl Backlog {
    /// Whether enough input is queued to hash it. Another hasher's batch may have taken it.
    pub fn is_due(&self) -> bool {
        let inbox = lock(&self.0.inbox);
        inbox.bytes >= BACKLOG_BYTES || inbox.pieces.len() >= BACKLOG_SLICES
    }

    /// Hashes only this input, which finishes soonest.
    pub fn hash_alone(&self) {
        self.0.flush();
    }

    /// Hashes this input together with that of other hashers, which takes the least processor time in total.
    pub fn hash_in_batch(&self) {
        BATCHER.run_batch(&self.0);
    }
}

/// A streaming MD5 hasher that batches its work with other hashers. It queues up to 2 MiB of input, in a limited number of slices.
#[derive(Debug, Default)]
pub struct Md5Hasher {
    unbatched: Stream,
    shared: Option<Arc<Message>>,
}

impl Md5Hasher {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn update(&mut self, bytes: &Bytes) {
        if self.shared.is_none() && self.unbatched.bytes() + bytes.len() as u64 <= UNBATCHED_BYTES_MAX {
            self.unbatched.update(bytes);
            return;
        }
        let message = self.shared.get_or_insert_with(|| {
            let message = Arc::new(Message {
                stream: Mutex::new(mem::take(&mut self.unbatched)),
                inbox: Mutex::default(),
            });
            BATCHER.join(&message);
            message
        });
        let is_full = {
            let mut inbox = lock(&message.inbox);
            inbox.pieces.push_back(bytes.clone());
            let total = inbox.count(bytes);
            inbox.pieces.len() >= QUEUED_SLICES_MAX
                || inbox.bytes >= QUEUED_BYTES_MAX
                || total >= TOTAL_QUEUED_BYTES_MAX
        };
        if is_full {
            BATCHER.run_batch(message);
        }
    }

    /// Returns the queued input if it is due to be hashed.
    pub fn backlog(&self) -> Option<Backlog> {
        self.shared.clone().map(Backlog).filter(Backlog::is_due)
    }

    /// # Panics
    /// If another thread panicked while it hashed this input, because the digest would be wrong.
    pub fn finish(self) -> Md5Digest {
        let Some(message) = self.shared else {
            return self.unbatched.finish();
        };
        if message.queued_bytes() >= BATCH_JOIN_BYTES_MIN {
            BATCHER.run_batch(&message);
        }
        message.flush();
        assert!(
            !message.stream.is_poisoned(),
            "a thread panicked while it computed this MD5 digest"
        );
        mem::take(&mut *lock(&message.stream)).finish()
    }
}

/// A streaming MD5 hasher that processes its input immediately, without batching.
#[derive(Debug, Default)]
pub struct ScalarMd5(Stream);

impl ScalarMd5 {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub fn finish(self) -> Md5Digest {
        self.0.finish()
    }
}

/// Returns the MD5 digest of `bytes`.
pub fn md5(bytes: &[u8]) -> Md5Digest {
    let mut hasher = ScalarMd5::default();
    hasher.update(bytes);
    hasher.finish()
}

#[cfg(test)]
mod tests;
