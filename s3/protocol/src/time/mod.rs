//! Timestamps in the formats that S3 uses: HTTP dates, ISO 8601, and the ISO 8601 basic format of signatures.
//! This module never reads a clock; callers pass in the current time.
//!
//! Calendar arithmetic uses chrono. Formatting and parsing are implemented here, because chrono's format
//! strings are too slow to run for every response and listing entry, and its parsers do not accept the same
//! inputs as S3.

pub mod human;

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime, Timelike as _};
use std::time::{Duration, SystemTime};

/// Milliseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMs(pub u64);

/// The last instant with a four-digit year: 9999-12-31T23:59:59.999Z.
const LAST_MS: u64 = 253_402_300_799_999;

const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const DAYS_LONG: [&str; 7] = [
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
];
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

impl UnixMs {
    #[inline]
    pub fn from_seconds(seconds: u64) -> Self {
        Self(seconds.saturating_mul(1000))
    }

    /// Returns whole seconds since the epoch, rounded down.
    #[inline]
    pub fn seconds(self) -> u64 {
        self.0 / 1000
    }

    #[inline]
    pub fn to_system_time(self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.0.min(LAST_MS))
    }

    /// Clamps times to the end of the year 9999, so the conversion cannot fail.
    fn civil(self) -> NaiveDateTime {
        let time = DateTime::from_timestamp_millis(self.0.min(LAST_MS).cast_signed());
        time.unwrap_or(DateTime::UNIX_EPOCH).naive_utc()
    }

    /// Formats the time as in Last-Modified: `Wed, 21 Oct 2015 07:28:00 GMT`.
    pub fn http_date(self) -> String {
        let time = self.civil();
        let mut out = String::with_capacity(29);
        out.push_str(DAYS[time.weekday().num_days_from_monday() as usize]);
        out.push_str(", ");
        push_digits::<2>(&mut out, time.day(), " ");
        out.push_str(MONTHS[time.month0() as usize]);
        out.push(' ');
        push_digits::<4>(&mut out, time.year().unsigned_abs(), " ");
        push_clock(&mut out, time, ":", " GMT");
        out
    }

    /// Formats the time as in listings: `2015-10-21T07:28:00.000Z`.
    pub fn iso8601(self) -> String {
        let time = self.civil();
        let mut out = String::with_capacity(24);
        push_date(&mut out, time, "-", "T");
        push_clock(&mut out, time, ":", ".");
        push_digits::<3>(&mut out, time.nanosecond() / 1_000_000, "Z");
        out
    }

    /// Formats the time as in signatures: `20151021T072800Z`.
    pub fn amz_date(self) -> String {
        let time = self.civil();
        let mut out = String::with_capacity(16);
        push_date(&mut out, time, "", "T");
        push_clock(&mut out, time, "", "Z");
        out
    }

    /// Parses the format `20151021T072800Z`.
    pub fn parse_amz_date(text: &str) -> Option<Self> {
        let b = text.as_bytes();
        if b.len() != 16 || b[8] != b'T' || b[15] != b'Z' {
            return None;
        }
        from_civil(
            digits(&b[0..4])?,
            digits(&b[4..6])?,
            digits(&b[6..8])?,
            digits(&b[9..11])?,
            digits(&b[11..13])?,
            digits(&b[13..15])?,
        )
    }

    /// Parses an HTTP date in any of the three formats of RFC 9110, section 5.6.7. Two-digit years below 70
    /// are in the 21st century.
    pub fn parse_http_date(text: &str) -> Option<Self> {
        let text = text.trim();
        if let Some((weekday, rest)) = text.split_once(", ") {
            // `+0000` and `-0000` are the email date format, which some S3 signers use.
            let zones = [" GMT", " UTC", " +0000", " -0000"];
            let rest = zones.iter().find_map(|zone| rest.strip_suffix(zone))?;
            if DAYS.contains(&weekday) {
                let mut words = rest.split(' ');
                let day = digits(words.next()?.as_bytes())?;
                let month = month(words.next()?)?;
                let year = words.next()?;
                let time = words.next()?;
                if words.next().is_some() || year.len() != 4 {
                    return None;
                }
                return with_time(digits(year.as_bytes())?, month, day, time);
            }
            if DAYS_LONG.contains(&weekday) {
                let (date, time) = rest.split_once(' ')?;
                let mut words = date.split('-');
                let day = digits(words.next()?.as_bytes())?;
                let month = month(words.next()?)?;
                let year = digits(words.next()?.as_bytes())?;
                let year = if year < 70 { year + 2000 } else { year + 1900 };
                return with_time(year, month, day, time);
            }
            return None;
        }
        let mut words = text.split_ascii_whitespace();
        if !DAYS.contains(&words.next()?) {
            return None;
        }
        let month = month(words.next()?)?;
        let day = digits(words.next()?.as_bytes())?;
        let time = words.next()?;
        let year = words.next()?;
        if words.next().is_some() || year.len() != 4 {
            return None;
        }
        with_time(digits(year.as_bytes())?, month, day, time)
    }
}

