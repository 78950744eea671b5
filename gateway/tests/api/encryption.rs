//! Tests of SSE-C, SSE-KMS and default bucket encryption.

use super::Gateway;
use super::access::{root, send_as, user};
use super::client::{Client, TestResponse};
use bytes::Bytes;
use serde_json::{Value, json};
use std::ops::ControlFlow;
use ullage_gateway_core::data::get::ObjectName;
use ullage_gateway_core::kek::Kek;
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::rejection::EncryptionProblem;
use ullage_model::store::{Column, Direction, KeyRange, Read as _};

type Headers<'a> = &'a [(&'a str, &'a str)];

const METHOD: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";
const KEY: &str = "x-amz-server-side-encryption-customer-key";
const KEY_MD5: &str = "x-amz-server-side-encryption-customer-key-md5";

/// The key is `a` repeated 32 times.
pub(super) const SSE_C: Headers<'static> = &[
    (ALGORITHM, "AES256"),
    (KEY, "YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWE="),
    (KEY_MD5, "Xsqb0+sHwAbNQ65I395/0w=="),
];
const OTHER_SSE_C: Headers<'static> = &[
    (ALGORITHM, "AES256"),
    (KEY, "YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI="),
    (KEY_MD5, "i0+eoW3kvPW7/A/x6iN5NA=="),
];
const SOURCE_SSE_C: Headers<'static> = &[
    (
        "x-amz-copy-source-server-side-encryption-customer-algorithm",
        "AES256",
    ),
    (
        "x-amz-copy-source-server-side-encryption-customer-key",
        SSE_C[1].1,
    ),
    (
        "x-amz-copy-source-server-side-encryption-customer-key-md5",
        SSE_C[2].1,
    ),
];
pub(super) const PAYROLL: Headers<'static> = &[(METHOD, "aws:kms"), (KEY_ID, "payroll")];
const NONE: Headers<'static> = &[];

/// Starts a gateway with the bucket `vault` and the KMS key `payroll`.
pub(super) async fn start() -> (Gateway, Client) {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/vault", &[], "").await.expect(200);
    kms(&gateway, "create", "payroll").await.expect(200);
    let client = gateway.client();
    (gateway, client)
}

async fn kms(gateway: &Gateway, action: &str, key: &str) -> TestResponse {
    let body = json!({"action": action, "key": key}).to_string();
    gateway
        .admin_client()
        .send("POST", "/v1/kms", &[], body.as_bytes())
        .await
}

async fn set_rule(gateway: &Gateway, rule: &str) -> TestResponse {
    let rule = rule.replace("DEFAULT", "ApplyServerSideEncryptionByDefault");
    let body =
        format!("<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>");
    root(gateway, "PUT", "/vault?encryption", &[], &body).await
}

const PAYROLL_BY_DEFAULT: &str =
    "<DEFAULT><SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>payroll</KMSMasterKeyID></DEFAULT>";

/// Creates a multipart upload, and returns the target for its requests.
pub(super) async fn initiate_upload(client: &Client, target: &str, headers: Headers<'_>) -> String {
    let initiated = expect_encryption(
        client
            .send("POST", &format!("{target}?uploads"), headers, b"")
            .await,
        headers,
    );
    format!("{target}?uploadId={}", initiated.element("UploadId").unwrap())
}

pub(super) async fn part(client: &Client, upload: &str, headers: Headers<'_>, body: &[u8]) -> TestResponse {
    client
        .send("PUT", &format!("{upload}&partNumber=1"), headers, body)
        .await
}

pub(super) async fn complete(
    client: &Client,
    upload: &str,
    headers: Headers<'_>,
    part: &TestResponse,
) -> TestResponse {
    let etag = part
        .element("ETag")
        .or(part.header("etag").map(str::to_owned))
        .unwrap();
    let body = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    client.send("POST", upload, headers, body.as_bytes()).await
}

