//! Restores an empty node from the backups on the vendors.
//!
//! The node knows no vendor at first. Vendors whose heartbeats fail poll it, and it takes an inventory of each. The marks name the
//! holders and the restored state names all other vendors, and any of them may know of a later backup. The node therefore waits
//! for them, but only for as long as it takes a vendor to count as dead. It replays the backup meanwhile, and again if a vendor
//! brings something new. Nothing is changed on the vendors, so a restore can be interrupted and repeated.
//!
//! A restore from the off-site copy replays exactly the newest point that a friend names, and waits for all friends without a deadline.
//! That includes a friend that the replayed state has declared lost, because it may have returned since, and have a later point.

use super::vendor_replay;
use crate::backup::vendors::{
    AbsentFriends, BackupKeys, Catalog, Exchange, INVENTORY_TIMEOUT, Inventories, Inventory, VendorPlan,
};
use crate::backup::{LOG_TARGET, RestoreError, format_time};
use crate::history::History;
use crate::restore::ca::RestoreCa;
use crate::restore::replay::{self, Replayed};
use crate::restore::{self, RestoreFrom};
use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_metad_raft::RestoredState;
use ullage_metad_raft::peers::Link;
use ullage_metad_store::{Error, Seed, States, run_blocking};
use ullage_model::address;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::cluster_ca::{self, Fingerprint};
use ullage_model::fat::restore::RestoreOrigin;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::{off_site, query};
use ullage_model::ids::{ClusterId, VendorId};
use ullage_transport::startup::{Startup, Step};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Every running vendor with files polls within this time, so the first one to respond never decides alone.
const DISCOVERY_TIME: Duration = Duration::from_secs(3);
/// The least time that missing vendors get, whatever `vendors.dead_ms` is.
const WAIT_MIN: Duration = Duration::from_secs(10);
/// Stands for no deadline.
const FOREVER: Duration = Duration::from_secs(10 * 365 * 86_400);
/// How soon a failed replay of the off-site copy is repeated.
const REPLAY_RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// How soon a failed inventory is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

const NO_BACKUP: &str = "no vendor has offered a backup that this cluster secret opens";
const NO_BACKUP_ADVICE: &str = "Check that the secret file is the store's own, and that the disks are mounted or the vendors can reach this \
    node. If its address is new, restart each vendor with it: `ullage vendor run DIRECTORY --cluster-address HOST:PORT`, or \
    `ullage vendor-agent` with --metad HOST:PORT.";
const ABSENT_FRIENDS_ADVICE: &str = "Give the friends this server's address: `ullage vendor run DIRECTORY --cluster-address HOST`. If \
    one of them is lost, restart this node with --restore-without-friends.";

/// What a node needs to restore from vendors.
#[derive(Clone, Debug)]
pub struct VendorRestore {
    pub exchange: Arc<Exchange>,
    pub keys: BackupKeys,
    /// The ID of the key that each configured secret yields.
    pub key_ids: Vec<(Fingerprint, u64)>,
    pub until: Option<WallTime>,
    pub off_site: Option<AbsentFriends>,
    /// How long to wait for missing vendors, from when the first backup or mark is found.
    pub wait: Duration,
    /// The operator has confirmed that unreachable peers are lost.
    pub allows_absent_peers: bool,
    /// Shows in `status` what the restore is waiting for.
    pub startup: Startup,
}

/// One run of a restore.
pub(super) struct Restoring<'a> {
    pub(super) from: &'a RestoreFrom,
    pub(super) vendors: &'a VendorRestore,
    pub(super) states: &'a Arc<States>,
    /// `None` in a standalone store, which reads only its own disks.
    pub(super) link: Option<&'a Link>,
    /// The addresses in `peers` that do not respond.
    pub(super) absent_peers: &'a [String],
}

#[derive(Default)]
struct Responses {
    inventories: Inventories,
    /// The vendors whose first inventory is being taken.
    pending: BTreeSet<VendorId>,
}

/// A replayed state, which is used unless another vendor knows better.
struct Candidate {
    cluster: ClusterId,
    plan: VendorPlan,
    seed: Seed,
    replayed: Replayed,
    /// The vendors that may have a backup: for the off-site copy, only the friends.
    vendors: Vec<VendorRow>,
}

