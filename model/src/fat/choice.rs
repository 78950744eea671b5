//! The leader's choice of the vendors whose space a provisional FAT locks, following the rules of
//! [`super::placement`].
//!
//! Vendors that the class excludes, that are offline, draining or in maintenance, or that are full or near
//! their traffic limit are filtered out. The rest are ranked by free space, with distrusted vendors last, and
//! interleaved by machine, zone and owner. A lease lists several vendors for each copy, so that the gateway can avoid
//! slow or failed ones. If the eligible vendors cannot hold enough copies, the result is a [`Shortage`] that
//! explains why.
//!
//! A lease of an erasure-coded class spans the vendors for all K + M shards, within the limit per zone, if the
//! cluster has them. Otherwise it is granted on fewer vendors, and the gateway writes fewer data shards.
//!
//! The choice is a pure function. Anything that the leader knows beyond the FAT is passed in as a
//! [`VendorLoad`], and `decide` validates the result again.

use crate::fat::capacity::{VendorSpace, chunk_space, full_chunk_rule, share_space, space_per_copy};
use crate::fat::placement::{self, ExclusionReason};
use crate::fat::rows::{
    ClassRow, DeviceState, LeaseRow, SpaceRow, TrustRow, VendorReservation, VendorRow, VendorState,
};
use crate::fat::shortage::{ExcludedVendors, Shortage};
use crate::fat::site::Site;
use crate::fat::trust::{Limit, Limits};
use crate::fat::{machines, query, reservation};
use crate::ids::VendorId;
use crate::limits::{COPIES_MAX, VENDORS_PER_LEASE};
use crate::store::{Read, StoreError};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A new lease takes at most a vendor's free space divided by this number and by the number of gateways.
const FREE_SPACE_DIVISOR: u64 = 8;
/// The largest row of a lease on disks is at least this many times the minimum, so that rows can differ on nearly full disks.
const ROW_RATIO_MIN: u64 = 4;
/// The number of vendors per copy in a provisional FAT, if that many exist. It is enough to avoid slow
/// vendors, and small enough for a lease to close quickly.
const VENDORS_PER_COPY: usize = 4;
/// The minimum number of vendors in a provisional FAT, if that many exist.
const VENDORS_PER_LEASE_MIN: usize = 8;

// With as many zones as copies, a lease has two vendors in each zone. A gateway that loses any one of them
// can then still satisfy the class's copies and zones.
const _: () = assert!(VENDORS_PER_COPY >= 2 && VENDORS_PER_LEASE_MIN >= 2);
const _: () = assert!(COPIES_MAX as usize * VENDORS_PER_COPY <= VENDORS_PER_LEASE);

/// The requirements for a provisional FAT.
#[derive(Clone, Copy, Debug)]
pub struct SpaceRequest<'a> {
    pub class: &'a str,
    /// The desired bytes on each vendor.
    pub bytes: u64,
    /// The minimum useful bytes on each vendor.
    pub min_bytes: u64,
    /// Vendors to exclude.
    pub avoid: &'a [VendorId],
    /// The space is for additional copies of existing chunks, so even a single vendor is useful.
    pub for_moves: bool,
}

impl<'a> SpaceRequest<'a> {
    /// Returns the smallest request that a gateway makes for `class`.
    #[must_use]
    pub fn for_one_chunk(class: &'a ClassRow) -> Self {
        let bytes = chunk_space(class);
        Self {
            class: &class.name,
            bytes,
            min_bytes: bytes,
            avoid: &[],
            for_moves: false,
        }
    }

    fn required_bytes(&self) -> u64 {
        self.min_bytes.max(1)
    }
}

/// A vendor's load, as reported to the leader in its last heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VendorLoad {
    /// The free bytes on its working devices, by device class. Empty if it has not reported to this leader
    /// yet, in which case only the FAT's figures are used.
    pub reported_free: BTreeMap<String, u64>,
    /// The bytes that it was receiving or writing.
    pub in_flight_bytes: u64,
    /// It is near its monthly traffic limit, so it takes no new data.
    pub near_traffic_limit: bool,
}

/// The chosen space, as (vendor, device class, bytes).
pub type ChosenRows = Vec<(VendorId, String, u64)>;

