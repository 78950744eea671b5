//! Reports objects in Amazon's archive storage classes as restored.
//!
//! Every object in Ullage can be read immediately, but clients refuse to download a `GLACIER` or
//! `DEEP_ARCHIVE` object unless it has been restored.

use crate::time::UnixMs;
use crate::xml::XmlWriter;

/// 2100-01-01. The restored copy never expires, but clients expect a date, and some cannot represent much later ones.
const RESTORED_UNTIL: UnixMs = UnixMs(4_102_444_800_000);

/// Returns whether objects of this class require RestoreObject at Amazon.
pub fn is_archive(class: &str) -> bool {
    matches!(class, "GLACIER" | "DEEP_ARCHIVE")
}

/// Returns the value of `x-amz-restore` for an object of this class.
pub(crate) fn restore_header(class: &str) -> Option<String> {
    is_archive(class).then(|| {
        let until = RESTORED_UNTIL.http_date();
        format!("ongoing-request=\"false\", expiry-date=\"{until}\"")
    })
}

/// Writes the `RestoreStatus` of a listed object of this class, if it has one.
pub(crate) fn write_restore_status(xml: &mut XmlWriter, class: &str) {
    if is_archive(class) {
        xml.open("RestoreStatus");
        xml.boolean("IsRestoreInProgress", false);
        xml.text("RestoreExpiryDate", &RESTORED_UNTIL.iso8601());
        xml.close("RestoreStatus");
    }
}
