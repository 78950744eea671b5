//! IAM and STS.

impl From<&ullage_model::namespace::identity::IdentityProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::identity::IdentityProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}
