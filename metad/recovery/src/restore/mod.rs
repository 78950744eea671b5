//! Loads the state of a lost group, from which a new one starts.
//!
//! A restore first loads a backup into a preview ([`crate::preview`]), which changes nothing. Accepting the preview saves its state as a
//! file, and so does a recovery from a surviving node. Before Raft starts, [`first_state`] loads that file into a separate seed
//! database, pauses imports and raises the cluster's epoch. The log continues at an index that is derived from the new epoch, and so
//! is greater than any that the lost group used. `ullage_model::fat::epoch` describes how ids and vendors are affected.

pub(crate) mod replay;
pub mod vendor_replay;

pub use replay::{Replay, Replayed, verify_chain};

use crate::backup::vendors::LocalMarks;
use crate::backup::{self, BackupError, BackupPosition, Chain, Header, LOG_TARGET, format_time, wall_time};
use std::fmt::Display;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use ullage_files::atomic::AtomicFile;
use ullage_metad_raft::RestoredState;
use ullage_metad_raft::recovery::OpenedReplica;
use ullage_metad_raft::stored::{APPLIED_ROW, Position, decode, log_id};
use ullage_metad_store::{Error, Pace, RECOVERED, Seed, StateSnapshot, States, run_blocking};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore::{self, RestoreOrigin};
use ullage_model::fat::{cluster_ca, epoch, query};
use ullage_model::namespace::import;
use ullage_model::store::Read;
use ullage_protocol::vendor_backup::BackupMark;

/// How often a long restore logs its progress.
pub(crate) const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the log position and digest of `state`.
///
/// # Errors
/// Fails if the state cannot be read or no entry was ever applied to it.
pub fn applied_position(state: &StateSnapshot<'_>) -> Result<BackupPosition, Error> {
    let corrupt = |reason: String| Error::Corrupt {
        database: "state",
        reason,
    };
    let row = state.raft_row(APPLIED_ROW)?;
    let row = row.ok_or_else(|| corrupt("no log entry has been applied to it".to_owned()))?;
    let position: Position = decode(&row).map_err(|error| corrupt(error.to_string()))?;
    let leader = position.log_id.leader_id;
    Ok(BackupPosition {
        index: position.log_id.index,
        term: leader.term,
        leader: leader.node_id,
        changes: position.digest,
    })
}

/// Describes a backup of `rows` that is taken now. `own_ca` is this node's CA, or `None` in a standalone store.
///
/// # Errors
/// Fails if the cluster has not been created yet, or the rows cannot be read.
pub fn backup_header(rows: &StateSnapshot<'_>, own_ca: Option<[u8; 32]>) -> Result<Header, Error> {
    let cluster = query::cluster(rows)?.ok_or(Error::LeaderNotReady)?;
    // This node's own CA follows a rotation a moment after the stored one.
    let stored = cluster_ca::get(rows)?;
    let ca = own_ca.map(|own| stored.map_or(own, |row| row.current.0));
    let founded = WallTime(query::incarnation(rows)?.founded);
    Ok(Header::new(
        &cluster,
        founded,
        &applied_position(rows)?,
        ca,
        wall_time(),
    ))
}

/// Durably writes a backup of `rows` to `path`. Blocks.
///
/// # Errors
/// Fails if the rows cannot be read, or on a disk error.
pub fn save(header: &Header, rows: &impl Read, path: &Path) -> Result<(), Error> {
    let file = AtomicFile::new(path, path.with_extension("new")).private();
    let staged = file.stage(&mut |output| {
        backup::write(header, rows, &mut |block| output.write_all(&block)).map_err(std::io::Error::other)
    });
    staged
        .and_then(|()| file.commit())
        .map_err(Error::io("write", path))
}

/// Reads all of a file that [`save`] has written. Blocks.
///
/// # Errors
/// Fails with the operator's next step if the file is damaged or unreadable.
pub fn verify_saved(path: &Path) -> Result<(), Error> {
    let read = || {
        let mut reader = open_saved(path)?.full;
        while reader.rows()?.is_some() {}
        Ok(())
    };
    read().map_err(|error: BackupError| saved_error(path, error))
}

fn open_saved(path: &Path) -> Result<Chain, BackupError> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Chain::open(name.into_owned(), Box::new(File::open(path)?))
}

fn saved_error(path: &Path, error: impl Display) -> Error {
    let reason = format!(
        "{error}. If this file is damaged, delete it, and start with --restore-from for a new preview. Any earlier metadata is still \
         in the same directory, or in its subdirectory before-restore-N or before-recovery"
    );
    backup_error(path.display(), reason)
}

