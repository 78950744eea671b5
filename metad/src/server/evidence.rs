//! Collects the evidence about a node's replica from its data directory, disks and peers. It changes no replica or disk.

use super::{Environment, rebuild, secret_error};
use crate::backup::BackupSource;
use crate::config::{MetadFile, Surroundings};
use crate::error::Error;
use crate::history::{
    Evidence, History, Incarnation, Mirror, Replica, Report, Restore, Source, Waited, Witness,
};
use crate::recovery::StoredReplica;
use crate::recovery::mirror::{DiskSurvey, FoundMirrors};
use crate::recovery::peer_stamps::PeerProbe;
use crate::store::{DataDirectory, Databases, Identity, NO_CLUSTER, ca_record, quarantine, run_blocking};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use ullage_transport::client::Client;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::WallClock;
use ullage_transport::network::Network;

pub(super) enum DataState {
    Empty,
    /// The replica has just failed for this reason.
    Damaged(String),
    Intact(Identity, StoredReplica),
}

impl DataState {
    /// Returns `None` for a replica that cannot be read. Opening it finds and reports the cause.
    pub(super) async fn read(file: &MetadFile, databases: &Databases) -> Result<Option<Self>, Error> {
        let Some(identity) =
            DataDirectory::identity_of(&file.data).filter(|identity| identity.cluster != NO_CLUSTER)
        else {
            return Ok(Some(Self::Empty));
        };
        if !matches!(quarantine::reason(&file.data), Ok(None)) {
            return Ok(None);
        }
        let data = file.data.clone();
        let source = databases.clone();
        let read = move || StoredReplica::read(&source, &data, identity);
        let stored = run_blocking(databases.blocks(), read).await?;
        let stored = stored.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the history of the metadata before opening it");
            None
        });
        Ok(stored.map(|stored| Self::Intact(identity, stored)))
    }

    pub(super) fn stored(&self) -> Option<&StoredReplica> {
        match self {
            Self::Intact(_, stored) => Some(stored),
            Self::Empty | Self::Damaged(_) => None,
        }
    }

    fn replica(&self, awaits_mirror: bool) -> Replica {
        match self {
            Self::Empty => Replica::Empty,
            Self::Damaged(_) => Replica::Damaged,
            Self::Intact(_, stored) => Replica::Intact {
                history: match stored.history.is_sole_voter {
                    true => stored.history.clone(),
                    false => History::unread(stored.history.incarnation),
                },
                is_stopped: stored.is_stopped,
                awaits_mirror,
            },
        }
    }
}

pub(super) struct Collected {
    pub(super) evidence: Evidence,
    /// A phrase for each witness.
    pub(super) names: Vec<String>,
    /// The files of each mirror.
    pub(super) mirrors: Vec<Arc<FoundMirrors>>,
    /// The `--disk` paths without a disk that responds.
    pub(super) absent_paths: Vec<String>,
}

pub(super) struct Collector<'a> {
    pub(super) file: &'a MetadFile,
    pub(super) surroundings: Surroundings,
    pub(super) databases: Databases,
    network: Arc<dyn Network>,
    wall: WallClock,
    /// The node ID for calls to the peers.
    caller: u64,
    pub(super) backup: Option<Arc<dyn BackupSource>>,
    pub(super) uses_mirrors: bool,
}

impl<'a> Collector<'a> {
    pub(super) fn new(file: &'a MetadFile, environment: &mut Environment) -> Self {
        Self {
            file,
            surroundings: environment.surroundings.clone(),
            databases: environment.databases.clone(),
            network: Arc::clone(&environment.network),
            wall: Arc::clone(&environment.wall),
            caller: environment.random.next_u64(),
            backup: environment.backup.clone(),
            uses_mirrors: file.metadata_mirror != Some(false),
        }
    }

    pub(super) fn has_peers(&self) -> bool {
        rebuild::other_peers(self.file).next().is_some()
    }

