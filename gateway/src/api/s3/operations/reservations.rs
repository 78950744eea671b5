//! Reservations, an Ullage extension that lets a user reserve space in advance. Users can see and change
//! their own reservations, and the root user can see and change all of them.

mod documents;

use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, respond_without_body};
use crate::api::reservations::{self, Reservation, parse_name, parse_ttl};
use crate::api::s3::call::Call;
use crate::api::s3::route::Verb::{Delete, Get, Post};
use crate::s3_errors::s3_error;
use documents::{reservation, reservation_list};
use ullage_gateway_core::error::Error;
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::ReservationId;
use ullage_model::rejection::Rejection;
use ullage_model::units::parse_bytes;
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::DEFAULT_CLASS;
use ullage_s3_protocol::requests::listing::key_parameter;
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::responses::deleted;
use ullage_s3_protocol::{ErrorCode, Head, Reply, Result, S3Error};

/// The query parameter that selects these operations.
const PARAMETER: &str = "ullage-reservation";

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "Ullage extension: `POST /?ullage-reservation&size=100GiB&for=7d`, optionally with `class` and `max-price`; see [reservations.md](../using-s3/reservations.md)",
        ),
        parameters: &["size", "for", "class", "max-price"],
        work: Work::Handler(&Handler {
            read: CreateReservationRequest::read,
            needs: |_| needs(Action::CreateReservation),
            perform: |call, body, it| respond_without_body(body, create(call, it)),
        }),
        ..Operation::new("CreateReservation", Post.service(&[PARAMETER]))
    },
    Operation {
        support: Yes("Ullage extension: `POST /?ullage-reservation&id=ID&for=7d`"),
        parameters: &["for"],
        work: Work::Handler(&Handler {
            read: ExtendReservationRequest::read,
            needs: |_| needs(Action::CreateReservation),
            perform: |call, body, it| respond_without_body(body, extend(call, it)),
        }),
        ..Operation::new("ExtendReservation", Post.service(&[PARAMETER]).with("id"))
    },
    Operation {
        support: Yes("Ullage extension: `GET /?ullage-reservation`"),
        work: Work::Handler(&Handler {
            read: |_| Ok(()),
            needs: |()| needs(Action::ListReservations),
            perform: |call, body, ()| respond_without_body(body, list(call)),
        }),
        ..Operation::new("ListReservations", Get.service(&[PARAMETER]))
    },
    Operation {
        support: Yes("Ullage extension: `GET /?ullage-reservation&id=ID`"),
        work: Work::Handler(&Handler {
            read: parse_id,
            needs: |_| needs(Action::ListReservations),
            perform: |call, body, it| respond_without_body(body, show(call, *it)),
        }),
        ..Operation::new("GetReservation", Get.service(&[PARAMETER]).with("id"))
    },
    Operation {
        support: Yes(
            "Ullage extension: `DELETE /?ullage-reservation&id=ID`; frees the reservation's unused space",
        ),
        parameters: &["id"],
        work: Work::Handler(&Handler {
            read: parse_id,
            needs: |_| needs(Action::DeleteReservation),
            perform: |call, body, it| respond_without_body(body, delete(call, *it)),
        }),
        ..Operation::new("DeleteReservation", Delete.service(&[PARAMETER]))
    },
];

fn needs(action: Action) -> RequiredPermissions {
    RequiredPermissions::Of(vec![RequiredPermission::bucket(action, "")])
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct CreateReservationRequest {
    bytes: u64,
    lifetime_ms: u64,
    class: String,
    max_price: Option<u64>,
}

impl CreateReservationRequest {
    fn read(head: &Head<'_>) -> Result<Self> {
        let max_price = key_parameter(head, "max-price")?.map(|text| {
            let price = text.trim().parse();
            price.map_err(|_| {
                S3Error::argument(
                    "max-price",
                    &text,
                    "The parameter max-price must be a whole number.",
                )
            })
        });
        Ok(Self {
            bytes: required_parameter(head, "size", "a size such as 100GiB", parse_bytes)?,
            lifetime_ms: required_parameter(head, "for", "a duration such as 7d or 12h", parse_ttl)?,
            class: key_parameter(head, "class")?.unwrap_or_else(|| DEFAULT_CLASS.to_owned()),
            max_price: max_price.transpose()?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ExtendReservationRequest {
    reservation: ReservationId,
    lifetime_ms: u64,
}

impl ExtendReservationRequest {
    fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            reservation: parse_id(head)?,
            lifetime_ms: required_parameter(head, "for", "a duration such as 7d or 12h", parse_ttl)?,
        })
    }
}

/// Parses a required query parameter.
fn required_parameter(
    head: &Head<'_>,
    name: &'static str,
    expected: &str,
    parse: fn(&str) -> std::result::Result<u64, String>,
) -> Result<u64> {
    let text = key_parameter(head, name)?.unwrap_or_default();
    parse(&text).map_err(|reason| {
        let reason = match text.is_empty() {
            true => format!("The parameter {name} is missing: expected {expected}."),
            false => format!("The parameter {name} is invalid: {reason}."),
        };
        S3Error::argument(name, &text, reason)
    })
}

fn parse_id(head: &Head<'_>) -> Result<ReservationId> {
    let text = key_parameter(head, "id")?.unwrap_or_default();
    parse_name(&text).ok_or_else(|| {
        S3Error::argument(
            "id",
            &text,
            "Invalid reservation ID: expected an ID such as reservation-12. List your reservations with GET /?ullage-reservation.",
        )
    })
}

async fn create(call: &Call<'_>, request: &CreateReservationRequest) -> Result<Reply> {
    let owner = call.authenticated_user()?;
    let reserve = NewReservation {
        owner,
        class: request.class.clone(),
        bytes: request.bytes,
        max_price: request.max_price,
        ttl_ms: request.lifetime_ms,
        now: call.store.wall(),
        avoid: Vec::new(),
    };
    let created = reservations::reserve_space(call.store, reserve, call.caller.is_root()).await;
    created.map(|created| reservation(&created)).map_err(failure)
}

async fn extend(call: &Call<'_>, request: &ExtendReservationRequest) -> Result<Reply> {
    let id = request.reservation;
    let user = call.user_for(id).await?;
    let extended = call.store.extend_reservation(user, id, request.lifetime_ms);
    extended.await.map_err(failure)?;
    show(call, id).await
}

async fn show(call: &Call<'_>, id: ReservationId) -> Result<Reply> {
    let found = reservations::show(call.store, call.user_for(id).await?, id).await;
    found.map(|found| reservation(&found)).map_err(failure)
}

async fn list(call: &Call<'_>) -> Result<Reply> {
    let user = call.authenticated_user()?;
    let owner = (!call.caller.is_root()).then_some(user);
    let listed: Vec<Reservation> = reservations::list(call.store, owner).await.map_err(failure)?;
    Ok(reservation_list(&listed))
}

async fn delete(call: &Call<'_>, id: ReservationId) -> Result<Reply> {
    let returned = call.store.return_reservation(call.user_for(id).await?, id).await;
    returned.map(|()| deleted()).map_err(failure)
}

/// Converts an error to an S3 error whose message reports how much space is available, or which value is out
/// of range.
fn failure(failure: Error) -> S3Error {
    match failure {
        Error::NoSpace(reason) => S3Error::new(
            ErrorCode::InsufficientStorage,
            format!("Insufficient space: {reason}."),
        ),
        Error::Rejected(Rejection::Invalid(message)) => S3Error::invalid_request(format!("{message}.")),
        failure => s3_error(failure),
    }
}
