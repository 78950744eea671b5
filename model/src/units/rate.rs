//! Parsing and formatting of network link speeds. Providers quote bits per second and programs show bytes per
//! second, so a spelling that could mean either is rejected instead of being wrong by a factor of eight.
//!
//! The rates of moves, scrubs and compaction may also be sizes, whose units ignore case. `50Mb/s` is rejected there, because it would
//! be megabytes as a size and megabits as a link speed.

use super::human_readable::{Amount, deserialize, parse_bytes, reject_forgotten_unit};
use serde::Deserializer;

const RATE_EXAMPLES: [&str; 2] = ["Mbit/s", "MB/s"];

/// Parses a rate and returns bytes per second. Accepts `5Mbit`, `5 Mbit/s`, `500kbps`, `2MiB/s`, `2MB/s`, or
/// a plain number of bytes per second. Prefixes are powers of 1000 unless they have an `i`.
///
/// # Errors
/// Fails if the text is not a rate, or could mean either bits or bytes.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    let text = text.trim();
    reject_forgotten_unit(text, RATE_EXAMPLES)?;
    let invalid = || format!("{text:?} is not a rate. Write it like 5Mbit/s, 500kbps or 2MiB/s");
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let lower = unit.to_ascii_lowercase();
    let endings = ["/sec", "/s", "ps"];
    let per_second = endings.iter().find_map(|ending| lower.strip_suffix(ending));
    let name = per_second.unwrap_or(&lower).trim_end();
    let prefix_length = match name.as_bytes() {
        [b'k' | b'm' | b'g' | b't', b'i', ..] => 2,
        [b'k' | b'm' | b'g' | b't', ..] => 1,
        _ => 0,
    };
    let (prefix, base) = name.split_at(prefix_length);
    let is_bits = match base {
        "bit" | "bits" => true,
        "byte" | "bytes" => false,
        "" if unit.is_empty() => false,
        "b" if prefix_length == 2 => false,
        "b" if unit.contains('B') && !unit.ends_with("PS") => false,
        "b" if lower.ends_with("ps") || (per_second.is_some() && unit.starts_with(char::is_uppercase)) => {
            true
        }
        "b" | "" => {
            return Err(format!(
                "{text:?} may mean bits or bytes per second. Write Mbit/s for megabits, or MB/s for megabytes"
            ));
        }
        _ => return Err(invalid()),
    };
    let amount = parse_bytes(&format!("{number}{prefix}b")).map_err(|_| invalid())?;
    // Rounding up keeps a tiny rate from becoming 0, which means no limit.
    Ok(if is_bits { amount.div_ceil(8) } else { amount })
}

/// For `deserialize_with`: accepts a number of bytes per second, or a string in the format of [`parse_rate`].
pub fn rate<'de, D: Deserializer<'de>, T: Amount>(deserializer: D) -> Result<T, D::Error> {
    let expected = "a number of bytes per second, or a string like \"5Mbit/s\"";
    deserialize(deserializer, expected, parse_rate)
}

/// Parses a size with an optional `/s`, or else a rate in the format of [`parse_rate`], and returns bytes per second.
///
/// # Errors
/// Fails if the text is neither, or is a size that looks like bits.
pub fn parse_byte_rate(text: &str) -> Result<u64, String> {
    let size = size_per_second(text);
    reject_forgotten_unit(size, RATE_EXAMPLES)?;
    let Ok(bytes) = parse_bytes(size) else {
        return parse_rate(text);
    };
    match size.strip_suffix('b').map(str::to_ascii_uppercase) {
        Some(amount) if bytes > 0 && !amount.ends_with('I') => Err(format!(
            "{text:?} may mean bits or bytes per second. Write {amount}bit/s for bits, or {amount}B/s for bytes"
        )),
        _ => Ok(bytes),
    }
}

fn size_per_second(text: &str) -> &str {
    let text = text.trim();
    text.strip_suffix("/s").unwrap_or(text).trim_end()
}

/// Formats bytes per second as a link speed: `5 Mbit/s`, `16.8 Mbit/s`.
#[must_use]
pub fn format_rate(bytes_per_second: u64) -> String {
    let bits = u128::from(bytes_per_second) * 8;
    let (unit, name) = match bits {
        1_000_000_000.. => (1_000_000_000, "Gbit/s"),
        1_000_000.. => (1_000_000, "Mbit/s"),
        _ => (1000, "kbit/s"),
    };
    let tenths = (bits * 10 + unit / 2) / unit;
    match tenths % 10 {
        0 => format!("{} {name}", tenths / 10),
        tenth => format!("{}.{tenth} {name}", tenths / 10),
    }
}

#[cfg(test)]
mod tests {
    use super::{format_rate, parse_byte_rate, parse_rate};

    #[test]
    fn byte_rates_accept_sizes_unless_they_look_like_bits_or_lack_a_unit() {
        for (text, bytes) in [
            ("50Mb/s", None),
            ("50 mb", None),
            ("1.5Gb/s ", None),
            ("8", None),
            ("8/s", None),
            ("8B/s", Some(8)),
            ("1048576", Some(1 << 20)),
            ("50MB/s", Some(50_000_000)),
            ("50M", Some(50 << 20)),
            ("50mib/s", Some(50 << 20)),
            ("50Mbit/s", Some(6_250_000)),
            ("50Mbps", Some(6_250_000)),
            ("0", Some(0)),
        ] {
            assert_eq!(parse_byte_rate(text).ok(), bytes, "{text}");
        }
    }

    #[test]
    fn reads_bits_and_bytes_per_second() {
        for (text, bytes) in [
            ("5Mbit", 625_000),
            ("5 Mbit/s", 625_000),
            ("5 MBit/s", 625_000),
            ("5mbps", 625_000),
            ("5 Mbps", 625_000),
            ("5MBPS", 625_000),
            ("5Mb/s", 625_000),
            ("500kbps", 62_500),
            ("1.5 Gbit/sec", 187_500_000),
            ("2MiB/s", 2 << 20),
            ("2MiB", 2 << 20),
            ("2 MB/s", 2_000_000),
            ("2MBps", 2_000_000),
            ("100 kB/s", 100_000),
            ("65536", 65_536),
            ("1bit", 1),
            ("0", 0),
        ] {
            assert_eq!(parse_rate(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn rejects_ambiguous_and_malformed_rates() {
        for text in ["5M", "5m/s", "5Mb", "5mb", "5mb/s"] {
            assert!(parse_rate(text).unwrap_err().contains("bits or bytes"), "{text}");
        }
        for text in ["", "fast", "Mbit", "5Mbit/h", "-5Mbit", "1,5Mbit", "5 ä", "5Mä"] {
            assert!(parse_rate(text).unwrap_err().contains("not a rate"), "{text}");
        }
    }

    #[test]
    fn shows_rates_in_bits_per_second() {
        assert_eq!(format_rate(625_000), "5 Mbit/s");
        assert_eq!(format_rate(2 << 20), "16.8 Mbit/s");
        assert_eq!(format_rate(32_000), "256 kbit/s");
    }
}
