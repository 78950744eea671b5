//! The format of the document that `ullage admin apply` reads, and the validation that does not need the
//! store.

use super::iam::{self, Group};
use super::limits::Limits;
use super::yaml::{self, Node};
use crate::BadConfiguration;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Number, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use ullage_admin_api::iam::NO_BOUNDARY;
use ullage_admin_api::redundancy::Redundancy;
use ullage_files::whole_file;
use ullage_gateway::config::Secret;
use ullage_model::units;

/// The file name that means standard input.
const STANDARD_INPUT: &str = "-";
/// Built-in user policies, which need no policy document.
const BUILT_IN: [&str; 3] = ["readwrite", "readonly", "none"];
/// Keys that may be empty, because all their entries may be commented out.
const HEADINGS: [&str; 10] = [
    "classes",
    "policies",
    "users",
    "buckets",
    "quota",
    "limits",
    "accounts",
    "managed_policies",
    "managedPolicies",
    "groups",
];

/// The desired state of a store. Anything that it omits is left unchanged.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Document {
    /// Storage classes by name.
    #[serde(deserialize_with = "or_empty")]
    pub(super) classes: BTreeMap<String, Class>,
    /// Named policies that users and buckets can refer to.
    #[serde(deserialize_with = "or_empty")]
    pub(super) policies: Vec<NamedPolicy>,
    /// Policies that are stored as IAM entities, and that users and groups share.
    #[serde(alias = "managedPolicies", deserialize_with = "or_empty")]
    pub(super) managed_policies: Vec<NamedPolicy>,
    #[serde(deserialize_with = "or_empty")]
    pub(super) groups: Vec<Group>,
    #[serde(deserialize_with = "or_empty")]
    pub(super) users: Vec<User>,
    #[serde(deserialize_with = "or_empty")]
    pub(super) buckets: Vec<Bucket>,
    #[serde(deserialize_with = "or_empty")]
    pub(super) limits: Limits,
    /// The source text, from which policies take their scalars verbatim.
    #[serde(skip)]
    source: Secret,
}

/// A class, with the same settings as `ullage admin class set`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Class {
    pub(super) copies: Option<u32>,
    #[serde(alias = "dataShards")]
    pub(super) data_shards: Option<u32>,
    #[serde(alias = "parityShards")]
    pub(super) parity_shards: Option<u32>,
    #[serde(alias = "writeQuorum")]
    pub(super) write_quorum: Option<u32>,
    pub(super) zones: Option<u32>,
    #[serde(alias = "deviceClass")]
    pub(super) device_class: Option<String>,
    #[serde(alias = "maxPrice", deserialize_with = "whole")]
    pub(super) max_price: Option<u64>,
    pub(super) pieces: Option<u32>,
    #[serde(alias = "chunkBytes", deserialize_with = "units::bytes")]
    pub(super) chunk_bytes: Option<u64>,
    pub(super) regions: Option<Vec<String>>,
    #[serde(alias = "maxLatency", deserialize_with = "duration")]
    pub(super) max_latency: Option<u64>,
    /// The name in the admin API, which may be a plain number.
    #[serde(deserialize_with = "units::milliseconds")]
    pub(super) max_latency_ms: Option<u64>,
    #[serde(alias = "minAvailability", deserialize_with = "units::share")]
    pub(super) min_availability: Option<u32>,
    #[serde(alias = "maxCopiesPerOwner")]
    pub(super) max_copies_per_owner: Option<u32>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedPolicy {
    pub(super) name: String,
    /// Statements as in a policy document, except that element names may be lower case or plural.
    statements: Vec<Node>,
}

