//! Runs the preview of a restore, until the operator accepts it or the node no longer needs it.
//!
//! The preview is a replica with one voter, in a directory of its own. It runs no background task that changes anything, and its
//! vendors only serve reads. No peer can join it. It needs a majority of them to be empty or to wait for a preview too, so that
//! it cannot serve an old state beside a running cluster. The first peer that was started for a preview runs it, and the others wait.

mod objects;
mod report;

use super::{Environment, Node, rebuild};
use crate::backup::vendors::secret_keys;
use crate::backup::{BackupSource, LOG_TARGET, format_time};
use crate::config::MetadFile;
use crate::error::Error;
use crate::node::{FIRST_GROUP, Metad};
use crate::raft::peers::{PeerInfo, identify};
use crate::recovery::preview::{Previewed, Restore, RestoreCa};
use crate::recovery::restore;
use crate::store::{RECOVERED, preview, track_blocking};
use futures::future::{BoxFuture, join_all};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use ullage_model::address;
use ullage_model::fat::restore::{AcceptedRow, record_acceptance};
use ullage_model::fat::{query, written_off};
use ullage_model::ids::VendorId;
use ullage_model::store::Overlay;
use ullage_transport::startup::Step;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Every vendor that can serve reads has polled, and so got its access, within this time.
const ACCESS_TIME: Duration = Duration::from_millis(1500);
/// How long the peer that has run the preview may be down before the next one takes over.
const RESTART_TIME: Duration = Duration::from_secs(60);
/// The least time that more vendors get if the backup is not enough, whatever `vendors.dead_ms` is.
const WAIT_MIN: Duration = Duration::from_secs(10);
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns when the preview has been accepted, `changed` has completed, or `stop` is cancelled. A process with other services is
/// then stopping, and restarts unless it has received a signal.
pub(super) async fn run(
    file: &MetadFile,
    environment: &(dyn Fn() -> Result<Environment, Error> + Sync),
    mut changed: BoxFuture<'_, ()>,
    stop: &CancellationToken,
) -> Result<(), Error> {
    let throwaway = MetadFile {
        data: preview::directory(&file.data),
        ..file.clone()
    };
    loop {
        let mut environment = environment()?;
        let Some(source) = environment.backup.clone() else {
            return Ok(());
        };
        let site = environment.surroundings.mirror_site();
        let startup = environment.surroundings.startup.clone();
        let restart = environment.surroundings.restart.clone();
        (
            environment.data,
            environment.surroundings.high_water,
            environment.surroundings.cluster_data,
        ) = (None, None, None);
        let mut node = Node::start(&throwaway, environment).await?;
        let metad = Arc::clone(node.metad());
        let restore = prepare(file, &metad, source, site);
        let blocking = TaskTracker::new();
        let result = tokio::select! {
            biased;
            () = stop.cancelled() => Ok(End::Final),
            () = &mut changed => {
                tracing::warn!(target: LOG_TARGET, "ending the preview, because the disks or the other metadata nodes have changed");
                Ok(End::Final)
            }
            never = restore.take_inventories() => match never {},
            result = track_blocking(&blocking, Box::pin(build_and_serve(file, &mut node, &restore))) => result,
        };
        startup.set(Step::Opening);
        drop((restore, metad));
        // The other services of the process have run in a read-only mode. They stop first, as in any shutdown, because the gateway's last
        // calls would otherwise wait for their timeouts.
        let is_final = matches!(result, Ok(End::Final));
        if let Some(restart) = restart.filter(|_| is_final && !stop.is_cancelled()) {
            restart.cancel();
            stop.cancelled().await;
        }
        node.stop().await;
        if has_finished(&blocking, stop).await {
            preview::end(&file.data, restore::verify_saved)?;
        }
        if result.inspect_err(|_| startup.end())? == End::Final || stop.is_cancelled() {
            return Ok(());
        }
    }
}

/// Waits until no thread uses the files of a preview, or the node's own replica. A stopping node does not wait for long, because its next
/// start deletes the preview.
async fn has_finished(blocking: &TaskTracker, stop: &CancellationToken) -> bool {
    blocking.close();
    stop.run_until_cancelled(blocking.wait()).await.is_some()
        || timeout(STOP_TIMEOUT, blocking.wait()).await.is_ok()
}

#[derive(PartialEq, Eq)]
enum End {
    Final,
    /// Another preview takes its place.
    Replaced,
}

