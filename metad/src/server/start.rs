//! Carries out the verdict of [`evaluate`] before a node starts Raft. Until then the node elects no leader, and its disks' vendors do not
//! run, so that a stale replica changes nothing.

use super::evidence::{Collected, Collector, DataState, requested};
use super::peer_stamps::PeerStamps;
use super::{Environment, listen};
use crate::backup::LOG_TARGET;
use crate::config::MetadFile;
use crate::error::Error;
use crate::history::{
    self, History, Obstacle, Relation, Report, Restore, Source, Verdict, Waited, Witness, evaluate,
};
use crate::raft::config::PreviewStart;
use crate::raft::{MEMBERS, is_recoverable, superseded_by};
use crate::recover::has_replica;
use crate::recovery::StoredReplica;
use crate::store::{DataDirectory, Pace, RECOVERED, preview, quarantine, run_blocking};
use prometheus::Registry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use ullage_transport::health::{self, Health};
use ullage_transport::startup::Step;

/// A disk that keeps damaging the replica of one process needs an operator.
pub(super) const REBUILDS_MAX: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

pub(super) enum Outcome<'a> {
    Kept,
    /// The replica was replaced or moved away.
    Replaced,
    /// The node is to show a preview, for as long as this verdict stands.
    Preview(Box<Start<'a>>, Verdict),
}

/// `damage` is why the replica has just failed.
pub(super) async fn run<'a>(
    file: &'a MetadFile,
    environment: &mut Environment,
    damage: Option<String>,
) -> Result<Outcome<'a>, Error> {
    let state = match damage {
        _ if file.data.join(RECOVERED).exists() => None,
        Some(damage) => Some(DataState::Damaged(damage)),
        None => DataState::read(file, &environment.databases).await?,
    };
    let replica = &environment.surroundings.replica;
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
    let Some(state) = state else {
        return Ok(Outcome::Kept);
    };
    let mut collector = Collector::new(file, environment);
    // The mirror of a superseded replica is as stale as the replica.
    collector.uses_mirrors &= !matches!(&state, DataState::Damaged(reason) if !is_recoverable(reason));
    let data = file.data.clone();
    let peer_stamps = run_blocking(environment.databases.blocks(), move || PeerStamps::load(data)).await?;
    let start = Start {
        collector,
        state,
        rejected_mirror: None,
        peer_stamps,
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

/// What became of a mirror that was loaded.
enum Loaded {
    Installed,
    /// It is current, but the settings request a preview of an older state.
    Spared,
    Unusable,
}

pub(super) struct Start<'a> {
    collector: Collector<'a>,
    state: DataState,
    /// Why a loaded mirror was unusable with these disks. Loading takes long, so it is repeated only when they change.
    rejected_mirror: Option<(Vec<Witness>, String)>,
    peer_stamps: PeerStamps,
}

