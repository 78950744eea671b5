//! Invariants of the FAT's totals and references, which must hold after every command. The checks read the
//! whole table, and are for tests and the simulator.

mod checkout;
mod margins;
mod off_site;
mod placement_history;
mod retained;
mod stripes;

use super::ensure;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use ullage_model::fat::query::{self, scan_rows};
use ullage_model::fat::rows::{
    ChunkCounts, ChunkLocation, CopyState, DeletionOrderRow, GarbageEntry, Health, LeaseOriginRow,
    LeaseState, SpaceRow, StoredChunk, UnhealthyRow, VendorRow, VendorState,
};
use ullage_model::fat::{chunks, keys, placement_scan, vendor};
use ullage_model::ids::{BlobId, CopyId, LeaseId, SessionId, VendorId};
use ullage_model::limits::{
    INVITE_MS_MAX, INVITES_MAX, MEMBERS_MAX, RESERVATIONS_KEPT, RESERVATIONS_MAX, SESSION_WINDOW,
    VENDORS_PER_RESERVATION,
};
use ullage_model::namespace;
use ullage_model::namespace::rows::{BlobOwner, BlobRow, BlobStorage, Content, VersionEntry};
use ullage_model::session::OutcomeRow;
use ullage_model::step::ReadRows;
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError};

type CheckResult = Result<(), StoreError>;
type SpaceTotals = BTreeMap<(VendorId, String), SpaceRow>;
type Chunks = BTreeMap<(BlobId, u32), StoredChunk>;

/// Checks the whole FAT.
///
/// # Errors
/// Returns [`StoreError::Inconsistent`] with the violated invariant, or the error of the store.
pub(super) fn check(rows: &dyn Read) -> CheckResult {
    let mut sums = SpaceTotals::new();
    check_members(rows)?;
    check_vendors(rows, &mut sums)?;
    check_leases(rows, &mut sums)?;
    check_reservations(rows, &mut sums)?;
    let chunks = check_chunks(rows, &mut sums)?;
    check_copies(rows, &chunks)?;
    check_orders(rows, &mut sums, &chunks)?;
    check_sums(rows, &sums)?;
    check_owners(rows, &chunks)?;
    check_health(rows, &chunks)?;
    check_queue(rows)?;
    stripes::check(rows, &chunks)?;
    off_site::check(rows, &chunks)?;
    retained::check(rows, &chunks)?;
    margins::check(rows, &chunks)?;
    checkout::check(rows, &chunks.keys().map(|(blob, _)| *blob).collect())?;
    placement_history::check(rows, &chunks)?;
    check_outcomes(rows)
}

fn each<T: ullage_model::codec::Versioned>(
    rows: &dyn Read,
    column: Column,
    range: &KeyRange,
    mut visit: impl FnMut(&[u8], T) -> CheckResult,
) -> CheckResult {
    scan_rows(rows, column, range, |key, row| {
        visit(key, row).map(ControlFlow::Continue)
    })
}

/// Checks that metadata nodes and invitations are within their limits, that each node is stored under its own
/// key, and that no departure or invitation is dated in the future.
fn check_members(rows: &dyn Read) -> CheckResult {
    let now = query::cluster_time(rows)?;
    let members = query::members(rows)?;
    ensure(members.len() <= MEMBERS_MAX, || {
        format!("too many members: {}", members.len())
    })?;
    for row in members {
        let node = row.node;
        let found = query::member(rows, node)?;
        ensure(found.as_ref() == Some(&row), || {
            format!("node {node:016x} is stored under the wrong key")
        })?;
        ensure(row.left.is_none_or(|left| left <= now), || {
            format!("node {node:016x} has a departure time in the future")
        })?;
    }
    let invites = query::invites(rows, |_| true, INVITES_MAX + 1)?;
    ensure(invites.len() <= INVITES_MAX, || {
        format!("more than {INVITES_MAX} invitations")
    })?;
    for (_, row) in invites {
        ensure(row.expires <= now.plus(INVITE_MS_MAX), || {
            "an invitation exceeds the maximum TTL".to_owned()
        })?;
    }
    Ok(())
}

