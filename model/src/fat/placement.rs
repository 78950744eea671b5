//! The constraints that a class places on the vendors that store its copies. All components share these
//! rules: the leader uses them to choose a lease's rows ([`super::choice`]), `decide` checks them when space
//! is locked ([`super::allocate`]) and when copies are committed ([`super::commit`]), and a gateway may check
//! them before it sends.
//!
//! | rule | to lock space | to commit copies |
//! |---|---|---|
//! | state | the vendor is healthy | the vendor is not revoked (otherwise its receipt is enough) |
//! | role | the vendor is not reserved for off-site copies | the same |
//! | price | the vendor costs at most the maximum | the same |
//! | regions | the vendor is in an allowed region | the same |
//! | availability | the vendor's recent availability meets the minimum | not checked |
//! | device class | the devices are of that class | the space is on devices of that class |
//! | pieces | the vendor has that many working devices of one class | the copy has that many pieces, or one per frame |
//! | copies | there are at least `write_quorum` vendors | there are at least `write_quorum` distinct vendors |
//! | zones | the vendors cover that many zones | the same |
//! | owners, probation ([`Limits`]) | the vendors can hold `write_quorum` copies within the limits | the copies are within the limits |
//!
//! The maximum latency depends on the writer, so each gateway measures and enforces it itself
//! (`gateway/core/src/data/put/choose.rs`). Latency and availability change from day to day, so they constrain
//! only new copies and never cause a move.
//!
//! `write_quorum` equals `copies` below format level 3. For each copy that a write lacks,
//! it may also lack one zone, so an offline zone does not block writes either. Repair adds the missing copies
//! later ([`super::chunks`]).
//!
//! For an erasure-coded class, every shard counts as a copy, and each chunk is checked against the rule for its
//! own layout ([`ClassRow::rule_for`]).
//!
//! The rule that applies is the class at the time when the command is applied. If the class changes during a
//! write, the write is rejected with `StaleSettings`, and the gateway's next attempt is checked against the
//! new rule.

use crate::fat::rows::{ChunkRow, ClassRow, CopyState, DeviceState, StripeShape, VendorRow, VendorState};
use crate::fat::site::Site;
use crate::fat::trust::Limits;
use crate::fat::{ledger, off_site};
use crate::ids::VendorId;
use crate::levels::{ERASURE_LEVEL, REPAIR_LEVEL};
use crate::limits::{COPIES_MAX, PIECES_MAX};
use crate::rejection::{BadCopyState, ChunkReason, Reason, Rejection, Violation};
use crate::store::{Read, StoreError};
use crate::units::frames;
use std::collections::BTreeSet;

pub use crate::rejection::ExclusionReason;

/// Returns whether `class` allows copies on devices of `device_class`.
#[must_use]
pub fn allows_device_class(class: &ClassRow, device_class: &str) -> bool {
    class
        .device_class
        .as_deref()
        .is_none_or(|required| required == device_class)
}

/// Checks the vendor's price against the maximum of `class`.
fn check_price(class: &ClassRow, vendor: &VendorRow) -> Result<(), ExclusionReason> {
    let price = vendor.characteristics.price;
    match class.max_price {
        Some(max) if price > max => Err(ExclusionReason::Price { price, max }),
        _ => Ok(()),
    }
}

/// Returns whether `region` matches an entry of `allowed`, ignoring case. An entry that ends in `*` matches
/// by prefix, and an empty list matches every region.
#[must_use]
pub fn is_in_region(allowed: &[String], region: &str) -> bool {
    let same = |pattern: &String| match pattern.strip_suffix('*') {
        Some(prefix) => region
            .get(..prefix.len())
            .is_some_and(|it| !region.is_empty() && it.eq_ignore_ascii_case(prefix)),
        None => region.eq_ignore_ascii_case(pattern),
    };
    allowed.is_empty() || allowed.iter().any(same)
}

/// Checks the constraints that apply for a copy's whole lifetime: the vendor's role, price and region. Copies on
/// vendors that fail this check are moved.
pub fn check_price_and_region(class: &ClassRow, vendor: &VendorRow) -> Result<(), ExclusionReason> {
    if vendor.characteristics.is_off_site() != (class.name == off_site::RULE) {
        return Err(ExclusionReason::OffSite);
    }
    check_price(class, vendor)?;
    let region = &vendor.characteristics.region;
    if is_in_region(&class.bounds.regions, region) {
        return Ok(());
    }
    let region = region.clone();
    Err(ExclusionReason::Region { region })
}

