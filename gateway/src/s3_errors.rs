//! The only place where data path errors are converted to S3 errors. They are also logged here, where
//! necessary.

use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tracing::{error, warn};
use ullage_gateway_core::error::{AbortReason, Error, METAD_OVERLOADED, ReadFault};
use ullage_model::ids::ReservationId;
use ullage_model::limits;
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::{ErrorCode, S3Error};

const OVERLOAD_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// When an overload was last logged, and how many requests have been rejected since.
static OVERLOAD_LOG: Mutex<(Option<Instant>, u64)> = Mutex::new((None, 0));

/// Logs that a request was rejected because of an overload, at most once per [`OVERLOAD_LOG_INTERVAL`].
pub(crate) fn log_overload(reason: &str) {
    let mut log = OVERLOAD_LOG.lock();
    let (logged_at, unlogged) = *log;
    if logged_at.is_some_and(|at| at.elapsed() < OVERLOAD_LOG_INTERVAL) {
        *log = (logged_at, unlogged + 1);
        return;
    }
    *log = (Some(Instant::now()), 0);
    drop(log);
    warn!(
        reason,
        unlogged, "overloaded: rejected a request with SlowDown; see docs/runbooks/S3SlowDown.md"
    );
}

/// Converts a data path error to an S3 error. Errors that the client cannot fix are logged here, once.
///
/// A request with an unknown outcome always returns InternalError. A client that retries must never get a
/// conflict error that its own earlier success caused.
pub(crate) fn s3_error(error: Error) -> S3Error {
    match error {
        Error::Rejected(rejection) => from_rejection(&rejection),
        Error::StaleSettings => S3Error::new(
            ErrorCode::OperationAborted,
            "The settings of the bucket or user kept changing during the request. Try again.",
        ),
        Error::NoSpace(reason) => {
            warn!(reason, "write failed: insufficient space");
            S3Error::new(
                ErrorCode::InsufficientStorage,
                format!(
                    "There is not enough space to store this object: {reason}. Reads and deletes still work. The operator can add capacity or free up space."
                ),
            )
        }
        Error::VendorsOffline(reason) => {
            warn!(reason, "write failed: too few vendors are online");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "Too many of the servers that store objects are offline. Nothing was stored. Try again later.",
            )
            .with_cause(Refusal::Vendors)
        }
        Error::TrafficLimit(blob) => {
            warn!(%blob, "read failed: the required vendor has reached its monthly traffic limit");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "A server that stores this object has reached its monthly traffic limit, and no other copy is \
                 available. Try again next month, or ask the operator to have the limit raised.",
            )
            .with_cause(Refusal::Vendors)
        }
        Error::SlowDown(reason) => {
            log_overload(reason);
            let cause = if reason == METAD_OVERLOADED {
                Refusal::Metad
            } else {
                Refusal::Memory
            };
            S3Error::from(ErrorCode::SlowDown).with_cause(cause)
        }
        Error::ReadAborted(AbortReason::MemoryTimeout) => {
            s3_error(Error::SlowDown("the gateway's read memory is exhausted"))
        }
        Error::ReadAborted(AbortReason::ShuttingDown) => S3Error::new(
            ErrorCode::ServiceUnavailable,
            "The server is shutting down. Try again in a moment.",
        )
        .with_cause(Refusal::NotReady),
        Error::SlowBody => ErrorCode::RequestTimeout.into(),
        Error::BodyLength { .. } => ErrorCode::IncompleteBody.into(),
        Error::Unavailable(reason) => {
            warn!(reason, "the metadata service is unavailable");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "The store's metadata service is unavailable. Try again later.",
            )
        }
        Error::NotStored(reason) => {
            warn!(reason, "write failed: too few vendors stored a chunk");
            S3Error::new(
                ErrorCode::SlowDown,
                "Too few vendors stored their copies of the object in time. Nothing was stored. Try again later.",
            )
            .with_cause(Refusal::Vendors)
        }
        Error::SessionLost => {
            warn!(%error, "request failed");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "The gateway lost its session with the metadata service. Try again.",
            )
        }
        // The read path has logged the cause.
        Error::Unreadable { reason, .. } if reason.last_fault() == Some(&ReadFault::AbsentFromPreview) => S3Error::new(
            ErrorCode::ServiceUnavailable,
            "A disk or vendor that this object needs is not connected to this preview of a restore. `ullage admin restore status` lists the absent ones.",
        )
        .with_cause(Refusal::Vendors),
        Error::Unreadable { is_offline: true, .. } => S3Error::new(
            ErrorCode::ServiceUnavailable,
            "Too many of the disks or servers that store this object are offline. Try again later. If they do not return, it is lost.",
        )
        .with_cause(Refusal::Vendors),
        Error::OutcomeUnknown(_)
        | Error::Unreadable { .. }
        | Error::ChunkUnreadable { .. }
        | Error::ReadAborted(_)
        | Error::WrongKek(_)
        | Error::Kek(_)
        | Error::Crypt(_)
        | Error::Config(_)
        | Error::Task(_)
        | Error::UnexpectedResponse(_) => {
            error!(%error, "request failed with an internal error");
            ErrorCode::InternalError.into()
        }
    }
}

