//! The `limits` section of a document: account quotas and reservation limits. It is applied last, because it may name users
//! that the same document creates. Accounts must already exist.

use super::plan::Change;
use crate::admin::accounts::is_named;
use crate::admin::client::Client;
use anyhow::Context as _;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::BTreeMap;
use ullage_admin_api::Request as _;
use ullage_admin_api::accounts::{AccountQuota, AccountUsage, ListAccounts, SetAccountQuota};
use ullage_admin_api::reservations::{self as api, ListReservationLimits, NewLimit, SetReservationLimit};
use ullage_model::namespace::tenant_limits::ReservationLimit;
use ullage_model::units::{as_share, percent};

/// Limits that the document omits are left unchanged.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Limits {
    /// The store-wide default reservation limit.
    #[serde(deserialize_with = "limit")]
    reservations: Option<ReservationLimit>,
    /// Keyed by account name or number.
    #[serde(deserialize_with = "super::document::or_empty")]
    accounts: BTreeMap<String, AccountLimits>,
    #[serde(deserialize_with = "super::document::or_empty")]
    users: BTreeMap<String, UserLimits>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct AccountLimits {
    #[serde(deserialize_with = "quota")]
    quota: Option<Quota>,
    #[serde(deserialize_with = "limit")]
    reservations: Option<ReservationLimit>,
}

/// In bytes; `None` removes the quota.
#[derive(Clone, Copy, Debug)]
struct Quota(Option<u64>);

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct UserLimits {
    #[serde(deserialize_with = "limit")]
    reservations: Option<ReservationLimit>,
}

/// Deserializes a number of bytes, or a string in the format of `ullage admin reserve limit`.
fn limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<ReservationLimit>, D::Error> {
    let text = match Value::deserialize(deserializer)? {
        Value::String(text) => text,
        // Templates write large numbers as 1e+06; a float is displayed without the exponent.
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        other => other.to_string(),
    };
    text.parse().map(Some).map_err(D::Error::custom)
}

fn quota<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Quota>, D::Error> {
    match limit(deserializer) {
        Ok(Some(ReservationLimit::Bytes(bytes))) => Ok(Some(Quota(Some(bytes)))),
        Ok(Some(ReservationLimit::Unlimited)) => Ok(Some(Quota(None))),
        _ => Err(D::Error::custom(
            "an account's quota must be a size, such as 2TiB, or none",
        )),
    }
}

impl Limits {
    pub(super) fn is_empty(&self) -> bool {
        self.reservations.is_none() && self.accounts.is_empty() && self.users.is_empty()
    }

    /// Returns the changes needed to make the store match these limits.
    pub(super) async fn changes(&self, client: &Client) -> anyhow::Result<Vec<Change>> {
        let mut changes = Vec::new();
        let mut desired = vec![("default", None, self.reservations)];
        if !self.accounts.is_empty() {
            let accounts = client.call(&ListAccounts {}).await?;
            for (name_or_number, limits) in &self.accounts {
                let is_match = |it: &&AccountUsage| is_named(it, name_or_number);
                let account = accounts.iter().find(is_match).with_context(|| {
                    format!("limits: account {name_or_number:?} does not exist; create it first with `ullage admin account create`")
                })?;
                let name = account.identity.name.as_str();
                if let Some(Quota(bytes)) = limits.quota.filter(|it| it.0 != account.quota_bytes) {
                    let account = name.to_owned();
                    let request = SetAccountQuota {
                        body: AccountQuota { account, bytes },
                    };
                    changes.push(Change::setting("account", name, "quota", request.encode()?));
                }
                desired.push(("account", Some(name.to_owned()), limits.reservations));
            }
        }
        desired.extend(
            self.users
                .iter()
                .map(|(name, limits)| ("user", Some(name.clone()), limits.reservations)),
        );
        if desired.iter().any(|(_, _, limit)| limit.is_some()) {
            let existing = client.call(&ListReservationLimits {}).await?;
            for (scope, name, limit) in desired {
                if let Some(limit) = limit {
                    changes.extend(plan_limit_change(&existing, scope, name.as_deref(), limit)?);
                }
            }
        }
        Ok(changes)
    }
}

fn plan_limit_change(
    existing: &[api::ReservationLimit],
    scope: &'static str,
    name: Option<&str>,
    limit: ReservationLimit,
) -> anyhow::Result<Option<Change>> {
    let (bytes, share, text) = match limit {
        ReservationLimit::Unlimited => (None, None, "none".to_owned()),
        ReservationLimit::Bytes(bytes) => (Some(bytes), None, bytes.to_string()),
        ReservationLimit::ShareOfFree(parts) => (None, Some(as_share(parts)), percent(parts)),
    };
    let is_desired = |it: &api::ReservationLimit| {
        it.scope == scope && it.name.as_deref() == name && it.bytes == bytes && it.share == share
    };
    if existing.iter().any(is_desired) {
        return Ok(None);
    }
    let name_of = |kind: &str| name.filter(|_| scope == kind).map(str::to_owned);
    let body = NewLimit {
        account: name_of("account"),
        user: name_of("user"),
        limit: text,
    };
    let (kind, name) = name.map_or(("limits", scope), |name| (scope, name));
    let request = SetReservationLimit { body }.encode()?;
    Ok(Some(Change::setting(kind, name, "reservations", request)))
}
