//! Transitions for vendors: registration, devices and their capacity, and state changes.

use crate::codec::versioned;
use crate::fat::rows::{
    Characteristics, DeviceReport, DeviceState, SpaceRow, VendorReleaseRow, VendorRow, VendorState,
};
use crate::fat::{cluster, keys, ledger, machines, off_site, plan, prices, query, replacement};
use crate::ids::VendorId;
use crate::levels::{ADMIN_LEVEL, DISKS_LEVEL, HOSTS_LEVEL, NAMES_LEVEL};
use crate::limits::{DEVICE_BYTES_MAX, DEVICES_PER_VENDOR, VENDORS_MAX, VENDORS_MAX_BEFORE_LEVEL_7};
use crate::rejection::{ClusterReason, Field, Rejection, VendorReason, check_level};
use crate::reply::Reply;
use crate::signature::PublicKey;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError, parse_number};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The first request that an agent sends. It is idempotent for each public key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterRequest {
    /// The agent's Ed25519 key, which identifies the vendor when it registers again.
    pub public_key: PublicKey,
    /// A display name, unique in the cluster.
    pub name: String,
    /// Its location, owner and price.
    pub characteristics: Characteristics,
    pub devices: Vec<DeviceReport>,
}

versioned!(RegisterRequest);

/// Registers a new vendor, or re-registers a known one, identified by its public key. The reported values
/// replace the stored ones, and the vendor becomes healthy. A price increase may have to wait for approval:
/// see [`prices`]. An owner or an off-site role that the operator has assigned is kept.
///
/// # Errors
/// Rejected if another vendor that is not revoked has the name, a value is out of range, there are too many
/// vendors, or this vendor is revoked.
pub fn register(step: &mut Step<'_>, request: &RegisterRequest) -> Result<Reply, TransitionError> {
    admit(step, request, request.characteristics.price)
}

/// Registers a vendor that joined after the backup from which the metadata was restored. No operator has
/// approved its price.
///
/// # Errors
/// Rejected in the same cases as [`register`], and below format level 7.
pub fn readmit(step: &mut Step<'_>, request: &RegisterRequest) -> Result<Reply, TransitionError> {
    check_level(step.level, ADMIN_LEVEL)?;
    let is_known = query::vendor_by_key(step, &request.public_key)?.is_some();
    let reply = admit(step, request, 0)?;
    // Its invitation is lost. Taking a friend for an ordinary vendor would put shards on a slow link.
    if let Reply::Vendor(vendor) = reply
        && !is_known
        && request.characteristics.disk().is_none()
        && off_site::get(step)?.is_enabled()
    {
        off_site::set_role(step, vendor, true)?;
    }
    Ok(reply)
}

/// `first_price` is the most that a vendor with an unknown key may charge without approval.
fn admit(step: &mut Step<'_>, request: &RegisterRequest, first_price: u64) -> Result<Reply, TransitionError> {
    check_request(request, step.level)?;
    let known = id_at(step, &keys::vendor_by_key(&request.public_key))?;
    let before = known.map(|vendor| require_admitted(step, vendor)).transpose()?;
    let name_holder = id_at(step, &keys::vendor_by_name(&request.name))?;
    if let Some(other) = name_holder
        && Some(other) != known
        && !is_name_free(step, other)?
    {
        return Err(Rejection::VendorNameTaken(request.name.clone()).into());
    }
    let mut row = match &before {
        Some(before) => VendorRow {
            name: request.name.clone(),
            characteristics: request.characteristics.clone(),
            devices: request.devices.clone(),
            state: VendorState::Healthy,
            ..before.clone()
        },
        None => VendorRow {
            vendor: mint(step)?,
            name: request.name.clone(),
            public_key: request.public_key,
            characteristics: request.characteristics.clone(),
            devices: request.devices.clone(),
            state: VendorState::Healthy,
            registered: step.at.cluster_time,
        },
    };
    if let Some(before) = &before
        && query::vendor_trust(step, before.vendor)?.owner_assigned
    {
        row.characteristics
            .owner
            .clone_from(&before.characteristics.owner);
    }
    if step.level >= HOSTS_LEVEL {
        row.characteristics.adopt_host();
    }
    if before
        .as_ref()
        .is_some_and(|before| before.characteristics.is_off_site())
    {
        row.characteristics.set_off_site(true);
    }
    let current = match (&before, name_holder) {
        (Some(before), _) => before.characteristics.price,
        (None, Some(removed)) => first_price.min(require(step, removed)?.characteristics.price),
        (None, None) => first_price,
    };
    row.characteristics.price = prices::report(step, row.vendor, current, request.characteristics.price)?;
    let id = Bytes::copy_from_slice(&row.vendor.0.to_be_bytes());
    if let Some(before) = before.as_ref().filter(|before| before.name != row.name) {
        step.delete(Column::Vendors, keys::vendor_by_name(&before.name));
    }
    step.put_bytes(Column::Vendors, keys::vendor_by_key(&row.public_key), id.clone());
    step.put_bytes(Column::Vendors, keys::vendor_by_name(&row.name), id);
    step.put(Column::Vendors, keys::vendor(row.vendor), &row);
    set_capacities(step, row.vendor, &row.devices)?;
    ledger::on_vendor_change(step, before.as_ref(), &row)?;
    replacement::on_vendor_change(step, before.as_ref(), &row)?;
    plan::on_vendor_change(step, before.as_ref(), &row)?;
    machines::on_report(step, before.as_ref(), &row)?;
    super::margin::on_registration(step, before.as_ref(), &row)?;
    Ok(Reply::Vendor(row.vendor))
}

