//! The admin API's JSON of users and their keys.

use super::error::{AdminError, Result};
use crate::api::s3::operations::check_policy_level;
use crate::data::store::Store;
use crate::policy::{self, PolicyKind};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use ullage_model::ids::UserId;
use ullage_model::namespace::rows::{UserPolicy, UserRow};

/// A user: an entry of `/v1/users`.
#[derive(Debug, Serialize)]
pub(super) struct User {
    user: u64,
    name: String,
    /// `readwrite`, `readonly`, `none` or `document`.
    policy: &'static str,
}

impl From<UserRow> for User {
    fn from(row: UserRow) -> Self {
        Self {
            user: row.user.0,
            name: row.name,
            policy: policy_name(&row.policy),
        }
    }
}

fn policy_name(policy: &UserPolicy) -> &'static str {
    match policy {
        UserPolicy::ReadWrite => "readwrite",
        UserPolicy::ReadOnly => "readonly",
        UserPolicy::None => "none",
        UserPolicy::Document(_) => "document",
    }
}

/// A user with its policy: `/v1/users/policy`.
#[derive(Debug, Serialize)]
pub(super) struct UserPolicyView {
    user: u64,
    name: String,
    /// A name, or the document.
    policy: serde_json::Value,
}

impl From<UserRow> for UserPolicyView {
    fn from(row: UserRow) -> Self {
        let named = || policy_name(&row.policy).into();
        Self {
            user: row.user.0,
            policy: match &row.policy {
                UserPolicy::Document(text) => {
                    serde_json::from_str(&policy::quote_inexact_numbers(text)).unwrap_or_else(|_| named())
                }
                UserPolicy::ReadWrite | UserPolicy::ReadOnly | UserPolicy::None => named(),
            },
            name: row.name,
        }
    }
}

/// A user to be made, as an operator sends it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewUser {
    /// Number or name; the first account if there is none.
    pub(super) account: Option<String>,
    pub(super) name: String,
    pub(super) access_key: String,
    pub(super) secret_key: String,
    pub(super) policy: Policy,
}

/// A user's new policy, as an operator sends it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPolicy {
    pub(super) user: String,
    pub(super) policy: Policy,
}

/// What a user may do: a name, or a document as it was written.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(super) struct Policy(Box<RawValue>);

impl Policy {
    /// As it is kept.
    ///
    /// # Errors
    /// 400 for another name, and for a document that is not understood whole; 501 for one that is newer than the format level.
    pub(super) async fn read(&self, store: &Store) -> Result<UserPolicy> {
        let text = self.0.get();
        match text {
            r#""readwrite""# => return Ok(UserPolicy::ReadWrite),
            r#""readonly""# => return Ok(UserPolicy::ReadOnly),
            r#""none""# => return Ok(UserPolicy::None),
            _ if text.starts_with('"') => {
                return Err(AdminError::invalid(format!(
                    "{text} is no policy: readwrite, readonly, none, or a document"
                )));
            }
            _ => {}
        }
        let policy = policy::Policy::parse(text, PolicyKind::User)
            .map_err(|error| AdminError::invalid(format!("the policy cannot be taken: {error}")))?;
        check_policy_level(store, &policy).await?;
        Ok(UserPolicy::Document(text.to_owned()))
    }
}

/// The answer to a new user.
#[derive(Debug, Serialize)]
pub(super) struct UserMade {
    pub(super) user: u64,
    pub(super) name: String,
    pub(super) access_key: String,
}

/// An entry of `/v1/keys`.
#[derive(Debug, Serialize)]
pub(super) struct Key {
    access_key: String,
    user: u64,
}

impl From<(String, UserId)> for Key {
    fn from((access_key, user): (String, UserId)) -> Self {
        Self {
            access_key,
            user: user.0,
        }
    }
}

/// The answer to a deleted key.
#[derive(Debug, Serialize)]
pub(super) struct KeyDeleted {
    pub(super) deleted: String,
}

/// The response to `DELETE /v1/users`.
#[derive(Debug, Serialize)]
pub(super) struct UserDeleted {
    pub(super) deleted: String,
}
