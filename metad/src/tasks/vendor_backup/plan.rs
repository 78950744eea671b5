//! Decides which vendors hold the backup, and how much history each of them keeps.

use super::placement::{self, Candidate};
use super::{WriteError, Writer};
use crate::leader::leadership::Leadership;
use crate::leader::vendor_backup::{HolderCopy, Role, State, is_needed_from, required_holders};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::rows::{DeviceState, VendorRow, VendorState};
use ullage_model::fat::vendor_backup::{self, BackupFileRow, Holders, VendorBackupChange};
use ullage_model::fat::{off_site, query, retained};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};

const INTERVAL: Duration = Duration::from_millis(500);
/// Choosing reads every vendor, so a large cluster does it less often.
const LARGE_CHOICE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a holder that kept failing is not chosen again.
const AVOIDED_FOR: Duration = Duration::from_secs(3600);
/// The history that is kept even without a deletion delay.
const HISTORY_MS_MIN: u64 = 3_600_000;
/// A holder drops old history beyond its capacity divided by this.
const CAPACITY_PER_HISTORY: u64 = 10;
/// A vendor stores this share without taking space from chunks.
const CAPACITY_PER_HISTORY_WHEN_FULL: u64 = 128;
/// Between two full backups of a small store, the log grows to the smallest holder's capacity divided by this, within the bounds below.
const CAPACITY_PER_LOG: u64 = 1024;
const LOG_BYTES_MIN: u64 = 128 * 1024;
const LOG_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// A chain takes up to two shares, and the next full backup and the log during it take up to two more.
const RESERVED_SHARES: u64 = 4;

#[derive(Default)]
struct Planner {
    /// The rows of files from before a restore, or of a backup that has been disabled.
    obsolete: Vec<u64>,
    avoided: BTreeMap<VendorId, Instant>,
    last_choice: Option<Instant>,
    round_began: Option<Instant>,
}

