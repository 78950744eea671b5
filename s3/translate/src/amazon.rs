//! Translates a bucket policy of a store that evaluates policies as Amazon S3 does.
//!
//! Actions and resources mean the same here, but the source's accounts, users, networks and KMS keys do not: a name may belong
//! to another user here, and a key that is always absent satisfies every negated condition. An Allow that depends on them is
//! omitted. A Deny applies without them, because it may be all that restricts a public ACL.

use crate::BucketPolicy;
use crate::json::{canonical, is_everyone, items, validate};
use serde_json::{Value, json};
use ullage_s3_policy::PolicyKind;

/// Prefixes, in lower case, of the condition keys whose values do not depend on the store.
const PORTABLE_KEYS: &[&str] = &[
    "aws:currenttime",
    "aws:epochtime",
    "aws:principalisawsservice",
    "aws:principaltype",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "s3:authtype",
    "s3:delimiter",
    "s3:existingobjecttag/",
    "s3:if-",
    "s3:max-keys",
    "s3:object",
    "s3:prefix",
    "s3:requestobjecttag",
    "s3:signature",
    "s3:tlsversion",
    "s3:x-amz-",
];

pub fn bucket_policy(document: &Value, bucket: &str) -> BucketPolicy {
    let (statements, notes) = translate(document, bucket);
    BucketPolicy {
        document: canonical(with_statements(document, &statements)),
        fallback: canonical(with_statements(document, &denies(document, bucket))),
        notes,
    }
}

pub(crate) fn denies(document: &Value, bucket: &str) -> Vec<Value> {
    let (mut statements, _) = translate(document, bucket);
    statements.retain(|it| it["Effect"] == "Deny");
    statements
}

/// Returns a policy with the version and the ID of `document`.
pub(crate) fn with_statements(document: &Value, statements: &[Value]) -> Value {
    let mut fields = document.as_object().cloned().unwrap_or_default();
    fields.retain(|name, _| name == "Version" || name == "Id");
    fields.insert("Statement".to_owned(), statements.into());
    Value::Object(fields)
}

/// Returns the statements and the notes.
fn translate(document: &Value, bucket: &str) -> (Vec<Value>, Vec<String>) {
    let check = |statement: &Value| {
        let text = ["${*}", "${?}", "${$}"]
            .iter()
            .fold(statement.to_string(), |text, escape| text.replace(escape, ""));
        if text.contains("${") {
            return Err("it has a policy variable".to_owned());
        }
        let alone = with_statements(document, std::slice::from_ref(statement));
        validate(&alone, PolicyKind::Bucket(bucket))
    };
    let mut statements = Vec::new();
    let mut notes = Vec::new();
    for (number, source) in (1_usize..).zip(items(&document["Statement"])) {
        let mut statement = source.clone();
        let removed = remove_foreign_names(&mut statement).join(", ");
        match (check(&statement), source["Effect"] == "Allow") {
            (Ok(()), _) if removed.is_empty() => statements.push(statement),
            (Ok(()), true) => notes.push(format!(
                "Statement {number} (Allow) is omitted: it depends on the source's {removed}."
            )),
            (Err(reason), true) => notes.push(format!("Statement {number} (Allow) is omitted: {reason}.")),
            (Ok(()), false) => {
                notes.push(format!(
                    "Statement {number} (Deny) applies regardless of the source's {removed}."
                ));
                statements.push(statement);
            }
            (Err(reason), false) => {
                notes.push(format!(
                    "Statement {number} (Deny) denies all requests except root's: {reason}."
                ));
                statements
                    .push(json!({"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*"}));
            }
        }
    }
    let tests_address = |it: &Value| {
        it["Condition"]
            .to_string()
            .to_ascii_lowercase()
            .contains("\"aws:sourceip\":")
    };
    if statements.iter().any(tests_address) {
        notes.push(
            "It tests aws:SourceIp. If clients connect through a proxy, add it to the gateways' trusted_proxies. \
             Otherwise the policy cannot see their addresses."
                .to_owned(),
        );
    }
    (statements, notes)
}

/// Removes the principals and conditions that refer to the source, so that the statement matches more. Returns what it removed.
fn remove_foreign_names(statement: &mut Value) -> Vec<String> {
    let mut removed = Vec::new();
    if !is_everyone(&statement["Principal"])
        && let Some(fields) = statement.as_object_mut()
    {
        fields.remove("NotPrincipal");
        fields.insert("Principal".to_owned(), "*".into());
        removed.push("principals".to_owned());
    }
    if let Some(Value::Object(operators)) = statement.get_mut("Condition") {
        for keys in operators.values_mut().filter_map(Value::as_object_mut) {
            removed.extend(keys.keys().filter(|key| !is_portable(key)).cloned());
            keys.retain(|key, _| is_portable(key));
        }
        operators.retain(|_, keys| *keys != json!({}));
    }
    removed
}

fn is_portable(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    PORTABLE_KEYS.iter().any(|prefix| key.starts_with(prefix))
        && !key.starts_with("s3:x-amz-grant-")
        && !key.ends_with("-kms-key-id")
}
