//! The pause switches and rate limits for repair, rebalancing and conversion.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::conversion::ConversionPage;
use ullage_model::fat::move_controls::{ControlChange, MoveControlsRow, MoveKind};
use ullage_model::typed::query;

impl Store {
    /// Returns the current controls.
    pub async fn move_controls(&self) -> Result<MoveControlsRow, Error> {
        self.query(query::MoveControls).await
    }

    /// Returns the state of conversion.
    pub async fn conversion(&self) -> Result<ConversionPage, Error> {
        self.query(query::Conversions {
            after: None,
            limit: 0,
        })
        .await
    }

    /// Changes one control.
    pub async fn control_moves(&self, kind: MoveKind, change: ControlChange) -> Result<(), Error> {
        Box::pin(self.operate(Command::ControlMoves { kind, change }, "set move controls")).await
    }
}
