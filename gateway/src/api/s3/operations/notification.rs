//! Operations of notification.

use super::operation::Operation;
use crate::api::s3::route::Verb::{Get, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new(
        "PutBucketNotificationConfiguration",
        Put.bucket(&["notification"]),
    ),
    Operation::new(
        "GetBucketNotificationConfiguration",
        Get.bucket(&["notification"]),
    ),
];

impl From<&ullage_model::namespace::outbox::OutboxProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::outbox::OutboxProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}
