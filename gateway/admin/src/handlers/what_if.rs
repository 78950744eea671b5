//! What-if estimates: the effect of storing more data, changing a class's constraints, or removing vendors.
//! Nothing is stored.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use ullage_admin_api::what_if::{Estimate, GetWhatIf};
use ullage_model::fat::names::{self, VendorIdentifiers};
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::what_if::WhatIf;
use ullage_model::ids::VendorId;

/// The class that is used if the request does not name one.
const STANDARD: &str = "STANDARD";

pub(super) const HANDLERS: &[Handler] = &[handler!(GetWhatIf => estimate)];

async fn estimate(call: &Call, request: GetWhatIf) -> Result<Estimate> {
    request.check_layout()?;
    let vendors = call.store.vendors().await?;
    let rows: Vec<VendorRow> = vendors.into_iter().map(|(row, _)| row).collect();
    let class = request.apply_to(base_class(call, &request).await?);
    let (bytes, rate) = request.sizes()?;
    let without = request.without.as_deref().unwrap_or_default().split(',');
    let without: Vec<VendorId> = without
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(|name| find(&rows, name))
        .collect::<Result<_>>()?;
    let rate = match rate {
        Some(rate) => Some(rate),
        None => measured_rate(call, &without).await?,
    };
    let query = WhatIf {
        class,
        bytes,
        without,
    };
    let prediction = call.store.what_if(query.clone()).await?;
    Ok(Estimate::new(
        &query,
        prediction.result,
        &prediction.layout,
        &rows,
        rate.filter(|rate| *rate > 0),
    ))
}

/// Returns the class to which the request's overrides apply.
async fn base_class(call: &Call, request: &GetWhatIf) -> Result<ClassRow> {
    let name = request.class.as_deref().unwrap_or(STANDARD);
    let classes = call.store.classes().await?;
    let defined = classes.into_iter().find(|class| class.name == name);
    if let Some(class) = defined.or_else(|| request.new_class(name)) {
        return Ok(class);
    }
    call.store.class(name).await?.ok_or_else(|| {
        AdminError::not_found(format!(
            "class {name} does not exist; to simulate it, specify its number of copies, or of data and parity shards"
        ))
    })
}

/// Looks up a vendor by name or number.
fn find(rows: &[VendorRow], name: &str) -> Result<VendorId> {
    let vendors = rows.iter().map(|row| VendorIdentifiers {
        vendor: row.vendor,
        name: &row.name,
        is_removed: row.state == VendorState::Revoked,
    });
    names::find(vendors, name).ok_or_else(|| {
        AdminError::not_found(format!(
            "there is no vendor named {name}: specify a name or a bare number from the vendor list"
        ))
    })
}

/// Returns the combined send rate of the vendors in bytes per second. Uses the rate of their current moves if
/// there are any, and otherwise this gateway's read throughput from them.
async fn measured_rate(call: &Call, without: &[VendorId]) -> Result<Option<u64>> {
    if without.is_empty() {
        return Ok(None);
    }
    let repair = call.store.repair_status().await?;
    let selected = repair.vendors.iter().filter(|it| without.contains(&it.vendor));
    let moving: u64 = selected.map(|it| it.bytes_per_second).sum();
    if moving > 0 {
        return Ok(Some(moving));
    }
    let paths = call.store.paths();
    let selected = paths.iter().filter(|path| without.contains(&path.vendor));
    let read: f64 = selected.map(|path| path.read_bytes_per_s).sum();
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the rate is an approximation for display and is never negative"
    )]
    Ok(Some(read as u64))
}
