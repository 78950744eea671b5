//! Explains why one vendor has a copy and others do not, by translating the results of [`super::placement`]
//! into the verdicts that chunk rows store. These functions are pure and only explain: the placement rules
//! themselves decide where a copy may be stored.

use crate::fat::moves::{VendorView, Vendors, counted_sites};
use crate::fat::placement::{self, ExclusionReason};
use crate::fat::rows::{ClassRow, EvaluatedVendor, Selection, StoredChunk, VendorRow, VendorState, Verdict};
use crate::fat::trust::Limits;
use crate::ids::VendorId;
use crate::units::disk_space;
use std::cmp::Reverse;

impl From<&ExclusionReason> for (Verdict, u64) {
    fn from(unfit: &ExclusionReason) -> Self {
        match unfit {
            ExclusionReason::Stale | ExclusionReason::Dead | ExclusionReason::Revoked => {
                (Verdict::Offline, 0)
            }
            ExclusionReason::Price { price, .. } => (Verdict::TooExpensive, *price),
            ExclusionReason::Region { .. } | ExclusionReason::OffSite => (Verdict::Region, 0),
            ExclusionReason::Availability { parts, .. } => (Verdict::Unreliable, u64::from(*parts)),
            ExclusionReason::DeviceClass { .. } => (Verdict::DeviceClass, 0),
            ExclusionReason::Devices { working, .. } => (Verdict::Devices, u64::from(*working)),
        }
    }
}

/// Checks whether `class` currently allows copies on `vendor`. Only the vendor's own row is considered, so
/// the vendor may still lack space.
///
/// # Errors
/// Returns the first rule that the vendor violates.
pub fn check(class: &ClassRow, vendor: &VendorRow) -> Result<(), ExclusionReason> {
    placement::check_vendor(class, vendor)?;
    let mut reason = ExclusionReason::DeviceClass {
        required: class.device_class.clone().unwrap_or_default(),
    };
    for device in &vendor.devices {
        match placement::check_devices(class, vendor, &device.class) {
            Ok(()) => return Ok(()),
            Err(unfit @ ExclusionReason::Devices { .. }) => reason = unfit,
            Err(_) => {}
        }
    }
    Err(reason)
}

/// Explains why a new copy of `chunk` is placed on `to` rather than on any other vendor that has no copy of
/// it.
#[must_use]
pub fn explain_move(vendors: &Vendors, class: &ClassRow, chunk: &StoredChunk, to: VendorId) -> Selection {
    let rule = class.rule_for(chunk.row.shape());
    let class = rule.as_ref();
    let longest = chunk.row.contents_of(chunk.row.shape().map(|_| 0));
    let needed_space = disk_space(longest.plaintext_bytes, class.pieces);
    let copies = &chunk.row.copies;
    let at = copies.iter().filter_map(|copy| vendors.get(copy.vendor));
    let zones: Vec<_> = at.filter_map(|view| placement::zone(&view.row)).collect();
    let held = counted_sites(vendors, class, chunk, None);
    let evaluate = |view: &VendorView| {
        let free = view.free_for(class);
        let zone = placement::zone(&view.row);
        let (verdict, figure) = if view.row.vendor == to {
            (Verdict::Selected, free)
        } else if let Err(unfit) = check(class, &view.row) {
            (&unfit).into()
        } else if let Err(unfit) = placement::check_availability_value(class, view.availability) {
            (&unfit).into()
        } else if !view.takes_copies(vendors.now) {
            (Verdict::Leaving, 0)
        } else if let Some(limit) = Limits::of(class).excludes(&held, view.site()) {
            (limit.verdict(), free)
        } else if free < needed_space {
            (Verdict::NoSpace, free)
        } else if placement::required_zones(class) > 0 && zone.is_none_or(|zone| zones.contains(&zone)) {
            (Verdict::Zone, free)
        } else {
            (Verdict::Spare, free)
        };
        EvaluatedVendor {
            vendor: view.row.vendor,
            verdict,
            score: 0,
            figure,
        }
    };
    let others = vendors.sample_for_chunk(chunk).filter(|view| {
        let vendor = view.row.vendor;
        vendor != to
            && view.row.state != VendorState::Revoked
            && copies.iter().all(|copy| copy.vendor != vendor)
    });
    let mut evaluated: Vec<EvaluatedVendor> = others.chain(vendors.get(to)).map(evaluate).collect();
    evaluated.sort_by_key(|it| (it.verdict, Reverse(it.figure), it.vendor));
    let mut selection = Selection::default();
    evaluated.into_iter().for_each(|it| selection.add(it));
    selection
}
