//! The status of the off-site copy, and its findings.
//!
//! No client waits for a friend, so the findings about a friend never make the store unhealthy by themselves, and one that is
//! offline for a weekend has none. What counts is whether the promise holds, and how far it lags.

use super::Inputs;
use super::text::duration;
use crate::leader::leadership::Leadership;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::fat::off_site::{self, PointState};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_model::units::format_bytes;
use ullage_protocol::off_site::{FriendStatus, OffSiteObstacle, OffSiteStatus};

/// For this long, the copy may be behind and a friend may be offline without a finding. It outlasts a weekend.
const GRACE_MS: u64 = 3 * DAY_MS;
const INVITE: &str = "`ullage admin invite vendor --owner NAME --off-site`";

/// Returns `None` if the store has neither an off-site class nor a friend.
pub(crate) fn status(leadership: &Leadership, rows: &impl Read) -> Result<Option<OffSiteStatus>, StoreError> {
    let row = off_site::get(rows)?;
    if !row.is_enabled() && row.friends.is_empty() {
        return Ok(None);
    }
    let mut friends = Vec::new();
    for friend in query::vendors_by_id(rows, row.friends.iter().copied())? {
        let spaces = query::spaces(rows, friend.vendor)?;
        friends.push(FriendStatus {
            vendor: friend.vendor,
            is_online: friend.state == VendorState::Healthy,
            is_draining: query::vendor_plan(rows, friend.vendor)?.drain.is_some(),
            stored_bytes: spaces.iter().map(|(_, space)| space.stored()).sum(),
            capacity_bytes: spaces.iter().map(|(_, space)| space.capacity).sum(),
            proved: off_site::last_proof(rows, friend.vendor)?,
            name: friend.name,
        });
    }
    let has_only_newcomers = row.round.is_some()
        && friends
            .iter()
            .all(|it| !it.is_online || row.newcomers.contains_key(&it.vendor));
    let is_offline = |vendor: VendorId| friends.iter().any(|it| it.vendor == vendor && !it.is_online);
    // Only a heartbeat shows a new leader whether a friend's disk is being scrubbed.
    let awaits_report = row.round.is_some()
        && row.valid_point().is_none()
        && leadership
            .damage_at_friends(rows)?
            .into_iter()
            .any(|(friend, damage)| damage != Some(false) && is_offline(friend));
    let obstacle = match row.friends.is_empty() {
        true => Some(OffSiteObstacle::NoFriend),
        false
            if has_only_newcomers
                && friends.iter().any(|it| it.is_online)
                && friends.iter().any(|it| !it.is_online) =>
        {
            Some(OffSiteObstacle::Newcomers)
        }
        false => leadership
            .moves
            .lock()
            .off_site_obstacle
            .filter(|_| row.queued > 0)
            .or(awaits_report.then_some(OffSiteObstacle::Offline)),
    };
    let now = query::cluster_time(rows)?;
    let backup = leadership.backup.lock();
    Ok(Some(OffSiteStatus {
        safe_until: backup.safe_until(&row),
        behind_ms: row.behind_since.map_or(0, |since| now.since(since)),
        obstacle,
        metadata_sent_bytes: backup.off_site.sent_bytes,
        friends,
        row,
    }))
}

/// Runs after the checks of vendors, whose findings it adapts.
pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let Some(status) = status(inputs.leadership, inputs.rows)? else {
        return Ok(());
    };
    let now = query::cluster_time(inputs.rows)?;
    let is_needed = findings
        .iter()
        .any(|it| it.is(Code::DataUnreadable) || it.is(Code::RestoreChecking));
    for friend in &status.friends {
        let is_about_friend = |finding: &Finding| finding.subject.vendor() == Some(friend.vendor);
        let since = query::vendor_plan(inputs.rows, friend.vendor)?.silent;
        if !is_needed && since.is_none_or(|since| now.since(since) < GRACE_MS) {
            findings.retain(|it| !(is_about_friend(it) && it.is(Code::VendorOffline)));
        }
        // A friend's faults do not affect the store, but a newer backup at a friend's shows that the store has lost writes.
        for finding in findings.iter_mut().filter(|it| is_about_friend(it)) {
            finding.unhealthy &= finding.is(Code::RestoreMissedBackup);
        }
    }
    if status.row.is_enabled() {
        let damage = inputs.leadership.damage_at_friends(inputs.rows)?;
        findings.extend(unchecked(&status, &damage).or_else(|| withdrawn(&status)));
        findings.extend(blocked(&status).or_else(|| behind(&status)));
    }
    Ok(())
}