impl<'a> Start<'a> {
    /// Returns when the evidence no longer leads to the preview of `verdict`, for example because a mirror's disk has arrived.
    pub(super) async fn until_changed(&mut self, verdict: Verdict) {
        loop {
            sleep(2 * POLL_INTERVAL).await;
            match self
                .collect(Waited::Timeout)
                .await
                .map(|found| evaluate(&found.evidence))
            {
                Ok(now) if now == verdict => {}
                Ok(_) => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot check whether the preview is still needed; retrying")
                }
            }
        }
    }

    async fn collect(&mut self, waited: Waited) -> Result<Collected, Error> {
        let mut found = self.collector.collect(&self.state, waited).await?;
        self.peer_stamps.complete(&mut found);
        self.rejected_mirror
            .take_if(|(disks, _)| *disks != disks_of(&found));
        for mirror in &mut found.evidence.mirrors {
            mirror.is_current &= self.rejected_mirror.is_none();
        }
        Ok(found)
    }

    async fn decide(mut self) -> Result<Outcome<'a>, Error> {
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
            let found = self.collect(waited).await?;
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
                Verdict::Rebuild(index) | Verdict::PreviewOverMirror(index) => {
                    match self.rebuild(found, index).await? {
                        Loaded::Installed => {
                            self.peer_stamps.delete(self.collector.databases.blocks()).await?;
                            return Ok(Outcome::Replaced);
                        }
                        Loaded::Spared => {
                            return Ok(self.preview(verdict, PreviewStart { hides_metadata: true }));
                        }
                        Loaded::Unusable => {}
                    }
                }
                Verdict::Preview => {
                    if !found.mirrors.is_empty() && !matches!(self.state, DataState::Intact(..)) {
                        tracing::warn!(
                            obstacle = self.obstacle(&found),
                            "previewing the backup, because no metadata mirror is current and intact"
                        );
                    }
                    let hides_metadata = !found.mirrors.is_empty() || self.has_recoverable_replica();
                    return Ok(self.preview(verdict, PreviewStart { hides_metadata }));
                }
                Verdict::Stop(_) if !self.collector.has_peers() => return Err(self.refusal(&found)),
                Verdict::Stop(Obstacle::Refuted(_)) => {
                    if let Some(reason) = self.superseded(&found) {
                        quarantine::begin(&self.collector.file.data, &reason)?;
                        return Ok(Outcome::Kept);
                    }
                    if is_log_due {
                        tracing::error!(error = %self.refusal(&found), "waiting for the other metadata nodes");
                    }
                }
                Verdict::Stop(Obstacle::NoCurrentMirror) => {
                    tracing::error!(error = %self.refusal(&found), "waiting for the other metadata nodes");
                    return Ok(self.keep_replica(&found));
                }
                // Otherwise the next power cut would start a preview on all nodes.
                Verdict::Serve if found.evidence.restore == Some(Restore::Earlier) => {
                    return Err(Error::Setting {
                        key: "restore_until",
                        reason: "the other metadata nodes are still running; stop all of them first, or remove this setting".to_owned(),
                    });
                }
                Verdict::Serve => return Ok(self.keep_replica(&found)),
                Verdict::Join => return self.discard_replica(&found).await,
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
            Verdict::Preview | Verdict::PreviewOverMirror(_) => startup.set(Step::Restoring),
            Verdict::Stop(_) => startup.end(),
            Verdict::Serve | Verdict::Join => startup.set(Step::Opening),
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

    /// One that was superseded or rolled back belongs to another history, and does not count.
    fn has_recoverable_replica(&self) -> bool {
        let data = &self.collector.file.data;
        match &self.state {
            // It may have lost only its marker.
            DataState::Empty => DataDirectory::identity_of(data).is_none() && has_replica(data),
            DataState::Damaged(reason) => is_recoverable(reason),
            DataState::Intact(_, stored) => !stored.is_stopped,
        }
    }

    fn preview(self, verdict: Verdict, start: PreviewStart) -> Outcome<'a> {
        self.collector.surroundings.replica.select_none(Some(start));
        Outcome::Preview(Box::new(self), verdict)
    }

    fn keep_replica(&self, found: &Collected) -> Outcome<'a> {
        if found.evidence.restore.is_some() && self.state.stored().is_some() {
            tracing::info!(target: LOG_TARGET, "ignoring restore_from: this node has the current metadata");
        }
        let replica = &self.collector.surroundings.replica;
        match self.state.stored() {
            Some(stored) => replica.select(&stored.history, stored.history.is_sole_voter),
            None => replica.select_none(None),
        }
        Outcome::Kept
    }

    /// Moves the replica into a subdirectory, so that the node joins the others as an empty one does.
    async fn discard_replica(&self, found: &Collected) -> Result<Outcome<'a>, Error> {
        match self.state {
            DataState::Empty => return Ok(self.keep_replica(found)),
            // See `rebuild`.
            DataState::Damaged(_) if found.evidence.restore.is_none() => return Ok(self.keep_replica(found)),
            DataState::Damaged(_) | DataState::Intact(..) => {}
        }
        let data = self.collector.file.data.clone();
        let reason = self.superseded(found).unwrap_or_else(|| self.reason(found));
        let recorded = reason.clone();
        let move_aside = move || match is_recoverable(&recorded) {
            false => preview::move_aside(&data),
            true => quarantine::move_aside(&data, &recorded),
        };
        let kept = run_blocking(self.collector.databases.blocks(), move_aside).await??;
        tracing::warn!(reason, kept = %kept.display(), "rebuilding this metadata replica from the other nodes");
        let replica = &self.collector.surroundings.replica;
        match self.state.stored() {
            Some(stored) => replica.select(&stored.history, false),
            None => replica.select_none(None),
        }
        Ok(Outcome::Replaced)
    }

    /// Returns why the replica is stale, if a peer leads a later incarnation.
    fn superseded(&self, found: &Collected) -> Option<String> {
        let peer = history::successor(&self.state.stored()?.history, &found.evidence.witnesses)?;
        Some(superseded_by(&found.names[peer]))
    }

    /// Loads a mirror, and installs it if the verdict stands now that its log is known.
    async fn rebuild(&mut self, mut found: Collected, index: usize) -> Result<Loaded, Error> {
        let reason = self.reason(&found);
        let disks = disks_of(&found);
        let mirrors = Arc::clone(&found.mirrors[index]);
        let ignores_backup = found.evidence.restore == Some(Restore::Newest);
        let (source, is_spared) = (self.collector.backup.clone(), Arc::new(AtomicBool::new(false)));
        let spares = Arc::clone(&is_spared);
        let objection = move |loaded: &StoredReplica| {
            // It could not serve, so it must not prevent the restore that ends the stop.
            if loaded.is_stopped && found.evidence.restore.is_some() {
                return Ok(Some(
                    "the mirror is a copy of metadata that was rolled back".to_owned(),
                ));
            }
            let witness = history::refutation(&loaded.history, &found.evidence.witnesses);
            found.evidence.mirrors[index].history = loaded.history.clone();
            found.evidence.restore = source.map(|source| requested(&*source, Some(loaded)));
            let name = witness.map_or("another disk", |witness| &found.names[witness]);
            match evaluate(&found.evidence) {
                Verdict::Rebuild(chosen) if chosen == index => Ok(None),
                Verdict::PreviewOverMirror(chosen) if chosen == index => {
                    spares.store(true, Ordering::Relaxed);
                    Ok(Some(String::new()))
                }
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
            Err(Error::NoCurrentMirror { .. }) if is_spared.load(Ordering::Relaxed) => Ok(Loaded::Spared),
            Err(Error::NoCurrentMirror { obstacle, .. }) => {
                self.rejected_mirror = Some((disks, obstacle));
                Ok(Loaded::Unusable)
            }
            rebuilt => {
                let history = rebuilt?;
                if ignores_backup {
                    tracing::warn!(
                        "using the metadata mirror instead of the backup on the vendors, because the mirror has every acknowledged write"
                    );
                }
                self.collector.surroundings.replica.select(&history, true);
                Ok(Loaded::Installed)
            }
        }
    }

    fn refusal(&self, found: &Collected) -> Error {
        let mut obstacle = self.obstacle(found);
        if !found.absent_paths.is_empty() {
            obstacle += &format!(". No disk responds at {}", found.absent_paths.join(", "));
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
                            "{} has since been used by a restored copy of the store; to keep this metadata instead of that copy's, use \
                             --recover-alone",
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
            false => "too few of the --disk paths confirm the mirror. Remove the flags of dead disks, and of disks from a restored copy of the store".to_owned(),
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
