//! Helpers for policy documents that are kept as JSON.

use serde_json::Value;
use ullage_s3_policy::{Policy, PolicyKind};

/// Returns the entries of an element that is either a list or a single value.
pub(crate) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        _ => std::slice::from_ref(value),
    }
}

pub(crate) fn is_everyone(principal: &Value) -> bool {
    let has_one_kind = principal.as_object().is_some_and(|kinds| kinds.len() == 1);
    principal == "*" || (has_one_kind && items(&principal["AWS"]) == ["*"])
}

/// The error is a clause without a full stop.
pub(crate) fn validate(document: &Value, kind: PolicyKind<'_>) -> Result<(), String> {
    Policy::parse(&document.to_string(), kind)
        .and_then(|policy| policy.check_keys(kind))
        .map_err(|error| error.to_string().trim_end_matches('.').to_owned())
}

/// Returns text that does not depend on the order of lists, which is random in MinIO, or `None` without statements.
pub(crate) fn canonical(mut document: Value) -> Option<String> {
    sort(&mut document);
    (!items(&document["Statement"]).is_empty()).then(|| document.to_string())
}

pub(crate) fn sort(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(sort),
        Value::Array(items) if items.iter().any(Value::is_object) => items.iter_mut().for_each(sort),
        Value::Array(items) => items.sort_by_cached_key(Value::to_string),
        _ => {}
    }
}
