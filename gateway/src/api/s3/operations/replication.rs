//! Operations of replication.

use super::object_options::Headers;
use super::operation::Operation;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use ullage_model::namespace::rows::Extras;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("PutBucketReplication", Put.bucket(&["replication"])),
    Operation::new("GetBucketReplication", Get.bucket(&["replication"])),
    Operation::new("DeleteBucketReplication", Delete.bucket(&["replication"])),
];

pub(super) fn describe(_extras: &Extras, _headers: &mut Headers) {}
