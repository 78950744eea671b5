//! Begins and ends the rounds of the [off-site copy](ullage_model::fat::off_site), and tells the friends what they can restore.
//!
//! A restore has no FAT in which it could look up the point. Each friend therefore gets a *point file*, whose authenticated name has
//! the point's index and time, once it has the metadata up to that index. A round ends when the first friend has stored that file,
//! provided that all others know of that friend: a restore that begins with a stale friend then still waits for it.

use super::{WriteError, Writer, key_set};
use crate::backup::vendors::FileSealer;
use crate::leader::vendor_backup::{HolderCopy, READ_ATTEMPTS, State, Target};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::command::Command;
use ullage_model::fat::off_site::{self, OffSiteCommand, OffSiteRow, Point, PointState};
use ullage_model::fat::{off_site_transition, query};
use ullage_model::ids::{Digest, VendorId};
use ullage_protocol::off_site::OffSiteObstacle;
use ullage_protocol::vendor_backup::{BackupKind, BackupName};

/// The least time between the beginnings of two rounds. Each costs two commands, and a few syncs on every friend.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);

impl Writer<'_> {
    /// Proposes the command that is due, if there is one. `began` is when this leader last began a round.
    pub(super) async fn advance_off_site(&self, began: &mut Option<Instant>) -> Result<(), WriteError> {
        self.release_transitioned().await?;
        let row = off_site::get(&**self.metad.stale())?;
        if !row.is_enabled() {
            return Ok(());
        }
        let damage = self.leadership.damage_at_friends(&**self.metad.stale())?;
        let is_damaged = damage.iter().any(|(_, damage)| *damage == Some(true));
        let may_begin = began.is_none_or(|at| at.elapsed() >= ROUND_INTERVAL)
            && off_site::may_begin(&**self.metad.stale())?;
        let keys = key_set(&self.metad.backup_keys());
        let command = {
            let state = self.backup.lock();
            let chain = state.current_chain().filter(|chain| chain.has_keys(keys));
            if let Some((friend, _)) = row
                .newcomers
                .iter()
                .find(|(friend, since)| is_known(&state, **friend, **since))
            {
                OffSiteCommand::Introduce(*friend)
            } else if let Some(point) = finished_round(&state, &row) {
                OffSiteCommand::Finish(point)
            } else if row
                .valid_point()
                .is_some_and(|point| is_damaged || is_point_lost(&state, point))
            {
                OffSiteCommand::Withdraw
            } else if let Some(chain) = chain.filter(|_| may_begin && is_round_due(&state, &row, keys)) {
                *began = Some(Instant::now());
                OffSiteCommand::Begin {
                    date: self.metad.clock().wall(),
                    full_index: chain.full.last,
                }
            } else {
                return Ok(());
            }
        };
        self.propose(Command::OffSite(command)).await?;
        Ok(self.observe_holders()?)
    }

    /// Deletes some of the copies that are kept after a lifecycle transition, if they are due.
    async fn release_transitioned(&self) -> Result<(), WriteError> {
        let is_early = self.leadership.moves.lock().off_site_obstacle == Some(OffSiteObstacle::NoSpace);
        let now = query::cluster_time(&**self.metad.stale())?;
        let is_due = off_site_transition::is_due(&**self.metad.stale(), now, is_early)?;
        if is_due {
            self.propose(Command::OffSite(OffSiteCommand::Release { is_early }))
                .await?;
        }
        Ok(())
    }

    /// Writes a new point file if `friend` can restore another state than its file names, or that file may be damaged.
    pub(super) async fn send_point(&self, friend: VendorId) -> Result<(), WriteError> {
        let due = {
            let state = self.backup.lock();
            let copy = state.friends().find(|(vendor, _)| *vendor == friend);
            copy.and_then(|(_, copy)| {
                let at = state.off_site.restorable_from(copy)?;
                copy.point
                    .is_none_or(|name| name.first_index != at.index)
                    .then_some(at)
            })
        };
        let Some(at) = due else { return Ok(()) };
        let name = BackupName {
            cluster: self.metad.cluster(),
            founded: self.founded,
            kind: BackupKind::Point,
            first_index: at.index,
            time: at.date,
            id: self.metad.random(),
        };
        let (_, preamble) = FileSealer::create(&self.keys(), &name, at.index, self.metad.secret())?;
        self.send(friend, name, 0, preamble).await?;
        if let Some(copy) = self.backup.lock().copies.get_mut(&friend) {
            copy.point = Some(name);
        }
        Ok(())
    }

    /// Returns a file that `friend` no longer needs. It keeps the state that its point file names until it has a newer one, unless it
    /// lacks the space for both.
    pub(super) fn obsolete_on_friend(&self, state: &State, friend: &HolderCopy) -> Option<BackupName> {
        let files = &state.off_site;
        let is_current = !files.is_enabled || files.targets().any(|target| names(friend, target));
        let own = || {
            friend
                .names
                .iter()
                .filter(|name| name.cluster == self.metad.cluster())
        };
        let has_point = own().any(|name| name.founded == self.founded && name.kind == BackupKind::Point);
        let is_obsolete = |name: &&BackupName| match name.kind {
            _ if name.founded != self.founded => {
                is_current && self.is_superseded(name, friend.is_out_of_space)
            }
            _ if has_point && !is_current && !friend.is_out_of_space => false,
            BackupKind::Point => match friend.point.filter(|_| is_current) {
                Some(current) => !files.is_enabled || current != **name,
                // A friend that is full cannot store the replacement of a file that may be intact.
                None => !files
                    .targets()
                    .any(|target| target.at.index == name.first_index && target.is_on(friend)),
            },
            BackupKind::Full | BackupKind::Log => !files.needs(name.id),
        };
        // Point files sort last, and must go before the files that they stand for.
        own().rfind(is_obsolete).copied()
    }
}

