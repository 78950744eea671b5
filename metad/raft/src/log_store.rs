//! openraft's log storage, implemented on the log database. Appends are written without a sync and completed
//! by the flusher. Votes, truncations and purges are synced before they return. The newest entries are also
//! cached in memory, because each is read for applying right after it was appended.
//!
//! openraft makes all writes sequentially from one task. Readers run on other tasks.

use super::flusher::Flusher;
use super::health::Health;
use super::log_check::{StoredEnds, corrupt, log_mark, vote_mark};
use super::metrics::Metrics;
use super::recovery::LogMirror;
use super::types::{
    EncodedEntry, Entry, LogId, OpenGuard, TypeConfig, Vote, decode, decode_entry, decode_header, encode,
    encode_entry, fatal,
};
use bytes::Bytes;
use futures::stream::{self, Stream, TryStreamExt};
use openraft::EntryPayload;
use openraft::alias::LeaderIdOf;
use openraft::entry::RaftEntry;
use openraft::errors::LeaderChanged;
use openraft::storage::{
    IOFlushed, LeaderBoundedStreamError, LeaderBoundedStreamResult, LogState, RaftLogReader, RaftLogStorage,
};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Weak};
use ullage_metad_store::{Error, HighWater, LogDatabase, LogEntry};
use ullage_transport::supervisor::Supervisor;

/// Maximum size of the in-memory cache of the newest entries.
const RECENT_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Maximum size of the entries that are read from disk at once.
const READ_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum size of the commands that openraft holds in one batch to apply, and again in the batches that it reads ahead.
const APPLY_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The number of entries that openraft reads ahead. A single batch can be longer.
const APPLY_PREFETCH_ENTRIES: u64 = 1024;

/// The last purged entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeMark {
    pub log_id: LogId,
    /// Cumulative length of the log up to and including that entry.
    pub length: u64,
}

/// Log metadata that is cached in memory.
struct LogMetadata {
    vote: Option<Vote>,
    purged: Option<PurgeMark>,
    /// Index of the first entry in the database, purged or not, if any. A group's log starts at 0, but
    /// openraft does not guarantee that.
    first: Option<u64>,
    last: Option<LogId>,
    /// Cumulative length of the log up to and including the last entry, in bytes since the very first entry.
    length: u64,
    /// The newest entries, consecutive up to `last`, each with its encoded length.
    recent: VecDeque<(Entry, u64)>,
    recent_bytes: u64,
    /// The newest commit marker, if it has not been written yet. It is written with the next append, or when
    /// the log is closed.
    committed: Option<Option<LogId>>,
}

impl LogMetadata {
    fn cache_entry(&mut self, entry: Entry, bytes: u64) {
        self.recent_bytes += bytes;
        self.recent.push_back((entry, bytes));
        while self.recent_bytes > RECENT_BYTES_MAX
            && let Some((_, bytes)) = self.recent.pop_front()
        {
            self.recent_bytes -= bytes;
        }
    }

    fn evict_from(&mut self, first: u64) {
        while self
            .recent
            .back()
            .is_some_and(|(entry, _)| entry.index() >= first)
            && let Some((_, bytes)) = self.recent.pop_back()
        {
            self.recent_bytes -= bytes;
        }
    }

    fn evict_up_to(&mut self, last: u64) {
        while self
            .recent
            .front()
            .is_some_and(|(entry, _)| entry.index() <= last)
            && let Some((_, bytes)) = self.recent.pop_front()
        {
            self.recent_bytes -= bytes;
        }
    }

    fn first_index(&self) -> u64 {
        let after_purged = self.purged.map_or(0, |mark| mark.log_id.index + 1);
        self.first.map_or(after_purged, |first| first.max(after_purged))
    }

    /// Returns the part of `range` that the log contains.
    fn contained(&self, range: Range<u64>) -> Range<u64> {
        let end = self.last.map_or(0, |last| last.index + 1);
        range.start.max(self.first_index())..range.end.min(end)
    }

