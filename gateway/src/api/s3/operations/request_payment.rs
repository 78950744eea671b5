//! Operations of request payment.

use super::operation::Operation;
use crate::api::s3::route::Verb::{Get, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("PutBucketRequestPayment", Put.bucket(&["requestPayment"])),
    Operation::new("GetBucketRequestPayment", Get.bucket(&["requestPayment"])),
];
