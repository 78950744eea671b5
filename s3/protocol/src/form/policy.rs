//! The policy document of a POST form, with which the signer restricts the form's fields. See the Amazon S3
//! API reference, "POST policy".

use super::FormFields;
use crate::error::{ErrorCode, Result, S3Error};
use crate::limits;
use crate::time::UnixMs;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserialize;
use serde_json::{Map, Value};

/// The fields that need no condition: the policy, its signature and the file.
const EXEMPT_FIELDS: [&str; 5] = ["policy", "x-amz-signature", "awsaccesskeyid", "signature", "file"];
/// Fields with this prefix need no condition and have no effect.
const IGNORED_PREFIX: &str = "x-ignore-";
/// Checksum fields need no condition. The signer rarely knows their values, and they can only cause a
/// mismatching file to be rejected.
const CHECKSUM_PREFIX: &str = "x-amz-checksum-";

/// A parsed POST policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostPolicy {
    expiration: UnixMs,
    conditions: Vec<Condition>,
    /// The minimum and maximum file size, in bytes.
    length: Option<(u64, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Condition {
    /// In lower case, without `$`.
    field: String,
    matcher: FieldMatcher,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum FieldMatcher {
    Exactly(String),
    StartsWith(String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    expiration: String,
    conditions: Vec<Value>,
}

impl PostPolicy {
    /// Parses the form's policy field, which is base64-encoded JSON. Fails with InvalidPolicyDocument.
    pub fn parse(text: &str) -> Result<Self> {
        // Many base64 encoders insert line breaks.
        let json = BASE64
            .decode(text.split_ascii_whitespace().collect::<String>())
            .map_err(|_| invalid("Invalid Policy: not base64."))?;
        let document: Document = serde_json::from_slice(&strict_json(&json))
            .map_err(|error| invalid(format!("Invalid Policy: Invalid JSON: {error}.")))?;
        let expiration = expiration(&document.expiration)
            .ok_or_else(|| invalid("Invalid Policy: Invalid 'expiration' value."))?;
        let mut policy = Self {
            expiration,
            conditions: Vec::new(),
            length: None,
        };
        if document.conditions.is_empty() {
            return Err(invalid("Invalid Policy: 'conditions' must not be empty."));
        }
        for condition in document.conditions {
            match condition {
                Value::Object(pairs) if !pairs.is_empty() => policy.add_pairs(pairs)?,
                Value::Array(parts) => policy.add_list(&parts)?,
                _ => return Err(invalid_condition()),
            }
        }
        Ok(policy)
    }

    /// Adds exact-match conditions of the form `{"field": "value"}`.
    fn add_pairs(&mut self, pairs: Map<String, Value>) -> Result<()> {
        for (field, value) in pairs {
            let Value::String(value) = value else {
                return Err(invalid_condition());
            };
            self.conditions.push(Condition {
                field: field.to_ascii_lowercase(),
                matcher: FieldMatcher::Exactly(value),
            });
        }
        Ok(())
    }

    /// Adds a condition of the form `["eq", "$field", "value"]`, `["starts-with", "$field", "value"]` or
    /// `["content-length-range", 1, 10]`.
    fn add_list(&mut self, parts: &[Value]) -> Result<()> {
        let [Value::String(operator), first, second] = parts else {
            return Err(invalid_condition());
        };
        if operator.eq_ignore_ascii_case("content-length-range") {
            let (min, max) = number(first).zip(number(second)).ok_or_else(invalid_condition)?;
            // The size must be within every range, so intersect them.
            let (previous_min, previous_max) = self.length.unwrap_or((0, u64::MAX));
            self.length = Some((min.max(previous_min), max.min(previous_max)));
            return Ok(());
        }
        let (Value::String(field), Value::String(value)) = (first, second) else {
            return Err(invalid_condition());
        };
        let field = field.strip_prefix('$').ok_or_else(invalid_condition)?;
        let matcher = match operator.to_ascii_lowercase().as_str() {
            "eq" => FieldMatcher::Exactly(value.clone()),
            "starts-with" => FieldMatcher::StartsWith(value.clone()),
            _ => return Err(invalid_condition()),
        };
        self.conditions.push(Condition {
            field: field.to_ascii_lowercase(),
            matcher,
        });
        Ok(())
    }

    /// Checks that the policy allows this form at time `now`. Every condition must hold, and every field must
    /// be covered by a condition. The request's bucket counts as a field even if the form does not include
    /// it. Fails with AccessDenied.
    pub fn check(&self, fields: &FormFields, bucket: &str, now: UnixMs) -> Result<()> {
        if now > self.expiration {
            return Err(denied("Invalid according to Policy: Policy expired."));
        }
        let value = |field: &str| match field {
            "bucket" => bucket,
            // A missing field is treated as empty.
            field => fields.get(field).unwrap_or(""),
        };
        for condition in &self.conditions {
            if !condition.holds(value(&condition.field)) {
                let message = format!("Invalid according to Policy: Policy Condition failed: {condition}");
                // The condition's value can be a session token or an SSE-C key.
                let reason = format!("the form's policy condition on {} is not met", condition.field);
                return Err(denied(message).with_private_reason(&reason));
            }
        }
        let is_covered = |name: &str| {
            EXEMPT_FIELDS.contains(&name)
                || name.starts_with(IGNORED_PREFIX)
                || name.starts_with(CHECKSUM_PREFIX)
                || self.conditions.iter().any(|condition| condition.field == name)
        };
        let mut names = std::iter::once("bucket").chain(fields.names());
        match names.find(|name| !is_covered(name)) {
            None => Ok(()),
            Some(name) => Err(denied(format!(
                "Invalid according to Policy: Extra input fields: {name}"
            ))),
        }
    }

    /// Returns the minimum and maximum file size, in bytes.
    pub fn length_range(&self) -> (u64, u64) {
        let (min, max) = self.length.unwrap_or((0, u64::MAX));
        (min, max.min(limits::PUT_BYTES_MAX))
    }
}

impl Condition {
    fn holds(&self, value: &str) -> bool {
        match &self.matcher {
            FieldMatcher::Exactly(expected) => value == expected,
            // The field may list several content types, each of which must match.
            FieldMatcher::StartsWith(start) if self.field == "content-type" => value
                .split(',')
                .all(|one| one.trim_start().starts_with(start.as_str())),
            FieldMatcher::StartsWith(start) => value.starts_with(start.as_str()),
        }
    }
}

impl std::fmt::Display for Condition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (operator, value) = match &self.matcher {
            FieldMatcher::Exactly(value) => ("eq", value),
            FieldMatcher::StartsWith(value) => ("starts-with", value),
        };
        write!(f, "[\"{operator}\", \"${}\", {value:?}]", self.field)
    }
}

/// Converts S3's JSON extensions to strict JSON: the escapes `\$` and `\v`, and trailing commas.
fn strict_json(policy: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(policy.len());
    let mut bytes = policy
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(policy)
        .iter();
    let mut in_string = false;
    while let Some(&byte) = bytes.next() {
        match byte {
            b'\\' if in_string => match bytes.next() {
                Some(b'$') => json.push(b'$'),
                Some(b'v') => json.extend_from_slice(br"\u000b"),
                other => json.extend([&byte].into_iter().chain(other)),
            },
            b',' if !in_string && matches!(bytes.as_slice().trim_ascii_start(), [b']' | b'}', ..]) => {}
            _ => {
                in_string ^= byte == b'"';
                json.push(byte);
            }
        }
    }
    json
}

/// Parses a number, or a string that contains one, as some signers write it.
fn number(value: &Value) -> Option<u64> {
    match value {
        Value::String(text) => text.parse().ok(),
        value => value.as_u64(),
    }
}

/// Parses `2007-12-01T12:00:00.000Z`, with or without the fraction.
fn expiration(text: &str) -> Option<UnixMs> {
    let (whole, fraction) = text.strip_suffix('Z')?.split_at_checked(19)?;
    let digits = fraction.strip_prefix('.').unwrap_or("0");
    let is_fraction = (fraction.is_empty() || !digits.is_empty())
        && (fraction.is_empty() || fraction.starts_with('.'))
        && digits.bytes().all(|byte| byte.is_ascii_digit());
    let separators = [(4, b'-'), (7, b'-'), (10, b'T'), (13, b':'), (16, b':')];
    let bytes = whole.as_bytes();
    if !is_fraction || separators.iter().any(|(at, separator)| bytes[*at] != *separator) {
        return None;
    }
    let basic: String = whole.chars().filter(|c| !matches!(c, '-' | ':')).collect();
    UnixMs::parse_amz_date(&(basic + "Z"))
}

fn invalid(message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    S3Error::new(ErrorCode::InvalidPolicyDocument, message)
}

fn invalid_condition() -> S3Error {
    invalid("Invalid Policy: Invalid Condition.")
}

fn denied(message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    S3Error::new(ErrorCode::AccessDenied, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::{Strategy as _, any};

    const NOW: UnixMs = UnixMs(1_445_412_480_000);

    fn policy(conditions: &str) -> Result<PostPolicy> {
        let json = format!(r#"{{"expiration": "2015-10-22T00:00:00.000Z", "conditions": [{conditions}]}}"#);
        PostPolicy::parse(&BASE64.encode(json))
    }

    fn fields(pairs: &[(&str, &str)]) -> FormFields {
        let mut fields = FormFields::default();
        for (name, value) in pairs {
            fields.add(name, (*value).to_owned()).unwrap();
        }
        fields
    }

    fn check(conditions: &str, pairs: &[(&str, &str)], allowed: bool) {
        let checked = policy(conditions).unwrap().check(&fields(pairs), "cask", NOW);
        let expected = if allowed {
            Ok(())
        } else {
            Err(ErrorCode::AccessDenied)
        };
        assert_eq!(
            checked.map_err(|error| error.code()),
            expected,
            "{conditions} {pairs:?}"
        );
    }

    #[test]
    fn requires_all_fields_covered_and_all_conditions_met() {
        let both = r#"{"bucket": "cask"}, ["starts-with", "$key", "user/"]"#;
        check(both, &[("key", "user/a")], true);
        check(both, &[("key", "other")], false);
        check(both, &[("key", "user/a"), ("acl", "private")], false);
        check(
            both,
            &[
                ("key", "user/a"),
                ("x-ignore-me", "1"),
                ("Policy", "p"),
                ("X-Amz-Signature", "s"),
            ],
            true,
        );
        check(both, &[], false);
        // A policy that names no bucket, or another bucket, does not apply to this one.
        check(r#"{"key": "k"}"#, &[("key", "k")], false);
        check(r#"{"bucket": "other"}, {"key": "k"}"#, &[("key", "k")], false);
        check(
            r#"{"bucket": "other"}, {"key": "k"}"#,
            &[("key", "k"), ("bucket", "other")],
            false,
        );
        let many =
            r#"["eq", "$Bucket", "cask"], ["EQ", "$KEY", "k"], {"x-amz-meta-a": "1", "acl": "private"}"#;
        check(
            many,
            &[("Key", "k"), ("X-Amz-Meta-A", "1"), ("acl", "private")],
            true,
        );
        check(many, &[("key", "k"), ("x-amz-meta-a", "1")], false);
        let any_type = r#"{"bucket": "cask"}, {"key": "k"}, ["starts-with", "$Content-Type", "image/"]"#;
        check(
            any_type,
            &[("key", "k"), ("content-type", "image/png, image/gif")],
            true,
        );
        check(
            any_type,
            &[("key", "k"), ("content-type", "image/png,text/html")],
            false,
        );
        check(any_type, &[("key", "k")], false);
        let anything = r#"{"bucket": "cask"}, {"key": "k"}, ["starts-with", "$x-amz-meta-a", ""]"#;
        check(anything, &[("key", "k")], true);
        check(anything, &[("key", "k"), ("x-amz-meta-a", "b")], true);
    }

    #[test]
    fn policies_expire() {
        let policy = policy(r#"{"bucket": "cask"}, {"key": "k"}"#).unwrap();
        let form = fields(&[("key", "k")]);
        let end = expiration("2015-10-22T00:00:00Z").unwrap();
        assert_eq!(policy.check(&form, "cask", end), Ok(()));
        assert!(policy.check(&form, "cask", UnixMs(end.0 + 1000)).is_err());
    }

    #[test]
    fn length_ranges_are_intersected() {
        let range = |conditions: &str| policy(conditions).map(|policy| policy.length_range()).ok();
        assert_eq!(range(r#"{"key": "k"}"#), Some((0, limits::PUT_BYTES_MAX)));
        assert_eq!(range(r#"["content-length-range", 2, 10]"#), Some((2, 10)));
        assert_eq!(
            range(r#"["content-length-range", "2", "10"], ["content-length-range", 0, 5]"#),
            Some((2, 5))
        );
        for wrong in ["-1, 5", "0, 1.5", "0", "null, 5", "0, 5, 6"] {
            assert_eq!(
                range(&format!(r#"["content-length-range", {wrong}]"#)),
                None,
                "{wrong}"
            );
        }
    }

    #[test]
    fn rejects_invalid_policy_documents() {
        for wrong in [
            "",
            r#""x""#,
            r#"{"key": 1}"#,
            r#"["eq", "key", "k"]"#,
            r#"["ends-with", "$key", "k"]"#,
            r#"["eq", "$key"]"#,
            r#"["eq", "$key", ["k"]]"#,
        ] {
            let code = policy(wrong).map(|_| ()).map_err(|error| error.code());
            assert_eq!(code, Err(ErrorCode::InvalidPolicyDocument), "{wrong}");
        }
        let document = |json: &str| PostPolicy::parse(&BASE64.encode(json)).is_ok();
        assert!(document(
            r#"{"expiration": "2015-10-22T00:00:00Z", "conditions": [{"key": "k"}]}"#
        ));
        for json in [
            "",
            "[]",
            r#"{"expiration": "2015-10-22T00:00:00Z"}"#,
            r#"{"conditions": [{"key": "k"}]}"#,
            r#"{"expiration": "tomorrow", "conditions": [{"key": "k"}]}"#,
            r#"{"expiration": "2015-10-22 00:00:00Z", "conditions": [{"key": "k"}]}"#,
            r#"{"expiration": "2015-10-22T00:00:00.Z", "conditions": [{"key": "k"}]}"#,
            r#"{"expiration": "2015-10-22T00:00:00Z", "conditions": [{"key": "k"}], "other": 1}"#,
            r#"{"expiration": "2015-10-22T00:00:00Z", "expiration": "2025-10-22T00:00:00Z", "conditions": [{"key": "k"}]}"#,
        ] {
            assert!(!document(json), "{json}");
        }
        assert!(PostPolicy::parse("not base64").is_err());
    }

    proptest::proptest! {
        #[test]
        fn parser_never_panics(json in ".{0,80}", text in ".{0,40}") {
            let _ = PostPolicy::parse(&BASE64.encode(&json));
            let _ = PostPolicy::parse(&text);
            let _ = policy(&json);
            let _ = expiration(&text);
        }

        /// For any policy, a form is accepted only if every field is covered by a condition.
        #[test]
        fn never_accepts_uncovered_field(
            covered in proptest::collection::vec("[a-d]", 0..4),
            sent in proptest::collection::vec(("[a-d]", any::<bool>()).prop_map(|(name, _)| name), 0..4),
            with_bucket in any::<bool>(),
        ) {
            let mut conditions: Vec<String> =
                covered.iter().map(|name| format!(r#"["starts-with", "${name}", ""]"#)).collect();
            conditions.push(r#"["starts-with", "$key", ""]"#.to_owned());
            if with_bucket {
                conditions.push(r#"{"bucket": "cask"}"#.to_owned());
            }
            let policy = policy(&conditions.join(",")).unwrap();
            let mut form = FormFields::default();
            for name in &sent {
                let _ = form.add(name, "value".to_owned());
            }
            let allowed = policy.check(&form, "cask", NOW).is_ok();
            let expected = with_bucket && sent.iter().all(|name| covered.contains(name));
            proptest::prop_assert_eq!(allowed, expected);
        }
    }
}