/// Checks vendors and their indexes, and adds the capacity of their devices to `sums`.
fn check_vendors(rows: &dyn Read, sums: &mut SpaceTotals) -> CheckResult {
    let mut vendors = 0;
    let mut names = BTreeSet::new();
    each(
        rows,
        Column::Vendors,
        &KeyRange::prefix(b"i"),
        |_, row: VendorRow| {
            vendors += 1;
            let id = Bytes::copy_from_slice(&row.vendor.0.to_be_bytes());
            names.insert((keys::vendor_by_name(&row.name), id));
            // Another vendor may have taken the name of a revoked one.
            let name = (row.state != VendorState::Revoked).then(|| keys::vendor_by_name(&row.name));
            for key in [Some(keys::vendor_by_key(&row.public_key)), name]
                .into_iter()
                .flatten()
            {
                let indexed = rows.get(Column::Vendors, &key)?;
                ensure(
                    indexed.as_deref() == Some(&row.vendor.0.to_be_bytes()[..]),
                    || format!("{} is not indexed", row.vendor),
                )?;
            }
            for (device_class, capacity) in vendor::capacities(&row.devices) {
                if capacity > 0 {
                    sums.entry((row.vendor, device_class.to_owned()))
                        .or_default()
                        .capacity = capacity;
                }
            }
            Ok(())
        },
    )?;
    let indexed = count(rows, Column::Vendors, b"k")?;
    ensure(indexed == vendors, || {
        format!("there are {vendors} vendors, but {indexed} are indexed")
    })?;
    let mut strays = 0;
    rows.scan(
        Column::Vendors,
        &KeyRange::prefix(b"n"),
        Direction::Forward,
        &mut |key, id| {
            strays +=
                usize::from(!names.contains(&(Bytes::copy_from_slice(key), Bytes::copy_from_slice(id))));
            ControlFlow::Continue(())
        },
    )?;
    ensure(strays == 0, || {
        format!("{strays} entries in the vendor name index do not match their vendor's name")
    })
}

fn count(rows: &dyn Read, column: Column, prefix: &[u8]) -> Result<usize, StoreError> {
    let mut counted = 0;
    rows.scan(
        column,
        &KeyRange::prefix(prefix),
        Direction::Forward,
        &mut |_, _| {
            counted += 1;
            ControlFlow::Continue(())
        },
    )?;
    Ok(counted)
}

/// Checks leases, their vendor rows and their sessions, and adds the leased space to `sums`.
fn check_leases(rows: &dyn Read, sums: &mut SpaceTotals) -> CheckResult {
    let mark = query::closed_leases(rows)?.mark;
    let mut vendor_rows = 0;
    for (lease, vendor_entries) in query::leases(rows)? {
        let id = lease.lease;
        ensure(id < mark, || format!("{id} was never allocated"))?;
        ensure(!vendor_entries.is_empty(), || format!("{id} has no vendors"))?;
        let all_confirmed = vendor_entries.iter().all(|(_, row)| row.confirmed);
        ensure(!all_confirmed, || {
            format!("{id} still exists although all its vendors confirmed the close")
        })?;
        if lease.state == LeaseState::Open {
            let confirmed = vendor_entries.iter().any(|(_, row)| row.confirmed);
            ensure(!confirmed, || {
                format!("{id} is open, but a vendor has confirmed its close")
            })?;
            let session = query::session(rows, lease.session)?;
            ensure(session.is_some(), || {
                format!("{id} is open, but its session does not exist")
            })?;
        }
        for (vendor, row) in vendor_entries {
            vendor_rows += 1;
            ensure(row.settled <= row.locked, || {
                format!("{id} committed more space than it locked on {vendor}")
            })?;
            if !row.confirmed && row.locked > row.settled {
                sums.entry((vendor, row.device_class)).or_default().leased += row.locked - row.settled;
            }
        }
    }
    let all = count(rows, Column::Leases, b"v")?;
    ensure(all == vendor_rows, || {
        format!("there are {all} lease vendor rows, but only {vendor_rows} belong to known leases")
    })
}

