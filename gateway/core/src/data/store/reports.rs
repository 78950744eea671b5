//! Bucket configurations that are identified by an ID, and the inventory schedule.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::inventory::Run;
use ullage_model::namespace::reports::{
    Backlog, ConfigurationKind, InventoryPage, PageRequest, ReportsCommand, ReportsQuery, ReportsResponse,
    SetConfiguration,
};
use ullage_model::namespace::rows::BucketRow;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use ullage_model::reply::ReportsReply;

impl Store {
    /// Sets or deletes a configuration.
    pub async fn set_configuration(&self, set: SetConfiguration) -> Result<(), Error> {
        let settings = (set.actor, set.bucket);
        let command = SessionCommand::Reports(Box::new(ReportsCommand::Set(set)));
        expect_response!(self.submit(command, Some(settings)).await?, Reply::Done => (), "set configuration")
    }

    /// Returns the IDs and documents of up to `limit` configurations, starting at the ID `from`.
    pub async fn configurations(
        &self,
        bucket: &BucketRow,
        kind: ConfigurationKind,
        from: &str,
        limit: usize,
    ) -> Result<Vec<(String, String)>, Error> {
        let query = ReportsQuery::Configurations {
            bucket: bucket.bucket,
            kind,
            from: from.to_owned(),
            limit,
        };
        let response = self.query_reports(query).await?;
        let found =
            expect_response!(response, ReportsResponse::Configurations(found) => found, "configurations")?;
        if found.is_empty() {
            self.engine.settings.confirm_bucket(bucket).await?;
        }
        Ok(found)
    }

    /// Claims the inventory that has been due the longest. Submits no command if none is due. Rejected with
    /// `NotDue` if another gateway claimed it first.
    pub async fn claim_inventory(&self) -> Result<Option<ReportsReply>, Error> {
        let session = self.engine.keeper.live_session().await?.id;
        let now = self.engine.context.clock.wall();
        let response = self.query_reports(ReportsQuery::Due { session, now }).await?;
        let Some(inventory) =
            expect_response!(response, ReportsResponse::Due(due) => due, "get due inventory")?
        else {
            return Ok(None);
        };
        let command = SessionCommand::Reports(Box::new(ReportsCommand::Claim { inventory, now }));
        expect_response!(self.submit(command, None).await?, Reply::Reports(claimed) => Some(*claimed), "claim inventory")
    }

    /// Returns the next entries of a report, or `None` if the run has lost its claim.
    pub async fn inventory_page(&self, request: PageRequest) -> Result<Option<InventoryPage>, Error> {
        let response = self.query_reports(ReportsQuery::Page(request)).await?;
        expect_response!(response, ReportsResponse::Page(page) => page, "get inventory page")
    }

    /// Finishes a run, which schedules the next one.
    pub async fn finish_inventory(&self, run: Run, failure: Option<String>) -> Result<(), Error> {
        let now = self.engine.context.clock.wall();
        let command = SessionCommand::Reports(Box::new(ReportsCommand::Finish { run, failure, now }));
        expect_response!(self.submit(command, None).await?, Reply::Done => (), "finish inventory")
    }

    /// Returns the backlog of inventories.
    pub async fn inventory_backlog(&self) -> Result<Backlog, Error> {
        let response = self
            .query_reports(ReportsQuery::Backlog(self.engine.context.clock.wall()))
            .await?;
        expect_response!(response, ReportsResponse::Backlog(backlog) => backlog, "get inventory backlog")
    }

    async fn query_reports(&self, query: ReportsQuery) -> Result<ReportsResponse, Error> {
        expect_response!(self.query(Query::Reports(query)).await?, QueryResponse::Reports(response) => *response, "reports")
    }
}
