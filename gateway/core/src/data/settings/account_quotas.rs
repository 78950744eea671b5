//! Caches account quotas for the early check of uploads. The command that stores the object performs the
//! exact check.

use super::SettingsCache;
use crate::error::Error;
use ullage_model::ids::AccountId;
use ullage_model::namespace::tenant_limits::AccountQuotaRow;
use ullage_model::typed::limits_query;

impl SettingsCache {
    /// Returns the number of bytes that `account` can still store, if that is less than `wanted`. The cache
    /// is trusted only when the bytes fit, so a write right after a delete is not rejected.
    pub async fn account_shortage(&self, account: AccountId, wanted: u64) -> Result<Option<u64>, Error> {
        let session = self.keeper.session();
        let shortage =
            |row: &Option<AccountQuotaRow>| row.map(|it| it.available()).filter(|left| *left < wanted);
        let (name, now) = (account.to_string(), self.context.clock.monotonic());
        if self
            .account_quotas
            .get(&name, now)
            .is_some_and(|row| shortage(&row).is_none())
        {
            return Ok(None);
        }
        let lookup = self.account_quotas.start_lookup(now);
        let row = Box::pin(session.read(limits_query::AccountQuota(account))).await?;
        self.account_quotas.put(&name, lookup, row, 0);
        Ok(shortage(&row))
    }

    /// Invalidates all cached account quotas after one was changed.
    pub fn invalidate_account_quotas(&self) {
        self.account_quotas.invalidate(|_| true);
    }
}
