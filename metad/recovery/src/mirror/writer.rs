//! Feeds one mirror from the local log. Requests are queued for the disk's thread, so that all disks work at the same time.

use super::cipher::{MirrorKey, wanted_keys};
use super::disk::{BACKGROUND_TIMEOUT, COMMIT_TIMEOUT};
use super::files::Files;
use super::format::{BATCH_BYTES, Base, Batch, ENCRYPTED, Extent, FULL, LOG, Mirror, encode_record, frame};
use crate::backup::{self, Header};
use crate::history::Stamp;
use crate::restore::backup_header;
use bytes::Bytes;
use prometheus::IntCounter;
use std::io;
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::detached::Worker;
use ullage_metad_raft::stored::{APPLIED_ROW, MEMBERSHIP_ROW, StoredEnds, Vote, corrupt, decode, encode};
use ullage_metad_store::{Error, LogDatabase, LogEntry, Pace, StateSnapshot};
use ullage_model::fat::cluster_ca;

type Request = Box<dyn FnOnce(&mut Files) -> io::Result<()> + Send>;

/// A fault of the replica must never cost a mirror, so the two are kept apart.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Replica(#[from] Error),
    #[error(transparent)]
    Mirror(#[from] io::Error),
}

/// An open mirror. Its files are closed when it is dropped, or when a request fails.
pub(super) struct Writer {
    pub(super) mirror: Mirror,
    pub(super) key: MirrorKey,
    /// Includes the requests that are pending.
    pub(super) extent: Extent,
    stamp: Option<Stamp>,
    worker: Worker<Request, ()>,
    pending: usize,
    written_bytes: IntCounter,
}

impl Writer {
    fn open(mirror: Mirror, key: MirrorKey, extent: Extent, written_bytes: IntCounter) -> Self {
        let vfs = mirror.disk.vfs.clone();
        let directory = mirror.directory();
        let mut opened = None;
        let worker = mirror
            .disk
            .calls
            .start(&mirror.disk.vfs, move |request: Request, respond| {
                let files = match &mut opened {
                    Some(files) => files,
                    None => opened.insert(Files::open(&vfs, directory.clone(), extent)?),
                };
                request(files)?;
                respond(())?;
                files.sync_mark_if_due()
            });
        Self {
            mirror,
            key,
            extent,
            stamp: None,
            worker,
            pending: 0,
            written_bytes,
        }
    }

    /// Writes a new mirror of `rows`. The log is copied meanwhile, because it could be purged before a large backup ends.
    pub(super) fn create(
        mirror: Mirror,
        rows: &StateSnapshot<'_>,
        log: &LogDatabase,
        written_bytes: IntCounter,
        pace: &mut Pace,
    ) -> Result<Self, Fault> {
        let (header, base) = describe(rows)?;
        let mut writer = Self::open(mirror, MirrorKey::default(), Extent::default(), written_bytes);
        let keys = wanted_keys(&writer.mirror.keys, rows).map_err(Error::from)?;
        let wrapped = MirrorKey::wrap(rand::random(), &keys)?;
        writer.key = MirrorKey::open(&wrapped, &keys)?;
        writer.append(
            [ENCRYPTED, &encode_record(&wrapped)?].concat(),
            header.log_index,
            false,
        );
        writer.append(writer.next_record(&base)?, header.log_index, false);
        let cipher = writer.key.cipher(FULL);
        backup::write(&header, rows, &mut |plain: Bytes| {
            pace.step().map_err(io::Error::other)?;
            let mut records = Vec::new();
            for part in plain.chunks(BATCH_BYTES) {
                let offset = writer.extent.full_bytes + records.len() as u64;
                records.extend(frame(cipher.as_ref(), offset, part)?);
            }
            let block = Bytes::from(records);
            writer.extent.full_bytes += block.len() as u64;
            writer.written_bytes.inc_by(block.len() as u64);
            writer.send(Box::new(move |files| files.append_full(&block)));
            writer.feed(log, false).map_err(io::Error::other)?;
            writer.wait(Instant::now(), BACKGROUND_TIMEOUT)
        })
        .map_err(io::Error::other)?;
        writer.send(Box::new(Files::sync_all));
        writer.wait(Instant::now(), BACKGROUND_TIMEOUT)?;
        Ok(writer)
    }