/// A user with its access key.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    /// Defaults to the access key.
    name: Option<String>,
    #[serde(alias = "accessKey")]
    pub(super) access_key: String,
    #[serde(alias = "secretKey")]
    secret_key: Option<String>,
    #[serde(alias = "secretKeyFile")]
    secret_key_file: Option<PathBuf>,
    /// The name of a built-in policy, the name of an entry in `policies`, or an inline policy document.
    policy: Option<Node>,
    /// The names of managed policies.
    #[serde(default, deserialize_with = "iam::names")]
    pub(super) policies: Option<BTreeSet<String>>,
    #[serde(default, deserialize_with = "iam::names")]
    pub(super) groups: Option<BTreeSet<String>>,
    /// The name of a managed policy, or `none`.
    pub(super) boundary: Option<String>,
    #[serde(default)]
    pub(super) tags: BTreeMap<String, String>,
    /// Whether the access key is active.
    pub(super) enabled: Option<bool>,
    pub(super) admin: Option<ullage_admin_api::users::AdminAccess>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Bucket {
    pub(super) name: String,
    /// Whether versioning is enabled.
    #[serde(default, deserialize_with = "versioning")]
    pub(super) versioning: Option<bool>,
    /// The class of new objects whose request specifies none.
    #[serde(alias = "storageClass")]
    pub(super) storage_class: Option<String>,
    /// The name of an entry in `policies`, or an inline policy document.
    policy: Option<Node>,
    #[serde(default, deserialize_with = "or_empty")]
    pub(super) quota: Quota,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Quota {
    #[serde(deserialize_with = "units::bytes")]
    pub(super) bytes: Option<u64>,
    #[serde(deserialize_with = "whole")]
    pub(super) objects: Option<u64>,
}

impl Document {
    /// Reads the document from `file`, or from standard input if `file` is `-`. Fails with a
    /// `BadConfiguration` that gives the location of the problem.
    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let (name, text) = if file == Path::new(STANDARD_INPUT) {
            let text = whole_file::read_text_from(&mut std::io::stdin(), whole_file::LARGE);
            ("standard input".to_owned(), text)
        } else {
            (
                file.display().to_string(),
                whole_file::read_text(file, whole_file::LARGE),
            )
        };
        let text = text.map_err(|error| error.to_string());
        let document = text.and_then(|text| Self::parse(&text));
        Ok(document.map_err(|error| BadConfiguration(format!("{name}: {error}")))?)
    }

    /// Returns whether the document describes nothing.
    pub(super) fn is_empty(&self) -> bool {
        let has_identities =
            !(self.managed_policies.is_empty() && self.groups.is_empty() && self.users.is_empty());
        !has_identities && self.classes.is_empty() && self.buckets.is_empty() && self.limits.is_empty()
    }

    /// Parses YAML, and therefore also JSON.
    fn parse(text: &str) -> Result<Self, String> {
        // A rendered template may contain only comments.
        let Some(tree) = yaml::parse::<Node>(text)? else {
            return Ok(Self::default());
        };
        tree.reject_absorbed_secrets(text)?;
        let mut document: Self = yaml::parse(text)?.unwrap_or_default();
        // These errors quote keys, so check this only after rejecting unknown keys, which may be fragments of
        // a secret.
        tree.reject_empty_values(&HEADINGS)?;
        document.source = text.to_owned().into();
        document.check()?;
        Ok(document)
    }

    fn check(&self) -> Result<(), String> {
        check_unique("policy", self.policies.iter().map(|policy| policy.name.as_str()))?;
        check_unique("user", self.users.iter().map(User::name))?;
        check_unique(
            "access key",
            self.users.iter().map(|user| user.access_key.as_str()),
        )?;
        check_unique("bucket", self.buckets.iter().map(|bucket| bucket.name.as_str()))?;
        for (name, class) in &self.classes {
            check_name("class", name)?;
            class.redundancy(name)?;
            if class.max_latency.is_some() && class.max_latency_ms.is_some() {
                return Err(format!(
                    "class {name}: set only one of max_latency and max_latency_ms"
                ));
            }
        }
        for policy in &self.policies {
            if BUILT_IN.contains(&policy.name.as_str()) {
                return Err(format!(
                    "policy {:?}: this name is reserved for a built-in policy",
                    policy.name
                ));
            }
            policy.document(self.source.expose())?;
        }
        // IAM ignores the case of names.
        let policies = Vec::from_iter(self.managed_policies.iter().map(|it| it.name.to_lowercase()));
        let groups = Vec::from_iter(self.groups.iter().map(|it| it.name.to_lowercase()));
        check_unique("managed policy", policies.iter().map(String::as_str))?;
        check_unique("group", groups.iter().map(String::as_str))?;
        for policy in &self.managed_policies {
            if policy.name == NO_BOUNDARY {
                return Err(format!(
                    "managed policy {NO_BOUNDARY:?}: this name is reserved; choose another"
                ));
            }
            self.managed_policy(policy)?;
        }
        for user in &self.users {
            self.user_policy(user)?;
            if user.secret_key.is_some() && user.secret_key_file.is_some() {
                return Err(format!(
                    "user {:?}: set only one of secret_key and secret_key_file",
                    user.name()
                ));
            }
        }
        for bucket in &self.buckets {
            check_name("bucket", &bucket.name)?;
            self.bucket_policy(bucket)?;
        }
        Ok(())
    }

    /// Returns a user's policy in the form that the admin API accepts: a built-in name or a document.
    pub(super) fn user_policy(&self, user: &User) -> Result<Option<Value>, String> {
        match self.as_json(user.policy.as_ref())? {
            Some(Value::String(name)) if BUILT_IN.contains(&name.as_str()) => Ok(Some(name.into())),
            policy => self.policy(policy).map_err(|error| {
                format!(
                    "user {:?}: {error}; the built-in policies are readwrite, readonly and none",
                    user.name()
                )
            }),
        }
    }

    pub(super) fn managed_policy(&self, policy: &NamedPolicy) -> Result<Value, String> {
        policy.document(self.source.expose())
    }

    /// Returns a bucket's policy document.
    pub(super) fn bucket_policy(&self, bucket: &Bucket) -> Result<Option<Value>, String> {
        let policy = self.policy(self.as_json(bucket.policy.as_ref())?);
        policy.map_err(|error| format!("bucket {:?}: {error}", bucket.name))
    }

    fn as_json(&self, policy: Option<&Node>) -> Result<Option<Value>, String> {
        policy
            .map(|policy| policy.to_json(self.source.expose()))
            .transpose()
    }

    fn policy(&self, given: Option<Value>) -> Result<Option<Value>, String> {
        match given {
            None | Some(Value::Object(_)) => Ok(given),
            Some(Value::String(name)) => match self.policies.iter().find(|policy| policy.name == name) {
                Some(policy) => policy.document(self.source.expose()).map(Some),
                None => Err(format!("policy {name:?} is not defined in `policies`")),
            },
            Some(_) => Err("the policy must be a name or a policy document".to_owned()),
        }
    }
}

