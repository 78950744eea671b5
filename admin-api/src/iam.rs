//! Declarative configuration of the first account's managed policies, groups and users, for `ullage admin apply`. These are the
//! same entities that the IAM API manages. Each request states the desired result, so it is safe to repeat.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};

routes! {
    /// Creates a managed policy, or gives it a new default version.
    ApplyManagedPolicy = PUT "/v1/iam/policy", Root, body(DesiredManagedPolicy = json) -> AppliedChanges;

    /// Creates a group if it does not exist, and sets its managed policies.
    ApplyGroup = PUT "/v1/iam/group", Root, body(DesiredGroup = json) -> AppliedChanges;

    /// Sets a user's managed policies, groups, permissions boundary, tags and key status.
    ApplyUserAccess = PUT "/v1/iam/user", Root, body(DesiredUserAccess = json) -> AppliedChanges;
}

/// The value of `boundary` that removes a permissions boundary.
pub const NO_BOUNDARY: &str = "none";
/// The maximum length of the name of a group or a managed policy.
pub const IAM_NAME_BYTES_MAX: usize = 128;

/// Returns whether IAM allows this character in the name of a user, group or policy.
#[must_use]
pub fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_+=,.@-".contains(character)
}

/// The desired state of a managed policy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DesiredManagedPolicy {
    /// The policy's name.
    pub name: String,
    /// The policy document as an object.
    pub document: Box<RawValue>,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

/// The desired state of a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DesiredGroup {
    /// The group's name.
    pub name: String,
    /// The names of all its managed policies. If omitted, they are left unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
    /// Whether to only report what would change. The policies do not have to exist yet.
    #[serde(default)]
    pub dry_run: bool,
}

/// The desired IAM settings of an existing user. Omitted settings are left unchanged.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DesiredUserAccess {
    /// The user's name.
    pub user: String,
    /// The names of all its managed policies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
    /// The names of all its groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<BTreeSet<String>>,
    /// The name of the managed policy that is its permissions boundary, or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boundary: Option<String>,
    /// Tags to add or replace.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Whether each of these access keys is active.
    #[serde(default)]
    pub keys: BTreeMap<String, bool>,
    /// The user's own policy: `readwrite`, `readonly`, `none`, or a policy document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<Box<RawValue>>,
    /// A new secret key for each of these access keys.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// Whether to only report what would change. The user, policies and groups do not have to exist yet.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a request changed, or would change in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AppliedChanges {
    /// Whether the entity did not exist before.
    pub created: bool,
    /// The settings that differed: `statements`, `policies`, `groups`, `boundary`, `tags` or `enabled`. `policy` and `secret_key`
    /// are listed whenever the request sets them.
    pub settings: Vec<String>,
    /// Always true: all changes of a request take effect together.
    pub atomic: bool,
}