    /// Returns the entries of `range` if all of them are cached.
    fn cached_entries(&self, range: &Range<u64>, bytes_max: usize) -> Option<Vec<Entry>> {
        let first = self.recent.front()?.0.index();
        let skip = usize::try_from(range.start.checked_sub(first)?).ok()?;
        let count = usize::try_from(range.end - range.start).ok()?;
        if skip + count > self.recent.len() {
            return None;
        }
        let mut bytes = 0;
        let mut found = Vec::with_capacity(count.min(4096));
        for (entry, length) in self.recent.range(skip..skip + count) {
            bytes += length;
            if bytes > bytes_max as u64 && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Some(found)
    }
}

struct Shared {
    // Dropped first, so that it completes pending appends while the database is still open.
    flusher: Flusher,
    log: Arc<LogDatabase>,
    high_water: Arc<HighWater>,
    mirrors: Option<Arc<dyn LogMirror>>,
    ends: Mutex<LogMetadata>,
    metrics: Metrics,
}

impl Drop for Shared {
    fn drop(&mut self) {
        let ends = self.ends.get_mut();
        let Some(committed) = ends.committed.take() else {
            return;
        };
        let written = encode(&committed)
            .map_err(|error| error.to_string())
            .and_then(|mark| self.log.put_committed(&mark).map_err(|error| error.to_string()));
        if let Err(error) = written {
            tracing::debug!(
                error,
                "cannot write the commit marker; the next start will apply the remaining entries later"
            );
        }
    }
}

/// The Raft log. Clones are readers of the same log.
#[derive(Clone)]
pub struct LogStore {
    shared: Arc<Shared>,
    health: Health,
    // Declared after `shared`, so that it is dropped once the log is closed.
    _guard: Option<OpenGuard>,
}

impl LogStore {
    /// Returns a weak reference, which does not keep the database open.
    pub(super) fn database(&self) -> Weak<LogDatabase> {
        Arc::downgrade(&self.shared.log)
    }

    /// Takes ownership of `log` and starts its sync thread.
    ///
    /// # Errors
    /// Fails if the log cannot be read or is corrupt.
    pub(super) fn new(
        log: LogDatabase,
        high_water: Arc<HighWater>,
        mirrors: Option<Arc<dyn LogMirror>>,
        metrics: Metrics,
        supervisor: &Supervisor,
    ) -> Result<Self, Error> {
        let StoredEnds {
            vote,
            purged,
            last,
            length,
        } = StoredEnds::read(&log)?;
        // Opening the database has flushed everything that it recovered.
        high_water.record_durable(vote.map(vote_mark), last.map(log_mark))?;
        let purged_index = purged.map(|mark| mark.log_id.index);
        let first = log
            .first()?
            .filter(|_| last.map(|last| last.index) > purged_index);
        let ends = LogMetadata {
            vote,
            purged,
            first,
            last,
            length,
            recent: VecDeque::new(),
            recent_bytes: 0,
            committed: None,
        };
        let log = Arc::new(log);
        let flusher = Flusher::start(
            Arc::clone(&log),
            Arc::clone(&high_water),
            mirrors.clone(),
            metrics.clone(),
            supervisor,
        )?;
        let shared = Shared {
            flusher,
            log,
            high_water,
            mirrors,
            ends: Mutex::new(ends),
            metrics,
        };
        let store = Self {
            shared: Arc::new(shared),
            health: Health::default(),
            _guard: None,
        };
        store.update_size_metric();
        Ok(store)
    }

    /// Makes the log report corruption to `health`.
    pub(super) fn with_health(self, health: Health) -> Self {
        Self { health, ..self }
    }

    /// Converts `error` for openraft, which then stops. Corruption is recorded.
    fn fatal(&self, error: Error) -> io::Error {
        self.health.record_error(&error);
        fatal(error)
    }

    /// Moves the high-water mark to the end of the log, after a write that has synced all earlier ones too.
    fn record_durable(&self) -> io::Result<()> {
        // The mirrors need the vote, and must never be behind the mark.
        if let Some(mirrors) = &self.shared.mirrors {
            mirrors.sync(&self.shared.log).map_err(fatal)?;
        }
        let (vote, last) = {
            let ends = self.ends();
            (ends.vote.map(vote_mark), ends.last.map(log_mark))
        };
        self.shared.high_water.record_durable(vote, last).map_err(fatal)
    }

    fn invalidate_mirrors(&self) -> io::Result<()> {
        self.shared
            .mirrors
            .as_deref()
            .map_or(Ok(()), LogMirror::invalidate)
            .map_err(fatal)
    }

    /// Makes the log hold `guard` while it is open.
    pub(super) fn with_guard(self, guard: OpenGuard) -> Self {
        Self {
            _guard: Some(guard),
            ..self
        }
    }