/// An eligible vendor, with its best device class.
#[derive(Debug)]
struct Candidate {
    row: VendorRow,
    device_class: String,
    free: u64,
    rank: (Reverse<u64>, VendorId),
    trust: TrustRow,
}

fn sites(candidates: &[Candidate]) -> Vec<Site<'_>> {
    candidates.iter().map(|it| Site::new(&it.row, it.trust)).collect()
}

/// All vendors, grouped by whether their space may be leased.
#[derive(Debug, Default)]
struct Eligible {
    candidates: Vec<Candidate>,
    left_out: ExcludedVendors,
    full: Vec<VendorRow>,
    near_traffic_limit: Vec<VendorRow>,
    offline: Vec<VendorRow>,
    leaving: Vec<VendorRow>,
}

impl Eligible {
    /// Returns the number of vendors that a lease must have. Vendors that are offline or leaving lower the
    /// requirement, down to the write quorum. Vendors that are full or near their traffic limits do not,
    /// because repair could not complete what is written without them.
    ///
    /// Vendors that never existed lower it only for an erasure-coded class, and only to M + 1, which still
    /// survives M losses. They do not lower it for a reservation, whose space is calculated for full stripes.
    fn copies_needed(
        &self,
        rows: &dyn Read,
        class: &ClassRow,
        view: SpaceView<'_>,
    ) -> Result<usize, StoreError> {
        let rule = full_chunk_rule(class);
        let limits = Limits::of(&rule);
        let complete = match view {
            SpaceView::Reserved(_) => rule.copies,
            _ => class.parity_shards() + 1,
        } as usize;
        let mut sites = sites(&self.candidates);
        sites.extend(query::sites(
            rows,
            self.full.iter().chain(&self.near_traffic_limit),
        )?);
        let online = limits.capacity(&[], &sites);
        sites.extend(query::sites(rows, self.offline.iter().chain(&self.leaving))?);
        if online >= complete {
            return Ok(online);
        }
        if limits.capacity(&[], &sites) < complete {
            return Ok(complete);
        }
        let level = query::cluster(rows)?.map_or(0, |row| row.format_level);
        Ok(online.max(placement::write_quorum(&class.rule_for(None), level) as usize))
    }

    /// Returns the number of zones that a lease on `vendors` vendors must cover. A zone whose vendors are all
    /// offline or leaving lowers it, down to the zones of a write quorum, however many vendors the others have.
    fn zones_needed(&self, rows: &dyn Read, class: &ClassRow, vendors: usize) -> Result<usize, StoreError> {
        // An erasure-coded class stores its small chunks as whole copies, and the lease must suit both.
        let rules = [class.rule_for(None), full_chunk_rule(class)];
        let zones_for = |copies: &dyn Fn(&ClassRow) -> usize| {
            let zones = rules
                .iter()
                .map(|rule| placement::required_zones_for(rule, copies(rule)));
            zones.max().unwrap_or(0)
        };
        let wanted = zones_for(&|_| vendors);
        let candidates = self.candidates.iter().map(|candidate| &candidate.row);
        let online = candidates.chain(&self.full).chain(&self.near_traffic_limit);
        if placement::zones(online.clone().chain(&self.offline).chain(&self.leaving)) < wanted {
            return Ok(wanted);
        }
        let level = query::cluster(rows)?.map_or(0, |row| row.format_level);
        let of_quorum = zones_for(&|rule| placement::write_quorum(rule, level) as usize);
        Ok(wanted.min(placement::zones(online).max(of_quorum)))
    }
}

