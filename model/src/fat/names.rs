//! Resolves the vendor name or number that an operator typed. The name of a removed vendor can be reused.
//!
//! A vendor chooses its own name, which may look like a flag, a shell command or another vendor's number. The
//! form `id:NUMBER` therefore never matches a name.

use crate::ids::VendorId;

const ID_PREFIX: &str = "id:";

/// The identifiers by which a vendor can be looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VendorIdentifiers<'a> {
    pub vendor: VendorId,
    pub name: &'a str,
    /// The vendor was removed, so another vendor may now have its name.
    pub is_removed: bool,
}

/// Returns the word that selects this vendor in a suggested command: its name if that is safe to paste and
/// cannot select another vendor, and otherwise `id:NUMBER`.
#[must_use]
pub fn argument(vendor: VendorId, name: &str) -> String {
    match is_plain(name) {
        true => name.to_owned(),
        false => format!("{ID_PREFIX}{}", vendor.0),
    }
}

/// Whether a shell and the CLI both read `name` as nothing but a name.
#[must_use]
pub fn is_plain(name: &str) -> bool {
    // The slash in the name of a disk rules out `id:NUMBER`.
    let punctuation = if name.contains(":/") { "._-:/@" } else { "._-" };
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || punctuation.contains(it))
        && name.parse::<u64>().is_err()
}

/// Returns the vendor that currently has the name, or else the vendor with that number, or else the last
/// vendor that had the name, or else the only disk at that `MACHINE:PATH`.
pub fn find<'a>(
    vendors: impl Iterator<Item = VendorIdentifiers<'a>> + Clone,
    name_or_number: &str,
) -> Option<VendorId> {
    let explicit = name_or_number.strip_prefix(ID_PREFIX);
    if let Some(number) = explicit.filter(|it| it.parse::<u64>().is_ok()) {
        return by_number(vendors, number);
    }
    let named = || vendors.clone().filter(|it| it.name == name_or_number);
    let in_use = named().find(|it| !it.is_removed).map(|it| it.vendor);
    in_use
        .or_else(|| by_number(vendors.clone(), name_or_number))
        .or_else(|| named().map(|it| it.vendor).max())
        .or_else(|| {
            let mut disks = vendors.clone().filter(|it| {
                let location = it.name.rsplit_once('@').map(|(location, _)| location);
                !it.is_removed && name_or_number.contains(":/") && location == Some(name_or_number)
            });
            disks
                .next()
                .filter(|_| disks.next().is_none())
                .map(|it| it.vendor)
        })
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
    use super::{VendorIdentifiers, argument, by_number, find};
    use crate::ids::VendorId;

    #[test]
    fn suggested_argument_selects_its_vendor_whatever_the_names_are() {
        let names = [
            "v0",
            "v0 --force",
            "x;echo $(id)",
            "--force",
            "1",
            "+1",
            "id:1",
            "`a`",
            "m:/a b@12ab",
            "v\u{43e}",
        ];
        let vendors = (1..).zip(names).map(|(number, name)| VendorIdentifiers {
            vendor: VendorId(number),
            name,
            is_removed: false,
        });
        assert_eq!(argument(VendorId(1), "v0"), "v0");
        for it in vendors.clone().skip(1) {
            let word = argument(it.vendor, it.name);
            assert_eq!(word, format!("id:{}", it.vendor.0));
            assert_eq!(by_number(vendors.clone(), &word), None);
            assert_eq!(find(vendors.clone(), &word), Some(it.vendor));
        }
        assert_eq!(find(vendors, "id:1"), Some(VendorId(1)));
    }

    #[test]
    fn name_resolves_to_its_current_holder() {
        let vendors = [
            (1, "oak", true),
            (2, "oak", false),
            (3, "ash", true),
            (4, "ash", true),
            (5, "3", false),
            (6, "m:/a@0001", true),
            (7, "m:/a@0002", false),
            (8, "m:/b@0003", false),
            (10, "m:/b@0004", false),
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
            ("m:/a", Some(7)),
            ("m:/b", None),
            ("m:/b@0003", Some(8)),
            ("9", None),
        ] {
            let found = find(vendors.iter().copied(), input);
            assert_eq!(found, expected.map(VendorId), "{input}");
        }
    }
}
