//! Every operation, by every kind of caller, under every way of granting and denying it.

use super::Accounts;
use crate::front::client::Answer;
use crate::front::forms::{FOREVER, Form};
use serde_json::json;
use std::collections::BTreeSet;
use ullage_gateway::api::s3::{Support, operations};

/// Operation, method, target (`{b}`: a bucket with the object `k`; `{u}`: an upload), whose access control list can grant it, and the
/// actions that it needs (Amazon S3 user guide, "Required permissions for Amazon S3 API operations").
const IN_BUCKETS: &str = "\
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

/// Operations in the caller's own account, and their requests.
const IN_ACCOUNTS: [(&str, &str); 10] = [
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

/// A release needs an offer to the same caller first, and is tested in `releases.rs`. A preflight has no caller.
const APART: [&str; 4] = [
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
    list: &'static str,
    actions: Vec<String>,
}

fn rows() -> impl Iterator<Item = Row> {
    IN_BUCKETS.lines().map(|line| {
        let cells: Vec<&str> = line.split_whitespace().collect();
        Row {
            operation: cells[0],
            request: format!("{} /{}", cells[1], cells[2]),
            list: cells[3],
            actions: cells[4].split(',').map(|it| format!("s3:{it}")).collect(),
        }
    })
}

#[test]
fn every_operation_that_is_offered_has_its_row() {
    let known: BTreeSet<&str> = rows()
        .map(|row| row.operation)
        .chain(IN_ACCOUNTS.map(|it| it.0))
        .chain(APART)
        .collect();
    let offered: BTreeSet<&str> = operations()
        .filter(|it| it.support != Support::No)
        .map(|it| it.name)
        .collect();
    let wrong: Vec<_> = offered.symmetric_difference(&known).collect();
    assert!(
        wrong.is_empty(),
        "offered and without a row, or the reverse: {wrong:?}"
    );
}

/// How the owner's bucket is set up for one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resource {
    /// Everybody is granted all actions but the row's first.
    OtherActions,
    /// Both accounts are granted the row's actions.
    Shared,
    /// Everybody is.
    Public,
    /// Everybody is denied the row's first action.
    Denied,
    /// No policy; the guest has full control by the lists of bucket and object.
    Listed,
    /// As `Public`, but the object is the guest's.
    GuestsObject,
}

impl Resource {
    /// For each of [`CALLERS`]: `+` gets past authorization, `-` does not.
    fn expected(self, row: &Row) -> &'static str {
        let is_of_policy = row.operation.ends_with("BucketPolicy");
        match self {
            Self::Denied if is_of_policy => "++------",
            Self::Denied => "+-------",
            Self::Public | Self::GuestsObject if is_of_policy => "++++----",
            Self::GuestsObject if row.list == "object" => "+---++--",
            Self::Public | Self::GuestsObject => "++++++-+",
            Self::Shared if !is_of_policy => "+++-++--",
            Self::Listed if row.list != "-" => "+++-++--",
            Self::OtherActions | Self::Shared | Self::Listed => "+++-----",
        }
    }

    /// Makes the bucket, and answers the row's request there.
    async fn make(self, accounts: &Accounts, row: &Row, bucket: &str) -> String {
        let guest = format!("id={}", accounts.guest.canonical_id());
        let grant = [("x-amz-grant-full-control", guest.as_str())];
        let (of_bucket, writer, of_object) = match self {
            Self::Listed => (&grant[..], "owner", &grant[..]),
            Self::GuestsObject => (&grant[..], "guest", &[][..]),
            _ => (&[][..], "owner", &[][..]),
        };
        accounts
            .check("owner", &format!("PUT /{bucket}"), of_bucket, 200)
            .await;
        accounts
            .send(writer, &format!("PUT /{bucket}/k"), of_object, "a\n")
            .await
            .expect(200);
        let mut request = row.request.replace("{b}", bucket);
        if request.contains("{u}") {
            let begun = accounts
                .check("owner", &format!("POST /{bucket}/k?uploads"), &[], 200)
                .await;
            request = request.replace("{u}", &begun.element("UploadId").expect("an upload"));
        }
        let both = json!({"AWS": [accounts.owner.to_string(), accounts.guest.to_string()]});
        let (effect, whom, element, actions) = match self {
            Self::Listed => return request,
            Self::OtherActions => ("Allow", json!("*"), "NotAction", &row.actions[..1]),
            Self::Shared => ("Allow", both, "Action", &row.actions[..]),
            Self::Public | Self::GuestsObject => ("Allow", json!("*"), "Action", &row.actions[..]),
            Self::Denied => ("Deny", json!("*"), "Action", &row.actions[..1]),
        };
        let statement = json!({"Effect": effect, "Principal": whom, element: actions, "Resource": "*"});
        accounts.put_policy(bucket, statement).await.expect(204);
        request
    }
}