/// Asserts that the request succeeded, and that the response reports exactly the requested encryption.
#[track_caller]
pub(super) fn expect_encryption(response: TestResponse, requested: Headers<'_>) -> TestResponse {
    assert!(response.status < 300, "{}", response.text());
    let requested = if requested.is_empty() {
        &[(METHOD, "AES256")]
    } else {
        requested
    };
    for name in [METHOD, KEY_ID, CONTEXT, ALGORITHM, KEY_MD5] {
        let expected = requested.iter().find(|it| it.0 == name).map(|it| it.1);
        assert_eq!(response.header(name), expected, "{name}");
    }
    assert_eq!(response.header(KEY), None);
    response
}

/// Returns the keys of the rows whose value contains `bytes`.
pub(super) fn rows_with(gateway: &Gateway, bytes: &[u8]) -> Vec<Bytes> {
    let mut found = Vec::new();
    for column in Column::ALL {
        let mut visit = |key: &[u8], value: &[u8]| {
            if value.windows(bytes.len()).any(|window| window == bytes) {
                found.push(Bytes::copy_from_slice(key));
            }
            ControlFlow::Continue(())
        };
        gateway
            .metad
            .read(|rows| rows.scan(column, &KeyRange::all(), Direction::Forward, &mut visit))
            .unwrap();
    }
    found
}

/// Asserts that neither the data path nor a holder of the KEK can read the object without the customer's key.
async fn assert_needs_customer_key(gateway: &Gateway, key: &str) {
    let bucket = gateway.store.settings_cache().bucket("vault").await.unwrap();
    let name = ObjectName {
        bucket: bucket.bucket,
        key: key.to_owned(),
        version: None,
        request_id: 0,
    };
    let object = gateway
        .store
        .open(&bucket, name, ByteRange::Last(1))
        .await
        .unwrap()
        .found()
        .unwrap();
    let extent = &object.spans()[0].extent;
    let needed = Some(EncryptionProblem::CustomerKeyNeeded.into());
    assert_eq!(
        Kek::new(&[7; 32])
            .unwrap_data_key(extent.blob, &extent.key, None)
            .err(),
        needed
    );
    assert_eq!(object.read(0, 1).next().await.err(), needed);
}

