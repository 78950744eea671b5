//! S3 operations that the gateway does not implement. They return 501. To implement one, move its row to the
//! file of its family.

use super::operation::Operation;
use crate::api::s3::route::Verb::{Delete, Get, Post, Put};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("ListDirectoryBuckets", Get.service(&["max-directory-buckets"])),
    Operation::new("GetBucketAbac", Get.bucket(&["abac"])),
    Operation::new(
        "GetBucketMetadataConfiguration",
        Get.bucket(&["metadataConfiguration"]),
    ),
    Operation::new(
        "GetBucketMetadataTableConfiguration",
        Get.bucket(&["metadataTable"]),
    ),
    Operation::new("CreateSession", Get.bucket(&["session"])),
    Operation::new("PutBucketAbac", Put.bucket(&["abac"])),
    Operation::new(
        "UpdateBucketMetadataAnnotationTableConfiguration",
        Put.bucket(&["metadataAnnotationTable"]),
    ),
    Operation::new(
        "UpdateBucketMetadataInventoryTableConfiguration",
        Put.bucket(&["metadataInventoryTable"]),
    ),
    Operation::new(
        "UpdateBucketMetadataJournalTableConfiguration",
        Put.bucket(&["metadataJournalTable"]),
    ),
    Operation::new(
        "DeleteBucketMetadataConfiguration",
        Delete.bucket(&["metadataConfiguration"]),
    ),
    Operation::new(
        "DeleteBucketMetadataTableConfiguration",
        Delete.bucket(&["metadataTable"]),
    ),
    Operation::new(
        "CreateBucketMetadataConfiguration",
        Post.bucket(&["metadataConfiguration"]),
    ),
    Operation::new(
        "CreateBucketMetadataTableConfiguration",
        Post.bucket(&["metadataTable"]),
    ),
    Operation::new(
        "WriteGetObjectResponse",
        Post.bucket(&[]).with_header("x-amz-request-route"),
    ),
    Operation::new(
        "GetObjectAnnotation",
        Get.object(&["annotation"]).with("annotationName"),
    ),
    Operation::new("ListObjectAnnotations", Get.object(&["annotation"])),
    Operation::new("GetPart", Get.object(&["uploadId"]).with("part")),
    Operation::new("GetObjectTorrent", Get.object(&["torrent"])),
    Operation::new("PutObjectAnnotation", Put.object(&["annotation"])),
    Operation::new("DeleteObjectAnnotation", Delete.object(&["annotation"])),
];
