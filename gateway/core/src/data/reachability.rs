//! Checks whether this gateway can connect to each vendor, and reports the results to the leader, which
//! decides whether a vendor is unreachable. The same report announces the gateway's vendor port. The results
//! also serve the health check for load balancers, which therefore recovers without client traffic.
//!
//! Path probes cannot serve for this: they are datagrams, which may pass where TCP is filtered, and they skip
//! dead vendors, which must be checked so that they can return.

use crate::data::engine::Engine;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use ullage_model::fat::rows::VendorRow;
use ullage_model::ids::VendorId;
use ullage_protocol::calls;
use ullage_protocol::reachability::{FailedChecks, ReachabilityReport, expects_connections};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The gateway needs no connection to a vendor in its own process, so it rarely checks one that it has reached before.
const ROUNDS_PER_LOCAL_CHECK: u32 = 10;
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// A check that overruns its timeout by this much is ignored, because the gateway itself must have been
/// starved of CPU.
const STARVED_AFTER: Duration = Duration::from_secs(1);
const CHECKS_IN_FLIGHT: usize = 64;
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Reported errors are truncated to this many characters.
const ERROR_LENGTH_MAX: usize = 120;

/// The latest results of the checks.
#[derive(Debug, Default)]
pub(super) struct Reachability(Mutex<Results>);

impl Reachability {
    /// Returns `None` if the vendor has not been checked at its current address.
    pub(super) fn can_serve(&self, row: &VendorRow) -> Option<bool> {
        let results = self.0.lock();
        let (address, outcome) = results.get(&row.vendor)?;
        (*address == row.characteristics.address)
            .then_some(matches!(outcome, Outcome::Reached { can_serve: true }))
    }
}

/// Consecutive failures of one vendor's checks.
#[derive(Debug)]
struct Failures {
    first_started: Instant,
    last_ended: Instant,
    error: String,
}

/// For each vendor, the address that was checked and the outcome of the last check.
type Results = BTreeMap<VendorId, (String, Outcome)>;

#[derive(Debug)]
enum Outcome {
    Reached { can_serve: bool },
    Failed(Failures),
}

/// Runs the checks and reports until the future is dropped.
pub(super) async fn run(engine: Arc<Engine>) {
    let results = &engine.reachability.0;
    futures::future::join(keep_checking(&engine, results), keep_reporting(&engine, results)).await;
}

async fn keep_checking(engine: &Engine, results: &Mutex<Results>) {
    for round in (0..ROUNDS_PER_LOCAL_CHECK).cycle() {
        let next_round = engine.keeper.next_tick(CHECK_INTERVAL);
        let mut vendors = vendors_to_check(engine);
        results
            .lock()
            .retain(|vendor, (address, _)| vendors.get(vendor) == Some(&*address));
        vendors.retain(|&vendor, _| {
            let is_serving = engine.context.agents.can_serve_locally(vendor) == Some(true);
            let was_reached = matches!(
                results.lock().get(&vendor),
                Some((_, Outcome::Reached { can_serve: true }))
            );
            round == 0 || !(is_serving && was_reached)
        });
        futures::stream::iter(vendors)
            .for_each_concurrent(CHECKS_IN_FLIGHT, |(vendor, address)| {
                check(engine, vendor, address)
            })
            .await;
        sleep_until(next_round).await;
    }
}

fn vendors_to_check(engine: &Engine) -> BTreeMap<VendorId, String> {
    let session = engine.keeper.session();
    let view = session.view();
    let rows = view.vendors.values().map(|info| &info.row);
    rows.filter(|row| !session.is_preview && expects_connections(row))
        .map(|row| (row.vendor, row.characteristics.address.clone()))
        .collect()
}

pub(super) async fn check(engine: &Engine, vendor: VendorId, address: String) {
    let context = &engine.context;
    let Some(ping) = context.agents.ping(vendor, CHECK_TIMEOUT) else {
        return;
    };
    let has_recent_transfer = || {
        let transferred = context.paths.last_direct_transfer(vendor);
        transferred.is_some_and(|at| context.clock.monotonic().since(at) < CHECK_INTERVAL)
    };
    let started = Instant::now();
    let result = if has_recent_transfer() {
        Ok(true)
    } else {
        ping.await
    };
    let timeout = CHECK_TIMEOUT + context.agents.allowance(vendor);
    let mut results = engine.reachability.0.lock();
    let outcome = match result {
        Err(_) if started.elapsed() > timeout + STARVED_AFTER => return,
        Err(error) if !has_recent_transfer() => Outcome::Failed(Failures {
            first_started: match results.get(&vendor) {
                Some((_, Outcome::Failed(earlier))) => earlier.first_started,
                _ => started,
            },
            last_ended: Instant::now(),
            error: error.chars().take(ERROR_LENGTH_MAX).collect(),
        }),
        result => Outcome::Reached {
            can_serve: result != Ok(false),
        },
    };
    results.insert(vendor, (address, outcome));
}

async fn keep_reporting(engine: &Engine, results: &Mutex<Results>) {
    loop {
        let mut report = report(&results.lock());
        report.vendor_port = engine.context.agents.vendor_port();
        // Even an empty report is sent, because it shows that this gateway has no vendor port.
        if let Err(error) = engine.context.metad.call(calls::REACHABILITY, report).await {
            tracing::debug!(%error, "cannot report vendor reachability to the metadata service");
        }
        sleep_until(engine.keeper.next_tick(REPORT_INTERVAL)).await;
    }
}

fn report(results: &Results) -> ReachabilityReport {
    let ms_since = |time: Instant| u64::try_from(time.elapsed().as_millis()).unwrap_or(u64::MAX);
    let mut report = ReachabilityReport::default();
    for (&vendor, (address, outcome)) in results {
        match outcome {
            Outcome::Reached { .. } => report.reached.push(vendor),
            Outcome::Failed(failures) => report.failed.push(FailedChecks {
                vendor,
                address: address.clone(),
                first_ago_ms: ms_since(failures.first_started),
                last_ago_ms: ms_since(failures.last_ended),
                error: failures.error.clone(),
            }),
        }
    }
    report
}
