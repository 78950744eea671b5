//! The creation dates of the users that the admin API creates in the first account.
//!
//! Such a user's `EntityRow`, if it has one, must keep the date 0, because that gives the user a reservation
//! limit of its own. The date is therefore stored in a separate row, which only queries read.

use super::{Detail, EntityRow, NewKey, keys};
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::namespace::rows::UserPolicy;
use crate::namespace::user;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// When a user and its first access key were created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCreatedRow(pub WallTime);

versioned!(UserCreatedRow);

pub(crate) fn create_user(
    step: &mut Step<'_>,
    name: &str,
    policy: &UserPolicy,
    key: &NewKey,
) -> Result<Reply, TransitionError> {
    let reply = user::create(step, name, policy, &key.access_key, &key.sealed_secret)?;
    if let Reply::User(user) = &reply {
        step.put(Column::Users, keys::user_created(*user), &UserCreatedRow(key.now));
    }
    Ok(reply)
}

/// Fills in the dates of a user and its first key, if they were recorded. Later keys have their own dates.
pub(super) fn fill_in(rows: &dyn Read, mut row: EntityRow) -> Result<EntityRow, StoreError> {
    if row.created == WallTime(0)
        && let Detail::User(user) = &mut row.detail
        && let Some(UserCreatedRow(created)) =
            rows.row::<UserCreatedRow>(Column::Users, &keys::user_created(row.id))?
    {
        row.created = created;
        for key in user.keys.values_mut().filter(|key| key.created == WallTime(0)) {
            key.created = created;
        }
    }
    Ok(row)
}
