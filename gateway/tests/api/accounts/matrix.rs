//! Tests every operation with every kind of caller and every way of granting or denying access.

use super::Accounts;
use crate::api::client::TestResponse;
use crate::api::forms::{FOREVER, Form};
use serde_json::json;
use std::collections::BTreeSet;
use ullage_gateway::api::s3::{Support, operations};

/// The columns are the operation, the method, the target (`{b}` is a bucket with the object `k`, and `{u}` is
/// an upload), the resource whose ACL can grant the operation, and the required actions (Amazon S3 user
/// guide, "Required permissions for Amazon S3 API operations").
const BUCKET_OPERATIONS: &str = "\
HeadBucket                                   HEAD   {b}                              bucket ListBucket
ListObjects                                  GET    {b}                              bucket ListBucket
ListObjectsV2                                GET    {b}?list-type=2                  bucket ListBucket
ListObjectVersions                           GET    {b}?versions                     bucket ListBucketVersions
ListMultipartUploads                         GET    {b}?uploads                      bucket ListBucketMultipartUploads
GetBucketAcl                                 GET    {b}?acl                          bucket GetBucketAcl
PutBucketAcl                                 PUT    {b}?acl                          bucket PutBucketAcl
DeleteBucket                                 DELETE {b}                              -      DeleteBucket
GetBucketLocation                            GET    {b}?location                     -      GetBucketLocation
GetBucketPolicyStatus                        GET    {b}?policyStatus                 -      GetBucketPolicyStatus
GetBucketPolicy                              GET    {b}?policy                       -      GetBucketPolicy
PutBucketPolicy                              PUT    {b}?policy                       -      PutBucketPolicy
DeleteBucketPolicy                           DELETE {b}?policy                       -      DeleteBucketPolicy
GetBucketCors                                GET    {b}?cors                         -      GetBucketCORS
PutBucketCors                                PUT    {b}?cors                         -      PutBucketCORS
DeleteBucketCors                             DELETE {b}?cors                         -      PutBucketCORS
GetBucketTagging                             GET    {b}?tagging                      -      GetBucketTagging
PutBucketTagging                             PUT    {b}?tagging                      -      PutBucketTagging
DeleteBucketTagging                          DELETE {b}?tagging                      -      PutBucketTagging
ListTagsForResource                          GET    v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{b} - ListTagsForResource
TagResource                                  POST   v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{b} - TagResource
UntagResource                                DELETE v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{b} - UntagResource
GetBucketVersioning                          GET    {b}?versioning                   -      GetBucketVersioning
PutBucketVersioning                          PUT    {b}?versioning                   -      PutBucketVersioning
GetBucketOwnershipControls                   GET    {b}?ownershipControls            -      GetBucketOwnershipControls
PutBucketOwnershipControls                   PUT    {b}?ownershipControls            -      PutBucketOwnershipControls
DeleteBucketOwnershipControls                DELETE {b}?ownershipControls            -      PutBucketOwnershipControls
GetPublicAccessBlock                         GET    {b}?publicAccessBlock            -      GetBucketPublicAccessBlock
PutPublicAccessBlock                         PUT    {b}?publicAccessBlock            -      PutBucketPublicAccessBlock
DeletePublicAccessBlock                      DELETE {b}?publicAccessBlock            -      PutBucketPublicAccessBlock
GetBucketEncryption                          GET    {b}?encryption                   -      GetEncryptionConfiguration
PutBucketEncryption                          PUT    {b}?encryption                   -      PutEncryptionConfiguration
DeleteBucketEncryption                       DELETE {b}?encryption                   -      PutEncryptionConfiguration
GetBucketLifecycleConfiguration              GET    {b}?lifecycle                    -      GetLifecycleConfiguration
PutBucketLifecycleConfiguration              PUT    {b}?lifecycle                    -      PutLifecycleConfiguration
DeleteBucketLifecycle                        DELETE {b}?lifecycle                    -      PutLifecycleConfiguration
GetBucketLogging                             GET    {b}?logging                      -      GetBucketLogging
PutBucketLogging                             PUT    {b}?logging                      -      PutBucketLogging
GetBucketNotificationConfiguration           GET    {b}?notification                 -      GetBucketNotification
PutBucketNotificationConfiguration           PUT    {b}?notification                 -      PutBucketNotification
GetBucketReplication                         GET    {b}?replication                  -      GetReplicationConfiguration
PutBucketReplication                         PUT    {b}?replication                  -      PutReplicationConfiguration
DeleteBucketReplication                      DELETE {b}?replication                  -      PutReplicationConfiguration
GetBucketRequestPayment                      GET    {b}?requestPayment               -      GetBucketRequestPayment
PutBucketRequestPayment                      PUT    {b}?requestPayment               -      PutBucketRequestPayment
GetBucketDefaultStorageClass                 GET    {b}?default-storage-class        -      GetBucketDefaultStorageClass
PutBucketDefaultStorageClass                 PUT    {b}?default-storage-class        -      PutBucketDefaultStorageClass
GetBucketWebsite                             GET    {b}?website                      -      GetBucketWebsite
PutBucketWebsite                             PUT    {b}?website                      -      PutBucketWebsite
DeleteBucketWebsite                          DELETE {b}?website                      -      DeleteBucketWebsite
GetObjectLockConfiguration                   GET    {b}?object-lock                  -      GetBucketObjectLockConfiguration
PutObjectLockConfiguration                   PUT    {b}?object-lock                  -      PutBucketObjectLockConfiguration
GetBucketAccelerateConfiguration             GET    {b}?accelerate                   -      GetAccelerateConfiguration
PutBucketAccelerateConfiguration             PUT    {b}?accelerate                   -      PutAccelerateConfiguration
GetBucketInventoryConfiguration              GET    {b}?inventory&id=a               -      GetInventoryConfiguration
PutBucketInventoryConfiguration              PUT    {b}?inventory&id=a               -      PutInventoryConfiguration
DeleteBucketInventoryConfiguration           DELETE {b}?inventory&id=a               -      PutInventoryConfiguration
ListBucketInventoryConfigurations            GET    {b}?inventory                    -      GetInventoryConfiguration
GetBucketAnalyticsConfiguration              GET    {b}?analytics&id=a               -      GetAnalyticsConfiguration
PutBucketAnalyticsConfiguration              PUT    {b}?analytics&id=a               -      PutAnalyticsConfiguration
DeleteBucketAnalyticsConfiguration           DELETE {b}?analytics&id=a               -      PutAnalyticsConfiguration
ListBucketAnalyticsConfigurations            GET    {b}?analytics                    -      GetAnalyticsConfiguration
GetBucketMetricsConfiguration                GET    {b}?metrics&id=a                 -      GetMetricsConfiguration
PutBucketMetricsConfiguration                PUT    {b}?metrics&id=a                 -      PutMetricsConfiguration
DeleteBucketMetricsConfiguration             DELETE {b}?metrics&id=a                 -      PutMetricsConfiguration
ListBucketMetricsConfigurations              GET    {b}?metrics                      -      GetMetricsConfiguration
GetBucketIntelligentTieringConfiguration     GET    {b}?intelligent-tiering&id=a     -      GetIntelligentTieringConfiguration
PutBucketIntelligentTieringConfiguration     PUT    {b}?intelligent-tiering&id=a     -      PutIntelligentTieringConfiguration
DeleteBucketIntelligentTieringConfiguration  DELETE {b}?intelligent-tiering&id=a     -      PutIntelligentTieringConfiguration
ListBucketIntelligentTieringConfigurations   GET    {b}?intelligent-tiering          -      GetIntelligentTieringConfiguration
GetObject                                    GET    {b}/k                            object GetObject
GetObject                                    GET    {b}/k?versionId=null             object GetObjectVersion
HeadObject                                   HEAD   {b}/k                            object GetObject
GetObjectAttributes                          GET    {b}/k?attributes                 object GetObjectAttributes,GetObject
SelectObjectContent                          POST   {b}/k?select&select-type=2       object GetObject
GetObjectAcl                                 GET    {b}/k?acl                        object GetObjectAcl
PutObjectAcl                                 PUT    {b}/k?acl                        object PutObjectAcl
CopyObject                                   PUT    {b}/new                          object PutObject,GetObject
UploadPartCopy                               PUT    {b}/k?partNumber=1&uploadId={u}  object PutObject,GetObject
RenameObject                                 PUT    {b}/new?renameObject             object DeleteObject,PutObject,GetObject
PostObject                                   POST   {b}                              bucket PutObject
PutObject                                    PUT    {b}/k                            bucket PutObject
DeleteObject                                 DELETE {b}/k                            bucket DeleteObject
DeleteObject                                 DELETE {b}/k?versionId=null             -      DeleteObjectVersion
DeleteObjects                                POST   {b}?delete                       bucket DeleteObject
CreateMultipartUpload                        POST   {b}/k?uploads                    bucket PutObject
UploadPart                                   PUT    {b}/k?partNumber=1&uploadId={u}  bucket PutObject
CompleteMultipartUpload                      POST   {b}/k?uploadId={u}               bucket PutObject
AbortMultipartUpload                         DELETE {b}/k?uploadId={u}               bucket AbortMultipartUpload
ListParts                                    GET    {b}/k?uploadId={u}               bucket ListMultipartUploadParts
GetObjectTagging                             GET    {b}/k?tagging                    -      GetObjectTagging
PutObjectTagging                             PUT    {b}/k?tagging                    -      PutObjectTagging
DeleteObjectTagging                          DELETE {b}/k?tagging                    -      DeleteObjectTagging
GetObjectRetention                           GET    {b}/k?retention                  -      GetObjectRetention
PutObjectRetention                           PUT    {b}/k?retention                  -      PutObjectRetention
GetObjectLegalHold                           GET    {b}/k?legal-hold                 -      GetObjectLegalHold
PutObjectLegalHold                           PUT    {b}/k?legal-hold                 -      PutObjectLegalHold
UpdateObjectEncryption                       PUT    {b}/k?encryption                 -      UpdateObjectEncryption
RestoreObject                                POST   {b}/k?restore                    -      RestoreObject
";

