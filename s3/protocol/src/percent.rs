//! Percent-encoding as used by S3 and its signatures. Paths are decoded once, and `+` in a path is literal.
//! In a query, `+` is a space.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use std::borrow::Cow;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// Whether [`encode_into`] encodes `/`. Letters, digits and `-._~` are never encoded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Slash {
    /// Leaves `/` unchanged. Used for the path of a canonical request and for keys in listings.
    Keep,
    /// Encodes `/` as `%2F`. Used for the names and values of a canonical query.
    Encode,
}

/// Appends `bytes`, encoding all but unreserved characters as upper-case `%XX`. This is `UriEncode` from the
/// SigV4 specification.
pub fn encode_into(out: &mut String, bytes: &[u8], slash: Slash) {
    let reserved = match slash {
        Slash::Keep => RESERVED_IN_PATH,
        Slash::Encode => RESERVED,
    };
    out.extend(percent_encode(bytes, reserved));
}

/// Like [`encode_into`], but returns a new string.
pub fn encode(text: &str, slash: Slash) -> String {
    let mut out = String::with_capacity(text.len() + text.len() / 2);
    encode_into(&mut out, text.as_bytes(), slash);
    out
}

/// Decodes part of a path. Returns `None` if an escape is malformed or the result is not UTF-8. Borrows the
/// input if it has no escapes.
pub fn decode_path(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains('%') {
        return Some(Cow::Borrowed(text));
    }
    // The library would keep a malformed escape as it is.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = text.split('%').skip(1).all(is_escape);
    percent_decode_str(text).decode_utf8().ok().filter(|_| is_valid)
}

/// Decodes a query name or value. Like [`decode_path`], but `+` becomes a space.
pub fn decode_query(text: &str) -> Option<Cow<'_, str>> {
    match text.contains('+') {
        true => Some(Cow::Owned(decode_path(&text.replace('+', " "))?.into_owned())),
        false => decode_path(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_decoded_once_and_keep_plus() {
        assert_eq!(decode_path("a%2Fb+c%2525").as_deref(), Some("a/b+c%25"));
        assert_eq!(decode_path("%01%7F%E2%82%AC").as_deref(), Some("\u{1}\u{7f}€"));
        assert_eq!(decode_query("a+b%2Bc").as_deref(), Some("a b+c"));
    }

    #[test]
    fn rejects_malformed_escapes_and_invalid_utf8() {
        for text in ["%", "%4", "%zz", "%ff", "%c3%28", "a%", "%%41", "%4é"] {
            assert_eq!(decode_path(text), None, "{text}");
        }
    }

    #[test]
    fn encoding_follows_sigv4_rules() {
        assert_eq!(encode("a b/c~*é", Slash::Keep), "a%20b/c~%2A%C3%A9");
        assert_eq!(encode("a/b", Slash::Encode), "a%2Fb");
    }

    proptest::proptest! {
        #[test]
        fn encoding_round_trips(text in "\\PC{0,40}") {
            let encoded = encode(&text, Slash::Encode);
            let decoded = decode_path(&encoded);
            proptest::prop_assert_eq!(decoded.as_deref(), Some(text.as_str()));
        }
    }
}
