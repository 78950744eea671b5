//! Accounts and their users, groups, roles and policies.

mod account_id;

pub use account_id::AccountId;

use crate::command::Reply;
use crate::ids::SessionId;
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// Changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityCommand {}

/// What changes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityReply {}

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum IdentityProblem {}

/// Questions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityQuery {}

/// Their answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityAnswer {}

pub(crate) fn decide<R: Read>(
    _step: &mut Step<'_, R>,
    _session: SessionId,
    command: &IdentityCommand,
) -> Result<Reply, Stop> {
    match *command {}
}

pub(crate) fn answer(_rows: &impl Read, query: &IdentityQuery) -> Result<IdentityAnswer, StoreError> {
    match *query {}
}