/// Operations on the caller's own account, and their requests.
const ACCOUNT_OPERATIONS: [(&str, &str); 10] = [
    ("ListBuckets", "GET /"),
    ("CreateBucket", "PUT /new"),
    ("CreateReservation", "POST /?ullage-reservation&size=1MiB&for=1h"),
    ("ListReservations", "GET /?ullage-reservation"),
    ("GetReservation", "GET /?ullage-reservation&id=99"),
    ("ExtendReservation", "POST /?ullage-reservation&id=99&for=2h"),
    ("DeleteReservation", "DELETE /?ullage-reservation&id=99"),
    (
        "GetAccountPublicAccessBlock",
        "GET /v20180820/configuration/publicAccessBlock",
    ),
    (
        "PutAccountPublicAccessBlock",
        "PUT /v20180820/configuration/publicAccessBlock",
    ),
    (
        "DeleteAccountPublicAccessBlock",
        "DELETE /v20180820/configuration/publicAccessBlock",
    ),
];

/// Operations without a row. A release requires a prior offer to the same caller, and is tested in
/// `checkout.rs`. A preflight request has no caller.
const EXCLUDED_OPERATIONS: [&str; 4] = [
    "ReleaseObject",
    "GetReleaseReceipts",
    "PreflightBucket",
    "PreflightObject",
];

