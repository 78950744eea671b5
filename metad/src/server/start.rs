//! Carries out the verdict of [`evaluate`] before a node starts Raft. Until then the node elects no leader, and its disks' vendors do not
//! run, so that a stale replica changes nothing.

use super::evidence::{Collected, Collector, DataState};
use super::peer_stamps::PeerStamps;
use super::restore_setting::RestoreSetting;
use super::{Environment, listen};
use crate::config::MetadFile;
use crate::error::Error;
use crate::history::{
    self, History, Obstacle, Relation, Replica, Report, Restore, Source, Stamp, Verdict, Waited, Witness,
    evaluate,
};
use crate::raft::{MEMBERS, superseded_by};
use crate::recovery::StoredReplica;
use crate::store::{DataDirectory, Pace, RECOVERED, before_restore, quarantine, run_blocking};
use prometheus::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use ullage_transport::health::{self, Health};
use ullage_transport::startup::Step;

/// A disk that keeps damaging the replica of one process needs an operator.
pub(super) const REBUILDS_MAX: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Returns whether the replica was replaced or moved away. `damage` is why it has just failed.
pub(super) async fn run(
    file: &MetadFile,
    environment: &mut Environment,
    damage: Option<String>,
) -> Result<bool, Error> {
    let state = match damage {
        _ if file.data.join(RECOVERED).exists() => None,
        Some(damage) => Some(DataState::Damaged(damage)),
        None => DataState::read(file, &environment.databases).await?,
    };
    let replica = &environment.surroundings.replica;
    replica.clear_if_withdrawn();
    match &state {
        Some(DataState::Intact(identity, stored)) => {
            replica.claim(identity.node, file.advertised(), Some(&stored.history))
        }
        // The gateway keeps serving through the other nodes.
        _ => replica.claim(
            DataDirectory::identity_of(&file.data).map_or(0, |identity| identity.node),
            file.advertised(),
            None,
        ),
    }
    let Some(state) = state else { return Ok(false) };
    let mut collector = Collector::new(file, environment);
    let until = environment.backup.as_ref().and_then(|source| source.until());
    // Unless the replica was just moved aside, `--data` was lost, and the setting may be left over from an earlier restore.
    if matches!(state, DataState::Empty)
        && until.is_some_and(|until| before_restore(&file.data, until).exists())
    {
        collector.uses_mirrors = false;
    }
    let data = file.data.clone();
    let peer_stamps = run_blocking(environment.databases.blocks(), move || PeerStamps::load(data)).await?;
    let restore_setting = RestoreSetting::load(&file.data, environment.databases.blocks()).await?;
    let mut start = Start {
        collector,
        state,
        rejected_mirror: None,
        peer_stamps,
        restore_setting,
    };
    if environment.standalone.is_some() {
        return Box::pin(start.decide()).await;
    }
    let listener = listen(&*environment.network, "admin_listen", &file.admin_listen).await?;
    let health = Health::new(Registry::new(), || {
        Err("this node is comparing its metadata with its disks and peers")
    });
    let done = CancellationToken::new();
    let serving = health::serve(
        listener,
        health.with_metrics_token(file.metrics_token()?),
        done.clone(),
    );
    let deciding = async {
        let _done = done.drop_guard();
        Box::pin(start.decide()).await
    };
    tokio::join!(serving, deciding).1
}

/// Rejects a restore in place of a replica from before the last restore. Its settings have returned with it from a snapshot, or were never
/// removed, and would undo all writes since.
pub(super) async fn check_rewind(file: &MetadFile, environment: &mut Environment) -> Result<(), Error> {
    let Some(DataState::Intact(_, stored)) = DataState::read(file, &environment.databases).await? else {
        return Ok(());
    };
    let incarnation = stored.history.incarnation;
    let collector = Collector::new(file, environment);
    let deadline = Instant::now() + history::TIMEOUT;
    let mut witnesses = loop {
        let survey = collector.survey(Some(incarnation)).await?;
        let absent = survey.absent_paths().len();
        let witnesses: Vec<_> = survey.witnesses.into_iter().map(|(_, witness)| witness).collect();
        if absent == 0 || 2 * absent < witnesses.len() || Instant::now() >= deadline {
            break witnesses;
        }
        sleep(POLL_INTERVAL).await;
    };
    witnesses.retain(|witness| witness.report != Report::Absent);
    match history::refutation(&History::unread(incarnation), &witnesses) {
        None => Ok(()),
        Some(_) => Err(Error::Setting {
            key: "restore_in_place",
            reason: "the disks show that the store was restored after this copy of the metadata was made. Start without \
                     --restore-in-place and --restore-until to keep the writes since then".to_owned(),
        }),
    }
}

