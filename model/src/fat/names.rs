//! Resolves the vendor name or number that an operator typed. The name of a removed vendor can be reused.

use crate::ids::VendorId;

/// The identifiers by which a vendor can be looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VendorIdentifiers<'a> {
    pub vendor: VendorId,
    pub name: &'a str,
    /// The vendor was removed, so another vendor may now have its name.
    pub is_removed: bool,
}

/// Returns the vendor that currently has the name, or else the vendor with that number, or else the last
/// vendor that had the name.
pub fn find<'a>(
    vendors: impl Iterator<Item = VendorIdentifiers<'a>> + Clone,
    name_or_number: &str,
) -> Option<VendorId> {
    let named = || vendors.clone().filter(|it| it.name == name_or_number);
    let in_use = named().find(|it| !it.is_removed).map(|it| it.vendor);
    in_use
        .or_else(|| by_number(vendors.clone(), name_or_number))
        .or_else(|| named().map(|it| it.vendor).max())
}

/// Returns the vendor with the given number.
pub fn by_number<'a>(
    mut vendors: impl Iterator<Item = VendorIdentifiers<'a>>,
    number: &str,
) -> Option<VendorId> {
    let number = VendorId(number.parse().ok()?);
    vendors.find(|it| it.vendor == number).map(|it| it.vendor)
}

#[cfg(test)]
mod tests {
    use super::{VendorIdentifiers, find};
    use crate::ids::VendorId;

    #[test]
    fn name_resolves_to_its_current_holder() {
        let vendors = [
            (1, "oak", true),
            (2, "oak", false),
            (3, "ash", true),
            (4, "ash", true),
            (5, "3", false),
        ];
        let vendors = vendors.map(|(number, name, is_removed)| VendorIdentifiers {
            vendor: VendorId(number),
            name,
            is_removed,
        });
        for (input, expected) in [
            ("oak", Some(2)),
            ("1", Some(1)),
            ("ash", Some(4)),
            ("3", Some(5)),
            ("elm", None),
            ("9", None),
        ] {
            let found = find(vendors.iter().copied(), input);
            assert_eq!(found, expected.map(VendorId), "{input}");
        }
    }
}
