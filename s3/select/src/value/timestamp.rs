//! Timestamps as defined by Amazon's SQL dialect: an instant, a UTC offset, and the precision with which it
//! was written (`2010T`, `2010-05-01T14:30Z`).

use super::too_large;
use crate::limits::RECORD_BYTES_MAX;
use crate::{Code, Result};
use chrono::{DateTime, Datelike as _, FixedOffset, Month, Months, NaiveDate, TimeDelta, Timelike as _};
use std::cmp::Ordering;
use std::fmt;

const NANOSECOND_DIGITS: usize = 9;

/// A component of a timestamp, ordered from coarsest to finest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    OffsetHour,
    OffsetMinute,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timestamp {
    time: DateTime<FixedOffset>,
    /// The finest component that is shown.
    precision: Part,
    /// The number of fractional second digits that are shown, up to nine.
    fraction_digits: usize,
}

impl Timestamp {
    /// Creates a UTC timestamp from units of 10^-`fraction_digits` seconds since the Unix epoch.
    pub(crate) fn from_epoch(units: i128, fraction_digits: u32) -> Option<Self> {
        let per_second = 10_i128.pow(fraction_digits);
        let seconds = i64::try_from(units.div_euclid(per_second)).ok()?;
        let nanoseconds = u32::try_from(units.rem_euclid(per_second) * 1_000_000_000 / per_second).ok()?;
        let time = DateTime::from_timestamp(seconds, nanoseconds)?.fixed_offset();
        let whole = Self {
            time,
            precision: Part::Second,
            fraction_digits: fraction_digits as usize,
        };
        // Stay far enough from the calendar's limits that any offset can be applied.
        (time.year().abs() < 200_000).then_some(whole)
    }

    /// Creates a date from days since the Unix epoch.
    pub(crate) fn from_days(days: i64) -> Option<Self> {
        Some(Self {
            precision: Part::Day,
            ..Self::from_epoch(i128::from(days) * 86_400, 0)?
        })
    }

