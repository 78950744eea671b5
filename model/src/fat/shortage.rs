//! The reasons why a provisional FAT cannot be allocated, and the message that explains them to the operator.

use crate::fat::placement::ExclusionReason;
use crate::fat::rows::ClassRow;
use crate::fat::trust::Limit;
use crate::units::{count, format_bytes, percent};
use std::fmt;

/// Why a provisional FAT cannot be allocated at the moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// No class has this name.
    NoSuchClass(String),
    /// Too few of the vendors that the class allows have enough space.
    InsufficientSpace {
        class: Box<ClassRow>,
        /// The number of vendors required.
        required_vendors: usize,
        /// The space required on each vendor, in bytes.
        min_bytes: u64,
        /// The number of vendors that have that much space.
        vendors: usize,
        /// The number of distinct zones that those vendors are in.
        zones: usize,
        /// The vendors that do not qualify.
        excluded: ExcludedVendors,
        /// There would be enough vendors if none were stale or dead, so the cause is not a lack of space.
        vendors_offline: bool,
        /// The limit without which the vendors found would be enough.
        limit: Option<Limit>,
    },
}

impl Shortage {
    /// Whether there would be enough vendors if none were stale or dead, in which case the cause is not a
    /// lack of space.
    #[must_use]
    pub fn is_caused_by_offline_vendors(&self) -> bool {
        match self {
            Self::NoSuchClass(_) => false,
            Self::InsufficientSpace { vendors_offline, .. } => *vendors_offline,
        }
    }

    /// Returns the message for an operator who knows a vendor as a `noun`.
    #[must_use]
    pub fn describe(&self, noun: &str) -> String {
        match self {
            Self::NoSuchClass(class) => format!("no storage class named {class}"),
            Self::InsufficientSpace {
                class,
                required_vendors,
                min_bytes,
                vendors,
                zones,
                excluded,
                limit,
                ..
            } => {
                let problem = if self.is_caused_by_offline_vendors() {
                    format!("{} offline, too few left", count(excluded.offline, noun))
                } else if *vendors < *required_vendors || limit.is_some() {
                    format!(
                        "cannot find {}",
                        count(*required_vendors, &format!("eligible {noun}"))
                    )
                } else {
                    format!("not enough free space in {}", count(class.zones as usize, "zone"))
                };
                let needs = describe_requirements(class, *min_bytes);
                let problem = format!("{problem} for class {} (each needs {needs})", class.name);
                let others = match *excluded == ExcludedVendors::default() {
                    true if *vendors == 0 => return format!("{problem}: no {noun}s are registered"),
                    true => format!("no other {noun}s registered"),
                    false => excluded.to_string(),
                };
                let found = format!("{} in {}", count(*vendors, noun), count(*zones, "zone"));
                let limit = limit.map_or_else(String::new, |limit| format!("; {limit}"));
                format!("{problem}: {found} found, {others}{limit}")
            }
        }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe("vendor"))
    }
}

/// Describes what the class requires of each vendor.
fn describe_requirements(class: &ClassRow, min_bytes: u64) -> String {
    let mut text = format!("{} free", format_bytes(min_bytes));
    if let Some(device_class) = &class.device_class {
        text.push_str(&format!(" on {device_class:?} devices"));
    }
    if class.pieces > 1 {
        text.push_str(&format!(" on {} devices of one class", class.pieces));
    }
    if let Some(price) = class.max_price {
        text.push_str(&format!(" at a price of at most {price}"));
    }
    if !class.bounds.regions.is_empty() {
        text.push_str(&format!(" in {}", class.bounds.regions.join(" or ")));
    }
    if let Some(min_availability) = class.bounds.min_availability {
        text.push_str(&format!(
            " with a recent availability of at least {}",
            percent(min_availability)
        ));
    }
    text
}

/// The numbers of excluded vendors. Each vendor is counted under the first rule that it fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExcludedVendors {
    /// The gateway requested that they be avoided.
    pub avoided: usize,
    /// Stale or dead.
    pub offline: usize,
    /// Being drained, or in maintenance.
    pub leaving: usize,
    /// More expensive than the class allows.
    pub too_expensive: usize,
    /// Outside the regions that the class allows.
    pub wrong_region: usize,
    /// Below the class's minimum availability.
    pub unreliable: usize,
    /// Without devices of the required device class.
    pub device_class: usize,
    /// With too few working devices for the pieces of a chunk.
    pub devices: usize,
    /// With too little free space.
    pub full: usize,
    /// Near their monthly traffic limits.
    pub traffic: usize,
}

impl fmt::Display for ExcludedVendors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reasons = [
            (self.full, "too full"),
            (self.traffic, "near the monthly traffic limit"),
            (self.too_expensive, "too expensive"),
            (self.wrong_region, "in other regions"),
            (self.unreliable, "below the minimum availability"),
            (self.device_class, "without the required device class"),
            (self.devices, "with too few working devices"),
            (self.offline, "stale or dead"),
            (self.leaving, "draining or in maintenance"),
            (self.avoided, "avoided by the gateway"),
        ];
        let parts: Vec<String> = reasons
            .iter()
            .filter(|(number, _)| *number > 0)
            .map(|(number, why)| format!("{number} {why}"))
            .collect();
        f.write_str(&parts.join(", "))
    }
}

impl ExcludedVendors {
    pub(super) fn count(&mut self, unfit: &ExclusionReason) {
        *match unfit {
            ExclusionReason::Stale | ExclusionReason::Dead => &mut self.offline,
            // Neither a friend's space nor that of a removed vendor is part of the store's capacity.
            ExclusionReason::OffSite | ExclusionReason::Revoked => return,
            ExclusionReason::Price { .. } => &mut self.too_expensive,
            ExclusionReason::Region { .. } => &mut self.wrong_region,
            ExclusionReason::Availability { .. } => &mut self.unreliable,
            ExclusionReason::DeviceClass { .. } => &mut self.device_class,
            ExclusionReason::Devices { .. } => &mut self.devices,
        } += 1;
    }
}
