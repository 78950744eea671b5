//! Reservations as they are presented to callers of the S3 and admin APIs: the requested amount, and the
//! resulting provisional FAT.

use std::collections::BTreeMap;
use ullage_admin_api::reservations::ReservedSpace;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::reservation::{NewReservation, ReservationState};
use ullage_model::ids::{ReservationId, UserId, VendorId};
use ullage_model::rejection::ReservationProblem;
use ullage_model::units::parse_duration;
use ullage_s3_protocol::time::UnixMs;

/// The header with which a write names the reservation that it takes its space from.
pub(crate) const RESERVATION_HEADER: &str = "x-ullage-reservation";
/// How far cluster time may fall behind the wall clock before the displayed end time is computed from cluster
/// time.
const CLUSTER_TIME_LAG_MAX_MS: u64 = 60_000;
const PREFIX: &str = "reservation-";

/// A reservation and its provisional FAT.
#[derive(Clone, Debug, PartialEq)]
pub struct Reservation {
    /// The reservation's name.
    pub reservation: String,
    /// The ID of the user that owns the reservation.
    pub user: u64,
    /// `active`, `short` (of space), `used up`, `expired` or `returned`.
    pub state: &'static str,
    pub class: String,
    /// The requested size, in plaintext bytes.
    pub bytes: u64,
    /// Bytes stored under the reservation.
    pub used: u64,
    /// Bytes that can still be stored.
    pub left: u64,
    /// Bytes for which no vendor currently has space.
    pub short: u64,
    /// The highest vendor price that is accepted.
    pub max_price: Option<u64>,
    pub created: String,
    /// When the reservation ends or ended.
    pub until: String,
    /// The space that each vendor has reserved.
    pub vendors: Vec<ReservedSpace>,
}

impl Reservation {
    fn new(
        state: ReservationState,
        (cluster_now, now): (ClusterTime, UnixMs),
        names: &BTreeMap<VendorId, String>,
    ) -> Self {
        let row = state.row;
        let state_name = match row.ended {
            Some(at) if at < row.until => "returned",
            Some(_) => "expired",
            None if state.short_bytes > 0 => "short",
            None if state.left_bytes == 0 => "used up",
            None => "active",
        };
        let until = match row.ended {
            Some(at) => now.0.saturating_sub(cluster_now.since(at)),
            // Cluster time advances like wall-clock time except during pauses, so the reservation may last
            // longer than announced.
            None => {
                let by_cluster = now.0.saturating_add(row.until.since(cluster_now));
                match by_cluster > row.ends.0.saturating_add(CLUSTER_TIME_LAG_MAX_MS) {
                    true => by_cluster,
                    false => row.ends.0,
                }
            }
        };
        let mut vendors: BTreeMap<VendorId, ReservedSpace> = BTreeMap::new();
        let leased = state.leased.iter().map(|space| (space, space.bytes));
        let reserved = row.spaces.iter().map(|space| (space, 0));
        for (space, leased) in reserved.chain(leased) {
            let share = vendors.entry(space.vendor).or_insert_with(|| ReservedSpace {
                vendor: space.vendor.0,
                name: names.get(&space.vendor).cloned().unwrap_or_default(),
                device_class: space.device_class.clone(),
                reserved: 0,
                leased: 0,
            });
            share.reserved = share.reserved.saturating_add(space.bytes);
            share.leased = share.leased.saturating_add(leased);
        }
        Self {
            reservation: row.reservation.to_string(),
            user: row.owner.0,
            state: state_name,
            class: row.class,
            bytes: row.bytes,
            used: state.used_bytes,
            left: state.left_bytes,
            short: state.short_bytes,
            max_price: row.max_price,
            created: UnixMs(row.created.0).iso8601(),
            until: UnixMs(until).iso8601(),
            vendors: vendors.into_values().collect(),
        }
    }
}

/// Returns the reservations of `owner`, or all reservations.
///
/// # Errors
/// Fails if the metadata service does not respond.
pub async fn list(store: &Store, owner: Option<UserId>) -> Result<Vec<Reservation>, Error> {
    views(store, owner, None).await
}

/// Returns one reservation, which must belong to `user` unless that is the root user.
///
/// # Errors
/// Fails if the reservation is unknown or belongs to another user, or if the metadata service does not
/// respond.
pub async fn show(store: &Store, user: UserId, reservation: ReservationId) -> Result<Reservation, Error> {
    let found = views(store, None, Some(reservation)).await?.pop();
    match found {
        None => Err(ReservationProblem::Unknown.of(reservation).into()),
        Some(found) if found.user != user.0 && user != UserId::default() => {
            Err(ReservationProblem::Foreign.of(reservation).into())
        }
        Some(found) => Ok(found),
    }
}

/// Reserves space and returns the provisional FAT.
///
/// # Errors
/// `NoSpace` if there is not enough space. Also fails if the metadata service rejects the request or does not
/// respond.
pub async fn reserve_space(
    store: &Store,
    new: NewReservation,
    by_operator: bool,
) -> Result<Reservation, Error> {
    let owner = new.owner;
    let id = store.reserve(new, by_operator).await?;
    show(store, owner, id).await
}

async fn views(
    store: &Store,
    owner: Option<UserId>,
    only: Option<ReservationId>,
) -> Result<Vec<Reservation>, Error> {
    let (states, cluster_now) = store.reservations(owner, only).await?;
    let vendors = store.vendors().await?.into_iter();
    let names = vendors.map(|(row, _)| (row.vendor, row.name)).collect();
    let now = UnixMs(store.wall().0);
    let views = states
        .into_iter()
        .map(|state| Reservation::new(state, (cluster_now, now), &names));
    Ok(views.collect())
}

/// Parses a reservation's name, either as it is displayed or as a bare number.
pub fn parse_name(text: &str) -> Option<ReservationId> {
    let text = text.trim();
    let number = text.strip_prefix(PREFIX).unwrap_or(text);
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    number.parse().ok().filter(|_| is_number).map(ReservationId)
}

/// Parses a duration such as `7d` or `12h` into milliseconds. The error describes the expected format.
pub(crate) fn parse_ttl(text: &str) -> Result<u64, String> {
    let ttl = parse_duration(text)?;
    Ok(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::parse_name;
    use ullage_model::ids::ReservationId;

    #[test]
    fn parses_reservation_names_and_bare_numbers() {
        assert_eq!(parse_name("reservation-12"), Some(ReservationId(12)));
        assert_eq!(parse_name(" 12 "), Some(ReservationId(12)));
        for invalid in [
            "",
            "reservation-",
            "-1",
            "+1",
            "reservation-1x",
            "99999999999999999999999",
        ] {
            assert_eq!(parse_name(invalid), None, "{invalid}");
        }
    }
}
