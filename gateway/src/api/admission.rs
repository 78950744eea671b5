//! Assigns an authenticated request to its tenant, whose fair shares and rate limits then apply to it. S3, IAM,
//! STS, the admin API and the console all count against the same limits.

use super::connection_shares;
use super::identity::Identity;
use crate::s3_errors::log_overload;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::tenant::{self, Tenant};
use ullage_model::ids::{AccountId, UserId};
use ullage_model::namespace::identity::AdminRights;
use ullage_model::namespace::rows::ROOT_USER;
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// Admits a request that `identity` has signed. The root keys have no rate limit.
///
/// # Errors
/// SlowDown.
pub(crate) async fn admit(store: &Store, identity: &Identity<'_>) -> Result<()> {
    let (user, account) = match identity {
        Identity::Root(_) => (ROOT_USER, None),
        Identity::User(user) => (user.actor().user, Some(AccountId::of(user.actor().user))),
    };
    claim_connection(user)?;
    count_request(store, user, account).await
}

/// Admits a request to the admin API or the console. Operators are exempt, because they must be able to diagnose
/// an overload and change the limits.
///
/// # Errors
/// SlowDown.
pub async fn admit_unless_operator(
    store: &Store,
    identity: &Identity<'_>,
    rights: AdminRights,
) -> Result<()> {
    if rights == AdminRights::None {
        admit(store, identity).await
    } else {
        count_request(store, ROOT_USER, None).await
    }
}

/// Counts the request's connection towards the share of `user`.
///
/// # Errors
/// SlowDown.
pub(crate) fn claim_connection(user: UserId) -> Result<()> {
    if connection_shares::claim(user) {
        return Ok(());
    }
    log_overload("the gateway is short of connections");
    let message = "The server is short of connections. Use fewer connections, and try again.";
    Err(S3Error::new(ErrorCode::SlowDown, message).with_cause(Refusal::Connections))
}

/// Counts the request against the rate limits of `account`, and charges its memory to `user` from now on.
///
/// # Errors
/// SlowDown.
pub(crate) async fn count_request(store: &Store, user: UserId, account: Option<AccountId>) -> Result<()> {
    let throttle = match account {
        Some(account) => store.settings_cache().throttle(account).await,
        None => None,
    };
    if let Some(throttle) = &throttle {
        throttle.admit().map_err(limit_exceeded)?;
    }
    tenant::set(Tenant { user, throttle });
    Ok(())
}

/// Counts `further` requests against the rate limit of `account`, for one request that acts on several objects.
///
/// # Errors
/// SlowDown.
pub(crate) async fn count_batch(store: &Store, account: AccountId, further: usize) -> Result<()> {
    if further > 0
        && let Some(throttle) = store.settings_cache().throttle(account).await
    {
        throttle.admit_batch(further as u64).map_err(limit_exceeded)?;
    }
    Ok(())
}

fn limit_exceeded(limit: &str) -> S3Error {
    let message = format!(
        "The account has exceeded its limit on {limit}. Slow down, or ask the operator to raise the limit."
    );
    S3Error::new(ErrorCode::SlowDown, message).with_cause(Refusal::RateLimit)
}
