//! Parses dates and times entered by people: `2026-12-20`, `2026-12-20 14:00`, RFC 3339, `3h ago` or `3h`,
//! and `yesterday`. The default time zone is UTC.

use super::{UnixMs, digits, from_civil};
use ullage_model::units::parse_duration;

const DAY_MS: u64 = 86_400_000;

/// An instant, or a whole day, month or year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeSpan {
    /// The inclusive start.
    pub first: UnixMs,
    /// The exclusive end. For an instant, this equals the start.
    pub end: UnixMs,
}

impl TimeSpan {
    fn moment(at: UnixMs) -> Self {
        Self { first: at, end: at }
    }

    fn day(day: u64) -> Self {
        Self {
            first: UnixMs(day * DAY_MS),
            end: UnixMs((day + 1) * DAY_MS),
        }
    }
}

/// Parses a date or time. Relative times are resolved against `now`.
///
/// # Errors
/// A message for the user that explains what is wrong with the input.
pub fn parse_time_span(text: &str, now: UnixMs) -> Result<TimeSpan, String> {
    let invalid = || {
        format!(
            "{text:?} is not a valid date or time: use a format such as 2026-12-20, \"2026-12-20 14:00\", 2026-12-20T14:00:00+01:00, \"3h ago\" or yesterday"
        )
    };
    let lowercase = text.trim().to_ascii_lowercase();
    if lowercase == "now" {
        return Ok(TimeSpan::moment(now));
    }
    let ago = match lowercase.strip_suffix("ago") {
        // Use the original text, because duration units are case-sensitive.
        Some(before) => Some(parse_duration(&text.trim()[..before.len()])?),
        None => parse_duration(text).ok(),
    };
    if let Some(ago) = ago {
        let ago = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
        return Ok(TimeSpan::moment(UnixMs(now.0.saturating_sub(ago))));
    }
    let mut parts = lowercase.splitn(2, [' ', 't']);
    let (first, rest) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let named = ["today", "yesterday"].into_iter();
    let mut named = named.filter_map(|name| Some((name, lowercase.strip_prefix(name)?)));
    let (day, time) = match named.next() {
        Some(named) => named,
        // A time without a date refers to today.
        None if first.contains(':') => ("today", lowercase.as_str()),
        None => (first, rest),
    };
    let time = time.trim();
    let day = parse_date(day, now).ok_or_else(invalid)?;
    if time.is_empty() {
        return Ok(day);
    }
    if day.end.0 != day.first.0 + DAY_MS {
        return Err(invalid());
    }
    let (time, offset_ms) = split_zone(time).ok_or_else(invalid)?;
    let at = day.first.0 + time_of_day(time).ok_or_else(invalid)?;
    let at = i64::try_from(at).ok().and_then(|at| at.checked_sub(offset_ms));
    let at = at.and_then(|at| u64::try_from(at).ok()).ok_or_else(invalid)?;
    Ok(TimeSpan::moment(UnixMs(at)))
}

impl UnixMs {
    /// Parses an ISO 8601 timestamp as used in S3 documents and headers, such as `2026-12-20T14:00:00Z`.
    /// Fractional seconds and any time zone are accepted.
    #[must_use]
    pub fn parse_iso8601(text: &str) -> Option<Self> {
        let (day, time) = text.trim().split_once('T')?;
        let is_date = day.starts_with(|first: char| first.is_ascii_digit()) && !time.is_empty();
        parse_time_span(text, Self(0))
            .ok()
            .filter(|_| is_date)
            .map(|when| when.first)
    }
}

/// Parses a day, a month (`2026-12`) or a year.
fn parse_date(text: &str, now: UnixMs) -> Option<TimeSpan> {
    let today = now.0 / DAY_MS;
    match text {
        "today" => return Some(TimeSpan::day(today)),
        "yesterday" => return Some(TimeSpan::day(today.saturating_sub(1))),
        _ => {}
    }
    let mut parts = text.split('-');
    let year = parts.next().filter(|year| year.len() == 4)?;
    let year = digits(year.as_bytes())?;
    let mut number = || parts.next().map(|part| digits(part.as_bytes()));
    let (month, day) = (number(), number());
    if parts.next().is_some() {
        return None;
    }
    let first_of = |year, month| from_civil(year, month, 1, 0, 0, 0);
    Some(match (month, day) {
        (None, _) => TimeSpan {
            first: first_of(year, 1)?,
            end: first_of(year + 1, 1)?,
        },
        (Some(month), None) => {
            let month = month?;
            let next = if month == 12 {
                (year + 1, 1)
            } else {
                (year, month + 1)
            };
            TimeSpan {
                first: first_of(year, month)?,
                end: first_of(next.0, next.1)?,
            }
        }
        (Some(month), Some(day)) => TimeSpan::day(from_civil(year, month?, day?, 0, 0, 0)?.0 / DAY_MS),
    })
}

