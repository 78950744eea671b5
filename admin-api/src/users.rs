//! Users, their policies and their access keys.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use ullage_model::namespace::identity::AdminRights;
use ullage_model::namespace::rows::{UserPolicy as StoredPolicy, UserRow};

routes! {
    /// Lists all users.
    ListUsers = GET "/v1/users", Read -> Vec<User>;

    /// Creates a user with an access key.
    CreateUser = POST "/v1/users", Root, body(NewUser = json) -> CreatedUser;

    /// Deletes a user with its access keys and policies.
    DeleteUser = DELETE "/v1/users", Root, query(
        /// The user's name.
        user: String = required,
    ) -> Deleted;

    /// Returns a user's policy.
    GetUserPolicy = GET "/v1/users/policy", Read, query(
        /// The user's name.
        user: String = required,
    ) -> UserPolicy;

    /// Replaces a user's policy.
    SetUserPolicy = PUT "/v1/users/policy", Root, body(NewPolicy = json) -> UserPolicy;

    /// Sets a user's rights to the admin API and the console.
    SetUserRights = PUT "/v1/users/rights", Root, body(NewRights = json) -> UserRights;

    /// Lists all access keys.
    ListAccessKeys = GET "/v1/keys", Read -> Vec<AccessKey>;

    /// Deletes an access key.
    DeleteAccessKey = DELETE "/v1/keys/{}", Root, path(access_key: String) -> Deleted;
}

/// The minimum length of a secret key.
pub const SECRET_BYTES_MIN: usize = 8;
/// The minimum length of an access key.
pub const ACCESS_KEY_BYTES_MIN: usize = 3;

/// Returns whether an access key may contain this character. Access keys appear in headers, delimited by slashes, colons and
/// commas, so only the characters of ordinary names and email addresses are allowed.
#[must_use]
pub fn is_access_key_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_-.@+".contains(character)
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct User {
    /// The user's ID.
    pub user: u64,
    /// The user's name. Outside the first account it is `ACCOUNT/NAME`.
    pub name: String,
    /// `readwrite`, `readonly`, `none` or `document`.
    pub policy: String,
    /// Its rights to the admin API and the console: `full`, `readonly` or `none`.
    pub admin: String,
}

impl From<UserRow> for User {
    fn from(row: UserRow) -> Self {
        let policy = match row.policy {
            StoredPolicy::ReadWrite => "readwrite",
            StoredPolicy::ReadOnly => "readonly",
            StoredPolicy::None => "none",
            StoredPolicy::Document(_) => "document",
        };
        Self {
            user: row.user.0,
            name: row.name,
            policy: policy.to_owned(),
            admin: AdminAccess::None.name().to_owned(),
        }
    }
}

/// A user with its complete policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct UserPolicy {
    /// The user's ID.
    pub user: u64,
    /// The user's name.
    pub name: String,
    /// `readwrite`, `readonly`, `none`, or the policy document as an object.
    pub policy: Value,
}

/// A user to create.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewUser {
    /// The name or ID of the user's account. The default is the first account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The user's name.
    pub name: String,
    /// Its access key.
    pub access_key: String,
    /// Its secret key.
    pub secret_key: String,
    /// `readwrite`, `readonly`, `none`, or a policy document as an object.
    // An omitted policy becomes null, which the gateway rejects with the choices.
    #[serde(default)]
    #[cfg_attr(test, schemars(!default))]
    pub policy: Box<RawValue>,
}

/// A user that was just created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CreatedUser {
    /// The user's ID.
    pub user: u64,
    /// The user's name.
    pub name: String,
    /// Its access key.
    pub access_key: String,
}

/// A user's new policy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewPolicy {
    /// The user's name.
    pub user: String,
    /// `readwrite`, `readonly`, `none`, or a policy document as an object.
    pub policy: Box<RawValue>,
}

/// Rights to the admin API and the console.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum AdminAccess {
    /// Only the routes for any user.
    #[default]
    None,
    /// The routes that change nothing and return no secrets.
    ReadOnly,
    /// All routes.
    Full,
}

impl AdminAccess {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::ReadOnly => "readonly",
            Self::Full => "full",
        }
    }
}

impl std::str::FromStr for AdminAccess {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [Self::None, Self::ReadOnly, Self::Full]
            .into_iter()
            .find(|it| it.name() == text)
            .ok_or("expected full, readonly or none")
    }
}

impl From<AdminRights> for AdminAccess {
    fn from(rights: AdminRights) -> Self {
        match rights {
            AdminRights::None => Self::None,
            AdminRights::ReadOnly => Self::ReadOnly,
            AdminRights::Full => Self::Full,
        }
    }
}

impl From<AdminAccess> for AdminRights {
    fn from(access: AdminAccess) -> Self {
        match access {
            AdminAccess::None => Self::None,
            AdminAccess::ReadOnly => Self::ReadOnly,
            AdminAccess::Full => Self::Full,
        }
    }
}

/// A user's new admin rights.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewRights {
    /// The name of a user of the first account.
    pub user: String,
    /// Its new rights.
    pub admin: AdminAccess,
    /// Rejects an increase of the rights if the user has any other access key than this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_key: Option<String>,
}

/// A user's admin rights.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct UserRights {
    /// The user's name.
    pub name: String,
    /// `full`, `readonly` or `none`.
    pub admin: String,
    /// The access keys that have these rights.
    pub access_keys: Vec<String>,
}

/// An access key. The API never returns secret keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AccessKey {
    /// The access key.
    pub access_key: String,
    /// The ID of its user.
    pub user: u64,
}

/// The result of a deletion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Deleted {
    /// The user's name, the account's ID or the access key.
    pub deleted: String,
}
