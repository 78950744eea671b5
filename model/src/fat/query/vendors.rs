//! Queries about vendors, their space by device class, and the copies that they store.

use super::{by_vendor, scan_rows, select};
use crate::fat::keys;
use crate::fat::rows::{ChunkLocation, DeviceState, SpaceRow, VendorReleaseRow, VendorRow, VendorState};
use crate::ids::{CopyId, VendorId};
use crate::limits::LIST_SCAN_ROWS_MAX;
use crate::signature::PublicKey;
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError, parse_number};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};

/// A vendor with its space by device class.
pub type VendorWithSpace = (VendorRow, Vec<(String, SpaceRow)>);

/// Selects the vendors that a query returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kinds {
    /// The store's own vendors. Only they count toward its space, its layouts and its protection.
    Own,
    /// The vendors that are reserved for off-site copies.
    Friends,
    All,
}

impl Kinds {
    #[must_use]
    pub fn includes(self, vendor: &VendorRow) -> bool {
        self == Self::All || vendor.characteristics.is_off_site() == (self == Self::Friends)
    }
}

pub fn vendor(rows: &dyn Read, vendor: VendorId) -> Result<Option<VendorRow>, StoreError> {
    rows.row(Column::Vendors, &keys::vendor(vendor))
}

/// Returns the vendors of these kinds, sorted by id.
pub fn vendor_rows(rows: &dyn Read, kinds: Kinds) -> Result<Vec<VendorRow>, StoreError> {
    vendor_page(rows, kinds, VendorId(0), usize::MAX)
}

/// Returns up to `limit` vendors of these kinds whose ids are at least `from`, sorted by id.
pub fn vendor_page(
    rows: &dyn Read,
    kinds: Kinds,
    from: VendorId,
    limit: usize,
) -> Result<Vec<VendorRow>, StoreError> {
    let range = KeyRange::prefix(b"i").from(Bound::Included(keys::vendor(from)));
    select(rows, Column::Vendors, &range, limit, |row| kinds.includes(row))
}

/// Returns the rows of `vendors`, sorted by id and without duplicates.
pub fn vendors_by_id(
    rows: &dyn Read,
    vendors: impl Iterator<Item = VendorId>,
) -> Result<Vec<VendorRow>, StoreError> {
    let vendors = vendors.collect::<BTreeSet<_>>().into_iter();
    vendors.filter_map(|id| vendor(rows, id).transpose()).collect()
}

/// Counts the vendors, including revoked ones, up to `limit`.
pub fn count_vendors(rows: &dyn Read, limit: u64) -> Result<u64, StoreError> {
    rows.count_rows(Column::Vendors, &KeyRange::prefix(b"i"), limit)
}

/// Returns the software releases of the vendors that have reported one.
pub fn vendor_releases(rows: &dyn Read) -> Result<BTreeMap<VendorId, String>, StoreError> {
    let found = by_vendor::<VendorReleaseRow>(rows, Column::Vendors, keys::VENDOR_RELEASES)?;
    Ok(found.into_iter().map(|(id, row)| (id, row.release)).collect())
}

/// Returns a vendor's software release, if it has reported one.
pub fn vendor_release(rows: &dyn Read, vendor: VendorId) -> Result<Option<String>, StoreError> {
    let row: Option<VendorReleaseRow> = rows.row(Column::Vendors, &keys::vendor_release(vendor))?;
    Ok(row.map(|row| row.release))
}

/// Returns the vendor with this public key.
pub fn vendor_by_key(rows: &dyn Read, key: &PublicKey) -> Result<Option<VendorRow>, StoreError> {
    let Some(id) = rows.get(Column::Vendors, &keys::vendor_by_key(key))? else {
        return Ok(None);
    };
    vendor(rows, VendorId(parse_number(&id, "a vendor index row")?))
}

