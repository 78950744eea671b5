//! The off-site copy: one more whole copy of each chunk of the *covered* classes, on vendors that hold nothing else (*friends*).
//! While it is on, it covers every class that has not [opted out](super::at_home). docs/internals/decisions/off-site.md has the reasons.
//!
//! Writes never wait for it. A chunk that lacks the copy enters the [queue](super::off_site_queue), and the leader sends it later. Since the metadata
//! is always ahead of these copies, the promise to the operator advances in *rounds*. A round fixes a log index, and ends when every
//! chunk that was live at that index, and the metadata up to it, is at the friends. The index then becomes the *point*, which a
//! restore returns to. Data that was deleted after the point is retained until a later round has ended.
//!
//! If a copy that the point may need is lost, the point is *withdrawn*. It never becomes valid again, but the next round includes the
//! repair. Until then it still retains its data, so that a restore returns as much as possible.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::fat::class::BUILT_IN;
use crate::fat::cluster::STANDARD;
use crate::fat::rows::{ChunkLocation, ClassRow, InviteRow, PlacementConstraints, StoredChunk};
use crate::fat::{
    at_home, keys, ledger, machines, off_site_transition, placement_scan, plan, query, retained, vendor,
    vendor_backup,
};
use crate::ids::{Digest, VendorId};
use crate::levels::{OFF_SITE_LEVEL, STORE_WIDE_OFF_SITE_LEVEL};
use crate::limits::CHUNK_BYTES_MAX;
use crate::rejection::{Rejection, VendorReason, check_level};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

/// The name of [`lease_rule`]. No class can have it, because it contains a space.
pub const RULE: &str = "off-site copy";
/// How long a friend may be offline before it is declared lost, unless it has its own timeout.
pub const LOST_AFTER_MS: u64 = 14 * ledger::DAY_MS;

/// The settings and the progress. A store that has never used an off-site copy lacks this row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffSiteRow {
    /// The covered classes. A built-in class without a definition follows `STANDARD`.
    pub classes: BTreeSet<String>,
    /// The friends that have not been removed. Their own rows have the role too, for the placement rules.
    pub friends: BTreeSet<VendorId>,
    /// The friends that another friend's metadata may not list yet, each with the log index at which it became one. A restore waits
    /// only for the friends that it knows of, so a round must not end at a newcomer alone.
    pub newcomers: BTreeMap<VendorId, u64>,
    /// Bytes per second; `None` means unlimited.
    pub limit: Option<NonZeroU64>,
    /// A vendor became a friend while it had or expected ordinary copies. Other stores need not check their copies for that.
    pub has_converted_vendors: bool,
    /// The number of entries in the queue.
    pub queued: u64,
    /// The queued chunks that have no readable off-site copy, and their plaintext bytes.
    pub waiting_chunks: u64,
    pub waiting_bytes: u64,
    /// About when the oldest change that the point lacks was made.
    pub behind_since: Option<ClusterTime>,
    pub round: Option<Round>,
    pub point: Option<Point>,
    /// The number of [`keys::wanted_class`] rows. Most stores have none, and need not look for them.
    pub wanted_classes: u64,
    /// The log index of the point that the last restore from the friends returned to.
    pub restored_index: Option<u64>,
}

/// The state of the store at one log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub index: u64,
    /// The state includes every write that was acknowledged before this time.
    pub date: WallTime,
    /// The log index of the full backup from which the state is replayed.
    pub full_index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    pub at: Moment,
    pub began: ClusterTime,
    /// The chunks that it still waits for.
    pub waiting_chunks: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub at: Moment,
    /// How much of the last backup file the replay needs. That file may have grown since.
    pub last_file_bytes: u64,
    /// The first friend that had the metadata.
    pub holder: VendorId,
    pub state: PointState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PointState {
    Valid,
    /// A friend has lost something that it may need.
    Withdrawn,
    /// The covered classes have changed since, or it belongs to the incarnation before a restore.
    Outdated,
    /// The operator has released its deleted data, to make space at the friends.
    Abandoned,
}

/// When a friend last passed an audit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProofRow {
    pub date: WallTime,
}

versioned!(OffSiteRow, ProofRow);

/// The commands of the off-site copy. They require format level 9.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OffSiteCommand {
    /// Makes the vendor that uses the invitation with this digest a friend.
    Invite(Digest),
    /// Makes a vendor a friend, or an ordinary vendor again. The copies that it may no longer hold are moved.
    SetRole(VendorId, bool),
    /// Covers a class, which turns the copy on, or opts it out and deletes its off-site copies. The copy is off when all have opted out.
    SetClass(String, bool),
    SetLimit(Option<NonZeroU64>),
    /// See [`PointState::Abandoned`].
    Abandon,
    /// Begins a round at this command's index, instead of any that is running. Does nothing unless [`may_begin`].
    Begin {
        date: WallTime,
        full_index: u64,
    },
    /// Ends the round with this point. Does nothing unless it is the round's, and [`is_sent`].
    Finish(Point),
    /// No friend has the metadata of the point.
    Withdraw,
    /// The metadata at every other friend lists this newcomer.
    Introduce(VendorId),
    /// Deletes some of the copies that are [kept after a transition](off_site_transition). It requires format level 10.
    Release {
        /// The friends need the space, so the deletion delay does not apply.
        is_early: bool,
    },
}