fn unchecked(status: &OffSiteStatus, damage: &[(VendorId, Option<bool>)]) -> Option<Finding> {
    let is_unchecked = |friend: &&FriendStatus| damage.contains(&(friend.vendor, Some(true)));
    let name = &status.friends.iter().find(is_unchecked)?.name;
    Some(Finding::new(
        Code::OffSiteDamaged,
        Subject::Cluster,
        format!(
            "{name} has a damaged disk, so the off-site copy may be incomplete until the scrub of that disk has ended"
        ),
        "Keep that friend online. Damaged copies are sent again automatically as the scrub finds them. If the disk keeps failing, invite \
         another friend, and drain this one.",
    ))
}

fn withdrawn(status: &OffSiteStatus) -> Option<Finding> {
    status
        .row
        .point
        .filter(|point| point.state == PointState::Withdrawn)?;
    Some(Finding::new(
        Code::OffSiteDamaged,
        Subject::Cluster,
        "a friend has lost part of the off-site copy, so it can no longer restore everything",
        "Whatever your own disks still have is sent again automatically, and `ullage admin off-site status` shows the progress. Keep \
         the friends online, and have them check their disks. If objects are lost here too, the copy is complete once they are deleted.",
    ))
}

fn blocked(status: &OffSiteStatus) -> Option<Finding> {
    let obstacle = status.obstacle?;
    let next_step = match obstacle {
        OffSiteObstacle::NoFriend => {
            format!(
                "Invite a friend with {INVITE}. It must be within the price limit and the regions of the class, and not be draining."
            )
        }
        OffSiteObstacle::NoSpace => format!(
            "Have a friend offer more space, or invite another with {INVITE}. If deleted data fills the friends, `ullage admin off-site \
             abandon --yes` frees it, but nothing is promised until the copy has caught up."
        ),
        OffSiteObstacle::Offline
        | OffSiteObstacle::OldRelease
        | OffSiteObstacle::Replacing
        | OffSiteObstacle::Unreadable
        | OffSiteObstacle::Newcomers
        | OffSiteObstacle::Failed => return None,
    };
    let cause = format!("the off-site copy cannot advance: {obstacle}");
    Some(Finding::new(
        Code::OffSiteBlocked,
        Subject::Cluster,
        cause,
        next_step,
    ))
}

fn behind(status: &OffSiteStatus) -> Option<Finding> {
    let reason = status
        .obstacle
        .map(|obstacle| format!("; {obstacle}"))
        .unwrap_or_default();
    let cause = format!(
        "the off-site copy is {} behind, with {} waiting{reason}",
        duration(status.behind_ms / 1000),
        format_bytes(status.row.waiting_bytes)
    );
    let next_step = "Check with `ullage admin off-site status` that the friends are online, and that the waiting data shrinks. If it does \
        not, raise `ullage admin off-site limit`, or keep fewer buckets off-site.";
    (status.behind_ms >= GRACE_MS)
        .then(|| Finding::new(Code::OffSiteBehind, Subject::Cluster, cause, next_step))
}

#[cfg(test)]
mod tests {
    use super::{DAY_MS, OffSiteObstacle, OffSiteStatus, behind, blocked};

    #[test]
    fn offline_friends_cause_a_finding_only_after_a_weekend() {
        let status = |behind_ms| OffSiteStatus {
            row: Default::default(),
            safe_until: None,
            behind_ms,
            obstacle: Some(OffSiteObstacle::Offline),
            metadata_sent_bytes: 0,
            friends: Vec::new(),
        };
        let weekend = status(DAY_MS * 11 / 4);
        assert!(blocked(&weekend).is_none() && behind(&weekend).is_none());
        let cause = behind(&status(4 * DAY_MS)).unwrap().cause;
        assert!(
            cause.contains("4 days behind") && cause.contains("offline"),
            "{cause}"
        );
    }
}