/// Checks that the vendor's recent availability is high enough for `class`. A vendor without any record
/// passes. The availability is read only if the class constrains it, because that takes more reads than the
/// other checks.
pub fn check_availability(
    rows: &dyn Read,
    class: &ClassRow,
    vendor: VendorId,
) -> Result<Result<(), ExclusionReason>, StoreError> {
    if class.bounds.min_availability.is_none() {
        return Ok(Ok(()));
    }
    Ok(check_availability_value(
        class,
        ledger::availability(rows, vendor)?,
    ))
}

/// Like [`check_availability`], for a known availability of `parts` per million.
pub fn check_availability_value(class: &ClassRow, parts: Option<u32>) -> Result<(), ExclusionReason> {
    match (class.bounds.min_availability, parts) {
        (Some(min), Some(parts)) if parts < min => Err(ExclusionReason::Availability { parts, min }),
        _ => Ok(()),
    }
}

/// Checks whether any of the vendor's space may be locked for `class` now. Availability is checked
/// separately.
pub fn check_vendor(class: &ClassRow, vendor: &VendorRow) -> Result<(), ExclusionReason> {
    match vendor.state {
        VendorState::Healthy => check_price_and_region(class, vendor),
        _ if vendor.characteristics.is_off_site() && class.name != off_site::RULE => {
            Err(ExclusionReason::OffSite)
        }
        VendorState::Stale => Err(ExclusionReason::Stale),
        VendorState::Dead => Err(ExclusionReason::Dead),
        VendorState::Revoked => Err(ExclusionReason::Revoked),
    }
}

/// Checks whether the vendor's devices of `device_class` are suitable for `class`.
pub fn check_devices(
    class: &ClassRow,
    vendor: &VendorRow,
    device_class: &str,
) -> Result<(), ExclusionReason> {
    if let Some(required) = class.device_class.as_deref().filter(|it| *it != device_class) {
        let required = required.to_owned();
        return Err(ExclusionReason::DeviceClass { required });
    }
    let working = working_devices(vendor, device_class);
    if working < class.pieces {
        let pieces = class.pieces;
        return Err(ExclusionReason::Devices { working, pieces });
    }
    Ok(())
}

/// Returns whether `class` may use any of the vendor's devices, however full they are.
pub fn has_devices_for(class: &ClassRow, vendor: &VendorRow) -> bool {
    let mut devices = vendor.devices.iter();
    devices.any(|device| check_devices(class, vendor, &device.class).is_ok())
}

/// Returns whether a vendor's devices, price and region are suitable for a class.
#[must_use]
pub fn is_suitable(class: &ClassRow, vendor: &VendorRow) -> bool {
    check_price_and_region(class, vendor).is_ok() && has_devices_for(class, vendor)
}

/// Returns whether the vendor is a disk that cannot be written. It is then as good as offline, although its agent
/// still runs.
#[must_use]
pub fn is_failed_disk(vendor: &VendorRow) -> bool {
    vendor.characteristics.disk().is_some()
        && vendor.devices.iter().all(|it| it.state != DeviceState::Healthy)
}

/// Returns the number of writable devices of `device_class`, as last reported by the vendor.
fn working_devices(vendor: &VendorRow, device_class: &str) -> u32 {
    let working = vendor.devices.iter();
    let working = working.filter(|it| it.class == device_class && it.state == DeviceState::Healthy);
    u32::try_from(working.count()).unwrap_or(u32::MAX)
}

/// Returns the vendor's (region, zone), because zones in different regions are distinct. A vendor without a
/// zone may store copies, but they do not count towards distinct zones, since it could be located next to any
/// other vendor.
#[must_use]
pub fn zone(vendor: &VendorRow) -> Option<(&str, &str)> {
    let location = &vendor.characteristics;
    (!location.zone.is_empty()).then_some((location.region.as_str(), location.zone.as_str()))
}

/// Returns the name of the vendor's machine. The vendor for a node's `--device` has the node's name. The vendors of
/// a former standalone store have only the node's zone, which is that name by default.
#[must_use]
pub fn machine(vendor: &VendorRow) -> &str {
    let location = &vendor.characteristics;
    match location.disk() {
        Some(disk) => disk.machine,
        None if location.is_former_standalone() => &location.zone,
        None => location.host().unwrap_or(&vendor.name),
    }
}