impl OffSiteCommand {
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Release { .. } => STORE_WIDE_OFF_SITE_LEVEL,
            _ => OFF_SITE_LEVEL,
        }
    }

    /// Whether the leader proposes it to record its progress, as opposed to the operator.
    #[must_use]
    pub fn is_progress(&self) -> bool {
        matches!(
            self,
            Self::Begin { .. } | Self::Finish(_) | Self::Withdraw | Self::Introduce(_) | Self::Release { .. }
        )
    }
}

impl OffSiteRow {
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.classes.is_empty()
    }

    /// Returns the point, if it is valid.
    #[must_use]
    pub fn valid_point(&self) -> Option<Point> {
        self.point.filter(|point| point.state == PointState::Valid)
    }

    /// Whether data that was deleted at log `index` must stay restorable.
    #[must_use]
    pub fn holds(&self, index: u64) -> bool {
        let point = self.point.filter(|point| point.state != PointState::Abandoned);
        let oldest = point.map(|point| point.at).or(self.round.map(|round| round.at));
        oldest.is_some_and(|at| at.index < index)
    }

    /// Whether `chunk` is retained, and has an off-site copy that must not be erased yet.
    pub(crate) fn spares(&self, chunk: &StoredChunk) -> bool {
        chunk.retained.is_some_and(|deletion| self.holds(deletion.index)) && chunk.row.has_off_site_copy()
    }

    /// Whether the chunks of `class` get an off-site copy.
    pub fn covers(&self, rows: &dyn Read, class: &str) -> Result<bool, StoreError> {
        Ok(self.classes.contains(class)
            || self.classes.contains(STANDARD)
                && BUILT_IN.contains(&class)
                && query::defined_class(rows, class)?.is_none())
    }

    /// Whether the chunk at `place` gets an off-site copy. A chunk has one `class`, but the objects that share it may be in others.
    pub fn covers_chunk(
        &self,
        rows: &dyn Read,
        place: ChunkLocation,
        class: &str,
    ) -> Result<bool, StoreError> {
        let mut is_covered = self.covers(rows, class)?;
        for class in self.classes_wanted_for(rows, place)? {
            is_covered |= self.covers(rows, &class)?;
        }
        Ok(is_covered)
    }

    pub(super) fn classes_wanted_for(
        &self,
        rows: &dyn Read,
        place: ChunkLocation,
    ) -> Result<Vec<String>, StoreError> {
        if self.wanted_classes == 0 {
            return Ok(Vec::new());
        }
        let prefix = keys::wanted_class(place, "");
        let found = rows.row_keys(
            Column::Blobs,
            &KeyRange::prefix(&prefix),
            Direction::Forward,
            usize::MAX,
        )?;
        let class = |key: &Bytes| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
        Ok(found.iter().map(class).collect())
    }

    fn remove_friend(&mut self, vendor: VendorId) {
        self.friends.remove(&vendor);
        self.newcomers.remove(&vendor);
    }

    /// Changes the state of a valid point.
    fn invalidate(&mut self, state: PointState) {
        if let Some(point) = self
            .point
            .as_mut()
            .filter(|point| point.state == PointState::Valid)
        {
            point.state = state;
        }
    }
}

pub fn get(rows: &dyn Read) -> Result<OffSiteRow, StoreError> {
    Ok(rows.row(Column::System, keys::OFF_SITE)?.unwrap_or_default())
}

/// Returns when `friend` last passed an audit.
pub fn last_proof(rows: &dyn Read, friend: VendorId) -> Result<Option<WallTime>, StoreError> {
    let row: Option<ProofRow> = rows.row(Column::Vendors, &keys::off_site_proof(friend))?;
    Ok(row.map(|row| row.date))
}

/// Returns the rule under which the leader leases space at friends.
#[must_use]
pub fn lease_rule() -> ClassRow {
    ClassRow {
        name: RULE.to_owned(),
        copies: 1,
        write_quorum: 1,
        zones: 0,
        device_class: None,
        max_price: None,
        chunk_bytes: CHUNK_BYTES_MAX,
        pieces: 1,
        settings_version: 0,
        bounds: PlacementConstraints::default(),
        data_shards: None,
    }
}