/// Whether `friend` has `target`, and a point file for it.
fn names(friend: &HolderCopy, target: &Target) -> bool {
    target.is_on(friend)
        && friend
            .point
            .is_some_and(|name| name.first_index == target.at.index)
}

/// Whether no other friend names a state from before `newcomer` became a friend, at log index `since`.
fn is_known(state: &State, newcomer: VendorId, since: u64) -> bool {
    let knows = |friend: &HolderCopy| {
        let has_none =
            || friend.is_reachable() && friend.names.iter().all(|name| name.kind != BackupKind::Point);
        friend.point.is_some_and(|name| name.first_index > since) || has_none()
    };
    state.friends().any(|(vendor, _)| vendor == newcomer)
        && state
            .friends()
            .all(|(vendor, friend)| vendor == newcomer || knows(friend))
}

fn finished_round(state: &State, row: &OffSiteRow) -> Option<Point> {
    let round = state.off_site.round.as_ref().filter(|_| state.off_site.is_sent)?;
    let (holder, _) = state
        .friends()
        .find(|(vendor, friend)| names(friend, round) && !row.newcomers.contains_key(vendor))?;
    Some(Point {
        at: round.at,
        last_file_bytes: round.chain.end().bytes,
        holder,
        state: PointState::Valid,
    })
}

/// Whether no friend has the metadata of `point`. Its first holder is trusted to have it while it cannot be reached.
fn is_point_lost(state: &State, point: Point) -> bool {
    !state.friends().any(|(vendor, friend)| {
        let has_point = state
            .off_site
            .point
            .as_ref()
            .is_some_and(|target| target.is_on(friend));
        has_point || vendor == point.holder && !friend.is_reachable()
    })
}

/// Whether a round must begin, or replace one that cannot end.
fn is_round_due(state: &State, row: &OffSiteRow, keys: Digest) -> bool {
    let files = &state.off_site;
    if row.round.is_some() {
        return files.round.as_ref().is_none_or(|round| {
            let is_lost = |id| {
                state
                    .files
                    .get(&id)
                    .is_none_or(|file| file.read_failures >= READ_ATTEMPTS)
            };
            let has_gap = !round.is_complete() && state.log.is_some_and(|log| log.stored >= round.at.index);
            has_gap || !round.chain.has_keys(keys) || round.chain.files().any(|row| is_lost(row.id))
        });
    }
    row.valid_point()
        .is_none_or(|point| point.at.index < files.last_write)
        || files
            .point
            .as_ref()
            .is_none_or(|point| !point.chain.has_keys(keys))
}
