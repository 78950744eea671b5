//! Operations of website.

use super::operation::Operation;
use crate::api::s3::Head;
use crate::api::s3::error::Result;
use crate::api::s3::route::Verb::{Delete, Get, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("PutBucketWebsite", Put.bucket(&["website"])),
    Operation::new("GetBucketWebsite", Get.bucket(&["website"])),
    Operation::new("DeleteBucketWebsite", Delete.bucket(&["website"])),
];

/// Where a website sends those who ask for an object.
pub(super) const REDIRECT: &str = "x-amz-website-redirect-location";

pub(super) fn asked_redirect(head: &Head<'_>) -> Result<Option<String>> {
    Ok(head.amz(REDIRECT)?.filter(|to| !to.is_empty()).map(str::to_owned))
}
