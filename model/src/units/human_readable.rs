//! Parses and formats human-readable sizes and durations, as used on the command line, in the environment, in
//! settings and in documents. For compatibility, a number without a unit is read in the setting's own unit.

use serde::Deserializer;
use serde::de::{Error, Unexpected, Visitor};
use std::fmt;
use std::time::Duration;

const KIB: u64 = 1 << 10;
const KB: u64 = 1000;
const PLAIN_BYTES_MIN: u64 = 64 * KIB;

/// Parses a size in bytes. Accepts a plain number, binary units (KiB, MiB and so on, or K, M, G, T, P for
/// short) and decimal units (KB, MB and so on).
///
/// # Errors
/// Returns a message for the user.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let number = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit = match text[number.len()..].to_ascii_lowercase().as_str() {
        "" | "b" | "byte" | "bytes" => 1,
        "k" | "ki" | "kib" => KIB,
        "m" | "mi" | "mib" => KIB.pow(2),
        "g" | "gi" | "gib" => KIB.pow(3),
        "t" | "ti" | "tib" => KIB.pow(4),
        "p" | "pi" | "pib" => KIB.pow(5),
        "kb" => KB,
        "mb" => KB.pow(2),
        "gb" => KB.pow(3),
        "tb" => KB.pow(4),
        "pb" => KB.pow(5),
        other => {
            return Err(format!(
                "{other:?} is not a valid size unit. Use a unit such as KiB, MiB, GiB, MB or GB"
            ));
        }
    };
    let bytes = product(number.trim(), unit).ok_or_else(|| {
        format!("{text:?} is not a valid number of bytes. Write it like 1000000, 500MB or 1.5GiB")
    })?;
    u64::try_from(bytes).map_err(|_| format!("{text:?} is too large"))
}

/// For rates and sizes that are never only a few kilobytes: rejects a small number without a unit, except 0. Programs may still pass
/// plain bytes.
///
/// # Errors
/// Returns a message for the user that suggests the `units`.
pub fn reject_forgotten_unit(text: &str, units: [&str; 2]) -> Result<(), String> {
    let [first, second] = units;
    match text.trim().parse::<u64>() {
        Ok(number @ 1..PLAIN_BYTES_MIN) => Err(format!(
            "{number} has no unit. Write it like {number}{first} or {number}{second}"
        )),
        _ => Ok(()),
    }
}

/// Parses a duration made of numbers with units, such as `90s`, `30 min`, `1h30m` or `1.5 h`.
///
/// # Errors
/// Returns a message for the user.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid = || format!("{text:?} is not a valid duration. Write it like 90s, 30min, 1h30m or 7d");
    let mut rest = text.trim();
    let mut sum = 0_u64;
    while !rest.is_empty() {
        let unit_at = rest.find(|character: char| character.is_alphabetic());
        let (number, tail) = rest.split_at(unit_at.ok_or_else(invalid)?);
        let end = tail.find(|character: char| !character.is_alphabetic());
        let (unit, tail) = tail.split_at(end.unwrap_or(tail.len()));
        if unit == "M" {
            return Err(format!(
                "{text:?} may mean minutes or months: write min for minutes"
            ));
        }
        let unit = time_unit_ms(unit).ok_or_else(invalid)?;
        let part = product(number.trim(), unit).ok_or_else(invalid)?;
        let part = u64::try_from(part).ok();
        sum = part
            .and_then(|part| sum.checked_add(part))
            .ok_or_else(|| format!("{text:?} is too large"))?;
        rest = tail.trim_start();
    }
    if text.trim().is_empty() {
        return Err(invalid());
    }
    Ok(Duration::from_millis(sum))
}

/// Parses a duration and returns milliseconds. Accepts a plain number of milliseconds, or the format of
/// [`parse_duration`].
pub fn parse_milliseconds(text: &str) -> Result<u64, String> {
    if let Ok(number) = text.trim().parse() {
        return Ok(number);
    }
    let time = parse_duration(text)?;
    u64::try_from(time.as_millis()).map_err(|_| format!("{text:?} is too large"))
}

