//! The leader's background task for health. It advances the scans, evaluates health periodically for the
//! metric and for vendors' heartbeats, and logs findings as they appear and clear.
//!
//! A new leader has no reports from vendors or from the other metadata nodes. It publishes nothing until all
//! of them have reported or its warm-up has ended, because a partial evaluation could wrongly show the store
//! as healthy.

use super::classes;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::pacing;
use crate::node::{DEFAULT_CLASS, Metad};
use crate::store::Throttled;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::{Finding, Severity};
use ullage_model::health_log::FindingLog;
use ullage_model::store::{Read, StoreError};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WARM_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A step of a scan is followed by a pause this many times as long, and at least [`STEP_PAUSE_MIN`].
const STEP_PAUSE_FACTOR: u32 = 3;
const STEP_PAUSE_MIN: Duration = Duration::from_millis(5);
/// Findings are not logged for this long, so that vendors and gateways that start together with a new cluster
/// have time to connect.
const LOG_DELAY: Duration = Duration::from_secs(5);

/// Runs until it is dropped.
pub(super) async fn run(metad: Arc<Metad>) {
    loop {
        let leadership = super::next_leadership(&metad).await;
        let mut log = FindingLog::default();
        while metad.group.leader_term() == Some(leadership.term) {
            if let Err(error) = round(&metad, &leadership, &mut log).await {
                tracing::warn!(%error, "cannot evaluate health; retrying");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Evaluates health once, and uses the time until the next evaluation for the scans.
async fn round(metad: &Arc<Metad>, leadership: &Arc<Leadership>, log: &mut FindingLog) -> Result<(), Error> {
    let state = &leadership.health;
    let vendors = leadership.roster_size();
    // An incomplete report is replaced soon, and status requests do not reuse it.
    let (interval, ttl) = if state.last_report().is_none() || awaits_vendors(leadership) {
        (pacing::pass_interval(vendors).max(RETRY_INTERVAL), Duration::ZERO)
    } else {
        let interval = pacing::health_interval(vendors);
        (interval, interval)
    };
    let next_round = Instant::now() + interval;
    let impaired = run_blocking(metad, leadership, |metad, leadership| {
        let state = metad.stale();
        classes::impaired(
            metad,
            leadership,
            &Throttled::new(state.snapshot(), metad.scan_pause_budget()),
        )
    });
    let impaired = impaired.await?.into_iter().map(|(class, _)| class.name);
    let wanted: Arc<[String]> = impaired.filter(|class| class != DEFAULT_CLASS).collect();
    let mut is_scanning = step_scans(metad, leadership, &wanted).await?;
    let report = run_blocking(metad, leadership, |metad, leadership| {
        let state = metad.stale();
        let rows = Throttled::new(state.snapshot(), metad.scan_pause_budget());
        if !is_warm(metad, leadership, &rows)? {
            return Ok(None);
        }
        let report = metad.evaluate_health(leadership, &rows)?;
        Ok(Some((report, query::chunk_counts(&rows)?)))
    });
    let Some((report, counts)) = report.await? else {
        sleep(WARM_UP_POLL_INTERVAL).await;
        return Ok(());
    };
    if metad.group.leader_term() != Some(leadership.term) {
        return Ok(());
    }
    if state.started.elapsed() >= LOG_DELAY && !state.is_stopping.load(Ordering::Relaxed) {
        log_changes(
            log,
            &report.findings,
            MonotonicTime::after_origin(state.started.elapsed()),
        );
    }
    state.publish(report, counts, ttl);
    while is_scanning && Instant::now() < next_round {
        let started = Instant::now();
        is_scanning = step_scans(metad, leadership, &wanted).await?;
        sleep((started.elapsed() * STEP_PAUSE_FACTOR).max(STEP_PAUSE_MIN)).await;
    }
    // Status requests of a large cluster rely on a recent report.
    if is_scanning || vendors > 0 {
        tokio::time::sleep_until(next_round).await;
    } else {
        metad
            .pause(next_round.saturating_duration_since(Instant::now()))
            .await;
    }
    Ok(())
}

async fn run_blocking<T: Send + 'static>(
    metad: &Arc<Metad>,
    leadership: &Arc<Leadership>,
    work: impl FnOnce(&Metad, &Leadership) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Error> {
    let (node, leadership) = (Arc::clone(metad), Arc::clone(leadership));
    Ok(metad.run_blocking(move || work(&node, &leadership)).await??)
}

/// Returns whether another step is due. Each scan works on a copy, so that a status request never waits for a
/// step.
async fn step_scans(
    metad: &Arc<Metad>,
    leadership: &Arc<Leadership>,
    wanted: &Arc<[String]>,
) -> Result<bool, Error> {
    let wanted = Arc::clone(wanted);
    let step = run_blocking(metad, leadership, move |metad, leadership| {
        let (state, health) = (metad.stale(), &leadership.health);
        let rows = state.snapshot();
        let mut unreadable = health.unreadable.lock().clone();
        let counts = unreadable.step(&rows, super::outages::unavailable(leadership, &rows)?)?;
        *health.unreadable.lock() = unreadable;
        let mut classes = health.classes.lock().clone();
        let searches = classes.step(&rows, &wanted)?;
        *health.classes.lock() = classes;
        Ok(counts || searches)
    });
    step.await
}

/// Whether an online vendor of a large cluster has not contacted this leader yet. That can outlast the warm-up.
fn awaits_vendors(leadership: &Leadership) -> bool {
    leadership.roster().is_some_and(|roster| {
        let mut rows = roster.vendors.all.iter().map(|view| &view.row);
        rows.any(|row| {
            row.state == VendorState::Healthy && leadership.soft.last_contact(row.vendor).is_none()
        })
    })
}

fn is_warm(metad: &Metad, leadership: &Leadership, rows: &impl Read) -> Result<bool, StoreError> {
    let state = &leadership.health;
    if state.last_report().is_some() || state.is_past_warm_up() || metad.is_preview() {
        return Ok(true);
    }
    let members = metad.group.members().members;
    let vendors = query::vendor_rows(rows, query::Kinds::All)?;
    let mut online = vendors.iter().filter(|row| row.state == VendorState::Healthy);
    // Only a node's report shows its unused paths, which of its disks share a drive, and that its offline disks are booting.
    let machines = leadership.soft.machines.current(metad.clock().now());
    let admitted = vendors.iter().filter(|row| row.state != VendorState::Revoked);
    let mut disks = admitted.filter_map(|row| row.characteristics.disk());
    Ok(leadership.uncompared(rows)?.is_empty()
        && state.full_disks.lock().is_some()
        && disks.all(|disk| machines.iter().any(|report| report.machine == disk.machine))
        && members
            .iter()
            .all(|member| !member.voter || member.silent_ms.is_some())
        && online.all(|row| leadership.soft.vendor(row.vendor).is_some()))
}

fn log_changes(log: &mut FindingLog, findings: &[Finding], now: MonotonicTime) {
    let changes = log.update(findings, now);
    for finding in changes.appeared {
        let Finding { code, cause, .. } = finding;
        // A consequence has no advice of its own.
        let caused_by = finding.annotation.caused_by;
        let next_step = caused_by.is_none().then_some(finding.next_step);
        match finding.severity {
            Severity::Info => tracing::info!(code, cause, caused_by, next_step, "health finding"),
            Severity::Warning | Severity::Critical => {
                tracing::warn!(code, cause, caused_by, next_step, "health finding")
            }
        }
    }
    for Finding { code, cause, .. } in changes.cleared {
        tracing::info!(code, cause, "health finding cleared");
    }
    if changes.has_recovered {
        tracing::info!("the store is healthy again");
    }
}