/// Chooses the rows of a provisional FAT.
///
/// For each vendor it picks the allowed device class with the most free space. Vendors are ranked by free
/// space minus bytes in flight, and interleaved by zone. Each row gets the desired bytes, capped at free
/// bytes / (8 × gateways) so that one gateway cannot lock everything. A row never gets less than `min_bytes`,
/// and a vendor counts as full only if it has less than that. Disks follow [`proportional_sizes`] instead.
///
/// If the cluster has enough vendors to tolerate the loss of any one, so does the result. The same state and
/// loads always produce the same result.
pub fn choose_rows(
    rows: &dyn Read,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<Result<ChosenRows, Shortage>, StoreError> {
    let Some(class) = query::class(rows, request.class)? else {
        return Ok(Err(Shortage::NoSuchClass(request.class.to_owned())));
    };
    choose_from(rows, &class, request, load, SpaceView::Free)
}

/// Like [`choose_rows`], but reads and considers only `vendors`. Unless the space is for moves, returns `None`
/// if they cannot provide all copies and zones, because other vendors might.
pub fn choose_rows_among(
    rows: &dyn Read,
    class: &ClassRow,
    vendors: &[VendorId],
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<Option<ChosenRows>, StoreError> {
    let Ok(chosen) = choose_from(rows, class, request, load, SpaceView::FreeAt(vendors))? else {
        return Ok(None);
    };
    let vendors = query::vendors_by_id(rows, chosen.iter().map(|(vendor, ..)| *vendor))?;
    let sites = query::sites(rows, &vendors)?;
    let is_satisfied = |rule: &ClassRow| {
        let (copies, zones) = (rule.copies as usize, placement::required_zones(rule));
        Limits::of(rule).select(&[], &sites, copies, zones).is_some()
    };
    let is_enough =
        request.for_moves || is_satisfied(&class.rule_for(None)) && is_satisfied(&full_chunk_rule(class));
    Ok(is_enough.then_some(chosen))
}

/// Like [`choose_rows`], but chooses from the space that is held for a reservation of `class`.
pub fn choose_reserved_rows(
    rows: &dyn Read,
    class: &ClassRow,
    reserved: &[VendorReservation],
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<Result<ChosenRows, Shortage>, StoreError> {
    choose_from(rows, class, request, load, SpaceView::Reserved(reserved))
}

fn choose_from(
    rows: &dyn Read,
    class: &ClassRow,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
    view: SpaceView<'_>,
) -> Result<Result<ChosenRows, Shortage>, StoreError> {
    let mut candidates = match candidates(rows, class, request, load, view)? {
        Ok(candidates) => candidates,
        Err(shortage) => return Ok(Err(shortage)),
    };
    distrusted_last(rows, class, request, &mut candidates)?;
    let candidates = machines::interleave(candidates, |it| Site::new(&it.row, it.trust));
    let wanted = (class.copies as usize * VENDORS_PER_COPY).clamp(VENDORS_PER_LEASE_MIN, VENDORS_PER_LEASE);
    let gateways = query::live_sessions(rows)?.max(1);
    let chosen = interleave_by_zone(class, &candidates).into_iter().take(wanted);
    let chosen: Vec<&Candidate> = chosen.collect();
    let are_disks = chosen.iter().all(|it| it.row.characteristics.disk().is_some());
    if are_disks && !request.for_moves && !matches!(view, SpaceView::Reserved(_)) {
        let spaces: Vec<_> = chosen
            .iter()
            .map(|it| (Site::new(&it.row, it.trust), it.free))
            .collect();
        let sizes = proportional_sizes(class, request, gateways, &spaces);
        let row = |(it, bytes): (&Candidate, u64)| (it.row.vendor, it.device_class.clone(), bytes);
        return Ok(Ok(chosen.into_iter().zip(sizes).map(row).collect()));
    }
    let row = |candidate: &Candidate| {
        let share = candidate.free / FREE_SPACE_DIVISOR / gateways;
        let bytes = request.bytes.min(share).max(request.required_bytes());
        (
            candidate.row.vendor,
            candidate.device_class.clone(),
            bytes.min(candidate.free),
        )
    };
    Ok(Ok(chosen.into_iter().map(row).collect()))
}

/// Returns the bytes to lease on each disk, in proportion to the part of its free space that `class` can fill. Gateways
/// use the rows of a lease in proportion too, so unequal disks become full together.
#[must_use]
pub fn proportional_sizes(
    class: &ClassRow,
    request: &SpaceRequest<'_>,
    gateways: u64,
    disks: &[VendorSpace<'_>],
) -> Vec<u64> {
    let most_free = disks.iter().map(|(_, free)| *free).max().unwrap_or(0).max(1);
    // A disk takes one shard of each chunk at most, however large it is.
    let fillable = match space_per_copy(class, disks.iter().copied()) {
        0 => most_free,
        bytes => bytes.min(most_free),
    };
    let largest = request.bytes.min(fillable / FREE_SPACE_DIVISOR / gateways);
    let largest = largest.max(request.required_bytes().saturating_mul(ROW_RATIO_MIN));
    let shard = share_space(class, class.chunk_bytes);
    let size = |&(_, free): &VendorSpace<'_>| {
        let bytes = u128::from(largest) * u128::from(free.min(fillable)) / u128::from(fillable);
        let bytes = u64::try_from(bytes)
            .unwrap_or(largest)
            .max(request.required_bytes());
        // A remainder that is too small for a shard would stay locked until the lease ends.
        bytes.div_ceil(shard).saturating_mul(shard).min(free)
    };
    disks.iter().map(size).collect()
}

/// Returns whether the request could be met if only leases of reserved space existed, in which case recalling
/// leases may help. Deleted data counts as free, because the request may need both its space and that of the leases.
pub fn recalling_helps(
    rows: &dyn Read,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<bool, StoreError> {
    let Some(class) = query::class(rows, request.class)? else {
        return Ok(false);
    };
    let leased_reserves = reservation::leased_of_all(rows)?;
    let view = SpaceView::AfterRecallAndReclaim(&leased_reserves);
    Ok(candidates(rows, &class, request, load, view)?.is_ok())
}

/// Returns whether the request could be met once the leases that satisfy `is_ending` have closed, and deleted data is erased.
pub fn closing_helps(
    rows: &dyn Read,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
    is_ending: &dyn Fn(&LeaseRow) -> bool,
) -> Result<bool, StoreError> {
    let Some(class) = query::class(rows, request.class)? else {
        return Ok(false);
    };
    let mut kept = Vec::new();
    for (lease, shares) in query::leases(rows)? {
        if !is_ending(&lease) || query::lease_origin(rows, lease.lease)?.is_some() {
            let unconfirmed = shares.into_iter().filter(|(_, share)| !share.confirmed);
            kept.extend(unconfirmed.map(|(vendor, share)| VendorReservation {
                vendor,
                bytes: share.locked.saturating_sub(share.settled),
                device_class: share.device_class,
            }));
        }
    }
    Ok(candidates(
        rows,
        &class,
        request,
        load,
        SpaceView::AfterRecallAndReclaim(&kept),
    )?
    .is_ok())
}

/// Returns whether the request could be met once all retained copies, and all that are being deleted, are erased.
pub fn reclaiming_helps(
    rows: &dyn Read,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<bool, StoreError> {
    let Some(class) = query::class(rows, request.class)? else {
        return Ok(false);
    };
    Ok(candidates(rows, &class, request, load, SpaceView::AfterReclaim)?.is_ok())
}

/// Selects which part of a vendor's space counts as available.
#[derive(Clone, Copy, Debug)]
pub(super) enum SpaceView<'a> {
    /// The space that is currently free.
    Free,
    /// The free space of these vendors. Other vendors are ignored.
    FreeAt(&'a [VendorId]),
    /// The space that would be free if all leases were recalled. The listed space is excluded, because it
    /// would return to reservations or stay leased.
    AfterRecall(&'a [VendorReservation]),
    /// The free space, and the space of the copies that are being deleted.
    AfterReclaim,
    /// The space that would be free after both.
    AfterRecallAndReclaim(&'a [VendorReservation]),
    /// The space that is held for one reservation. Vendors that hold none of it are ignored.
    Reserved(&'a [VendorReservation]),
}

impl SpaceView<'_> {
    fn vendors(self, rows: &dyn Read) -> Result<Vec<query::VendorWithSpace>, StoreError> {
        let listed = match self {
            Self::FreeAt(vendors) => query::vendors_by_id(rows, vendors.iter().copied())?,
            Self::Reserved(reserved) => {
                query::vendors_by_id(rows, reserved.iter().map(|space| space.vendor))?
            }
            _ => return query::vendors(rows, query::Kinds::All),
        };
        let with_space = |row: VendorRow| query::spaces(rows, row.vendor).map(|spaces| (row, spaces));
        listed.into_iter().map(with_space).collect()
    }

    /// Returns the space row of one vendor and device class as this view sees it.
    pub(super) fn space(self, vendor: VendorId, device_class: &str, space: SpaceRow) -> SpaceRow {
        let here = |reserved: &[VendorReservation]| {
            let is_here = |it: &&VendorReservation| it.vendor == vendor && it.device_class == device_class;
            reserved.iter().filter(is_here).map(|it| it.bytes).sum::<u64>()
        };
        match self {
            Self::Free | Self::FreeAt(_) => space,
            Self::AfterRecall(reserved) => SpaceRow {
                leased: here(reserved).min(space.leased),
                ..space
            },
            Self::AfterReclaim => SpaceRow {
                retained: space.retained.saturating_add(space.deleting),
                deleting: 0,
                ..space
            },
            Self::AfterRecallAndReclaim(reserved) => {
                let recalled = Self::AfterRecall(reserved).space(vendor, device_class, space);
                Self::AfterReclaim.space(vendor, device_class, recalled)
            }
            Self::Reserved(reserved) => SpaceRow {
                capacity: here(reserved),
                ..SpaceRow::default()
            },
        }
    }
}

/// Where new chunks of a class could be stored now, if leases were recalled as needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlook {
    /// Whether a write would get a provisional FAT.
    pub is_writable: bool,
    /// Eligible vendors with space for a chunk.
    pub vendors: usize,
    /// The number of distinct zones among them.
    pub zones: usize,
    /// The excluded vendors, counted by reason.
    pub left_out: ExcludedVendors,
    /// The vendors that are offline, draining or in maintenance. Removed ones are no longer part of the store.
    pub absent: Vec<VendorId>,
    /// The limit that prevents the eligible vendors from holding the write quorum or, failing that, all
    /// copies.
    pub limit: Option<Limit>,
}

/// Evaluates a write of one chunk by the rules of [`choose_rows`].
pub fn outlook(
    rows: &dyn Read,
    class: &ClassRow,
    load: &dyn Fn(VendorId) -> VendorLoad,
) -> Result<Outlook, StoreError> {
    let request = SpaceRequest::for_one_chunk(class);
    let leased_reserves = reservation::leased_of_all(rows)?;
    let view = SpaceView::AfterRecall(&leased_reserves);
    let eligible = eligible(rows, class, &request, load, view)?;
    let min_copies = eligible.copies_needed(rows, class, view)?;
    let min_zones = eligible.zones_needed(rows, class, min_copies)?;
    let rule = full_chunk_rule(class);
    let class = rule.as_ref();
    let (limits, sites) = (Limits::of(class), sites(&eligible.candidates));
    let obstacle =
        |copies: usize| limits.obstacle(&sites, copies, placement::required_zones_for(class, copies));
    let absent = eligible.offline.iter().chain(&eligible.leaving);
    let absent = absent.filter(|row| row.state != VendorState::Revoked);
    Ok(Outlook {
        is_writable: limits.select(&[], &sites, min_copies, min_zones).is_some(),
        vendors: sites.len(),
        zones: placement::zones(eligible.candidates.iter().map(|candidate| &candidate.row)),
        left_out: eligible.left_out,
        absent: absent.map(|row| row.vendor).collect(),
        limit: obstacle(min_copies).or_else(|| obstacle(sites.len().min(class.copies as usize))),
    })
}

/// Finds the vendors whose space may be leased, and counts the reasons why the others are excluded.
fn eligible(
    rows: &dyn Read,
    class: &ClassRow,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
    view: SpaceView<'_>,
) -> Result<Eligible, StoreError> {
    let mut all = Eligible::default();
    let left_out = &mut all.left_out;
    let now = query::cluster_time(rows)?;
    let avoid: BTreeSet<VendorId> = request.avoid.iter().copied().collect();
    for (row, spaces) in view.vendors(rows)? {
        if avoid.contains(&row.vendor) {
            left_out.avoided += 1;
            continue;
        }
        if let Err(unfit) = placement::check_vendor(class, &row) {
            left_out.count(&unfit);
            all.offline.extend(
                matches!(
                    unfit,
                    ExclusionReason::Stale | ExclusionReason::Dead | ExclusionReason::Revoked
                )
                .then_some(row),
            );
            continue;
        }
        if !query::vendor_plan(rows, row.vendor)?.accepts_copies(now) {
            left_out.leaving += 1;
            all.leaving.push(row);
            continue;
        }
        // Reserved space stays usable even if the vendor's availability drops.
        if !matches!(view, SpaceView::Reserved(_))
            && let Err(unfit) = placement::check_availability(rows, class, row.vendor)?
        {
            left_out.count(&unfit);
            continue;
        }
        let spaces = spaces.into_iter().map(|(device_class, space)| {
            let mut space = view.space(row.vendor, &device_class, space);
            // A lease is written to at once, so it cannot include space that has yet to be reclaimed.
            if matches!(view, SpaceView::Free | SpaceView::FreeAt(_)) {
                space.count_retained_as_used();
            }
            (device_class, space)
        });
        let load = load(row.vendor);
        // The leader has already chosen the targets of a move, and an urgent move may use a vendor's traffic
        // reserve.
        if load.near_traffic_limit && !request.for_moves {
            left_out.traffic += 1;
            all.near_traffic_limit.push(row);
            continue;
        }
        // Gateways request space for a whole chunk, but a disk is useful as long as a shard fits.
        let takes_shards = row.characteristics.disk().is_some()
            && !request.for_moves
            && !matches!(view, SpaceView::Reserved(_));
        let required_bytes = match takes_shards {
            true => request
                .required_bytes()
                .min(share_space(class, class.chunk_bytes)),
            false => request.required_bytes(),
        };
        match best_devices(class, &row, spaces, &load) {
            // Devices that are empty and have no free space have no space row.
            Err(_) if placement::has_devices_for(class, &row) => all.full.push(row),
            Err(_) if placement::is_failed_disk(&row) || has_lost_all_devices(&row) => {
                left_out.offline += 1;
                all.offline.push(row);
            }
            Err(unfit) => left_out.count(&unfit),
            Ok((free, _)) if free < required_bytes => all.full.push(row),
            Ok((free, device_class)) => {
                let rank = (Reverse(free.saturating_sub(load.in_flight_bytes)), row.vendor);
                all.candidates.push(Candidate {
                    trust: query::vendor_trust(rows, row.vendor)?,
                    row,
                    device_class,
                    free,
                    rank,
                });
            }
        }
    }
    left_out.full = all.full.len();
    Ok(all)
}

/// Such a vendor counts as offline, so that the write quorum suffices.
fn has_lost_all_devices(vendor: &VendorRow) -> bool {
    !vendor.devices.is_empty() && vendor.devices.iter().all(|it| it.state == DeviceState::Gone)
}

/// Returns the vendors whose space may be locked, or a shortage if there are too few.
fn candidates(
    rows: &dyn Read,
    class: &ClassRow,
    request: &SpaceRequest<'_>,
    load: &dyn Fn(VendorId) -> VendorLoad,
    view: SpaceView<'_>,
) -> Result<Result<Vec<Candidate>, Shortage>, StoreError> {
    let eligible = eligible(rows, class, request, load, view)?;
    let (min_copies, min_zones) = match request.for_moves {
        // The leader has already applied the limits when it chose the targets of the move.
        true if !eligible.candidates.is_empty() => return Ok(Ok(eligible.candidates)),
        true => (1, 0),
        false => {
            let min_copies = eligible.copies_needed(rows, class, view)?;
            (min_copies, eligible.zones_needed(rows, class, min_copies)?)
        }
    };
    let limits = Limits::of(class);
    let mut sites = sites(&eligible.candidates);
    if limits.select(&[], &sites, min_copies, min_zones).is_some() {
        return Ok(Ok(eligible.candidates));
    }
    let limit = limits.obstacle(&sites, min_copies, min_zones);
    let may_return = |row: &&VendorRow| row.state != VendorState::Revoked;
    sites.extend(query::sites(rows, eligible.offline.iter().filter(may_return))?);
    Ok(Err(Shortage::InsufficientSpace {
        class: Box::new(class.clone()),
        required_vendors: min_copies,
        min_bytes: request.required_bytes(),
        vendors: eligible.candidates.len(),
        zones: placement::zones(eligible.candidates.iter().map(|candidate| &candidate.row)),
        excluded: eligible.left_out,
        vendors_offline: limits.select(&[], &sites, min_copies, min_zones).is_some(),
        limit,
    }))
}

/// Returns the allowed device class with the most free bytes on this vendor.
pub(super) fn best_devices(
    class: &ClassRow,
    vendor: &VendorRow,
    spaces: impl Iterator<Item = (String, SpaceRow)>,
    load: &VendorLoad,
) -> Result<(u64, String), ExclusionReason> {
    let mut best: Option<(u64, String)> = None;
    // The reason to report if no device class is allowed. The closest match takes precedence.
    let mut reason = ExclusionReason::DeviceClass {
        required: class.device_class.clone().unwrap_or_default(),
    };
    for (device_class, space) in spaces {
        if let Err(unfit) = placement::check_devices(class, vendor, &device_class) {
            if matches!(unfit, ExclusionReason::Devices { .. }) {
                reason = unfit;
            }
            continue;
        }
        // Uncommitted leases and reservations will be written to the same free bytes that the vendor
        // reported.
        let reported = match load.reported_free.get(&device_class) {
            Some(reported) => reported
                .saturating_add(space.retained)
                .saturating_sub(space.leased.saturating_add(space.reserved)),
            None if load.reported_free.is_empty() => u64::MAX,
            None => 0,
        };
        let free = space.free().min(reported);
        if best.as_ref().is_none_or(|best| free > best.0) {
            best = Some((free, device_class));
        }
    }
    best.ok_or(reason)
}

/// Ranks the candidates. Distrusted vendors are placed last, or dropped if there are enough others. They are
/// never dropped for moves, because the others may already have a copy of the chunk.
fn distrusted_last(
    rows: &dyn Read,
    class: &ClassRow,
    request: &SpaceRequest<'_>,
    candidates: &mut Vec<Candidate>,
) -> Result<(), StoreError> {
    let mut distrusted = BTreeSet::new();
    for vendor in candidates.iter().map(|candidate| candidate.row.vendor) {
        distrusted.extend(query::standing(rows, vendor)?.distrusted.map(|_| vendor));
    }
    let is_trusted = |candidate: &Candidate| !distrusted.contains(&candidate.row.vendor);
    candidates.sort_by_key(|candidate| (!is_trusted(candidate), candidate.rank));
    let trusted = candidates.partition_point(is_trusted);
    let (copies, zones) = (class.copies as usize, placement::required_zones(class));
    let enough = Limits::of(class).select(&[], &sites(&candidates[..trusted]), copies, zones);
    if !request.for_moves && enough.is_some() {
        candidates.truncate(trusted);
    }
    Ok(())
}

/// Orders the candidates round-robin by zone: the best of each zone, then the second best, and so on. Any
/// sufficiently long prefix therefore covers as many zones as possible. Vendors without a zone are treated as
/// one zone.
///
/// If limits apply, owners are interleaved too, and the list starts with vendors that can hold a chunk
/// together.
fn interleave_by_zone<'a>(class: &ClassRow, ranked: &'a [Candidate]) -> Vec<&'a Candidate> {
    let (limits, sites) = (Limits::of(class), sites(ranked));
    let select =
        |copies: usize| limits.select(&[], &sites, copies, placement::required_zones_for(class, copies));
    let first = match limits.apply_to(&sites) {
        true => (1..=class.copies as usize).rev().find_map(select),
        false => None,
    };
    let first = first.unwrap_or_default();
    let mut zone_counts: BTreeMap<Option<(&str, &str)>, usize> = BTreeMap::new();
    let mut turns = Vec::with_capacity(ranked.len());
    for (at, round) in limits.rounds(&sites).into_iter().enumerate() {
        let turn = zone_counts.entry(sites[at].zone).or_default();
        turns.push((!first.contains(&at), round, *turn, at));
        *turn += 1;
    }
    turns.sort_unstable();
    turns.into_iter().map(|(.., at)| &ranked[at]).collect()
}
