//! Operations of rename.

use super::operation::Operation;
use crate::api::s3::route::Verb::Put;

pub(super) const OPERATIONS: &[Operation] = &[Operation::new("RenameObject", Put.object(&["renameObject"]))];

impl From<&ullage_model::namespace::edit::EditProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::edit::EditProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}