impl Writer<'_> {
    pub(super) async fn keep_planning(&self, obsolete: Vec<u64>) {
        let mut planner = Planner {
            obsolete,
            ..Planner::default()
        };
        loop {
            let result = self.plan(&mut planner).await;
            self.report("update its holders or its catalog", result);
            self.metad.pause(INTERVAL).await;
        }
    }

    async fn plan(&self, planner: &mut Planner) -> Result<(), WriteError> {
        self.forget(&planner.obsolete).await?;
        planner.obsolete.clear();
        if !self.is_enabled {
            return self.set_holders(Holders::default()).await;
        }
        self.observe_holders()?;
        let is_small = self.leadership.roster().is_none();
        if is_small
            || planner
                .last_choice
                .is_none_or(|at| at.elapsed() >= LARGE_CHOICE_INTERVAL)
        {
            planner.last_choice = Some(Instant::now());
            let holders = self.choose_holders(planner).await?;
            self.set_holders(holders).await?;
        }
        let expired = self.expired_files()?;
        self.forget(&expired).await?;
        self.publish();
        self.advance_off_site(&mut planner.round_began).await
    }

    async fn set_holders(&self, holders: Holders) -> Result<(), WriteError> {
        if self.backup.lock().holders != holders {
            self.commit(VendorBackupChange::SetHolders(holders.clone()))
                .await?;
            self.backup.lock().holders = holders;
            self.observe_holders()?;
        }
        Ok(())
    }

    async fn forget(&self, ids: &[u64]) -> Result<(), WriteError> {
        if !ids.is_empty() {
            self.commit(VendorBackupChange::ForgetFiles(ids.to_vec())).await?;
            self.backup
                .update(|state| ids.iter().for_each(|id| state.remove_file(*id)));
        }
        Ok(())
    }

    /// Updates each holder's copy from the FAT: whether it is online, and how much history it has space for.
    pub(super) fn observe_holders(&self) -> Result<(), StoreError> {
        let rows = self.metad.stale();
        let history_ms = retained::state(&**rows)?.delay_ms().max(HISTORY_MS_MIN);
        let may_delete = self.may_delete()?;
        let off_site = off_site::get(&**rows)?;
        // Unchecked damage withdraws the point, so a valid one shows that an earlier leader knew of none.
        let is_trusted =
            |damage: Option<bool>| damage.map_or(off_site.valid_point().is_some(), |is_damaged| !is_damaged);
        let damage = self.leadership.damage_at_friends(&**rows)?;
        let is_sent = off_site::is_sent(&**rows)? && damage.into_iter().all(|(_, damage)| is_trusted(damage));
        let mut friends = Vec::new();
        for &friend in &off_site.friends {
            friends.extend((!query::vendor_plan(&**rows, friend)?.declared_lost).then_some(friend));
        }
        let mut state = self.backup.lock();
        let holders = state.holders.clone();
        state
            .copies
            .retain(|vendor, _| holders.contains(*vendor) || friends.contains(vendor));
        state.follow_off_site(&off_site, is_sent);
        let catalog = state.catalog();
        let mut old = BTreeSet::new();
        for full in catalog.fulls() {
            if vendor_backup::age_ms(&**rows, full, self.metad.clock().wall())? >= history_ms {
                old.insert(full.id);
            }
        }
        let is_old = |full: &BackupFileRow| old.contains(&full.id);
        let mut log_bytes = LOG_BYTES_MAX;
        for vendor in holders.all().chain(friends.iter().copied()) {
            let row = query::vendor(&**rows, vendor)?;
            let copy = state.copies.entry(vendor).or_default();
            copy.is_online = row.as_ref().is_some_and(|row| row.state == VendorState::Healthy);
            if !copy.is_online {
                copy.failure = None;
                copy.listed = None;
            }
            if friends.contains(&vendor) {
                copy.role = Role::Friend;
                continue;
            }
            let is_external = query::vendor_trust(&**rows, vendor)?.owner_assigned
                || row
                    .as_ref()
                    .is_some_and(|row| row.characteristics.is_outbound_only());
            copy.role = if is_external { Role::External } else { Role::Own };
            if State::is_complete(copy, &catalog) {
                copy.behind_since = None;
            } else {
                copy.behind_since.get_or_insert_with(Instant::now);
            }
            let capacity = row.as_ref().map_or(0, capacity_of);
            if capacity > 0 {
                log_bytes = log_bytes.min(capacity / CAPACITY_PER_LOG);
            }
            let budget = self.history_budget(&**rows, vendor, capacity)?;
            if let Some(start) = catalog.retention_start(is_old, budget).filter(|_| may_delete) {
                // While older files are unreachable, the oldest one in the catalog is not the start of the history.
                if catalog.fulls().any(|full| full.last < start || is_old(full)) {
                    copy.history_start = copy.history_start.max(start);
                }
            }
        }
        // The next full backup would repeat all inline objects, so it saves nothing while the log is smaller than those.
        let inline_bytes = query::inline(&**rows)?.used_bytes;
        state.log_bytes_min = log_bytes.max(LOG_BYTES_MIN).max(inline_bytes);
        let fulls = state
            .files
            .values()
            .filter(|file| file.row.is_full && file.row.bytes > 0);
        let full_bytes = fulls
            .max_by_key(|file| file.row.last)
            .map_or(0, |file| file.row.bytes);
        state.reserved_bytes = RESERVED_SHARES * full_bytes.max(state.log_bytes_min);
        state.release_buffers();
        Ok(())
    }

    /// Returns the space for a holder's history. It shrinks as chunks fill the vendor, so that old history causes no rejected write.
    fn history_budget(&self, rows: &dyn Read, vendor: VendorId, capacity: u64) -> Result<u64, StoreError> {
        let report = self.backup.report(vendor);
        let spaces = query::spaces(rows, vendor)?;
        if !report.is_present || spaces.iter().all(|(_, space)| space.capacity == 0) {
            return Ok(u64::MAX);
        }
        // Leases are mostly unused, and dropped history does not come back.
        let unused = spaces
            .iter()
            .map(|(_, space)| space.free().saturating_add(space.leased));
        let half = unused.fold(report.stored_bytes, u64::saturating_add) / 2;
        Ok(half.clamp(
            capacity / CAPACITY_PER_HISTORY_WHEN_FULL,
            capacity / CAPACITY_PER_HISTORY,
        ))
    }

    async fn choose_holders(&self, planner: &mut Planner) -> Result<Holders, WriteError> {
        let (present, avoided) = {
            let state = self.backup.lock();
            planner.avoided.retain(|_, since| since.elapsed() < AVOIDED_FOR);
            for (vendor, copy) in &state.copies {
                if copy.keeps_failing() {
                    planner.avoided.insert(*vendor, Instant::now());
                }
            }
            let mut avoided = BTreeSet::from_iter(planner.avoided.keys().copied());
            if !state.chosen().any(|copy| copy.is_online) {
                avoided.extend(&state.holders.chosen);
            }
            (state.holders.clone(), avoided)
        };
        let rows = self.metad.stale();
        let leadership = Arc::clone(self.leadership);
        let before = present.chosen.clone();
        let choice = move || choose(&rows.snapshot(), &leadership, &before, &avoided);
        let chosen = self.metad.run_blocking(choice).await??;
        if !present.chosen.is_empty() || !self.backup.reports.lock().is_empty() {
            self.backup.lock().started.get_or_insert_with(Instant::now);
        }
        if chosen.is_empty() {
            return Ok(present);
        }
        let state = self.backup.lock();
        let is_replaced = chosen == present.chosen && state.is_replicated();
        let cluster = self.metad.cluster();
        // A vendor that has been removed deletes nothing, so its drain waits for that.
        let is_deleting = |copy: &HolderCopy| {
            copy.is_working()
                && copy
                    .names
                    .iter()
                    .any(|name| name.cluster == cluster && name.founded == self.founded)
        };
        let mut leaving = Vec::new();
        for vendor in present.all().filter(|vendor| !chosen.contains(vendor)) {
            let rows = self.metad.stale();
            let Some(row) = query::vendor(&**rows, vendor)?
                .filter(|row| row.state != VendorState::Revoked && !row.characteristics.is_off_site())
            else {
                continue;
            };
            let plan = query::vendor_plan(&**rows, vendor)?;
            let may_return = row.state != VendorState::Dead || plan.drain.is_none();
            let is_needed =
                |copy: &HolderCopy| is_deleting(copy) || may_return && state.may_have_only_copy(copy);
            if !is_replaced || state.copies.get(&vendor).is_some_and(is_needed) {
                leaving.push(vendor);
            }
        }
        Ok(Holders { chosen, leaving })
    }

    /// Returns the files that no holder keeps any longer.
    fn expired_files(&self) -> Result<Vec<u64>, StoreError> {
        let may_delete = self.may_delete()?;
        let state = self.backup.lock();
        let Some(chain) = state.current_chain().filter(|_| may_delete) else {
            return Ok(Vec::new());
        };
        let start = state
            .chosen()
            .map(|copy| copy.history_start)
            .fold(chain.full.last, u64::min);
        let expired = state.files.values().filter(|file| {
            !file.is_growing() && !is_needed_from(&file.row, start) && !state.off_site.needs(file.row.id)
        });
        Ok(expired.map(|file| file.row.id).collect())
    }
}