fn prepare(
    file: &MetadFile,
    metad: &Metad,
    source: Arc<dyn BackupSource>,
    site: crate::recovery::MirrorSite,
) -> Restore {
    let cas = metad.issuing().map(|issuing| &issuing.ca);
    Restore {
        source,
        data: file.data.clone(),
        site,
        states: Arc::clone(metad.group.states()),
        ca: RestoreCa {
            configured: cas.iter().flat_map(|cas| cas.configured()).copied().collect(),
            after_rotation: file.restore_after_rotation,
        },
        exchange: Arc::clone(metad.backup_exchange()),
        keys: metad.backup_keys(),
        key_ids: cas
            .iter()
            .flat_map(|cas| secret_keys(cas))
            .map(|(ca, key)| (ca, key.id()))
            .collect(),
        wait: cas.map(|_| Duration::from_millis(metad.config().dead_ms).max(WAIT_MIN)),
        has_peers: rebuild::other_peers(file).next().is_some(),
        startup: metad.config().surroundings.startup.clone(),
        responses: Default::default(),
    }
}

async fn build_and_serve(file: &MetadFile, node: &mut Node, restore: &Restore) -> Result<End, Error> {
    let metad = Arc::clone(node.metad());
    until_own_turn(file, &metad).await;
    metad.preview.lock().is_running = true;
    let previewed = tokio::select! {
        biased;
        () = until_earlier_peer(file, &metad) => return Ok(End::Replaced),
        loaded = restore.load() => {
            let (state, previewed) = loaded?;
            metad.group.found_preview(state).await?;
            previewed
        }
    };
    metad.wait_for_leadership().await?;
    node.serve_alone().await?;
    if metad.client().is_some() {
        sleep(ACCESS_TIME).await;
    }
    tracing::warn!(
        target: LOG_TARGET, time = format_time(previewed.header.time_ms),
        "serving a read-only preview of the restore; run `ullage admin restore status`"
    );
    tokio::select! {
        biased;
        failure = node.failed() => Err(failure),
        () = until_earlier_peer(file, &metad) => Ok(End::Replaced),
        () = restore.until_outdated(&previewed) => {
            tracing::warn!(target: LOG_TARGET, "rebuilding the preview, because the vendors have brought another backup");
            Ok(End::Replaced)
        }
        accepted = until_accepted(file, &metad, restore, &previewed) => accepted.map(|()| End::Final),
        failed = objects::keep_counted(&metad, &previewed.vendors) => match failed? {},
    }
}

/// Returns each of `addresses`, and what it is if it responds.
async fn identify_all<'a>(
    metad: &Metad,
    addresses: impl Iterator<Item = &'a String>,
) -> Vec<(&'a String, Option<PeerInfo>)> {
    let Some(client) = metad.client() else {
        return Vec::new();
    };
    let calls: Vec<_> = addresses
        .map(|address| async move { (address, identify(client, FIRST_GROUP, address).await.ok()) })
        .collect();
    join_all(calls).await
}

/// Returns the peers before this one that respond.
async fn earlier_peers(file: &MetadFile, metad: &Metad) -> Vec<PeerInfo> {
    let earlier = file
        .peers
        .iter()
        .take_while(|peer| !address::is_same(peer, file.advertised()));
    let peers = identify_all(metad, Vec::from_iter(earlier).into_iter()).await;
    peers.into_iter().filter_map(|(_, peer)| peer).collect()
}

async fn until_earlier_peer(file: &MetadFile, metad: &Metad) {
    while !earlier_peers(file, metad).await.iter().any(PeerInfo::is_preview) {
        sleep(2 * POLL_INTERVAL).await;
    }
}

