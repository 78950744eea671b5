//! Bootstraps a group from the state of a lost one: either from a backup, or from the surviving node of a
//! group that lost its majority.
//!
//! There are two steps. Before Raft starts, [`prepare`] loads the backup into a separate seed database,
//! replays its log, pauses imports and raises the cluster's epoch.
//! Once the members are known, [`Core::bootstrap`] installs the seed as if it
//! were a snapshot from the lost group's leader, and everything proceeds as after any other snapshot. The log
//! continues at an index that is derived from the new epoch, and so is greater than any that the lost group
//! used. The new group also gets a new Raft cluster id, so it rejects messages from any remaining nodes of
//! the lost group, and those nodes stop when they detect it ([`super::succession`]).
//! `ullage_model::fat::epoch` describes how ids and vendors are affected.
//!
//! `restore_from` is ignored on a node that already has data. Only the first of `peers` reads a backup from a file.
//! If the file is missing, a node with peers may join an existing cluster but never creates an empty one. A
//! node that finds a cluster with a leader joins it instead of restoring. A backup that was taken under
//! another cluster secret is rejected, unless the secret was rotated ([`super::restore_ca`]). A backup on the vendors can
//! only be loaded once the node is listening ([`super::restore_formation`]).

use super::backup_log::{self, Replayed};
use super::config::{GroupConfig, Peers};
use super::core::{Core, stopped};
use super::log_store::LogStore;
use super::restore_ca::RestoreCa;
use super::restore_formation::PendingRestore;
use super::snapshot::SnapshotMeta;
use super::state_machine::{APPLIED_ROW, MEMBERSHIP_ROW, Position};
use super::types::{LogId, StoredMembership, TypeConfig, Vote, decode, encode, log_id};
use super::vendor_restore::{Restoring, VendorRestore};
use crate::backup::{BackupPosition, BackupSource, Chain, Header, LOG_TARGET, format_time};
use crate::clock::wall_time;
use crate::error::Error;
use crate::store::{Budget, RECOVERED, Seed, StateSnapshot, States, run_blocking};
use openraft::Membership;
use openraft::alias::SnapshotOf;
use openraft::impls::BasicNode;
use openraft::storage::RaftLogStorage;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use ullage_model::address;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore::{self, RestoreOrigin};
use ullage_model::fat::{cluster_ca, epoch, query};
use ullage_model::namespace::import;
use ullage_protocol::vendor_backup::BackupMark;

