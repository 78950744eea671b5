//! Operations of lifecycle.

use super::object_options::Headers;
use super::operation::Operation;
use crate::api::s3::call::Call;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::data::settings::Bucket;
use ullage_model::namespace::rows::VersionRow;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("PutBucketLifecycleConfiguration", Put.bucket(&["lifecycle"])),
    Operation::new("GetBucketLifecycleConfiguration", Get.bucket(&["lifecycle"])),
    Operation::new("DeleteBucketLifecycle", Delete.bucket(&["lifecycle"])),
];

impl From<&ullage_model::namespace::lifecycle::LifecycleProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::lifecycle::LifecycleProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}

pub(super) fn describe(
    _call: &Call<'_>,
    _bucket: &Bucket,
    _key: &str,
    _version: &VersionRow,
    _headers: &mut Headers,
) {
}