/// Checks that reservations are within their limits and that the links between them and their leases are
/// consistent. Adds the reserved space to `sums`.
fn check_reservations(rows: &dyn Read, sums: &mut SpaceTotals) -> CheckResult {
    let all = query::reservations(rows)?;
    let live = all.iter().filter(|row| row.ended.is_none()).count();
    ensure(live <= RESERVATIONS_MAX && all.len() <= RESERVATIONS_KEPT, || {
        format!(
            "too many reservations: {live} active, {} including ended ones",
            all.len()
        )
    })?;
    for row in all {
        let id = row.reservation;
        ensure(row.ended.is_none() || row.spaces.is_empty(), || {
            format!("{id} has ended but still reserves space")
        })?;
        ensure(row.spaces.len() <= VENDORS_PER_RESERVATION, || {
            format!("{id} reserves space on too many vendors: {}", row.spaces.len())
        })?;
        let vendors: BTreeSet<VendorId> = row.spaces.iter().map(|reserved| reserved.vendor).collect();
        ensure(vendors.len() == row.spaces.len(), || {
            format!("{id} lists a vendor twice")
        })?;
        for lease in row.leases {
            ensure(query::lease_origin(rows, lease)? == Some(id), || {
                format!("{id} lists {lease}, which does not take its space from it")
            })?;
        }
        for reserved in row.spaces {
            ensure(reserved.bytes > 0, || {
                format!("{id} has an empty entry for {}", reserved.vendor)
            })?;
            sums.entry((reserved.vendor, reserved.device_class))
                .or_default()
                .reserved += reserved.bytes;
        }
    }
    each(
        rows,
        Column::Leases,
        &KeyRange::prefix(keys::LEASE_ORIGINS),
        |key, row: LeaseOriginRow| {
            let lease = LeaseId(keys::tail::<8>(key).map(u64::from_be_bytes).unwrap_or_default());
            let reservation = query::reservation(rows, row.reservation)?;
            let is_named = reservation.is_none_or(|reservation| reservation.leases.contains(&lease));
            ensure(is_named && query::lease(rows, lease)?.is_some(), || {
                format!("{lease} does not exist, or {} does not list it", row.reservation)
            })
        },
    )
}

/// Returns the chunk rows by blob and index, and adds the space that their copies use to `sums`.
fn check_chunks(rows: &dyn Read, sums: &mut SpaceTotals) -> Result<Chunks, StoreError> {
    let mut chunks = BTreeMap::new();
    each(
        rows,
        Column::Chunks,
        &KeyRange::all(),
        |key, stored: StoredChunk| {
            let ChunkLocation { blob, index } = placement_scan::parse_chunk_key(key)?;
            let chunk = &stored.row;
            ensure(!chunk.copies.is_empty(), || {
                format!("{} has no copies", chunk.chunk)
            })?;
            let present = || chunk.copies.iter().filter(|copy| !copy.is_superseded());
            let vendors: BTreeSet<VendorId> = present().map(|copy| copy.vendor).collect();
            ensure(vendors.len() == present().count(), || {
                format!("{} has two copies on one vendor", chunk.chunk)
            })?;
            for copy in chunk
                .copies
                .iter()
                .filter(|copy| copy.state != CopyState::Deleting)
            {
                let bytes = chunk.copy_space(copy);
                let sum = sums.entry((copy.vendor, copy.device_class.clone())).or_default();
                match stored.retained {
                    Some(_) => sum.retained += bytes,
                    None => sum.used += bytes,
                }
            }
            chunks.insert((blob, index), stored);
            Ok(())
        },
    )?;
    Ok(chunks)
}