/// How often a long restore logs its progress.
pub(super) const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);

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

    pub(super) fn error(&self, reason: String) -> Error {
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

/// A restored state that is installed once the members are known.
#[derive(Debug)]
pub(super) struct RestoredState {
    seed: Seed,
    position: Position,
    /// The recovery file, if this node is being recovered alone. The node then waits for no peers, and the
    /// file is deleted once the group is bootstrapped.
    recovery_file: Option<PathBuf>,
}

/// The result of looking for a backup to start from.
#[derive(Debug, Default)]
pub(super) struct RestorePreparation {
    pub(super) restored: Option<RestoredState>,
    /// Set if the configured backup does not exist. The node must not bootstrap a group without it, but may
    /// join an existing one.
    pub(super) missing: Option<PathBuf>,
    pub(super) pending: Option<PendingRestore>,
}

impl RestoredState {
    /// Whether the node is being recovered alone, and so takes no part in bootstrapping any other group.
    pub(super) fn is_alone(&self) -> bool {
        self.recovery_file.is_some()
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
pub(super) async fn prepare(
    config: &GroupConfig,
    peers: Option<&Peers>,
    data: &Path,
    log: &mut LogStore,
    states: &Arc<States>,
    budget: &Budget,
) -> Result<RestorePreparation, Error> {
    let recovered = data.join(RECOVERED);
    let recovery_file = recovered.exists().then(|| recovered.clone());
    let from = match &recovery_file {
        Some(path) => RestoreFrom {
            source: Arc::new(RecoveryFile(path.clone())),
            ca: RestoreCa::default(),
            vendors: None,
        },
        None => match &config.restore_from {
            Some(from) => from.clone(),
            None => return Ok(RestorePreparation::default()),
        },
    };
    let log = log.get_log_state().await.map_err(stopped)?;
    if log.last_log_id.is_some() || states.current().raft_row(APPLIED_ROW)?.is_some() {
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
        return Ok(RestorePreparation::default());
    }
    if let Some(vendors) = &from.vendors {
        if let Some(until) = vendors.until.filter(|until| *until > wall_time().plus(1000)) {
            return Err(from.error(format!(
                "{} is in the future; a time without a zone is in UTC",
                format_time(until)
            )));
        }
        let mut prepared = RestorePreparation::default();
        if peers.is_some() {
            prepared.pending = Some(PendingRestore::new(from.clone(), vendors.clone()));
        } else {
            let restoring = Restoring {
                from: &from,
                vendors,
                states,
                link: None,
                absent_peers: &[],
            };
            prepared.restored = Some(restoring.run().await?);
        }
        return Ok(prepared);
    }
    let founder = peers.and_then(|peers| peers.first.first());
    if recovery_file.is_none() && founder.is_some_and(|founder| !address::is_same(founder, &config.address)) {
        tracing::info!(
            founder,
            "ignoring restore_from: only the first node in peers restores the backup"
        );
        return Ok(RestorePreparation::default());
    }
    let marks = match &config.local_marks {
        Some(local) => Box::pin(local.read()).await,
        None => Vec::new(),
    };
    let (path, states, budget) = (from.path(), Arc::clone(states), budget.clone());
    let restored = run_blocking(states.blocks(), move || {
        load_backup(&from, recovery_file, &marks, &states, &budget)
    })
    .await??;
    let missing = restored.is_none().then_some(path);
    if let Some(path) = &missing {
        if peers.is_none() {
            let reason = "it does not exist. For the backup on the store's own vendors, use `vendors`";
            return Err(restore_error(path, reason.to_owned()));
        }
        tracing::warn!(backup = %path.display(), "the restore_from file does not exist; this node will join an existing cluster but will not create one");
    }
    Ok(RestorePreparation {
        restored,
        missing,
        pending: None,
    })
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
    let replayed = backup_log::replay(chain, &seed, &mut log_progress())
        .map_err(|error| from.error(error.to_string()))?;
    let origin = RestoreOrigin {
        is_recovery: recovery_file.is_some(),
        ..RestoreOrigin::default()
    };
    Ok(Some(RestoredState {
        recovery_file,
        ..finish(from, seed, &replayed, origin, newest_founded)?
    }))
}

pub(super) fn log_progress() -> impl FnMut(&Replayed) + Send {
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
pub(super) fn finish(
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
    backup_log::write(rows, import::pause_all(rows, header.log_index)?)?;
    // Vendors follow the incarnation that was founded last, even if this machine's clock is behind.
    let earliest = newest_founded.plus(1);
    let new_epoch = epoch::begin(rows, header.log_index, wall_time().max(earliest))?;
    let ca_changes = from.ca.changes(rows, header, new_epoch.index).map_err(failed)?;
    backup_log::write(rows, new_epoch.changes)?;
    backup_log::write(rows, ca_changes)?;
    let origin = RestoreOrigin {
        founded: header.founded_ms,
        index: header.log_index,
        time: header.time_ms,
        ..origin
    };
    backup_log::write(rows, restore::record(rows, origin)?)?;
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

impl Core {
    /// Bootstraps the group with `members`, from the restored state if there is one, and otherwise empty.
    pub(super) async fn bootstrap(&self, members: BTreeMap<u64, BasicNode>) -> Result<(), Error> {
        let restored = self.restored().take();
        let Some(RestoredState {
            seed,
            position,
            recovery_file: alone,
        }) = restored
        else {
            return self.raft.initialize(members).await.map_err(stopped);
        };
        let last: LogId = position.log_id;
        let voters: BTreeSet<u64> = members.keys().copied().collect();
        let is_sole_voter = voters.len() == 1;
        let membership = Membership::new(vec![voters], members).map_err(stopped)?;
        let membership = StoredMembership::new(Some(last), membership);
        let rows = vec![
            (APPLIED_ROW, encode(&position).map_err(stopped)?),
            (MEMBERSHIP_ROW, encode(&membership).map_err(stopped)?),
        ];
        let states = Arc::clone(&self.states);
        let snapshot = run_blocking(states.blocks(), move || states.seed_into_snapshot(seed, rows)).await??;
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: membership,
        };
        let vote = Vote::new_committed(last.leader_id.term, last.leader_id.node_id);
        let snapshot = SnapshotOf::<TypeConfig, _> { meta, snapshot };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        installed.map_err(stopped)?;
        if let Some(recovered) = alone {
            run_blocking(true, move || remove(&recovered)).await??;
        }
        if is_sole_voter {
            // Raft would first wait for the lease of the leader that `vote` names.
            self.raft.trigger().elect(false).await.map_err(stopped)?;
        }
        Ok(())
    }

    /// Whether this node is being recovered alone and has not bootstrapped its group yet.
    pub(super) fn is_recovering_alone(&self) -> bool {
        self.restored().as_ref().is_some_and(RestoredState::is_alone)
    }

    /// The restored state, until the group is bootstrapped.
    pub(super) fn restored(&self) -> parking_lot::MutexGuard<'_, Option<RestoredState>> {
        self.restored.lock()
    }
}
