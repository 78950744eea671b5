//! Reads and sets the deletion delay.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::retained::{DelaySummary, RetainedCommand};
use ullage_model::typed::query;

impl Store {
    /// Returns the delay and the retained space.
    pub async fn deletion_delay(&self) -> Result<DelaySummary, Error> {
        self.query(query::DeletionDelay).await
    }

    /// Sets the delay, also for the data that is already retained.
    pub async fn set_deletion_delay(&self, delay_ms: u64) -> Result<(), Error> {
        let command = Command::Retained(RetainedCommand::SetDelay { delay_ms });
        Box::pin(self.operate(command, "set the deletion delay")).await
    }
}
