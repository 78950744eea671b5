//! Loads the state of a lost group, from which a new one starts: either from a backup, or from the surviving node of a group that
//! lost its majority.
//!
//! Before Raft starts, [`first_state`] loads the backup into a separate seed database, replays its log, pauses imports and raises the
//! cluster's epoch. Raft installs the seed once the members are known. The log continues at an index that is derived from the new
//! epoch, and so is greater than any that the lost group used. `ullage_model::fat::epoch` describes how ids and vendors are affected.
//!
//! `restore_from` is ignored on a node that already has data. Only the first of `peers` reads a backup from a file.
//! If the file is missing, a node with peers may join an existing cluster but never creates an empty one. A
//! node that finds a cluster with a leader joins it instead of restoring. A backup that was taken under
//! another cluster secret is rejected, unless the secret was rotated ([`ca`]). A backup on the vendors can
//! only be loaded once the node is listening.

mod ca;
pub(crate) mod replay;
pub mod vendor_replay;
mod vendors;

pub use ca::RestoreCa;
pub use replay::{Replay, Replayed, verify_chain};
pub use vendors::VendorRestore;

use crate::backup::vendors::LocalMarks;
use crate::backup::{BackupPosition, BackupSource, Chain, Header, LOG_TARGET, format_time, wall_time};
use futures::future::BoxFuture;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use ullage_metad_raft::RestoredState;
use ullage_metad_raft::peers::Link;
use ullage_metad_raft::recovery::{FirstState, LateRestore, OpenedReplica};
use ullage_metad_raft::stored::{APPLIED_ROW, Position, decode, log_id};
use ullage_metad_store::{Budget, Error, RECOVERED, Seed, StateSnapshot, States, run_blocking};
use ullage_model::address;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore::{self, RestoreOrigin};
use ullage_model::fat::{cluster_ca, epoch, query};
use ullage_model::namespace::import;
use ullage_protocol::vendor_backup::BackupMark;
use vendors::Restoring;

/// How often a long restore logs its progress.
pub(crate) const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The backup from which an empty group is initialized.
#[derive(Clone, Debug)]
pub struct RestoreFrom {
    pub source: Arc<dyn BackupSource>,
    pub ca: RestoreCa,
    /// Set if `source` is the vendors.
    pub vendors: Option<VendorRestore>,
}

impl RestoreFrom {
    fn path(&self) -> PathBuf {
        self.source.to_string().into()
    }

    fn error(&self, reason: String) -> Error {
        restore_error(&self.path(), reason)
    }
}

/// The backup that a recovered node has written of its own state.
#[derive(Debug, derive_more::Display)]
#[display("{}", _0.display())]
struct RecoveryFile(PathBuf);

impl BackupSource for RecoveryFile {
    fn open(&self) -> Result<Option<Chain>, String> {
        let file = File::open(&self.0).map_err(|error| error.to_string())?;
        let chain = Chain::open(RECOVERED.to_owned(), Box::new(file));
        chain.map(Some).map_err(|error| error.to_string())
    }
}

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

/// Loads the configured backup into the store of an empty group. Nothing is restored if no backup is
/// configured, if another node bootstraps the group, or if this node already has data, which it then keeps
/// using.
pub(crate) async fn first_state(
    restore_from: Option<&RestoreFrom>,
    local_marks: &LocalMarks,
    opened: OpenedReplica<'_>,
) -> Result<FirstState, Error> {
    let OpenedReplica {
        data,
        is_empty,
        address,
        peers,
        states,
        budget,
    } = opened;
    let recovered = data.join(RECOVERED);
    let recovery_file = recovered.exists().then(|| recovered.clone());
    let from = match &recovery_file {
        Some(path) => RestoreFrom {
            source: Arc::new(RecoveryFile(path.clone())),
            ca: RestoreCa::default(),
            vendors: None,
        },
        None => match restore_from {
            Some(from) => from.clone(),
            None => return Ok(FirstState::Own),
        },
    };
    if !is_empty {
        match recovery_file {
            // The node was interrupted after the group had been bootstrapped.
            Some(done) => remove(&done)?,
            None if from.source.until().is_some() => tracing::warn!(
                "ignoring restore_until: this node already has data. To return to that time, stop all metadata nodes and add \
                 --restore-in-place. If the restore is done, remove the restore settings"
            ),
            None if from.source.vendors().is_some_and(|it| it.off_site.is_some()) => tracing::warn!(
                "ignoring --restore-from off-site: this node already has a store. If the restore is done, remove the flag. If you \
                 still want to restore, start the node with a new data directory and empty disks"
            ),
            None => tracing::info!(
                backup = %from.source,
                "ignoring restore_from: this node already has data"
            ),
        }
        return Ok(FirstState::Own);
    }
    if let Some(vendors) = &from.vendors {
        if let Some(until) = vendors.until.filter(|until| *until > wall_time().plus(1000)) {
            return Err(from.error(format!(
                "{} is in the future; a time without a zone is in UTC",
                format_time(until)
            )));
        }
        if peers.is_some() {
            return Ok(FirstState::Later(Box::new(FromVendors(
                from.clone(),
                vendors.clone(),
            ))));
        }
        let restoring = Restoring {
            from: &from,
            vendors,
            states,
            link: None,
            absent_peers: &[],
        };
        return restoring.run().await.map(Box::new).map(FirstState::Restored);
    }
    let founder = peers.and_then(<[String]>::first);
    if recovery_file.is_none() && founder.is_some_and(|founder| !address::is_same(founder, address)) {
        tracing::info!(
            founder,
            "ignoring restore_from: only the first node in peers restores the backup"
        );
        return Ok(FirstState::Own);
    }
    let marks = Box::pin(local_marks.read()).await;
    let (path, states, budget) = (from.path(), Arc::clone(states), budget.clone());
    let restored = run_blocking(states.blocks(), move || {
        load_backup(&from, recovery_file, &marks, &states, &budget)
    })
    .await??;
    if let Some(restored) = restored {
        return Ok(FirstState::Restored(Box::new(restored)));
    }
    if peers.is_none() {
        let reason = "it does not exist. For the backup on the store's own vendors, use `vendors`";
        return Err(restore_error(&path, reason.to_owned()));
    }
    tracing::warn!(backup = %path.display(), "the restore_from file does not exist; this node will join an existing cluster but will not create one");
    Ok(FirstState::Missing(path))
}

