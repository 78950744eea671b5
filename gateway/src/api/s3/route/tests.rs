//! Checks the routing table against the list of actions in the S3 API reference.

use super::*;
use crate::api::s3::operations::Support;
use crate::api::s3::protocol_testing::parts;
use std::collections::BTreeMap;
use ullage_s3_protocol::Endpoint;

/// The "Actions" in the Amazon S3 API reference, excluding S3 Control, Outposts, Tables, Vectors and the four
/// deprecated aliases.
const API: &str = "AbortMultipartUpload CompleteMultipartUpload CopyObject CreateBucket \
    CreateBucketMetadataConfiguration CreateBucketMetadataTableConfiguration CreateMultipartUpload CreateSession \
    DeleteBucket DeleteBucketAnalyticsConfiguration DeleteBucketCors DeleteBucketEncryption \
    DeleteBucketIntelligentTieringConfiguration DeleteBucketInventoryConfiguration DeleteBucketLifecycle \
    DeleteBucketMetadataConfiguration DeleteBucketMetadataTableConfiguration DeleteBucketMetricsConfiguration \
    DeleteBucketOwnershipControls DeleteBucketPolicy DeleteBucketReplication DeleteBucketTagging \
    DeleteBucketWebsite DeleteObject DeleteObjects DeleteObjectTagging DeletePublicAccessBlock GetBucketAbac \
    GetBucketAccelerateConfiguration GetBucketAcl GetBucketAnalyticsConfiguration GetBucketCors \
    GetBucketEncryption GetBucketIntelligentTieringConfiguration GetBucketInventoryConfiguration \
    GetBucketLifecycleConfiguration GetBucketLocation GetBucketLogging GetBucketMetadataConfiguration \
    GetBucketMetadataTableConfiguration GetBucketMetricsConfiguration GetBucketNotificationConfiguration \
    GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketReplication \
    GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite GetObject GetObjectAcl \
    GetObjectAttributes GetObjectLegalHold GetObjectLockConfiguration GetObjectRetention GetObjectTagging \
    GetObjectTorrent GetPublicAccessBlock HeadBucket HeadObject ListBucketAnalyticsConfigurations \
    ListBucketIntelligentTieringConfigurations ListBucketInventoryConfigurations \
    ListBucketMetricsConfigurations ListBuckets ListDirectoryBuckets ListMultipartUploads ListObjects \
    ListObjectsV2 ListObjectVersions ListParts PutBucketAbac PutBucketAccelerateConfiguration PutBucketAcl \
    PutBucketAnalyticsConfiguration PutBucketCors PutBucketEncryption PutBucketIntelligentTieringConfiguration \
    PutBucketInventoryConfiguration PutBucketLifecycleConfiguration PutBucketLogging \
    PutBucketMetricsConfiguration PutBucketNotificationConfiguration PutBucketOwnershipControls \
    PutBucketPolicy PutBucketReplication PutBucketRequestPayment PutBucketTagging PutBucketVersioning \
    PutBucketWebsite PutObject PutObjectAcl PutObjectLegalHold PutObjectLockConfiguration PutObjectRetention \
    PutObjectTagging PutPublicAccessBlock RenameObject RestoreObject SelectObjectContent \
    UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration \
    UpdateObjectEncryption UploadPart UploadPartCopy WriteGetObjectResponse \
    DeleteObjectAnnotation GetObjectAnnotation ListObjectAnnotations PutObjectAnnotation GetPart \
    GetBucketDefaultStorageClass PutBucketDefaultStorageClass UpdateBucketMetadataAnnotationTableConfiguration";

/// S3 requests that are not in the list of actions: browser forms and CORS preflight.
const UNLISTED: &str = "PostObject PreflightBucket PreflightObject";

const SUPPORTED: &str = "ListBuckets CreateBucket HeadBucket DeleteBucket GetBucketLocation PutObject CopyObject GetObject \
    HeadObject DeleteObject DeleteObjects ListObjects ListObjectsV2 CreateMultipartUpload UploadPart \
    GetBucketCors PutBucketCors DeleteBucketCors PostObject PreflightBucket PreflightObject \
    GetBucketVersioning PutBucketVersioning ListObjectVersions \
    GetBucketTagging PutBucketTagging DeleteBucketTagging GetObjectTagging PutObjectTagging DeleteObjectTagging \
    GetBucketPolicy PutBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus GetBucketAcl PutBucketAcl GetObjectAcl \
    PutObjectAcl GetBucketOwnershipControls PutBucketOwnershipControls DeleteBucketOwnershipControls \
    GetObjectAttributes UploadPartCopy GetPublicAccessBlock PutPublicAccessBlock DeletePublicAccessBlock \
    CompleteMultipartUpload AbortMultipartUpload ListMultipartUploads ListParts PutBucketEncryption \
    GetBucketAccelerateConfiguration GetBucketEncryption GetBucketLifecycleConfiguration GetBucketLogging \
    GetBucketNotificationConfiguration GetObjectLockConfiguration GetBucketReplication \
    GetBucketRequestPayment GetBucketWebsite GetBucketAnalyticsConfiguration \
    GetBucketIntelligentTieringConfiguration GetBucketInventoryConfiguration GetBucketMetricsConfiguration \
    ListBucketAnalyticsConfigurations ListBucketIntelligentTieringConfigurations \
    ListBucketInventoryConfigurations ListBucketMetricsConfigurations GetObjectLegalHold GetObjectRetention \
    PutBucketNotificationConfiguration PutBucketReplication \
    DeleteBucketEncryption DeleteBucketLifecycle DeleteBucketReplication DeleteBucketWebsite \
    PutBucketLifecycleConfiguration RestoreObject PutBucketWebsite PutBucketLogging PutBucketRequestPayment \
    PutBucketAccelerateConfiguration PutObjectLockConfiguration PutObjectRetention PutObjectLegalHold \
    RenameObject SelectObjectContent UpdateObjectEncryption PutBucketInventoryConfiguration \
    PutBucketMetricsConfiguration PutBucketAnalyticsConfiguration PutBucketIntelligentTieringConfiguration \
    DeleteBucketInventoryConfiguration DeleteBucketMetricsConfiguration DeleteBucketAnalyticsConfiguration \
    DeleteBucketIntelligentTieringConfiguration GetBucketDefaultStorageClass PutBucketDefaultStorageClass";

