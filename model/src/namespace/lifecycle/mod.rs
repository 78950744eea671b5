//! Lifecycle rules.

pub(crate) mod schedule;

use crate::command::Reply;
use crate::ids::{BucketId, SessionId};
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleCommand {}

/// What changes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleReply {}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LifecycleProblem {}

/// Questions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleQuery {}

/// Their answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleAnswer {}

pub(crate) fn decide<R: Read>(
    _step: &mut Step<'_, R>,
    _session: SessionId,
    command: &LifecycleCommand,
) -> Result<Reply, Stop> {
    match *command {}
}

pub(crate) fn answer(_rows: &impl Read, query: &LifecycleQuery) -> Result<LifecycleAnswer, StoreError> {
    match *query {}
}

/// A bucket goes, and its rows here with it.
pub(crate) fn forget_bucket<R: Read>(_step: &mut Step<'_, R>, _bucket: BucketId) -> Result<(), Stop> {
    Ok(())
}

/// What gateways know of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLifecycle {}

pub(crate) fn of_bucket(_rows: &impl Read, _bucket: BucketId) -> Result<Option<BucketLifecycle>, StoreError> {
    Ok(None)
}

/// What the leader proposes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LifecycleStep {}

pub(crate) fn take_step<R: Read>(_step: &mut Step<'_, R>, due: &LifecycleStep) -> Result<Reply, Stop> {
    match *due {}
}