#[derive(Debug)]
struct FromVendors(RestoreFrom, VendorRestore);

impl LateRestore for FromVendors {
    fn allows_absent_peers(&self) -> bool {
        self.1.allows_absent_peers
    }

    fn run<'a>(
        &'a self,
        states: &'a Arc<States>,
        link: &'a Link,
        absent_peers: &'a [String],
    ) -> BoxFuture<'a, Result<RestoredState, Error>> {
        let restoring = Restoring {
            from: &self.0,
            vendors: &self.1,
            states,
            link: Some(link),
            absent_peers,
        };
        Box::pin(async move { restoring.run().await })
    }

    fn error(&self, reason: String) -> Error {
        self.0.error(reason)
    }
}

fn remove(recovered: &Path) -> Result<(), Error> {
    std::fs::remove_file(recovered).map_err(Error::io("remove", recovered))
}

/// Returns `None` if the backup does not exist.
fn load_backup(
    from: &RestoreFrom,
    recovery_file: Option<PathBuf>,
    marks: &[BackupMark],
    states: &States,
    budget: &Budget,
) -> Result<Option<RestoredState>, Error> {
    let failed = |reason| from.error(reason);
    let Some(chain) = from.source.open().map_err(failed)? else {
        return Ok(None);
    };
    let header = chain.last_header.clone();
    if recovery_file.is_none() {
        from.ca.check(&header).map_err(failed)?;
    }
    tracing::info!(
        target: LOG_TARGET, backup = chain.name, cluster = header.cluster, release = header.release, log_index = header.log_index,
        "restoring the metadata"
    );
    let marks = marks
        .iter()
        .filter(|mark| mark.cluster.to_string() == header.cluster);
    let newest_founded = marks
        .map(|mark| WallTime(mark.founded))
        .fold(chain.newest_founded, Ord::max);
    let seed = states.seed(budget)?;
    let replayed =
        replay::replay(chain, &seed, &mut log_progress()).map_err(|error| from.error(error.to_string()))?;
    let origin = RestoreOrigin {
        is_recovery: recovery_file.is_some(),
        ..RestoreOrigin::default()
    };
    Ok(Some(RestoredState {
        recovery_file,
        ..finish(from, seed, &replayed, origin, newest_founded)?
    }))
}

fn log_progress() -> impl FnMut(&Replayed) + Send {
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

/// Turns a replayed state into the first one of a new incarnation. The position in `origin` is taken from `replayed`. Blocks.
fn finish(
    from: &RestoreFrom,
    seed: Seed,
    replayed: &Replayed,
    origin: RestoreOrigin,
    newest_founded: WallTime,
) -> Result<RestoredState, Error> {
    let failed = |reason| from.error(reason);
    let Replayed {
        header,
        full,
        segments,
        ..
    } = replayed;
    let rows = seed.rows();
    replay::write(rows, import::pause_all(rows, header.log_index)?)?;
    // Vendors follow the incarnation that was founded last, even if this machine's clock is behind.
    let earliest = newest_founded.plus(1);
    let new_epoch = epoch::begin(rows, header.log_index, wall_time().max(earliest))?;
    let ca_changes = from.ca.changes(rows, header, new_epoch.index).map_err(failed)?;
    replay::write(rows, new_epoch.changes)?;
    replay::write(rows, ca_changes)?;
    let origin = RestoreOrigin {
        founded: header.founded_ms,
        index: header.log_index,
        time: header.time_ms,
        ..origin
    };
    replay::write(rows, restore::record(rows, origin)?)?;
    let position = position(header, new_epoch.index).map_err(failed)?;
    tracing::info!(
        target: LOG_TARGET, rows = full.rows, segments, time_ms = header.time_ms.0, reached = format_time(header.time_ms),
        cluster = %new_epoch.cluster, epoch = new_epoch.epoch.0, "metadata restored"
    );
    Ok(RestoredState {
        seed,
        position,
        recovery_file: None,
    })
}

fn restore_error(path: &Path, reason: String) -> Error {
    Error::Backup {
        path: path.to_path_buf(),
        reason,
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
