//! Parsing and formatting of fractions, such as `99.9 %` and `0.999`.

use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// The denominator of a share: shares are stored in parts per million.
pub const PARTS: u32 = 1_000_000;

/// Parses a share and returns it in parts per million. A number with a percent sign, or greater than 1, is a
/// percentage. Any other number is a fraction.
///
/// # Errors
/// Returns a message for the user.
pub fn parse_share(text: &str) -> Result<u32, String> {
    let invalid = || format!("{text:?} is not a valid percentage or fraction. Write it like 99.9% or 0.999");
    let text = text.trim();
    let (number, is_percent) = match text.strip_suffix('%') {
        Some(number) => (number.trim_end(), true),
        None => (text, false),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !are_digits(whole) || !are_digits(fraction) || fraction.len() > 12 {
        return Err(invalid());
    }
    // The number as written, in millionths.
    let millionths = format!("{fraction:0<6}")
        .get(..6)
        .and_then(|six| six.parse::<u64>().ok());
    let whole: u64 = whole.parse().map_err(|_| invalid())?;
    let written = whole
        .checked_mul(u64::from(PARTS))
        .zip(millionths)
        .and_then(|(whole, part)| whole.checked_add(part))
        .ok_or_else(invalid)?;
    let is_percent = is_percent || written > u64::from(PARTS);
    let parts = if is_percent { written / 100 } else { written };
    match u32::try_from(parts) {
        Ok(parts) if parts <= PARTS => Ok(parts),
        _ => Err(format!("{text:?} is more than 100%")),
    }
}

/// Converts parts per million to a number from 0 to 1.
#[must_use]
pub fn as_share(parts: u32) -> f64 {
    f64::from(parts) / f64::from(PARTS)
}

/// Formats parts per million as a percentage, such as `99.95 %`.
#[must_use]
pub fn percent(parts: u32) -> String {
    let (whole, rest) = (parts / 10_000, format!("{:04}", parts % 10_000));
    match rest.trim_end_matches('0') {
        "" => format!("{whole} %"),
        rest => format!("{whole}.{rest} %"),
    }
}

/// For `deserialize_with`: accepts a number or a string in the format of [`parse_share`], or null for `None`.
pub fn share<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a percentage or fraction, like \"99.9%\" or 0.999")]
    enum NumberOrString {
        Number(f64),
        Text(String),
    }
    let text = match Option::<NumberOrString>::deserialize(deserializer)? {
        None => return Ok(None),
        Some(NumberOrString::Number(number)) => number.to_string(),
        Some(NumberOrString::Text(text)) => text,
    };
    parse_share(&text).map(Some).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::{parse_share, percent};

    #[test]
    fn parses_percentages_and_fractions() {
        for (text, parts) in [
            ("99.9%", 999_000),
            ("99.95 %", 999_500),
            ("0.999", 999_000),
            ("99", 990_000),
            ("1", 1_000_000),
            ("1%", 10_000),
            ("100 %", 1_000_000),
            ("0", 0),
        ] {
            assert_eq!(parse_share(text), Ok(parts), "{text}");
        }
        for text in ["", "%", "101%", "-1", "1e3", "99,9", "five"] {
            assert!(parse_share(text).is_err(), "{text}");
        }
        assert_eq!(percent(999_500), "99.95 %");
        assert_eq!(percent(1_000_000), "100 %");
        assert_eq!(percent(500), "0.05 %");
    }
}
