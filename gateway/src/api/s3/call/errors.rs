//! Converts failed writes to S3 errors. A write's precondition determines how a rejection is reported.

use crate::s3_errors::s3_error;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::error::Error;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::S3Error;
use ullage_s3_protocol::conditions::WriteCondition;

/// The result of one try at an operation. The S3 API may reject it, or it may fail in the data path.
pub(crate) type Attempt<T> = Result<T, PutError<S3Error>>;

/// Like [`s3_error`], for conditional writes. The error names the header whose condition failed.
fn conditional_error(error: Error, condition: &WriteCondition) -> S3Error {
    match error {
        error if *condition == WriteCondition::Always => s3_error(error),
        Error::Rejected(Rejection::PreconditionFailed) => condition.failure_error(true),
        Error::Rejected(Rejection::NoSuchKey) => condition.failure_error(false),
        other => s3_error(other),
    }
}

/// Converts the error of an operation that was rejected by the S3 API or failed in the data path.
pub(crate) fn operation_error(error: PutError<S3Error>) -> S3Error {
    write_error(error, &WriteCondition::Always)
}

/// Like [`operation_error`], for a write that may have a precondition.
pub(crate) fn write_error(error: PutError<S3Error>, condition: &WriteCondition) -> S3Error {
    match error {
        PutError::Rejected(refusal) => refusal,
        PutError::Failed(error) => conditional_error(error, condition),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ullage_s3_protocol::ErrorCode;
    use ullage_s3_protocol::etag::ETagCondition;

    #[test]
    fn metadata_failure_is_never_reported_as_failed_precondition() {
        let condition = WriteCondition::if_absent();
        for (error, status) in [
            (Error::SessionLost, 503),
            (Error::OutcomeUnknown(String::new()), 500),
        ] {
            assert_eq!(conditional_error(error, &condition).status().as_u16(), status);
        }
    }

    #[test]
    fn error_names_the_failed_condition() {
        let refused =
            |rejection, condition: &WriteCondition| conditional_error(Error::Rejected(rejection), condition);
        let matching = WriteCondition::if_match(ETagCondition::Any);
        let absent = refused(Rejection::PreconditionFailed, &WriteCondition::if_absent());
        assert_eq!(absent.detail("Condition"), Some("If-None-Match"));
        let missing = refused(Rejection::NoSuchKey, &matching);
        assert_eq!(missing.code(), ErrorCode::NoSuchKey);
        let other = refused(Rejection::PreconditionFailed, &matching);
        assert_eq!(other.detail("Condition"), Some("If-Match"));
    }
}
