//! Interprets the locks of a source's version that this store does not have.
//!
//! An event hold protects a version until it is released, and for a fixed duration after that. Meanwhile the source reports
//! a retention that ends that duration from now. The copy gets that retention and a legal hold, which has no end either. A version
//! with any other lock is not imported, because its copy could be deleted.

use super::failure::{Failure, Result};
use super::metadata::header;
use http::HeaderMap;
use ullage_model::namespace::rows::Metadata;
use ullage_s3_protocol::object_lock::{LEGAL_HOLD, MODE, UNTIL};

const EVENT_HOLD: &str = "x-amz-object-lock-event-hold";
const EVENT_HOLD_DAYS: &str = "x-amz-object-lock-event-hold-duration-days";
const EVENT_HOLD_YEARS: &str = "x-amz-object-lock-event-hold-duration-years";
/// Parts of the header names with which Amazon and other stores report locks.
const LOCK_WORDS: [&str; 6] = [
    "object-lock",
    "legal-hold",
    "legalhold",
    "retention",
    "immutab",
    "-worm",
];
const UNLOCKED_VALUES: [&str; 4] = ["", "0", "false", "off"];

/// # Errors
/// A problem if a header reports a lock that is not understood.
pub(super) fn check_understood(headers: &HeaderMap) -> Result<()> {
    for (name, value) in headers {
        let value = String::from_utf8_lossy(value.as_bytes());
        let is_understood = match name.as_str() {
            EVENT_HOLD => value.eq_ignore_ascii_case("ON"),
            name => [EVENT_HOLD_DAYS, EVENT_HOLD_YEARS].contains(&name),
        };
        if !is_understood && is_foreign(name.as_str(), &value) {
            return Err(Failure::Problem(format!(
                "it has a lock that this store cannot enforce ({name}: {value:.64}); keep it at the source, or copy it with a client and lock it yourself"
            )));
        }
    }
    Ok(())
}

/// Returns whether a header, in lower case, reports another lock than a retention or a legal hold.
pub(super) fn is_foreign(name: &str, value: &str) -> bool {
    // MinIO and SeaweedFS also reveal how they store the ordinary locks.
    let is_internal = name.starts_with("x-minio-") || name.contains("seaweed");
    LOCK_WORDS.iter().any(|word| name.contains(word))
        && ![MODE, UNTIL, LEGAL_HOLD].contains(&name)
        && !is_internal
        && !name.contains("-meta-")
        && !UNLOCKED_VALUES.iter().any(|it| value.eq_ignore_ascii_case(it))
}

pub(super) fn has_event_hold(headers: &HeaderMap) -> bool {
    header(headers, EVENT_HOLD).is_some_and(|status| status.eq_ignore_ascii_case("ON"))
}

/// Returns the warning for a version with an event hold.
pub(super) fn event_hold_warning(headers: &HeaderMap) -> String {
    let duration = [(EVENT_HOLD_DAYS, "days"), (EVENT_HOLD_YEARS, "years")]
        .into_iter()
        .find_map(|(name, unit)| Some(format!("{:.8} {unit}", header(headers, name)?)));
    format!(
        "its event hold is now a legal hold; before you remove that, extend the retention by the hold's duration ({})",
        duration.as_deref().unwrap_or("unknown")
    )
}

/// Gives `source` the date of the retention of `local`. Under an event hold that date advances with the clock, so it always differs.
pub(super) fn ignore_retention_date(source: &mut Metadata, local: &Metadata) {
    source.change_extras(|extras| {
        if let (Some(theirs), Some(ours)) = (&mut extras.retention, local.extras().retention) {
            theirs.until = ours.until;
        }
    });
}