/// Ullage's extensions, and the supported S3 Control operations.
const EXTENSIONS: &str = "CreateReservation GetReservation ListReservations ExtendReservation DeleteReservation ReleaseObject \
    GetReleaseReceipts GetAccountPublicAccessBlock PutAccountPublicAccessBlock DeleteAccountPublicAccessBlock \
    ListTagsForResource TagResource UntagResource";

#[test]
fn table_lists_every_api_operation_exactly_once() {
    let mut seen = BTreeMap::new();
    for operation in operations() {
        *seen.entry(operation.name).or_insert(0) += 1;
    }
    let expected: BTreeMap<&str, i32> = API
        .split_whitespace()
        .chain(UNLISTED.split_whitespace())
        .chain(EXTENSIONS.split_whitespace())
        .map(|name| (name, 1))
        .collect();
    assert_eq!(seen, expected);
}

#[test]
fn supports_exactly_the_expected_operations() {
    let supported = operations().filter(|operation| operation.is_supported());
    let mut supported: Vec<&str> = supported.map(|operation| operation.name).collect();
    let expected = SUPPORTED.split_whitespace().chain(EXTENSIONS.split_whitespace());
    let mut expected: Vec<&str> = expected.collect();
    // An operation returns 501 if and only if it is documented as 501.
    for operation in operations() {
        assert_eq!(
            operation.is_supported(),
            operation.support != Support::No,
            "{operation:?}"
        );
    }
    supported.sort_unstable();
    expected.sort_unstable();
    assert_eq!(supported, expected);
}

/// Builds the minimal request that matches a route.
fn minimal_request(route: &Route) -> http::request::Parts {
    let mut path = match route.level {
        Level::Service => "/",
        Level::Bucket => "/bucket",
        Level::Object => "/bucket/key",
    };
    let mut query = route.parameters.join("&");
    let mut headers = Vec::new();
    match route.refinement {
        RouteRefinement::No => {}
        RouteRefinement::ByParameter(name) => query = format!("{query}&{name}"),
        RouteRefinement::ByValue(name, value) => query = format!("{query}&{name}={value}"),
        RouteRefinement::ByHeader(name) => headers.push((name, "x")),
        RouteRefinement::ByControlPath(start) => {
            path = start;
            headers.push(("x-amz-account-id", "x"));
        }
    }
    let method = format!("{:?}", route.method).to_uppercase();
    parts(&method, &format!("{path}?{query}"), &headers)
}

#[test]
fn no_route_shadows_another() {
    for operation in operations() {
        let parts = minimal_request(&operation.route);
        let endpoint = Endpoint::default();
        let head = Head::parse(&parts, &endpoint).unwrap();
        assert_eq!(route(&head).unwrap().name, operation.name);
    }
}

fn check(method: &str, target: &str, headers: &[(&str, &str)], expected: &str) {
    let parts = parts(method, target, headers);
    let endpoint = Endpoint::default();
    let head = Head::parse(&parts, &endpoint).unwrap();
    let got = match route(&head) {
        Ok(operation) => operation.name.to_owned(),
        Err(error) => error.status().as_u16().to_string(),
    };
    assert_eq!(got, expected, "{method} {target}");
}

#[test]
fn routes_typical_client_requests() {
    check("GET", "/?x-id=ListBuckets", &[], "ListBuckets");
    check("GET", "/b?list-type=2&prefix=policy", &[], "ListObjectsV2");
    check("GET", "/b?prefix=a&delimiter=/", &[], "ListObjects");
    check("GET", "/b?policy", &[], "GetBucketPolicy");
    check("GET", "/b?policy=&list-type=2", &[], "GetBucketPolicy");
    check("GET", "/b?uploads", &[], "ListMultipartUploads");
    check("PUT", "/b/k", &[("x-amz-copy-source", "/a/b")], "CopyObject");
    check("PUT", "/b/k?X-Amz-Copy-Source=/a/b", &[], "CopyObject");
    check(
        "PUT",
        "/b/k?partNumber=1&uploadId=u",
        &[("x-amz-copy-source", "/a/b")],
        "UploadPartCopy",
    );
    check("PUT", "/b/k?partNumber=1&uploadId=u", &[], "UploadPart");
    check("POST", "/b/k?uploads=", &[], "CreateMultipartUpload");
    check("POST", "/b?delete", &[], "DeleteObjects");
    check(
        "POST",
        "/b",
        &[("content-type", "multipart/form-data")],
        "PostObject",
    );
    check("OPTIONS", "/b/k", &[], "PreflightObject");
    check("PATCH", "/b/k", &[], "405");
    check("POST", "/b/k", &[], "405");
    check("DELETE", "/", &[], "405");
    check("BREW", "/b", &[], "405");
}
