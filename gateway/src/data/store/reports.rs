//! Configurations by id, and the schedule of inventories. Every call fails when the metadata service does not answer.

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
    /// Sets a configuration, or deletes it.
    pub(crate) async fn set_configuration(&self, set: SetConfiguration) -> Result<(), Error> {
        let settings = (set.actor, set.bucket);
        let command = SessionCommand::Reports(Box::new(ReportsCommand::Set(set)));
        expect_answer!(self.submit(command, Some(settings)).await?, Reply::Done => (), "set a configuration")
    }

    /// Ids and documents of up to `limit` configurations, from the id `from` on.
    pub(crate) async fn configurations(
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
        let answer = self.ask_reports(query).await?;
        let found =
            expect_answer!(answer, ReportsResponse::Configurations(found) => found, "configurations")?;
        if found.is_empty() {
            self.engine.directory.confirm_bucket(bucket).await?;
        }
        Ok(found)
    }

    /// Claims the inventory that has been due for longest; proposes nothing if none is. Refused with `NotDue` if another gateway
    /// was quicker.
    pub(crate) async fn claim_inventory(&self) -> Result<Option<ReportsReply>, Error> {
        let session = self.engine.keeper.live_session().await?.id;
        let now = self.engine.context.clock.wall();
        let answer = self.ask_reports(ReportsQuery::Due { session, now }).await?;
        let Some(inventory) = expect_answer!(answer, ReportsResponse::Due(due) => due, "a due inventory")?
        else {
            return Ok(None);
        };
        let command = SessionCommand::Reports(Box::new(ReportsCommand::Claim { inventory, now }));
        expect_answer!(self.submit(command, None).await?, Reply::Reports(claimed) => Some(*claimed), "claim an inventory")
    }

    /// The next entries of a report; `None` if its run has lost its claim.
    pub(crate) async fn inventory_page(&self, request: PageRequest) -> Result<Option<InventoryPage>, Error> {
        let answer = self.ask_reports(ReportsQuery::Page(request)).await?;
        expect_answer!(answer, ReportsResponse::Page(page) => page, "a page of an inventory")
    }

    /// Ends a run, so that the next is scheduled.
    pub(crate) async fn finish_inventory(&self, run: Run, failure: Option<String>) -> Result<(), Error> {
        let now = self.engine.context.clock.wall();
        let command = SessionCommand::Reports(Box::new(ReportsCommand::Finish { run, failure, now }));
        expect_answer!(self.submit(command, None).await?, Reply::Done => (), "finish an inventory")
    }

    /// How inventories stand.
    pub(crate) async fn inventory_backlog(&self) -> Result<Backlog, Error> {
        let answer = self
            .ask_reports(ReportsQuery::Backlog(self.engine.context.clock.wall()))
            .await?;
        expect_answer!(answer, ReportsResponse::Backlog(backlog) => backlog, "how inventories stand")
    }

    async fn ask_reports(&self, query: ReportsQuery) -> Result<ReportsResponse, Error> {
        expect_answer!(self.query(Query::Reports(query)).await?, QueryResponse::Reports(answer) => *answer, "reports")
    }
}
