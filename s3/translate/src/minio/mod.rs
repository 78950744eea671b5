//! Translates MinIO's identity and bucket policies.
//!
//! An Allow that cannot be translated is omitted as a whole, so it never loses a condition. A Deny that cannot be translated fails
//! the whole policy, whose holders then get no access.
//!
//! MinIO applies a bucket policy only to anonymous requests, so its statements get a condition to that effect.

mod actions;
mod conditions;
mod source;

pub(crate) use actions::matches;
pub use conditions::USER_TAG;

use crate::BucketPolicy;
use crate::json::{canonical, is_everyone, items, sort, validate};
use crate::statement::{self, Effect, Statement};
use conditions::{SOURCE_IP_KEY, USER_KEY};
use serde::Deserialize as _;
use serde_json::{Value, json};
use source::Source;
use std::collections::BTreeSet;
use ullage_s3_policy::PolicyKind;

/// The actions that `mc anonymous set` grants. None allows more here than in MinIO.
const PRESET_ACTIONS: [&str; 8] = [
    "s3:GetBucketLocation",
    "s3:ListBucket",
    "s3:ListBucketMultipartUploads",
    "s3:GetObject",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
];

#[derive(Debug)]
pub struct Translated {
    pub statements: Vec<Statement>,
    pub notes: Vec<String>,
}

/// The callers to which a policy applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder<'a> {
    Identity,
    Anonymous { bucket: &'a str },
}

/// Translates the policy of a user, group or service account.
///
/// # Errors
/// If a restriction would be lost. The error completes a sentence that ends in "because".
pub fn identity_policy(document: &Value) -> Result<Translated, String> {
    let mut policy = translate(document, Holder::Identity)?;
    // A user who gets this policy later may lack the tag, and would escape a restriction that depends on it.
    if statement::document(&policy.statements)
        .to_string()
        .contains(USER_KEY)
    {
        policy
            .statements
            .push(Statement::deny_all().when("Null", USER_KEY, &["true"]));
    }
    Ok(policy)
}

pub fn bucket_policy(document: &Value, bucket: &str) -> BucketPolicy {
    // The notes must be the same in every pass, or the operator could not accept them.
    let mut document = document.clone();
    sort(&mut document);
    let (document, notes) = match translate(&document, Holder::Anonymous { bucket }) {
        Ok(policy) if policy.notes.is_empty() && is_preset(&document, bucket) => {
            (canonical(document), policy.notes)
        }
        Ok(policy) => (
            canonical(statement::document(&statement::merged(policy.statements))),
            policy.notes,
        ),
        Err(reason) => (
            None,
            vec![format!("No anonymous access is granted, because {reason}.")],
        ),
    };
    BucketPolicy {
        document,
        fallback: None,
        notes,
    }
}

/// Translates statements of a bucket policy. Returns `None` if a restriction would be lost.
pub(crate) fn bucket_statements(statements: &[&Value], bucket: &str) -> Option<Vec<Statement>> {
    let policy = translate(&json!({ "Statement": statements }), Holder::Anonymous { bucket });
    Some(policy.ok()?.statements)
}

/// Whether `mc anonymous set` could have written the policy. Such a policy is kept as it is, because `mc anonymous set none`
/// silently keeps the statements that it does not recognize. A user gains only what it could already do without signing.
fn is_preset(document: &Value, bucket: &str) -> bool {
    let is_plain = |statement: &Value| {
        let condition = &statement["Condition"];
        statement["Effect"] == "Allow"
            && is_everyone(&statement["Principal"])
            && statement["NotAction"].is_null()
            && statement["NotResource"].is_null()
            && items(&statement["Action"])
                .iter()
                .all(|action| PRESET_ACTIONS.iter().any(|it| action == it))
            && (condition.is_null()
                || *condition
                    == json!({"StringEquals": {"s3:prefix": condition["StringEquals"]["s3:prefix"]}}))
    };
    items(&document["Statement"]).iter().all(is_plain)
        && validate(document, PolicyKind::Bucket(bucket)).is_ok()
}

fn translate(document: &Value, holder: Holder<'_>) -> Result<Translated, String> {
    let sources = match document.get("Statement") {
        Some(Value::Array(all)) => all.as_slice(),
        Some(Value::Null) => &[],
        _ => return Err("it has no list of statements".to_owned()),
    };
    let (mut statements, mut notes, mut omitted) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (number, value) in (1_usize..).zip(sources) {
        let source = Source::deserialize(value).map_err(|error| error.to_string());
        if let Ok(source) = &source
            && source.effect == Effect::Allow
        {
            omitted.extend(source.selection().without_equivalent().map(summarize_action));
        }
        match source.and_then(|source| source.translate(holder)) {
            Ok(translated) => statements.extend(translated),
            Err(reason) if value["Effect"] == "Allow" => {
                notes.push(format!("Statement {number} (Allow) is omitted: {reason}."))
            }
            Err(reason) => {
                return Err(format!(
                    "statement {number} (Deny) cannot be translated: {reason}"
                ));
            }
        }
    }
    if !omitted.is_empty() {
        notes.push(format!(
            "These actions have no equivalent, and are not granted: {}.",
            Vec::from_iter(omitted).join(", ")
        ));
    }
    let mut tested = statements.iter().flat_map(|it| it.condition.values());
    if tested.any(|keys| keys.contains_key(SOURCE_IP_KEY)) {
        notes.push(format!(
            "It tests {SOURCE_IP_KEY}, which MinIO takes from X-Forwarded-For. If clients connect through a proxy, add it \
             to the gateways' trusted_proxies. Otherwise the policy cannot see their addresses."
        ));
    }
    Ok(Translated { statements, notes })
}

/// No action outside S3 is translated, so the service is enough.
fn summarize_action(action: &str) -> String {
    match action.split_once(':') {
        Some((service, _)) if service != "s3" => format!("{service}:*"),
        _ => action.to_owned(),
    }
}
