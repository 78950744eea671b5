//! The rows of accounts and their entities, all stored in `Column::Users`.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::{AccountId, UserId};
use crate::rejection::EntityKind;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The name of every account's root user, and of the first account.
pub const ROOT_NAME: &str = "root";

/// An account. The first one has no row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountRow {
    pub account: AccountId,
    /// Unique, ignoring case. S3 uses it as the display name.
    pub name: String,
    /// ACLs can identify the account by this address. Unique, ignoring case.
    pub email: Option<String>,
    /// 0 for the first account.
    pub created: WallTime,
}

impl AccountRow {
    #[must_use]
    pub fn first() -> Self {
        Self {
            account: AccountId::FIRST,
            name: ROOT_NAME.to_owned(),
            email: None,
            created: WallTime(0),
        }
    }
}

/// The kinds of entities. An entity references only entities of later kinds. The numbers are stored in row
/// keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Holds access keys.
    User = 0,
    /// Can be assumed temporarily.
    Role = 1,
    /// Applies its policies to its members.
    Group = 2,
    /// A managed policy.
    Policy = 3,
    /// An OpenID Connect provider.
    Provider = 4,
}

impl From<Kind> for EntityKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::User => Self::User,
            Kind::Role => Self::Role,
            Kind::Group => Self::Group,
            Kind::Policy => Self::Policy,
            Kind::Provider => Self::Provider,
        }
    }
}

/// Formats the kind as it appears in ARNs.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::User => "user",
            Self::Role => "role",
            Self::Group => "group",
            Self::Policy => "policy",
            Self::Provider => "oidc-provider",
        })
    }
}

/// Identifies a managed policy. A managed policy is never renamed, and cannot be deleted while an entity
/// references it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PolicyName {
    /// A policy in the same account.
    Own { name: String, path: String },
    /// A policy that is built into the gateways: `arn:aws:iam::aws:policy/NAME`.
    Builtin(String),
}

impl PolicyName {
    /// Returns the name without the path.
    #[must_use]
    pub fn name(&self) -> &str {
        let (Self::Own { name, .. } | Self::Builtin(name)) = self;
        name
    }
}

/// The state of an access key. Its secret is stored in its `AccessKeyRow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyState {
    /// Whether the key can be used to sign requests.
    pub is_active: bool,
    /// 0 if unknown.
    pub created: WallTime,
}

/// The fields that are specific to users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserDetail {
    pub keys: BTreeMap<String, KeyState>,
    pub groups: BTreeSet<UserId>,
}

/// The fields that are specific to roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleDetail {
    /// The trust policy, which defines who may assume the role.
    pub trust: String,
    /// The maximum session duration.
    pub session_seconds_max: u32,
}

/// A version of a managed policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyVersion {
    /// The document exactly as it was submitted.
    pub document: String,
    pub created: WallTime,
}

/// The fields that are specific to managed policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyDetail {
    /// Keyed by version number, starting at 1.
    pub versions: BTreeMap<u32, PolicyVersion>,
    /// The number of the version that is in effect.
    pub default: u32,
    /// The highest version number ever assigned.
    pub last: u32,
}

impl PolicyDetail {
    /// Creates a policy with `document` as its first version.
    #[must_use]
    pub fn new(document: String, created: WallTime) -> Self {
        Self {
            versions: BTreeMap::from([(1, PolicyVersion { document, created })]),
            default: 1,
            last: 1,
        }
    }
}

/// The fields that are specific to OpenID Connect providers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderDetail {
    /// The audiences whose tokens are accepted.
    pub client_ids: BTreeSet<String>,
    /// Stored only for clients that read them back. Certificates are verified against their CAs.
    pub thumbprints: Vec<String>,
}

/// The fields that are specific to an entity's kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    User(UserDetail),
    Role(RoleDetail),
    Group,
    Policy(PolicyDetail),
    Provider(ProviderDetail),
}

/// A user, role, group, managed policy or provider. A user that the operator created in the first account
/// gets this row when IAM first modifies it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityRow {
    /// Encodes the entity's account, and is never reused.
    pub id: UserId,
    /// Unique within the kind and account, ignoring case. For a provider, this is its URL without the scheme.
    pub name: String,
    /// Begins and ends with `/`.
    pub path: String,
    /// 0 if unknown.
    pub created: WallTime,
    /// Incremented whenever something changes that policies can depend on: the name, path, tags or boundary.
    pub revision: u64,
    pub description: String,
    /// Key-value pairs. Keys are unique, ignoring case.
    pub tags: Vec<(String, String)>,
    /// Inline policies by name.
    pub inline: BTreeMap<String, String>,
    /// Attached managed policies.
    pub attached: BTreeSet<PolicyName>,
    /// The permissions boundary, which limits what all other policies can allow.
    pub boundary: Option<PolicyName>,
    pub detail: Detail,
}

impl EntityRow {
    /// Creates an entity with the path `/` and no tags or policies.
    #[must_use]
    pub fn new(id: UserId, name: &str, created: WallTime, detail: Detail) -> Self {
        Self {
            id,
            name: name.to_owned(),
            path: "/".to_owned(),
            created,
            revision: 0,
            description: String::new(),
            tags: Vec::new(),
            inline: BTreeMap::new(),
            attached: BTreeSet::new(),
            boundary: None,
            detail,
        }
    }

    /// Creates a row for a user of which only the ID and name are known.
    #[must_use]
    pub fn bare_user(id: UserId, name: &str) -> Self {
        Self::new(id, name, WallTime(0), Detail::User(UserDetail::default()))
    }

    #[must_use]
    pub fn account(&self) -> AccountId {
        AccountId::of(self.id)
    }

    /// Returns whether this is the root user of its account.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.id == self.account().root() && self.kind() == Kind::User
    }

    #[must_use]
    pub fn kind(&self) -> Kind {
        match self.detail {
            Detail::User(_) => Kind::User,
            Detail::Role(_) => Kind::Role,
            Detail::Group => Kind::Group,
            Detail::Policy(_) => Kind::Policy,
            Detail::Provider(_) => Kind::Provider,
        }
    }

    /// Returns the name by which other entities reference this one, if it is a managed policy.
    #[must_use]
    pub fn policy_name(&self) -> PolicyName {
        PolicyName::Own {
            name: self.name.clone(),
            path: self.path.clone(),
        }
    }

    /// Returns the access keys. Only users have any.
    pub fn keys(&self) -> impl Iterator<Item = (&String, &KeyState)> {
        self.user().into_iter().flat_map(|user| &user.keys)
    }

    /// Returns the groups that the entity belongs to. Only users have any.
    pub fn groups(&self) -> impl Iterator<Item = UserId> {
        self.user().into_iter().flat_map(|user| &user.groups).copied()
    }

    fn user(&self) -> Option<&UserDetail> {
        match &self.detail {
            Detail::User(user) => Some(user),
            _ => None,
        }
    }
}

versioned!(AccountRow as "IdentityAccountRow", EntityRow);