    /// Parses ISO 8601. A space may replace the `T`, and a time without an offset is in UTC.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (date, rest) = text.split_once(['T', 't', ' ']).unwrap_or((text, ""));
        let mut parts = date.splitn(3, '-');
        let year = i32::try_from(digits(parts.next()?, 4)?).ok()?;
        let (month, day) = (parts.next(), parts.next());
        let or_first = |part: Option<&str>| part.map_or(Some(1), |part| digits(part, 2));
        let calendar_day = NaiveDate::from_ymd_opt(year, or_first(month)?, or_first(day)?)?;
        let (clock, offset) = rest.split_at(rest.find(['Z', 'z', '+', '-', ' ']).unwrap_or(rest.len()));
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
        let precision = match (month, day, clock.len()) {
            (_, None, _) if !rest.is_empty() || date == text => return None,
            (None, ..) => Part::Year,
            (_, None, _) => Part::Month,
            _ if rest.is_empty() => Part::Day,
            (.., 5) if fraction.is_empty() => Part::Minute,
            (.., 8) if fraction.bytes().all(|byte| byte.is_ascii_digit()) => Part::Second,
            _ => return None,
        };
        let mut parts = clock.split_terminator(':');
        let mut next = || parts.next().map_or(Some(0), |part| digits(part, 2));
        let nanoseconds = format!("{fraction:0<9.9}").parse().ok()?;
        let local = calendar_day.and_hms_nano_opt(next()?, next()?, next()?, nanoseconds)?;
        Some(Self {
            time: local
                .and_local_timezone(parse_offset(offset.trim_start())?)
                .single()?,
            precision,
            fraction_digits: fraction.len().min(NANOSECOND_DIGITS),
        })
    }

    pub(crate) fn compare(self, other: Self) -> Ordering {
        self.time.cmp(&other.time)
    }

    /// Implements `EXTRACT`.
    pub(crate) fn extract(self, part: Part) -> i64 {
        match part {
            Part::Year => self.time.year().into(),
            Part::Month => self.time.month().into(),
            Part::Day => self.time.day().into(),
            Part::Hour => self.time.hour().into(),
            Part::Minute => self.time.minute().into(),
            Part::Second => self.time.second().into(),
            Part::OffsetHour => (self.offset_minutes() / 60).into(),
            Part::OffsetMinute => (self.offset_minutes() % 60).into(),
        }
    }

    /// Implements `DATE_ADD`. Returns `None` outside the years 1 to 9999. A day that does not exist in the
    /// resulting month is clamped to its last day.
    pub(crate) fn plus(self, part: Part, quantity: i64) -> Option<Self> {
        let time = match part.length() {
            Length::Seconds(each) => self
                .time
                .checked_add_signed(TimeDelta::try_seconds(quantity.checked_mul(each)?)?)?,
            Length::Months(each) => {
                let months = Months::new(u32::try_from(quantity.checked_mul(each)?.unsigned_abs()).ok()?);
                if quantity < 0 {
                    self.time.checked_sub_months(months)?
                } else {
                    self.time.checked_add_months(months)?
                }
            }
        };
        let precision = self.precision.max(part);
        (1..=9999).contains(&time.year()).then_some(Self {
            time,
            precision,
            ..self
        })
    }

    /// Implements `DATE_DIFF`: returns the number of whole `part` units from `self` to `end`.
    pub(crate) fn until(self, part: Part, end: Self) -> i64 {
        let (start, end) = (self.time, end.time.with_timezone(self.time.offset()));
        match part.length() {
            Length::Seconds(each) => (end - start).num_seconds() / each,
            Length::Months(each) => {
                let month =
                    |time: DateTime<FixedOffset>| i64::from(time.year()) * 12 + i64::from(time.month());
                let months = month(end) - month(start);
                let within = (end.day(), end.time()).cmp(&(start.day(), start.time()));
                let is_short = within == months.cmp(&0).reverse();
                (months - if is_short { months.signum() } else { 0 }) / each
            }
        }
    }

    /// Implements `TO_STRING`. Letters in the pattern are format symbols, and text in single quotes is
    /// literal.
    pub(crate) fn format(self, pattern: &str) -> Result<String> {
        let invalid_pattern = |message: String| Code::EvaluatorInvalidTimestampFormatPattern.error(message);
        let (mut out, mut is_quoted) = (String::new(), false);
        let mut characters = pattern.chars().peekable();
        while let Some(character) = characters.next() {
            if character == '\'' && characters.next_if_eq(&'\'').is_none() {
                is_quoted = !is_quoted;
            } else if is_quoted || !character.is_ascii_alphabetic() {
                out.push(character);
            } else {
                let count = 1 + std::iter::from_fn(|| characters.next_if_eq(&character)).count();
                out += &self.symbol(character, count).ok_or_else(|| {
                    invalid_pattern(format!(
                        "The timestamp pattern has an invalid symbol: '{character}' with length {count}. Put literal text in single quotes."
                    ))
                })?;
            }
            if out.len() > RECORD_BYTES_MAX {
                return Err(too_large());
            }
        }
        if is_quoted {
            return Err(invalid_pattern(
                "The timestamp pattern has an unterminated quote.".to_owned(),
            ));
        }
        Ok(out)
    }

    fn symbol(self, letter: char, count: usize) -> Option<String> {
        let time = self.time;
        let padded = |number: u32| format!("{number:0count$}");
        let month = Month::try_from(u8::try_from(time.month()).ok()?).ok()?.name();
        Some(match (letter, count) {
            ('y', 2) => padded(time.year().unsigned_abs() % 100),
            ('y', 1..=9) => format!("{:0count$}", time.year()),
            ('M', 1 | 2) => padded(time.month()),
            ('M', 3) => format!("{month:.3}"),
            ('M', 4) => month.to_owned(),
            ('M', 5) => format!("{month:.1}"),
            ('d', 1 | 2) => padded(time.day()),
            ('a', 1) => if time.hour12().0 { "PM" } else { "AM" }.to_owned(),
            ('h', 1 | 2) => padded(time.hour12().1),
            ('H', 1 | 2) => padded(time.hour()),
            ('m', 1 | 2) => padded(time.minute()),
            ('s', 1 | 2) => padded(time.second()),
            ('S', 1..=NANOSECOND_DIGITS) => self.fraction(count),
            ('n', 1..=NANOSECOND_DIGITS) => padded(time.nanosecond()),
            ('X', 1..=5) if self.offset_minutes() == 0 => "Z".to_owned(),
            ('X' | 'x', 1) if self.offset_minutes() % 60 == 0 => format!("{:.3}", time.offset().to_string()),
            ('X' | 'x', 1 | 2 | 4) => time.offset().to_string().replace(':', ""),
            ('X' | 'x', 3 | 5) => time.offset().to_string(),
            _ => return None,
        })
    }

    fn fraction(self, digits: usize) -> String {
        let mut fraction = format!("{:09}", self.time.nanosecond());
        fraction.truncate(digits);
        fraction
    }

    fn offset_minutes(self) -> i32 {
        self.time.offset().local_minus_utc() / 60
    }
}

enum Length {
    Months(i64),
    Seconds(i64),
}

impl Part {
    fn length(self) -> Length {
        match self {
            Self::Year => Length::Months(12),
            Self::Month => Length::Months(1),
            Self::Day => Length::Seconds(86_400),
            Self::Hour | Self::OffsetHour => Length::Seconds(3600),
            Self::Minute | Self::OffsetMinute => Length::Seconds(60),
            Self::Second => Length::Seconds(1),
        }
    }
}

fn digits(text: &str, count: usize) -> Option<u32> {
    let is_number = text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}

fn parse_offset(text: &str) -> Option<FixedOffset> {
    if matches!(text, "" | "Z" | "z" | "UTC") {
        return FixedOffset::east_opt(0);
    }
    let (hours, minutes) = text.strip_prefix(['+', '-'])?.split_at_checked(2)?;
    let minutes = match minutes {
        "" => 0,
        _ => digits(minutes.strip_prefix(':').unwrap_or(minutes), 2).filter(|minutes| *minutes < 60)?,
    };
    let seconds = i32::try_from(digits(hours, 2)? * 3600 + minutes * 60).ok()?;
    FixedOffset::east_opt(if text.starts_with('-') { -seconds } else { seconds })
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.time;
        match self.precision {
            Part::Year => return write!(f, "{:04}T", time.year()),
            Part::Month => return write!(f, "{:04}-{:02}T", time.year(), time.month()),
            Part::Day => return write!(f, "{}", time.date_naive()),
            _ => write!(f, "{}T{:02}:{:02}", time.date_naive(), time.hour(), time.minute())?,
        }
        if self.precision == Part::Second {
            write!(f, ":{:02}", time.second())?;
        }
        if self.fraction_digits > 0 {
            write!(f, ".{}", self.fraction(self.fraction_digits))?;
        }
        if self.offset_minutes() == 0 {
            f.write_str("Z")
        } else {
            write!(f, "{}", time.offset())
        }
    }
}
