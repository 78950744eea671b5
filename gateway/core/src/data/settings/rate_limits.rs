//! The accounts' rate limits. Few accounts have one, so a single query loads them all. Once they have expired,
//! one request reloads them while the others continue with the previous values.

use super::SettingsCache;
use crate::error::Error;
use crate::limits::SETTINGS_CACHE_TTL;
use crate::tenant::Throttle;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::warn;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::AccountId;
use ullage_model::namespace::tenant_limits::RateLimitRow;
use ullage_model::typed::limits_query;

#[derive(Debug, Default)]
pub(super) struct Throttles {
    by_account: BTreeMap<AccountId, Arc<Throttle>>,
    /// When the query for these values started.
    loaded: MonotonicTime,
    reload_at: MonotonicTime,
}

impl SettingsCache {
    /// Returns the throttle of `account`, if it has a rate limit.
    pub async fn throttle(&self, account: AccountId) -> Option<Arc<Throttle>> {
        let now = self.context.clock.monotonic();
        {
            let mut throttles = self.throttles.lock();
            if now < throttles.reload_at {
                return throttles.by_account.get(&account).cloned();
            }
            throttles.reload_at = now + SETTINGS_CACHE_TTL;
        }
        if let Err(error) = self.reload_rate_limits().await {
            warn!(%error, "cannot load the accounts' rate limits; the previous ones stay in force");
        }
        self.throttles.lock().by_account.get(&account).cloned()
    }

    /// Queries all rate limits, applies them to this gateway, and returns them.
    pub fn reload_rate_limits(&self) -> BoxFuture<'_, Result<Vec<RateLimitRow>, Error>> {
        Box::pin(async {
            let session = self.keeper.session();
            let started = self.context.clock.monotonic();
            let limits = session.read(limits_query::RateLimits).await?;
            let mut throttles = self.throttles.lock();
            if started < throttles.loaded {
                return Ok(limits);
            }
            throttles.loaded = started;
            let mut previous = std::mem::take(&mut throttles.by_account);
            for limit in &limits {
                let kept = previous.remove(&limit.account).inspect(|it| it.set(Some(limit)));
                let throttle = kept.unwrap_or_else(|| Arc::new(Throttle::new(limit, &self.context.metrics)));
                throttles.by_account.insert(limit.account, throttle);
            }
            for removed in previous.values() {
                removed.set(None);
            }
            Ok(limits)
        })
    }
}
