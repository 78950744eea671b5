//! Decodes text files that users have saved. Editors and shells may add a byte order mark or write UTF-16.
//! This is not for files that Ullage writes itself.

use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

/// The Unicode byte order mark.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Why bytes cannot be decoded as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// The byte order mark indicates UTF-32.
    #[error("it is encoded as UTF-32. Save it as UTF-8")]
    Utf32,
    /// The text has an incomplete code unit or an unpaired surrogate.
    #[error("it has a UTF-16 byte order mark, but is not valid UTF-16. Save it as UTF-8")]
    DamagedUtf16,
    /// The text contains zero bytes.
    #[error("it is UTF-16 without a byte order mark, or is not a text file. Save it as UTF-8")]
    ZeroBytes,
    /// The text probably uses a single-byte code page, as Windows and old editors do. There is no way to
    /// detect which one.
    #[error("line {line} is not UTF-8 (it may be Windows-1252 or Latin-1). Save it as UTF-8")]
    CodePage {
        /// Counted from 1.
        line: usize,
    },
}

/// Decodes `bytes` and strips the byte order mark. Accepts UTF-8 with or without a mark, and UTF-16 with one.
/// A line that ends in CR alone gets LF instead, because most parsers know only LF and CRLF.
///
/// # Errors
/// Returns the actual encoding, as far as it can be detected.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(EncodingError::Utf32),
        _ if encoding == UTF_8 => utf8(&bytes[mark_bytes..]),
        // This allocates only once, so it leaves no copies of secrets in memory.
        _ => encoding
            .decode_without_bom_handling_and_without_replacement(&bytes[mark_bytes..])
            .ok_or(EncodingError::DamagedUtf16),
    };
    text.map(replace_lone_carriage_returns)
}

fn replace_lone_carriage_returns(mut text: Cow<'_, str>) -> Cow<'_, str> {
    let mut next = 0;
    while let Some(offset) = text[next..].find('\r') {
        next += offset + 1;
        if !text[next..].starts_with('\n') {
            text.to_mut().replace_range(next - 1..next, "\n");
        }
    }
    text
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    if bytes.contains(&0) {
        return Err(EncodingError::ZeroBytes);
    }
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let before = &bytes[..error.valid_up_to()];
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        EncodingError::CodePage { line }
    })?;
    Ok(Cow::Borrowed(text))
}

/// Strips the byte order mark from text that is already decoded.
#[must_use]
pub fn strip_byte_order_mark(text: &str) -> &str {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Trims the byte order marks, spaces and line endings that a file or a variable may have around a single
/// value, such as a key.
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || character == BYTE_ORDER_MARK)
}

#[cfg(test)]
mod tests {
    use super::{EncodingError, decode, strip_byte_order_mark, trimmed};

    const TEXT: &str = "price = 1 # 7 €, 🍷\r\nname = \"Kühe\"\r\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn decodes_same_text_from_utf8_and_utf16() {
        let marked = format!("\u{feff}{TEXT}");
        for saved in [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&saved).as_deref(), Ok(TEXT), "{saved:02x?}");
        }
        assert_eq!(decode(b"a\r\rb\r\nc\r").as_deref(), Ok("a\n\nb\r\nc\n"));
        for empty in [&b""[..], b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"] {
            assert_eq!(decode(empty).as_deref(), Ok(""));
        }
    }

    #[test]
    fn error_names_unsupported_encoding() {
        let utf32 = |bytes: fn(u32) -> [u8; 4]| -> Vec<u8> {
            let marked = "\u{feff}a = 1\n".chars();
            marked.flat_map(|character| bytes(character.into())).collect()
        };
        let half = [b"\xff\xfe", &utf16("a", u16::to_le_bytes)[..], b"b"].concat();
        for (saved, expected, encoding) in [
            (utf32(u32::to_le_bytes), EncodingError::Utf32, "UTF-32"),
            (utf32(u32::to_be_bytes), EncodingError::Utf32, "UTF-32"),
            (utf16(TEXT, u16::to_le_bytes), EncodingError::ZeroBytes, "UTF-16"),
            (utf16(TEXT, u16::to_be_bytes), EncodingError::ZeroBytes, "UTF-16"),
            (half, EncodingError::DamagedUtf16, "UTF-16"),
            (
                b"\xff\xfe\x00\xd8".to_vec(),
                EncodingError::DamagedUtf16,
                "UTF-16",
            ),
            (
                b"a = 1\nb = \"K\xfche\"\n".to_vec(),
                EncodingError::CodePage { line: 2 },
                "Windows-1252",
            ),
        ] {
            let error = decode(&saved).expect_err("the encoding should be rejected");
            assert_eq!(error, expected, "{saved:02x?}");
            assert!(error.to_string().contains(encoding), "{error}");
        }
    }

    #[test]
    fn strips_byte_order_marks_and_line_endings() {
        assert_eq!(strip_byte_order_mark("\u{feff}{}\n"), "{}\n");
        for text in [
            "key",
            "key\n",
            "key\r\n\r\n",
            "\u{feff}key\r\n",
            "\r\n\u{feff} key \n",
        ] {
            assert_eq!(trimmed(text), "key", "{text:?}");
        }
        assert_eq!(trimmed("\u{feff}\r\n"), "");
    }
}
