//! Parses If-Match and the other conditional headers, and evaluates them for reads. The conditions of a write
//! are evaluated atomically with the write itself.

use crate::error::{ErrorCode, Result, S3Error};
use crate::etag::{ETag, ETagCondition};
use crate::head::Head;
use crate::time::UnixMs;

/// The preconditions of GetObject and HeadObject.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadConditions {
    /// The ETag must be one of these.
    pub if_match: Option<ETagCondition>,
    /// The ETag must not be one of these.
    pub if_none_match: Option<ETagCondition>,
    /// The object must have been modified after this second.
    pub if_modified_since: Option<UnixMs>,
    /// The object must not have been modified after this second.
    pub if_unmodified_since: Option<UnixMs>,
    /// The range applies only if the object is unchanged.
    pub if_range: Option<IfRange>,
}

/// If-Range: one ETag or one date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IfRange {
    /// The object must have this ETag. `None` represents a weak ETag, which never matches.
    ETag(Option<ETag>),
    /// The object must have been last modified in exactly this second.
    Date(UnixMs),
}

/// The result of evaluating the preconditions against an existing object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadVerdict {
    /// Return the object.
    Proceed,
    /// 304, with ETag and Last-Modified and no body.
    NotModified,
    /// 412, naming the header whose condition failed.
    PreconditionFailed(&'static str),
}

impl ReadConditions {
    /// Parses the preconditions of a read. Invalid dates are ignored, as RFC 9110 requires.
    ///
    /// # Errors
    /// InvalidArgument for a malformed list of ETags.
    pub fn parse(head: &Head<'_>) -> Result<Self> {
        let date = |name: &'static str| -> Result<Option<UnixMs>> {
            Ok(head.header(name)?.and_then(UnixMs::parse_http_date))
        };
        let if_range = head
            .header("if-range")?
            .map(|text| match UnixMs::parse_http_date(text) {
                Some(date) => IfRange::Date(date),
                None if text.starts_with("W/") => IfRange::ETag(None),
                None => IfRange::ETag(Some(ETag::parse(text))),
            });
        Ok(Self {
            if_match: etags(head, "if-match", false)?,
            if_none_match: etags(head, "if-none-match", true)?,
            if_modified_since: date("if-modified-since")?,
            if_unmodified_since: date("if-unmodified-since")?,
            if_range,
        })
    }

    /// Evaluates the preconditions in the order of RFC 9110, section 13.2.2, as S3 does. An ETag condition
    /// overrides the corresponding date condition.
    pub fn evaluate(&self, etag: &ETag, last_modified: UnixMs) -> ReadVerdict {
        let modified = last_modified.seconds();
        match (&self.if_match, self.if_unmodified_since) {
            (Some(tags), _) if !tags.matches(etag) => return ReadVerdict::PreconditionFailed("If-Match"),
            (None, Some(since)) if modified > since.seconds() => {
                return ReadVerdict::PreconditionFailed("If-Unmodified-Since");
            }
            _ => {}
        }
        match (&self.if_none_match, self.if_modified_since) {
            (Some(tags), _) if tags.matches(etag) => ReadVerdict::NotModified,
            (None, Some(since)) if modified <= since.seconds() => ReadVerdict::NotModified,
            _ => ReadVerdict::Proceed,
        }
    }

    /// Returns whether the Range header applies to this object.
    pub fn range_applies(&self, etag: &ETag, last_modified: UnixMs) -> bool {
        match &self.if_range {
            None => true,
            Some(IfRange::ETag(expected)) => expected.as_ref() == Some(etag),
            Some(IfRange::Date(date)) => date.seconds() == last_modified.seconds(),
        }
    }
}

/// The precondition of PutObject, CompleteMultipartUpload or DeleteObject.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WriteCondition {
    /// Unconditional.
    #[default]
    Always,
    /// Conditional on the current object.
    If {
        /// If-Match: an object must exist, and its ETag must be one of these.
        matches: Option<ETagCondition>,
        /// If-None-Match: no object with one of these ETags may exist. With `*`, no object may exist at all.
        matches_none: Option<ETagCondition>,
    },
}

impl WriteCondition {
    /// Creates a condition with only If-Match.
    pub fn if_match(tags: ETagCondition) -> Self {
        Self::If {
            matches: Some(tags),
            matches_none: None,
        }
    }

    /// Creates a condition with only `If-None-Match: *`.
    pub fn if_absent() -> Self {
        Self::If {
            matches: None,
            matches_none: Some(ETagCondition::Any),
        }
    }

