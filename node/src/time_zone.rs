//! Rejects a time that an operator probably means in local time.
//!
//! The parser reads a time without a zone as UTC, and so does a gateway, which may be in another zone than the operator. A recovery or
//! restore would then return the state of hours earlier or later.

use chrono::{DateTime, Local};
use ullage_s3_client::signing::system_time;
use ullage_s3_protocol::time::human::parse_time_span;

/// Returns `text` if it is relative or has a zone, or if this machine is in UTC at that time.
///
/// # Errors
/// A message for the user, also if `text` is not a time.
pub fn unambiguous(text: &str) -> Result<String, String> {
    let now = system_time();
    let span = parse_time_span(text, now)?;
    // Only a time of day without a zone still parses with one appended.
    let lacks_zone = span.first != span.end || parse_time_span(&format!("{}Z", text.trim()), now).is_ok();
    let utc = i64::try_from(span.first.0)
        .ok()
        .and_then(DateTime::from_timestamp_millis);
    let utc = utc.ok_or_else(|| format!("{text:?} is out of range"))?;
    let offset = *utc.with_timezone(&Local).offset();
    if lacks_zone && offset.local_minus_utc() != 0 {
        let time = utc.format("%FT%T");
        return Err(format!(
            "{text:?} has no time zone, and this machine is not in UTC. Write {time}{offset} for local time, or {time}Z for UTC"
        ));
    }
    Ok(text.to_owned())
}