/// What an operation needs in order to be judged at all. Other documents are refused after that, which is enough here.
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

async fn send(accounts: &Accounts, who: &str, row: &Row, (bucket, request): (&str, &str)) -> Answer {
    if row.operation == "PostObject" {
        let conditions = format!(r#"{{"bucket": "{bucket}"}}, {{"key": "k"}}"#);
        let form = match who {
            "anonymous" => Form::unsigned(),
            "root" => Form::signed(crate::front::SECRET_KEY, FOREVER, &conditions),
            _ => Form::signed_by((who, "long enough"), FOREVER, &conditions),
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
        .send(who, request, header.as_slice(), document(row.operation))
        .await
}

fn outcome(answer: &Answer) -> char {
    match answer.status {
        403 if answer.text().contains("<Code>InvalidObjectState") => '+',
        403 | 405 => '-',
        200 if answer.text().contains("<Code>AccessDenied") => '-',
        500.. => '!',
        _ => '+',
    }
}

async fn check(resource: Resource) {
    let accounts = Accounts::start().await;
    let mut wrong = Vec::new();
    for (number, row) in rows().enumerate() {
        let (mut bucket, mut request, mut is_changed) = (String::new(), String::new(), true);
        for (who, expected) in CALLERS.into_iter().zip(resource.expected(&row).chars()) {
            if is_changed {
                bucket = format!("{who}-{number}");
                request = resource.make(&accounts, &row, &bucket).await;
            }
            let answer = send(&accounts, who, &row, (&bucket, &request)).await;
            is_changed = answer.status < 300 && !request.starts_with("GET");
            if outcome(&answer) != expected {
                wrong.push(format!(
                    "{} by {who}: {} {:?}",
                    row.operation,
                    answer.status,
                    answer.element("Message")
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{resource:?}:\n{}", wrong.join("\n"));
    accounts.gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_other_action_opens_an_operation() {
    check(Resource::OtherActions).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_to_an_account_needs_the_callers_own_policy_too() {
    check(Resource::Shared).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_public_policy_opens_all_but_the_policy_itself() {
    check(Resource::Public).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_binds_all_but_the_clusters_root() {
    check(Resource::Denied).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_open_only_what_their_permissions_stand_for() {
    check(Resource::Listed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_cannot_grant_another_accounts_object() {
    check(Resource::GuestsObject).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_its_own_account_a_caller_needs_a_policy() {
    let accounts = Accounts::start().await;
    let number = accounts.owner.to_string();
    for (operation, request) in IN_ACCOUNTS {
        let header = operation
            .contains("Account")
            .then_some(("x-amz-account-id", number.as_str()));
        for (who, expected) in [
            ("owner", '+'),
            ("owner-admin", '+'),
            ("owner-plain", '-'),
            ("anonymous", '-'),
        ] {
            let answer = accounts.send(who, request, header.as_slice(), "").await;
            assert_eq!(
                outcome(&answer),
                expected,
                "{operation} by {who}: {}",
                answer.text()
            );
        }
    }
}