    /// Returns the size of the log after entry `index`, or of the whole retained log if `index` is purged or
    /// `None`.
    pub fn bytes_after(&self, index: Option<u64>) -> Result<u64, Error> {
        let (purged, length) = {
            let ends = self.ends();
            (ends.purged, ends.length)
        };
        let purged_length = purged.map_or(0, |mark| mark.length);
        // The database may still hold entries that were purged.
        let kept = index.filter(|index| Some(*index) > purged.map(|mark| mark.log_id.index));
        let before = kept.map(|index| self.length_at(index)).transpose()?.flatten();
        Ok(length.saturating_sub(before.unwrap_or(purged_length)))
    }

    /// Returns the highest index, not above `limit`, that can be purged while at least `keep_bytes` of log
    /// remain.
    pub fn purge_target(&self, keep_bytes: u64, limit: u64) -> Result<Option<u64>, Error> {
        let (first, last, length) = {
            let ends = self.ends();
            (ends.first_index(), ends.last.map(|last| last.index), ends.length)
        };
        let Some(last) = last else { return Ok(None) };
        let (mut low, mut high) = (first, limit.min(last).saturating_add(1).max(first));
        // Binary search for the longest prefix that is followed by at least `keep_bytes`.
        while low < high {
            let middle = low + (high - low) / 2;
            let before = self.length_at(middle)?.unwrap_or(0);
            if length.saturating_sub(before) >= keep_bytes {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok((low > first).then(|| low - 1))
    }

    /// Deletes the SST files of purged entries to free disk space.
    pub fn reclaim(&self) -> Result<(), Error> {
        let purged = self.ends().purged;
        purged.map_or(Ok(()), |mark| self.shared.log.reclaim(mark.log_id.index))
    }

    fn ends(&self) -> MutexGuard<'_, LogMetadata> {
        self.shared.ends.lock()
    }

    fn length_at(&self, index: u64) -> Result<Option<u64>, Error> {
        let Some(stored) = self.shared.log.get(index)? else {
            return Ok(None);
        };
        let header = decode_header(index, &stored).map_err(corrupt);
        Ok(Some(
            header
                .inspect_err(|error| self.health.record_error(error))?
                .length,
        ))
    }

    fn update_size_metric(&self) {
        let ends = self.ends();
        let retained = ends.length - ends.purged.map_or(0, |mark| mark.length).min(ends.length);
        self.shared
            .metrics
            .log_bytes
            .set(i64::try_from(retained).unwrap_or(i64::MAX));
    }

    /// Returns the entries of `range` that the log contains, in order and without gaps. Stops before their
    /// total size exceeds `bytes_max`, but returns at least one entry if there is one.
    fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<Entry>, Error> {
        let contained = {
            let ends = self.ends();
            let contained = ends.contained(range);
            if contained.is_empty() {
                return Ok(Vec::new());
            }
            if let Some(found) = ends.cached_entries(&contained, bytes_max) {
                return Ok(found);
            }
            contained
        };
        let stored = self.shared.log.entries(contained.clone(), bytes_max)?;
        let missing = |reason| Error::Corrupt {
            database: "log",
            reason,
        };
        let purged_meanwhile = || self.ends().first_index() > contained.start;
        let mut found = Vec::with_capacity(stored.len());
        for ((index, stored), expected) in stored.iter().zip(contained.clone()) {
            if *index != expected {
                if purged_meanwhile() {
                    return self.read(contained, bytes_max);
                }
                return Err(missing(format!("log entry {expected} is missing")));
            }
            let entry = decode_entry(*index, stored).map_err(corrupt)?;
            found.push(entry);
        }
        let complete = found.len() as u64 == contained.end - contained.start;
        if found.is_empty() || (!complete && bytes_max == usize::MAX) {
            if purged_meanwhile() {
                return self.read(contained, bytes_max);
            }
            return Err(missing(format!(
                "log entries in the range {contained:?} are missing"
            )));
        }
        Ok(found)
    }

    /// Returns `entry` with its command, if `entries_stream` has omitted it. The entry is committed and not yet applied, so
    /// Raft neither truncates nor purges it.
    pub(super) fn load_command(&self, entry: Entry) -> io::Result<Entry> {
        if !matches!(&entry.payload, EntryPayload::Normal(command) if command.0.is_empty()) {
            return Ok(entry);
        }
        let index = entry.index();
        let mut stored = self
            .read(index..index + 1, usize::MAX)
            .map_err(|error| self.fatal(error))?;
        stored
            .pop()
            .filter(|stored| stored.log_id == entry.log_id)
            .ok_or_else(|| io::Error::other(format!("log entry {index} was removed before it was applied")))
    }

    /// Streams the entries of `range` in batches, checking `allowed` before and after each batch is read.
    fn stream_batches<E>(
        &self,
        range: Range<u64>,
        allowed: impl Fn(&Self) -> Result<(), E> + Send,
    ) -> impl Stream<Item = Result<Entry, E>> + Send
    where
        E: From<io::Error> + Send,
    {
        let start = (self.clone(), range, VecDeque::new(), allowed);
        stream::unfold(start, |(store, mut range, mut read, allowed)| async move {
            if read.is_empty() && !range.is_empty() {
                let checked = allowed(&store)
                    .and_then(|()| {
                        store
                            .read(range.clone(), READ_BYTES_MAX)
                            .map_err(|error| store.fatal(error).into())
                    })
                    .and_then(|entries| allowed(&store).map(|()| entries));
                match checked {
                    Ok(entries) => read = VecDeque::from(entries),
                    Err(error) => return Some((Err(error), (store, 0..0, VecDeque::new(), allowed))),
                }
                range.start = read.back().map_or(range.end, |entry| entry.index() + 1);
            }
            read.pop_front()
                .map(|entry| (Ok(entry), (store, range, read, allowed)))
        })
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&start) => start,
        Bound::Excluded(&start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&end) => end.saturating_add(1),
        Bound::Excluded(&end) => end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.read(bounds(&range), usize::MAX)
            .map_err(|error| self.fatal(error))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.ends().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self.read(start..end, READ_BYTES_MAX) {
            // Only replication reads this way. An error would stop this node, whose vote may be needed until the
            // member has caught up from another leader. openraft retries after an empty result.
            Err(error) if error.is_damage() => {
                self.health.record_damage(error.to_string());
                Ok(Vec::new())
            }
            read => read.map_err(fatal),
        }
    }

