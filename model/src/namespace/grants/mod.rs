//! Owners and access control lists.

use crate::command::Reply;
use crate::ids::{BucketId, SessionId};
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsCommand {}

/// What changes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsReply {}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum GrantsProblem {}

/// Questions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsQuery {}

/// Their answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsAnswer {}

pub(crate) fn decide<R: Read>(
    _step: &mut Step<'_, R>,
    _session: SessionId,
    command: &GrantsCommand,
) -> Result<Reply, Stop> {
    match *command {}
}

pub(crate) fn answer(_rows: &impl Read, query: &GrantsQuery) -> Result<GrantsAnswer, StoreError> {
    match *query {}
}

/// A bucket goes, and its rows here with it.
pub(crate) fn forget_bucket<R: Read>(_step: &mut Step<'_, R>, _bucket: BucketId) -> Result<(), Stop> {
    Ok(())
}

/// What gateways know of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketGrants {}

pub(crate) fn of_bucket(_rows: &impl Read, _bucket: BucketId) -> Result<Option<BucketGrants>, StoreError> {
    Ok(None)
}

/// What a version keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectGrants {}

impl super::rows::BucketRow {
    /// The account that owns it.
    #[must_use]
    pub fn account(&self) -> super::identity::AccountId {
        super::identity::AccountId::of(self.creator)
    }
}
