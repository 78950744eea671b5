//! Operations of encryption.

use super::operation::Operation;
use crate::api::s3::route::Verb::{Delete, Get, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("UpdateObjectEncryption", Put.object(&["encryption"])),
    Operation::new("GetBucketEncryption", Get.bucket(&["encryption"])),
    Operation::new("DeleteBucketEncryption", Delete.bucket(&["encryption"])),
    Operation::new("PutBucketEncryption", Put.bucket(&["encryption"])),
];

impl From<&ullage_model::namespace::encryption::EncryptionProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::encryption::EncryptionProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}