const CALLERS: [&str; 8] = [
    "root",
    "owner",
    "owner-admin",
    "owner-plain",
    "guest",
    "guest-admin",
    "guest-plain",
    "anonymous",
];

struct Row {
    operation: &'static str,
    request: String,
    acl_resource: &'static str,
    actions: Vec<String>,
}

fn rows() -> impl Iterator<Item = Row> {
    BUCKET_OPERATIONS.lines().map(|line| {
        let cells: Vec<&str> = line.split_whitespace().collect();
        Row {
            operation: cells[0],
            request: format!("{} /{}", cells[1], cells[2]),
            acl_resource: cells[3],
            actions: cells[4].split(',').map(|it| format!("s3:{it}")).collect(),
        }
    })
}

#[test]
fn every_supported_operation_has_a_row() {
    let covered: BTreeSet<&str> = rows()
        .map(|row| row.operation)
        .chain(ACCOUNT_OPERATIONS.map(|it| it.0))
        .chain(EXCLUDED_OPERATIONS)
        .collect();
    let supported: BTreeSet<&str> = operations()
        .filter(|it| it.support != Support::No)
        .map(|it| it.name)
        .collect();
    let mismatches: Vec<_> = supported.symmetric_difference(&covered).collect();
    assert!(
        mismatches.is_empty(),
        "operations that are supported but have no row, or the reverse: {mismatches:?}"
    );
}

