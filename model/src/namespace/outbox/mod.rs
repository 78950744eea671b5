//! Notifications and replication.

use crate::command::Reply;
use crate::ids::{BucketId, SessionId};
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxCommand {}

/// What changes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxReply {}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum OutboxProblem {}

/// Questions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxQuery {}

/// Their answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxAnswer {}

pub(crate) fn decide<R: Read>(
    _step: &mut Step<'_, R>,
    _session: SessionId,
    command: &OutboxCommand,
) -> Result<Reply, Stop> {
    match *command {}
}

pub(crate) fn answer(_rows: &impl Read, query: &OutboxQuery) -> Result<OutboxAnswer, StoreError> {
    match *query {}
}

/// A bucket goes, and its rows here with it.
pub(crate) fn forget_bucket<R: Read>(_step: &mut Step<'_, R>, _bucket: BucketId) -> Result<(), Stop> {
    Ok(())
}

/// What a version keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectReplication {}
