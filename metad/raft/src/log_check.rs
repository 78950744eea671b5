//! Checks at startup that the log still holds everything that this node has acknowledged. A node that voted with a shortened log
//! could elect a leader that lacks committed entries, and a node that has forgotten its vote could vote twice.
//!
//! The check reads only the ends of the log and of its files. Damage in between does not affect votes, and is found when the entry
//! is read or scrubbed.

use super::log_store::PurgeMark;
use super::state_machine::{Position, RAFT_ROWS};
use super::types::{LogId, Vote, decode, decode_header};
use bytes::Bytes;
use std::io;
use ullage_metad_store::{
    Budget, DataDirectory, Error, InspectedLog, LogDatabase, LogMark, Mark, States, Tail,
};

pub(super) const STATE_BEHIND_LOG: &str = "the state is missing, or older than the first entry of the log";

/// The markers and the last entry of a stored log.
pub struct StoredEnds {
    pub vote: Option<Vote>,
    pub purged: Option<PurgeMark>,
    pub last: Option<LogId>,
    /// Cumulative length of the log up to and including `last`, in bytes.
    pub length: u64,
}

impl StoredEnds {
    pub fn read(log: &LogDatabase) -> Result<Self, Error> {
        let purged = purge_mark(log)?;
        let vote = log
            .vote()?
            .map(|vote| decode(&vote))
            .transpose()
            .map_err(corrupt)?;
        let last = log.last()?.map(|(index, stored)| decode_header(index, &stored));
        let (last, length) = match last.transpose().map_err(corrupt)? {
            Some(last) if purged.is_none_or(|mark| last.log_id.index > mark.log_id.index) => {
                (Some(last.log_id), last.length)
            }
            _ => (
                purged.map(|mark| mark.log_id),
                purged.map_or(0, |mark| mark.length),
            ),
        };
        Ok(Self {
            vote,
            purged,
            last,
            length,
        })
    }

    /// Returns the indexes of the entries that are not purged.
    pub fn retained(&self) -> std::ops::Range<u64> {
        self.purged.map_or(0, |mark| mark.log_id.index + 1)..self.last.map_or(0, |last| last.index + 1)
    }
}

/// Fails with [`Error::Damaged`] if the log has lost synced data. It must run before the log is opened for writing.
pub(super) fn check(data: &DataDirectory, budget: &Budget) -> Result<(), Error> {
    let inspected = data.inspect_log(budget)?;
    if let Some(loss) = find_loss(&inspected, data.high_water().found())? {
        let files: Vec<String> = inspected
            .wal_files
            .iter()
            .map(|file| file.display().to_string())
            .collect();
        let files = files.join(" or ");
        let cause = match inspected.tail {
            Tail::Torn | Tail::Invalid => format!("a record in {files} is damaged"),
            Tail::Complete if files.is_empty() => "its files are missing or truncated".to_owned(),
            Tail::Complete => format!("{files} or the MANIFEST was truncated, or an older copy was put back"),
        };
        return Err(Error::damaged(&data.log_path(), format!("{loss}; {cause}")));
    }
    if let Some(log) = &inspected.log
        && let Some(purged) = purge_mark(log)?
        && data.blocks()
    {
        // Opening a state whose MANIFEST is truncated would delete its newer files.
        let stored = States::inspect(&data.state_path(), budget, RAFT_ROWS)?;
        if stored
            .iter()
            .all(|rows| applied_index(rows) < Some(purged.log_id.index))
        {
            return Err(Error::damaged(&data.state_path(), STATE_BEHIND_LOG));
        }
    }
    // On a full disk, the files stay as they are.
    if inspected.tail != Tail::Complete && !data.is_full() {
        let kept = inspected.keep_wal(data.path())?;
        tracing::warn!(
            kept = %kept.display(),
            "discarding the unreadable end of the Raft log, which is not known to have been synced; this is normal after a power cut"
        );
    }
    Ok(())
}

fn find_loss(inspected: &InspectedLog, marks: &[Mark]) -> Result<Option<String>, Error> {
    let Some(log) = &inspected.log else {
        return Ok((!marks.is_empty()).then(|| "the log is empty".to_owned()));
    };
    if marks.is_empty() && inspected.tail == Tail::Invalid {
        return Ok(Some("the log may have lost synced entries".to_owned()));
    }
    let ends = StoredEnds::read(log)?;
    let retained = ends.retained();
    let vote = ends.vote.map(vote_mark);
    for mark in marks {
        if let Some(synced) = mark.last.filter(|synced| synced.index >= retained.start) {
            let stored = log
                .get(synced.index)?
                .map(|stored| decode_header(synced.index, &stored));
            let stored = stored
                .transpose()
                .map_err(corrupt)?
                .map(|header| log_mark(header.log_id));
            // An earlier release replaces uncommitted entries without updating the mark.
            let is_superseded = vote > mark.vote && ends.last.map(log_mark) > mark.last;
            if stored != mark.last && !is_superseded {
                let last = retained.end.saturating_sub(1);
                return Ok(Some(format!(
                    "the log ends at entry {last} and lacks entry {}, which was synced",
                    synced.index
                )));
            }
        }
        if vote < mark.vote {
            return Ok(Some("the log lacks this node's last vote".to_owned()));
        }
    }
    for index in inspected.file_boundaries.iter().chain([&retained.start]) {
        if retained.contains(index) && log.get(*index)?.is_none() {
            return Ok(Some(format!("log entry {index} is missing")));
        }
    }
    Ok(None)
}

/// Returns the applied index in the [`RAFT_ROWS`] of a state or snapshot.
pub(super) fn applied_index(rows: &[Option<Bytes>]) -> Option<u64> {
    Some(decode::<Position>(rows.first()?.as_ref()?).ok()?.log_id.index)
}

pub(super) fn purge_mark(log: &LogDatabase) -> Result<Option<PurgeMark>, Error> {
    log.purged()?
        .map(|mark| decode(&mark))
        .transpose()
        .map_err(corrupt)
}

pub(super) fn log_mark(log_id: LogId) -> LogMark {
    LogMark {
        term: log_id.leader_id.term,
        leader: log_id.leader_id.node_id,
        index: log_id.index,
    }
}

pub(super) fn vote_mark(vote: Vote) -> (u64, u64) {
    (vote.leader_id.term, vote.leader_id.node_id)
}

pub fn corrupt(error: io::Error) -> Error {
    Error::Corrupt {
        database: "log",
        reason: error.to_string(),
    }
}
