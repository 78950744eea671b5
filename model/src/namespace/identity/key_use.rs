//! When each access key was last used. Gateways collect uses in memory and report them in batches, at most
//! once per key and interval, so a request writes nothing.

use super::keys;
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::UserId;
use crate::levels::LIMITS_LEVEL;
use crate::namespace::rows::{AccessKeyRow, ROOT_USER};
use crate::namespace::{bounds, keys as user_keys};
use crate::rejection::{Field, IdentityReason};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// The maximum number of uses in one command.
pub const KEY_USES_PER_COMMAND: usize = 128;
/// A stored time that is more than this far ahead of a new report came from a wrong clock, and is replaced.
const CLOCK_SKEW_MAX_MS: u64 = 24 * 3_600_000;

/// One use of an access key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUseRow {
    /// The key's owner at that time: a deleted key's name can be given to another user.
    pub user: UserId,
    /// According to the gateway's clock.
    pub time: WallTime,
    /// The service that the request was signed for, such as `s3`.
    pub service: String,
    /// The gateway's region.
    pub region: String,
}

versioned!(KeyUseRow);

/// Stores the uses of keys that still exist. The root keys are a setting of the gateways, and have no row to
/// compare with.
pub(crate) fn record(step: &mut Step<'_>, uses: &[(String, KeyUseRow)]) -> Result<Reply, TransitionError> {
    if uses.len() > KEY_USES_PER_COMMAND {
        return Err(IdentityReason::TooManyKeyUses {
            max: KEY_USES_PER_COMMAND,
        }
        .into());
    }
    for (access_key, used) in uses {
        bounds::check_name(Field::AccessKey, access_key)?;
        bounds::check_name(Field::SigningService, &used.service)?;
        bounds::check_name(Field::SigningRegion, &used.region)?;
        let is_outdated = last(step, access_key)?.is_some_and(|stored| {
            stored.user == used.user
                && (1..CLOCK_SKEW_MAX_MS).contains(&stored.time.0.saturating_sub(used.time.0))
        });
        if !is_outdated && (used.user == ROOT_USER || owner(step, access_key)? == Some(used.user)) {
            step.put(Column::Users, keys::key_use(access_key), used);
        }
    }
    Ok(Reply::Done)
}

pub fn owner(rows: &dyn Read, access_key: &str) -> Result<Option<UserId>, StoreError> {
    let row: Option<AccessKeyRow> = rows.row(Column::Users, &user_keys::access_key(access_key))?;
    Ok(row.map(|row| row.user))
}

pub(super) fn last(rows: &dyn Read, access_key: &str) -> Result<Option<KeyUseRow>, StoreError> {
    rows.row(Column::Users, &keys::key_use(access_key))
}

/// Deletes an access key's row, and the record of its last use.
pub(in crate::namespace) fn delete_key_rows(step: &mut Step<'_>, access_key: &str) {
    step.delete(Column::Users, user_keys::access_key(access_key));
    if step.level >= LIMITS_LEVEL {
        step.delete(Column::Users, keys::key_use(access_key));
    }
}