    /// Parses the preconditions that S3 supports for writes.
    ///
    /// # Errors
    /// NotImplemented for If-Unmodified-Since, InvalidArgument for a malformed list of ETags.
    pub fn parse(head: &Head<'_>) -> Result<Self> {
        reject_date_condition(head)?;
        match (
            etags(head, "if-match", false)?,
            etags(head, "if-none-match", true)?,
        ) {
            (None, None) => Ok(Self::Always),
            (matches, matches_none) => Ok(Self::If {
                matches,
                matches_none,
            }),
        }
    }

    /// Parses the precondition of a delete, which supports only If-Match.
    ///
    /// # Errors
    /// As [`WriteCondition::parse`], and NotImplemented for If-None-Match.
    pub fn parse_delete(head: &Head<'_>) -> Result<Self> {
        match Self::parse(head)? {
            Self::If {
                matches_none: Some(_),
                ..
            } => Err(S3Error::unsupported_header("If-None-Match")),
            condition => Ok(condition),
        }
    }

    /// Evaluates the condition against the current version's ETag, or against `None` if there is no object.
    pub fn holds(&self, etag: Option<&ETag>) -> bool {
        let Self::If {
            matches,
            matches_none,
        } = self
        else {
            return true;
        };
        let is_listed = |tags: &ETagCondition| etag.is_some_and(|etag| tags.matches(etag));
        matches.as_ref().is_none_or(is_listed) && !matches_none.as_ref().is_some_and(is_listed)
    }

    /// Returns the error for a failed condition. As in S3, this is NoSuchKey for If-Match on a missing
    /// object, and otherwise PreconditionFailed. If both headers were sent, the error names the more likely
    /// cause: If-Match, unless its value is `*`.
    pub fn failure_error(&self, exists: bool) -> S3Error {
        match self {
            Self::If { matches: Some(_), .. } if !exists => ErrorCode::NoSuchKey.into(),
            Self::If {
                matches: Some(ETagCondition::OneOf(_)),
                ..
            }
            | Self::If {
                matches: Some(_),
                matches_none: None,
            } => S3Error::precondition("If-Match"),
            Self::If { .. } | Self::Always => S3Error::precondition("If-None-Match"),
        }
    }
}

/// The preconditions of a delete, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteCondition {
    /// If-Match, which requires the object to exist. A missing object satisfies the other conditions.
    pub tags: WriteCondition,
    /// `x-amz-if-match-size`
    pub bytes: Option<u64>,
    /// `x-amz-if-match-last-modified-time`, compared to the second.
    pub modified: Option<UnixMs>,
}

impl DeleteCondition {
    /// Parses the headers of DeleteObject.
    ///
    /// # Errors
    /// As [`WriteCondition::parse_delete`]. An invalid size or time is InvalidArgument, because ignoring it
    /// would make the delete unconditional.
    pub fn parse(head: &Head<'_>) -> Result<Self> {
        let header = |name| Ok::<_, S3Error>(head.amz(name)?.filter(|text| !text.is_empty()));
        let (bytes, modified) = (header(IF_MATCH_SIZE)?, header(IF_MATCH_TIME)?);
        Ok(Self {
            tags: WriteCondition::parse_delete(head)?,
            bytes: bytes.map(|text| parse_size(IF_MATCH_SIZE, text)).transpose()?,
            modified: modified.map(|text| parse_time(IF_MATCH_TIME, text)).transpose()?,
        })
    }

    /// Evaluates the conditions against an object's ETag, size and Last-Modified, or against `None` if there
    /// is no object.
    pub fn holds(&self, object: Option<(&ETag, u64, UnixMs)>) -> bool {
        self.tags.holds(object.map(|(etag, ..)| etag))
            && object.is_none_or(|(_, bytes, modified)| {
                self.bytes.is_none_or(|expected| expected == bytes)
                    && self
                        .modified
                        .is_none_or(|expected| expected.seconds() == modified.seconds())
            })
    }

    /// Returns the header to name in the error: the first one that the request contains.
    pub fn name(&self) -> &'static str {
        match self {
            Self {
                tags: WriteCondition::If { .. },
                ..
            } => "If-Match",
            Self {
                modified: Some(_), ..
            } => IF_MATCH_TIME,
            _ => IF_MATCH_SIZE,
        }
    }

    /// Returns the error for a failed condition.
    pub fn failure_error(&self, exists: bool) -> S3Error {
        match exists {
            true => S3Error::precondition(self.name()),
            false => self.tags.failure_error(false),
        }
    }
}