/// How the owner's bucket is set up for one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resource {
    /// Everyone is granted all actions except the row's first.
    OtherActions,
    /// Both accounts are granted the row's actions.
    Shared,
    /// Everyone is granted the row's actions.
    Public,
    /// Everyone is denied the row's first action.
    Denied,
    /// There is no policy. The bucket and object ACLs give the guest full control.
    GrantedByAcl,
    /// Like `Public`, but the guest owns the object.
    GuestsObject,
}

impl Resource {
    /// Returns one character for each of [`CALLERS`]: `+` passes authorization, `-` does not.
    fn expected(self, row: &Row) -> &'static str {
        let is_policy_operation = row.operation.ends_with("BucketPolicy");
        match self {
            Self::Denied if is_policy_operation => "++------",
            Self::Denied => "+-------",
            Self::Public | Self::GuestsObject if is_policy_operation => "++++----",
            Self::GuestsObject if row.acl_resource == "object" => "+---++--",
            Self::Public | Self::GuestsObject => "++++++-+",
            Self::Shared if !is_policy_operation => "+++-++--",
            Self::GrantedByAcl if row.acl_resource != "-" => "+++-++--",
            Self::OtherActions | Self::Shared | Self::GrantedByAcl => "+++-----",
        }
    }

    /// Creates the bucket, and returns the row's request for it.
    async fn create(self, accounts: &Accounts, row: &Row, bucket: &str) -> String {
        let guest = format!("id={}", accounts.guest.canonical_id());
        let grant = [("x-amz-grant-full-control", guest.as_str())];
        let (bucket_acl, writer, object_acl) = match self {
            Self::GrantedByAcl => (&grant[..], "owner", &grant[..]),
            Self::GuestsObject => (&grant[..], "guest", &[][..]),
            _ => (&[][..], "owner", &[][..]),
        };
        accounts
            .check("owner", &format!("PUT /{bucket}"), bucket_acl, 200)
            .await;
        accounts
            .send(writer, &format!("PUT /{bucket}/k"), object_acl, "a\n")
            .await
            .expect(200);
        let mut request = row.request.replace("{b}", bucket);
        if request.contains("{u}") {
            let initiated = accounts
                .check("owner", &format!("POST /{bucket}/k?uploads"), &[], 200)
                .await;
            request = request.replace("{u}", &initiated.element("UploadId").expect("missing UploadId"));
        }
        let both = json!({"AWS": [accounts.owner.to_string(), accounts.guest.to_string()]});
        let (effect, principal, element, actions) = match self {
            Self::GrantedByAcl => return request,
            Self::OtherActions => ("Allow", json!("*"), "NotAction", &row.actions[..1]),
            Self::Shared => ("Allow", both, "Action", &row.actions[..]),
            Self::Public | Self::GuestsObject => ("Allow", json!("*"), "Action", &row.actions[..]),
            Self::Denied => ("Deny", json!("*"), "Action", &row.actions[..1]),
        };
        let statement = json!({"Effect": effect, "Principal": principal, element: actions, "Resource": "*"});
        accounts.put_policy(bucket, statement).await.expect(204);
        request
    }
}

/// Returns the body that an operation needs in order to reach authorization. Other operations validate their
/// body after authorization, so an empty one is enough here.
fn document(operation: &str) -> &'static str {
    match operation {
        "DeleteObjects" => "<Delete><Object><Key>k</Key></Object></Delete>",
        "PutObjectTagging" => "<Tagging><TagSet/></Tagging>",
        "TagResource" => "<TagResourceRequest><Tags/></TagResourceRequest>",
        "PutObjectRetention" => "<Retention/>",
        "PutObjectLegalHold" => "<LegalHold><Status>ON</Status></LegalHold>",
        "UpdateObjectEncryption" => {
            "<ObjectEncryption><SSE-KMS><KMSKeyArn>k</KMSKeyArn></SSE-KMS></ObjectEncryption>"
        }
        "SelectObjectContent" => {
            "<SelectObjectContentRequest><Expression>SELECT * FROM S3Object</Expression>\
             <ExpressionType>SQL</ExpressionType><InputSerialization><CSV/></InputSerialization>\
             <OutputSerialization><CSV/></OutputSerialization></SelectObjectContentRequest>"
        }
        _ => "",
    }
}

