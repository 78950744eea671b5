//! Findings about gateways and the work that they do, and about backups and restores.

use super::Inputs;
use super::text::duration;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::backup_progress::BackupProgressRow;
use ullage_model::fat::query;
use ullage_model::fat::rows::{SessionRow, SessionState, VendorState};
use ullage_model::fat::{backup_progress, vendor_backup};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::levels::RUNNING_AGE_LEVEL;
use ullage_model::limits::{MOVER_INSTANCE, SESSION_MS};
use ullage_model::namespace::{lifecycle, outbox, reports};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::format_bytes;

/// A gateway renews its session three times per `SESSION_MS`. One whose renewal is a whole interval late has
/// stopped.
const GATEWAY_SILENT_MS: u64 = SESSION_MS * 2 / 3;
/// A day, and two hours for a nightly backup to finish.
const BACKUP_OLD_MS: u64 = 26 * 3_600_000;
/// Long enough for a leader change, or for a restart of the continuous backup.
const BACKUP_LAG_MS: u64 = 30_000;
/// What a store lacks below [`FORMAT_LEVEL`].
const MISSING_PROTECTIONS: &str = "undo reaches back one day by default instead of 14, a wrong clock can make lifecycle rules delete \
    objects early, new storage classes and transitioned objects may have no off-site copy, and vendors on one Kubernetes host may hold \
    all copies of an object";

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    findings.extend(no_gateway(inputs)?);
    backups(inputs, findings)?;
    findings.extend(quarantined(inputs));
    findings.extend(lifecycle_clock(inputs.rows)?);
    findings.extend(unfinalized_upgrade(inputs.rows)?);
    deliveries(inputs.rows, findings)?;
    for bucket in outbox::failed_buckets(inputs.rows)? {
        findings.push(Finding::new(
            Code::ReplicationFailed,
            Subject::Target(bucket.clone()),
            format!("some versions in bucket {bucket} could not be replicated"),
            format!(
                "Fix the last failure that `ullage admin replication status {bucket}` shows, and run \
                 `ullage admin replication resync {bucket}`."
            ),
        ));
    }
    for (bucket, id, reason) in reports::backlog(inputs.rows, inputs.metad.clock().wall())?.failures {
        findings.push(Finding::new(
            Code::InventoryFailing,
            Subject::Target(format!("{bucket}/{id}")),
            format!("inventory {bucket}/{id} failed: {reason}"),
            "Check its destination bucket and that bucket's policy. The inventory is retried automatically.",
        ));
    }
    Ok(())
}

fn no_gateway(inputs: &Inputs<'_, impl Read>) -> Result<Option<Finding>, StoreError> {
    let rows = inputs.rows;
    let now = query::cluster_time(rows)?;
    let is_serving = |session: &SessionRow| {
        session.state == SessionState::Live
            && session.instance != MOVER_INSTANCE
            && now.since(inputs.leadership.renewals.last(session)) < GATEWAY_SILENT_MS
    };
    Ok((!query::sessions(rows)?.iter().any(is_serving)).then(|| {
        Finding::new(
            Code::NoGateway,
            Subject::Cluster,
            "no gateway is connected to the metadata service, so no S3 request is served",
            "Start a gateway. If one is running, check its log and its connection to the metadata nodes.",
        )
    }))
}

fn lifecycle_clock(rows: &impl Read) -> Result<Option<Finding>, StoreError> {
    let Some((leader, expected)) = lifecycle::unconfirmed_clock(rows)? else {
        return Ok(None);
    };
    let is_finalized = query::cluster(rows)?.is_some_and(|row| row.format_level >= RUNNING_AGE_LEVEL);
    let difference = duration(leader.0.abs_diff(expected.0) / 1000);
    let (code, cause) = match (leader > expected, is_finalized) {
        (true, _) => (
            Code::LifecycleClockUnconfirmed,
            format!(
                "the store was stopped for {difference} in all, or its clock has jumped ahead that far, so lifecycle rules run late"
            ),
        ),
        (false, true) => (
            Code::LifecycleClockUnconfirmed,
            format!("the store's clock has gone back by {difference}, so lifecycle rules run late"),
        ),
        (false, false) => (
            Code::ClockSetBack,
            format!(
                "the store's clock has gone back by {difference}, so objects cannot be written safely to buckets with lifecycle rules"
            ),
        ),
    };
    let finalize = if is_finalized {
        ""
    } else {
        "finalize the upgrade, and "
    };
    let next_step = format!(
        "Check the date on the server with `date`, and correct it if it is wrong. If it is right, {finalize}run \
         `ullage admin confirm-date YYYY-MM-DD` with today's date; see docs/using-s3/lifecycle.md#clocks."
    );
    Ok(Some(Finding::new(code, Subject::Cluster, cause, next_step)))
}