impl Class {
    /// Returns the layout that the document specifies for the class called `name`, if any.
    pub(super) fn redundancy(&self, name: &str) -> Result<Option<Redundancy>, String> {
        Redundancy::from_settings(self.copies, self.data_shards, self.parity_shards).map_err(|error| {
            format!(
                "class {name}: {}. Set either `copies`, or `data_shards` and `parity_shards`",
                error.0
            )
        })
    }
}

impl NamedPolicy {
    /// Returns the policy as a standard AWS policy document.
    fn document(&self, source: &str) -> Result<Value, String> {
        let statement = |node: &Node| {
            let Value::Object(given) = node.to_json(source)? else {
                return Err(node.error("a statement must be a mapping with an effect, actions and resources"));
            };
            let mut statement = Map::new();
            for (name, value) in given {
                let element = canonical_element(&name);
                if statement.insert(element.to_owned(), value).is_some() {
                    return Err(format!(
                        "policy {:?}: a statement contains {element} twice",
                        self.name
                    ));
                }
            }
            Ok(Value::Object(statement))
        };
        let statements: Result<Vec<Value>, String> = self.statements.iter().map(statement).collect();
        Ok(json!({ "Version": "2012-10-17", "Statement": statements? }))
    }
}

/// Returns the canonical name of a statement element. Unknown names pass through, and the gateway rejects
/// them by name.
fn canonical_element(name: &str) -> &str {
    match name {
        "sid" => "Sid",
        "effect" => "Effect",
        "principal" | "principals" => "Principal",
        "action" | "actions" => "Action",
        "resource" | "resources" => "Resource",
        "condition" | "conditions" => "Condition",
        other => other,
    }
}

impl User {
    pub(super) fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.access_key)
    }

    pub(super) fn has_iam_settings(&self) -> bool {
        self.policies.is_some()
            || self.groups.is_some()
            || self.boundary.is_some()
            || self.enabled.is_some()
            || !self.tags.is_empty()
    }

    /// Returns the secret key, if the document specifies one. Fails with `BadConfiguration` if the key file
    /// is unreadable or is readable by other users.
    pub(super) fn secret_key(&self) -> anyhow::Result<Option<String>> {
        let file = self.secret_key_file.as_deref();
        ullage_node::secrets::secret("secret_key", self.secret_key.as_deref(), file)
            .map_err(|error| BadConfiguration(format!("user {:?}: {error}", self.name())).into())
    }
}

impl std::fmt::Debug for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}

fn check_unique<'a>(kind: &str, names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for name in names {
        if !seen.insert(name) {
            return Err(format!("duplicate {kind} {name:?}"));
        }
    }
    Ok(())
}