/// Returns the number of distinct zones that `vendors` cover.
pub fn zones<'a>(vendors: impl Iterator<Item = &'a VendorRow>) -> usize {
    vendors.filter_map(zone).collect::<BTreeSet<_>>().len()
}

/// Returns the number of distinct zones that a fully replicated chunk of `class` must cover, or 0 if there is
/// no constraint.
#[must_use]
pub fn required_zones(class: &ClassRow) -> usize {
    if class.zones > 1 { class.zones as usize } else { 0 }
}

/// Returns the number of copies that a write must store in a cluster at format `level`.
#[must_use]
pub fn write_quorum(class: &ClassRow, level: u32) -> u32 {
    if level >= REPAIR_LEVEL {
        class.write_quorum
    } else {
        class.copies
    }
}

/// Returns the number of distinct zones that `copies` copies must cover, or 0 if there is no constraint.
#[must_use]
pub fn required_zones_for(class: &ClassRow, copies: usize) -> usize {
    let short = (class.copies as usize).saturating_sub(copies);
    match required_zones(class).saturating_sub(short) {
        0 | 1 => 0,
        zones => zones,
    }
}

/// Rejects vendors that cover too few zones for one copy on each of them.
pub fn check_zones<'a>(
    class: &ClassRow,
    vendors: impl Iterator<Item = &'a VendorRow> + Clone,
) -> Result<(), Rejection> {
    require_zones(class, zones(vendors.clone()), vendors.count())
}

fn require_zones(class: &ClassRow, zones: usize, copies: usize) -> Result<(), Rejection> {
    let required = required_zones_for(class, copies);
    if zones < required {
        return Err(violation(class, Violation::TooFewZones { zones, required }));
    }
    Ok(())
}

/// Rejects `vendors`, which must be distinct, if they are too few or cover too few zones for a chunk with
/// `write_quorum` copies.
pub fn check_spread(class: &ClassRow, write_quorum: u32, vendors: &[VendorRow]) -> Result<(), Rejection> {
    if vendors.len() < write_quorum as usize {
        let (vendors, copies) = (vendors.len(), write_quorum);
        return Err(violation(class, Violation::TooFewVendors { vendors, copies }));
    }
    require_zones(class, zones(vendors.iter()), write_quorum as usize)
}