impl Restoring<'_> {
    pub(super) fn run(&self) -> BoxFuture<'_, Result<RestoredState, Error>> {
        Box::pin(async move {
            tracing::info!(target: LOG_TARGET, "restoring the metadata from the vendors");
            if let Some(until) = self.vendors.until {
                tracing::warn!(target: LOG_TARGET, until = format_time(until), "restoring an earlier state; remove restore_until afterwards");
            }
            let responses = Mutex::default();
            tokio::select! {
                biased;
                never = self.take_inventories(&responses) => match never {},
                restored = Box::pin(self.restore(&responses)) => restored,
            }
        })
    }

    async fn take_inventories(&self, responses: &Mutex<Responses>) -> Infallible {
        let VendorRestore { exchange, keys, .. } = self.vendors;
        let mut running = FuturesUnordered::new();
        // `None` while an inventory is being taken, and after it has succeeded.
        let mut retry_at: BTreeMap<VendorId, Option<Instant>> = BTreeMap::new();
        loop {
            for vendor in [exchange.local_disks(), exchange.take_polling()].concat() {
                match retry_at.get(&vendor) {
                    None => responses.lock().pending.extend([vendor]),
                    Some(Some(at)) if *at <= Instant::now() => {}
                    Some(_) => continue,
                }
                retry_at.insert(vendor, None);
                running.push(async move { (vendor, Inventory::collect(exchange, keys, vendor).await) });
            }
            let mut tick = std::pin::pin!(sleep(POLL_INTERVAL));
            loop {
                let (vendor, inventory) = tokio::select! {
                    biased;
                    Some(taken) = running.next() => taken,
                    () = &mut tick => break,
                };
                retry_at.insert(
                    vendor,
                    inventory
                        .failure
                        .as_ref()
                        .map(|_| Instant::now() + RETRY_INTERVAL),
                );
                responses.lock().record(exchange, vendor, inventory);
            }
        }
    }

    async fn restore(&self, responses: &Mutex<Responses>) -> Result<RestoredState, Error> {
        let deadline = self.discover(responses).await;
        loop {
            self.vendors.startup.set(Step::Restoring);
            let is_last = Instant::now() >= deadline;
            if is_last {
                self.await_vendors(responses, None, deadline).await;
            }
            let mut catalog = self.catalog(responses);
            let candidate = match Box::pin(self.replay(&catalog))
                .await
                .map_err(|error| error.to_string())
            {
                Ok(candidate) => candidate,
                Err(reason) if is_last => {
                    let unasked = self.unasked(responses, &catalog, &[]);
                    return Err(self.from.error(match unasked.is_empty() {
                        true => reason,
                        false => format!("{} could not be queried, and {reason}", unasked.join(", ")),
                    }));
                }
                Err(reason) => {
                    tracing::warn!(target: LOG_TARGET, reason, "the vendors that have responded so far are not enough; waiting for more");
                    // A friend's link may have dropped during the replay, and its inventory does not change when it returns.
                    let retry = self
                        .vendors
                        .off_site
                        .map_or(deadline, |_| deadline.min(Instant::now() + REPLAY_RETRY_INTERVAL));
                    let before = responses.lock().file_count();
                    while Instant::now() < retry && responses.lock().file_count() == before {
                        sleep(POLL_INTERVAL).await;
                    }
                    continue;
                }
            };
            // Vendors that appear during the last replay are reported as not queried, so that they cannot prolong the restore.
            if !is_last {
                tokio::select! {
                    biased;
                    () = self.await_vendors(responses, Some((&catalog, &candidate)), deadline) => {}
                    () = Box::pin(self.await_newer_point(responses, &candidate)), if self.vendors.off_site.is_some() => continue,
                }
                catalog = self.catalog(responses);
                // The next replay reports an error.
                if !Box::pin(self.is_confirmed(&catalog, &candidate))
                    .await
                    .unwrap_or(false)
                {
                    continue;
                }
            }
            let unasked = self.unasked(responses, &catalog, &candidate.vendors);
            return self.finish(&catalog, candidate, unasked).await;
        }
    }

    /// Waits for the first backup or mark, and returns the deadline for missing vendors.
    async fn discover(&self, responses: &Mutex<Responses>) -> Instant {
        if self.link.is_none() {
            return Instant::now();
        }
        let mut logged = Instant::now();
        while self.catalog(responses).is_empty() {
            if !responses.lock().pending.is_empty() {
                // A slow vendor may yet have the backup.
                self.vendors.startup.set(Step::Restoring);
            } else if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                let responded = responses.lock().inventories.len();
                tracing::warn!(target: LOG_TARGET, responded, "{NO_BACKUP}. {NO_BACKUP_ADVICE}");
                self.report_blocked(NO_BACKUP.to_owned(), NO_BACKUP_ADVICE);
            }
            sleep(POLL_INTERVAL).await;
        }
        let deadline = Instant::now()
            + match self.vendors.off_site {
                Some(AbsentFriends::Await) => FOREVER,
                _ => self.vendors.wait.max(WAIT_MIN),
            };
        sleep(DISCOVERY_TIME).await;
        deadline
    }

    /// Waits until `deadline` for the vendors that a candidate knows of, and beyond it for inventories that are under way.
    async fn await_vendors(
        &self,
        responses: &Mutex<Responses>,
        known: Option<(&Catalog, &Candidate)>,
        deadline: Instant,
    ) {
        let mut missing = BTreeSet::new();
        if let Some((_, candidate)) = known.filter(|_| self.vendors.off_site.is_some()) {
            missing.extend(candidate.vendors.iter().map(|row| row.vendor));
        } else if let Some((catalog, candidate)) = known {
            missing.extend(catalog.holders(candidate.cluster).iter().copied());
            missing.extend(
                candidate
                    .vendors
                    .iter()
                    .filter(|row| row.state != VendorState::Dead)
                    .map(|row| row.vendor),
            );
            for vendor in self.read_locally(&candidate.vendors) {
                missing.remove(&vendor);
            }
        }
        let mut logged = Instant::now();
        while Instant::now() < deadline + INVENTORY_TIMEOUT + POLL_INTERVAL {
            let left = deadline.saturating_duration_since(Instant::now());
            // A friend whose inventory has failed may still have the newest point.
            let has_responded = |it: &Inventory| it.failure.is_none() || self.vendors.off_site.is_none();
            missing.retain(|_| !left.is_zero());
            let rows = known.map_or(&[][..], |(_, candidate)| &candidate.vendors);
            for (source, inventory) in &responses.lock().inventories {
                if has_responded(inventory) {
                    missing.remove(&self.listed_id(*source, rows));
                }
            }
            let awaited = Vec::from_iter(missing.union(&responses.lock().pending).copied());
            if awaited.is_empty() {
                return self.vendors.startup.set(Step::Restoring);
            }
            if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                let absent = &missing - &responses.lock().pending;
                if self.vendors.off_site == Some(AbsentFriends::Await) && !absent.is_empty() {
                    let rows = rows.iter().filter(|row| absent.contains(&row.vendor));
                    let friends = Vec::from_iter(rows.map(|row| row.name.as_str())).join(", ");
                    tracing::warn!(target: LOG_TARGET, friends, "waiting for all friends. {ABSENT_FRIENDS_ADVICE}");
                    self.report_blocked(
                        format!("it is waiting for these friends: {friends}"),
                        ABSENT_FRIENDS_ADVICE,
                    );
                } else {
                    self.vendors.startup.set(Step::Restoring);
                    let vendors = self.vendors.exchange.describe_all(&awaited);
                    tracing::info!(target: LOG_TARGET, vendors, seconds_left = left.as_secs(), "waiting for vendors that may know of a newer backup");
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns once a friend names a later point. The friends that an old state lists may all have been removed since.
    async fn await_newer_point(&self, responses: &Mutex<Responses>, candidate: &Candidate) {
        while self
            .is_confirmed(&self.catalog(responses), candidate)
            .await
            .unwrap_or(true)
        {
            sleep(DISCOVERY_TIME).await;
        }
    }

    fn report_blocked(&self, cause: String, advice: &'static str) {
        self.vendors.startup.set(Step::RestoreBlocked { cause, advice });
    }

    fn catalog(&self, responses: &Mutex<Responses>) -> Catalog {
        Catalog::new(
            &self.vendors.exchange,
            &self.vendors.keys,
            &responses.lock().inventories,
        )
    }

    fn until(&self) -> WallTime {
        self.vendors.until.unwrap_or(WallTime::MAX)
    }

    /// Returns the cluster and its incarnation. Only a replayed state shows which vendors have other owners, and therefore no vote.
    async fn choose(&self, catalog: &Catalog) -> Result<(ClusterId, WallTime), RestoreError> {
        let (cluster, until) = (catalog.cluster()?, self.until());
        let (incarnations, mut witnesses) = catalog.witnesses(cluster, until, &[]);
        let mut votes = incarnations.votes(&witnesses, until);
        let is_disputed = votes.len() > 1;
        while is_disputed && let Some((founded, _)) = votes.pop_last() {
            match self.read_friends(catalog, cluster, founded).await {
                Ok(friends) => {
                    witnesses = catalog.witnesses(cluster, until, &friends).1;
                    break;
                }
                Err(error) => {
                    tracing::info!(target: LOG_TARGET, %error, "cannot read the vendors' owners from one of the histories")
                }
            }
        }
        Ok((cluster, incarnations.choose(&witnesses, until)?))
    }

    async fn read_friends(
        &self,
        catalog: &Catalog,
        cluster: ClusterId,
        founded: WallTime,
    ) -> Result<Vec<VendorId>, RestoreError> {
        let plan = catalog.plan(cluster, founded, self.until()).await?;
        let (seed, _) = vendor_replay::replay(
            &plan,
            self.states,
            "owners",
            u64::MAX,
            &mut restore::log_progress(),
        )
        .await?;
        non_voting_vendors(&seed)
    }

    /// A requested time already selects one side of a fork.
    async fn check_one_history(&self, catalog: &Catalog, candidate: &Candidate) -> Result<(), RestoreError> {
        let Candidate {
            cluster,
            seed,
            replayed,
            ..
        } = candidate;
        let reached = &replayed.header;
        let members = query::members(seed.rows())?
            .into_iter()
            .filter(|row| row.left.is_none())
            .count();
        let restored = History::of(seed.rows(), reached.log_index, members <= 1)?;
        let Some(restored) =
            restored.filter(|_| self.vendors.until.is_none() && self.vendors.off_site.is_none())
        else {
            return Ok(());
        };
        let plan = catalog.plan(*cluster, reached.founded_ms, WallTime::MAX).await?;
        plan.check_one_history(&restored, reached).await
    }

    /// Whether `catalog`, which has more vendors, leads to the same state as `candidate`.
    async fn is_confirmed(&self, catalog: &Catalog, candidate: &Candidate) -> Result<bool, RestoreError> {
        let reached = &candidate.replayed.header;
        if self.vendors.off_site.is_some() {
            let (founded, plan) = catalog.plan_off_site(catalog.cluster()?, self.until())?;
            return Ok((founded, plan.steps.last_index()) == (reached.founded_ms, reached.log_index));
        }
        let (cluster, founded) = self.choose(catalog).await?;
        Ok((cluster, founded) == (candidate.cluster, reached.founded_ms)
            && (candidate.plan.steps.is_cut
                || !catalog
                    .plan(cluster, founded, self.until())
                    .await?
                    .differs_from(&candidate.plan, reached)))
    }

    async fn replay(&self, catalog: &Catalog) -> Result<Candidate, RestoreError> {
        let cluster = catalog.cluster()?;
        let plan = match self.vendors.off_site {
            Some(_) => catalog.plan_off_site(cluster, self.until())?.1,
            None => {
                catalog
                    .plan(cluster, self.choose(catalog).await?.1, self.until())
                    .await?
            }
        };
        let (seed, replayed) = vendor_replay::replay(
            &plan,
            self.states,
            "restore",
            u64::MAX,
            &mut restore::log_progress(),
        )
        .await?;
        let kinds = match self.vendors.off_site {
            Some(_) => query::Kinds::Friends,
            None => query::Kinds::All,
        };
        let mut vendors = query::vendor_rows(seed.rows(), kinds)?;
        vendors.retain(|row| row.state != VendorState::Revoked);
        Ok(Candidate {
            cluster,
            plan,
            seed,
            replayed,
            vendors,
        })
    }

    /// Returns the names of the known vendors of which `catalog` has no complete inventory.
    fn unasked(&self, responses: &Mutex<Responses>, catalog: &Catalog, rows: &[VendorRow]) -> Vec<String> {
        let mut known: BTreeMap<VendorId, Option<String>> = responses
            .lock()
            .inventories
            .keys()
            .map(|vendor| (*vendor, None))
            .collect();
        if self.link.is_some() && self.vendors.off_site.is_none() {
            let holders = catalog
                .cluster()
                .map(|cluster| catalog.holders(cluster))
                .unwrap_or_default();
            known.extend(holders.iter().map(|vendor| (*vendor, None)));
        }
        known.extend(rows.iter().map(|row| (row.vendor, Some(row.name.clone()))));
        for vendor in self.read_locally(rows) {
            known.remove(&vendor);
        }
        for source in &catalog.complete {
            known.remove(source);
            known.remove(&self.listed_id(*source, rows));
        }
        known
            .into_iter()
            .map(|(vendor, name)| name.unwrap_or_else(|| self.vendors.exchange.describe(vendor)))
            .collect()
    }

    /// Returns the ID that `rows` have for `source`. A friend whom an earlier restore did not know has rejoined with a higher one.
    fn listed_id(&self, source: VendorId, rows: &[VendorRow]) -> VendorId {
        let has_rejoined = self.vendors.off_site.is_some() && rows.iter().all(|row| row.vendor < source);
        let is_same =
            |row: &&VendorRow| has_rejoined && self.vendors.exchange.has_key(source, &row.public_key);
        rows.iter().find(is_same).map_or(source, |row| row.vendor)
    }

    fn read_locally(&self, rows: &[VendorRow]) -> Vec<VendorId> {
        let is_local = |row: &&VendorRow| self.vendors.exchange.has_read_locally(&row.name);
        rows.iter().filter(is_local).map(|row| row.vendor).collect()
    }

    async fn finish(
        &self,
        catalog: &Catalog,
        candidate: Candidate,
        unasked: Vec<String>,
    ) -> Result<RestoredState, Error> {
        self.check_cluster_is_lost(&candidate).await?;
        Box::pin(self.check_one_history(catalog, &candidate))
            .await
            .map_err(|error| {
                self.from.error(match error {
                    RestoreError::Forked { .. } => format!(
                        "{error}. To keep the other history, which has the newest full backup, use the time {}",
                        format_time(candidate.replayed.header.time_ms)
                    ),
                    _ => error.to_string(),
                })
            })?;
        let from = RestoreFrom {
            ca: self.choose_ca(catalog, &candidate)?,
            ..self.from.clone()
        };
        if !unasked.is_empty() {
            tracing::warn!(target: LOG_TARGET, vendors = unasked.join(", "), "these vendors could not be queried, and may hold a newer backup");
        }
        let Candidate {
            cluster,
            plan,
            seed,
            replayed,
            vendors,
        } = candidate;
        if let Some(warning) = plan.steps.gap_warning() {
            tracing::warn!(target: LOG_TARGET, "{warning}");
        }
        let reached = (replayed.header.founded_ms, replayed.header.log_index);
        let mut positions = catalog.positions(cluster);
        let newest_founded = positions.keys().copied().max().unwrap_or_default();
        let (incarnations, holders) = catalog.witnesses(cluster, self.until(), &[]);
        let mut votes = incarnations.votes(&holders, self.until());
        // An incarnation that ended before its disks had saved a mark has files, but no vote.
        let is_ignored = |founded: &WallTime, _: &mut u64| incarnations.start(*founded) <= self.until();
        // A member of the store that holds such a history is then reported as `restore_missed_backup`.
        for (founded, _) in positions.extract_if(reached.0.plus(1).., is_ignored) {
            let names = votes.remove(&founded).unwrap_or_default();
            tracing::warn!(
                target: LOG_TARGET, restored_at = format_time(founded), on = names.join(", "),
                "ignoring the history of a later restore, because most disks hold an earlier one. Unless that restore was a trial, restore again with only its disks"
            );
        }
        let (founded, index) = positions.into_iter().fold(reached, Ord::max);
        // A removed friend may have been taken for the only one, so an off-site restore must notice a vendor that knows more.
        let is_deliberate = plan.steps.is_cut && self.vendors.off_site.is_none();
        let origin = RestoreOrigin {
            unasked,
            // The highest index records that everything later was left out on purpose.
            newest_seen: Some((founded, if is_deliberate { u64::MAX } else { index })),
            ..RestoreOrigin::default()
        };
        let present = catalog.complete.iter().map(|it| self.listed_id(*it, &vendors));
        let friends = self.vendors.off_site.map(|_| BTreeSet::from_iter(present));
        run_blocking(self.states.blocks(), move || {
            if let Some(present) = friends {
                let changes = off_site::declare_site_lost(seed.rows(), replayed.header.log_index, &present)?;
                replay::write(seed.rows(), changes)?;
            }
            restore::finish(&from, seed, &replayed, origin, newest_founded)
        })
        .await?
    }

    /// The cluster may have members that `peers` does not list, or fewer voters than it lists.
    async fn check_cluster_is_lost(&self, candidate: &Candidate) -> Result<(), Error> {
        let Some(link) = self.link else { return Ok(()) };
        let mut members = query::members(candidate.seed.rows())?;
        members.retain(|row| row.left.is_none() && !row.address.is_empty());
        let probes: Vec<_> = members.iter().map(|row| link.identify(&row.address)).collect();
        for peer in join_all(probes).await.into_iter().flatten() {
            if let Some((_, leader)) = peer.leader.filter(|_| peer.origin == candidate.cluster.0) {
                return Err(self.from.error(format!(
                    "the cluster is still running, with its leader at {leader}. To join it, add that address to peers. To replace it, stop \
                     all its metadata nodes first"
                )));
            }
        }
        let total = members.len();
        members.retain(|row| {
            self.absent_peers
                .iter()
                .any(|peer| address::is_same(peer, &row.address))
        });
        if 2 * members.len() > total {
            return Err(self.from.error(format!(
                "the cluster may still be running on {}, which cannot be reached. Start those nodes, or remove them from peers if they are lost",
                self.absent_peers.join(", ")
            )));
        }
        Ok(())
    }

    /// A secret that opens the backup belongs to the cluster, so a rotation needs no confirmation.
    fn choose_ca(&self, catalog: &Catalog, candidate: &Candidate) -> Result<RestoreCa, Error> {
        let row = cluster_ca::get(candidate.seed.rows())?;
        let current = self
            .vendors
            .key_ids
            .iter()
            .filter(|(_, key)| !catalog.is_retired(*key));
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
        ca.check(&candidate.replayed.header)
            .map_err(|reason| self.from.error(reason))?;
        Ok(ca)
    }
}

/// Returns the vendors that have no vote on which history is restored.
fn non_voting_vendors(seed: &Seed) -> Result<Vec<VendorId>, RestoreError> {
    let rules = query::trust_rules(seed.rows())?;
    let revoked = query::vendor_rows(seed.rows(), query::Kinds::All)?
        .into_iter()
        .filter(|row| row.state == VendorState::Revoked);
    Ok(revoked
        .map(|row| row.vendor)
        .chain(rules.owner_assigned)
        .chain(rules.on_probation)
        .collect())
}

impl Responses {
    fn record(&mut self, exchange: &Exchange, source: VendorId, inventory: Inventory) {
        let files = inventory.file_count();
        if self.pending.remove(&source) {
            let vendor = exchange.describe(source);
            match &inventory.failure {
                Some(reason) => {
                    tracing::warn!(target: LOG_TARGET, vendor, reason, "cannot list all backup files of a vendor")
                }
                None if files > 0 => tracing::info!(target: LOG_TARGET, vendor, files, "found backup files"),
                None => {}
            }
        }
        if files == 0 {
            exchange.release(source);
        }
        if inventory.failure.is_none()
            || self
                .inventories
                .get(&source)
                .is_none_or(|earlier| earlier.file_count() < files)
        {
            self.inventories.insert(source, inventory);
        }
    }

    fn file_count(&self) -> usize {
        self.inventories.values().map(Inventory::file_count).sum()
    }
}