async fn send(accounts: &Accounts, caller: &str, row: &Row, (bucket, request): (&str, &str)) -> TestResponse {
    if row.operation == "PostObject" {
        let conditions = format!(r#"{{"bucket": "{bucket}"}}, {{"key": "k"}}"#);
        let form = match caller {
            "anonymous" => Form::unsigned(),
            "root" => Form::signed(crate::api::SECRET_KEY, FOREVER, &conditions),
            _ => Form::signed_by((caller, "long enough"), FOREVER, &conditions),
        };
        return form
            .with("key", "k")
            .post(&accounts.gateway, &format!("/{bucket}"))
            .await;
    }
    let source = format!("/{bucket}/k");
    let owner = accounts.owner.to_string();
    let header = match row.operation {
        "ListTagsForResource" | "TagResource" | "UntagResource" => Some(("x-amz-account-id", owner.as_str())),
        "CopyObject" | "UploadPartCopy" => Some(("x-amz-copy-source", source.as_str())),
        "RenameObject" => Some(("x-amz-rename-source", source.as_str())),
        "GetObjectAttributes" => Some(("x-amz-object-attributes", "ETag")),
        "PutObjectAcl" => Some(("x-amz-acl", "private")),
        _ => None,
    };
    accounts
        .send(caller, request, header.as_slice(), document(row.operation))
        .await
}

fn outcome(response: &TestResponse) -> char {
    match response.status {
        403 if response.text().contains("<Code>InvalidObjectState") => '+',
        403 | 405 => '-',
        200 if response.text().contains("<Code>AccessDenied") => '-',
        500.. => '!',
        _ => '+',
    }
}

async fn check(resource: Resource) {
    let accounts = Accounts::start().await;
    let mut mismatches = Vec::new();
    for (number, row) in rows().enumerate() {
        let (mut bucket, mut request, mut is_changed) = (String::new(), String::new(), true);
        for (caller, expected) in CALLERS.into_iter().zip(resource.expected(&row).chars()) {
            if is_changed {
                bucket = format!("{caller}-{number}");
                request = resource.create(&accounts, &row, &bucket).await;
            }
            let response = send(&accounts, caller, &row, (&bucket, &request)).await;
            is_changed = response.status < 300 && !request.starts_with("GET");
            if outcome(&response) != expected {
                mismatches.push(format!(
                    "{} by {caller}: {} {:?}",
                    row.operation,
                    response.status,
                    response.element("Message")
                ));
            }
        }
    }
    assert!(mismatches.is_empty(), "{resource:?}:\n{}", mismatches.join("\n"));
    accounts.gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn other_actions_do_not_allow_operation() {
    check(Resource::OtherActions).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grant_to_account_also_requires_callers_own_policy() {
    check(Resource::Shared).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn public_policy_allows_everything_except_policy_operations() {
    check(Resource::Public).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deny_applies_to_everyone_except_cluster_root() {
    check(Resource::Denied).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_allow_only_operations_covered_by_their_permissions() {
    check(Resource::GrantedByAcl).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_policy_cannot_grant_access_to_another_accounts_object() {
    check(Resource::GuestsObject).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_needs_policy_for_operations_on_own_account() {
    let accounts = Accounts::start().await;
    let number = accounts.owner.to_string();
    for (operation, request) in ACCOUNT_OPERATIONS {
        let header = operation
            .contains("Account")
            .then_some(("x-amz-account-id", number.as_str()));
        for (caller, expected) in [
            ("owner", '+'),
            ("owner-admin", '+'),
            ("owner-plain", '-'),
            ("anonymous", '-'),
        ] {
            let response = accounts.send(caller, request, header.as_slice(), "").await;
            assert_eq!(
                outcome(&response),
                expected,
                "{operation} by {caller}: {}",
                response.text()
            );
        }
    }
}