/// Parses a duration and returns seconds. Accepts a plain number of seconds, or the format of
/// [`parse_duration`].
///
/// # Errors
/// Fails if the text is invalid or is not a whole number of seconds.
pub fn parse_seconds(text: &str) -> Result<u64, String> {
    if let Ok(number) = text.trim().parse() {
        return Ok(number);
    }
    let time = parse_duration(text)?;
    if time.subsec_nanos() > 0 {
        return Err(format!("{text:?} is not a whole number of seconds"));
    }
    Ok(time.as_secs())
}

/// Returns the length of a time unit in milliseconds.
fn time_unit_ms(unit: &str) -> Option<u64> {
    Some(match unit.to_ascii_lowercase().as_str() {
        "ms" | "msec" | "millisecond" | "milliseconds" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => 1000,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 24 * 3_600_000,
        "w" | "week" | "weeks" => 7 * 24 * 3_600_000,
        _ => return None,
    })
}

/// Multiplies the decimal `number` by `unit`, rounding down and saturating on overflow. Returns `None` if the
/// text is not a number, or has a non-zero fraction that rounds down to zero.
fn product(number: &str, unit: u64) -> Option<u128> {
    let number = number.strip_prefix('+').unwrap_or(number);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !are_digits(whole) || !are_digits(fraction) {
        return None;
    }
    let whole = whole.parse::<u128>().unwrap_or(u128::MAX);
    let fraction = fraction.trim_end_matches('0');
    let part = if fraction.is_empty() {
        0
    } else {
        let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let part = fraction.parse::<u128>().ok()?.checked_mul(u128::from(unit))? / scale;
        Some(part).filter(|part| *part > 0)?
    };
    Some(whole.saturating_mul(u128::from(unit)).saturating_add(part))
}

/// The type of a field that accepts either a number or a string with a unit.
pub trait Amount: Sized {
    /// Converts `number`, in which `None` represents null, to the field's type.
    fn of(number: Option<u64>) -> Option<Self>;
}

impl Amount for u64 {
    fn of(number: Option<u64>) -> Option<Self> {
        number
    }
}

impl Amount for usize {
    fn of(number: Option<u64>) -> Option<Self> {
        number.and_then(|number| number.try_into().ok())
    }
}

impl Amount for Option<u64> {
    fn of(number: Option<u64>) -> Option<Self> {
        Some(number)
    }
}

/// For `deserialize_with`: accepts a number of bytes, or a string in the format of [`parse_bytes`].
pub fn bytes<'de, D: Deserializer<'de>, T: Amount>(deserializer: D) -> Result<T, D::Error> {
    deserialize(
        deserializer,
        "a number of bytes, or a string like \"2GiB\"",
        parse_bytes,
    )
}

/// For `deserialize_with`: accepts a number of milliseconds, or a string in the format of
/// [`parse_milliseconds`].
pub fn milliseconds<'de, D: Deserializer<'de>, T: Amount>(deserializer: D) -> Result<T, D::Error> {
    let expected = "a number of milliseconds, or a string like \"500ms\"";
    deserialize(deserializer, expected, parse_milliseconds)
}