/// Returns the part of a vendor's capacity that live copies do not occupy. It is `None` unless the vendor and all its devices
/// work, because a failed device reports no free space either.
pub fn spare_bytes(rows: &dyn Read, id: VendorId) -> Result<Option<u64>, StoreError> {
    let works = vendor(rows, id)?.is_some_and(|row| {
        row.state == VendorState::Healthy
            && !row.devices.is_empty()
            && row
                .devices
                .iter()
                .all(|device| device.state == DeviceState::Healthy)
    });
    let spaces = spaces(rows, id)?;
    let spare = spaces
        .iter()
        .map(|(_, space)| space.capacity.saturating_sub(space.used));
    Ok(works.then(|| spare.fold(0, u64::saturating_add)))
}

/// Returns the ids of all revoked vendors.
pub fn revoked(rows: &dyn Read) -> Result<Vec<VendorId>, StoreError> {
    let vendors = vendor_rows(rows, Kinds::All)?.into_iter();
    let revoked = vendors.filter(|row| row.state == VendorState::Revoked);
    Ok(revoked.map(|row| row.vendor).collect())
}

/// Serves `Query::Copies`: returns a vendor's copies after `after` in id order, and whether there are more.
/// `limit` is capped at `limits::LIST_SCAN_ROWS_MAX`.
pub fn copies(
    rows: &dyn Read,
    vendor: VendorId,
    after: Option<CopyId>,
    limit: usize,
) -> Result<(Vec<(CopyId, ChunkLocation)>, bool), StoreError> {
    let limit = limit.min(LIST_SCAN_ROWS_MAX);
    if limit == 0 {
        return Ok((Vec::new(), false));
    }
    let range = KeyRange::prefix(&vendor.0.to_be_bytes()).after(after.map(|after| keys::copy(vendor, after)));
    let mut found: Vec<(Bytes, ChunkLocation)> = rows.rows(Column::Copies, &range, limit + 1)?;
    let more = found.len() > limit;
    found.truncate(limit);
    let named = found.into_iter().map(|(key, place)| {
        let name = keys::tail(&key)
            .ok_or_else(|| StoreError::Inconsistent("a copy's key is too short".to_owned()))?;
        Ok((CopyId::from_bytes(&name), place))
    });
    Ok((named.collect::<Result<_, StoreError>>()?, more))
}

/// Returns the vendors of these kinds with their space by device class.
pub fn vendors(rows: &dyn Read, kinds: Kinds) -> Result<Vec<VendorWithSpace>, StoreError> {
    let mut found: Vec<VendorWithSpace> = vendor_rows(rows, kinds)?
        .into_iter()
        .map(|row| (row, Vec::new()))
        .collect();
    scan_rows(rows, Column::Space, &KeyRange::all(), |key, space: SpaceRow| {
        let (vendor, device_class) = parse_space_key(key)?;
        if let Ok(at) = found.binary_search_by_key(&vendor, |(row, _)| row.vendor) {
            found[at].1.push((device_class, space));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

/// Returns a vendor's space row for one device class.
pub fn space(rows: &dyn Read, vendor: VendorId, device_class: &str) -> Result<Option<SpaceRow>, StoreError> {
    rows.row(Column::Space, &keys::space(vendor, device_class))
}

/// Returns a vendor's space rows by device class.
pub fn spaces(rows: &dyn Read, vendor: VendorId) -> Result<Vec<(String, SpaceRow)>, StoreError> {
    let prefix = vendor.0.to_be_bytes();
    let found = rows.rows::<SpaceRow>(Column::Space, &KeyRange::prefix(&prefix), usize::MAX)?;
    let named = |(key, row): (Bytes, SpaceRow)| Ok((parse_space_key(&key)?.1, row));
    found.into_iter().map(named).collect()
}

fn parse_space_key(key: &[u8]) -> Result<(VendorId, String), StoreError> {
    let invalid =
        || StoreError::Inconsistent("a space row's key is not a vendor and a device class".to_owned());
    let (vendor, device_class) = key.split_first_chunk().ok_or_else(invalid)?;
    let device_class = std::str::from_utf8(device_class).map_err(|_| invalid())?;
    Ok((VendorId(u64::from_be_bytes(*vendor)), device_class.to_owned()))
}
