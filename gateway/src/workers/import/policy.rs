//! Decides whether a source's bucket policy means the same in this store.

use super::failure::{Failure, Result};
use serde_json::{Value, json};

/// Returns the policy in a form that does not depend on the order of its lists, which is random in MinIO.
pub(super) fn translate(document: &[u8], is_from_minio: bool) -> Result<String> {
    let mut policy: Value = serde_json::from_slice(document)
        .map_err(|error| Failure::Problem(format!("it is not JSON: {error}")))?;
    if is_from_minio && !items(&policy["Statement"]).iter().all(is_plain_public_grant) {
        return Err(Failure::Problem(
            "MinIO applies a bucket policy only to anonymous requests, so a Deny, a named principal or a wildcard for write \
             actions would mean something else here; write an equivalent policy after finishing"
                .to_owned(),
        ));
    }
    sort(&mut policy);
    Ok(policy.to_string())
}

/// Here a Deny would also affect signed requests but not cover versions, and `s3:Put*` would include ACLs.
fn is_plain_public_grant(statement: &Value) -> bool {
    let is_plain = |action: &str| {
        !action.contains(['*', '?']) || action.starts_with("s3:Get") || action.starts_with("s3:List")
    };
    statement["Effect"] == "Allow"
        && [json!("*"), json!({"AWS": "*"}), json!({"AWS": ["*"]})].contains(&statement["Principal"])
        && statement["NotResource"].is_null()
        && items(&statement["Action"])
            .iter()
            .all(|action| action.as_str().is_some_and(is_plain))
}

fn items(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn sort(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(sort),
        Value::Array(items) if items.iter().any(Value::is_object) => items.iter_mut().for_each(sort),
        Value::Array(items) => items.sort_by_cached_key(Value::to_string),
        _ => {}
    }
}
