//! Loads the backup that a preview shows, and compares it with what the disks and vendors hold.
//!
//! A preview changes nothing, so it does not wait for absent vendors. It is built from those that have responded, and is outdated once
//! another one brings a newer backup.

mod ca;
mod inventories;
mod later;

pub use ca::RestoreCa;

use crate::MirrorSite;
use crate::backup::vendors::{
    BackupKeys, Catalog, Exchange, FromVendors, INVENTORY_TIMEOUT, LaterBackup, VendorPlan,
};
use crate::backup::{BackupSource, Header, LOG_TARGET, RestoreError, format_time, wall_time};
use crate::history::History;
use crate::restore::replay::{self, Replayed};
use crate::restore::{backup_error, begin_epoch, log_progress, origin_at, vendor_replay};
use futures::future::BoxFuture;
use inventories::{POLL_INTERVAL, Responses};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_metad_raft::RestoredState;
use ullage_metad_store::{Error, Pace, Seed, States, run_blocking};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::cluster_ca::{self, Fingerprint};
use ullage_model::fat::query;
use ullage_model::fat::restore::RestoreOrigin;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::{ClusterId, VendorId};
use ullage_model::preview::Comparison;
use ullage_transport::startup::{Startup, Step};

const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Every running vendor polls within this time, so the first one to respond rarely decides alone.
const DISCOVERY_TIME: Duration = Duration::from_secs(5);
/// How soon a failed replay is repeated without new evidence. A link may have dropped during it.
const REPLAY_RETRY_INTERVAL: Duration = Duration::from_secs(20);

const NO_BACKUP: &str = "no vendor has offered a backup that this cluster secret opens";
const MISSING: &str = "it does not exist. For the backup on the store's own vendors, use `vendors`";
const VENDOR_ADVICE: &str = "Check that the secret file is the store's own, and that the disks are mounted or the vendors can reach this \
    node. If its address is new, restart each vendor with it: `ullage vendor run DIRECTORY --cluster-address HOST:PORT`, or \
    `ullage vendor-agent` with --metad HOST:PORT.";

/// What a node needs to build a preview.
pub struct Restore {
    pub source: Arc<dyn BackupSource>,
    /// The node's own metadata directory, and its mirrors. They are only read.
    pub data: PathBuf,
    pub site: MirrorSite,
    pub states: Arc<States>,
    pub ca: RestoreCa,
    pub exchange: Arc<Exchange>,
    pub keys: BackupKeys,
    /// The ID of the key that each configured secret yields.
    pub key_ids: Vec<(Fingerprint, u64)>,
    /// How long more vendors may appear if the backup is not enough. `None` in a standalone store, which reads only its own disks.
    pub wait: Option<Duration>,
    /// A missing backup is no error, because a peer may have it, or may have the metadata.
    pub has_peers: bool,
    /// Shows in `status` what the restore is waiting for.
    pub startup: Startup,
    pub responses: Shared,
}

#[derive(Default)]
pub struct Shared(Mutex<Responses>);

/// A replayed backup.
struct Candidate {
    cluster: ClusterId,
    seed: Arc<Seed>,
    header: Header,
    /// `None` for an external backup.
    plan: Option<VendorPlan>,
    newest_founded: WallTime,
}

/// Describes the state of a preview.
pub struct Previewed {
    pub cluster: ClusterId,
    pub header: Header,
    /// Where it came from, as a phrase.
    pub source: String,
    /// The vendors that it lists, except for revoked ones.
    pub vendors: Vec<VendorRow>,
    /// The addresses of the metadata nodes that it listed.
    pub members: Vec<String>,
    /// Where a later state was read, as a phrase.
    pub later_state: Option<&'static str>,
    pub comparison: Comparison,
    /// The end of the vendors' backup when that comparison was made.
    compared: Option<(WallTime, u64)>,
    plan: Option<VendorPlan>,
}

