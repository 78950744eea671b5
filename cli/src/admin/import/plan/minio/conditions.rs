//! Translates conditions and policy variables. Only those with the same meaning in MinIO and Ullage are accepted.

use crate::admin::import::plan::statement::Conditions;
use serde_json::Value;
use std::collections::BTreeMap;

/// The tag that holds a user's name in MinIO. For a service account it is the parent's name, so `aws:username` cannot be used.
pub(super) const USER_TAG: &str = "minio-user";
pub(super) const USER_KEY: &str = "aws:PrincipalTag/minio-user";
pub(super) const EXISTING_TAG_KEY: &str = "s3:ExistingObjectTag";
/// MinIO takes this from any client's forwarding headers. Ullage accepts them only from `trusted_proxies`.
pub(super) const SOURCE_IP_KEY: &str = "aws:SourceIp";
/// In MinIO, both hold the user's name.
const NAME_KEYS: [&str; 2] = ["aws:username", "aws:userid"];
/// If a request lacks one of these, it is empty in MinIO but absent in Ullage.
const EMPTY_BY_DEFAULT: [&str; 3] = ["aws:Referer", "aws:UserAgent", "s3:versionid"];
const SAME: &[&str] = &[
    SOURCE_IP_KEY,
    "aws:SecureTransport",
    "aws:CurrentTime",
    "aws:EpochTime",
    "s3:prefix",
    "s3:delimiter",
    "s3:max-keys",
    "s3:signatureversion",
    "s3:authType",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-metadata-directive",
    "s3:object-lock-mode",
    "s3:object-lock-legal-hold",
    "s3:object-lock-retain-until-date",
    "s3:object-lock-remaining-retention-days",
    "s3:RequestObjectTag",
    "s3:RequestObjectTagKeys",
    EXISTING_TAG_KEY,
];

pub(super) fn translate(source: &BTreeMap<String, BTreeMap<String, Value>>) -> Result<Conditions, String> {
    let mut conditions = Conditions::new();
    for (operator, keys) in source {
        // MinIO negates the result for a whole set instead of for each value, and treats an absent number or date as a mismatch.
        if operator.contains("Not") && !operator.starts_with("String") && operator != "NotIpAddress" {
            return Err(format!(
                "the operator {operator} has a different meaning in Ullage"
            ));
        }
        for (key, values) in keys {
            let values = texts(values)?;
            let translated = translate_key(operator, key, &values)?;
            let values = values.iter().map(|it| variables(it)).collect::<Result<_, _>>()?;
            let keys = conditions.entry(operator.clone()).or_default();
            if keys.insert(translated.to_owned(), values).is_some() {
                return Err(format!("{operator} tests both aws:username and aws:userid"));
            }
        }
    }
    Ok(conditions)
}

/// Rewrites the variables in a resource or a condition value.
pub(super) fn variables(text: &str) -> Result<String, String> {
    let mut parts = text.split("${");
    let mut translated = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('}') {
            Some((name, rest)) if NAME_KEYS.contains(&name) => translated.extend(["${", USER_KEY, "}", rest]),
            _ => return Err(format!("the policy variable in {text} has no equivalent")),
        }
    }
    Ok(translated)
}

fn translate_key<'a>(operator: &str, key: &'a str, values: &[String]) -> Result<&'a str, String> {
    if NAME_KEYS.contains(&key) {
        return Ok(USER_KEY);
    }
    if EMPTY_BY_DEFAULT.contains(&key) {
        let matches_empty = values.iter().any(|it| it.bytes().all(|byte| byte == b'*'));
        if matches_empty || !operator.starts_with("String") || operator.ends_with("IfExists") {
            return Err(format!(
                "its condition on {key} treats a missing value differently in Ullage"
            ));
        }
        return Ok(key);
    }
    match SAME.contains(&key.split('/').next().unwrap_or_default()) {
        true => Ok(key),
        false => Err(format!("the condition key {key} has no equivalent")),
    }
}

fn texts(values: &Value) -> Result<Vec<String>, String> {
    let values = values
        .as_array()
        .map_or(std::slice::from_ref(values), Vec::as_slice);
    let text = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(format!("the condition value {value} is invalid")),
    };
    values.iter().map(text).collect()
}
