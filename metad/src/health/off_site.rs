//! The status of the off-site copy, for its findings, its metrics and `status`.

use crate::leader::leadership::Leadership;
use ullage_model::fat::off_site::{self};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::off_site::{FriendStatus, OffSiteObstacle, OffSiteStatus};

/// Returns `None` if the store has neither an off-site class nor a friend.
pub(crate) fn status(leadership: &Leadership, rows: &dyn Read) -> Result<Option<OffSiteStatus>, StoreError> {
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
    // The FAT keeps a friend's state across a restart, so only a report to this leader shows that it is online. The obstacles above
    // do not wait for that, because they would appear after every start.
    for friend in &mut friends {
        friend.is_online &= leadership.soft.last_contact(friend.vendor).is_some();
    }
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
