//! ETags, which are derived from MD5 digests, sent in quotes, and compared as opaque strings.

use crate::error::{ErrorCode, Result, S3Error};
use crate::md5::Md5Digest;

/// An entity tag without its quotes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ETag(String);

impl ETag {
    /// Returns the ETag of a part or a single-part object.
    #[inline]
    pub fn from_md5(digest: &Md5Digest) -> Self {
        Self(hex::encode(digest))
    }

    /// Parses an ETag from a client, with or without quotes.
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        let inner = text
            .strip_prefix('"')
            .and_then(|t| t.strip_suffix('"'))
            .unwrap_or(text);
        Self(inner.to_owned())
    }

    /// Returns the ETag without quotes.
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the ETag in quotes, for a header or XML element.
    pub fn quoted(&self) -> String {
        format!("\"{}\"", self.0)
    }

    /// Returns the MD5, if this is the ETag of a part or a single-part object.
    pub fn md5(&self) -> Option<Md5Digest> {
        let mut digest = [0; 16];
        hex::decode_to_slice(&self.0, &mut digest).ok()?;
        Some(digest)
    }
}

/// The value of If-Match or If-None-Match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ETagCondition {
    /// `*`: matches any object.
    Any,
    /// Matches any of these ETags.
    OneOf(Vec<ETag>),
}

impl ETagCondition {
    /// Parses a list of ETags. If-None-Match compares weak tags like strong ones, whereas they never match in
    /// If-Match (RFC 9110, section 13.1), so set `keep_weak` only for If-None-Match.
    ///
    /// # Errors
    /// InvalidArgument for an empty list or mismatched quotes.
    pub fn parse(header: &'static str, text: &str, keep_weak: bool) -> Result<Self> {
        let text = text.trim();
        if text == "*" {
            return Ok(Self::Any);
        }
        let bad = || S3Error::argument(header, text, "The ETag list is not valid");
        let mut tags = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let (weak, after) = rest
                .strip_prefix("W/")
                .map_or((false, rest), |after| (true, after));
            let (tag, after) = match after.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').ok_or_else(bad)?,
                // Some clients send a tag without quotes or with only the closing quote, and S3 accepts that.
                None => after.split_at(after.find(',').unwrap_or(after.len())),
            };
            let tag = tag.trim().trim_end_matches('"');
            if !weak || keep_weak {
                tags.push(ETag(tag.to_owned()));
            }
            rest = match after.trim_start() {
                "" => "",
                after => after.strip_prefix(',').ok_or_else(bad)?.trim_start(),
            };
        }
        if tags.is_empty() && !text.contains("W/") {
            return Err(S3Error::from(ErrorCode::InvalidArgument).with("ArgumentName", header));
        }
        Ok(Self::OneOf(tags))
    }

    /// Returns whether `etag` matches.
    pub fn matches(&self, etag: &ETag) -> bool {
        match self {
            Self::Any => true,
            Self::OneOf(tags) => tags.contains(etag),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_etag_of_a_single_part_is_an_md5() {
        let digest = crate::md5::md5(b"a");
        assert_eq!(ETag::from_md5(&digest).md5(), Some(digest));
        assert_eq!(ETag::parse(&format!("{}-2", hex::encode(digest))).md5(), None);
        assert_eq!(ETag::parse(" \"x\" "), ETag::parse("x"));
    }

    #[test]
    fn parses_quoted_unquoted_and_weak_etag_lists() {
        let check = |text: &str, weak: bool, expected: &[&str]| {
            let tags = expected.iter().map(|t| ETag((*t).to_owned())).collect();
            assert_eq!(
                ETagCondition::parse("if-match", text, weak),
                Ok(ETagCondition::OneOf(tags)),
                "{text}"
            );
        };
        check("\"a\"", true, &["a"]);
        check("a", true, &["a"]);
        check("\"a\" , \"b,c\",W/\"d\",e", true, &["a", "b,c", "d", "e"]);
        check("\"a\",W/\"d\"", false, &["a"]);
        check("W/\"d\"", false, &[]);
        assert_eq!(
            ETagCondition::parse("if-match", " * ", false),
            Ok(ETagCondition::Any)
        );
        for text in ["", "\"a", "\"a\"b\""] {
            assert!(ETagCondition::parse("if-match", text, true).is_err(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn parsing_terminates_without_panicking(text in "[W/\",* a-c]{0,40}") {
            let _ = ETagCondition::parse("if-match", &text, true);
        }
    }
}
