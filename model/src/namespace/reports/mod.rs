//! Access logs and inventories.

use crate::command::Reply;
use crate::ids::{BucketId, SessionId};
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsCommand {}

/// What changes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsReply {}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReportsProblem {}

/// Questions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsQuery {}

/// Their answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsAnswer {}

pub(crate) fn decide<R: Read>(
    _step: &mut Step<'_, R>,
    _session: SessionId,
    command: &ReportsCommand,
) -> Result<Reply, Stop> {
    match *command {}
}

pub(crate) fn answer(_rows: &impl Read, query: &ReportsQuery) -> Result<ReportsAnswer, StoreError> {
    match *query {}
}

/// A bucket goes, and its rows here with it.
pub(crate) fn forget_bucket<R: Read>(_step: &mut Step<'_, R>, _bucket: BucketId) -> Result<(), Stop> {
    Ok(())
}
