//! Renaming objects and appending to them. Both require a bucket that has never had versioning enabled,
//! because versions in a versioned bucket are immutable.

mod append;
mod rename;

pub use append::Append;
pub use rename::{RENAMES_MAX, Rename, RenameEntry, fingerprint};

use crate::ids::SessionId;
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::revalidate;
use crate::namespace::rows::{BucketRow, Versioning};
use crate::rejection::EditProblem;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use serde::{Deserialize, Serialize};

/// Commands that modify existing objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EditCommand {
    /// Moves objects to new keys. Returns `Reply::Done`.
    Rename(Box<Rename>),
    /// Appends bytes to an object. Returns `Reply::Stored`.
    Append(Box<Append>),
}

pub(crate) fn decide(
    step: &mut Step<'_>,
    session: SessionId,
    command: &EditCommand,
) -> Result<Reply, TransitionError> {
    match command {
        EditCommand::Rename(request) => rename::rename(step, request),
        EditCommand::Append(request) => append::append(step, session, request),
    }
}

fn unversioned(step: &Step<'_>, actor: Actor, bucket: BucketRef) -> Result<BucketRow, TransitionError> {
    let row = revalidate::check_write(step, actor, bucket)?;
    if row.versioning != Versioning::Off {
        return Err(EditProblem::Versioned.into());
    }
    Ok(row)
}
