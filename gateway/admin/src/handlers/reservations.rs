//! Reservations and their limits. Operators create reservations for any user, and each user sees their own.

use super::{accounts, users};
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use tracing::info;
use ullage_admin_api::reservations::{
    CreateReservation, ExtendReservation, GetReservation, ListReservationLimits, ListReservations,
    Reservation, ReservationLimit as Limit, ReturnReservation, SetReservationLimit,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway::api::reservations::{self, Reservation as ProvisionalFat, parse_name};
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::{ReservationId, UserId};
use ullage_model::namespace::rows::LimitScope;
use ullage_model::namespace::tenant_limits::{LimitsCommand, ReservationLimit};
use ullage_s3_protocol::convert::DEFAULT_CLASS;
use ullage_s3_protocol::owners::ROOT_NAME;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListReservations => list),
    handler!(CreateReservation => create),
    handler!(GetReservation => show),
    handler!(ExtendReservation => extend),
    handler!(ReturnReservation => return_reservation),
    handler!(ListReservationLimits => limits),
    handler!(SetReservationLimit => set_limit),
];

async fn list(call: &Call, _: ListReservations) -> Result<Vec<Reservation>> {
    let owner = (!call.caller.is_root()).then_some(call.caller.actor.user);
    let listed = reservations::list(&call.store, owner).await?;
    let names = names(call).await?;
    Ok(listed
        .into_iter()
        .map(|reservation| with_owner_name(reservation, &names))
        .collect())
}

async fn show(call: &Call, request: GetReservation) -> Result<Reservation> {
    details(call, id(&request.reservation)?).await
}

async fn create(call: &Call, CreateReservation { body: new }: CreateReservation) -> Result<Reservation> {
    let owner = match new.user.as_deref() {
        None | Some(ROOT_NAME) => call.caller.actor.user,
        Some(name) => users::find(call, name).await?.user,
    };
    let reserve = NewReservation {
        owner,
        class: new.class.unwrap_or_else(|| DEFAULT_CLASS.to_owned()),
        bytes: new.bytes,
        max_price: new.max_price,
        ttl_ms: new.seconds.saturating_mul(1000),
        now: call.store.wall(),
        avoid: Vec::new(),
    };
    let created = reservations::reserve_space(&call.store, reserve, call.caller.is_root()).await?;
    Ok(with_owner_name(created, &names(call).await?))
}

async fn extend(call: &Call, request: ExtendReservation) -> Result<Reservation> {
    let id = id(&request.reservation)?;
    let ttl_ms = request.body.seconds.saturating_mul(1000);
    let user = call.caller.actor.user;
    call.store.extend_reservation(user, id, ttl_ms).await?;
    details(call, id).await
}

async fn return_reservation(call: &Call, request: ReturnReservation) -> Result<Reservation> {
    let id = id(&request.reservation)?;
    call.store.return_reservation(call.caller.actor.user, id).await?;
    details(call, id).await
}

async fn details(call: &Call, id: ReservationId) -> Result<Reservation> {
    let details = reservations::show(&call.store, call.caller.actor.user, id).await?;
    Ok(with_owner_name(details, &names(call).await?))
}

/// Converts a reservation, which the S3 API also returns, and adds the name of its user.
fn with_owner_name(it: ProvisionalFat, names: &BTreeMap<UserId, String>) -> Reservation {
    let owner = names.get(&UserId(it.user)).map_or(ROOT_NAME, String::as_str);
    Reservation {
        owner: owner.to_owned(),
        reservation: it.reservation,
        user: it.user,
        state: it.state.to_owned(),
        class: it.class,
        bytes: it.bytes,
        used: it.used,
        left: it.left,
        short: it.short,
        max_price: it.max_price,
        created: it.created,
        until: it.until,
        vendors: it.vendors,
    }
}

/// Returns the names of the users that the caller may see.
async fn names(call: &Call) -> Result<BTreeMap<UserId, String>> {
    if !call.caller.is_root() {
        return Ok(BTreeMap::from([(call.caller.actor.user, call.name.clone())]));
    }
    let users = call.store.users().await?.into_iter();
    Ok(users.map(|row| (row.user, row.name)).collect())
}

fn id(name: &str) -> Result<ReservationId> {
    parse_name(name).ok_or_else(|| {
        AdminError::invalid(format!(
            "{name:?} is not a valid reservation name: expected a name such as reservation-12"
        ))
    })
}

async fn limits(call: &Call, _: ListReservationLimits) -> Result<Vec<Limit>> {
    let mut limits = call.store.reservation_limits().await?;
    if limits
        .first()
        .is_none_or(|(scope, _)| *scope != LimitScope::Default)
    {
        limits.insert(0, (LimitScope::Default, ReservationLimit::Unlimited));
    }
    let accounts = call.store.all_accounts().await?.into_iter();
    let accounts: BTreeMap<_, _> = accounts.map(|row| (row.account, row.name)).collect();
    let users = call.store.users().await?.into_iter();
    let users: BTreeMap<_, _> = users.map(|row| (row.user, row.name)).collect();
    let view = |(scope, limit): (LimitScope, ReservationLimit)| {
        let name = match scope {
            LimitScope::Default => None,
            LimitScope::Account(account) => accounts.get(&account).cloned(),
            LimitScope::User(user) => users.get(&user).cloned(),
        };
        Limit::new(scope, name, limit)
    };
    Ok(limits.into_iter().map(view).collect())
}

async fn set_limit(
    call: &Call,
    SetReservationLimit { body: new }: SetReservationLimit,
) -> Result<Vec<Limit>> {
    let scope = match (&new.account, &new.user) {
        (None, None) => LimitScope::Default,
        (Some(account), None) => LimitScope::Account(accounts::find(call, account).await?.account),
        (None, Some(user)) => LimitScope::User(users::find(call, user).await?.user),
        (Some(_), Some(_)) => {
            return Err(AdminError::invalid(
                "specify either an account or a user, not both",
            ));
        }
    };
    let limit = match (new.limit.as_str(), scope) {
        ("inherit", LimitScope::Default) => {
            return Err(AdminError::invalid(
                "the default limit has nothing to inherit from: specify an account or a user, or set the limit to none",
            ));
        }
        ("inherit", _) => None,
        (text, _) => Some(text.parse::<ReservationLimit>().map_err(AdminError::invalid)?),
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, ?scope, ?limit, outcome, "reservation limit changed");
    });
    let command = LimitsCommand::SetReservationLimit(scope, limit);
    let change = async { Ok(call.store.change_limits(command).await?) };
    line.during(change, |error: &AdminError| error.code).await?;
    limits(call, ListReservationLimits {}).await
}