fn from_rejection(rejection: &Rejection) -> S3Error {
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
        Rejection::Size(what) => S3Error::invalid_request(format!("Invalid object size: {what}.")),
        Rejection::NoSuchClass(class) => {
            S3Error::from(ErrorCode::InvalidStorageClass).with("StorageClassRequested", class)
        }
        Rejection::NoSuchUser | Rejection::NoSuchAccessKey => ErrorCode::InvalidAccessKeyId.into(),
        Rejection::NoSpace { .. } => ErrorCode::InsufficientStorage.into(),
        Rejection::WindowFull => S3Error::from(ErrorCode::SlowDown).with_cause(Refusal::Metad),
        Rejection::PartsChanged => S3Error::new(
            ErrorCode::OperationAborted,
            "The parts of the upload kept changing while it was being completed. Try again.",
        ),
        Rejection::SourceChanged => S3Error::new(
            ErrorCode::OperationAborted,
            "The source object kept changing while it was being copied. Try again.",
        ),
        // Nothing was committed. The copies were placed under a rule that has just changed.
        Rejection::Placement(reason) => {
            warn!(
                reason,
                "write failed: the object's copies do not satisfy the placement rule of its class"
            );
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "The storage class or one of its vendors changed while the object was being stored. Try again.",
            )
        }
        Rejection::LeaseClosed(lease) => {
            warn!(%lease, "write failed: its lease ended before the object was finalized");
            S3Error::new(
                ErrorCode::ServiceUnavailable,
                "The space for this object expired before the upload was complete. Nothing was stored. Try again.",
            )
        }
        // A copy by reference handles this rejection by falling back to reading the data.
        Rejection::TooManyExtents => {
            S3Error::invalid_request("The copy source consists of too many extents.")
        }
        Rejection::TooManyReferences => {
            S3Error::invalid_request("The source data has been copied too many times. Upload it again.")
        }
        Rejection::Reservation { reservation, problem } => from_reservation_problem(*reservation, problem),
        Rejection::Identity(problem) => problem.into(),
        Rejection::Encryption(problem) => problem.into(),
        Rejection::Lifecycle(problem) => problem.into(),
        Rejection::Outbox(problem) => problem.into(),
        Rejection::Reports(problem) => problem.into(),
        Rejection::Limit(problem) => problem.into(),
        Rejection::Lock(problem) => problem.into(),
        Rejection::Edit(problem) => problem.into(),
        Rejection::Import(problem) => {
            S3Error::new(ErrorCode::AccessDenied, format!("Access denied: {problem}."))
        }
        Rejection::Reason(reason) => from_rejection(&reason.render()),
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
        | Rejection::LeaseExceeded { .. }
        | Rejection::NotInlined(_)
        | Rejection::Blob(..)
        | Rejection::UserExists(_) => {
            error!(%rejection, "the metadata service returned an unexpected rejection for an S3 request");
            ErrorCode::InternalError.into()
        }
    }
}

fn from_reservation_problem(reservation: ReservationId, problem: &ReservationProblem) -> S3Error {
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
    fn distinguishes_insufficient_space_from_overload() {
        assert_eq!(s3_error(Error::NoSpace(String::new())).status().as_u16(), 507);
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
    fn read_aborted_by_overload_or_shutdown_is_a_temporary_error() {
        for (reason, code, refusal) in [
            (AbortReason::MemoryTimeout, ErrorCode::SlowDown, Refusal::Memory),
            (
                AbortReason::ShuttingDown,
                ErrorCode::ServiceUnavailable,
                Refusal::NotReady,
            ),
        ] {
            let error = s3_error(Error::ReadAborted(reason));
            assert_eq!((error.code(), error.refusal()), (code, Some(refusal)));
        }
    }

    #[test]
    fn ended_session_or_lease_is_a_temporary_error() {
        let closed = Rejection::LeaseClosed(ullage_model::ids::LeaseId(1));
        for error in [Error::SessionLost, Error::Rejected(closed)] {
            assert_eq!(s3_error(error).code(), ErrorCode::ServiceUnavailable);
        }
    }

    #[test]
    fn distinguishes_causes_that_share_a_status() {
        let refusal = |error| s3_error(error).refusal();
        assert_eq!(
            refusal(Error::VendorsOffline(String::new())),
            Some(Refusal::Vendors)
        );
        assert_eq!(refusal(Error::Unavailable(String::new())), Some(Refusal::Metad));
        assert_eq!(refusal(MetadError::Overloaded.into()), Some(Refusal::Metad));
        assert_eq!(
            refusal(Error::SlowDown("memory is exhausted")),
            Some(Refusal::Memory)
        );
        assert_eq!(
            refusal(Error::Rejected(Rejection::QuotaExceeded)),
            Some(Refusal::Quota)
        );
    }
}
