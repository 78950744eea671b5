//! Deletes an object version whose data is lost.
//!
//! The version is named by its internal ID and is evaluated in the command, so an object that was uploaded again or
//! repaired after it was listed stays. So does one whose holder is merely offline, or has returned: see [`OfflineHolders`].
//! No event is queued, because a replica may be the only intact copy.

use crate::cluster_time::WallTime;
use crate::fat::restore;
use crate::fat::written_off::OfflineHolders;
use crate::ids::VersionId;
use crate::levels::RETURNED_HOLDER_LEVEL;
use crate::namespace::lock::Removal;
use crate::namespace::rows::VersionEntry;
use crate::namespace::{bounds, bucket, delete, import, objects, version};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostVersion {
    pub bucket: String,
    pub key: String,
    pub version: VersionId,
    /// The gateway's clock, for object lock.
    pub now: WallTime,
}

/// Returns `Reply::Deleted`, or `Reply::Done` if the version does not exist or is not lost.
pub(super) fn delete(step: &mut Step<'_>, lost: &LostVersion) -> Result<Reply, TransitionError> {
    bounds::check_key(&lost.key)?;
    let Some(bucket) = bucket::by_name(step, &lost.bucket)? else {
        return Ok(Reply::Done);
    };
    let bucket = import::admit(step, bucket)?;
    let Some(VersionEntry::Object(row)) = version::of_id(step, bucket.bucket, &lost.key, lost.version)?
    else {
        return Ok(Reply::Done);
    };
    if restore::is_searching(step)? || !objects::is_beyond_repair(step, &row)? {
        return Ok(Reply::Done);
    }
    if step.level >= RETURNED_HOLDER_LEVEL
        && objects::may_return(step, &row, &OfflineHolders::read(step)?, &mut 0)?
    {
        return Ok(Reply::Done);
    }
    let live = version::live(step, bucket.bucket, &lost.key)?;
    delete::one_version(
        step,
        &bucket,
        &lost.key,
        row.name(),
        live.as_ref(),
        Removal::at(lost.now),
    )
}
