//! Typed reasons about accounts, users, groups, roles and policies.

use crate::ids::AccountId;
use crate::limits::USER_POLICY_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// Why a command about an account, user, group, role or policy is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum IdentityReason {
    #[error("no more users can be created: all user ids are used")]
    UserIdsExhausted,
    #[error("an account's root user cannot have a policy")]
    RootUserPolicy,
    #[error("a user policy must be 1 to {USER_POLICY_BYTES_MAX} bytes long, not {bytes}")]
    UserPolicyLength { bytes: usize },
    #[error("the first account cannot be deleted, and its root keys are set in the gateways' configuration")]
    FirstAccount,
    #[error("only the access keys of a root user can be changed")]
    RootUserChange,
    #[error("the policy {name} can be set only with `ullage admin user policy`")]
    OperatorPolicy { name: String },
    #[error("this change does not apply to the entity type {kind}")]
    ChangeNotApplicable { kind: EntityKind },
    #[error("a new user cannot already have access keys or groups")]
    NewUserNotEmpty,
    #[error("a name cannot contain a NUL character")]
    NulInName,
    #[error("too many access key uses in one command: the limit is {max}")]
    TooManyKeyUses { max: usize },
}

/// The type of an IAM entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EntityKind {
    #[error("user")]
    User,
    #[error("role")]
    Role,
    #[error("group")]
    Group,
    #[error("policy")]
    Policy,
    #[error("OIDC provider")]
    Provider,
}

/// Something that is missing, or that already exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Entity {
    #[error("account {id}")]
    Account { id: AccountId },
    #[error("account {name}")]
    AccountNamed { name: String },
    #[error("account with the email address {email}")]
    AccountWithEmail { email: String },
    #[error("{kind} with name {name}")]
    Named { kind: EntityKind, name: String },
    #[error("group")]
    Group,
    #[error("access key {id}")]
    AccessKey { id: String },
    #[error("policy {name}")]
    Policy { name: String },
    #[error("inline policy {name}")]
    InlinePolicy { name: String },
    #[error("attached policy {name}")]
    AttachedPolicy { name: String },
    #[error("policy version v{number}")]
    PolicyVersion { number: u32 },
}

/// What prevents the deletion of an entity. Each message is the step to take first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Dependency {
    #[error("delete the account's buckets")]
    Buckets,
    #[error("delete its access keys")]
    AccessKeys,
    #[error("remove it from its groups")]
    Groups,
    #[error("delete its inline policies")]
    InlinePolicies,
    #[error("detach its policies")]
    AttachedPolicies,
    #[error("remove its users")]
    Members,
    #[error("detach it from all users, groups and roles")]
    Attachments,
    #[error("delete its other versions")]
    OtherVersions,
    #[error("make another version the default")]
    DefaultVersion,
}

/// The policy documents that a quota applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PolicyKind {
    #[error("inline policies")]
    Inline,
    #[error("a trust policy")]
    Trust,
    #[error("a managed policy")]
    Managed,
}

/// What an IAM quota counts. Each message follows a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Quota {
    #[error("accounts")]
    Accounts,
    #[error("account ids")]
    AccountIds,
    #[error("entity ids")]
    EntityIds,
    #[error("entities of type {kind} per account")]
    Entities { kind: EntityKind },
    #[error("bytes in a path")]
    PathBytes,
    #[error("characters in a description")]
    DescriptionCharacters,
    #[error("tags")]
    Tags,
    #[error("characters in a tag")]
    TagCharacters,
    #[error("attached policies")]
    AttachedPolicies,
    #[error("permissions boundaries")]
    Boundaries,
    #[error("access keys per user")]
    AccessKeys,
    #[error("groups per user")]
    Groups,
    #[error("versions per policy")]
    PolicyVersions,
    #[error("policy version ids")]
    PolicyVersionIds,
    #[error("characters in {kind}")]
    PolicyCharacters { kind: PolicyKind },
    #[error("bytes in {kind}, including white space")]
    PolicyBytes { kind: PolicyKind },
    #[error("client ids")]
    ClientIds,
    #[error("thumbprints")]
    Thumbprints,
}
