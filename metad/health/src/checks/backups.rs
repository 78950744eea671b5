//! Checks the external backups of the metadata, its backup on the store's own vendors, and the off-site copy.
//!
//! No client waits for a friend. What counts is whether the promise of the off-site copy holds, and how far it lags.

use super::Findings;
use crate::facts::Facts;
use crate::text::backups as text;
use std::time::Duration;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::fat::off_site::PointState;
use ullage_model::fat::{backup_progress, query, retained, vendor_backup};
use ullage_protocol::off_site::OffSiteObstacle;

/// For this long, the off-site copy may be behind and a friend may be offline without a finding. It outlasts a weekend.
pub(crate) const FRIEND_GRACE_MS: u64 = 3 * DAY_MS;
/// A day, and two hours for a nightly backup to finish.
const OLD_MS: u64 = 26 * 3_600_000;
/// A backup may lag or fail for this long, which outlasts a start, an election or a vendor's restart.
const GRACE_MS: u64 = 30_000;
const GRACE: Duration = Duration::from_millis(GRACE_MS);
/// The hosts that a node advertises if it has no `address`, or one that means the same.
const LOCAL_HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

pub(super) fn external(facts: &Facts<'_>) -> Findings {
    let (places, now) = (backup_progress::all(facts.rows)?, facts.leader.wall);
    let mut findings = Vec::new();
    for (place, progress) in &places {
        let lag_ms = progress.lag_ms(now);
        findings.extend((progress.time.0 > 0 && lag_ms > GRACE_MS).then(|| text::lagging(place, lag_ms)));
        findings.extend(progress.failing.then(|| text::failing(place)));
    }
    if places.iter().all(|(_, it)| it.lag_ms(now) > OLD_MS) {
        findings.extend(match query::backup_time(facts.rows)? {
            None => (!vendor_backup::get(facts.rows)?.enabled).then(text::missing),
            Some(time) if time.is_far_after(now) => Some(text::dated_in_future()),
            Some(time) => (now.since(time) > OLD_MS).then(|| text::old(now.since(time))),
        });
    }
    Ok(findings)
}

pub(super) fn on_vendors(facts: &Facts<'_>) -> Findings {
    if !vendor_backup::get(facts.rows)?.enabled {
        return Ok(vec![text::disabled(retained::state(facts.rows)?.was_enabled())]);
    }
    let (backup, mut findings) = (&facts.leader.backup, Vec::new());
    // A rollback stops the backup on purpose, and has its own finding.
    if facts.leader.history.rollback.is_some() {
        return Ok(findings);
    }
    let lag_ms = |time: Option<WallTime>| time.map(|time| time.age_ms(facts.leader.wall));
    let is_behind = |time| lag_ms(time).is_none_or(|ms| ms > GRACE_MS);
    if backup.running_for > GRACE && is_behind(backup.covered) && is_behind(backup.restorable) {
        findings.push(text::own_lagging(lag_ms(backup.restorable)));
    }
    let behind = Vec::from_iter(backup.behind.iter().filter_map(|(vendor, (time, lag))| {
        let vendor = facts.vendors.get(vendor)?;
        (*time > GRACE && !vendor.plan.in_maintenance(facts.now)).then_some((vendor.row, lag))
    }));
    findings.extend((!behind.is_empty()).then(|| text::own_degraded(&behind)));
    let failure = backup.failures.iter().find(|(time, ..)| *time > GRACE);
    findings.extend(failure.map(|(_, activity, reason)| text::own_failing(activity, reason)));
    Ok(findings)
}

pub(super) fn off_site(facts: &Facts<'_>) -> Findings {
    let (leader, mut findings) = (&facts.leader, Vec::new());
    let Some(status) = leader.off_site.as_ref().filter(|it| it.row.is_enabled()) else {
        return Ok(findings);
    };
    let mut friends = status.friends.iter();
    if let Some(friend) = friends.find(|it| leader.damaged_friends.contains(&it.vendor)) {
        findings.push(text::friend_damaged(&friend.name));
    } else if status
        .row
        .point
        .is_some_and(|it| it.state == PointState::Withdrawn)
    {
        findings.push(text::withdrawn());
    }
    // A friend that has reported has found a way in, such as a tunnel.
    let mut friends = status
        .friends
        .iter()
        .filter_map(|it| facts.vendors.get(&it.vendor));
    let host = leader.address.rsplit_once(':').map(|(host, _)| host);
    if let Some(host) = host.filter(|host| LOCAL_HOSTS.contains(host))
        && !status.friends.is_empty()
        && status.behind_ms > 0
        && friends.all(|it| it.seen.report.is_none())
    {
        findings.push(text::friends_cannot_connect(host));
    }
    findings.extend(match status.obstacle {
        Some(obstacle @ OffSiteObstacle::NoFriend) => Some(text::no_friend(obstacle)),
        Some(obstacle @ OffSiteObstacle::NoSpace) => Some(text::friends_full(obstacle)),
        _ => (status.behind_ms >= FRIEND_GRACE_MS).then(|| text::off_site_behind(status)),
    });
    Ok(findings)
}
