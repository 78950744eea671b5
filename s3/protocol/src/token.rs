//! Continuation tokens. A token is a tagged position encoded in base64, and is opaque to clients. Tokens
//! contain no secret and confer no access: a client that forges one only starts at a different position in a
//! bucket that it may already list.

use crate::error::{Result, S3Error};
use crate::limits::KEY_BYTES_MAX;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;

/// Where the next page of a listing begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// After this key (or bucket name).
    AfterKey(String),
    /// After all keys with this common prefix.
    AfterPrefix(String),
}

impl Position {
    /// Returns the key or prefix.
    pub fn text(&self) -> &str {
        match self {
            Self::AfterKey(text) | Self::AfterPrefix(text) => text,
        }
    }

    /// Encodes the position as a continuation token.
    pub fn encode(&self) -> String {
        let tag = match self {
            Self::AfterKey(_) => b'k',
            Self::AfterPrefix(_) => b'p',
        };
        let mut bytes = Vec::with_capacity(self.text().len() + 2);
        // The leading byte is the version.
        bytes.extend_from_slice(&[1, tag]);
        bytes.extend_from_slice(self.text().as_bytes());
        BASE64.encode(bytes)
    }

    /// Decodes a continuation token.
    ///
    /// # Errors
    /// InvalidArgument if the token was not produced by [`Position::encode`].
    pub fn decode(token: &str) -> Result<Self> {
        let bad = || {
            S3Error::argument(
                "continuation-token",
                token,
                "The continuation token provided is incorrect",
            )
        };
        if token.len() > (KEY_BYTES_MAX + 2) * 4 / 3 + 4 {
            return Err(bad());
        }
        let bytes = BASE64.decode(token).map_err(|_| bad())?;
        let (head, text) = bytes.split_first_chunk::<2>().ok_or_else(bad)?;
        let text = std::str::from_utf8(text).map_err(|_| bad())?.to_owned();
        match head {
            [1, b'k'] => Ok(Self::AfterKey(text)),
            [1, b'p'] => Ok(Self::AfterPrefix(text)),
            _ => Err(bad()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn tokens_round_trip(text in "\\PC{0,40}") {
            for position in [Position::AfterKey(text.clone()), Position::AfterPrefix(text)] {
                proptest::prop_assert_eq!(Position::decode(&position.encode()), Ok(position));
            }
        }

        #[test]
        fn decoding_never_panics(token in "[A-Za-z0-9_=+/-]{0,30}") {
            let _ = Position::decode(&token);
        }
    }

    #[test]
    fn rejects_invalid_tokens() {
        for token in ["", "a", "AAAA", "!!", &"A".repeat(5000)] {
            assert!(Position::decode(token).is_err(), "{token}");
        }
    }
}