const IF_MATCH_SIZE: &str = "x-amz-if-match-size";
const IF_MATCH_TIME: &str = "x-amz-if-match-last-modified-time";

/// Parses an expected object size. Fails with InvalidArgument for the argument `name`.
pub(crate) fn parse_size(name: &'static str, text: &str) -> Result<u64> {
    let digits = text.bytes().all(|b| b.is_ascii_digit());
    text.parse()
        .ok()
        .filter(|_| digits)
        .ok_or_else(|| S3Error::argument(name, text, "The size must be a number of bytes"))
}

/// Parses an expected Last-Modified time. Fails with InvalidArgument for the argument `name`.
pub(crate) fn parse_time(name: &'static str, text: &str) -> Result<UnixMs> {
    UnixMs::parse_http_date(text)
        .ok_or_else(|| S3Error::argument(name, text, "The time must be an HTTP date, as in Last-Modified"))
}

/// Rejects If-Unmodified-Since on a write, because ignoring it would make the write unconditional.
/// If-Modified-Since applies only to reads (RFC 9110, section 13.1.3).
fn reject_date_condition(head: &Head<'_>) -> Result<()> {
    let name = "if-unmodified-since";
    match head.header(name)? {
        Some(text) if !text.trim().is_empty() => Err(S3Error::unsupported_header(name)),
        _ => Ok(()),
    }
}

/// Rejects all conditional headers, for operations that do not support them.
pub fn reject_all(head: &Head<'_>) -> Result<()> {
    reject_date_condition(head)?;
    for name in ["if-match", "if-none-match"] {
        if head
            .list_header(name)?
            .is_some_and(|text| !text.trim().is_empty())
        {
            return Err(S3Error::unsupported_header(name));
        }
    }
    Ok(())
}

fn etags(head: &Head<'_>, name: &'static str, keep_weak: bool) -> Result<Option<ETagCondition>> {
    // Clients send the header with an empty value when they have no ETag.
    head.list_header(name)?
        .filter(|text| !text.trim().is_empty())
        .map(|text| ETagCondition::parse(name, &text, keep_weak))
        .transpose()
}