impl Restore {
    /// Must run beside all other methods.
    pub fn take_inventories(&self) -> BoxFuture<'_, Infallible> {
        Box::pin(inventories::take(&self.exchange, &self.keys, &self.responses.0))
    }

    pub fn is_off_site(&self) -> bool {
        self.source.vendors().is_some_and(|from| from.is_off_site)
    }

    /// Waits until the backup can be replayed, and returns the first state of its preview.
    ///
    /// # Errors
    /// Fails if waiting does not help.
    pub fn load(&self) -> BoxFuture<'_, Result<(RestoredState, Previewed), Error>> {
        Box::pin(async move {
            if let Some(until) = self
                .source
                .until()
                .filter(|until| *until > wall_time().plus(1000))
            {
                return Err(self.error(format!(
                    "{} is in the future; a time without a zone is in UTC",
                    format_time(until)
                )));
            }
            tracing::info!(target: LOG_TARGET, backup = %self.source, "restoring the metadata for a preview");
            let candidate = Box::pin(self.replay_when_possible()).await?;
            let ca = self.choose_ca(&candidate)?;
            let compared = self
                .catalog()
                .end(candidate.cluster, |_| true)
                .map(|end| end.position);
            let (later_state, comparison) = Box::pin(self.compare_with_later(&candidate)).await?;
            let Candidate {
                cluster,
                seed,
                header,
                plan,
                newest_founded,
            } = candidate;
            let mut vendors = query::vendor_rows(seed.rows(), query::Kinds::All)?;
            vendors.retain(|row| row.state != VendorState::Revoked);
            let members = query::members(seed.rows())?
                .into_iter()
                .filter(|row| row.left.is_none());
            let mut previewed = Previewed {
                source: match &plan {
                    Some(plan) if self.is_off_site() => {
                        format!("the off-site copy at {}", plan.describe_holders())
                    }
                    Some(plan) => format!("the backup on {}", plan.describe_holders()),
                    None => format!("the backup in {}", self.source),
                },
                members: members
                    .map(|row| row.address)
                    .filter(|address| !address.is_empty())
                    .collect(),
                header: header.clone(),
                cluster,
                vendors,
                later_state,
                compared,
                comparison,
                plan,
            };
            let newest = compared.map(|(founded, _)| founded);
            let founded = wall_time().max(newest_founded.max(newest.unwrap_or_default()).plus(1));
            let revocations = std::mem::take(&mut previewed.comparison.changes);
            let seed = Arc::into_inner(seed).ok_or_else(|| self.error("its database is still in use"))?;
            let place = self.source.to_string();
            let begin = move || {
                replay::write(seed.rows(), revocations)?;
                let state = begin_epoch(seed, &header, founded)?;
                let changes = ca.changes(state.seed.rows(), &header, state.position.log_id.index);
                replay::write(
                    state.seed.rows(),
                    changes.map_err(|reason| backup_error(place, reason))?,
                )?;
                tracing::info!(target: LOG_TARGET, time_ms = header.time_ms.0, reached = format_time(header.time_ms), cluster = header.cluster, "metadata restored");
                Ok::<_, Error>(state)
            };
            Ok((run_blocking(self.states.blocks(), begin).await??, previewed))
        })
    }

    /// Returns once the vendors hold a backup that leads to another state.
    pub fn until_outdated<'a>(&'a self, previewed: &'a Previewed) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut compared = None;
            loop {
                let revision = Some(self.responses.0.lock().revision);
                if std::mem::replace(&mut compared, revision) != revision && !self.is_current(previewed).await
                {
                    return;
                }
                sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Whether the vendors' backups still lead to `previewed`. If they lead to an error, the next preview reports that.
    pub fn is_current<'a>(&'a self, previewed: &'a Previewed) -> BoxFuture<'a, bool> {
        Box::pin(async move { self.is_confirmed(previewed).await.unwrap_or(false) })
    }

    /// Returns the vendors of `previewed` whose backups are known, and that are still there.
    pub fn present(&self, previewed: &Previewed) -> BTreeSet<VendorId> {
        let mut sources = BTreeSet::from_iter(self.exchange.polling().into_keys());
        sources.retain(|source| self.responses.0.lock().is_complete(*source));
        let local = previewed
            .vendors
            .iter()
            .filter(|row| self.exchange.has_read_locally(&row.name));
        let polling = sources
            .into_iter()
            .map(|source| self.listed_id(source, &previewed.vendors));
        polling.chain(local.map(|row| row.vendor)).collect()
    }

    /// Returns the end of the vendors' backup if that is later than `reached`, and whether a restore could get it. Friends also know
    /// of changes that had not reached the off-site copy.
    pub fn later_backup(
        &self,
        cluster: ClusterId,
        reached: &Header,
        vendors: &[VendorRow],
    ) -> Option<(LaterBackup, bool)> {
        let catalog = self.catalog();
        let is_later = |end: &LaterBackup| end.position > (reached.founded_ms, reached.log_index);
        let end = catalog.end(cluster, |_| true).filter(is_later)?;
        let is_friend = |source| {
            let id = self.listed_id(source, vendors);
            vendors
                .iter()
                .any(|row| row.vendor == id && row.characteristics.is_off_site())
        };
        match catalog.end(cluster, |source| !is_friend(source)).filter(is_later) {
            Some(own) => Some((own, true)),
            None => {
                let is_available = !self.is_off_site() || end.position.0 > reached.founded_ms;
                Some((end, is_available))
            }
        }
    }

    /// Names the disks and vendors that hold an earlier incarnation, and have never followed the restored one. That may be a copy's.
    pub fn earlier_history(&self, previewed: &Previewed) -> Vec<String> {
        let (incarnations, witnesses) = self.catalog().witnesses(previewed.cluster, WallTime::MAX);
        let mut votes = incarnations.votes(&witnesses, WallTime::MAX);
        votes.split_off(&previewed.header.founded_ms);
        votes.into_values().flatten().collect()
    }

    /// Returns the record of a restore that is accepted now, without the vendors `unasked`.
    pub fn origin(&self, previewed: &Previewed, unasked: Vec<String>) -> RestoreOrigin {
        let reached = (previewed.header.founded_ms, previewed.header.log_index);
        let end = self.catalog().end(previewed.cluster, |_| true);
        // A later history that was outvoted belongs to a copy of the store, and the new incarnation does not descend from it.
        let end = end.filter(|end| end.position.0 == reached.0 || self.source.until().is_some());
        let (founded, index) = end.map_or(reached, |end| end.position.max(reached));
        // The highest index records that everything later was left out on purpose. A removed friend may have been taken for the only
        // one, so an off-site restore must still notice a vendor that knows more.
        let is_deliberate = |plan: &VendorPlan| plan.steps.is_cut && !self.is_off_site();
        RestoreOrigin {
            unasked,
            newest_seen: previewed
                .plan
                .as_ref()
                .map(|plan| (founded, if is_deliberate(plan) { u64::MAX } else { index })),
            ..origin_at(&previewed.header)
        }
    }

    async fn replay_when_possible(&self) -> Result<Candidate, Error> {
        let is_external = self.source.vendors().is_none();
        if self.wait.is_some() {
            if !is_external {
                self.discover().await;
            }
            self.startup.set(Step::Restoring);
            sleep(DISCOVERY_TIME).await;
        }
        let deadline = Instant::now() + self.wait.unwrap_or_default();
        loop {
            self.startup.set(Step::Restoring);
            let end = Instant::now() + INVENTORY_TIMEOUT;
            while !self.responses.0.lock().pending.is_empty() && Instant::now() < end {
                sleep(POLL_INTERVAL).await;
            }
            let (revision, is_last) = (self.responses.0.lock().revision, Instant::now() >= deadline);
            let (cause, advice) = match Box::pin(self.replay(&self.source)).await {
                Ok(Some(candidate)) => return Ok(candidate),
                Ok(None) if !self.has_peers => return Err(self.error(MISSING)),
                Ok(None) => (
                    format!("{} does not exist", self.source),
                    "Put the backup on the first node in --peers.",
                ),
                Err(error) if is_external || (is_last && !self.is_off_site()) => {
                    return Err(self.error(error));
                }
                Err(error) => (
                    format!("the vendors that have responded so far are not enough: {error}"),
                    VENDOR_ADVICE,
                ),
            };
            self.report_blocked(cause, advice);
            let retry = Instant::now() + REPLAY_RETRY_INTERVAL;
            let retry = if is_last { retry } else { retry.min(deadline) };
            while Instant::now() < retry && self.responses.0.lock().revision == revision {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Waits for the first backup or mark.
    async fn discover(&self) {
        let mut logged = Instant::now();
        while self.catalog().is_empty() {
            if !self.responses.0.lock().pending.is_empty() {
                // A slow vendor may yet have the backup.
                self.startup.set(Step::Restoring);
            } else if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                self.report_blocked(NO_BACKUP.to_owned(), VENDOR_ADVICE);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn report_blocked(&self, cause: String, advice: &'static str) {
        tracing::warn!(target: LOG_TARGET, "{cause}. {advice}");
        self.startup.set(Step::RestoreBlocked { cause, advice });
    }

    /// Returns `None` if an external backup does not exist.
    async fn replay(&self, source: &Arc<dyn BackupSource>) -> Result<Option<Candidate>, RestoreError> {
        let Some(from) = source.vendors() else {
            let (source, states, ca) = (Arc::clone(source), Arc::clone(&self.states), self.ca.clone());
            let replay = move |pace: &mut Pace| {
                let Some(chain) = source.open().map_err(RestoreError::Source)? else {
                    return Ok(None);
                };
                ca.check(&chain.last_header).map_err(RestoreError::Source)?;
                let (seed, newest_founded) = (states.scratch("restore")?, chain.newest_founded);
                let replayed = replay::replay(chain, &seed, pace, &mut log_progress())?;
                Candidate::new(seed, replayed, None, newest_founded).map(Some)
            };
            return Pace::default().run(self.states.blocks(), replay).await;
        };
        let catalog = self.catalog();
        let plan = plan(&catalog, from).await?.1;
        let (seed, replayed) =
            vendor_replay::replay(&plan, &self.states, "restore", u64::MAX, &mut log_progress()).await?;
        // A requested time already selects one side of a fork.
        if from.until.is_none() && !from.is_off_site {
            check_one_history(&plan, &seed, &replayed.header).await?;
        }
        if let Some(warning) = plan.steps.gap_warning() {
            tracing::warn!(target: LOG_TARGET, "{warning}");
        }
        Candidate::new(seed, replayed, Some(plan), WallTime(0)).map(Some)
    }

    async fn is_confirmed(&self, previewed: &Previewed) -> Result<bool, RestoreError> {
        // A later backup shows which access has been revoked since.
        if let Some((end, true)) = self.later_backup(previewed.cluster, &previewed.header, &previewed.vendors)
            && Some(end.position) > previewed.compared
        {
            return Ok(false);
        }
        let (Some(from), Some(used), reached) = (self.source.vendors(), &previewed.plan, &previewed.header)
        else {
            return Ok(true);
        };
        let catalog = self.catalog();
        let (founded, plan) = plan(&catalog, from).await?;
        Ok(
            (catalog.cluster()?, founded) == (previewed.cluster, reached.founded_ms)
                && match from.is_off_site {
                    true => plan.steps.last_index() == reached.log_index,
                    false => used.steps.is_cut || !plan.differs_from(used, reached),
                },
        )
    }

    fn catalog(&self) -> Catalog {
        self.responses.0.lock().catalog(&self.exchange, &self.keys)
    }

    /// Returns the ID that `rows` have for `source`. A friend whom an earlier restore did not know has rejoined with a higher one.
    fn listed_id(&self, source: VendorId, rows: &[VendorRow]) -> VendorId {
        let has_rejoined = rows.last().is_some_and(|row| row.vendor < source);
        let mut friends = rows
            .iter()
            .filter(|row| has_rejoined && row.characteristics.is_off_site());
        let same = friends.find(|row| self.exchange.has_key(source, &row.public_key));
        same.map_or(source, |row| row.vendor)
    }

    /// A secret that opens the backup on the vendors belongs to the cluster, so a rotation needs no confirmation.
    fn choose_ca(&self, candidate: &Candidate) -> Result<RestoreCa, Error> {
        if candidate.plan.is_none() {
            return Ok(self.ca.clone());
        }
        let (catalog, row) = (self.catalog(), cluster_ca::get(candidate.seed.rows())?);
        let current = self.key_ids.iter().filter(|(_, key)| !catalog.is_retired(*key));
        let mut configured: Vec<Fingerprint> = current.map(|(ca, _)| *ca).collect();
        if let Some(row) = row.filter(|_| configured.len() > 1) {
            if configured.contains(&row.current) {
                // The stored CAs are right, and an unfinished rotation continues.
                return Ok(RestoreCa::default());
            }
            configured.retain(|ca| !row.retired.contains(ca));
        }
        let ca = RestoreCa {
            configured,
            after_rotation: true,
        };
        ca.check(&candidate.header).map_err(|reason| self.error(reason))?;
        Ok(ca)
    }

    fn error(&self, reason: impl ToString) -> Error {
        backup_error(&self.source, reason)
    }
}

impl Candidate {
    fn new(
        seed: Seed,
        replayed: Replayed,
        plan: Option<VendorPlan>,
        newest_founded: WallTime,
    ) -> Result<Self, RestoreError> {
        let cluster = query::cluster(seed.rows())?
            .ok_or(RestoreError::NoBackup)?
            .cluster;
        Ok(Self {
            cluster,
            seed: Arc::new(seed),
            header: replayed.header,
            plan,
            newest_founded,
        })
    }
}

/// Also returns the incarnation that it restores.
async fn plan(catalog: &Catalog, from: FromVendors) -> Result<(WallTime, VendorPlan), RestoreError> {
    let (cluster, until) = (catalog.cluster()?, from.until.unwrap_or(WallTime::MAX));
    if from.is_off_site {
        return catalog.plan_off_site(cluster, until);
    }
    let (incarnations, witnesses) = catalog.witnesses(cluster, until);
    let founded = incarnations.choose(&witnesses, until)?;
    Ok((founded, catalog.plan(cluster, founded, until).await?))
}

async fn check_one_history(plan: &VendorPlan, seed: &Seed, reached: &Header) -> Result<(), RestoreError> {
    let members = query::members(seed.rows())?
        .into_iter()
        .filter(|row| row.left.is_none());
    let Some(restored) = History::of(seed.rows(), reached.log_index, members.count() <= 1)? else {
        return Ok(());
    };
    plan.check_one_history(&restored, reached).await.map_err(|error| {
        let other = format_time(reached.time_ms);
        RestoreError::Source(format!(
            "{error}. To keep the other history, which has the newest full backup, use the time {other}"
        ))
    })
}
