//! The one place where the data path's errors become S3 errors. Each is logged here, if it needs to be.

use crate::error::{Error, METAD_OVERLOADED};
use tracing::{error, warn};
use ullage_model::fat::class::BUILT_IN;
use ullage_model::ids::ReservationId;
use ullage_model::limits;
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::{ErrorCode, S3Error};

/// The answer to an error of the data path. What a client cannot help is logged here, once.
///
/// What may or may not have been done is always InternalError: a client that asks again must never be told
/// that its own success stands in its way.
pub(crate) fn s3_error(error: Error) -> S3Error {
    match error {
        Error::Rejected(rejection) => of_rejection(&rejection),
        Error::StaleSettings => S3Error::new(
            ErrorCode::OperationAborted,
            "The settings of the bucket or user kept changing during the request. Try again.",
        ),
        Error::NoRoom(reason) => {
            warn!(reason, "no room for a write");
            S3Error::new(
                ErrorCode::InsufficientStorage,
                format!(
                    "The store has no room for this object now: {reason}. Reads and deletes go on; room comes back after \
                     deletes or with more vendors."
                ),
            )
        }
        Error::VendorsAway(reason) => {
            warn!(reason, "too few vendors are there for a write");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "Too many of the servers that store objects are away. Nothing was stored. Try again later.",
            )
            .with_cause(Refusal::Vendors)
        }
        Error::TrafficLimit(blob) => {
            warn!(%blob, "a read needs a vendor that is at its monthly traffic limit");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "A server that stores this object has reached its monthly traffic limit, and no other copy is \
                 available. Try again next month, or ask the operator to have the limit raised.",
            )
            .with_cause(Refusal::Vendors)
        }
        Error::SlowDown(METAD_OVERLOADED) => S3Error::from(ErrorCode::SlowDown).with_cause(Refusal::Metad),
        Error::SlowDown(_) => ErrorCode::SlowDown.into(),
        Error::SlowBody => ErrorCode::RequestTimeout.into(),
        Error::BodyLength { .. } => ErrorCode::IncompleteBody.into(),
        Error::Unavailable(reason) => {
            warn!(reason, "the metadata service is not available");
            ErrorCode::ServiceUnavailable.into()
        }
        Error::NotStored(reason) => {
            warn!(reason, "too few vendors stored a chunk");
            S3Error::new(
                ErrorCode::SlowDown,
                "Too few vendors took their copies of the object in time. Nothing was stored. Try again later.",
            )
            .with_cause(Refusal::Vendors)
        }
        Error::SessionLost
        | Error::OutcomeUnknown(_)
        | Error::Unreadable { .. }
        | Error::Cut(_)
        | Error::WrongKek(_)
        | Error::Kek(_)
        | Error::Crypt(_)
        | Error::Config(_)
        | Error::UnexpectedAnswer(_) => {
            error!(%error, "a request failed");
            ErrorCode::InternalError.into()
        }
    }
}

