//! Bucket configurations that are identified by an ID, and the inventory schedule.

use super::Store;
use crate::error::Error;
use ullage_model::inventory::Run;
use ullage_model::namespace::reports::{
    Backlog, ConfigurationKind, InventoryPage, PageRequest, SetConfiguration,
};
use ullage_model::namespace::rows::BucketRow;
use ullage_model::reply::ReportsReply;
use ullage_model::typed::{reports_command, reports_query};

impl Store {
    /// Sets or deletes a configuration.
    pub async fn set_configuration(&self, set: SetConfiguration) -> Result<(), Error> {
        let settings = (set.actor, set.bucket);
        let command = reports_command::Set(set);
        self.submit(command, Some(settings)).await
    }

    /// Returns the IDs and documents of up to `limit` configurations, starting at the ID `from`.
    pub async fn configurations(
        &self,
        bucket: &BucketRow,
        kind: ConfigurationKind,
        from: &str,
        limit: usize,
    ) -> Result<Vec<(String, String)>, Error> {
        let query = reports_query::Configurations {
            bucket: bucket.bucket,
            kind,
            from: from.to_owned(),
            limit,
        };
        let found = self.query(query).await?;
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
        let Some(inventory) = self.query(reports_query::Due { session, now }).await? else {
            return Ok(None);
        };
        let command = reports_command::Claim { inventory, now };
        self.submit(command, None).await.map(Some)
    }

    /// Returns the next entries of a report, or `None` if the run has lost its claim.
    pub async fn inventory_page(&self, request: PageRequest) -> Result<Option<InventoryPage>, Error> {
        self.query(reports_query::Page(request)).await
    }

    /// Finishes a run, which schedules the next one.
    pub async fn finish_inventory(&self, run: Run, failure: Option<String>) -> Result<(), Error> {
        let now = self.engine.context.clock.wall();
        let command = reports_command::Finish { run, failure, now };
        self.submit(command, None).await
    }

    /// Returns the backlog of inventories.
    pub async fn inventory_backlog(&self) -> Result<Backlog, Error> {
        self.query(reports_query::Backlog(self.engine.context.clock.wall()))
            .await
    }
}
