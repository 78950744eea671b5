//! IAM and STS errors, with the codes and statuses from Amazon's API references.

use crate::s3_errors::s3_error;
use http::StatusCode;
use ullage_gateway_core::error::Error;
use ullage_model::rejection::IdentityProblem;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::{ErrorCode, S3Error};

/// The caller or the entity changed between authorization and the command.
pub(super) const STALE: &str = "ConcurrentModification";

#[derive(Clone, Debug)]
pub(super) struct IamError {
    pub(super) status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
}

pub(super) type Result<T> = std::result::Result<T, IamError>;

impl IamError {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    pub(super) fn bad_request(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, message)
    }

    /// A parameter is missing or malformed.
    pub(super) fn validation(message: impl Into<String>) -> Self {
        Self::bad_request("ValidationError", message)
    }

    /// A parameter is well-formed but its value is not acceptable.
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::bad_request("InvalidInput", message)
    }

    pub(super) fn denied(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "AccessDenied", message)
    }

    pub(super) fn missing(what: impl Into<String>) -> Self {
        Self::from(&IdentityProblem::Missing(what.into()))
    }
}

impl From<&IdentityProblem> for IamError {
    fn from(problem: &IdentityProblem) -> Self {
        let (status, code) = match problem {
            IdentityProblem::Missing(_) => (StatusCode::NOT_FOUND, "NoSuchEntity"),
            IdentityProblem::Exists(_) => (StatusCode::CONFLICT, "EntityAlreadyExists"),
            IdentityProblem::InUse(_) => (StatusCode::CONFLICT, "DeleteConflict"),
            IdentityProblem::Quota(..) => (StatusCode::CONFLICT, "LimitExceeded"),
        };
        Self::new(status, code, problem.to_string())
    }
}

/// Converts authentication errors, errors for malformed requests, and cluster errors.
impl From<S3Error> for IamError {
    fn from(error: S3Error) -> Self {
        let (status, code) = match error.code() {
            ErrorCode::InvalidAccessKeyId | ErrorCode::InvalidToken => {
                (StatusCode::FORBIDDEN, "InvalidClientTokenId")
            }
            ErrorCode::ExpiredToken => (StatusCode::FORBIDDEN, "ExpiredToken"),
            ErrorCode::AuthorizationHeaderMalformed | ErrorCode::AuthorizationQueryParametersError => {
                (StatusCode::BAD_REQUEST, "IncompleteSignature")
            }
            ErrorCode::SlowDown => (StatusCode::BAD_REQUEST, "Throttling"),
            ErrorCode::InternalError => (error.status(), "ServiceFailure"),
            other => (error.status(), other.as_str()),
        };
        Self::new(status, code, error.message())
    }
}

impl From<Error> for IamError {
    fn from(error: Error) -> Self {
        match error {
            Error::Rejected(Rejection::Identity(problem)) => Self::from(&problem),
            Error::Rejected(Rejection::Invalid(message)) => Self::invalid(message),
            Error::StaleSettings => Self::new(
                StatusCode::CONFLICT,
                STALE,
                "Other requests are modifying the same entities concurrently. Try again.",
            ),
            other => s3_error(other).into(),
        }
    }
}
