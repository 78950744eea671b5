//! Translates conditions and policy variables. Only those with the same meaning in MinIO and Ullage are accepted.

use super::Holder;
use crate::json::items;
use crate::statement::{Conditions, Effect};
use serde_json::Value;
use std::collections::BTreeMap;

/// The tag that holds a user's name in MinIO. For a service account it is the parent's name, so `aws:username` cannot be used.
pub const USER_TAG: &str = "minio-user";
pub(super) const USER_KEY: &str = "aws:PrincipalTag/minio-user";
/// MinIO takes this from any client's forwarding headers. Ullage accepts them only from `trusted_proxies`.
pub(super) const SOURCE_IP_KEY: &str = "aws:SourceIp";
/// In MinIO, both hold the user's name.
const NAME_KEYS: [&str; 2] = ["aws:username", "aws:userid"];
/// The actions for which both systems see the tags of the request. MinIO does not distinguish them from those of the object.
const TAG_WRITES: &[&str] = &[
    "PutObject",
    "PutObjectAcl",
    "PutObjectTagging",
    "PutObjectVersionTagging",
];
/// The actions for which both systems see the tags of the object.
const TAG_READS: &[&str] = &[
    "GetObject",
    "GetObjectVersion",
    "GetObjectVersionAttributes",
    "GetObjectTagging",
    "GetObjectVersionTagging",
    "DeleteObjectTagging",
    "DeleteObjectVersionTagging",
];

/// `actions` are the statement's actions in Ullage.
pub(super) fn translate(
    source: &BTreeMap<String, BTreeMap<String, Value>>,
    holder: Holder<'_>,
    effect: Effect,
    actions: &[&str],
) -> Result<Conditions, String> {
    let mut conditions = Conditions::new();
    if holder != Holder::Identity {
        let anonymous = ("aws:PrincipalType".to_owned(), vec!["Anonymous".to_owned()]);
        conditions.insert("StringEquals".to_owned(), [anonymous].into());
    }
    for (operator, keys) in source {
        // MinIO negates the result for a whole set instead of for each value, and treats an absent number or date as a mismatch.
        if operator.contains("Not") && !operator.starts_with("String") && operator != "NotIpAddress" {
            return Err(format!(
                "the operator {operator} has a different meaning in Ullage"
            ));
        }
        for (key, values) in keys {
            let values = texts(values)?;
            if operator.contains("Like") {
                values.iter().try_for_each(|it| check_wildcards(it))?;
            }
            let test = Test {
                operator,
                key,
                values: &values,
            };
            if !test.is_safe(holder, effect, actions) {
                return Err(format!(
                    "the condition {operator} on {key} has no exact equivalent"
                ));
            }
            let translated = if NAME_KEYS.contains(&key.as_str()) {
                USER_KEY
            } else {
                key
            };
            let values = values
                .iter()
                .map(|it| variables(it, holder))
                .collect::<Result<_, _>>()?;
            let keys = conditions.entry(operator.clone()).or_default();
            if keys.insert(translated.to_owned(), values).is_some() {
                return Err(format!("{operator} tests both aws:username and aws:userid"));
            }
        }
    }
    Ok(conditions)
}

/// Rewrites the variables in a resource or a condition value.
pub(super) fn variables(text: &str, holder: Holder<'_>) -> Result<String, String> {
    let mut parts = text.split("${");
    let mut translated = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('}') {
            Some((name, rest)) if holder == Holder::Identity && NAME_KEYS.contains(&name) => {
                translated.extend(["${", USER_KEY, "}", rest])
            }
            _ => return Err(format!("the policy variable in {text} has no equivalent")),
        }
    }
    Ok(translated)
}

pub(super) fn check_wildcards(pattern: &str) -> Result<(), String> {
    match pattern.contains('?') {
        true => Err(format!(
            "the ? in {pattern} matches one byte in MinIO, but one character in Ullage"
        )),
        false => Ok(()),
    }
}

struct Test<'a> {
    operator: &'a str,
    key: &'a str,
    values: &'a [String],
}

impl Test<'_> {
    /// Whether the condition allows no more here than in MinIO.
    fn is_safe(&self, holder: Holder<'_>, effect: Effect, actions: &[&str]) -> bool {
        let operator = self.operator;
        let is_plain = |family| operator.starts_with(family) && !operator.ends_with("IfExists");
        // Then it does no harm if Ullage finds a value where MinIO finds none.
        let match_restricts = (is_plain("String") || is_plain("Numeric"))
            && operator.contains("Not") == (effect == Effect::Allow);
        let is_only_for = |known: &[&str]| actions.iter().all(|it| known.contains(it));
        match self.key.split('/').next().unwrap_or_default() {
            SOURCE_IP_KEY
            | "aws:SecureTransport"
            | "aws:EpochTime"
            | "s3:prefix"
            | "s3:delimiter"
            | "s3:max-keys"
            | "s3:x-amz-server-side-encryption"
            | "s3:x-amz-server-side-encryption-customer-algorithm"
            | "s3:x-amz-storage-class"
            | "s3:x-amz-metadata-directive"
            | "s3:object-lock-mode"
            | "s3:object-lock-legal-hold" => !self.key.contains('/'),
            // The two systems format dates differently.
            "aws:CurrentTime" | "s3:object-lock-retain-until-date" => !operator.contains("String"),
            // For an anonymous request these have a value in MinIO, but are absent in Ullage.
            "aws:username" | "aws:userid" | "s3:signatureversion" | "s3:authType" => {
                holder == Holder::Identity
            }
            // MinIO also tests the version of a copy's source for its destination, where Ullage finds none.
            "s3:versionid" if match_restricts && actions.contains(&"PutObject") => false,
            // If a request lacks one of these, it is empty in MinIO but absent in Ullage.
            "aws:Referer" | "aws:UserAgent" | "s3:versionid" => {
                is_plain("String") && !self.values.iter().any(|it| it.bytes().all(|byte| byte == b'*'))
            }
            // MinIO does not compute this for uploads.
            "s3:object-lock-remaining-retention-days" => match_restricts,
            // Ullage ignores the case of the tag's key, and MinIO does not.
            "s3:ExistingObjectTag" => match_restricts && is_only_for(TAG_READS),
            "s3:RequestObjectTag" => match_restricts && is_only_for(TAG_WRITES),
            // Ullage also sees the tags that a copy inherits, so further keys must not allow more.
            "s3:RequestObjectTagKeys" => {
                is_only_for(TAG_WRITES)
                    && is_plain(if effect == Effect::Allow {
                        "ForAllValues:"
                    } else {
                        "ForAnyValue:"
                    })
            }
            _ => false,
        }
    }
}

fn texts(values: &Value) -> Result<Vec<String>, String> {
    let text = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(format!("the condition value {value} is invalid")),
    };
    items(values).iter().map(text).collect()
}