/// Waits until this node is to run the preview.
async fn until_own_turn(file: &MetadFile, metad: &Metad) {
    // When the peer that runs the preview last responded. It restarts when that is accepted, and is no preview afterwards.
    let mut seen: Option<Instant> = None;
    loop {
        let earlier = earlier_peers(file, metad).await;
        if earlier
            .iter()
            .any(|peer| peer.is_preview() || (seen.is_some() && peer.initialised))
        {
            seen = Some(Instant::now());
        }
        if has_majority(file, metad).await && seen.is_none_or(|seen| seen.elapsed() > RESTART_TIME) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether most peers are empty or wait for a preview. If not, `status` says so.
async fn has_majority(file: &MetadFile, metad: &Metad) -> bool {
    let startup = &metad.config().surroundings.startup;
    let peers = identify_all(metad, Vec::from_iter(rebuild::other_peers(file)).into_iter()).await;
    let others = peers
        .iter()
        .filter(|(_, peer)| peer.as_ref().is_none_or(|peer| peer.initialised));
    let others = Vec::from_iter(others.map(|(address, _)| address.as_str()));
    if 2 * others.len() <= peers.len() {
        startup.set(Step::Restoring);
        return true;
    }
    let cause = format!("it is waiting for the metadata nodes {}", others.join(", "));
    if !matches!(startup.step(), Some(Step::RestoreBlocked { cause: known, .. }) if known == cause) {
        tracing::warn!(target: LOG_TARGET, "cannot restore the metadata yet, because {cause}");
    }
    let advice = "Start most of the metadata nodes with the same restore flags. Remove those from --peers that are lost for good.";
    startup.set(Step::RestoreBlocked { cause, advice });
    false
}

/// Keeps the report current, and returns once an acceptance is durable.
async fn until_accepted(
    file: &MetadFile,
    metad: &Metad,
    restore: &Restore,
    previewed: &Previewed,
) -> Result<(), Error> {
    loop {
        let consent = metad.preview.lock().consent;
        let known = BTreeSet::from_iter(file.peers.iter().chain(&previewed.members));
        let others = Vec::from_iter(
            known
                .into_iter()
                .filter(|it| !address::is_same(it, file.advertised())),
        );
        let nodes = identify_all(metad, others.into_iter()).await;
        let polling = restore.exchange.polling().into_iter();
        let readers = polling
            .filter_map(|(vendor, address)| Some((vendor, address?)))
            .collect();
        let present = restore.present(previewed);
        let mut report = report::build(file, metad, restore, previewed, &nodes, (&present, &readers))?;
        for (address, node) in &nodes {
            if node.as_ref().is_some_and(PeerInfo::hides_metadata) {
                report.needs.discard_later = true;
                report.later.push(format!(
                    "The metadata node {address} has metadata that may be later. To see what it has, stop it, and run it with --recover-alone."
                ));
            }
        }
        if let Some(consent) = consent {
            report.failure = match report.needs.refusal(consent) {
                // A vendor that has just arrived already counts as present.
                _ if !restore.is_current(previewed).await => {
                    Some("a vendor has brought another backup".to_owned())
                }
                Some(refusal) => Some(refusal),
                None => match accept(file, metad, restore, previewed, &report.id, present).await {
                    Ok(()) => return Ok(()),
                    Err(error) => Some(error.to_string()),
                },
            };
            tracing::warn!(target: LOG_TARGET, reason = report.failure, "cannot accept the restore");
        }
        {
            let mut preview = metad.preview.lock();
            if let Some(last) = preview.report.take() {
                report.objects = last.objects.filter(|_| preview.readers.keys().eq(readers.keys()));
                report.failure = report.failure.or(last.failure);
            } else {
                restore.startup.set(Step::Opening);
            }
            preview.consent = preview.consent.filter(|_| consent.is_none());
            (preview.report, preview.readers) = (Some(report), readers);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn accept(
    file: &MetadFile,
    metad: &Metad,
    restore: &Restore,
    previewed: &Previewed,
    id: &str,
    present: BTreeSet<VendorId>,
) -> Result<(), Error> {
    let absent = previewed
        .vendors
        .iter()
        .filter(|row| !present.contains(&row.vendor));
    let unasked = absent.filter(|row| !restore.is_off_site() || row.characteristics.is_off_site());
    let row = AcceptedRow {
        id: id.to_owned(),
        request: restore.source.request(),
        preview_founded: query::incarnation(&**metad.stale())?.founded,
        origin: restore.origin(previewed, unasked.map(|row| row.name.clone()).collect()),
    };
    let (state, ca, is_off_site) = (metad.stale(), metad.backup_ca(), restore.is_off_site());
    let backup = metad.data().join(RECOVERED);
    let path = backup.clone();
    let save = move || {
        let snapshot = state.snapshot();
        let mut rows = Overlay::new(&snapshot);
        let lost = written_off::declare_absent_lost(&rows, row.origin.index, &present, is_off_site)?;
        rows.apply(lost);
        rows.apply(vec![record_acceptance(&row)]);
        restore::save(&restore::backup_header(&snapshot, ca)?, &rows, &path)
    };
    metad.run_blocking(save).await??;
    // This does not yield, so that a preview which has ended meanwhile is never accepted.
    preview::accept(&file.data, &backup)?;
    tracing::warn!(target: LOG_TARGET, id, "the restore was accepted; starting again with its state");
    Ok(())
}