struct Start<'a> {
    collector: Collector<'a>,
    state: DataState,
    /// Why a loaded mirror was unusable with these disks. Loading takes long, so it is repeated only when they change.
    rejected_mirror: Option<(Vec<Witness>, String)>,
    peer_stamps: PeerStamps,
    restore_setting: RestoreSetting,
}

impl Start<'_> {
    async fn decide(&mut self) -> Result<bool, Error> {
        let started = Instant::now();
        // A process also reopens its replica, for example when the disk fills up.
        let has_waited =
            self.state.stored().is_some() && self.collector.surroundings.replica.has_awaited_disks();
        let timeout = if has_waited {
            Duration::ZERO
        } else {
            history::TIMEOUT
        };
        let mut logged: Option<(Verdict, Instant)> = None;
        loop {
            let elapsed = started.elapsed();
            let waited = Waited::of(elapsed, timeout);
            let mut found = self
                .collector
                .collect(&self.state, &mut self.restore_setting, waited)
                .await?;
            self.peer_stamps.complete(&mut found);
            self.rejected_mirror
                .take_if(|(disks, _)| *disks != disks_of(&found));
            for mirror in &mut found.evidence.mirrors {
                mirror.is_current &= self.rejected_mirror.is_none();
            }
            let verdict = evaluate(&found.evidence);
            self.save_peer_stamps(&found, verdict).await?;
            let is_log_due = logged.is_none_or(|(last, at)| last != verdict || at.elapsed() >= LOG_INTERVAL);
            if is_log_due {
                logged = Some((verdict, Instant::now()));
            }
            self.announce(&found, verdict, timeout.saturating_sub(elapsed));
            match verdict {
                Verdict::Wait if is_log_due && waited == Waited::Timeout => tracing::warn!(
                    "still waiting for {}, because peer-stamps.json is damaged; see the earlier warning about that file",
                    absent(&found)
                ),
                Verdict::Wait if is_log_due => tracing::info!(
                    target: MEMBERS,
                    "waiting up to {} seconds for {}, which may have newer metadata",
                    history::TIMEOUT.as_secs(),
                    absent(&found)
                ),
                Verdict::Wait => {}
                Verdict::Rebuild(index) | Verdict::Stop(Obstacle::NewerMirror(index)) => {
                    if self.rebuild(found, index).await? {
                        self.peer_stamps.delete(self.collector.databases.blocks()).await?;
                        return Ok(true);
                    }
                }
                Verdict::Stop(Obstacle::OriginalsDisks) => return Err(takes_over_original()),
                Verdict::Stop(_) if !self.collector.has_peers() => return Err(self.refusal(&found)),
                Verdict::Stop(Obstacle::Refuted(_)) => {
                    if let Some(successor) = self.successor(&found) {
                        quarantine::begin(&self.collector.file.data, &superseded_by(successor))?;
                        return Ok(false);
                    }
                    if is_log_due {
                        tracing::error!(error = %self.refusal(&found), "waiting for the other metadata nodes");
                    }
                }
                Verdict::Stop(Obstacle::PeersDisks(peer)) => {
                    if is_log_due {
                        tracing::error!(error = %may_be_trial(&found.names[peer]), "waiting for the other metadata nodes");
                    }
                }
                Verdict::Stop(Obstacle::NoCurrentMirror) => {
                    tracing::error!(error = %self.refusal(&found), "waiting for the other metadata nodes");
                    return Ok(self.keep_replica(&found));
                }
                Verdict::Serve => return Ok(self.keep_replica(&found)),
                Verdict::Join | Verdict::Restore => return self.discard_replica(&found, verdict).await,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn announce(&self, found: &Collected, verdict: Verdict, left: Duration) {
        let startup = &self.collector.surroundings.startup;
        match verdict {
            // Only a damaged record of the peers' stamps outlasts the timeout.
            Verdict::Wait if left.is_zero() => startup.end(),
            Verdict::Wait => {
                let absent = absent(found);
                startup.set(Step::Waiting { absent, left });
            }
            Verdict::Rebuild(_) => startup.set(Step::RebuildingFromMirror),
            Verdict::Stop(_) => startup.end(),
            Verdict::Serve | Verdict::Join | Verdict::Restore => startup.set(Step::Opening),
        }
    }

    /// Stores the peers' stamps while they may be the only evidence against this node's metadata, and deletes them once it serves.
    async fn save_peer_stamps(&mut self, found: &Collected, verdict: Verdict) -> Result<(), Error> {
        let blocks = self.collector.databases.blocks();
        let is_refuted = match self.state.stored() {
            Some(_) if verdict == Verdict::Serve => return self.peer_stamps.delete(blocks).await,
            Some(stored) => history::refutation(&stored.history, &found.evidence.witnesses).is_some(),
            // Any file makes an empty directory look used, so this waits until the node is about to open it.
            None => verdict == Verdict::Stop(Obstacle::NoCurrentMirror),
        };
        match is_refuted {
            true => self.peer_stamps.save(blocks).await,
            false => Ok(()),
        }
    }

    fn keep_replica(&self, found: &Collected) -> bool {
        let is_stopped = matches!(found.evidence.replica, Replica::Intact { is_stopped: true, .. });
        if is_stopped && found.evidence.restore == Some(Restore::LeftOver) {
            tracing::error!(
                "this metadata replica was rolled back. {}",
                history::LEFT_OVER_ADVICE
            );
        }
        let replica = &self.collector.surroundings.replica;
        match self.state.stored() {
            Some(stored) => replica.select(&stored.history, stored.history.is_sole_voter),
            None => self.select_none(found),
        }
        false
    }

    fn select_none(&self, found: &Collected) {
        let prefers_mirror = self.collector.uses_mirrors && found.evidence.restore.is_some();
        let absent = if prefers_mirror {
            found.absent_paths.clone()
        } else {
            Vec::new()
        };
        let replaced = self.state.stored().map(|stored| stored.history.incarnation);
        self.collector
            .surroundings
            .replica
            .select_none(found.presumed.or(replaced), absent);
    }

    /// Moves the replica into a subdirectory, so that the node joins or restores as an empty one does.
    async fn discard_replica(&self, found: &Collected, verdict: Verdict) -> Result<bool, Error> {
        if verdict == Verdict::Restore && !found.mirrors.is_empty() {
            let obstacle = self.obstacle(found);
            tracing::warn!(
                obstacle,
                "restoring the backup, because no metadata mirror is current and intact"
            );
        }
        match self.state {
            DataState::Empty => return Ok(self.keep_replica(found)),
            // It stays until the others have a leader: see `rebuild`.
            DataState::Damaged(_) if self.collector.has_peers() => return Ok(self.keep_replica(found)),
            DataState::Damaged(_) | DataState::Intact(..) => {}
        }
        let data = self.collector.file.data.clone();
        let reason = self.reason(found);
        let recorded = reason.clone();
        let blocks = self.collector.databases.blocks();
        let kept = run_blocking(blocks, move || quarantine::move_aside(&data, &recorded)).await??;
        let source = if verdict == Verdict::Join {
            "the other nodes"
        } else {
            "the backup"
        };
        tracing::warn!(reason, kept = %kept.display(), "rebuilding this metadata replica from {source}");
        match self.state.stored().filter(|_| verdict == Verdict::Join) {
            Some(stored) => self.collector.surroundings.replica.select(&stored.history, false),
            None => self.select_none(found),
        }
        Ok(true)
    }

    /// Loads a mirror, and installs it if the verdict stands now that its log is known.
    async fn rebuild(&mut self, mut found: Collected, index: usize) -> Result<bool, Error> {
        let reason = self.reason(&found);
        let disks = disks_of(&found);
        let mirrors = Arc::clone(&found.mirrors[index]);
        let ignores_backup = found.evidence.restore == Some(Restore::Newest);
        let overwrite = overwrites_mirror(self.collector.file);
        let objection = move |loaded: &StoredReplica| {
            // It could not serve, so it must not prevent the restore that ends the stop.
            if loaded.is_stopped && found.evidence.restore.is_some() {
                return Ok(Some(
                    "the mirror is a copy of metadata that was rolled back".to_owned(),
                ));
            }
            let witness = history::refutation(&loaded.history, &found.evidence.witnesses);
            found.evidence.mirrors[index].history = loaded.history.clone();
            let name = witness.map_or("another disk", |witness| &found.names[witness]);
            match evaluate(&found.evidence) {
                Verdict::Rebuild(chosen) if chosen == index => Ok(None),
                Verdict::Stop(Obstacle::NewerMirror(_)) => Err(overwrite),
                _ => Ok(Some(format!("the mirror lacks writes that {name} has seen"))),
            }
        };
        let databases = self.collector.databases.clone();
        match Pace::default()
            .run(databases.blocks(), move |pace| {
                mirrors.rebuild(&databases, &reason, objection, pace)
            })
            .await
        {
            Err(Error::NoCurrentMirror { obstacle, .. }) => {
                self.rejected_mirror = Some((disks, obstacle));
                Ok(false)
            }
            rebuilt => {
                let history = rebuilt?;
                if ignores_backup {
                    tracing::warn!(
                        "using the metadata mirror instead of the backup on the vendors, because the mirror has every acknowledged write"
                    );
                }
                self.collector.surroundings.replica.select(&history, true);
                Ok(true)
            }
        }
    }

    /// Returns a peer that leads a later incarnation.
    fn successor<'a>(&self, found: &'a Collected) -> Option<&'a str> {
        let history = &self.state.stored()?.history;
        let is_successor = |witness: &Witness| {
            // Only the disks of an empty peer report a position in another incarnation.
            let is_running = matches!(witness.report, Report::Stamp(Stamp { position: None, .. }));
            witness.source == Source::Peer && is_running && is_foreign(history, witness)
        };
        Some(&found.names[found.evidence.witnesses.iter().position(is_successor)?])
    }

    fn refusal(&self, found: &Collected) -> Error {
        let mut obstacle = self.obstacle(found);
        if !found.absent_paths.is_empty() {
            obstacle += &format!(". No disk responds at {}", found.absent_paths.join(", "));
        }
        if found.evidence.restore == Some(Restore::LeftOver) {
            obstacle += &format!(". {}", history::LEFT_OVER_ADVICE);
        }
        Error::NoCurrentMirror {
            path: self.collector.file.data.clone(),
            reason: self.reason(found),
            obstacle,
        }
    }

    /// Returns why the replica cannot be used.
    fn reason(&self, found: &Collected) -> String {
        match &self.state {
            DataState::Empty => {
                "the metadata directory in --data is empty, or its marker file is unreadable".to_owned()
            }
            DataState::Damaged(damage) => damage.clone(),
            DataState::Intact(_, stored) => {
                match history::refutation(&stored.history, &found.evidence.witnesses) {
                    Some(witness) if is_foreign(&stored.history, &found.evidence.witnesses[witness]) => {
                        format!(
                            "{} has since been used by a restored copy of the store; if that was only a trial, use --recover-alone and \
                             not a restore",
                            found.names[witness]
                        )
                    }
                    Some(witness) => format!(
                        "it was rolled back to an older copy: {} has seen later writes",
                        found.names[witness]
                    ),
                    None => "it was rolled back to an older copy".to_owned(),
                }
            }
        }
    }

    /// Returns why no mirror can be used.
    fn obstacle(&self, found: &Collected) -> String {
        let rejected = self
            .rejected_mirror
            .as_ref()
            .map(|(_, obstacle)| obstacle.clone());
        let known = rejected.or_else(|| found.mirrors.iter().find_map(|mirrors| mirrors.obstacle()));
        known.unwrap_or_else(|| match found.mirrors.is_empty() {
            true => "the disks hold no mirror of this server. If this server has joined a cluster since, give it its --address and --peers again, and \
                     start the other nodes".to_owned(),
            false => "too few of the --disk paths confirm the mirror. Remove the flags of dead disks, and of disks from a trial restore".to_owned(),
        })
    }
}