fn push_date(out: &mut String, time: NaiveDateTime, separator: &str, suffix: &str) {
    push_digits::<4>(out, time.year().unsigned_abs(), separator);
    push_digits::<2>(out, time.month(), separator);
    push_digits::<2>(out, time.day(), suffix);
}

fn push_clock(out: &mut String, time: NaiveDateTime, separator: &str, suffix: &str) {
    push_digits::<2>(out, time.hour(), separator);
    push_digits::<2>(out, time.minute(), separator);
    push_digits::<2>(out, time.second(), suffix);
}

/// Appends `value` as `WIDTH` decimal digits with leading zeros, followed by `suffix`.
fn push_digits<const WIDTH: u32>(out: &mut String, value: u32, suffix: &str) {
    for place in (0..WIDTH).rev() {
        let digit = value / 10_u32.pow(place) % 10;
        out.push(char::from_digit(digit, 10).unwrap_or('0'));
    }
    out.push_str(suffix);
}

fn month(name: &str) -> Option<u64> {
    (1..)
        .zip(MONTHS)
        .find(|(_, known)| *known == name)
        .map(|(number, _)| number)
}

fn with_time(year: u64, month: u64, day: u64, time: &str) -> Option<UnixMs> {
    let b = time.as_bytes();
    if b.len() != 8 || b[2] != b':' || b[5] != b':' {
        return None;
    }
    from_civil(
        year,
        month,
        day,
        digits(&b[0..2])?,
        digits(&b[3..5])?,
        digits(&b[6..8])?,
    )
}

fn digits(bytes: &[u8]) -> Option<u64> {
    if bytes.is_empty() || bytes.len() > 4 {
        return None;
    }
    bytes.iter().try_fold(0, |value, b| {
        b.is_ascii_digit().then(|| value * 10 + u64::from(b - b'0'))
    })
}

/// Returns `None` for invalid dates and dates before 1970. A leap second is treated as the preceding second.
fn from_civil(year: u64, month: u64, day: u64, hour: u64, minute: u64, second: u64) -> Option<UnixMs> {
    if !(1970..=9999).contains(&year) || second > 60 {
        return None;
    }
    let field = |value: u64| u32::try_from(value).ok();
    let date = NaiveDate::from_ymd_opt(i32::try_from(year).ok()?, field(month)?, field(day)?)?;
    let time = date.and_hms_opt(field(hour)?, field(minute)?, field(second.min(59))?)?;
    u64::try_from(time.and_utc().timestamp_millis()).ok().map(UnixMs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_known_timestamps() {
        let t = UnixMs(1_445_412_480_123);
        assert_eq!(t.http_date(), "Wed, 21 Oct 2015 07:28:00 GMT");
        assert_eq!(t.iso8601(), "2015-10-21T07:28:00.123Z");
        assert_eq!(t.amz_date(), "20151021T072800Z");
        assert_eq!(UnixMs(0).http_date(), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert_eq!(UnixMs(u64::MAX).iso8601(), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn parses_all_three_http_date_formats() {
        let expected = Some(UnixMs::from_seconds(784_111_777));
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 08:49:37 -0000",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
        ] {
            assert_eq!(UnixMs::parse_http_date(text), expected, "{text}");
        }
    }

    #[test]
    fn rejects_invalid_dates() {
        for text in [
            "",
            "yesterday",
            "Sun, 31 Feb 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 24:49:37 GMT",
            "Sun, 06 Nov 94 08:49:37 GMT",
            "Sun, 06 Nov 1994 08:49:37 CET",
        ] {
            assert_eq!(UnixMs::parse_http_date(text), None, "{text}");
        }
        for text in [
            "20130230T000000Z",
            "20131301T000000Z",
            "2013-05-24T000000",
            "20130524T00000+Z",
        ] {
            assert_eq!(UnixMs::parse_amz_date(text), None, "{text}");
        }
    }

    #[test]
    fn accepts_leap_days_and_leap_seconds_only_where_they_can_occur() {
        let parsed = |text| UnixMs::parse_amz_date(text).map(UnixMs::http_date);
        let leap = "Tue, 29 Feb 2000 23:59:59 GMT";
        assert_eq!(parsed("20000229T235960Z").as_deref(), Some(leap));
        for text in ["21000229T000000Z", "20000229T235961Z", "19691231T235959Z"] {
            assert_eq!(parsed(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn formatting_and_parsing_round_trip(seconds in 0..=LAST_MS / 1000) {
            let t = UnixMs::from_seconds(seconds);
            proptest::prop_assert_eq!(UnixMs::parse_http_date(&t.http_date()), Some(t));
            proptest::prop_assert_eq!(UnixMs::parse_amz_date(&t.amz_date()), Some(t));
        }

        #[test]
        fn parsing_never_panics(text in ".{0,40}") {
            let _ = UnixMs::parse_http_date(&text);
            let _ = UnixMs::parse_amz_date(&text);
        }
    }
}
