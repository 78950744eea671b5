//! The errors of S3 requests, and their classification as transient or permanent.

use http::StatusCode;
use std::fmt;
use std::time::Duration;

/// Codes that are transient under any status, including 200.
const TRANSIENT_CODES: [&str; 5] = [
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection could not be established, or it was lost.
    #[error(transparent)]
    Transport(reqwest::Error),
    /// Nothing was sent or received for this duration.
    #[error("the request timed out: no progress for {} s", .0.as_secs())]
    Stalled(Duration),
    /// The store returned an error.
    #[error(transparent)]
    Service(ServiceError),
    /// The request cannot be expressed in HTTP.
    #[error("{0}")]
    InvalidRequest(String),
    /// The store reported success, but its response is not what S3 specifies.
    #[error("invalid response from the store: {0}")]
    InvalidResponse(String),
}

/// An error response.
#[derive(Debug, thiserror::Error)]
pub struct ServiceError {
    pub status: StatusCode,
    /// S3's error code; empty if the response has no error document, as for HEAD.
    pub code: String,
    /// The store's explanation; may be empty.
    pub message: String,
    /// The region that the store expects in signatures; may be empty.
    pub region: String,
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            status,
            code,
            message,
            ..
        } = self;
        match (code.is_empty(), message.is_empty()) {
            (true, _) => write!(f, "the store returned {status} without an S3 error code"),
            (false, true) => write!(f, "the store returned {code:.64} ({status})"),
            (false, false) => write!(f, "{message:.512} ({code:.64}, {status})"),
        }
    }
}

impl Error {
    /// The HTTP status, if the store returned an error.
    pub fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Service(error) => Some(error.status),
            _ => None,
        }
    }

    /// S3's error code, if the store returned an error.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Service(error) => Some(&error.code),
            _ => None,
        }
    }

    /// Whether the same request may succeed a moment later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Transport(_) | Self::Stalled(_) => true,
            Self::Service(ServiceError { status, code, .. }) => {
                matches!(status.as_u16(), 408 | 429 | 500 | 502..) || TRANSIENT_CODES.contains(&code.as_str())
            }
            Self::InvalidRequest(_) | Self::InvalidResponse(_) => false,
        }
    }
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        if error.is_builder() {
            let cause =
                std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
            Self::InvalidRequest(format!("the request is not valid HTTP: {cause}"))
        } else {
            Self::Transport(error)
        }
    }
}