/// Parses the preconditions on a source object from the headers with these names.
pub(crate) fn parse_source_conditions(
    head: &Head<'_>,
    [if_match, if_none_match, if_modified_since, if_unmodified_since]: [&'static str; 4],
) -> Result<ReadConditions> {
    let etags = |name: &'static str, keep_weak| -> Result<Option<ETagCondition>> {
        head.amz(name)?
            .map(|text| ETagCondition::parse(name, text, keep_weak))
            .transpose()
    };
    let date = |name: &'static str| -> Result<Option<UnixMs>> {
        let Some(text) = head.amz(name)? else {
            return Ok(None);
        };
        let date = UnixMs::parse_http_date(text);
        date.map(Some)
            .ok_or_else(|| S3Error::argument(name, text, "The date is not a valid HTTP date."))
    };
    Ok(ReadConditions {
        if_match: etags(if_match, false)?,
        if_none_match: etags(if_none_match, true)?,
        if_modified_since: date(if_modified_since)?,
        if_unmodified_since: date(if_unmodified_since)?,
        if_range: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::Endpoint;
    use crate::testing::parts;

    const BEFORE: &str = "Wed, 21 Oct 2015 07:27:59 GMT";

    const SAME: &str = "Wed, 21 Oct 2015 07:28:00 GMT";

    /// Evaluates against an object with the ETag `a`, last modified at 07:28:00.5.
    fn check_read(headers: &[(&str, &str)], expected: ReadVerdict) {
        let parts = parts("GET", "/b/k", headers);
        let endpoint = Endpoint::default();
        let conditions = ReadConditions::parse(&Head::parse(&parts, &endpoint).unwrap()).unwrap();
        let verdict = conditions.evaluate(&ETag::parse("a"), UnixMs(1_445_412_480_500));
        assert_eq!(verdict, expected, "{headers:?}");
    }

    #[test]
    fn read_conditions_are_evaluated_in_rfc_order() {
        use ReadVerdict::{NotModified, PreconditionFailed, Proceed};
        check_read(&[], Proceed);
        check_read(&[("if-match", ""), ("if-none-match", "")], Proceed);
        check_read(&[("if-match", "\"a\"")], Proceed);
        check_read(&[("if-match", "\"b\", \"a\"")], Proceed);
        check_read(&[("if-match", "\"b\""), ("if-match", "\"a\"")], Proceed);
        check_read(&[("if-match", "*")], Proceed);
        check_read(&[("if-match", "\"b\"")], PreconditionFailed("If-Match"));
        check_read(&[("if-match", "W/\"a\"")], PreconditionFailed("If-Match"));
        check_read(&[("if-none-match", "W/\"a\"")], NotModified);
        check_read(&[("if-none-match", "a")], NotModified);
        check_read(&[("if-none-match", "b")], Proceed);
        check_read(&[("if-modified-since", SAME)], NotModified);
        check_read(&[("if-modified-since", BEFORE)], Proceed);
        check_read(&[("if-modified-since", "garbage")], Proceed);
        check_read(&[("if-unmodified-since", SAME)], Proceed);
        check_read(
            &[("if-unmodified-since", BEFORE)],
            PreconditionFailed("If-Unmodified-Since"),
        );
        // The two combinations that S3's API reference describes.
        check_read(&[("if-match", "a"), ("if-unmodified-since", BEFORE)], Proceed);
        check_read(
            &[("if-none-match", "a"), ("if-modified-since", BEFORE)],
            NotModified,
        );
        check_read(&[("if-none-match", "b"), ("if-modified-since", SAME)], Proceed);
        // 412 takes precedence over 304.
        check_read(
            &[("if-match", "b"), ("if-none-match", "a")],
            PreconditionFailed("If-Match"),
        );
    }

    fn check_write(headers: &[(&str, &str)], expected: std::result::Result<WriteCondition, ErrorCode>) {
        let parts = parts("PUT", "/b/k", headers);
        let endpoint = Endpoint::default();
        let head = Head::parse(&parts, &endpoint).unwrap();
        assert_eq!(
            WriteCondition::parse(&head).map_err(|e| e.code()),
            expected,
            "{headers:?}"
        );
    }

    #[test]
    fn writes_support_the_same_conditions_as_s3() {
        let tag = |text| ETagCondition::OneOf(vec![ETag::parse(text)]);
        let a = || WriteCondition::if_match(tag("a"));
        let both = |matches: ETagCondition, matches_none: ETagCondition| WriteCondition::If {
            matches: Some(matches),
            matches_none: Some(matches_none),
        };
        check_write(&[], Ok(WriteCondition::Always));
        check_write(&[("if-none-match", "*")], Ok(WriteCondition::if_absent()));
        check_write(&[("if-match", "\"a\"")], Ok(a()));
        check_write(
            &[("if-match", "*")],
            Ok(WriteCondition::if_match(ETagCondition::Any)),
        );
        let none_match = |text| WriteCondition::If {
            matches: None,
            matches_none: Some(tag(text)),
        };
        check_write(&[("if-none-match", "\"a\"")], Ok(none_match("a")));
        check_write(&[("if-none-match", "W/\"a\"")], Ok(none_match("a")));
        check_write(
            &[("if-match", "\"a\""), ("if-none-match", "\"b\"")],
            Ok(both(tag("a"), tag("b"))),
        );
        check_write(
            &[
                ("if-match", ""),
                ("if-none-match", " "),
                ("if-unmodified-since", ""),
            ],
            Ok(WriteCondition::Always),
        );
        check_write(&[("if-modified-since", SAME)], Ok(WriteCondition::Always));
        check_write(&[("if-unmodified-since", SAME)], Err(ErrorCode::NotImplemented));
        assert_eq!(a().failure_error(false).code(), ErrorCode::NoSuchKey);
        let error_for = |condition: WriteCondition| condition.failure_error(true);
        assert_eq!(error_for(a()), S3Error::precondition("If-Match"));
        assert_eq!(
            error_for(both(tag("a"), tag("b"))),
            S3Error::precondition("If-Match")
        );
        let contradiction = both(ETagCondition::Any, ETagCondition::Any);
        assert_eq!(error_for(contradiction), S3Error::precondition("If-None-Match"));
    }

    #[test]
    fn if_range_uses_strong_comparison() {
        let check = |text: &str, expected: bool| {
            let parts = parts("GET", "/b/k", &[("if-range", text)]);
            let endpoint = Endpoint::default();
            let conditions = ReadConditions::parse(&Head::parse(&parts, &endpoint).unwrap()).unwrap();
            let got = conditions.range_applies(&ETag::parse("a"), UnixMs(1_445_412_480_500));
            assert_eq!(got, expected, "{text}");
        };
        check("\"a\"", true);
        check("\"b\"", false);
        check("W/\"a\"", false);
        check(SAME, true);
        check(BEFORE, false);
    }
}
