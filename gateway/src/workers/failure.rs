//! Why a delivery to a target failed, which decides whether and how it is retried.

use ullage_gateway_core::error::Error;
use ullage_model::rejection::Rejection;

/// The reason why an entry was not delivered. The text is shown to operators and contains no secrets.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// The target as a whole is unavailable. All entries wait, and are retried.
    #[error("{0}")]
    Temporary(String),
    /// The target responds, but this entry failed. It is retried while other keys continue.
    #[error("{0}")]
    Entry(String),
    /// The target will never accept this replica.
    #[error("{0}")]
    Permanent(String),
}

impl Failure {
    /// Creates a temporary failure whose text includes the whole source chain of `error`.
    pub(super) fn temporary(error: impl std::error::Error) -> Self {
        Self::Temporary(with_causes(&error))
    }
}

/// Returns the text of `error` and of its source chain.
pub(super) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        if !text.contains(&cause.to_string()) {
            text = format!("{text}: {cause}");
        }
        source = cause.source();
    }
    text
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            // The object's KMS key is disabled, possibly permanently.
            Error::Rejected(Rejection::Encryption(problem)) => Self::Permanent(problem.to_string()),
            Error::Unreadable { .. } | Error::TrafficLimit(_) | Error::ReadAborted(_) | Error::Crypt(_) => {
                Self::Entry(error.to_string())
            }
            error => Self::temporary(error),
        }
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        // Omit the URL, because a webhook's URL may contain its secret.
        Self::temporary(error.without_url())
    }
}
