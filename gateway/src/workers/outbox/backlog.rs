//! The worker's index of a queue: which entry of each key is next, and which keys are waiting for a retry.
//!
//! Entries of one key are delivered in order, so a failing entry holds back the later entries of its key. It
//! must not hold back other keys, however many entries pile up behind it. The index therefore stores only
//! entry numbers, at most [`NUMBERS_PER_KEY`] for each key, and the scan of the queue continues past the
//! rest. When a key has used up its numbers, the scan returns to the first entry that it skipped.
//!
//! Invariant: every undelivered entry below `cursor` is either in its key's `numbers`, or at or after its
//! key's `skipped`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::ids::BucketId;
use ullage_protocol::backoff::Backoff;

/// Limits the index to about 15 MB for keys with few entries. If this many keys fail at once, later keys
/// wait.
const KEYS_MAX: usize = 65_536;
const NUMBERS_PER_KEY: usize = 64;
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(250),
    max: Duration::from_secs(30),
};

/// Consecutive failures, and when to try again.
#[derive(Clone, Copy)]
pub(super) struct RetryState {
    pub(super) failures: u32,
    pub(super) until: Instant,
}

impl RetryState {
    pub(super) fn none() -> Self {
        Self {
            failures: 0,
            until: Instant::now(),
        }
    }

    /// Records a failure. Failures within one backoff delay count only once.
    pub(super) fn fail(&mut self) {
        let now = Instant::now();
        if now >= self.until {
            self.until = now + BACKOFF.delay(self.failures);
            self.failures = self.failures.saturating_add(1);
        }
    }
}

/// A bucket and a hash of a key, which may be 1 KiB long. A collision would only make two keys share their
/// order.
type KeyId = (BucketId, u64);

struct Key {
    /// Ascending and never empty. The first is the one that is ready, running or waiting for a retry.
    numbers: VecDeque<u64>,
    /// The first entry that did not fit into `numbers`.
    skipped: Option<u64>,
}

/// The right to deliver a key's next entry. It must be returned to [`Backlog::finish`] or
/// [`Backlog::retry_later`].
pub(super) struct Attempt {
    key: KeyId,
    pub(super) number: u64,
    /// The backoff of this entry, as opposed to that of the whole target.
    pub(super) backoff: RetryState,
}

#[derive(Default)]
pub(super) struct Backlog {
    /// The entry number at which the scan continues.
    cursor: u64,
    keys: BTreeMap<KeyId, Key>,
    /// Entries that have not been tried yet, by number.
    untried: BTreeMap<u64, Attempt>,
    /// Fewest failures first, then newest first: the order in which retries are most likely to succeed.
    retries: BTreeMap<(u32, Reverse<u64>), Attempt>,
}

impl Backlog {
    /// Returns where the scan continues, and how many more entries the index can accept.
    pub(super) fn scan_position(&self) -> (u64, usize) {
        (self.cursor, KEYS_MAX.saturating_sub(self.keys.len()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(super) fn untried(&self) -> usize {
        self.untried.len()
    }

    pub(super) fn has_retries(&self) -> bool {
        !self.retries.is_empty()
    }

    /// Records the next entry of the scan. Entries that are already indexed are ignored.
    pub(super) fn add(&mut self, number: u64, bucket: BucketId, key: &str) {
        self.cursor = number + 1;
        let id = (bucket, twox_hash::XxHash3_64::oneshot(key.as_bytes()));
        match self.keys.get_mut(&id) {
            None => {
                let (numbers, skipped) = (VecDeque::from([number]), None);
                self.keys.insert(id, Key { numbers, skipped });
                self.make_ready(id, number);
            }
            Some(key) if key.skipped.is_some() || key.numbers.back() >= Some(&number) => {}
            Some(key) if key.numbers.len() < NUMBERS_PER_KEY => key.numbers.push_back(number),
            Some(key) => key.skipped = Some(number),
        }
    }

    pub(super) fn take_oldest(&mut self) -> Option<Attempt> {
        self.untried.pop_first().map(|(_, attempt)| attempt)
    }

    pub(super) fn take_newest(&mut self) -> Option<Attempt> {
        self.untried.pop_last().map(|(_, attempt)| attempt)
    }

    /// Takes a failed entry whose backoff delay has passed.
    pub(super) fn take_retry(&mut self) -> Option<Attempt> {
        let now = Instant::now();
        let (&position, _) = self.retries.iter().find(|(_, it)| it.backoff.until <= now)?;
        self.retries.remove(&position)
    }

    pub(super) fn retry_later(&mut self, mut attempt: Attempt) {
        attempt.backoff.fail();
        let position = (attempt.backoff.failures, Reverse(attempt.number));
        self.retries.insert(position, attempt);
    }

    /// Moves on to the key's next entry. The finished one must be acknowledged before the scan continues.
    pub(super) fn finish(&mut self, attempt: &Attempt) {
        let Some(key) = self.keys.get_mut(&attempt.key) else {
            return;
        };
        key.numbers.pop_front();
        if let Some(&next) = key.numbers.front() {
            self.make_ready(attempt.key, next);
        } else {
            self.cursor = self.cursor.min(key.skipped.unwrap_or(u64::MAX));
            self.keys.remove(&attempt.key);
        }
    }

    fn make_ready(&mut self, key: KeyId, number: u64) {
        let backoff = RetryState::none();
        self.untried.insert(number, Attempt { key, number, backoff });
    }
}