/// Checks that the copy index matches the chunk rows exactly.
fn check_copies(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let mut copies = 0;
    for (&(blob, index), chunk) in chunks {
        for copy in &chunk.row.copies {
            copies += 1;
            let name = chunk.row.copy_id(copy);
            let place = rows.row::<ChunkLocation>(Column::Copies, &keys::copy(copy.vendor, name))?;
            let expected = Some(ChunkLocation { blob, index });
            ensure(place == expected, || {
                format!("{name} on {} has the wrong index entry: {place:?}", copy.vendor)
            })?;
        }
    }
    let indexed = count(rows, Column::Copies, b"")?;
    ensure(indexed == copies, || {
        format!("{indexed} copies are indexed, but the chunk rows list {copies}")
    })
}

/// Checks that deletion orders match the copies that are being deleted, and adds their space to `sums`.
fn check_orders(rows: &dyn Read, sums: &mut SpaceTotals, chunks: &Chunks) -> CheckResult {
    let mut ordered: BTreeSet<(VendorId, CopyId)> = BTreeSet::new();
    each(
        rows,
        Column::DeletionOrders,
        &KeyRange::all(),
        |key, order: DeletionOrderRow| {
            let (_, name) = query::parse_deletion_order_key(key)?;
            let id = key
                .get(..8)
                .and_then(|bytes| bytes.try_into().ok())
                .map(u64::from_be_bytes);
            let vendor = VendorId(id.unwrap_or_default());
            ensure(ordered.insert((vendor, name)), || {
                format!("{name} has two deletion orders")
            })?;
            let chunk = chunks
                .get(&(order.place.blob, order.place.index))
                .map(|chunk| &chunk.row);
            let bytes = chunk.and_then(|chunk| {
                let erasing = |copy: &&ullage_model::fat::rows::CopyRow| {
                    copy.vendor == vendor && chunk.copy_id(copy) == name && copy.state == CopyState::Deleting
                };
                let copy = chunk.copies.iter().find(erasing)?;
                Some((copy.device_class.clone(), chunk.copy_space(copy)))
            });
            let ordered_space = Some((order.device_class.clone(), order.space));
            ensure(bytes == ordered_space, || {
                format!(
                    "the deletion order for {name} on {vendor} does not match the chunk, which has {bytes:?}"
                )
            })?;
            sums.entry((vendor, order.device_class)).or_default().deleting += order.space;
            Ok(())
        },
    )?;
    let erasing = chunks.values().flat_map(|chunk| &chunk.row.copies);
    let erasing = erasing.filter(|copy| copy.state == CopyState::Deleting).count();
    ensure(erasing == ordered.len(), || {
        format!(
            "{erasing} copies are being deleted, but there are {} deletion orders",
            ordered.len()
        )
    })
}

/// Checks that the space rows equal the totals of the leases, copies and deletion orders.
fn check_sums(rows: &dyn Read, sums: &SpaceTotals) -> CheckResult {
    let mut found = SpaceTotals::new();
    for row in query::vendor_rows(rows, query::Kinds::All)? {
        for (device_class, mut space) in query::spaces(rows, row.vendor)? {
            // The cumulative usage and its timestamp cannot be derived from the current state.
            (space.byte_ms, space.counted_to) = Default::default();
            if space != SpaceRow::default() {
                found.insert((row.vendor, device_class), space);
            }
        }
    }
    ensure(&found == sums, || {
        format!("the space rows are {found:?}, but their components add up to {sums:?}")
    })
}

/// The owner of a blob's chunks, and the half-open range of chunk indexes that it owns.
struct ChunkOwnership {
    owner: &'static str,
    first: u32,
    end: u32,
    released: bool,
}