/// Checks that a name is safe to use in a request path. The gateway enforces all other naming rules.
fn check_name(kind: &str, name: &str) -> Result<(), String> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if name.is_empty() || !name.bytes().all(valid) || name.bytes().all(|byte| byte == b'.') {
        return Err(format!(
            "invalid {kind} name {name:?}: use letters, digits, `.`, `_` and `-`"
        ));
    }
    Ok(())
}

/// Deserializes null as the default value, for a section whose entries are all commented out.
pub(super) fn or_empty<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Deserializes an integer, including the `1e+06` notation that templates produce for large numbers.
fn whole<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let Some(number) = Option::<Number>::deserialize(deserializer)? else {
        return Ok(None);
    };
    // Formatting a float produces no exponent, and no decimal point if the value is an integer.
    let written_out = || number.as_f64()?.to_string().parse().ok();
    let whole = number.as_u64().or_else(written_out);
    whole
        .map(Some)
        .ok_or_else(|| D::Error::custom(format!("{number} is not a non-negative integer")))
}

/// Deserializes a duration with a unit into milliseconds.
fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let text = match Value::deserialize(deserializer)? {
        Value::Null => return Ok(None),
        Value::String(text) => text,
        other => other.to_string(),
    };
    crate::admin::units::duration_ms(&text)
        .map(Some)
        .map_err(D::Error::custom)
}

/// Accepts `enabled`, `suspended`, `off` or a boolean.
fn versioning<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<bool>, D::Error> {
    match Option::<Value>::deserialize(deserializer)? {
        None => Ok(None),
        Some(Value::Bool(on)) => Ok(Some(on)),
        Some(Value::String(text)) if text.eq_ignore_ascii_case("enabled") => Ok(Some(true)),
        Some(Value::String(text)) if ["suspended", "off"].contains(&&*text.to_ascii_lowercase()) => {
            Ok(Some(false))
        }
        Some(other) => Err(D::Error::custom(format!(
            "invalid versioning value {other}: expected enabled or suspended"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_handwritten_and_templated_value_formats() -> Result<(), String> {
        let document = Document::parse(
            "buckets:\n- name: a\n  versioning: Enabled\n  quota: {bytes: 1.5 GiB, objects: 1e+06}\n- name: b\n  versioning: false\n  \
             quota:\nclasses:\n  COLD: {maxPrice: 5.0, chunk_bytes: 8MiB}\nusers:\n",
        )?;
        let [a, b] = document.buckets.as_slice() else {
            return Err(format!("{document:?}"));
        };
        assert_eq!((a.versioning, b.versioning), (Some(true), Some(false)));
        assert_eq!((a.quota.bytes, a.quota.objects), (Some(3 << 29), Some(1_000_000)));
        assert_eq!((b.quota.bytes, b.quota.objects), (None, None));
        let class = &document.classes["COLD"];
        assert_eq!((class.max_price, class.chunk_bytes), (Some(5), Some(8 << 20)));
        for invalid in [
            "objects: 1.5",
            "objects: -1",
            "objects: many",
            "bytes: lots",
            "byte: 1",
        ] {
            let text = format!("buckets:\n- name: a\n  quota: {{{invalid}}}\n");
            let error = Document::parse(&text).expect_err(invalid);
            assert!(error.contains("line 3"), "{error}");
        }
        Ok(())
    }

    #[test]
    fn named_policy_converts_to_aws_policy_document() -> Result<(), String> {
        let document = Document::parse(
            "policies:\n- name: p\n  statements: [{effect: Allow, actions: ['s3:*'], Resource: '*'}]\n\
             users: [{access_key: ann, policy: p}, {access_key: bob, policy: readonly}, {access_key: eve}]\n",
        )?;
        let policies = document.users.iter().map(|user| document.user_policy(user));
        let policies: Result<Vec<_>, _> = policies.collect();
        let statement = json!({ "Effect": "Allow", "Action": ["s3:*"], "Resource": "*" });
        let expected = json!({ "Version": "2012-10-17", "Statement": [statement] });
        assert_eq!(policies?, [Some(expected), Some("readonly".into()), None]);
        let twice = "policies:\n- name: p\n  statements: [{action: a, Action: b}]\n";
        let error = Document::parse(twice).expect_err("a duplicate element must be rejected");
        assert!(error.contains("Action twice"), "{error}");
        Ok(())
    }
}
