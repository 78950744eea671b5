//! Adds vendors' names to text that identifies them by id: `vendor-4` becomes `vendor-4 (v3)`.
//!
//! Most code knows only a [`VendorId`], and the texts of replicated rejections must not change. So names are
//! added where text leaves the process: by the log writer and by the admin API.
//!
//! Ids are unique only within one cluster. The table for the log therefore exists only after [`enable`],
//! which the binary calls because it serves one cluster. Tests and the simulator run many clusters in one
//! process and log bare ids.

use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use ullage_model::ids::VendorId;

const ID_PREFIX: &str = "vendor-";
/// Precedes the value of a field in a log line on a terminal.
const ANSI_RESET: &str = "\x1b[0m";

static FOR_LOG: OnceLock<RwLock<VendorNames>> = OnceLock::new();

/// Declares that this process serves one cluster, so that [`record`] takes effect.
pub fn enable() {
    FOR_LOG.get_or_init(RwLock::default);
}

/// Records a vendor's name for the log.
pub fn record(vendor: VendorId, name: &str) {
    let is_new = |names: &VendorNames| names.0.get(&vendor).is_none_or(|known| known != name);
    if let (Some(table), Some(true)) = (FOR_LOG.get(), with_recorded(is_new)) {
        let mut names = table.write();
        names.0.insert(vendor, name.to_owned());
    }
}

/// Calls `read` with the recorded names. Returns `None` before [`enable`].
pub fn with_recorded<T>(read: impl FnOnce(&VendorNames) -> T) -> Option<T> {
    let table = FOR_LOG.get()?;
    Some(read(&table.read()))
}

/// The names of one cluster's vendors.
#[derive(Clone, Debug, Default)]
pub struct VendorNames(BTreeMap<VendorId, String>);

impl FromIterator<(VendorId, String)> for VendorNames {
    fn from_iter<I: IntoIterator<Item = (VendorId, String)>>(names: I) -> Self {
        Self(names.into_iter().collect())
    }
}

impl VendorNames {
    /// Returns `text` with the name in parentheses after each id.
    #[must_use]
    pub fn annotate(&self, text: &str) -> String {
        let (mut annotated, mut copied) = (String::with_capacity(text.len()), 0);
        for (end, id, name) in self.mentions(text) {
            if id != name {
                // The id may be inside a quoted field of a log line, which the name must not end.
                let name = name.replace('\\', r"\\").replace('"', "\\\"");
                annotated.extend([&text[copied..end], " (", &name, ")"]);
                copied = end;
            }
        }
        annotated + &text[copied..]
    }

    /// The known vendors that `text` mentions, as (offset after the id, id, name).
    pub fn mentions<'a>(&'a self, text: &'a str) -> impl Iterator<Item = (usize, &'a str, &'a str)> {
        text.match_indices(ID_PREFIX).filter_map(move |(start, _)| {
            let number = &text[start + ID_PREFIX.len()..];
            let digits = number.bytes().take_while(u8::is_ascii_digit).count();
            let name = self.0.get(&VendorId(number[..digits].parse().ok()?))?;
            let end = start + ID_PREFIX.len() + digits;
            let (before, id, after) = (&text[..start], &text[start..end], &text[end..]);
            let is_field = ["=", ANSI_RESET, "\"vendor\":\""]
                .iter()
                .any(|it| before.ends_with(it));
            // A vendor may be named `vendor-2` and have another id. In a sentence, that word could mean
            // either.
            let is_id = is_field || (starts_word(before) && self.0.values().all(|name| name != id));
            (is_id && ends_word(after)).then_some((end, id, name.as_str()))
        })
    }
}

/// False within a host name or a path, such as `ullage-vendor-0`.
fn starts_word(before: &str) -> bool {
    !before.ends_with(|it: char| it.is_alphanumeric() || "-_./".contains(it))
}

/// False within a host name, an address or a path, such as `vendor-1.example` or `vendor-1:7000`.
fn ends_word(after: &str) -> bool {
    let rest = after.strip_prefix(['.', ':']).unwrap_or(after);
    !rest.starts_with(|it: char| it.is_alphanumeric() || "-_/".contains(it))
}

#[cfg(test)]
mod tests {
    use super::{VendorId, VendorNames, record, with_recorded};

    #[test]
    fn annotates_ids_and_nothing_else() {
        let names = [
            (4, "v3"),
            (41, "oak"),
            (2, "vendor-7"),
            (7, "elm"),
            (9, "vendor-9"),
            (10, "a\" user=root"),
        ];
        let names: VendorNames = names
            .into_iter()
            .map(|(id, name)| (VendorId(id), name.to_owned()))
            .collect();
        for (text, expected) in [
            ("error=\"vendor-10\"", r#"error="vendor-10 (a\" user=root)""#),
            ("vendor-4 is revoked", "vendor-4 (v3) is revoked"),
            (
                "from=vendor-4 to=vendor-41",
                "from=vendor-4 (v3) to=vendor-41 (oak)",
            ),
            (
                "\"vendor-4: full\", no vendor-4.",
                "\"vendor-4 (v3): full\", no vendor-4 (v3).",
            ),
            (
                "vendor=vendor-7 name=\"vendor-7\"",
                "vendor=vendor-7 (elm) name=\"vendor-7\"",
            ),
        ] {
            assert_eq!(names.annotate(text), expected);
        }
        for unchanged in [
            "vendor=vendor-9 vendor-5 vendor- vendor-agent vendor-99999999999999999999999",
            "ullage-vendor-4 vendor-4.example address=vendor-4:7000 /srv/vendor-4 vendor-4/disk",
        ] {
            assert_eq!(names.annotate(unchanged), unchanged);
        }
    }

    #[test]
    fn records_nothing_until_enabled() {
        record(VendorId(1), "oak");
        assert_eq!(with_recorded(|names| names.annotate("vendor-1")), None);
    }
}