/// Parses `14:00`, `14:00:05` or `14:00:05.250` into milliseconds since midnight.
fn time_of_day(text: &str) -> Option<u64> {
    let (text, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let mut parts = text.split(':');
    let mut number = || {
        let part = parts.next()?;
        digits(part.as_bytes()).filter(|_| part.len() <= 2)
    };
    let (hour, minute) = (number()?, number()?);
    let second = if text.matches(':').count() > 1 {
        number()?
    } else {
        0
    };
    if parts.next().is_some() || hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let thousandths = fraction.bytes().chain(*b"000").take(3);
    let ms = thousandths.fold(0, |ms, digit| ms * 10 + u64::from(digit - b'0'));
    Some((hour * 3600 + minute * 60 + second) * 1000 + ms)
}

/// Splits off the time zone. Returns the remaining text and the offset east of UTC, in milliseconds.
fn split_zone(text: &str) -> Option<(&str, i64)> {
    for utc in ["z", "utc", "gmt"] {
        if let Some(time) = text.strip_suffix(utc) {
            return Some((time.trim_end(), 0));
        }
    }
    let Some(at) = text.find(['+', '-']) else {
        return Some((text, 0));
    };
    let (time, zone) = text.split_at(at);
    let digits_only = zone[1..].replace(':', "");
    let (hours, minutes) = match digits_only.len() {
        1 | 2 => (digits_only.as_str(), "0"),
        4 => digits_only.split_at(2),
        _ => return None,
    };
    let (hours, minutes) = (digits(hours.as_bytes())?, digits(minutes.as_bytes())?);
    if hours > 23 || minutes > 59 {
        return None;
    }
    let ms = i64::try_from((hours * 60 + minutes) * 60_000).ok()?;
    Some((time.trim_end(), if zone.starts_with('-') { -ms } else { ms }))
}

#[cfg(test)]
mod tests {
    use super::parse_time_span;
    use crate::time::UnixMs;

    /// 2026-12-22T08:30:00Z.
    const NOW: UnixMs = UnixMs(1_797_928_200_000);

    #[test]
    fn parses_human_readable_times() {
        for (text, first, end) in [
            ("now", "2026-12-22T08:30:00.000Z", ""),
            ("3h ago", "2026-12-22T05:30:00.000Z", ""),
            (" 2 days ago ", "2026-12-20T08:30:00.000Z", ""),
            ("1h30m", "2026-12-22T07:00:00.000Z", ""),
            ("today", "2026-12-22T00:00:00.000Z", "2026-12-23T00:00:00.000Z"),
            (
                "Yesterday",
                "2026-12-21T00:00:00.000Z",
                "2026-12-22T00:00:00.000Z",
            ),
            ("yesterday 14:00", "2026-12-21T14:00:00.000Z", ""),
            ("today 7:05", "2026-12-22T07:05:00.000Z", ""),
            ("7:05", "2026-12-22T07:05:00.000Z", ""),
            ("7:05 UTC", "2026-12-22T07:05:00.000Z", ""),
            (
                "2026-12-20",
                "2026-12-20T00:00:00.000Z",
                "2026-12-21T00:00:00.000Z",
            ),
            ("2026-12", "2026-12-01T00:00:00.000Z", "2027-01-01T00:00:00.000Z"),
            ("2028-02", "2028-02-01T00:00:00.000Z", "2028-03-01T00:00:00.000Z"),
            ("2026", "2026-01-01T00:00:00.000Z", "2027-01-01T00:00:00.000Z"),
            ("2026-12-20 14:00", "2026-12-20T14:00:00.000Z", ""),
            ("2026-12-20T14:00:05.25Z", "2026-12-20T14:00:05.250Z", ""),
            ("2026-12-20t14:00:05+01:00", "2026-12-20T13:00:05.000Z", ""),
            ("2026-12-20 14:00 UTC", "2026-12-20T14:00:00.000Z", ""),
            ("2026-12-20 23:30 -0130", "2026-12-21T01:00:00.000Z", ""),
        ] {
            let when = parse_time_span(text, NOW).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(when.first.iso8601(), first, "{text}");
            let end = if end.is_empty() { first } else { end };
            assert_eq!(when.end.iso8601(), end, "{text}");
        }
    }

    #[test]
    fn rejects_ambiguous_and_invalid_times() {
        for text in [
            "",
            "20.12.2026",
            "12/20/2026",
            "2026-13-01",
            "2026-02-30",
            "2026-12-20 25:00",
            "2026-12 14:00",
            "2026-12-20 14",
            "tomorrow",
            "1 fortnight ago",
            "3M ago",
            "3M",
            "1797928200",
            "2026-12-20-1",
            "2026-12-20T14:00:00+99:00",
            "1970-01-01 00:00+05:00",
            "9999",
            "today's",
            "ü",
        ] {
            assert!(parse_time_span(text, NOW).is_err(), "{text}");
        }
    }
}