    /// openraft uses this only to apply entries, and collects the whole stream in memory. A command that exceeds its share of
    /// [`APPLY_BYTES_MAX`] is therefore left empty, and the state machine reads it with [`LogStore::load_command`].
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let range = bounds(&range);
        let share = APPLY_BYTES_MAX / range.end.saturating_sub(range.start).max(APPLY_PREFETCH_ENTRIES);
        let entries = self.stream_batches(range, |_: &Self| Ok::<(), io::Error>(()));
        Box::pin(entries.map_ok(move |mut entry| {
            if let EntryPayload::Normal(command) = &mut entry.payload
                && command.0.len() as u64 > share
            {
                command.0 = Bytes::new();
            }
            entry
        }))
    }

    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: LeaderIdOf<TypeConfig>,
        range: RB,
    ) -> impl Stream<Item = LeaderBoundedStreamResult<TypeConfig>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let leads = move |store: &Self| match store.ends().vote {
            Some(vote) if vote.leader_id() == &leader && vote.is_committed() => Ok(()),
            vote => Err(LeaderBoundedStreamError::LeaderChanged(LeaderChanged::new(
                leader, vote,
            ))),
        };
        Box::pin(self.stream_batches(bounds(&range), leads))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let ends = self.ends();
        Ok(LogState {
            last_purged_log_id: ends.purged.map(|mark| mark.log_id),
            last_log_id: ends.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.shared
            .log
            .put_vote(&encode(vote)?)
            .map_err(|error| self.fatal(error))?;
        self.ends().vote = Some(*vote);
        self.record_durable()
    }

    /// The marker is written with the next append. A separate unsynced write would gain nothing: a power
    /// failure would leave an older marker in either case.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.shared.log.check().map_err(|error| self.fatal(error))?;
        self.ends().committed = Some(committed);
        self.shared
            .high_water
            .record_commit(committed.map(log_mark))
            .map_err(fatal)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let unwritten = self.ends().committed;
        let committed = match unwritten {
            Some(committed) => committed,
            None => {
                let stored = self.shared.log.committed().map_err(|error| self.fatal(error))?;
                stored.map_or(Ok(None), |stored| decode(&stored))?
            }
        };
        // After a power failure, the marker may have survived while the entries that it refers to did not.
        Ok(committed.min(self.ends().last))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let (mut length, committed) = {
            let mut ends = self.ends();
            (ends.length, ends.committed.take())
        };
        let committed = committed.map(|committed| encode(&committed)).transpose()?;
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut encoded: Vec<EncodedEntry> = Vec::with_capacity(entries.len());
        for entry in &entries {
            let next = encode_entry(entry, length)?;
            length += next.len();
            self.shared.metrics.entry_bytes.observe(next.len() as f64);
            encoded.push(next);
        }
        let written = encoded.iter().map(|entry| LogEntry {
            index: entry.index,
            header: &entry.header,
            payload: &entry.payload,
        });
        self.shared
            .log
            .append(written, committed.as_deref())
            .map_err(|error| self.fatal(error))?;
        self.shared.metrics.entries.inc_by(entries.len() as u64);
        self.shared.metrics.append_entries.observe(entries.len() as f64);
        {
            let mut ends = self.ends();
            ends.length = length;
            for (entry, encoded) in entries.into_iter().zip(&encoded) {
                ends.first.get_or_insert(entry.index());
                ends.last = Some(entry.log_id());
                ends.cache_entry(entry, encoded.len());
            }
        }
        self.update_size_metric();
        let last = self.ends().last;
        self.shared.high_water.record_append(last.map(log_mark));
        self.shared.flusher.push(callback);
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let first = last_log_id.map_or(0, |last| last.index + 1);
        let purged = {
            let ends = self.ends();
            if ends.last.is_none_or(|last| last.index < first) {
                return Ok(());
            }
            ends.purged
        };
        let (last, length) = match (last_log_id, purged) {
            (Some(last), Some(mark)) if last.index <= mark.log_id.index => (Some(mark.log_id), mark.length),
            (None, Some(mark)) => (Some(mark.log_id), mark.length),
            (None, None) => (None, 0),
            (Some(last), _) => {
                let length = self.length_at(last.index).map_err(|error| self.fatal(error))?;
                let length =
                    length.ok_or_else(|| io::Error::other(format!("log entry {last} is missing")))?;
                (Some(last), length)
            }
        };
        self.invalidate_mirrors()?;
        self.shared
            .high_water
            .prepare_truncation(last.map(log_mark))
            .map_err(fatal)?;
        self.shared
            .log
            .truncate(first)
            .map_err(|error| self.fatal(error))?;
        {
            let mut ends = self.ends();
            ends.evict_from(first);
            ends.first = ends.first.filter(|existing| *existing < first);
            (ends.last, ends.length) = (last, length);
        }
        self.update_size_metric();
        self.record_durable()
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        // After a snapshot was installed, the log may end before `log_id`.
        if self.ends().last < Some(log_id) {
            self.invalidate_mirrors()?;
        }
        let length = self
            .length_at(log_id.index)
            .map_err(|error| self.fatal(error))?
            .unwrap_or_else(|| self.ends().length);
        let mark = PurgeMark { log_id, length };
        self.shared
            .log
            .purge(&encode(&mark)?)
            .map_err(|error| self.fatal(error))?;
        {
            let mut ends = self.ends();
            ends.evict_up_to(log_id.index);
            ends.purged = Some(mark);
            let remains = ends.last > Some(log_id);
            ends.first = remains.then_some(log_id.index + 1);
            ends.last = ends.last.max(Some(log_id));
        }
        self.update_size_metric();
        self.record_durable()
    }
}

/// Returns the first entries of `range`, which must be applied already, as commands. Raft's own entries are empty. Returns none if the first
/// one is purged.
pub(super) fn read_commands(log: &LogDatabase, range: Range<u64>) -> Result<Vec<Bytes>, Error> {
    let stored = log.entries(range.clone(), READ_BYTES_MAX)?;
    // Purged entries stay on disk for a while. If a snapshot replaced them, they may never have been committed.
    let purged = log
        .purged()?
        .map(|mark| decode::<PurgeMark>(&mark))
        .transpose()
        .map_err(corrupt)?;
    if purged.is_some_and(|mark| mark.log_id.index >= range.start) {
        return Ok(Vec::new());
    }
    let consecutive = stored
        .iter()
        .zip(range)
        .take_while(|((index, _), expected)| index == expected);
    consecutive
        .map(
            |((index, stored), _)| match decode_entry(*index, stored).map_err(corrupt)?.payload {
                EntryPayload::Normal(command) => Ok(command.0),
                EntryPayload::Blank | EntryPayload::Membership(_) => Ok(Bytes::new()),
            },
        )
        .collect()
}
