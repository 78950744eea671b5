//! Schedules the probes of the paths to vendors. Each vendor is probed periodically with jitter, the number
//! of concurrent probes is limited, and dead or revoked vendors are not probed. The agent client sends the
//! probes, and the path table interprets the results.
//!
//! A layout may need every disk, so new chunks have less redundancy while one is avoided. Such a disk is
//! probed every second, and is used again as soon as a probe shows that its outage has ended.

use crate::cluster::session::ClusterView;
use crate::data::engine::Engine;
use crate::limits::{PROBE_INTERVAL, PROBES_IN_FLIGHT, SESSION_MAINTENANCE_INTERVAL};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;

/// Runs until it is dropped.
pub async fn run(engine: Arc<Engine>) {
    let mut due: BTreeMap<VendorId, Instant> = BTreeMap::new();
    let mut in_flight: BTreeSet<VendorId> = BTreeSet::new();
    let mut unreached_disks: BTreeSet<VendorId> = BTreeSet::new();
    let mut probes = FuturesUnordered::new();
    let (mut has_tried, mut has_probed) = (false, false);
    loop {
        let view = engine.keeper.session().view();
        update_schedule(&engine, &view, &mut due);
        let mut cooling_disks = engine
            .context
            .paths
            .cooling_down(engine.context.clock.monotonic());
        cooling_disks.retain(|vendor| is_disk(&view, *vendor));
        for vendor in &cooling_disks {
            let tick = engine.keeper.next_tick(SESSION_MAINTENANCE_INTERVAL);
            due.entry(*vendor).and_modify(|at| *at = tick.min(*at));
        }
        let now = Instant::now();
        let ready: Vec<VendorId> = due
            .iter()
            .filter(|(vendor, at)| **at <= now && !in_flight.contains(*vendor))
            .map(|(vendor, _)| *vendor)
            .take(PROBES_IN_FLIGHT.saturating_sub(probes.len()))
            .collect();
        for vendor in ready {
            // Probes within this process load no network, so they share a wake-up.
            let next = match engine.context.agents.can_serve_locally(vendor) {
                Some(_) => engine.keeper.next_tick(PROBE_INTERVAL),
                None => now + jittered(&engine, PROBE_INTERVAL),
            };
            due.insert(vendor, next);
            has_tried = true;
            if let Some(probe) = engine.context.agents.probe(vendor) {
                has_probed = true;
                in_flight.insert(vendor);
                probes.push(probe.map(move |probed| (vendor, probed)));
            }
        }
        // Wake up at least this often to check for new vendors.
        let next = due
            .values()
            .min()
            .copied()
            .unwrap_or(now + SESSION_MAINTENANCE_INTERVAL);
        let wake_at = if has_tried && !has_probed {
            // A standalone store has no paths, and so no probes to stagger.
            engine.keeper.next_tick(SESSION_MAINTENANCE_INTERVAL)
        } else {
            let tick = engine.keeper.next_tick(SESSION_MAINTENANCE_INTERVAL);
            next.max(now + SESSION_MAINTENANCE_INTERVAL / 10).min(tick)
        };
        tokio::select! {
            biased;
            Some((vendor, probed)) = probes.next(), if !probes.is_empty() => {
                in_flight.remove(&vendor);
                let Some(at) = due.get_mut(&vendor) else { continue };
                // The vendor is starting or has no online device, which is not a fault of its path.
                let is_unready = matches!(probed, Err(ChunkRejection::NotReady));
                let has_failed = probed.is_err();
                // A vendor that has restarted ignores the old cookie, which reveals an outage between two probes.
                let may_have_restarted = probed.as_ref().is_ok_and(|echo| echo.lost > 0) && cooling_disks.contains(&vendor);
                if !is_unready {
                    record_result(&engine, vendor, probed);
                }
                if has_failed && is_disk(&view, vendor) {
                    unreached_disks.insert(vendor);
                } else if unreached_disks.remove(&vendor) || may_have_restarted {
                    engine.context.paths.forget_outage(vendor, engine.context.clock.monotonic());
                }
                if is_unready || unreached_disks.contains(&vendor) {
                    *at = Instant::now() + SESSION_MAINTENANCE_INTERVAL;
                }
            }
            () = tokio::time::sleep_until(wake_at) => {}
        }
    }
}

/// Schedules a first probe soon, with jitter, for each new vendor, and stops probing those that are removed,
/// dead or revoked. The preview of a restore probes none.
fn update_schedule(engine: &Engine, view: &ClusterView, due: &mut BTreeMap<VendorId, Instant>) {
    let is_preview = engine.keeper.is_preview();
    let is_retired = |state| is_preview || matches!(state, VendorState::Dead | VendorState::Revoked);
    due.retain(|&vendor, _| !is_retired(view.state(vendor)));
    for (&vendor, info) in &view.vendors {
        if !is_retired(info.row.state) && !due.contains_key(&vendor) {
            due.insert(
                vendor,
                Instant::now() + jittered(engine, SESSION_MAINTENANCE_INTERVAL),
            );
        }
    }
    engine
        .context
        .paths
        .retain_vendors(|vendor| view.vendors.contains_key(&vendor));
    engine
        .context
        .flows
        .retain_vendors(|vendor| view.vendors.contains_key(&vendor));
}

fn is_disk(view: &ClusterView, vendor: VendorId) -> bool {
    view.sites([&vendor]).iter().any(|site| site.is_disk)
}

fn record_result(
    engine: &Engine,
    vendor: VendorId,
    probed: Result<crate::cluster::agent_client::PathMeasurement, ChunkRejection>,
) {
    let metrics = &engine.context.metrics;
    match probed {
        Ok(echo) => {
            let outcome = if echo.lost > 0 { "lost" } else { "answered" };
            metrics.probes.with_label_values(&[outcome]).inc();
            let paths = &engine.context.paths;
            paths.probed(vendor, echo.round_trip, echo.hops, echo.lost);
            engine.context.flows.probed(vendor, echo.round_trip);
        }
        Err(error) => {
            tracing::debug!(%vendor, %error, "the vendor does not respond to probes");
            metrics.probes.with_label_values(&["unreached"]).inc();
            engine.context.paths.probe_failed(vendor);
        }
    }
}

/// Returns a random duration between 0.5 and 1.5 times `mean`.
fn jittered(engine: &Engine, mean: Duration) -> Duration {
    let span = u64::try_from(mean.as_millis()).unwrap_or(u64::MAX).max(1);
    mean / 2 + Duration::from_millis(engine.context.random.number() % span)
}
