//! The limits for what users may reserve: the store's default, and those of single accounts and users.

use super::documents::document;
use super::{accounts, users};
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tracing::info;
use ullage_model::namespace::tenant_limits::{LimitScope, LimitsCommand, ReservationLimit};
use ullage_model::units::as_share;

/// An entry of `/v1/reservation-limits`.
#[derive(Debug, Serialize)]
pub(super) struct Limit {
    /// `default`, `account` or `user`.
    scope: &'static str,
    /// The name of the account or user.
    name: Option<String>,
    /// The limit in words.
    limit: String,
    /// Set if the limit is a size.
    bytes: Option<u64>,
    /// Set if the limit is a share of the free space: 0 to 1.
    share: Option<f64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewLimit {
    account: Option<String>,
    user: Option<String>,
    /// A size, a percentage, `none`, or `inherit`.
    limit: String,
}

/// All limits, the default first.
pub(super) async fn list(call: &Call) -> Result<Vec<Limit>> {
    let mut limits = match call.store.has_limits().await? {
        true => call.store.reservation_limits().await?,
        false => Vec::new(),
    };
    if limits
        .first()
        .is_none_or(|(scope, _)| *scope != LimitScope::Default)
    {
        limits.insert(0, (LimitScope::Default, ReservationLimit::Unlimited));
    }
    let accounts = call.store.all_accounts().await?.into_iter();
    let accounts: BTreeMap<_, _> = accounts.map(|row| (row.account, row.name)).collect();
    let users = call.store.users().await?.into_iter();
    let users: BTreeMap<_, _> = users.map(|row| (row.user, row.name)).collect();
    let view = |(scope, limit): (LimitScope, ReservationLimit)| {
        let (scope, name) = match scope {
            LimitScope::Default => ("default", None),
            LimitScope::Account(account) => ("account", accounts.get(&account).cloned()),
            LimitScope::User(user) => ("user", users.get(&user).cloned()),
        };
        let (bytes, share) = match limit {
            ReservationLimit::Unlimited => (None, None),
            ReservationLimit::Bytes(bytes) => (Some(bytes), None),
            ReservationLimit::ShareOfFree(parts) => (None, Some(as_share(parts))),
        };
        Limit {
            scope,
            name,
            limit: limit.to_string(),
            bytes,
            share,
        }
    };
    Ok(limits.into_iter().map(view).collect())
}

/// Sets or removes one limit, and returns all of them.
pub(super) async fn set(call: &Call) -> Result<Vec<Limit>> {
    let new: NewLimit = document(call)?;
    let scope = match (&new.account, &new.user) {
        (None, None) => LimitScope::Default,
        (Some(account), None) => LimitScope::Account(accounts::find(call, account).await?.account),
        (None, Some(user)) => LimitScope::User(users::find(call, user).await?.user),
        (Some(_), Some(_)) => return Err(AdminError::invalid("give either an account or a user, not both")),
    };
    let limit = match (new.limit.as_str(), scope) {
        ("inherit", LimitScope::Default) => {
            return Err(AdminError::invalid(
                "the default limit has nothing to inherit from: name an account or a user, or set it to none",
            ));
        }
        ("inherit", _) => None,
        (text, _) => Some(text.parse::<ReservationLimit>().map_err(AdminError::invalid)?),
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, ?scope, ?limit, outcome, "reservation limit changed");
    });
    let command = LimitsCommand::SetReservationLimit(scope, limit);
    let change = async { Ok(call.store.change_limits(command).await?) };
    line.during(change, |error: &AdminError| error.code).await?;
    list(call).await
}
