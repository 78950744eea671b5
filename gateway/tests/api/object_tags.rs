//! Tests of policy conditions on the tags of the requested object.

use super::Gateway;
use super::access::{Headers, check_matrix, root, user};
use serde_json::json;

/// Everyone can read objects tagged `grape=merlot`, and the user `none` can replace their tags provided that
/// this tag remains. Only root can access objects tagged `locked=yes`.
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Principal":"*","Resource":"arn:aws:s3:::tagged/*",
     "Action":["s3:GetObject","s3:GetObjectVersion","s3:GetObjectTagging","s3:GetObjectAcl","s3:GetObjectAttributes"],
     "Condition":{"StringEquals":{"s3:ExistingObjectTag/grape":"merlot"}}},
    {"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:user/none"},
     "Action":["s3:PutObjectTagging","s3:PutObjectVersionTagging"],"Resource":"arn:aws:s3:::tagged/*",
     "Condition":{"StringEquals":{"s3:ExistingObjectTag/grape":"merlot","s3:RequestObjectTag/grape":"merlot"}}},
    {"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:user/none"},
     "Action":["s3:DeleteObjectTagging","s3:PutObjectAcl"],"Resource":"arn:aws:s3:::tagged/*",
     "Condition":{"Null":{"s3:ExistingObjectTag/grape":"true"}}},
    {"Effect":"Deny","Principal":"*","Action":["s3:Get*","s3:PutObject*","s3:DeleteObject*"],
     "Resource":"arn:aws:s3:::tagged/*","Condition":{"StringEquals":{"s3:ExistingObjectTag/locked":"yes"}}}]}"#;

const MERLOT: &str = "<Tagging><TagSet><Tag><Key>grape</Key><Value>merlot</Value></Tag></TagSet></Tagging>";
const SHIRAZ: &str = "<Tagging><TagSet><Tag><Key>grape</Key><Value>shiraz</Value></Tag></TagSet></Tagging>";

const PRINCIPALS: [&str; 4] = ["root", "writer", "none", "anonymous"];

const SIZE: Headers = &[("x-amz-object-attributes", "ObjectSize")];
const PRIVATE: Headers = &[("x-amz-acl", "private")];
const COPY_FROM_LOCKED: Headers = &[("x-amz-copy-source", "tagged/locked")];
const COPY_FROM_RED: Headers = &[("x-amz-copy-source", "tagged/red")];
const COPY_FROM_WHITE: Headers = &[("x-amz-copy-source", "tagged/white")];

/// Each row has the method, the target (`{red}` and `{locked}` are version IDs), the headers, the body, and
/// one result per principal: `+` success, `-` AccessDenied, `0` not found.
const MATRIX: &[(&str, &str, Headers, &str, &str)] = &[
    ("GET", "/tagged/red", &[], "", "++++"),
    ("HEAD", "/tagged/red", &[], "", "++++"),
    ("GET", "/tagged/red?tagging", &[], "", "++++"),
    ("GET", "/tagged/red?acl", &[], "", "++++"),
    ("GET", "/tagged/red?attributes", SIZE, "", "++++"),
    ("GET", "/tagged/red?versionId={red}", &[], "", "++++"),
    // Reading the tags or the ACL of a specific version requires different actions.
    ("GET", "/tagged/red?tagging&versionId={red}", &[], "", "++--"),
    ("GET", "/tagged/red?acl&versionId={red}", &[], "", "++--"),
    ("GET", "/tagged/white", &[], "", "++--"),
    ("GET", "/tagged/white?tagging", &[], "", "++--"),
    ("GET", "/tagged/bare", &[], "", "++--"),
    ("GET", "/tagged/absent", &[], "", "00--"),
    ("GET", "/tagged/absent?acl", &[], "", "00--"),
    ("PUT", "/tagged/absent?tagging", &[], MERLOT, "00--"),
    ("DELETE", "/tagged/absent?tagging", &[], "", "00--"),
    // This object's ACL would allow everyone to read it.
    ("GET", "/tagged/locked", &[], "", "+---"),
    ("HEAD", "/tagged/locked", &[], "", "+---"),
    ("GET", "/tagged/locked?tagging", &[], "", "+---"),
    ("GET", "/tagged/locked?acl", &[], "", "+---"),
    ("GET", "/tagged/locked?attributes", SIZE, "", "+---"),
    ("PUT", "/tagged/locked?acl", PRIVATE, "", "+---"),
    // Conditions apply to both the existing tags and the requested ones.
    ("PUT", "/tagged/red?tagging", &[], MERLOT, "+++-"),
    ("PUT", "/tagged/red?tagging&versionId={red}", &[], MERLOT, "+++-"),
    ("PUT", "/tagged/white?tagging", &[], MERLOT, "++--"),
    ("DELETE", "/tagged/white?tagging", &[], "", "++--"),
    ("PUT", "/tagged/bare?acl", PRIVATE, "", "+++-"),
    ("PUT", "/tagged/bare?acl&versionId={bare}", PRIVATE, "", "++--"),
    ("DELETE", "/tagged/bare?tagging", &[], "", "+++-"),
    ("DELETE", "/tagged/red?tagging", &[], "", "++--"),
    ("GET", "/tagged/red", &[], "", "++--"),
    ("PUT", "/tagged/red?tagging", &[], MERLOT, "++--"),
    ("PUT", "/tagged/red?tagging", &[], SHIRAZ, "++--"),
    // A copy reads its source, and also the source's tags if they are copied.
    ("PUT", "/tagged/copy", COPY_FROM_WHITE, "", "++--"),
    ("PUT", "/tagged/copy", COPY_FROM_LOCKED, "", "+---"),
    ("PUT", "/open/copy", COPY_FROM_RED, "", "++--"),
    ("PUT", "/open/copy", COPY_FROM_LOCKED, "", "+---"),
    // An overwrite is evaluated without any existing tags.
    ("PUT", "/tagged/locked", &[], "new", "++--"),
    ("GET", "/tagged/locked", &[], "", "++--"),
    ("GET", "/tagged/locked?versionId={locked}", &[], "", "+---"),
    (
        "DELETE",
        "/tagged/locked?tagging&versionId={locked}",
        &[],
        "",
        "+---",
    ),
    // The version is now unlocked, and its ACL was made private above.
    ("GET", "/tagged/locked?versionId={locked}", &[], "", "++--"),
];

#[tokio::test(flavor = "multi_thread")]
async fn tag_conditions_apply_to_version_that_is_served() {
    let gateway = Gateway::start().await;
    user(&gateway, "writer", json!("readwrite")).await;
    user(&gateway, "none", json!("none")).await;
    for bucket in ["/tagged", "/open"] {
        root(&gateway, "PUT", bucket, &[], "").await.expect(200);
    }
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    root(&gateway, "PUT", "/tagged?versioning", &[], versioning)
        .await
        .expect(200);
    let mut versions = Vec::new();
    for (key, tags, acl) in [
        ("red", "grape=merlot", "private"),
        ("white", "grape=riesling", "private"),
        ("locked", "grape=merlot&locked=yes", "public-read"),
        ("bare", "", "private"),
    ] {
        let headers = [("x-amz-tagging", tags), ("x-amz-acl", acl)];
        let created = root(&gateway, "PUT", &format!("/tagged/{key}"), &headers, "old").await;
        let version = created
            .expect(200)
            .header("x-amz-version-id")
            .expect("missing version ID")
            .to_owned();
        versions.push((format!("{{{key}}}"), version));
    }
    root(&gateway, "PUT", "/tagged?policy", &[], POLICY)
        .await
        .expect(204);

    let fill = |target: &str, _: &str| {
        let target = target.to_owned();
        versions
            .iter()
            .fold(target, |target, (name, version)| target.replace(name, version))
    };
    // Root runs last, because its successful requests could change the results for the others.
    let principals: Vec<(usize, &str)> = PRINCIPALS.into_iter().enumerate().rev().collect();
    check_matrix(&gateway, MATRIX, &principals, fill).await;
    gateway.metad.check_invariants();
}