fn choose(
    rows: &impl Read,
    leadership: &Leadership,
    present: &[VendorId],
    avoided: &BTreeSet<VendorId>,
) -> Result<Vec<VendorId>, StoreError> {
    let now = query::cluster_time(rows)?;
    let trust = query::trust_rules(rows)?;
    let plans = BTreeMap::from_iter(query::vendor_plans(rows)?);
    let limited = BTreeMap::from_iter(leadership.soft.traffic(|report| report.has_limits()));
    let vendors = query::vendor_rows(rows, query::Kinds::Own)?;
    let mut candidates = Vec::new();
    for row in &vendors {
        let vendor = row.vendor;
        let plan = plans.get(&vendor).copied().unwrap_or_default();
        let report = leadership.backup.report(vendor);
        let has_device = row
            .devices
            .iter()
            .any(|device| device.state == DeviceState::Healthy);
        let can_start = row.state == VendorState::Healthy
            && has_device
            && report.is_present
            && !report.is_traffic_limited;
        let is_leaving = row.state == VendorState::Revoked || plan.drain.is_some() || plan.declared_lost;
        if is_leaving || !(present.contains(&vendor) || can_start && plan.accepts_copies(now)) {
            continue;
        }
        let is_dead = row.state == VendorState::Dead && !plan.in_maintenance(now);
        candidates.push(Candidate {
            vendor,
            site: trust.site(row),
            is_outbound_only: row.characteristics.is_outbound_only(),
            has_traffic_limits: limited.contains_key(&vendor),
            is_impaired: is_dead
                || !has_device
                || report.is_present && report.free_bytes == 0
                || avoided.contains(&vendor),
            free_bytes: report.free_bytes,
        });
    }
    Ok(placement::choose(&candidates, present, required_holders(rows)?))
}

fn capacity_of(row: &VendorRow) -> u64 {
    row.devices
        .iter()
        .map(|device| device.capacity)
        .fold(0, u64::saturating_add)
}