fn unfinalized_upgrade(rows: &impl Read) -> Result<Option<Finding>, StoreError> {
    Ok(query::cluster(rows)?.filter(|row| row.format_level < FORMAT_LEVEL).map(|_| {
        Finding::new(
            Code::UpgradeUnfinalized,
            Subject::Cluster,
            format!("until the upgrade is finalized, {MISSING_PROTECTIONS}"),
            "When all machines run this release and you no longer need to go back, run `ullage admin upgrade finalize`.",
        )
    }))
}

fn backups(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let (places, now) = (backup_progress::all(inputs.rows)?, inputs.metad.clock().wall());
    for (place, progress) in &places {
        continuous_backup(place, *progress, now, findings);
    }
    if places.iter().all(|(_, it)| it.lag_ms(now) > BACKUP_OLD_MS) {
        findings.extend(full_backup(inputs)?);
    }
    Ok(())
}

fn continuous_backup(place: &str, progress: BackupProgressRow, now: WallTime, findings: &mut Vec<Finding>) {
    let backup = match place {
        "" => "the continuous backup of the metadata".to_owned(),
        _ => format!("the continuous backup to {place:?}"),
    };
    let lag_ms = progress.lag_ms(now);
    if progress.time.0 > 0 && lag_ms > BACKUP_LAG_MS {
        findings.push(Finding::new(
            Code::BackupLagging,
            Subject::Cluster,
            format!("{backup} is {} behind", duration(lag_ms / 1000)),
            "Check that `ullage admin backup PLACE --follow` is running, and read its log. If you have retired or moved it, \
             run `ullage admin backup stop-monitoring`.",
        ));
    }
    if progress.failing {
        findings.push(Finding::new(
            Code::BackupFailing,
            Subject::Cluster,
            format!("{backup} cannot take a full backup or delete expired files, or has found that the metadata was rolled back"),
            "The log of `ullage admin backup PLACE --follow` has the cause. It retries automatically, but a rollback needs \
             the steps in docs/operating/metadata-rollback.md.",
        ));
    }
}

fn full_backup(inputs: &Inputs<'_, impl Read>) -> Result<Option<Finding>, StoreError> {
    let now = inputs.metad.clock().wall();
    let (code, cause) = match query::backup_time(inputs.rows)? {
        None if vendor_backup::get(inputs.rows)?.enabled => return Ok(None),
        None => (
            Code::BackupMissing,
            "the metadata has never been backed up".to_owned(),
        ),
        Some(time) if time.is_far_after(now) => (
            Code::BackupOld,
            "the last external backup of the metadata is dated in the future, so its age is unknown"
                .to_owned(),
        ),
        Some(time) if now.since(time) > BACKUP_OLD_MS => {
            let age = duration(now.since(time) / 1000);
            (
                Code::BackupOld,
                format!("the last external backup of the metadata is {age} old"),
            )
        }
        Some(_) => return Ok(None),
    };
    let next_step = "Run `ullage admin backup DIRECTORY --keep 14` every night, with a directory that does not fail \
        together with the metadata nodes. To back up continuously, add --follow and run it as a service.";
    Ok(Some(Finding::new(code, Subject::Cluster, cause, next_step)))
}

fn quarantined(inputs: &Inputs<'_, impl Read>) -> Option<Finding> {
    let admitted = inputs
        .vendors
        .iter()
        .filter(|(row, _)| row.state != VendorState::Revoked);
    // Copies from the current epoch have their own finding.
    let reports = admitted.filter_map(|(row, _)| {
        let witness = inputs
            .leadership
            .witnesses
            .lock()
            .vendors
            .get(&row.vendor)
            .copied();
        let report = inputs.leadership.soft.vendor(row.vendor)?;
        (report.quarantined.copies > witness.map_or(0, |it| it.unknown_copies)).then_some(report)
    });
    let bytes = reports.fold(0u64, |sum, report| sum.saturating_add(report.quarantined.bytes));
    (bytes > 0).then(|| {
        Finding::new(
            Code::CopiesQuarantined,
            Subject::Cluster,
            format!("{} of copies have been quarantined since a restore or recovery", format_bytes(bytes)),
            "They may belong to lost objects that another backup, or another time in the same backup, would restore. When you are \
             sure that you need none, run `ullage admin vendor delete-quarantined --yes`.",
        )
    })
}

fn deliveries(rows: &impl Read, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    for outbox::Target { row, queue, .. } in outbox::targets(rows)? {
        let name = row.name;
        let cause = match queue.error {
            _ if queue.is_removed || queue.waiting == 0 => continue,
            _ if queue.waiting >= row.queue_limit => format!("the queue of target {name} is full"),
            Some(error) => format!("deliveries to target {name} fail: {error}"),
            None => continue,
        };
        let next_step = "Check that the target is running and accepts its credentials. `ullage admin target list` shows \
            its queue and its last error.";
        findings.push(Finding::new(
            Code::DeliveryFailing,
            Subject::Target(name),
            cause,
            next_step,
        ));
    }
    Ok(())
}