#[tokio::test(flavor = "multi_thread")]
async fn sse_c_object_is_readable_only_with_its_key_which_is_never_stored() {
    let (gateway, client) = start().await;
    for length in [0, 13, 5000, (1 << 20) + 7] {
        let bytes: Vec<u8> = (0..=250).cycle().take(length).collect();
        expect_encryption(client.send("PUT", "/vault/k", SSE_C, &bytes).await, SSE_C);
        assert!(expect_encryption(client.send("GET", "/vault/k", SSE_C, b"").await, SSE_C).body == bytes);
        for (method, target) in [
            ("GET", "/vault/k"),
            ("HEAD", "/vault/k"),
            ("GET", "/vault/k?attributes"),
        ] {
            for (key, status) in [(SSE_C, 200), (NONE, 400), (OTHER_SSE_C, 403)] {
                let headers = [key, &[("x-amz-object-attributes", "ETag")]].concat();
                client.send(method, target, &headers, b"").await.expect(status);
            }
        }
        if length > 0 {
            let last = [SSE_C, &[("range", "bytes=-9")]].concat();
            assert_eq!(
                client.send("GET", "/vault/k", &last, b"").await.body,
                bytes[length - 9..]
            );
            assert_needs_customer_key(&gateway, "k").await;
        }
    }
    for secret in [&[b'a'; 32], SSE_C[1].1.as_bytes(), SSE_C[2].1.as_bytes()] {
        assert!(rows_with(&gateway, secret).is_empty());
    }
    client.send("PUT", "/vault/k", &[], b"plain").await.expect(200);
    client
        .send("GET", "/vault/k", SSE_C, b"")
        .await
        .expect_error(400, "InvalidRequest");
    client
        .send("GET", "/vault/k", PAYROLL, b"")
        .await
        .expect_error(400, "InvalidArgument");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_inconsistent_encryption_headers_and_stores_nothing() {
    let (_gateway, client) = start().await;
    let cases: &[(Headers<'_>, &str)] = &[
        (&SSE_C[..1], "InvalidArgument"),
        (&SSE_C[..2], "InvalidArgument"),
        (&SSE_C[1..], "InvalidArgument"),
        (&[SSE_C[0], SSE_C[1], OTHER_SSE_C[2]], "InvalidArgument"),
        (&[SSE_C[0], (KEY, "c2hvcnQ="), SSE_C[2]], "InvalidArgument"),
        (
            &[(ALGORITHM, "DES"), SSE_C[1], SSE_C[2]],
            "InvalidEncryptionAlgorithmError",
        ),
        (
            &[SSE_C[0], SSE_C[1], SSE_C[2], (METHOD, "AES256")],
            "InvalidArgument",
        ),
        (&PAYROLL[1..], "InvalidArgument"),
        (&[(METHOD, "AES256"), PAYROLL[1]], "InvalidArgument"),
        (&[(METHOD, "aes:kms")], "InvalidArgument"),
        (&[PAYROLL[0], (CONTEXT, "W10=")], "InvalidArgument"),
        (&[PAYROLL[0], (KEY_ID, "unknown")], "KMS.NotFoundException"),
        (
            &[PAYROLL[0], (KEY_ID, "arn:aws:kms:r:000000000009:alias/aws/s3")],
            "KMS.NotFoundException",
        ),
    ];
    for (headers, code) in cases {
        let rejected = client.send("PUT", "/vault/k", headers, b"").await;
        rejected.expect_error(400, code);
        assert!(!rejected.text().contains(SSE_C[1].1));
    }
    client.send("HEAD", "/vault/k", &[], b"").await.expect(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_part_requires_key_that_upload_was_created_with() {
    let (gateway, client) = start().await;
    let upload = initiate_upload(&client, "/vault/k", SSE_C).await;
    let plain = initiate_upload(&client, "/vault/k", NONE).await;
    for (upload, key) in [(&upload, NONE), (&upload, OTHER_SSE_C), (&plain, SSE_C)] {
        part(&client, upload, key, b"")
            .await
            .expect_error(400, "InvalidRequest");
    }
    let stored = expect_encryption(part(&client, &upload, SSE_C, b"part").await, SSE_C);
    complete(&client, &upload, OTHER_SSE_C, &stored)
        .await
        .expect_error(400, "InvalidRequest");
    expect_encryption(complete(&client, &upload, NONE, &stored).await, &SSE_C[..1]);
    expect_encryption(complete(&client, &upload, SSE_C, &stored).await, SSE_C);
    assert_eq!(
        client
            .send("GET", "/vault/k?partNumber=1", SSE_C, b"")
            .await
            .text(),
        "part"
    );
    assert_needs_customer_key(&gateway, "k").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_and_parts_can_be_copied_between_all_encryption_types() {
    let (gateway, client) = start().await;
    kms(&gateway, "create", "second").await.expect(200);
    let second = [PAYROLL[0], (KEY_ID, "second"), (CONTEXT, "eyJhIjoiYiJ9")];
    let source = [("x-amz-copy-source", "vault/source")];
    let bytes = vec![5; 70_000];
    for (from, source_key) in [(NONE, NONE), (PAYROLL, NONE), (SSE_C, SOURCE_SSE_C)] {
        for (to, key) in [(NONE, NONE), (&second[..], NONE), (OTHER_SSE_C, OTHER_SSE_C)] {
            kms(&gateway, "enable", "payroll").await.expect(200);
            expect_encryption(client.send("PUT", "/vault/source", from, &bytes).await, from);
            expect_encryption(
                client
                    .send("PUT", "/vault/copy", &[&source, source_key, to].concat(), b"")
                    .await,
                to,
            );
            let upload = initiate_upload(&client, "/vault/parts", to).await;
            let copied = expect_encryption(
                part(&client, &upload, &[&source, source_key, key].concat(), b"").await,
                to,
            );
            expect_encryption(complete(&client, &upload, key, &copied).await, to);
            kms(&gateway, "disable", "payroll").await.expect(200);
            for name in ["copy", "parts"] {
                assert!(
                    expect_encryption(client.send("GET", &format!("/vault/{name}"), key, b"").await, to).body
                        == bytes
                );
                if key == OTHER_SSE_C {
                    assert_needs_customer_key(&gateway, name).await;
                }
            }
            let without_key = client
                .send("PUT", "/vault/copy", &[&source, to].concat(), b"")
                .await;
            without_key.expect(if from.is_empty() { 200 } else { 400 });
        }
    }
    let onto_itself = [&source, SOURCE_SSE_C, OTHER_SSE_C].concat();
    expect_encryption(
        client.send("PUT", "/vault/source", &onto_itself, b"").await,
        OTHER_SSE_C,
    );
    client.send("GET", "/vault/source", SSE_C, b"").await.expect(403);
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn kms_keys_can_be_referenced_by_any_name_rotated_and_disabled() {
    let (gateway, client) = start().await;
    let public = [PAYROLL, &[("x-amz-acl", "public-read")]].concat();
    client
        .send("PUT", "/vault/old", &public, b"old")
        .await
        .expect(200);
    send_as(&gateway, "anonymous", "GET", "/vault/old", &[], "")
        .await
        .expect_error(400, "InvalidArgument");
    let key = kms(&gateway, "rotate", "alias/payroll").await.expect(200).json();
    assert_eq!(key["version"], 2);
    let (id, arn) = (key["id"].as_str().unwrap(), key["arn"].as_str().unwrap());
    for name in [
        id,
        arn,
        "alias/payroll",
        &arn.replace(&format!("key/{id}"), "alias/payroll"),
    ] {
        let stored = client
            .send("PUT", "/vault/new", &[PAYROLL[0], (KEY_ID, name)], b"new")
            .await;
        expect_encryption(stored, &[PAYROLL[0], (KEY_ID, arn)]);
    }
    kms(&gateway, "disable", arn).await.expect(200);
    for (method, headers) in [("GET", NONE), ("PUT", PAYROLL)] {
        client
            .send(method, "/vault/old", headers, b"")
            .await
            .expect_error(400, "KMS.DisabledException");
    }
    expect_encryption(client.send("HEAD", "/vault/old", &[], b"").await, PAYROLL);
    kms(&gateway, "enable", id).await.expect(200);
    let unnamed = client
        .send("PUT", "/vault/unnamed", &PAYROLL[..1], b"unnamed")
        .await;
    for name in ["old", "new", "unnamed"] {
        assert_eq!(
            client
                .send("GET", &format!("/vault/{name}"), &[], b"")
                .await
                .text(),
            name
        );
    }
    let keys = gateway
        .admin_client()
        .send("GET", "/v1/kms", &[], b"")
        .await
        .json();
    assert_eq!(keys[0]["alias"], "alias/aws/s3");
    assert_eq!(keys[0]["arn"].as_str(), unnamed.header(KEY_ID));
    for name in ["payroll", "", "aws/mine", "a b", id] {
        kms(&gateway, "create", name).await.expect(400);
    }
    kms(&gateway, "rotate", "unknown").await.expect(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_can_set_default_encryption_and_block_sse_c() {
    let (gateway, client) = start().await;
    client.send("PUT", "/vault/mine", SSE_C, b"x").await.expect(200);
    let upload = initiate_upload(&client, "/vault/mine", SSE_C).await;
    let rest = "<BucketKeyEnabled>true</BucketKeyEnabled><BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>";
    set_rule(&gateway, &format!("{PAYROLL_BY_DEFAULT}{rest}"))
        .await
        .expect(200);
    let configuration = client.send("GET", "/vault?encryption", &[], b"").await.text();
    assert!(
        configuration.contains(rest) && configuration.contains(">payroll<"),
        "{configuration}"
    );
    let stored = expect_encryption(client.send("PUT", "/vault/k", &[], b"x").await, PAYROLL);
    assert_eq!(
        stored.header("x-amz-server-side-encryption-bucket-key-enabled"),
        Some("true")
    );
    expect_encryption(client.send("POST", "/vault/k?uploads", &[], b"").await, PAYROLL);
    expect_encryption(
        client.send("PUT", "/vault/k", &[(METHOD, "AES256")], b"x").await,
        NONE,
    );
    expect_encryption(
        client
            .send("PUT", "/vault/copy", &[("x-amz-copy-source", "vault/k")], b"")
            .await,
        PAYROLL,
    );
    client
        .send("PUT", "/vault/k", SSE_C, b"")
        .await
        .expect_error(403, "AccessDenied");
    part(&client, &upload, SSE_C, b"")
        .await
        .expect_error(403, "AccessDenied");
    client.send("GET", "/vault/mine", SSE_C, b"").await.expect(200);
    for (algorithm, status, code) in [
        ("AES256", 400, "InvalidArgument"),
        ("DES", 400, "MalformedXML"),
        ("aws:kms:dsse", 501, "NotImplemented"),
    ] {
        set_rule(&gateway, &PAYROLL_BY_DEFAULT.replace("aws:kms", algorithm))
            .await
            .expect_error(status, code);
    }
    client
        .send("DELETE", "/vault?encryption", &[], b"")
        .await
        .expect(204);
    expect_encryption(client.send("PUT", "/vault/k", &[], b"x").await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn default_encryption_set_during_upload_applies_to_it() {
    let (gateway, client) = start().await;
    let mut connection = client.connect().await;
    connection
        .send(
            client
                .head("PUT", "/vault/k", &[("expect", "100-continue")], 4)
                .as_bytes(),
        )
        .await;
    assert!(connection.read_some().await.starts_with(b"HTTP/1.1 100"));
    set_rule(&gateway, PAYROLL_BY_DEFAULT).await.expect(200);
    connection.send(b"late").await;
    expect_encryption(connection.response(false).await.unwrap(), PAYROLL);
    assert_eq!(
        expect_encryption(client.send("GET", "/vault/k", &[], b"").await, PAYROLL).text(),
        "late"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn update_object_encryption_changes_key_in_place() {
    const UPDATE: &str =
        "<ObjectEncryption><SSE-KMS><KMSKeyArn>payroll</KMSKeyArn></SSE-KMS></ObjectEncryption>";
    let (gateway, client) = start().await;
    let update = |caller| send_as(&gateway, caller, "PUT", "/vault/k?encryption", &[], UPDATE);
    update("root").await.expect_error(404, "NoSuchKey");
    user(&gateway, "reader", json!("readonly")).await;
    for before in [NONE, &PAYROLL[..1]] {
        client.send("PUT", "/vault/k", before, b"same").await.expect(200);
        update("reader").await.expect_error(403, "AccessDenied");
        update("root").await.expect(200);
        assert_eq!(
            expect_encryption(client.send("GET", "/vault/k", &[], b"").await, PAYROLL).text(),
            "same"
        );
        kms(&gateway, "disable", "payroll").await.expect(200);
        client
            .send("GET", "/vault/k", &[], b"")
            .await
            .expect_error(400, "KMS.DisabledException");
        kms(&gateway, "enable", "payroll").await.expect(200);
    }
    client.send("PUT", "/vault/k", SSE_C, b"x").await.expect(200);
    update("root").await.expect_error(400, "InvalidRequest");

    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let lock =
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    for (target, body) in [
        ("?versioning", versioning),
        ("?object-lock", lock),
        ("/k", "held"),
        ("/k?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>"),
    ] {
        root(&gateway, "PUT", &format!("/vault{target}"), &[], body)
            .await
            .expect(200);
    }
    update("root").await.expect_error(403, "AccessDenied");
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_can_require_encryption_type_or_key() {
    let (gateway, _) = start().await;
    for (caller, header, matching_headers) in [
        ("method", PAYROLL[0], PAYROLL),
        ("key", PAYROLL[1], PAYROLL),
        ("customer", SSE_C[0], SSE_C),
    ] {
        let condition = json!({"StringEquals": {format!("s3:{}", header.0): header.1}});
        let statement =
            json!({"Effect": "Allow", "Action": "s3:PutObject", "Resource": "*", "Condition": condition});
        user(
            &gateway,
            caller,
            json!({"Version": "2012-10-17", "Statement": statement}),
        )
        .await;
        send_as(&gateway, caller, "PUT", "/vault/k", NONE, "")
            .await
            .expect(403);
        send_as(&gateway, caller, "PUT", "/vault/k", matching_headers, "")
            .await
            .expect(200);
        // Parts do not repeat the SSE-KMS headers, so the policy is evaluated with the headers of their
        // upload.
        let client = Client::new(gateway.s3, "s3", caller, "long enough");
        let upload = initiate_upload(&client, "/vault/k", matching_headers).await;
        let stored = expect_encryption(
            part(
                &client,
                &upload,
                if matching_headers == SSE_C { SSE_C } else { NONE },
                b"x",
            )
            .await,
            matching_headers,
        );
        complete(&client, &upload, NONE, &stored).await.expect(200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_proof_includes_data_keys_except_for_sse_c() {
    let (gateway, client) = start().await;
    let target = format!(
        "/v1/fat/proof?bucket=vault&key=k&keys=true&nonce={}",
        "0".repeat(64)
    );
    for (headers, keys) in [(PAYROLL, 1), (SSE_C, 0)] {
        client
            .send("PUT", "/vault/k", headers, &vec![1; 300_000])
            .await
            .expect(200);
        let proof: Value = gateway
            .admin_client()
            .send("GET", &target, &[], b"")
            .await
            .expect(200)
            .json();
        let proof: ullage_admin_api::fat::ProofPage = serde_json::from_value(proof).unwrap();
        assert_eq!(proof.keys.len(), keys);
        assert!(!proof.proved.receipts.is_empty() && proof.proved.missing.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_account_has_its_own_kms_keys() {
    let (gateway, _) = start().await;
    let admin = gateway.admin_client();
    let post = async |path, body: Value| admin.send("POST", path, &[], body.to_string().as_bytes()).await;
    let create = json!({"action": "create", "key": "payroll", "account": "acme"});
    post("/v1/kms", create.clone()).await.expect(404);
    post(
        "/v1/accounts",
        json!({"name": "acme", "access_key": "acme", "secret_key": "long enough"}),
    )
    .await
    .expect(200);
    send_as(&gateway, "acme", "PUT", "/attic", &[], "")
        .await
        .expect(200);
    let put = async |name: &str| {
        send_as(
            &gateway,
            "acme",
            "PUT",
            "/attic/k",
            &[PAYROLL[0], (KEY_ID, name)],
            "",
        )
        .await
    };
    let foreign = kms(&gateway, "enable", "payroll").await.json();
    for name in ["alias", "id", "arn"] {
        put(foreign[name].as_str().unwrap())
            .await
            .expect_error(400, "KMS.NotFoundException");
    }
    let own = post("/v1/kms", create).await.expect(200).json();
    assert_eq!(put("alias/payroll").await.header(KEY_ID), own["arn"].as_str());
}

#[tokio::test(flavor = "multi_thread")]
async fn self_copy_applies_bucket_default_encryption() {
    let (gateway, client) = start().await;
    client.send("PUT", "/vault/k", NONE, b"wages").await.expect(200);
    let itself = [("x-amz-copy-source", "vault/k")];
    client
        .send("PUT", "/vault/k", &itself, b"")
        .await
        .expect_error(400, "InvalidRequest");
    set_rule(&gateway, PAYROLL_BY_DEFAULT).await.expect(200);
    expect_encryption(client.send("PUT", "/vault/k", &itself, b"").await, PAYROLL);
    let read = expect_encryption(client.send("GET", "/vault/k", NONE, b"").await, PAYROLL);
    assert_eq!(read.text(), "wages");
}

#[tokio::test(flavor = "multi_thread")]
async fn completing_sse_c_upload_with_checksum_requires_customer_key() {
    let (_gateway, client) = start().await;
    let requested = [SSE_C, &[("x-amz-checksum-algorithm", "CRC64NVME")]].concat();
    let upload = initiate_upload(&client, "/vault/k", &requested).await;
    let with_checksum = [SSE_C, &[("x-amz-checksum-crc64nvme", "rosUhgp5mIg=")]].concat();
    let stored = part(&client, &upload, &with_checksum, b"123456789")
        .await
        .expect(200);
    complete(&client, &upload, NONE, &stored)
        .await
        .expect_error(400, "InvalidRequest");
    expect_encryption(complete(&client, &upload, SSE_C, &stored).await, SSE_C);
}

#[tokio::test(flavor = "multi_thread")]
async fn checksums_of_sse_c_uploads_are_returned_only_with_the_key() {
    const CRC: &str = "rosUhgp5mIg=";
    let (_gateway, client) = start().await;
    let requested = [SSE_C, &[("x-amz-checksum-algorithm", "CRC64NVME")]].concat();
    let with_checksum = [SSE_C, &[("x-amz-checksum-crc64nvme", CRC)]].concat();
    let open = initiate_upload(&client, "/vault/open", &requested).await;
    part(&client, &open, &with_checksum, b"123456789")
        .await
        .expect(200);
    client
        .send("GET", &open, OTHER_SSE_C, b"")
        .await
        .expect_error(400, "InvalidRequest");
    // Without a checksum algorithm, an upload can be completed without the key, also repeatedly.
    let upload = initiate_upload(&client, "/vault/k", SSE_C).await;
    let stored = part(&client, &upload, &with_checksum, b"123456789")
        .await
        .expect(200);
    for (key, expected) in [(NONE, None), (SSE_C, Some(CRC)), (NONE, None)] {
        let listed = client.send("GET", &open, key, b"").await.expect(200);
        assert_eq!(listed.element("ChecksumCRC64NVME").as_deref(), expected);
        let completed = complete(&client, &upload, key, &stored).await.expect(200);
        assert_eq!(completed.element("ChecksumCRC64NVME").as_deref(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sse_c_etags_do_not_identify_the_content() {
    let (_gateway, client) = start().await;
    client
        .send("PUT", "/vault/plain", NONE, b"guess")
        .await
        .expect(200);
    let copy = [SSE_C, &[("x-amz-copy-source", "/vault/plain")]].concat();
    for (number, (headers, body)) in [(SSE_C, "guess"), (&copy[..], "")]
        .repeat(2)
        .into_iter()
        .enumerate()
    {
        client
            .send("PUT", &format!("/vault/{number}"), headers, body.as_bytes())
            .await
            .expect(200);
        let upload = initiate_upload(&client, &format!("/vault/parts-{number}"), SSE_C).await;
        let first = part(&client, &upload, headers, body.as_bytes()).await;
        // A retry of the part must not invalidate the ETag of the first response.
        part(&client, &upload, headers, body.as_bytes()).await.expect(200);
        complete(&client, &upload, SSE_C, &first).await.expect(200);
    }
    let listed = client.send("GET", "/vault", NONE, b"").await.elements("ETag");
    assert_eq!(
        std::collections::BTreeSet::from_iter(&listed).len(),
        9,
        "{listed:?}"
    );

    // A checkout must not mistake the ETag for the MD5.
    let offer = [SSE_C, &[("x-ullage-release", "offer")]].concat();
    let offer = client.send("HEAD", "/vault/0", &offer, b"").await;
    assert_eq!(offer.header("x-ullage-release-digest"), Some("CRC64NVME"));
    let digest = format!("md5={}", hex::encode(ullage_s3_protocol::md5::md5(b"guess")));
    let token = offer.header("x-ullage-release-token").unwrap();
    let release = [
        SSE_C,
        &[
            ("x-ullage-release-token", token),
            ("x-ullage-release-digest", digest.as_str()),
        ],
    ]
    .concat();
    let released = client
        .send("POST", "/vault/0?ullage-release=", &release, b"")
        .await;
    assert!(
        released.text().contains("<ReleaseObjectResult"),
        "{}",
        released.text()
    );
}
