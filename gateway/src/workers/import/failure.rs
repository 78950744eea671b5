//! Why a step of an import failed, which decides whether it is retried, reported, or interrupts the pass.

use crate::workers::failure::with_causes;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::error::Error;
use ullage_model::rejection::{ImportProblem, Rejection};
use ullage_s3_client::Error as SourceError;
use ullage_s3_protocol::S3Error;

pub(super) type Result<T> = std::result::Result<T, Failure>;

/// The text is shown to operators, and contains no secrets.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// It is not known yet whether this concerns one request or the whole source.
    #[error("a request to the source failed: {}{}", with_causes(.0), remedy(.0))]
    Source(#[from] SourceError),
    /// This store cannot accept data at the moment.
    #[error("{0}")]
    Store(Error),
    /// The data may have been damaged in transit, so it is read again.
    #[error("the data that the source returns does not match its {0}")]
    Mismatch(&'static str),
    #[error(
        "the source's listing disagrees with the object, which is probably being written or deleted; stop all writes to the source before finishing"
    )]
    Changed,
    /// The version is then read in a single request.
    #[error("the source does not return one of its parts")]
    UnreadablePart,
    /// One version, setting or bucket cannot be imported. The pass reports that and continues.
    #[error("{0}")]
    Problem(String),
    /// The pass stops, and is continued later.
    #[error("{0}")]
    Interrupted(String),
}

impl Failure {
    pub(super) fn is_access_denied(&self) -> bool {
        matches!(self, Self::Source(error) if error.code() == Some("AccessDenied"))
    }

    /// Returns the HTTP status with which the source rejected the request.
    pub(super) fn status(&self) -> Option<u16> {
        match self {
            Self::Source(error) => error.status().map(|status| status.as_u16()),
            _ => None,
        }
    }
}

/// Returns a sentence to append to the errors that a flag resolves.
fn remedy(error: &SourceError) -> String {
    let SourceError::Service(error) = error else {
        return String::new();
    };
    match error.code.as_str() {
        "ExpiredToken" | "InvalidToken" | "InvalidTokenId" => {
            ". Temporary credentials need a current token: pass them to `import start` or `import resume` with --source-session-token-file".to_owned()
        }
        "PermanentRedirect" | "TemporaryRedirect" | "IllegalLocationConstraintException" => {
            let is_plain = |region: &&str| !region.is_empty() && region.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
            let region = Some(error.region.as_str()).filter(is_plain).unwrap_or("REGION");
            format!(". The bucket is in another region. Start one import per region, and select its buckets with --bucket; at Amazon, use --from https://s3.{region}.amazonaws.com")
        }
        _ => String::new(),
    }
}

pub(super) fn invalid_response(reason: impl Into<String>) -> Failure {
    SourceError::InvalidResponse(reason.into()).into()
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Rejected(Rejection::Import(ImportProblem::NotClaimed)) => Self::Store(error),
            Error::Rejected(
                rejection @ (Rejection::Import(_)
                | Rejection::Invalid(_)
                | Rejection::Size(_)
                | Rejection::Lock(_)
                | Rejection::PartTooSmall { .. }
                | Rejection::TooManyBuckets),
            ) => Self::Problem(rejection.to_string()),
            error => Self::Store(error),
        }
    }
}

impl From<PutError<Self>> for Failure {
    fn from(error: PutError<Self>) -> Self {
        match error {
            PutError::Rejected(failure) => failure,
            PutError::Failed(error) => error.into(),
        }
    }
}

/// Converts this store's verdict on a header or document from the source.
impl From<S3Error> for Failure {
    fn from(error: S3Error) -> Self {
        match error.status().as_u16() {
            500 | 503 | 507 => Self::Interrupted(error.to_string()),
            _ => Self::Problem(format!("this store does not accept it: {error}")),
        }
    }
}
