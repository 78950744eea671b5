//! The device setting `keep_free`: a size or a percentage of the file system.

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::str::FromStr;
use ullage_model::units::{PARTS, parse_bytes, parse_share, reject_forgotten_unit};

/// By default, the size of the file system divided by this number stays free.
const DEFAULT_SHARE: u64 = 20;
/// The upper limit of that default, in bytes.
const DEFAULT_BYTES_MAX: u64 = 10 << 30;

/// How much of its file system a device leaves free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeepFree {
    /// 5 % of the file system, but at most 10 GiB.
    #[default]
    Default,
    /// A number of bytes. With 0 the device may fill the file system.
    Bytes(u64),
    /// A share of the file system's size, in parts of [`PARTS`].
    Share(u32),
}

impl KeepFree {
    pub(crate) fn bytes_of(self, size: u64) -> u64 {
        match self {
            Self::Default => (size / DEFAULT_SHARE).min(DEFAULT_BYTES_MAX),
            Self::Bytes(bytes) => bytes,
            Self::Share(parts) => {
                u64::try_from(u128::from(size) * u128::from(parts) / u128::from(PARTS)).unwrap_or(size)
            }
        }
    }
}

impl FromStr for KeepFree {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        reject_forgotten_unit(text, ["GiB", "%"]).map_err(|error| format!("keep_free {error}"))?;
        let parsed = match text.trim_end().ends_with('%') {
            true => parse_share(text).map(Self::Share),
            false => parse_bytes(text).map(Self::Bytes),
        };
        parsed.map_err(|_| {
            format!("keep_free {text:?} is invalid: use a size such as 20GiB, or a percentage up to 100%")
        })
    }
}

impl<'de> Deserialize<'de> for KeepFree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SizeOrPercent)
    }
}

struct SizeOrPercent;

impl Visitor<'_> for SizeOrPercent {
    type Value = KeepFree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number of bytes, or a string such as \"20GiB\" or \"10%\"")
    }

    fn visit_u64<E: Error>(self, bytes: u64) -> Result<KeepFree, E> {
        self.visit_str(&bytes.to_string())
    }

    fn visit_i64<E: Error>(self, bytes: i64) -> Result<KeepFree, E> {
        self.visit_str(&bytes.to_string())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<KeepFree, E> {
        text.parse().map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::KeepFree;

    #[test]
    fn accepts_sizes_and_percentages() {
        let bytes = |text: &str| text.parse::<KeepFree>().map(|it| it.bytes_of(1000));
        assert_eq!(bytes("2KiB"), Ok(2048));
        assert_eq!(bytes("12.5 %"), Ok(125));
        assert_eq!(bytes("0"), Ok(0));
        for invalid in ["", "10", "101%", "-1", "much"] {
            assert!(bytes(invalid).is_err(), "{invalid}");
        }
        assert_eq!(KeepFree::Default.bytes_of(1000), 50);
        assert_eq!(KeepFree::Default.bytes_of(1 << 40), 10 << 30);
    }
}
