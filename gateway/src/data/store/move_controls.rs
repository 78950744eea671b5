//! The pause switches and rate limits for repair and rebalancing.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::move_controls::{ControlChange, MOVE_CONTROLS_LEVEL, MoveControlsRow, MoveKind};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::check_level;

impl Store {
    /// Returns the current controls. Below the required format level, nothing is paused or limited.
    pub async fn move_controls(&self) -> Result<MoveControlsRow, Error> {
        if self.view().format_level < MOVE_CONTROLS_LEVEL {
            return Ok(MoveControlsRow::default());
        }
        let response = Box::pin(self.query(Query::MoveControls)).await?;
        expect_response!(response, QueryResponse::MoveControls(controls) => controls, "get move controls")
    }

    /// Changes one control.
    ///
    /// # Errors
    /// Rejected below the required format level.
    pub async fn control_moves(&self, kind: MoveKind, change: ControlChange) -> Result<(), Error> {
        Box::pin(self.refresh()).await?;
        check_level(self.view().format_level, MOVE_CONTROLS_LEVEL)?;
        Box::pin(self.operate(Command::ControlMoves { kind, change }, "set move controls")).await
    }
}
