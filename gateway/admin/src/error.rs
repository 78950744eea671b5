//! Errors of the admin API: an HTTP status, a machine-readable code and a human-readable message.

use http::StatusCode;
use tracing::error;
use ullage_admin_api::health::Finding;
use ullage_admin_api::{Access, ErrorBody, InvalidRequest, RouteError};
use ullage_gateway::api::{context::ApiContext, health::is_outage};
use ullage_gateway_core::cluster::local_fats::LocalFatError;
use ullage_gateway_core::error::Error;
use ullage_metad_health::gateway;
use ullage_model::rejection::IdentityProblem;
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_s3_client::signing::Unsignable;
use ullage_s3_protocol::S3Error;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct AdminError {
    pub(super) status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
    /// Why no metadata leader responds.
    outage: Option<Box<Finding>>,
}

pub(super) type Result<T> = std::result::Result<T, AdminError>;

impl AdminError {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            outage: None,
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "InvalidRequest", message)
    }

    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "NotFound", message)
    }

    pub(super) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "Conflict", message)
    }

    /// Returns the error of a gateway that has no session yet. Only the root keys can be verified then, so no other caller learns the
    /// paths of disks or the addresses of peers.
    pub(super) fn starting(shared: &ApiContext, is_root: bool) -> Self {
        let finding = match shared.startup.step() {
            Some(step) if is_root => gateway::starting(&step.to_string(), step.advice()),
            Some(_) => gateway::starting("its metadata service is not ready yet", None),
            None => gateway::no_quorum(),
        };
        let message = "the gateway has not connected to the metadata service yet; see the gateway's log";
        Self {
            outage: Some(Box::new(finding.into())),
            ..Self::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
        }
    }

    pub(super) fn forbidden(access: Access) -> Self {
        let rights = if access == Access::Read {
            "read-only"
        } else {
            "full"
        };
        Self::new(
            StatusCode::FORBIDDEN,
            "AccessDenied",
            format!(
                "this operation requires the root keys or {rights} admin rights, which `ullage admin user rights` grants"
            ),
        )
    }

    /// Converts a failed query of `/v1/status`, whose response reports a missing leader as a finding.
    pub(super) fn from_status_query(error: Error) -> Self {
        let outage = is_outage(&error).then(|| Box::new(gateway::no_quorum().into()));
        let error = match error {
            // A session renewal that times out has an unknown outcome, but a status request changes nothing.
            Error::OutcomeUnknown(reason) => Error::Unavailable(reason),
            other => other,
        };
        Self {
            outage,
            ..error.into()
        }
    }

    pub(super) fn into_body(self) -> ErrorBody {
        let body = ErrorBody::new(self.code, self.message);
        match self.outage {
            Some(finding) => body.with_outage(*finding),
            None => body,
        }
    }
}

impl From<InvalidRequest> for AdminError {
    fn from(error: InvalidRequest) -> Self {
        Self::invalid(error.0)
    }
}

impl From<RouteError> for AdminError {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::NotFound => Self::not_found("no such API route"),
            RouteError::Invalid(error) => error.into(),
            RouteError::MethodNotAllowed(method) => {
                let message = format!("method not allowed: this route accepts {method}");
                Self::new(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", message)
            }
        }
    }
}

/// Converts authentication errors and errors for malformed requests.
impl From<S3Error> for AdminError {
    fn from(error: S3Error) -> Self {
        Self::new(error.status(), error.code().as_str(), error.message())
    }
}

impl From<Unsignable> for AdminError {
    fn from(error: Unsignable) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<LocalFatError> for AdminError {
    fn from(error: LocalFatError) -> Self {
        let message = error.to_string();
        match error {
            LocalFatError::Unreachable(_) => Self::not_found(message),
            LocalFatError::Failed(_) => Self::new(StatusCode::BAD_GATEWAY, "VendorFailed", message),
        }
    }
}

impl From<Error> for AdminError {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        match error {
            Error::Rejected(rejection) => Self::new(status_of(&rejection), "Refused", rejection.to_string()),
            Error::NoSpace(_) => Self::new(StatusCode::INSUFFICIENT_STORAGE, "NoRoom", message),
            Error::Unavailable(_) | Error::SlowDown(_) | Error::VendorsOffline(_) | Error::SessionLost => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
            }
            Error::StaleSettings => Self::new(StatusCode::CONFLICT, "Conflict", message),
            other => {
                error!(error = %other, "admin API request failed");
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message)
            }
        }
    }
}

fn status_of(rejection: &Rejection) -> StatusCode {
    match rejection {
        Rejection::Identity(IdentityProblem::Missing(_)) => StatusCode::NOT_FOUND,
        Rejection::UserExists(_) | Rejection::Identity(_) | Rejection::Admin(_) | Rejection::Import(_) => {
            StatusCode::CONFLICT
        }
        Rejection::NoSuchUser
        | Rejection::NoSuchAccessKey
        | Rejection::NoSuchBucket
        | Rejection::NoSuchKey
        | Rejection::NoSuchVendor(_)
        | Rejection::NoSuchClass(_)
        | Rejection::Reservation {
            problem: ReservationProblem::Unknown,
            ..
        } => StatusCode::NOT_FOUND,
        Rejection::Reservation {
            problem: ReservationProblem::Foreign,
            ..
        }
        | Rejection::Limit(_) => StatusCode::FORBIDDEN,
        _ => StatusCode::BAD_REQUEST,
    }
}