fn is_foreign(history: &History, witness: &Witness) -> bool {
    matches!(&witness.report, Report::Stamp(stamp) if history.relation(stamp) == Relation::Foreign)
}

fn disks_of(found: &Collected) -> Vec<Witness> {
    let witnesses = found.evidence.witnesses.iter().copied();
    witnesses
        .filter(|witness| witness.source != Source::Peer)
        .collect()
}

fn absent(found: &Collected) -> String {
    let named = found.names.iter().zip(&found.evidence.witnesses);
    let absent =
        named.filter(|(_, witness)| witness.report == Report::Absent && witness.source != Source::Outsider);
    absent
        .map(|(name, _)| name.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

fn overwrites_mirror(file: &MetadFile) -> Error {
    let (key, flag, goal) = match file.restore_until {
        Some(_) => ("restore_until", "--restore-until", "return to that time"),
        None => ("restore_from", "--restore-from", "restore the backup"),
    };
    Error::Setting {
        key,
        reason: format!(
            "the disks hold a current mirror of the metadata, which the restore would overwrite. Start without {flag} to keep every \
             write. To {goal} anyway, add --metadata-mirror false for this one start"
        ),
    }
}

fn takes_over_original() -> Error {
    Error::Setting {
        key: "disk",
        reason: "this store was restored without these disks, and they belong to the original. Using them \
                 would undo the original's later writes. If this is a trial, remove their --disk flags. To return to the original, and \
                 lose the writes since the restore, start with only its disks, and with its own or an empty --data. To keep the restored \
                 store, add --metadata-mirror false for this one start".to_owned(),
    }
}

fn may_be_trial(peer: &str) -> Error {
    Error::Setting {
        key: "peers",
        reason: format!(
            "the disks of {peer} have been used by a restored copy of the store. If that was only a trial, erase those disks, and start \
             that node again. If this machine has returned to a snapshot from before a real restore, add \
             `--restore-from vendors --metadata-mirror false` for one start, which replaces its metadata with the backup"
        ),
    }
}