/// Loads the file that a recovery or an accepted preview has left in the data directory, if there is one.
pub(crate) async fn first_state(
    local_marks: &LocalMarks,
    opened: OpenedReplica<'_>,
) -> Result<Option<RestoredState>, Error> {
    let path = opened.data.join(RECOVERED);
    if !path.exists() {
        return Ok(None);
    }
    if !opened.is_empty {
        // The node was interrupted after the group had been bootstrapped.
        std::fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        return Ok(None);
    }
    let (marks, states) = (Box::pin(local_marks.read()).await, Arc::clone(opened.states));
    let load = move || {
        let state = load_saved(&path, &marks, &states).map_err(|error| saved_error(&path, error))?;
        Ok::<_, Error>(RestoredState {
            recovery_file: Some(path),
            ..state
        })
    };
    let state = run_blocking(opened.states.blocks(), load).await??;
    Ok(Some(state))
}

fn load_saved(
    path: &Path,
    marks: &[BackupMark],
    states: &States,
) -> Result<RestoredState, Box<dyn std::error::Error>> {
    let chain = open_saved(path)?;
    let seed = states.scratch("restore")?;
    let header = replay::replay(chain, &seed, &mut Pace::default(), &mut log_progress())?.header;
    let accepted = restore::accepted(seed.rows())?.filter(|row| row.preview_founded == header.founded_ms.0);
    // The other nodes may accept another preview while this one is down, and that must then supersede this state.
    let now = accepted.as_ref().map_or_else(wall_time, |_| header.time_ms);
    let recovery = RestoreOrigin {
        is_recovery: true,
        ..origin_at(&header)
    };
    let marks = marks
        .iter()
        .filter(|mark| mark.cluster.to_string() == header.cluster);
    let newest_founded = marks.map(|mark| WallTime(mark.founded)).max().unwrap_or_default();
    // Vendors follow the incarnation that was founded last, even if this machine's clock is behind.
    let state = begin_epoch(seed, &header, now.max(newest_founded.plus(1)))?;
    let rows = state.seed.rows();
    replay::write(
        rows,
        restore::record(rows, accepted.map_or(recovery, |row| row.origin))?,
    )?;
    tracing::info!(target: LOG_TARGET, cluster = header.cluster, epoch = query::incarnation(rows)?.epoch.0, "founding a new incarnation of the store");
    Ok(state)
}

pub(crate) fn origin_at(header: &Header) -> RestoreOrigin {
    RestoreOrigin {
        founded: header.founded_ms,
        index: header.log_index,
        time: header.time_ms,
        ..RestoreOrigin::default()
    }
}

pub(crate) fn log_progress() -> impl FnMut(&Replayed) + Send {
    let mut last_logged = Instant::now();
    move |done: &Replayed| {
        if last_logged.elapsed() > PROGRESS_LOG_INTERVAL {
            last_logged = Instant::now();
            tracing::info!(
                target: LOG_TARGET, bytes = done.full.bytes, segments = done.segments, log_index = done.header.log_index,
                reached = format_time(done.header.time_ms), "restoring the metadata"
            );
        }
    }
}

/// Turns a replayed state into the first one of an incarnation that is dated `founded`. Blocks.
pub(crate) fn begin_epoch(seed: Seed, header: &Header, founded: WallTime) -> Result<RestoredState, Error> {
    let rows = seed.rows();
    replay::write(rows, import::pause_all(rows, header.log_index)?)?;
    let new_epoch = epoch::begin(rows, header.log_index, founded)?;
    replay::write(rows, new_epoch.changes)?;
    let position = position(header, new_epoch.index).map_err(|reason| Error::Corrupt {
        database: "state",
        reason,
    })?;
    Ok(RestoredState {
        seed,
        position,
        recovery_file: None,
    })
}

pub(crate) fn backup_error(place: impl ToString, reason: impl ToString) -> Error {
    Error::Backup {
        path: place.to_string().into(),
        reason: reason.to_string(),
    }
}

fn position(header: &Header, index: u64) -> Result<Position, String> {
    let leader = u64::from_str_radix(&header.leader, 16).map_err(|error| error.to_string())?;
    let mut digest = [0; 32];
    let digits = blake3::Hash::from_hex(&header.changes).map_err(|error| error.to_string())?;
    digest.copy_from_slice(digits.as_bytes());
    Ok(Position {
        log_id: log_id(header.term, leader, index),
        digest,
    })
}
