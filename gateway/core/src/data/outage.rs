//! Decides whether this gateway can use any vendor, for the health check of load balancers.
//!
//! A partial view can show that a vendor is usable, but not that none is. If it has no vendor that passed its
//! check, the gateway lists all vendors and checks a random sample of the online ones. Each search samples
//! other vendors, so even a single reachable one is eventually found.

use crate::data::engine::Engine;
use crate::data::reachability;
use crate::error::Error;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use ullage_model::fat::rows::{DeviceState, VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::query::Query;
use ullage_model::traffic::TrafficState;
use ullage_model::typed::{Request as _, query};

const SAMPLE_VENDORS: usize = 32;
/// The periodic checks find slower vendors, because the sample stays in the view.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between searches. It grows by 1 ms per vendor, because the metadata service reads all of them.
const SEARCH_INTERVAL: Duration = Duration::from_secs(3);

/// The reason why a gateway can use no vendor at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VendorOutage {
    /// No vendor has joined, or all are revoked.
    NoVendors,
    /// The metadata service also considers all vendors offline.
    Offline,
    /// The metadata service considers some vendors healthy, but this gateway cannot connect to them, or they cannot serve.
    Unreachable,
}

/// Locked during a search, so that concurrent health checks share it.
#[derive(Debug, Default)]
pub(super) struct LastSearch(Arc<Mutex<Option<Search>>>);

#[derive(Clone, Copy, Debug)]
struct Search {
    expires: Instant,
    /// Applies while no vendor is usable.
    cause: VendorOutage,
}

/// Returns why no vendor is usable, or `None` if one is.
pub(super) async fn find(engine: &Arc<Engine>) -> Result<Option<VendorOutage>, Error> {
    if let Some(vendor) = usable_vendor(engine) {
        // This keeps the vendor in a partial view, so that an idle gateway need not search again.
        engine.keeper.session().use_vendors(&[vendor]).await?;
        return Ok(None);
    }
    // A vendor may have joined or moved since the last renewal. Refreshes are shared and rate-limited.
    engine.keeper.refresh().await?;
    let view = engine.keeper.session().view();
    let cause = if view.is_partial {
        search_if_due(engine).await?
    } else {
        cause_among(view.vendors.values().map(|info| info.row.state))
    };
    Ok(usable_vendor(engine).is_none().then_some(cause))
}

fn usable_vendor(engine: &Engine) -> Option<VendorId> {
    let view = engine.keeper.session().view();
    let is_usable = |row: &VendorRow| {
        let locally = engine.context.agents.can_serve_locally(row.vendor);
        // Unchecked vendors keep entering a partial view, so trusting their heartbeats would hide an outage.
        let if_unchecked = row.state == VendorState::Healthy && !view.is_partial;
        let traffic = view.traffic.get(&row.vendor);
        if traffic.is_some_and(|report| report.state() >= TrafficState::AtLimit) {
            return false;
        }
        locally
            .or_else(|| engine.reachability.can_serve(row))
            .unwrap_or(if_unchecked)
    };
    let mut rows = view.vendors.values().map(|info| &info.row);
    rows.find(|row| row.state != VendorState::Revoked && !row.characteristics.is_off_site() && is_usable(row))
        .map(|row| row.vendor)
}

async fn search_if_due(engine: &Arc<Engine>) -> Result<VendorOutage, Error> {
    let mut last = Arc::clone(&engine.last_search.0).lock_owned().await;
    if let Some(recent) = last.filter(|search| Instant::now() < search.expires) {
        return Ok(recent.cause);
    }
    // The search has its own task, so that it finishes even if it takes longer than the load balancer waits.
    let engine = Arc::clone(engine);
    let task = tokio::spawn(async move { search(&engine).await.map(|found| last.insert(found).cause) });
    task.await
        .map_err(|error| Error::Unavailable(error.to_string()))?
}

/// Adds a sample to the view, and checks it until a vendor is usable.
async fn search(engine: &Engine) -> Result<Search, Error> {
    let session = engine.keeper.session();
    let vendors = query::Space::extract(session.query(Query::Space).await?.response)?;
    let rows = || vendors.iter().map(|(row, _)| row);
    let mut sample: Vec<&VendorRow> = rows().filter(|row| is_online(row)).collect();
    sample.sort_by_cached_key(|row| {
        let is_checked = engine.reachability.can_serve(row).is_some();
        (is_checked, engine.context.random.number())
    });
    sample.truncate(SAMPLE_VENDORS);
    let ids: Vec<VendorId> = sample.iter().map(|row| row.vendor).collect();
    session.use_vendors(&ids).await?;

    let mut checks = FuturesUnordered::new();
    for row in sample {
        let check = reachability::check(engine, row.vendor, row.characteristics.address.clone());
        checks.push(timeout(SAMPLE_TIMEOUT, check));
    }
    while usable_vendor(engine).is_none() && checks.next().await.is_some() {}
    Ok(Search {
        expires: Instant::now() + SEARCH_INTERVAL + Duration::from_millis(vendors.len() as u64),
        cause: cause_among(rows().map(|row| row.state)),
    })
}

fn is_online(row: &VendorRow) -> bool {
    row.state == VendorState::Healthy && row.devices.iter().any(|device| device.state != DeviceState::Gone)
}

fn cause_among(states: impl Iterator<Item = VendorState>) -> VendorOutage {
    let mut cause = VendorOutage::NoVendors;
    for state in states {
        match state {
            VendorState::Healthy => return VendorOutage::Unreachable,
            VendorState::Stale | VendorState::Dead => cause = VendorOutage::Offline,
            VendorState::Revoked => {}
        }
    }
    cause
}

#[cfg(test)]
mod tests {
    use super::VendorOutage::{NoVendors, Offline, Unreachable};
    use super::VendorState::{Dead, Healthy, Revoked, Stale};
    use super::cause_among;

    #[test]
    fn cause_follows_the_healthiest_vendor() {
        for (states, cause) in [
            (vec![], NoVendors),
            (vec![Revoked], NoVendors),
            (vec![Dead, Revoked], Offline),
            (vec![Dead, Healthy, Stale], Unreachable),
        ] {
            assert_eq!(cause_among(states.into_iter()), cause);
        }
    }
}