/// Returns the rule for the off-site copies of `class`. Only its price limit and its regions apply to friends.
#[must_use]
pub fn rule_for(class: &ClassRow) -> ClassRow {
    let mut rule = lease_rule();
    rule.max_price = class.max_price;
    rule.bounds.regions.clone_from(&class.bounds.regions);
    rule
}

/// Whether every live chunk that lacks its off-site copy is queued. A class change and a recovery reach their chunks only later, and
/// until the check after a restore has ended, the FAT may list copies that the friends no longer have.
pub fn may_begin(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(get(rows)?.is_enabled()
        && query::placement_scan(rows)?.is_none()
        && query::revived_entries(rows, 1)?.is_empty()
        && !super::restore::needs_check(rows)?)
}

/// Whether a round is running, and all its chunks are at friends that can be trusted to have them.
pub fn is_sent(rows: &dyn Read) -> Result<bool, StoreError> {
    if get(rows)?.round.is_none_or(|round| round.waiting_chunks > 0) {
        return Ok(false);
    }
    for (row, spaces) in query::vendors(rows, query::Kinds::Friends)? {
        // The scan of a friend that was lost or revoked has yet to queue some of its chunks.
        if query::vendor_plan(rows, row.vendor)?.scan.is_some()
            || query::standing(rows, row.vendor)?.distrusted.is_some()
                && spaces.iter().any(|(_, space)| space.used > 0)
        {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn decide(step: &mut Step<'_>, command: &OffSiteCommand) -> Result<Reply, TransitionError> {
    check_level(step.level, command.level())?;
    match command {
        OffSiteCommand::Invite(secret) => {
            let row = InviteRow {
                is_off_site: true,
                ..query::invite(step, secret)?.ok_or(Rejection::NotInvited)?
            };
            step.put(Column::System, keys::invite(secret), &row);
        }
        OffSiteCommand::SetRole(vendor, is_off_site) => set_role(step, *vendor, *is_off_site)?,
        OffSiteCommand::SetClass(name, is_covered) => set_class(step, name, *is_covered)?,
        OffSiteCommand::SetLimit(limit) => update(step, |row| row.limit = *limit)?,
        OffSiteCommand::Abandon => update(step, |row| {
            row.round = None;
            if let Some(point) = &mut row.point {
                point.state = PointState::Abandoned;
            }
        })?,
        &OffSiteCommand::Begin { date, full_index } if may_begin(step)? => {
            let (index, began) = (step.at.index, step.at.cluster_time);
            update(step, |row| {
                row.behind_since.get_or_insert(began);
                row.round = Some(Round {
                    at: Moment {
                        index,
                        date,
                        full_index,
                    },
                    began,
                    waiting_chunks: row.waiting_chunks,
                });
            })?;
        }
        OffSiteCommand::Finish(point) if is_sent(step)? => update(step, |row| {
            if let Some(round) = row.round.take_if(|round| round.at == point.at) {
                row.behind_since = (row.waiting_chunks > 0).then_some(round.began);
                row.point = Some(*point);
            }
        })?,
        OffSiteCommand::Begin { .. } | OffSiteCommand::Finish(_) => {}
        OffSiteCommand::Withdraw => withdraw(step)?,
        OffSiteCommand::Introduce(friend) => update(step, |row| row.newcomers.retain(|it, _| it != friend))?,
        OffSiteCommand::Release { is_early } => off_site_transition::release(step, *is_early)?,
    }
    Ok(Reply::Done)
}

pub(super) fn set_role(
    step: &mut Step<'_>,
    vendor: VendorId,
    is_off_site: bool,
) -> Result<(), TransitionError> {
    let mut row = vendor::require_admitted(step, vendor)?;
    if row.characteristics.is_off_site() == is_off_site {
        return Ok(());
    }
    if row.characteristics.disk().is_some() {
        return Err(VendorReason::DiskOffSite.into());
    }
    row.characteristics.set_off_site(is_off_site);
    step.put(Column::Vendors, keys::vendor(vendor), &row);
    machines::refresh(step)?;
    plan::reevaluate_copies(step, vendor)?;
    let (spaces, index) = (query::spaces(step, vendor)?, step.at.index);
    Ok(update(step, |row| {
        row.remove_friend(vendor);
        if is_off_site {
            row.friends.insert(vendor);
            row.newcomers.insert(vendor, index);
        }
        row.has_converted_vendors |= spaces.iter().any(|(_, space)| space.stored() + space.leased > 0);
        // A restore waits only for the friends that the restored state knows.
        row.round = None;
        if !is_off_site {
            row.invalidate(PointState::Outdated);
        }
    })?)
}

fn set_class(step: &mut Step<'_>, name: &str, is_covered: bool) -> Result<(), TransitionError> {
    let class = query::class(step, name)?.ok_or_else(|| Rejection::NoSuchClass(name.to_owned()))?;
    let is_changed = get(step)?.covers(step, name)? != is_covered;
    let is_store_wide = step.level >= STORE_WIDE_OFF_SITE_LEVEL;
    // A class can opt out before the copy is turned on.
    let opts_out = is_store_wide && !is_covered;
    if is_changed || opts_out {
        // A built-in class no longer follows `STANDARD`.
        super::class::set(step, &class)?;
    }
    if is_store_wide {
        at_home::update(step, |row| {
            row.opted_out.retain(|other| other != name);
            row.opted_out.extend(opts_out.then(|| name.to_owned()));
        })?;
    }
    if !is_changed {
        return Ok(());
    }
    if is_covered {
        cover(step, name)?;
    } else {
        uncover(step, name)?;
    }
    Ok(placement_scan::begin(step)?)
}

/// Covers a class. If that turns the copy on, it also covers all others that have not opted out.
fn cover(step: &mut Step<'_>, name: &str) -> Result<(), TransitionError> {
    let mut names = vec![name.to_owned()];
    if step.level >= STORE_WIDE_OFF_SITE_LEVEL && !get(step)?.is_enabled() {
        let opted_out = at_home::get(step)?.opted_out;
        names.extend(query::classes(step)?.into_iter().map(|class| class.name));
        names.retain(|name| !opted_out.contains(name));
    }
    retained::enable(step)?;
    vendor_backup::enable(step)?;
    Ok(update(step, |row| {
        row.classes.extend(names);
        row.round = None;
        row.invalidate(PointState::Outdated);
    })?)
}

/// Stops covering a class, whose copies the point needs. Without any class, there is no point to keep.
fn uncover(step: &mut Step<'_>, name: &str) -> Result<(), StoreError> {
    update(step, |row| {
        if row.classes.remove(name) {
            row.round = None;
            row.invalidate(PointState::Outdated);
        }
        if !row.is_enabled() {
            (row.point, row.behind_since) = (None, None);
        }
    })
}

/// Covers a class that is about to be defined, if it is new and the copy is on, or if it is built in and has been covered so far.
pub(super) fn on_class_defined(step: &mut Step<'_>, name: &str) -> Result<(), StoreError> {
    let state = get(step)?;
    let joins =
        step.level >= STORE_WIDE_OFF_SITE_LEVEL && state.is_enabled() && query::class(step, name)?.is_none();
    if joins || state.covers(step, name)? {
        update(step, |row| row.classes.extend([name.to_owned()]))?;
    }
    // Chunks may still want a deleted class of this name.
    if joins && state.wanted_classes > 0 {
        placement_scan::begin(step)?;
    }
    Ok(())
}

/// A later class of the same name does not inherit the choice of the deleted one.
pub(crate) fn on_class_deleted(step: &mut Step<'_>, name: &str) -> Result<(), StoreError> {
    if step.level >= STORE_WIDE_OFF_SITE_LEVEL {
        at_home::update(step, |row| row.opted_out.retain(|other| other != name))?;
        // The coverage of chunks in other classes may have depended on this one.
        if get(step)?.wanted_classes > 0 {
            placement_scan::begin(step)?;
        }
    }
    uncover(step, name)
}

pub(super) fn on_vendor_revoked(step: &mut Step<'_>, vendor: VendorId) -> Result<(), StoreError> {
    let has_data = query::spaces(step, vendor)?
        .iter()
        .any(|(_, space)| space.used > 0);
    update(step, |row| {
        // The scan that finds the lost copies takes a while.
        if has_data && row.friends.contains(&vendor) {
            row.invalidate(PointState::Withdrawn);
        }
        row.remove_friend(vendor);
    })
}

pub(super) fn withdraw(step: &mut Step<'_>) -> Result<(), StoreError> {
    update(step, |row| row.invalidate(PointState::Withdrawn))
}

pub(super) fn record_proof(step: &mut Step<'_>, friend: VendorId) -> Result<(), StoreError> {
    let date = ledger::now(step, step.at.cluster_time)?.unwrap_or_default();
    step.put(Column::Vendors, keys::off_site_proof(friend), &ProofRow { date });
    Ok(())
}

/// The friends have no metadata of a new incarnation yet.
pub(super) fn on_restore(step: &mut Step<'_>) -> Result<(), StoreError> {
    update(step, |row| {
        row.round = None;
        row.behind_since = None;
        row.invalidate(PointState::Outdated);
    })
}

pub(super) fn update(step: &mut Step<'_>, change: impl FnOnce(&mut OffSiteRow)) -> Result<(), StoreError> {
    let before = get(step)?;
    let mut row = before.clone();
    change(&mut row);
    if row != before {
        step.put(Column::System, Bytes::from_static(keys::OFF_SITE), &row);
    }
    Ok(())
}