fn of_rejection(rejection: &Rejection) -> S3Error {
    match rejection {
        Rejection::NoSuchBucket => ErrorCode::NoSuchBucket.into(),
        Rejection::BucketExists { .. } => ErrorCode::BucketAlreadyExists.into(),
        Rejection::BucketNotEmpty => ErrorCode::BucketNotEmpty.into(),
        Rejection::QuotaExceeded => ErrorCode::QuotaExceeded.into(),
        Rejection::TooManyBuckets => ErrorCode::TooManyBuckets.into(),
        Rejection::NoSuchKey => ErrorCode::NoSuchKey.into(),
        Rejection::PreconditionFailed => ErrorCode::PreconditionFailed.into(),
        Rejection::NoSuchVersion => ErrorCode::NoSuchVersion.into(),
        Rejection::DeleteMarker => ErrorCode::MethodNotAllowed.into(),
        Rejection::NoSuchUpload => ErrorCode::NoSuchUpload.into(),
        Rejection::InvalidPart(number) => {
            S3Error::from(ErrorCode::InvalidPart).with("PartNumber", number.to_string())
        }
        Rejection::InvalidPartOrder => ErrorCode::InvalidPartOrder.into(),
        Rejection::PartTooSmall { number, bytes } => S3Error::from(ErrorCode::EntityTooSmall)
            .with("ProposedSize", bytes.to_string())
            .with("MinSizeAllowed", limits::PART_BYTES_MIN.to_string())
            .with("PartNumber", number.to_string()),
        Rejection::Size(what) => {
            S3Error::new(ErrorCode::InvalidRequest, format!("The object's size: {what}."))
        }
        Rejection::NoSuchClass(class) if BUILT_IN.contains(&class.as_str()) => S3Error::new(
            ErrorCode::InvalidStorageClass,
            "This storage class can be used when the operator has defined it, or has finalized the upgrade of this store: \
             `ullage admin upgrade finalize`.",
        )
        .with("StorageClassRequested", class),
        Rejection::NoSuchClass(class) => {
            S3Error::from(ErrorCode::InvalidStorageClass).with("StorageClassRequested", class)
        }
        Rejection::NoSuchUser | Rejection::NoSuchAccessKey => ErrorCode::InvalidAccessKeyId.into(),
        Rejection::NoRoom { .. } => ErrorCode::InsufficientStorage.into(),
        Rejection::WindowFull => S3Error::from(ErrorCode::SlowDown).with_cause(Refusal::Metad),
        Rejection::PartsChanged => S3Error::new(
            ErrorCode::OperationAborted,
            "Parts of the upload kept changing while it was completed. Try again.",
        ),
        Rejection::SourceChanged => S3Error::new(
            ErrorCode::OperationAborted,
            "The source of the copy kept changing while it was copied. Try again.",
        ),
        // Nothing was done: the copies lie where the rule of a moment ago wanted them.
        Rejection::Placement(reason) => {
            warn!(
                reason,
                "the copies of an object do not keep the rule of its class"
            );
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "The storage class or one of its vendors changed while the object was stored. Try again.",
            )
        }
        // Where bytes are copied without being read, that is the case in which they are read after all.
        Rejection::TooManyExtents => S3Error::new(
            ErrorCode::InvalidRequest,
            "The source of the copy consists of too many pieces.",
        ),
        Rejection::TooManyReferences => S3Error::new(
            ErrorCode::InvalidRequest,
            "The bytes were copied too often already. Store them again.",
        ),
        Rejection::Reservation { reservation, problem } => of_reservation(*reservation, problem),
        Rejection::Identity(problem) => problem.into(),
        Rejection::Encryption(problem) => problem.into(),
        Rejection::Lifecycle(problem) => problem.into(),
        Rejection::Outbox(problem) => problem.into(),
        Rejection::Reports(problem) => problem.into(),
        Rejection::Limit(problem) => problem.into(),
        Rejection::Lock(problem) => problem.into(),
        Rejection::Edit(problem) => problem.into(),
        Rejection::StaleSettings => s3_error(Error::StaleSettings),
        Rejection::Cluster(_)
        | Rejection::Invalid(_)
        | Rejection::SessionGone
        | Rejection::SequenceForgotten(_)
        | Rejection::SequenceAbandoned(_)
        | Rejection::NoSuchVendor(_)
        | Rejection::NotInvited
        | Rejection::Admin(_)
        | Rejection::VendorRevoked(_)
        | Rejection::VendorNameTaken(_)
        | Rejection::LeaseClosed(_)
        | Rejection::LeaseExceeded { .. }
        | Rejection::NotInlined(_)
        | Rejection::Blob(..)
        | Rejection::UserExists(_) => {
            error!(%rejection, "the metadata service refused what a gateway should not ask");
            ErrorCode::InternalError.into()
        }
    }
}

fn of_reservation(reservation: ReservationId, problem: &ReservationProblem) -> S3Error {
    let code = match problem {
        ReservationProblem::Unknown => ErrorCode::NoSuchReservation,
        ReservationProblem::Foreign => ErrorCode::AccessDenied,
        ReservationProblem::OfClass(_) => ErrorCode::InvalidStorageClass,
        ReservationProblem::Expired | ReservationProblem::Returned => ErrorCode::ReservationEnded,
        ReservationProblem::UsedUp => ErrorCode::ReservationUsedUp,
        ReservationProblem::Short => ErrorCode::ServiceUnavailable,
    };
    let error =
        S3Error::new(code, format!("{reservation} {problem}.")).with("Reservation", reservation.to_string());
    match problem {
        ReservationProblem::Short => error.with_cause(Refusal::Vendors),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ullage_protocol::metad::MetadError;

    #[test]
    fn fullness_and_overload_are_told_apart() {
        assert_eq!(s3_error(Error::NoRoom(String::new())).status().as_u16(), 507);
        assert_eq!(s3_error(Error::SlowDown("x")).code(), ErrorCode::SlowDown);
        let moved = Rejection::Placement(String::new());
        assert_eq!(
            s3_error(Error::Rejected(moved)).code(),
            ErrorCode::ServiceUnavailable
        );
        let full = Rejection::WindowFull;
        assert_eq!(s3_error(Error::Rejected(full)).code(), ErrorCode::SlowDown);
    }

    #[test]
    fn one_status_has_its_causes_told_apart() {
        let refusal = |error| s3_error(error).refusal();
        assert_eq!(refusal(Error::VendorsAway(String::new())), Some(Refusal::Vendors));
        assert_eq!(refusal(Error::Unavailable(String::new())), Some(Refusal::Metad));
        assert_eq!(refusal(MetadError::Overloaded.into()), Some(Refusal::Metad));
        assert_eq!(
            refusal(Error::SlowDown("memory is used up")),
            Some(Refusal::Memory)
        );
        assert_eq!(
            refusal(Error::Rejected(Rejection::QuotaExceeded)),
            Some(Refusal::Quota)
        );
    }
}
