//! Operations of logging.

use super::operation::Operation;
use crate::api::s3::route::Verb::{Get, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("PutBucketLogging", Put.bucket(&["logging"])),
    Operation::new("GetBucketLogging", Get.bucket(&["logging"])),
];
