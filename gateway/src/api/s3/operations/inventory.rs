//! Operations of inventory.

use super::operation::Operation;
use crate::api::s3::route::Verb::{Delete, Get, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("PutBucketInventoryConfiguration", Put.bucket(&["inventory"])),
    Operation::new(
        "DeleteBucketInventoryConfiguration",
        Delete.bucket(&["inventory"]),
    ),
    Operation::new(
        "GetBucketInventoryConfiguration",
        Get.bucket(&["inventory"]).with("id"),
    ),
    Operation::new("ListBucketInventoryConfigurations", Get.bucket(&["inventory"])),
];

impl From<&ullage_model::namespace::reports::ReportsProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::reports::ReportsProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}
