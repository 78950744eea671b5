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
    /// Returns whether the cluster's format level supports these features.
    pub async fn has_limits(&self) -> Result<bool, Error> {
        if self.view().format_level < LIMITS_LEVEL {
            Box::pin(self.refresh()).await?;
        }
        Ok(self.view().format_level >= LIMITS_LEVEL)
    }

    /// Changes a limit. The caller must have checked that the operator requested it.
    ///
    /// # Errors
    /// Rejected below the required format level, and for an unknown account or user.
    pub async fn change_limits(&self, command: LimitsCommand) -> Result<(), Error> {
        if !self.has_limits().await? {
            check_level(self.view().format_level, LIMITS_LEVEL)?;
        }
        let reply = Box::pin(self.submit(SessionCommand::Limits(Box::new(command)), None)).await;
        self.engine.settings.invalidate_account_quotas();
        expect_response!(reply?, Reply::Done => (), "change limit")
    }

    /// Returns (account, stored bytes, quota) for each account that has a bucket or a quota.
    ///
    /// # Errors
    /// Rejected below the required format level.
    pub async fn account_usage(&self) -> Result<Vec<(AccountId, u64, Option<u64>)>, Error> {
        let response = self.query_limits(LimitsQuery::AccountUsage).await?;
        expect_response!(response, LimitsResponse::AccountUsage(all) => all, "get account usage")
    }

    /// Returns all reservation limits that are set.
    ///
    /// # Errors
    /// The same as [`Store::account_usage`].
    pub async fn reservation_limits(&self) -> Result<Vec<(LimitScope, ReservationLimit)>, Error> {
        let response = self.query_limits(LimitsQuery::ReservationLimits).await?;
        expect_response!(response, LimitsResponse::ReservationLimits(all) => all, "list reservation limits")
    }

    async fn query_limits(&self, query: LimitsQuery) -> Result<LimitsResponse, Error> {
        let response = Box::pin(self.query(Query::Limits(query))).await?;
        expect_response!(response, QueryResponse::Limits(response) => *response, "limits query")
    }

    /// Records in memory that `user` signed a request for `service` with a long-term key.
    pub fn record_key_use(&self, access_key: &str, user: UserId, service: &str, region: &str) {
        let context = &self.engine.context;
        context
            .key_uses
            .record(access_key, user, context.clock.wall(), service, region);
    }

    /// Stores the uses of access keys that this gateway has not reported yet.
    pub async fn report_key_uses(&self) -> Result<(), Error> {
        let session = self.engine.keeper.live_session().await?;
        Box::pin(self.engine.context.key_uses.report(&session)).await
    }
}
