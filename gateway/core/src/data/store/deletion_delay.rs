//! Reads and sets the deletion delay.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::retained::{DelaySummary, RetainedCommand};
use ullage_model::levels::DELETION_DELAY_LEVEL;
use ullage_model::rejection::check_level;
use ullage_model::typed::query;

impl Store {
    /// Returns the delay and the retained space. Below the required format level, there is no delay.
    pub async fn deletion_delay(&self) -> Result<DelaySummary, Error> {
        if self.view().format_level < DELETION_DELAY_LEVEL {
            return Ok(DelaySummary::default());
        }
        self.query(query::DeletionDelay).await
    }

    /// Sets the delay, also for the data that is already retained.
    ///
    /// # Errors
    /// Rejected below the required format level.
    pub async fn set_deletion_delay(&self, delay_ms: u64) -> Result<(), Error> {
        Box::pin(self.refresh()).await?;
        check_level(self.view().format_level, DELETION_DELAY_LEVEL)?;
        let command = Command::Retained(RetainedCommand::SetDelay { delay_ms });
        Box::pin(self.operate(command, "set the deletion delay")).await
    }
}
