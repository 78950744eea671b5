//! Renaming and appending.

use crate::command::Reply;
use crate::ids::SessionId;
use crate::step::{Step, Stop};
use crate::store::Read;
use serde::{Deserialize, Serialize};

/// Changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EditCommand {}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EditProblem {}

pub(crate) fn decide<R: Read>(
    _step: &mut Step<'_, R>,
    _session: SessionId,
    command: &EditCommand,
) -> Result<Reply, Stop> {
    match *command {}
}
