//! The pause switches and rate limits for repair, rebalancing and conversion.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::conversion::ConversionPage;
use ullage_model::fat::move_controls::{ControlChange, MoveControlsRow, MoveKind};
use ullage_model::levels::{ERASURE_LEVEL, MOVE_CONTROLS_LEVEL};
use ullage_model::rejection::check_level;
use ullage_model::typed::query;

impl Store {
    /// Returns the current controls. Below the required format level, nothing is paused or limited.
    pub async fn move_controls(&self) -> Result<MoveControlsRow, Error> {
        if self.view().format_level < MOVE_CONTROLS_LEVEL {
            return Ok(MoveControlsRow::default());
        }
        self.query(query::MoveControls).await
    }

    /// Returns the state of conversion, or `None` below the format level of erasure coding.
    pub async fn conversion(&self) -> Result<Option<ConversionPage>, Error> {
        if self.view().format_level < ERASURE_LEVEL {
            return Ok(None);
        }
        self.query(query::Conversions {
            after: None,
            limit: 0,
        })
        .await
        .map(Some)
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
