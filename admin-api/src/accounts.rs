//! Accounts, their quotas and rate limits, and the keys of their root users.

use crate::route::routes;
use crate::users::Deleted;
use serde::{Deserialize, Serialize};
use ullage_model::namespace::identity::AccountRow;
use ullage_model::units;

routes! {
    /// Lists all accounts with their usage.
    ListAccounts = GET "/v1/accounts", Read -> Vec<AccountUsage>;

    /// Creates an account and its root user.
    CreateAccount = POST "/v1/accounts", Root, body(NewAccount = json) -> Account;

    /// Deletes an account that has no buckets, with its users, groups, roles and policies.
    DeleteAccount = DELETE "/v1/accounts", Root, query(
        /// The account's name or ID.
        account: String = required,
    ) -> Deleted;

    /// Replaces all access keys of an account's root user with a new one.
    ReplaceAccountKey = PUT "/v1/accounts/key", Root, body(NewRootKey = json) -> Account;

    /// Sets or removes the quota for all buckets of an account together.
    SetAccountQuota = PUT "/v1/accounts/quota", Root, body(AccountQuota = json) -> AccountUsage;

    /// Replaces the limits on an account's requests and bytes per second at each gateway.
    SetAccountRateLimit = PUT "/v1/accounts/rate-limit", Root, body(AccountRateLimit = json) -> AccountUsage;
}

/// An account, which owns buckets and users.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Account {
    /// The account's 12-digit ID.
    pub account: String,
    /// The account's name.
    pub name: String,
    /// Its email address.
    pub email: Option<String>,
    /// Its canonical user ID for S3 ACLs.
    pub canonical_id: String,
    /// The access key of its root user. Present only if the request set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
}

impl From<AccountRow> for Account {
    fn from(row: AccountRow) -> Self {
        Self {
            account: row.account.to_string(),
            canonical_id: row.account.canonical_id(),
            name: row.name,
            email: row.email,
            access_key: None,
        }
    }
}

/// An account with its usage and quota.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AccountUsage {
    /// The account's ID and names.
    #[serde(flatten)]
    pub identity: Account,
    /// The plaintext bytes of all versions and parts in its buckets.
    pub bytes: Option<u64>,
    /// The limit on `bytes`, or null for no limit.
    pub quota_bytes: Option<u64>,
    /// The limit on S3 requests per second at each gateway, or null for no limit.
    pub requests_per_second: Option<u64>,
    /// The limit on uploaded plus downloaded bytes per second at each gateway, or null for no limit.
    pub bytes_per_second: Option<u64>,
}

/// An account to create.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewAccount {
    /// The account's name.
    pub name: String,
    /// Its email address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// The access key of its root user.
    pub access_key: String,
    /// The secret key of its root user.
    pub secret_key: String,
}

/// A new key pair for an account's root user.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewRootKey {
    /// The account's name or ID.
    pub account: String,
    /// The new access key.
    pub access_key: String,
    /// The new secret key.
    pub secret_key: String,
}

/// The new quota of an account.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("required" = ["account", "bytes"])))]
#[serde(deny_unknown_fields)]
pub struct AccountQuota {
    /// The account's name or ID.
    pub account: String,
    /// The quota in bytes. Null removes it.
    #[serde(deserialize_with = "units::bytes")]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub bytes: Option<u64>,
}

/// The new rate limits of an account. A limit that is null or absent is removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AccountRateLimit {
    /// The account's name or ID.
    pub account: String,
    /// S3 requests per second at each gateway, at least 1.
    pub requests_per_second: Option<u64>,
    /// Uploaded plus downloaded bytes per second at each gateway, at least 64 KiB.
    #[serde(default, deserialize_with = "units::rate")]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub bytes_per_second: Option<u64>,
}
