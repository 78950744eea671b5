//! S3's naming rules for general purpose buckets.

use crate::error::{ErrorCode, Result, S3Error};
use crate::limits;

const RESERVED_PREFIXES: [&str; 3] = ["xn--", "sthree-", "amzn-s3-demo-"];
const RESERVED_SUFFIXES: [&str; 5] = ["-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"];

/// Validates a bucket name.
///
/// # Errors
/// InvalidBucketName, with the name as a detail.
pub fn check_bucket_name(name: &str) -> Result<()> {
    if is_bucket_name(name) {
        Ok(())
    } else {
        Err(invalid(name))
    }
}

/// Applies S3's rules for new bucket names that go beyond [`check_bucket_name`]. Release 0.1.0 did not
/// enforce them, and its buckets must remain accessible, so they are only enforced at creation.
///
/// # Errors
/// InvalidBucketName, with the name as a detail.
pub fn check_new_bucket_name(name: &str) -> Result<()> {
    if name.contains(".-") || name.contains("-.") {
        Err(invalid(name))
    } else {
        Ok(())
    }
}

fn invalid(name: &str) -> S3Error {
    S3Error::from(ErrorCode::InvalidBucketName).with("BucketName", name)
}

fn is_bucket_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let alphanumeric = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    (3..=63).contains(&bytes.len())
        && bytes
            .iter()
            .all(|byte| alphanumeric(byte) || matches!(byte, b'.' | b'-'))
        && bytes.first().is_some_and(alphanumeric)
        && bytes.last().is_some_and(alphanumeric)
        && !name.contains("..")
        && name.parse::<std::net::Ipv4Addr>().is_err()
        && !looks_like_ipv4(name)
        && !RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        && !RESERVED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Returns whether the name is four groups of digits, even if it is not a valid address (`999.1.1.1`).
fn looks_like_ipv4(name: &str) -> bool {
    name.split('.').count() == 4
        && name
            .split('.')
            .all(|group| group.bytes().all(|b| b.is_ascii_digit()))
}

/// Parses a part number, which must be between 1 and 10,000.
///
/// # Errors
/// InvalidArgument, with the same message as S3.
pub fn parse_part_number(text: &str) -> Result<u32> {
    let number = text
        .parse()
        .ok()
        .filter(|_| text.bytes().all(|b| b.is_ascii_digit()));
    number
        .filter(|number| (1..=limits::PARTS_MAX).contains(number))
        .ok_or_else(|| {
            S3Error::argument(
                "partNumber",
                text,
                "Part number must be an integer between 1 and 10000, inclusive",
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_valid_names() {
        for name in [
            "abc",
            "my.bucket-1",
            "1a2",
            "a--b",
            "a.b.c.d",
            &"a".repeat(63),
            "1.2.3",
        ] {
            assert!(is_bucket_name(name), "{name}");
        }
    }

    #[test]
    fn dot_next_to_hyphen_is_rejected_only_for_new_buckets() {
        for name in ["foo-.bar", "foo.-bar"] {
            assert!(check_bucket_name(name).is_ok(), "{name}");
            assert!(check_new_bucket_name(name).is_err(), "{name}");
        }
        assert!(check_new_bucket_name("my.bucket-1").is_ok());
    }

    #[test]
    fn rejects_invalid_names() {
        for name in [
            "",
            "ab",
            "Abc",
            "a_b",
            "-abc",
            "abc-",
            ".abc",
            "abc.",
            "a..b",
            "192.168.5.4",
            "999.1.1.1",
            "xn--abc",
            "sthree-abc",
            "amzn-s3-demo-x",
            "abc-s3alias",
            "abc--ol-s3",
            "abc.mrap",
            "abc--x-s3",
            "abc--table-s3",
            "bücket",
            "a b",
            "a/b",
            &"a".repeat(64),
        ] {
            assert!(!is_bucket_name(name), "{name}");
        }
    }
}