/// Checks that every chunk row that is not being deleted entirely has exactly one owner, that each owner has
/// all its chunks, and that nothing is both garbage and referenced.
fn check_owners(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let erasing = |chunk: &StoredChunk| {
        chunk
            .row
            .copies
            .iter()
            .all(|copy| copy.state == CopyState::Deleting)
    };
    let owners = owners(rows)?;
    for (blob, owned) in &owners {
        for index in owned.first..owned.end {
            let exists = chunks.get(&(*blob, index)).is_some_and(|chunk| !erasing(chunk));
            ensure(exists, || {
                format!("{blob} (owned by a {}) is missing chunk {index}", owned.owner)
            })?;
        }
    }
    for (&(blob, index), chunk) in chunks {
        let erasing = erasing(chunk);
        let owned = owners
            .get(&blob)
            .filter(|owned| (owned.first..owned.end).contains(&index));
        let is_retained =
            ullage_model::fat::retained::blob_of_chunk(rows, ChunkLocation { blob, index }, chunk)?.is_some();
        ensure(
            u8::from(erasing) + u8::from(owned.is_some()) + u8::from(is_retained) == 1,
            || format!("chunk {index} of {blob} must be exactly one of owned, retained and being deleted"),
        )?;
        let is_referenced = owners.get(&blob).is_some_and(|owned| !owned.released);
        let is_garbage = erasing || ullage_model::fat::retained::blob(rows, blob)?.is_some();
        ensure(!(is_garbage && is_referenced), || {
            format!("{blob} is being deleted while it is still referenced")
        })?;
    }
    Ok(())
}

