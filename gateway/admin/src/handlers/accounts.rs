//! Accounts, their quotas and rate limits, and the keys of their root users.

use super::users::check_keys;
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use tracing::info;
use ullage_admin_api::accounts::{
    Account, AccountQuota, AccountRateLimit, AccountUsage, CreateAccount, DeleteAccount, ListAccounts,
    NewAccount, ReplaceAccountKey, SetAccountQuota, SetAccountRateLimit,
};
use ullage_admin_api::users::Deleted;
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway_core::limits::THROTTLE_BYTES_PER_S_MIN;
use ullage_model::ids::AccountId;
use ullage_model::limits::NAME_BYTES_MAX;
use ullage_model::namespace::identity::{AccountName, AccountRow, IdentityCommand};
use ullage_model::namespace::tenant_limits::{LimitsCommand, RateLimitRow};
use ullage_model::reply::IdentityReply;
use zeroize::Zeroizing;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListAccounts => list),
    handler!(CreateAccount => create),
    handler!(DeleteAccount => delete),
    handler!(ReplaceAccountKey => replace_key),
    handler!(SetAccountQuota => set_quota),
    handler!(SetAccountRateLimit => set_rate_limit),
];

async fn list(call: &Call, _: ListAccounts) -> Result<Vec<AccountUsage>> {
    let usage = usage(call).await?;
    let accounts = call.store.all_accounts().await?.into_iter();
    Ok(accounts.map(|row| with_usage(row, &usage)).collect())
}

async fn set_quota(call: &Call, request: SetAccountQuota) -> Result<AccountUsage> {
    let AccountQuota { account, bytes } = request.body;
    let row = find(call, &account).await?;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, account, ?bytes, outcome, "account quota changed");
    });
    let command = LimitsCommand::SetAccountQuota(row.account, bytes);
    let change = async { Ok(call.store.change_limits(command).await?) };
    line.during(change, |error: &AdminError| error.code).await?;
    Ok(with_usage(row, &usage(call).await?))
}

async fn set_rate_limit(call: &Call, request: SetAccountRateLimit) -> Result<AccountUsage> {
    let AccountRateLimit {
        account,
        requests_per_second,
        bytes_per_second,
    } = request.body;
    if requests_per_second == Some(0) || bytes_per_second.is_some_and(|rate| rate < THROTTLE_BYTES_PER_S_MIN)
    {
        return Err(AdminError::invalid(format!(
            "a rate limit must allow at least 1 request and {THROTTLE_BYTES_PER_S_MIN} bytes per second: omit a limit to remove it"
        )));
    }
    let row = find(call, &account).await?;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, account, requests_per_second, bytes_per_second, outcome, "account rate limit changed");
    });
    let command = LimitsCommand::SetRateLimit(RateLimitRow {
        account: row.account,
        requests_per_second: requests_per_second.and_then(NonZeroU64::new),
        bytes_per_second: bytes_per_second.and_then(NonZeroU64::new),
    });
    let change = async { Ok(call.store.change_limits(command).await?) };
    line.during(change, |error: &AdminError| error.code).await?;
    // Reading the usage also applies the new limits to this gateway.
    Ok(with_usage(row, &usage(call).await?))
}

/// The stored bytes and limits of the accounts that have any.
type Usage = BTreeMap<AccountId, AccountUsage>;

async fn usage(call: &Call) -> Result<Usage> {
    let mut all = Usage::new();
    for (account, bytes, quota) in call.store.account_usage().await? {
        let own = all.entry(account).or_default();
        own.bytes = Some(bytes);
        own.quota_bytes = quota;
    }
    for limit in call.store.settings_cache().reload_rate_limits().await? {
        let own = all.entry(limit.account).or_default();
        own.requests_per_second = limit.requests_per_second.map(NonZeroU64::get);
        own.bytes_per_second = limit.bytes_per_second.map(NonZeroU64::get);
    }
    Ok(all)
}

fn with_usage(row: AccountRow, usage: &Usage) -> AccountUsage {
    let own = usage.get(&row.account).cloned().unwrap_or_default();
    AccountUsage {
        identity: row.into(),
        bytes: Some(own.bytes.unwrap_or(0)),
        ..own
    }
}

async fn create(call: &Call, request: CreateAccount) -> Result<Account> {
    let NewAccount {
        name,
        email,
        access_key,
        secret_key,
    } = request.body;
    let secret = Zeroizing::new(secret_key);
    check_names(&name, email.as_deref())?;
    check_keys(call, &access_key, &secret)?;
    let key = call.store.new_access_key(&access_key, &secret);
    let command = IdentityCommand::CreateAccount {
        name: name.clone(),
        email,
        key,
    };
    audited(call, &name, Some(&access_key), command).await?;
    Ok(Account {
        access_key: Some(access_key),
        ..find(call, &name).await?.into()
    })
}

async fn replace_key(call: &Call, ReplaceAccountKey { body: new }: ReplaceAccountKey) -> Result<Account> {
    let secret = Zeroizing::new(new.secret_key);
    check_keys(call, &new.access_key, &secret)?;
    let row = find(call, &new.account).await?;
    let key = call.store.new_access_key(&new.access_key, &secret);
    audited(
        call,
        &row.name,
        Some(&new.access_key),
        IdentityCommand::ReplaceRootKey(row.account, key),
    )
    .await?;
    Ok(Account {
        access_key: Some(new.access_key),
        ..row.into()
    })
}

async fn delete(call: &Call, request: DeleteAccount) -> Result<Deleted> {
    let row = find(call, &request.account).await?;
    audited(call, &row.name, None, IdentityCommand::DeleteAccount(row.account)).await?;
    Ok(Deleted {
        deleted: row.account.to_string(),
    })
}

/// Looks up an account by number or name.
pub(super) async fn find(call: &Call, name_or_id: &str) -> Result<AccountRow> {
    let name = AccountId::parse(name_or_id)
        .map_or_else(|| AccountName::Name(name_or_id.to_owned()), AccountName::Id);
    let found = call.store.account(name).await?;
    found.ok_or_else(|| {
        AdminError::not_found(format!(
            "account {name_or_id:?} does not exist: see `ullage admin account list`"
        ))
    })
}

/// Submits a command repeatedly until it has completed, and writes an audit record with the details that the
/// generic request record lacks.
async fn audited(
    call: &Call,
    account: &str,
    access_key: Option<&str>,
    command: IdentityCommand,
) -> Result<()> {
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, account, access_key, outcome, "account change");
    });
    let change = async {
        while call.store.change_identities(command.clone()).await? == IdentityReply::More {}
        Ok(())
    };
    line.during(change, |error: &AdminError| error.code).await
}

fn check_names(name: &str, email: Option<&str>) -> Result<()> {
    let is_text =
        |text: &str| (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control);
    if !is_text(name) || AccountId::parse(name).is_some() {
        return Err(AdminError::invalid(format!(
            "an account name must be 1 to {NAME_BYTES_MAX} bytes long, must not contain control characters, and must not be a 12-digit number"
        )));
    }
    match email {
        Some(email) if !is_text(email) || !email.contains('@') || email.contains(' ') => Err(
            AdminError::invalid(format!("{email:?} is not a valid email address")),
        ),
        _ => Ok(()),
    }
}