    pub(super) async fn collect(&self, state: &DataState, waited: Waited) -> Result<Collected, Error> {
        let stored = state.stored();
        let survey = self
            .survey(stored.map(|stored| stored.history.incarnation))
            .await?;
        let absent_paths = survey.absent_paths();
        let mut mirrors = survey.mirrors;
        let restore = self.backup.as_ref().map(|source| requested(&**source, stored));
        // A mirror under another machine's name has come with a disk of a peer or of a restored copy. Only a single server without metadata, or
        // one that is to be restored, takes it for its own.
        let accepts_moved = !self.has_peers() && (matches!(state, DataState::Empty) || restore.is_some());
        mirrors
            .retain(|found| self.uses_mirrors && !found.is_retired() && (accepts_moved || !found.is_moved));
        let disks = survey.witnesses.into_iter();
        let mut witnesses: Vec<_> = disks
            .map(|(path, witness)| (format!("the disk {path}"), witness))
            .collect();
        // A member of a group learns the rest from Raft, and must not wait for its peers here.
        let is_sole_voter = stored.is_some_and(|stored| stored.history.is_sole_voter);
        let needs_peers = is_sole_voter || restore.is_some() || !mirrors.is_empty();
        let mut has_other_leader = false;
        if needs_peers && self.has_peers() {
            let probe = match (state, mirrors.first()) {
                (DataState::Intact(identity, stored), _) if is_sole_voter || restore.is_some() => {
                    Some(PeerProbe {
                        ignored: stored.removed.clone(),
                        ..self.probe(*identity, stored.history.incarnation)?
                    })
                }
                (DataState::Empty | DataState::Damaged(_), Some(found)) => {
                    Some(self.probe(found.identity(), found.incarnation())?)
                }
                _ => None,
            };
            if let Some(mut probe) = probe {
                probe.includes_disks = true;
                let peers = self.peers(&probe).await.into_iter();
                witnesses.extend(
                    peers.filter(|(_, peer)| {
                        is_sole_voter || stored.is_none() || peer.report != Report::Absent
                    }),
                );
            }
            // A damaged replica cannot recognise the group that a restore has founded.
            let is_any_group = stored.is_none() && restore.is_some();
            has_other_leader =
                rebuild::has_leader(self.file, &self.client()?, self.caller, is_any_group).await;
        }
        let (names, witnesses): (_, Vec<_>) = witnesses.into_iter().unzip();
        let describe = |found: &FoundMirrors| Mirror {
            history: History::unread(found.incarnation()),
            is_current: found.obstacle().is_none(),
        };
        Ok(Collected {
            evidence: Evidence {
                replica: state.replica(survey.awaits_mirror && self.uses_mirrors),
                mirrors: mirrors.iter().map(describe).collect(),
                witnesses,
                has_other_leader,
                restore,
                waited,
            },
            names,
            absent_paths,
            mirrors: mirrors.into_iter().map(Arc::new).collect(),
        })
    }

    async fn survey(&self, replica: Option<Incarnation>) -> Result<DiskSurvey, Error> {
        let data = self.file.data.clone();
        let site = self.surroundings.mirror_site();
        run_blocking(self.databases.blocks(), move || {
            DiskSurvey::read(&data, &site, replica)
        })
        .await
    }

    pub(super) fn probe(&self, replica: Identity, incarnation: Incarnation) -> Result<PeerProbe, Error> {
        Ok(PeerProbe {
            client: self.client()?,
            caller: self.caller,
            replica,
            incarnation,
            ignored: BTreeSet::new(),
            includes_disks: false,
        })
    }

    pub(super) async fn peers(&self, probe: &PeerProbe) -> Vec<(String, Witness)> {
        let calls: Vec<_> = rebuild::other_peers(self.file)
            .map(|address| probe.report(address))
            .collect();
        let reports = join_all(calls).await;
        let named = rebuild::other_peers(self.file)
            .zip(reports)
            .map(|(address, report)| {
                (
                    format!("the metadata node {address}"),
                    Witness {
                        source: Source::Peer,
                        report,
                    },
                )
            });
        named.collect()
    }

    /// A wait may outlast a certificate, so each round gets a new client.
    fn client(&self) -> Result<Client, Error> {
        let cas = ClusterCas::read(&self.file.cluster_secret_file).map_err(secret_error)?;
        if DataDirectory::identity_of(&self.file.data).is_some() {
            ca_record::load_into(&self.file.data, &cas)?;
        }
        rebuild::client(&cas, self.caller, &self.network, &self.wall)
    }
}

/// Returns what the restore settings request of `replica`.
pub(super) fn requested(source: &dyn BackupSource, replica: Option<&StoredReplica>) -> Restore {
    match (source.until(), source.vendors()) {
        _ if replica.is_some_and(|it| it.accepted == Some(source.request())) => Restore::Newest,
        (Some(_), _) => Restore::Earlier,
        (None, Some(_)) => Restore::Newest,
        (None, None) => Restore::External,
    }
}
