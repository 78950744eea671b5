//! Formats the admin API's numbers with human-readable units. Where a table lists every field of a response,
//! the field's name determines its unit. Also parses limits and durations.

use serde_json::Value;
use ullage_model::units::{
    format_bytes, parse_bytes, parse_duration, parse_milliseconds, parse_rate, parse_seconds,
};
use ullage_s3_protocol::time::UnixMs;

/// Fields that count bytes although their names do not end in `_bytes`.
const BYTE_FIELDS: &[&str] = &[
    "bytes",
    "capacity",
    "erasing",
    "file_system_free",
    "free",
    "keep_free",
    "leased",
    "left",
    "length",
    "locked",
    "offset",
    "reserved",
    "settled",
    "short",
    "used",
];

/// The unit of a number in a response.
#[derive(Clone, Copy, Debug)]
pub enum Unit {
    Bytes,
    BytesPerSecond,
    Microseconds,
    Milliseconds,
    Seconds,
}

impl Unit {
    /// Returns `number` rounded to a suitable multiple of this unit.
    pub(super) fn format(self, number: u64) -> String {
        match self {
            Self::Bytes => format_bytes(number),
            Self::BytesPerSecond => format!("{}/s", format_bytes(number)),
            Self::Microseconds => duration(number),
            Self::Milliseconds => duration(number.saturating_mul(1000)),
            Self::Seconds => duration(number.saturating_mul(1_000_000)),
        }
    }
}

/// The new value of a limit on the command line. It is `None` if the operator has typed `none`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit(Option<u64>);

impl Limit {
    pub(super) fn count(text: &str) -> Result<Self, String> {
        Self::parse(text, |text| {
            text.parse()
                .map_err(|_| "expected a number, or `none`".to_owned())
        })
    }

    pub(super) fn size(text: &str) -> Result<Self, String> {
        Self::parse(text, parse_bytes)
    }

    pub(super) fn rate(text: &str) -> Result<Self, String> {
        Self::parse(text, parse_rate)
    }

    /// Returns the limit to send to a route that replaces all limits, so that an omitted flag keeps the `stored` one.
    pub(super) fn or_stored(given: Option<Self>, stored: Option<u64>) -> Option<u64> {
        given.map_or(stored, |Self(limit)| limit)
    }

    fn parse(text: &str, number: fn(&str) -> Result<u64, String>) -> Result<Self, String> {
        match text.trim() {
            "none" => Ok(Self(None)),
            text => Ok(Self(Some(number(text)?))),
        }
    }
}

/// Parses the duration of a flag whose name has no unit.
pub(crate) fn duration_ms(text: &str) -> Result<u64, String> {
    require_unit(text).and_then(parse_milliseconds)
}

/// Like [`duration_ms`], for whole seconds.
pub(crate) fn duration_s(text: &str) -> Result<u64, String> {
    require_unit(text).and_then(parse_seconds)
}

fn require_unit(text: &str) -> Result<&str, String> {
    if text.trim() != "0" {
        parse_duration(text)?;
    }
    Ok(text)
}

/// Formats the number in the field at `path` (`/room/free`, `room.free`) with its unit. Returns `None` if it
/// has no unit.
pub(super) fn in_units(path: &str, value: &Value) -> Option<String> {
    let number = value.as_u64().or_else(|| value.as_f64().map(whole))?;
    let field = path.rsplit(['/', '.']).next()?;
    let unit = match (field, field.rsplit('_').next()?) {
        ("created_ms", _) => return Some(UnixMs(number).iso8601()),
        ("failure_rate", _) => return value.as_f64().map(percent),
        ("bytes_per_second" | "limit_bytes_per_second", _) => Unit::BytesPerSecond,
        (_, "us") => Unit::Microseconds,
        (_, "ms") => Unit::Milliseconds,
        (_, "s") => Unit::Seconds,
        (_, last) if last == "bytes" || BYTE_FIELDS.contains(&field) => Unit::Bytes,
        _ => return None,
    };
    Some(unit.format(number))
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the gateway rounds its measurements"
)]
pub(super) fn whole(measured: f64) -> u64 {
    measured as u64
}

pub(super) fn percent(ratio: f64) -> String {
    format!("{:.0} %", ratio * 100.0)
}

/// Returns a column heading without its unit suffix, for tables whose cells show the unit.
pub(super) fn heading_without_unit(exact: &str) -> &str {
    match exact.rsplit_once(' ') {
        Some((name, "s" | "ms" | "us")) => name,
        _ => exact,
    }
}

/// Formats a duration in the largest unit that fits, rounded down. Values below 10 get one decimal unless it
/// is zero.
fn duration(us: u64) -> String {
    const UNITS: [(u64, &str); 6] = [
        (86_400_000_000, "d"),
        (3_600_000_000, "h"),
        (60_000_000, "min"),
        (1_000_000, "s"),
        (1000, "ms"),
        (1, "us"),
    ];
    let Some((length, unit)) = UNITS.into_iter().find(|(length, _)| us >= *length) else {
        return "0 s".to_owned();
    };
    match (us / length, us % length * 10 / length) {
        (whole @ ..10, tenths @ 1..) => format!("{whole}.{tenths} {unit}"),
        (whole, _) => format!("{whole} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::in_units;
    use serde_json::json;

    #[test]
    fn field_name_determines_unit() {
        for (path, value, expected) in [
            ("/room/free", json!(3_u64 << 30), Some("3.0 GiB")),
            ("/bytes_per_second", json!(2048.0), Some("2.0 KiB/s")),
            ("/rtt_us", json!(999.0), Some("999 us")),
            ("/left_ms", json!(59_999), Some("59 s")),
            ("lifecycle.day_ms", json!(86_400_000), Some("1 d")),
            ("/ago_s", json!(5400), Some("1.5 h")),
            ("/ago_s", json!(0), Some("0 s")),
            ("/quota_bytes", json!(null), None),
            ("/sessions", json!(5000), None),
        ] {
            assert_eq!(in_units(path, &value).as_deref(), expected, "{path}");
        }
    }
}