/// For `deserialize_with`: accepts a number of seconds, or a string in the format of [`parse_seconds`].
pub fn seconds<'de, D: Deserializer<'de>, T: Amount>(deserializer: D) -> Result<T, D::Error> {
    let expected = "a number of seconds, or a string like \"1h30m\"";
    deserialize(deserializer, expected, parse_seconds)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>, T: Amount>(
    deserializer: D,
    expected: &'static str,
    parse: fn(&str) -> Result<u64, String>,
) -> Result<T, D::Error> {
    let number = deserializer.deserialize_any(NumberOrText { expected, parse })?;
    T::of(number).ok_or_else(|| match number {
        None => D::Error::invalid_type(Unexpected::Unit, &expected),
        Some(number) => D::Error::invalid_value(Unexpected::Unsigned(number), &expected),
    })
}

struct NumberOrText {
    expected: &'static str,
    parse: fn(&str) -> Result<u64, String>,
}

impl Visitor<'_> for NumberOrText {
    type Value = Option<u64>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Some(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        let positive = u64::try_from(number);
        positive
            .map(Some)
            .map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    /// Programs without an integer type write `1073741824.0`.
    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        // A formatted `f64` has no exponent, and no decimal point if it is a whole number.
        let whole = number.to_string().parse();
        whole
            .map(Some)
            .map_err(|_| E::invalid_value(Unexpected::Float(number), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        (self.parse)(text).map(Some).map_err(E::custom)
    }
}

/// Formats millionths of a currency unit as an amount: `12.34`, `0.000042`. Amounts of 1 or more are shown
/// with two decimals.
#[must_use]
pub fn money(micro: u64) -> String {
    match micro {
        1_000_000.. => format!("{}.{:02}", micro / 1_000_000, micro % 1_000_000 / 10_000),
        _ => format!("0.{micro:06}"),
    }
}

/// Formats a size in human-readable form: `12.3 TiB`.
#[must_use]
pub fn format_bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    #[expect(clippy::cast_precision_loss, reason = "three digits are shown")]
    let mut amount = bytes as f64;
    let mut unit = 0;
    while amount >= 999.5 && unit + 1 < UNITS.len() {
        amount /= 1024.0;
        unit += 1;
    }
    match unit {
        0 => format!("{bytes} B"),
        unit if amount < 9.95 => format!("{amount:.1} {}", UNITS[unit]),
        unit => format!("{amount:.0} {}", UNITS[unit]),
    }
}

/// Formats a number with a noun: "1 chunk", "2 chunks", "2 copies".
#[must_use]
pub fn count<N: std::fmt::Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    match noun {
        _ if number == N::from(1) => format!("1 {noun}"),
        "copy" => format!("{number} copies"),
        "policy" => format!("{number} policies"),
        _ => format!("{number} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        bytes, milliseconds, parse_bytes, parse_duration, parse_milliseconds, parse_seconds, seconds,
    };
    use serde::de::IntoDeserializer;
    use serde::de::value::{Error, UnitDeserializer};
    use std::time::Duration;

    /// Inputs that 0.1.0 accepted must keep their meaning, and those that it rejected must not be misread.
    #[test]
    fn byte_sizes_stay_compatible_with_first_release() {
        for (text, bytes) in [
            ("100", Some(100)),
            ("+100", Some(100)),
            ("0b", Some(0)),
            ("4KiB", Some(4096)),
            ("128k", Some(131_072)),
            ("210M", Some(210 << 20)),
            ("1 GiB", Some(1 << 30)),
            ("2t", Some(2 << 40)),
            ("16777215T", Some(16_777_215 << 40)),
            ("16777216T", None),
            ("99999999999999999999", None),
            ("x", None),
            ("", None),
            ("m", None),
            ("-1", None),
            ("1ä", None),
        ] {
            assert_eq!(parse_bytes(text).ok(), bytes, "{text}");
        }
    }

    #[test]
    fn parses_byte_sizes_with_units() {
        for (text, bytes) in [
            ("2GiB", 2 << 30),
            ("2 GiB", 2 << 30),
            ("2\u{a0}GiB", 2 << 30),
            ("2G", 2 << 30),
            ("2Gi", 2 << 30),
            ("2gib", 2 << 30),
            (" 2GIB\r\n", 2 << 30),
            ("500MB", 500_000_000),
            ("500 mb", 500_000_000),
            ("4KB", 4000),
            ("4 kB", 4000),
            ("10GB", 10_000_000_000),
            ("1TB", 1_000_000_000_000),
            ("1PB", 1_000_000_000_000_000),
            ("1.5TiB", 3 << 39),
            ("1.5g", 3 << 29),
            ("2.50GB", 2_500_000_000),
            ("1.1KiB", 1126),
            ("3P", 3 << 50),
            ("7 bytes", 7),
            ("5.0", 5),
        ] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn rejects_ambiguous_byte_sizes() {
        for text in [
            "1,5GiB",
            "1.000.000",
            "1,000,000",
            "1.5",
            "0.0001k",
            "1.GiB",
            ".5GiB",
            "5Mbit",
            "2GiB 3",
            "1 000",
            "0x10",
            "1e9",
            "1.00000000000000000000000000000000000000001G",
        ] {
            let error = parse_bytes(text).expect_err(text);
            assert!(error.contains(" is not a "), "{error}");
        }
    }

    #[test]
    fn parses_durations_with_units() {
        for (text, seconds) in [
            ("90s", 90),
            ("90m", 5400),
            ("30m", 1800),
            ("30 min", 1800),
            ("30 Minutes", 1800),
            ("24h", 86_400),
            ("24H", 86_400),
            ("1h30m", 5400),
            ("1H 30min", 5400),
            ("1 hour 30 minutes", 5400),
            ("1.5h", 5400),
            ("7d", 7 * 86_400),
            ("1 day", 86_400),
            ("2w", 14 * 86_400),
            (" 5 sec\r\n", 5),
            ("0s", 0),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("1s 500ms"), Ok(Duration::from_millis(1500)));
        for text in [
            "",
            " ",
            "h",
            "24",
            "-1h",
            "1é",
            "1h30",
            "1:30",
            "1,5h",
            "30M",
            "5 apples",
            "99999999999999999999d",
            "0.0001s",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn plain_numbers_use_unit_of_setting() {
        assert_eq!(parse_milliseconds("150"), Ok(150));
        assert_eq!(parse_milliseconds("1.5 s"), Ok(1500));
        assert_eq!(parse_seconds(" 120 "), Ok(120));
        assert_eq!(parse_seconds("2 min"), Ok(120));
        assert!(parse_seconds("1500ms").is_err());
        assert!(parse_seconds("1.5").is_err());
    }

    #[test]
    fn deserializes_numbers_and_strings() {
        let text = |text: &'static str| IntoDeserializer::<Error>::into_deserializer(text);
        let number = |number: u64| IntoDeserializer::<Error>::into_deserializer(number);
        let signed = |number: i64| IntoDeserializer::<Error>::into_deserializer(number);
        let float = |number: f64| IntoDeserializer::<Error>::into_deserializer(number);
        assert_eq!(bytes(number(7)), Ok(7_u64));
        assert_eq!(bytes(signed(7)), Ok(7_usize));
        assert_eq!(bytes(float(1_073_741_824.0)), Ok(1_u64 << 30));
        assert_eq!(bytes(text("2 GiB")), Ok(2_u64 << 30));
        assert_eq!(bytes(text("2 GiB")), Ok(Some(2_u64 << 30)));
        assert_eq!(bytes(UnitDeserializer::<Error>::new()), Ok(None::<u64>));
        assert_eq!(milliseconds(number(150)), Ok(150_u64));
        assert_eq!(milliseconds(text("2s")), Ok(Some(2000_u64)));
        assert_eq!(seconds(text("1h30m")), Ok(5400_u64));
        assert!(bytes::<_, u64>(UnitDeserializer::<Error>::new()).is_err());
        for float in [float(0.5), float(-1.0), float(f64::NAN), float(1e300)] {
            assert!(bytes::<_, u64>(float).is_err());
        }
        let error = bytes::<_, u64>(signed(-1)).expect_err("a negative size should be rejected");
        assert!(error.to_string().contains("number of bytes"), "{error}");
        let error = bytes::<_, u64>(text("much")).expect_err("a string without a number should be rejected");
        assert!(error.to_string().contains("much"), "{error}");
    }
}