/// Whether another vendor may take the name that `owner` has or had. The name of a revoked vendor is free,
/// because operators no longer need to refer to it.
fn is_name_free(step: &Step<'_>, owner: VendorId) -> Result<bool, TransitionError> {
    Ok(step.level >= NAMES_LEVEL && require(step, owner)?.state == VendorState::Revoked)
}

/// Records the software release that a vendor's agent runs.
///
/// # Errors
/// Rejected if the vendor does not exist or is revoked, the text is too long, or the cluster's format level
/// is too low.
pub fn set_release(step: &mut Step<'_>, vendor: VendorId, release: &str) -> Result<Reply, TransitionError> {
    if step.level < NAMES_LEVEL {
        return Err(ClusterReason::ReleasesNeedLevel { needed: NAMES_LEVEL }.into());
    }
    cluster::check_name(Field::VendorRelease, release)?;
    require_admitted(step, vendor)?;
    let row = VendorReleaseRow {
        release: release.to_owned(),
    };
    step.put(Column::Vendors, keys::vendor_release(vendor), &row);
    Ok(Reply::Done)
}

/// Replaces a vendor's devices with the reported ones. A device class that has disappeared has no capacity,
/// but its leased and used space and its pending deletions are still accounted for.
///
/// # Errors
/// Rejected if the vendor does not exist or is revoked, or if a device has a value out of range.
pub fn update_devices(
    step: &mut Step<'_>,
    vendor: VendorId,
    devices: &[DeviceReport],
) -> Result<Reply, TransitionError> {
    check_devices(devices)?;
    let before = require_admitted(step, vendor)?;
    let row = VendorRow {
        devices: devices.to_vec(),
        ..before.clone()
    };
    step.put(Column::Vendors, keys::vendor(vendor), &row);
    set_capacities(step, vendor, devices)?;
    machines::on_report(step, Some(&before), &row)?;
    Ok(Reply::Done)
}

/// Sets a vendor's liveness state, which is the only part of its state that the leader may change.
///
/// # Errors
/// Rejected if the vendor does not exist or is revoked, or if `state` is `Revoked`.
pub fn set_state(
    step: &mut Step<'_>,
    vendor: VendorId,
    state: VendorState,
) -> Result<Reply, TransitionError> {
    if state == VendorState::Revoked {
        return Err(VendorReason::RevokeByState.into());
    }
    change_state(step, require_admitted(step, vendor)?, state)?;
    Ok(Reply::Done)
}

/// Revokes a vendor permanently. Its certificate is no longer accepted, no space is leased on it, and its
/// copies count as lost. Copies that are not needed are dropped from the FAT.
///
/// # Errors
/// Rejected if the vendor does not exist.
pub fn revoke(step: &mut Step<'_>, vendor: VendorId) -> Result<Reply, TransitionError> {
    change_state(step, require(step, vendor)?, VendorState::Revoked)?;
    prices::delete_increase(step, vendor);
    Ok(Reply::Done)
}

fn change_state(step: &mut Step<'_>, before: VendorRow, state: VendorState) -> Result<(), StoreError> {
    if before.state == state {
        return Ok(());
    }
    let row = VendorRow {
        state,
        ..before.clone()
    };
    step.put(Column::Vendors, keys::vendor(row.vendor), &row);
    ledger::on_vendor_change(step, Some(&before), &row)?;
    replacement::on_vendor_change(step, Some(&before), &row)?;
    plan::on_vendor_change(step, Some(&before), &row)
}

