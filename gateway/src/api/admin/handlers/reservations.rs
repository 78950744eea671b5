//! Reservations: operators make them for anybody, and every user sees its own.

use super::documents::document;
use super::users;
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::reservations::{self, Reservation, parse_name};
use crate::api::s3::call::ROOT_NAME;
use crate::api::s3::call::convert::DEFAULT_CLASS;
use crate::data::store::Reserve;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::ids::{ReservationId, UserId};
use ullage_model::units;

/// What a new reservation is to be.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewReservation {
    /// Plaintext bytes.
    #[serde(deserialize_with = "units::bytes")]
    bytes: u64,
    /// How long it is to last, in seconds.
    #[serde(deserialize_with = "units::seconds")]
    seconds: u64,
    /// Storage class; `STANDARD` if none is named.
    class: Option<String>,
    /// Greatest price of a vendor.
    max_price: Option<u64>,
    /// Name of the user whose it is to be; the caller if none is named.
    user: Option<String>,
}

/// How long a reservation is to last from now on.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Extension {
    /// In seconds.
    #[serde(deserialize_with = "units::seconds")]
    seconds: u64,
}

/// A reservation and the name of its user.
#[derive(Debug, Serialize)]
pub(super) struct Owned {
    owner: String,
    #[serde(flatten)]
    reservation: Reservation,
}

/// All reservations, or the caller's own.
pub(super) async fn list(call: &Call) -> Result<Vec<Owned>> {
    let owner = (!call.caller.is_root()).then_some(call.caller.actor.user);
    let listed = reservations::list(&call.store, owner).await?;
    let names = names(call).await?;
    Ok(listed
        .into_iter()
        .map(|reservation| owned(reservation, &names))
        .collect())
}

/// One of them.
pub(super) async fn show(call: &Call, name: &str) -> Result<Owned> {
    shown(call, id(name)?).await
}

/// Has room kept.
pub(super) async fn make(call: &Call) -> Result<Owned> {
    let new: NewReservation = document(call)?;
    let owner = match new.user.as_deref() {
        None | Some(ROOT_NAME) => call.caller.actor.user,
        Some(name) => users::find(call, name).await?.user,
    };
    let reserve = Reserve {
        owner,
        class: new.class.unwrap_or_else(|| DEFAULT_CLASS.to_owned()),
        bytes: new.bytes,
        max_price: new.max_price,
        life_ms: new.seconds.saturating_mul(1000),
        by_operator: call.caller.is_root(),
    };
    let made = reservations::make(&call.store, reserve).await?;
    Ok(owned(made, &names(call).await?))
}

/// Moves its end.
pub(super) async fn extend(call: &Call, name: &str) -> Result<Owned> {
    let (id, extension): (_, Extension) = (id(name)?, document(call)?);
    let life_ms = extension.seconds.saturating_mul(1000);
    let user = call.caller.actor.user;
    call.store.extend_reservation(user, id, life_ms).await?;
    shown(call, id).await
}

/// Ends it.
pub(super) async fn give_back(call: &Call, name: &str) -> Result<Owned> {
    let id = id(name)?;
    call.store.return_reservation(call.caller.actor.user, id).await?;
    shown(call, id).await
}

async fn shown(call: &Call, id: ReservationId) -> Result<Owned> {
    let shown = reservations::show(&call.store, call.caller.actor.user, id).await?;
    Ok(owned(shown, &names(call).await?))
}

fn owned(reservation: Reservation, names: &BTreeMap<UserId, String>) -> Owned {
    let name = names.get(&UserId(reservation.user)).map(String::as_str);
    Owned {
        owner: name.unwrap_or(ROOT_NAME).to_owned(),
        reservation,
    }
}

/// The names of users, as far as the caller may see them.
async fn names(call: &Call) -> Result<BTreeMap<UserId, String>> {
    if !call.caller.is_root() {
        return Ok(BTreeMap::from([(call.caller.actor.user, call.name.clone())]));
    }
    let users = call.store.users().await?.into_iter();
    Ok(users.map(|row| (row.user, row.name)).collect())
}

fn id(name: &str) -> Result<ReservationId> {
    parse_name(name)
        .ok_or_else(|| AdminError::invalid(format!("{name:?} is no reservation, as reservation-12 is")))
}
