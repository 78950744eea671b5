//! Reservations of space, and the limits on what users may reserve.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::namespace::rows::LimitScope;
use ullage_model::namespace::tenant_limits::ReservationLimit as StoredLimit;
use ullage_model::units;

routes! {
    /// Lists reservations. Root sees all of them, and other users see their own.
    ListReservations = GET "/v1/reservations", User -> Vec<Reservation>;

    /// Reserves space for a user.
    CreateReservation = POST "/v1/reservations", Root, body(NewReservation = json) -> Reservation;

    /// Returns a reservation. Users other than root can see only their own.
    GetReservation = GET "/v1/reservations/{}", User, path(reservation: String) -> Reservation;

    /// Changes when a reservation expires.
    ExtendReservation = PUT "/v1/reservations/{}", Root, path(reservation: String), body(Extension = json)
        -> Reservation;

    /// Ends a reservation and frees its unused space.
    ReturnReservation = DELETE "/v1/reservations/{}", Root, path(reservation: String) -> Reservation;

    /// Lists the reservation limits, starting with the default.
    ListReservationLimits = GET "/v1/reservation-limits", Read -> Vec<ReservationLimit>;

    /// Sets or removes one reservation limit. It returns all limits.
    SetReservationLimit = PUT "/v1/reservation-limits", Root, body(NewLimit = json) -> Vec<ReservationLimit>;
}

/// The space to reserve.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewReservation {
    /// The plaintext bytes to reserve.
    #[serde(deserialize_with = "units::bytes")]
    #[cfg_attr(test, schemars(with = "crate::contract_tests::Quantity"))]
    pub bytes: u64,
    /// How long the reservation lasts, in seconds.
    #[serde(deserialize_with = "units::seconds")]
    #[cfg_attr(test, schemars(with = "crate::contract_tests::Quantity"))]
    pub seconds: u64,
    /// The storage class. The default is `STANDARD`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The maximum vendor price, in millionths of the cluster's currency per GiB-month.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_price: Option<u64>,
    /// The name of the reservation's owner. The default is the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// The new duration of a reservation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Extension {
    /// How long the reservation lasts from now, in seconds.
    #[serde(deserialize_with = "units::seconds")]
    #[cfg_attr(test, schemars(with = "crate::contract_tests::Quantity"))]
    pub seconds: u64,
}

/// A reservation and its provisional FAT.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Reservation {
    /// The name of the user who owns it.
    pub owner: String,
    /// Its name, such as `reservation-12`.
    pub reservation: String,
    /// The ID of the user who owns it.
    pub user: u64,
    /// `active`, `short` (of space), `used up`, `expired` or `returned`.
    pub state: String,
    /// The storage class.
    pub class: String,
    /// The plaintext bytes that were requested.
    pub bytes: u64,
    /// The bytes that were stored under it.
    pub used: u64,
    /// The bytes that can still be stored.
    pub left: u64,
    /// The shortfall: bytes for which no vendor currently has space.
    pub short: u64,
    /// The maximum vendor price, in millionths of the cluster's currency per GiB-month.
    pub max_price: Option<u64>,
    /// When it was created (RFC 3339).
    pub created: String,
    /// When it ends or ended (RFC 3339).
    pub until: String,
    /// The space that each vendor holds for it.
    pub vendors: Vec<ReservedSpace>,
}

/// The space that one vendor holds for a reservation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ReservedSpace {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The device class.
    pub device_class: String,
    /// The reserved bytes.
    pub reserved: u64,
    /// The part of `reserved` that gateways have leased for writes.
    pub leased: u64,
}

/// A change to one reservation limit. Without `account` and `user` it changes the default.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewLimit {
    /// The name or ID of an account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The name of a user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// A size, a percentage of the free space, `none` or `inherit`.
    pub limit: String,
}

/// A limit on the space that users may reserve.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ReservationLimit {
    /// `default`, `account` or `user`.
    pub scope: String,
    /// The name of the account or user.
    pub name: Option<String>,
    /// The limit in human-readable form.
    pub limit: String,
    /// The limit in bytes, if it is a size.
    pub bytes: Option<u64>,
    /// The limit from 0 to 1, if it is a fraction of the free space.
    pub share: Option<f64>,
}

impl ReservationLimit {
    /// `name` is the name of the account or user that `scope` refers to.
    #[must_use]
    pub fn new(scope: LimitScope, name: Option<String>, limit: StoredLimit) -> Self {
        let scope = match scope {
            LimitScope::Default => "default",
            LimitScope::Account(_) => "account",
            LimitScope::User(_) => "user",
        };
        let (bytes, share) = match limit {
            StoredLimit::Unlimited => (None, None),
            StoredLimit::Bytes(bytes) => (Some(bytes), None),
            StoredLimit::ShareOfFree(parts) => (None, Some(units::as_share(parts))),
        };
        Self {
            scope: scope.to_owned(),
            name,
            limit: limit.to_string(),
            bytes,
            share,
        }
    }
}