/// Rejects a lease on `sites` if the limit per owner or probation prevents them from holding `write_quorum`
/// copies.
pub fn check_lease_limits(
    class: &ClassRow,
    write_quorum: usize,
    sites: &[Site<'_>],
) -> Result<(), Rejection> {
    match Limits::of(class).obstacle(sites, write_quorum, required_zones_for(class, write_quorum)) {
        Some(limit) => Err(violation(class, Violation::Limit { limit })),
        None => Ok(()),
    }
}

/// Rejects a chunk whose copies on `sites` exceed the limit per owner or the probation limit.
pub fn check_limits(class: &ClassRow, sites: &[Site<'_>]) -> Result<(), Rejection> {
    match Limits::of(class).exceeded_by(sites) {
        Some(limit) => Err(violation(class, Violation::Limit { limit })),
        None => Ok(()),
    }
}

/// Rejects a row of a provisional FAT that `class` does not allow.
pub fn check_row(class: &ClassRow, vendor: &VendorRow, device_class: &str) -> Result<(), Rejection> {
    let checked = check_vendor(class, vendor).and_then(|()| check_devices(class, vendor, device_class));
    checked.map_err(|reason| {
        violation(
            class,
            Violation::CannotLock {
                device_class: device_class.to_owned(),
                vendor: vendor.vendor,
                reason,
            },
        )
    })
}

/// Rejects a chunk whose length or copies violate `class`, as far as the chunk row alone shows. It must have
/// at least `write_quorum` copies.
///
/// # Errors
/// Returns a [`ChunkReason`] for a chunk that no class allows, and a [`Violation`] otherwise.
pub fn check_chunk(class: &ClassRow, write_quorum: u32, chunk: &ChunkRow) -> Result<(), Rejection> {
    let name = chunk.chunk;
    if chunk.plaintext_bytes == 0 {
        return Err(ChunkReason::Empty { chunk: name }.into());
    }
    if chunk.plaintext_bytes > class.chunk_bytes {
        let (bytes, max) = (chunk.plaintext_bytes, class.chunk_bytes);
        return Err(violation(
            class,
            Violation::ChunkTooLarge {
                chunk: name,
                bytes,
                max,
            },
        ));
    }
    let copies = chunk.copies.len();
    if copies < write_quorum as usize || copies > COPIES_MAX as usize {
        return Err(violation(
            class,
            Violation::CopyCount {
                chunk: name,
                copies,
                write_quorum,
            },
        ));
    }
    for (at, copy) in chunk.copies.iter().enumerate() {
        let min_pieces = u64::from(class.pieces).min(frames(chunk.contents(copy).plaintext_bytes));
        let vendor = copy.vendor;
        if let Some(state) = bad_state(copy.state) {
            let name = chunk.copy_id(copy);
            return Err(ChunkReason::NewCopyState { copy: name, state }.into());
        }
        if chunk.copies[..at].iter().any(|earlier| earlier.vendor == vendor) {
            return Err(violation(
                class,
                Violation::TwoCopiesOnVendor { chunk: name, vendor },
            ));
        }
        if !allows_device_class(class, &copy.device_class) {
            let device_class = &copy.device_class;
            return Err(violation(
                class,
                Violation::DeviceClass {
                    chunk: name,
                    device_class: device_class.to_owned(),
                    vendor,
                },
            ));
        }
        if u64::from(copy.pieces) < min_pieces || copy.pieces > PIECES_MAX {
            let pieces = copy.pieces;
            return Err(violation(
                class,
                Violation::PieceCount {
                    chunk: name,
                    pieces,
                    vendor,
                    min: min_pieces,
                },
            ));
        }
    }
    Ok(())
}

/// Rejects a new chunk whose stripe is malformed or is not one that `class` allows at format `level`. It may have
/// fewer data shards than the class, because a gateway uses fewer while vendors are offline.
pub fn check_layout(class: &ClassRow, level: u32, chunk: &ChunkRow) -> Result<(), Rejection> {
    let name = chunk.chunk;
    let is_valid = chunk.copies.iter().all(|copy| chunk.accepts(&copy.kind))
        && chunk.count_distinct(|_| true) == chunk.copies.len()
        && chunk.stripe.as_ref().is_none_or(|stripe| {
            let shards = stripe.shape.shards();
            stripe.digests.len() == usize::from(shards) && name.counter.checked_add(shards.into()).is_some()
        });
    if !is_valid {
        return Err(ChunkReason::Shards { chunk: name }.into());
    }
    let Some(shape) = chunk.shape() else {
        return Ok(());
    };
    // A gateway may not know yet that the level has been raised.
    let level = if shape.has_short_shards() {
        level
    } else {
        ERASURE_LEVEL
    };
    let is_shape = |data| {
        StripeShape::at_level(level, chunk.plaintext_bytes, data, class.parity_shards()) == Some(shape)
    };
    if !(2..=class.data_shards.unwrap_or(1)).any(is_shape) {
        return Err(violation(class, Violation::Layout { chunk: name }));
    }
    Ok(())
}

fn bad_state(state: CopyState) -> Option<BadCopyState> {
    match state {
        CopyState::Good => None,
        CopyState::Damaged => Some(BadCopyState::Damaged),
        CopyState::Deleting => Some(BadCopyState::Deleting),
        CopyState::Leaving => Some(BadCopyState::Leaving),
        CopyState::Offline => Some(BadCopyState::Offline),
    }
}

/// Rejects a chunk if one of its `vendors` is revoked, too expensive or in the wrong region, or if they cover
/// too few zones.
pub fn check_vendors<'a>(
    class: &ClassRow,
    vendors: impl Iterator<Item = &'a VendorRow> + Clone,
) -> Result<(), Rejection> {
    for vendor in vendors.clone() {
        let admitted = match vendor.state == VendorState::Revoked {
            true => Err(ExclusionReason::Revoked),
            false => check_price_and_region(class, vendor),
        };
        admitted.map_err(|reason| {
            violation(
                class,
                Violation::CannotCommit {
                    vendor: vendor.vendor,
                    reason,
                },
            )
        })?;
    }
    check_zones(class, vendors)
}

/// Builds the rejection for a placement that violates `class`.
pub(crate) fn violation(class: &ClassRow, rule: Violation) -> Rejection {
    Reason::Violation(class.name.clone(), rule).into()
}