    /// Reopens a mirror after a restart. It was synced in parallel with `log`, so it may be ahead, and `log` then gets its entries.
    pub(super) fn resume(
        mirror: Mirror,
        log: &LogDatabase,
        written_bytes: IntCounter,
    ) -> Result<Self, Fault> {
        let ends = StoredEnds::read(log)?;
        let local = ends.last.map_or(0, |last| last.index);
        let synced = mirror.mark()?;
        let (key, ..) = mirror.open_log()?;
        let mut reader = match synced.last_index > local {
            true => mirror.log(synced)?.1,
            false => mirror.log_after(&key, synced),
        };
        if reader.extent.last_index > local {
            return Err(super::outdated(&mirror.disk).into());
        }
        while let Some(mut batch) = reader.next_batch()? {
            batch.entries.retain(|(index, _)| *index > local);
            store(&batch, log)?;
        }
        if ends.purged.map(|mark| mark.log_id.index) > Some(reader.extent.last_index) {
            return Err(io::Error::other("it was rolled back to before the start of the log").into());
        }
        let mut writer = Self::open(mirror, key, reader.extent, written_bytes);
        writer.send(Box::new(Files::sync_log));
        writer.wait(Instant::now(), BACKGROUND_TIMEOUT)?;
        Ok(writer)
    }

    /// Queues the vote and the entries that the mirror lacks.
    pub(super) fn feed(&mut self, log: &LogDatabase, then_sync: bool) -> Result<(), Error> {
        let end = log.last()?.map_or(0, |(index, _)| index + 1);
        loop {
            let first = self.extent.last_index + 1;
            let batch = Batch {
                entries: log.entries(first..end, BATCH_BYTES)?,
                vote: log.vote()?,
            };
            if !batch.follows(self.extent.last_index) || (batch.entries.is_empty() && first < end) {
                return Err(Error::Database {
                    database: "log",
                    action: "mirror",
                    reason: format!("the entries from {first} are missing"),
                });
            }
            let next = first + batch.entries.len() as u64;
            self.append(
                self.next_record(&batch).map_err(corrupt)?,
                next - 1,
                then_sync && next >= end,
            );
            if next >= end {
                return Ok(());
            }
        }
    }

    /// Queues a committed position. The end of the log proves nothing, because it may never have been acknowledged.
    pub(super) fn stamp(&mut self, stamp: Stamp) {
        if self.stamp.replace(stamp) != Some(stamp) {
            self.send(Box::new(move |files| files.write_stamp(&stamp)));
        }
    }

    pub(super) fn check_presence(&mut self) -> io::Result<()> {
        self.send(Box::new(|files| files.check_presence()));
        self.wait(Instant::now(), COMMIT_TIMEOUT)
    }

    /// Waits for all queued requests. The first `timeout` counts from `since`, and each response starts another.
    pub(super) fn wait(&mut self, mut since: Instant, timeout: Duration) -> io::Result<()> {
        while self.pending > 0 {
            self.worker.wait_until(since + timeout)?;
            self.pending -= 1;
            since = Instant::now();
        }
        Ok(())
    }

    fn next_record(&self, value: &impl serde::Serialize) -> io::Result<Vec<u8>> {
        frame(
            self.key.cipher(LOG).as_ref(),
            self.extent.log_bytes,
            &encode(value)?,
        )
    }

    fn append(&mut self, record: Vec<u8>, last_index: u64, then_sync: bool) {
        self.extent.log_bytes += record.len() as u64;
        self.extent.last_index = last_index;
        self.written_bytes.inc_by(record.len() as u64);
        self.send(Box::new(move |files| {
            files.append_log(record, last_index)?;
            if then_sync { files.sync_log() } else { Ok(()) }
        }));
    }

    fn send(&mut self, request: Request) {
        self.pending += 1;
        self.worker.send(request);
    }
}

/// Appends `batch` to a local log, without syncing the entries.
pub(super) fn store(batch: &Batch, log: &LogDatabase) -> Result<(), Error> {
    let parse = |vote: Option<&[u8]>| vote.map(decode::<Vote>).transpose().map_err(corrupt);
    if let Some(vote) = &batch.vote
        && parse(Some(vote))? > parse(log.vote()?.as_deref())?
    {
        log.put_vote(vote)?;
    }
    let entries = batch.entries.iter().map(|(index, stored)| LogEntry {
        index: *index,
        header: &[],
        payload: stored,
    });
    log.append(entries, None)
}

fn describe(rows: &StateSnapshot<'_>) -> Result<(Header, Base), Error> {
    let header = backup_header(rows, cluster_ca::get(rows)?.map(|row| row.current.0))?;
    let base = Base {
        position: decode(&rows.raft_row(APPLIED_ROW)?.unwrap_or_default()).map_err(corrupt)?,
        membership: decode(&rows.raft_row(MEMBERSHIP_ROW)?.unwrap_or_default()).map_err(corrupt)?,
    };
    Ok((header, base))
}
