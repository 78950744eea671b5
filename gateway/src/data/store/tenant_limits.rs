//! Account quotas, reservation limits, and the last use of access keys.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::LIMITS_LEVEL;
use ullage_model::namespace::rows::LimitScope;
use ullage_model::namespace::tenant_limits::{LimitsCommand, LimitsQuery, LimitsResponse, ReservationLimit};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::check_level;
use ullage_model::reply::Reply;

impl Store {
    /// Whether the cluster's format level has these features.
    ///
    /// # Errors
    /// When the metadata service does not respond.
    pub async fn has_limits(&self) -> Result<bool, Error> {
        if self.view().format_level < LIMITS_LEVEL {
            Box::pin(self.refresh()).await?;
        }
        Ok(self.view().format_level >= LIMITS_LEVEL)
    }

    /// Changes a limit. The caller must have checked that the operator requested it.
    ///
    /// # Errors
    /// Rejected below the format level, and for an unknown account or user; or the metadata service does not respond.
    pub async fn change_limits(&self, command: LimitsCommand) -> Result<(), Error> {
        if !self.has_limits().await? {
            check_level(self.view().format_level, LIMITS_LEVEL)?;
        }
        let reply = Box::pin(self.submit(SessionCommand::Limits(Box::new(command)), None)).await;
        self.engine.directory.invalidate_account_quotas();
        expect_answer!(reply?, Reply::Done => (), "change a limit")
    }

    /// (account, stored bytes, quota) of each account that has a bucket or a quota.
    ///
    /// # Errors
    /// Rejected below the format level; or the metadata service does not respond.
    pub async fn account_usage(&self) -> Result<Vec<(AccountId, u64, Option<u64>)>, Error> {
        let answer = self.query_limits(LimitsQuery::AccountUsage).await?;
        expect_answer!(answer, LimitsResponse::AccountUsage(all) => all, "the usage of accounts")
    }

    /// All reservation limits that are set.
    ///
    /// # Errors
    /// As [`Store::account_usage`].
    pub async fn reservation_limits(&self) -> Result<Vec<(LimitScope, ReservationLimit)>, Error> {
        let answer = self.query_limits(LimitsQuery::ReservationLimits).await?;
        expect_answer!(answer, LimitsResponse::ReservationLimits(all) => all, "reservation limits")
    }

    async fn query_limits(&self, query: LimitsQuery) -> Result<LimitsResponse, Error> {
        let answer = Box::pin(self.query(Query::Limits(query))).await?;
        expect_answer!(answer, QueryResponse::Limits(answer) => *answer, "a query about limits")
    }

    /// Records in memory that `user` signed a request for `service` with a long-term key.
    pub fn record_key_use(&self, access_key: &str, user: UserId, service: &str, region: &str) {
        let context = &self.engine.context;
        context
            .key_uses
            .record(access_key, user, context.clock.wall(), service, region);
    }

    /// Stores the uses of access keys that this gateway has not reported yet.
    ///
    /// # Errors
    /// When the metadata service does not respond.
    pub async fn report_key_uses(&self) -> Result<(), Error> {
        let session = self.engine.keeper.live_session().await?;
        Box::pin(self.engine.context.key_uses.report(&session)).await
    }
}