/// Returns the vendor's row, or a rejection if the vendor does not exist.
pub fn require(rows: &dyn Read, vendor: VendorId) -> Result<VendorRow, TransitionError> {
    query::vendor(rows, vendor)?.ok_or_else(|| Rejection::NoSuchVendor(vendor).into())
}

/// Returns the vendor's row, or a rejection if the vendor does not exist or is revoked.
pub fn require_admitted(rows: &dyn Read, vendor: VendorId) -> Result<VendorRow, TransitionError> {
    let row = require(rows, vendor)?;
    if row.state == VendorState::Revoked {
        return Err(Rejection::VendorRevoked(vendor).into());
    }
    Ok(row)
}

fn mint(step: &mut Step<'_>) -> Result<VendorId, TransitionError> {
    let limit = if step.level >= ADMIN_LEVEL {
        VENDORS_MAX
    } else {
        VENDORS_MAX_BEFORE_LEVEL_7
    };
    // The counter jumps when the metadata is restored, so it is only an upper bound on the number of vendors.
    let is_full = query::counters(step)?.is_some_and(|counters| counters.vendor > limit)
        && (step.level < NAMES_LEVEL || query::count_vendors(step, limit)? >= limit);
    if is_full {
        return Err(VendorReason::TooManyVendors.into());
    }
    Ok(VendorId(cluster::mint(step, |counters| &mut counters.vendor)?))
}

/// Sets the capacity of each device class to the sum over its devices that are not `Gone`.
fn set_capacities(
    step: &mut Step<'_>,
    vendor: VendorId,
    devices: &[DeviceReport],
) -> Result<(), TransitionError> {
    let mut capacities = capacities(devices);
    for (device_class, before) in query::spaces(step, vendor)? {
        let capacity = capacities.remove(device_class.as_str()).unwrap_or(0);
        let row = SpaceRow { capacity, ..before };
        let key = keys::space(vendor, &device_class);
        if row.is_empty() {
            step.delete(Column::Space, key);
        } else if row != before {
            step.put(Column::Space, key, &row);
        }
    }
    for (device_class, capacity) in capacities.into_iter().filter(|(_, capacity)| *capacity > 0) {
        let row = SpaceRow {
            capacity,
            ..SpaceRow::default()
        };
        step.put(Column::Space, keys::space(vendor, device_class), &row);
    }
    Ok(())
}

/// Returns the capacity of `devices` by device class, excluding devices that are `Gone`.
pub fn capacities(devices: &[DeviceReport]) -> BTreeMap<&str, u64> {
    let mut capacities: BTreeMap<&str, u64> = BTreeMap::new();
    for device in devices {
        let capacity = capacities.entry(&device.class).or_default();
        if device.state != DeviceState::Gone {
            *capacity += device.capacity;
        }
    }
    capacities
}

fn id_at(rows: &dyn Read, key: &[u8]) -> Result<Option<VendorId>, StoreError> {
    let id = |bytes: Bytes| parse_number(&bytes, "a vendor index row").map(VendorId);
    rows.get(Column::Vendors, key)?.map(id).transpose()
}

fn check_request(request: &RegisterRequest, level: u32) -> Result<(), Rejection> {
    cluster::check_name(Field::VendorName, &request.name)?;
    let characteristics = &request.characteristics;
    let rack = match characteristics.disk().filter(|_| level >= DISKS_LEVEL) {
        Some(disk) => {
            cluster::check_name(Field::VendorCharacteristic, disk.machine)?;
            cluster::check_name(Field::VendorCharacteristic, disk.path)?;
            characteristics.location.label()
        }
        // Any other kind contains a control character, so a vendor cannot claim it.
        None => characteristics.location.encoded(),
    };
    for text in [
        characteristics.owner.as_str(),
        &characteristics.region,
        &characteristics.zone,
        &rack,
        &characteristics.address,
    ] {
        cluster::check_text(Field::VendorCharacteristic, text)?;
    }
    check_devices(&request.devices)
}

fn check_devices(devices: &[DeviceReport]) -> Result<(), Rejection> {
    if devices.len() > DEVICES_PER_VENDOR {
        return Err(VendorReason::TooManyDevices.into());
    }
    let mut seen = BTreeSet::new();
    for device in devices {
        cluster::check_name(Field::ReportedDeviceClass, &device.class)?;
        if device.capacity > DEVICE_BYTES_MAX {
            return Err(VendorReason::DeviceTooLarge {
                device: device.device,
            }
            .into());
        }
        if !seen.insert(device.device) {
            return Err(VendorReason::DuplicateDevice {
                device: device.device,
            }
            .into());
        }
    }
    Ok(())
}
