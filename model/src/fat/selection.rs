//! Why a vendor has a copy, and why others have none: what the rules of [`super::placement`] find, in the words that the rows
//! of chunks remember. Pure, and never asked whether a copy may lie somewhere: the rules themselves are.

use crate::fat::moves::{VendorView, Vendors, counted_sites};
use crate::fat::placement::{self, Unfit};
use crate::fat::rows::{ClassRow, Selection, StoredChunk, VendorRow, VendorState, Verdict, Weighed};
use crate::fat::trust::Limits;
use crate::ids::VendorId;
use crate::units::room_bound;
use std::cmp::Reverse;

impl From<&Unfit> for (Verdict, u64) {
    fn from(unfit: &Unfit) -> Self {
        match unfit {
            Unfit::State(_) => (Verdict::Away, 0),
            Unfit::Price { price, .. } => (Verdict::Dear, *price),
            Unfit::Region { .. } => (Verdict::Region, 0),
            Unfit::Availability { parts, .. } => (Verdict::Unreliable, u64::from(*parts)),
            Unfit::DeviceClass { .. } => (Verdict::DeviceClass, 0),
            Unfit::Devices { working, .. } => (Verdict::Devices, u64::from(*working)),
        }
    }
}

/// Whether the rule of `class` lets `vendor` have copies now, as far as its own row tells: there may be no room.
///
/// # Errors
/// The first rule that it does not keep.
pub fn check(class: &ClassRow, vendor: &VendorRow) -> Result<(), Unfit> {
    placement::check_vendor(class, vendor)?;
    let mut why = Unfit::DeviceClass {
        wanted: class.device_class.clone().unwrap_or_default(),
    };
    for device in &vendor.devices {
        match placement::check_devices(class, vendor, &device.class) {
            Ok(()) => return Ok(()),
            Err(unfit @ Unfit::Devices { .. }) => why = unfit,
            Err(_) => {}
        }
    }
    Err(why)
}

/// Why a further copy of `chunk` goes to `to`, and to none of the other vendors that have no copy of it.
#[must_use]
pub fn of_move(vendors: &Vendors, class: &ClassRow, chunk: &StoredChunk, to: VendorId) -> Selection {
    let room = room_bound(chunk.row.plaintext_bytes, class.pieces);
    let copies = &chunk.row.copies;
    let at = copies.iter().filter_map(|copy| vendors.get(copy.vendor));
    let zones: Vec<_> = at.filter_map(|view| placement::zone(&view.row)).collect();
    let held = counted_sites(vendors, class, chunk, None);
    let weigh = |view: &VendorView| {
        let free = view.free_for(class);
        let zone = placement::zone(&view.row);
        let (verdict, figure) = if view.row.vendor == to {
            (Verdict::Selected, free)
        } else if let Err(unfit) = check(class, &view.row) {
            (&unfit).into()
        } else if let Err(unfit) = placement::check_record(class, view.availability) {
            (&unfit).into()
        } else if !view.takes_copies(vendors.now) {
            (Verdict::Leaving, 0)
        } else if let Some(limit) = Limits::of(class).excludes(&held, view.site()) {
            (limit.verdict(), free)
        } else if free < room {
            (Verdict::NoRoom, free)
        } else if placement::least_zones(class) > 0 && zone.is_none_or(|zone| zones.contains(&zone)) {
            (Verdict::Zone, free)
        } else {
            (Verdict::Spare, free)
        };
        Weighed {
            vendor: view.row.vendor,
            verdict,
            score: 0,
            figure,
        }
    };
    let others = vendors.all.iter().filter(|view| {
        let vendor = view.row.vendor;
        vendor == to
            || (view.row.state != VendorState::Revoked && copies.iter().all(|copy| copy.vendor != vendor))
    });
    let mut weighed: Vec<Weighed> = others.map(weigh).collect();
    weighed.sort_by_key(|it| (it.verdict, Reverse(it.figure), it.vendor));
    let mut selection = Selection::default();
    weighed.into_iter().for_each(|it| selection.add(it));
    selection
}