fn owners(rows: &dyn Read) -> Result<BTreeMap<BlobId, ChunkOwnership>, StoreError> {
    let mut owners: BTreeMap<BlobId, ChunkOwnership> = BTreeMap::new();
    let mut own = |blob: BlobId, owned: ChunkOwnership| {
        let owner = owned.owner;
        let other = owners.insert(blob, owned);
        ensure(other.is_none(), || {
            format!(
                "{blob} is owned by both a {owner} and a {}",
                other.map_or("", |other| other.owner)
            )
        })
    };
    each(
        rows,
        Column::GarbageQueue,
        &KeyRange::all(),
        |_, item: GarbageEntry| match item {
            GarbageEntry::Blob {
                blob, chunks, next, ..
            } => own(
                blob,
                ChunkOwnership {
                    owner: "garbage queue entry",
                    first: next,
                    end: chunks,
                    released: true,
                },
            ),
            GarbageEntry::Manifest { .. } | GarbageEntry::Upload { .. } | GarbageEntry::Revived { .. } => {
                Ok(())
            }
        },
    )?;
    namespace::version::scan(rows, &KeyRange::all(), |_, entry| {
        if let VersionEntry::Object(row) = entry
            && let Content::Single(extent) = row.content
            && let BlobStorage::Chunks(end) = extent.storage
        {
            let owned = ChunkOwnership {
                owner: "version",
                first: 0,
                end,
                released: false,
            };
            own(extent.blob, owned)?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    for prefix in [b"b", b"s"] {
        each(
            rows,
            Column::Blobs,
            &KeyRange::prefix(prefix),
            |key, row: BlobRow| own_blob(&mut own, key, &row),
        )?;
    }
    Ok(owners)
}

/// Records that a blob with its own row must have all its chunks.
fn own_blob(
    own: &mut impl FnMut(BlobId, ChunkOwnership) -> CheckResult,
    key: &[u8],
    row: &BlobRow,
) -> CheckResult {
    let owner = match row.owner {
        BlobOwner::Building(_) => "session",
        BlobOwner::Shared if row.references == 0 => return Ok(()),
        BlobOwner::Shared => "part or manifest",
    };
    match row.storage {
        BlobStorage::Chunks(end) => own(
            namespace::blob::blob_of(key)?,
            ChunkOwnership {
                owner,
                first: 0,
                end,
                released: false,
            },
        ),
        BlobStorage::Inline => Ok(()),
    }
}

/// Checks that chunks are counted and queued according to their stored health. Also checks that the stored
/// health is correct, unless a placement scan or a vendor scan is in progress.
fn check_health(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let mut counts = ChunkCounts::default();
    let mut unhealthy = BTreeSet::new();
    let plans = query::vendor_plans(rows)?;
    let no_scan_running =
        query::placement_scan(rows)?.is_none() && plans.iter().all(|(_, plan)| plan.scan.is_none());
    for (&(blob, index), chunk) in chunks {
        if let Some(number) = counts.of(chunk.health) {
            *number += 1;
        }
        if chunk.health.is_unhealthy() {
            unhealthy.insert(keys::unhealthy(chunk.health, ChunkLocation { blob, index }));
        }
        let evaluated = chunks::health(rows, chunk)?;
        let known = chunk.health != Health::Unknown;
        // The class of a retained chunk may have been deleted, or deleted and defined again.
        let is_retained = |health| matches!(health, Health::Retained | Health::RetainedUnhealthy);
        let is_exempt = !known || is_retained(evaluated) && is_retained(chunk.health);
        ensure(!no_scan_running || is_exempt || evaluated == chunk.health, || {
            format!(
                "chunk {index} of {blob} is stored as {:?}, but evaluates to {evaluated:?}",
                chunk.health
            )
        })?;
        for copy in chunk.row.copies.iter().filter(|_| no_scan_running && known) {
            let vendor = query::vendor(rows, copy.vendor)?;
            let plan = query::vendor_plan(rows, copy.vendor)?;
            let of_vendor = vendor.as_ref().map(|row| plan.copy_state(row));
            let follows = match copy.state {
                CopyState::Damaged => vendor.is_some_and(|row| row.state != VendorState::Revoked),
                CopyState::Deleting => true,
                state => of_vendor == Some(state),
            };
            ensure(follows, || {
                format!(
                    "a copy on {} is {:?}, but that vendor's copies should be {of_vendor:?}",
                    copy.vendor, copy.state
                )
            })?;
        }
    }
    let counted = query::chunk_counts(rows)?;
    ensure(counted == counts, || {
        format!("the stored chunk counts are {counted:?}, but the actual counts are {counts:?}")
    })?;
    let mut queued = 0;
    each(
        rows,
        Column::Blobs,
        &KeyRange::prefix(b"r"),
        |key, _: UnhealthyRow| {
            queued += 1;
            ensure(unhealthy.contains(key), || {
                "the repair queue contains a chunk that does not need that repair".to_owned()
            })
        },
    )?;
    ensure(queued == unhealthy.len(), || {
        format!(
            "{queued} chunks are queued for repair, but {} are unhealthy",
            unhealthy.len()
        )
    })
}

/// Checks that the garbage queue has no entry before its cursor, where the entry would never be collected.
fn check_queue(rows: &dyn Read) -> CheckResult {
    let Some(drained) = rows.get(Column::System, keys::GARBAGE_CURSOR)? else {
        return Ok(());
    };
    each(
        rows,
        Column::GarbageQueue,
        &KeyRange::all(),
        |key, _: GarbageEntry| {
            ensure(key >= &drained[..], || {
                format!("the garbage queue has an entry at {key:?}, before its cursor {drained:?}")
            })
        },
    )
}

/// Checks that every outcome is within the window of an existing session.
fn check_outcomes(rows: &dyn Read) -> CheckResult {
    each(rows, Column::Outcomes, &KeyRange::all(), |key, _: OutcomeRow| {
        let id = key
            .get(..8)
            .and_then(|bytes| bytes.try_into().ok())
            .map(u64::from_be_bytes);
        let session = SessionId(id.unwrap_or_default());
        let sequence = keys::tail::<8>(key).map(u64::from_be_bytes).unwrap_or_default();
        let row = query::session(rows, session)?;
        let inside = row.is_some_and(|row| {
            sequence >= row.forgotten_below && sequence < row.window_start.saturating_add(SESSION_WINDOW)
        });
        ensure(inside, || {
            format!("{session} has an outcome for sequence {sequence}, which is outside its window")
        })
    })
}
