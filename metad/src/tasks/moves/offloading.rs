//! Offloading: moves copies away from vendors that have sent an offload request. These moves do not improve
//! the health of any chunk.

use super::send::{MoveRoute, SendOutcome};
use super::{MovePlanner, PlanOutcome, PlannerInputs};
use crate::error::Error;
use crate::leader::moves::Inner;
use std::collections::BTreeSet;
use ullage_model::fat::moves::{self, Vendors};
use ullage_model::fat::rows::{CopyRow, MoveReason};
use ullage_model::fat::{chunks, query};
use ullage_model::ids::VendorId;
use ullage_model::store::Read;
use ullage_protocol::repair::VendorPressure;

/// The maximum fill, in percent, of a vendor that receives copies from a full vendor.
const TARGET_FILL_PERCENT_MAX: u64 = 80;
/// A vendor that is this full may also offload to one that has a full device itself. The gap keeps copies from moving back.
const NEARLY_FULL_PERCENT: u64 = 85;
/// Offloading starts only while fewer moves than this are in flight. The limit is low so that repair has
/// priority.
const OFFLOAD_IN_FLIGHT_MAX: usize = 4;
/// The same limit for a device below `keep_free`, whose owner may run out of space.
const URGENT_OFFLOAD_IN_FLIGHT_MAX: usize = 32;

impl MovePlanner {
    /// Starts offloading moves until a command is needed or enough moves are in flight.
    pub(super) fn plan_offloading(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<PlanOutcome, Error> {
        let (rows, vendors) = (inputs.rows, inputs.vendors);
        let soft = &inputs.context.leadership.soft;
        let requests = soft.offload_requests();
        // The disks of these vendors may be full of other programs' files, which the FAT does not show.
        let under_pressure: BTreeSet<VendorId> = requests.iter().map(|(vendor, _)| *vendor).collect();
        let full = requests
            .iter()
            .filter(|(_, request)| request.reason == VendorPressure::Full);
        let full: BTreeSet<VendorId> = full.map(|(vendor, _)| *vendor).collect();
        for (vendor, request) in requests {
            let disks = soft.vendor(vendor).unwrap_or_default().disks;
            let urgent = disks.devices.iter().any(|disk| disk.offloading);
            // Moving a copy within a full file system frees no space there.
            let neighbours = match request.reason {
                VendorPressure::Full => soft.space.sharing_full_file_systems(&disks),
                _ => BTreeSet::new(),
            };
            for copy in request.copies {
                let slots = if urgent {
                    URGENT_OFFLOAD_IN_FLIGHT_MAX
                } else {
                    OFFLOAD_IN_FLIGHT_MAX
                };
                if inner.local_len() >= slots * inputs.roster.move_scale() {
                    break;
                }
                let Some(place) = query::copy_place(rows, vendor, copy)? else {
                    continue;
                };
                let Some(chunk) = chunks::get(rows, place)?.filter(|_| !inner.is_moving(place)) else {
                    continue;
                };
                if chunk.row.find(vendor, copy).is_some_and(CopyRow::is_off_site) {
                    // A second upload is worth it only if the friend's owner needs the space, or a device is failing.
                    if (urgent || request.reason == VendorPressure::Device)
                        && chunk.retained.is_none()
                        && let Ok(SendOutcome::NeedsCommand(command, pending)) =
                            self.send_off_site(inputs, inner, (place, &chunk), Some(vendor))?
                    {
                        return Ok(PlanOutcome::Command(command, pending));
                    }
                    continue;
                }
                let Some((sources, targets)) = moves::plan_offload(rows, vendors, &chunk, vendor)? else {
                    continue;
                };
                let fill = vendors.get(vendor).map(|view| fill_percent(view.fill()));
                let is_nearly_full = full.contains(&vendor) && fill >= Some(NEARLY_FULL_PERCENT);
                let is_better = |to: &VendorId| {
                    let accepts = !under_pressure.contains(to) || is_nearly_full && full.contains(to);
                    let has_space = accepts && (!full.contains(&vendor) || has_spare_capacity(vendors, *to));
                    !neighbours.contains(to) && (urgent || has_space)
                };
                let route = MoveRoute {
                    sources,
                    targets: targets.into_iter().filter(is_better).collect(),
                    reason: MoveReason::Offload,
                    instead_of: Some(vendor),
                };
                if let SendOutcome::NeedsCommand(command, pending) =
                    self.send(inputs, inner, (place, &chunk), route)?
                {
                    return Ok(PlanOutcome::Command(command, pending));
                }
            }
        }
        Ok(PlanOutcome::Enough)
    }
}

/// Returns a vendor's fill in percent.
fn fill_percent((used, capacity): (u64, u64)) -> u64 {
    let percent = u128::from(used) * 100 / u128::from(capacity.max(1));
    u64::try_from(percent).unwrap_or(u64::MAX)
}

/// Returns whether `to` has enough space to take copies from a full vendor. If all vendors are nearly full,
/// offloading would only move the problem.
fn has_spare_capacity(vendors: &Vendors, to: VendorId) -> bool {
    let view = vendors.get(to);
    view.is_some_and(|view| fill_percent(view.fill()) <= TARGET_FILL_PERCENT_MAX)
}
