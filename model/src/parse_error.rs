//! Error messages for input that may contain secrets.
//!
//! Parsers quote the value that they reject, and name Rust types. A misplaced quote or colon is enough to
//! make a secret key that value, and the message then ends up in a terminal or a log. Callers report the
//! position themselves, and pass the parser's message through [`redact`]. Messages of this project's own
//! value parsers (sizes, addresses) are left unchanged: no secret is read with them.

use std::path::Path;

/// The longest text that is printed as the name of a field.
const NAME_BYTES_MAX: usize = 40;
/// A run of this many hexadecimal digits is taken for a key or a token.
const KEY_DIGITS_MIN: usize = 32;

/// Returns a message of `serde` without the rejected value and without the names of Rust types.
#[must_use]
pub fn redact(message: &str) -> String {
    // The rejected value may contain the separator, but the expectation does not.
    let Some((found, expected)) = message.rsplit_once(", expected ") else {
        return message.to_owned();
    };
    let expected = describe_type(expected);
    for prefix in ["unknown field", "unknown variant"] {
        if let Some(name) = found.strip_prefix(prefix) {
            let prefix = prefix.replace("variant", "value");
            return match is_field_name(name.trim_matches([' ', '`'])) {
                true => format!("{prefix}{name}, expected {expected}"),
                false => format!("{prefix}, expected {expected}"),
            };
        }
    }
    if found.starts_with("invalid type: ") || found.starts_with("invalid value: ") {
        let kind = found.split(['"', '`']).next().unwrap_or_default();
        return format!("{}, expected {expected}", kind.trim_end());
    }
    message.to_owned()
}

/// Replaces the Rust type at the start of `expected` with a description of its values.
#[must_use]
pub fn describe_type(expected: &str) -> String {
    let mut words = expected.split(' ');
    let description = match words.next().unwrap_or_default() {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a non-negative whole number",
        "i32" | "i64" => "a whole number",
        "f32" | "f64" => "a number",
        "struct" => {
            words.next();
            "named fields"
        }
        _ => return expected.to_owned(),
    };
    let words: Vec<&str> = std::iter::once(description).chain(words).collect();
    words.join(" ")
}

/// Whether `text` looks like the name of a field rather than a generated secret, so that a message may show
/// it.
#[must_use]
pub fn is_field_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    let is_unusual = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_uppercase();
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(is_allowed)
        && text.bytes().filter(is_unusual).count() <= 3
}

/// Returns the path of a secret's file for a message, unless the secret itself seems to have been given as
/// the path.
#[must_use]
pub fn secret_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let has_key = text
        .split(|character: char| !character.is_ascii_hexdigit())
        .any(|digits| digits.len() >= KEY_DIGITS_MIN);
    if text.contains("PRIVATE KEY") || (has_key && !text.contains('/')) {
        "(not shown: the setting looks like a secret, but must be the path of a file that contains it)"
            .to_owned()
    } else {
        text.into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::{redact, secret_path};

    #[test]
    fn removes_values_and_type_names() {
        for (message, expected) in [
            (
                "invalid type: string \"a, expected b\", expected struct NewUser at line 1 column 9",
                "invalid type: string, expected named fields at line 1 column 9",
            ),
            (
                "invalid value: integer `-1`, expected u16",
                "invalid value: integer, expected a whole number from 0 to 65535",
            ),
            (
                "unknown field `colour`, expected `name`",
                "unknown field `colour`, expected `name`",
            ),
            (
                "unknown field `secret_key:hush`, expected `name`",
                "unknown field, expected `name`",
            ),
            (
                "unknown variant `wJalrXUtnFEMI`, expected `on`",
                "unknown value, expected `on`",
            ),
            ("missing field `name`", "missing field `name`"),
        ] {
            assert_eq!(redact(message), expected);
        }
    }

    #[test]
    fn hides_key_given_as_path() {
        let key = "0f".repeat(32);
        for secret in [
            &key,
            &format!("ullage-join-{key}"),
            "-----BEGIN PRIVATE KEY-----\na/b",
        ] {
            assert!(secret_path(secret.as_ref()).starts_with("(not shown"));
        }
        for path in ["kek", &format!("/run/{key}/kek")] {
            assert_eq!(secret_path(path.as_ref()), path);
        }
    }
}
