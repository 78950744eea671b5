//! Tests of responses that begin before their outcome is known, so that clients do not time out.

use super::Gateway;
use super::client::{Client, TestResponse};
use crate::support::metad::MetadFaults;
use std::time::Duration;

/// How long the gateway waits before it begins a response, and between keep-alive bytes.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(25);
/// The duration of each call to the metadata service while it is slowed down.
const SLOW: Duration = Duration::from_millis(150);

async fn slow(gateway: &Gateway, slow: Duration) {
    gateway.metad.set_faults(MetadFaults {
        slow,
        ..MetadFaults::default()
    });
}

/// Asserts that the response began early, with keep-alive whitespace before its document.
#[track_caller]
fn expect_keep_alive(response: TestResponse) -> TestResponse {
    let response = response.expect(200);
    let text = response.text();
    let after_declaration = text.strip_prefix("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let document = after_declaration.expect("missing XML declaration").trim_start();
    let spaces = after_declaration.map_or(0, |after_declaration| after_declaration.len() - document.len());
    assert!(spaces > 0, "{text:?}");
    assert!(
        document.starts_with('<') && !document.starts_with("<?"),
        "{text:?}"
    );
    assert_eq!(response.header("content-type"), Some("application/xml"));
    assert_eq!(response.header("x-amz-server-side-encryption"), Some("AES256"));
    assert!(response.header("x-amz-request-id").is_some());
    assert_eq!(response.header("connection"), Some("close"));
    response
}

/// Creates an upload with one part. Returns its target and the document that completes it.
async fn upload(client: &Client) -> (String, String) {
    let initiated = client
        .send("POST", "/goal/whole?uploads=", &[], b"")
        .await
        .expect(200);
    let upload = initiated.element("UploadId").expect("missing UploadId");
    let target = format!("/goal/whole?uploadId={upload}");
    let part = client
        .send("PUT", &format!("{target}&partNumber=1"), &[], b"hello")
        .await
        .expect(200);
    let etag = part.header("etag").expect("missing ETag").to_owned();
    let listed = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let document = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
    (target, document)
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_responses_are_kept_alive_with_whitespace() {
    let gateway = Gateway::start_with_keep_alive(KEEP_ALIVE_INTERVAL).await;
    let client = gateway.client();
    for bucket in ["/from", "/goal"] {
        client.send("PUT", bucket, &[], b"").await.expect(200);
    }
    let bytes = vec![7; 100_000];
    client.send("PUT", "/from/key", &[], &bytes).await.expect(200);
    let (target, document) = upload(&client).await;
    let part = format!("{target}&partNumber=2");
    let source = ("x-amz-copy-source", "from/key");
    let absent = ("if-none-match", "*");

    slow(&gateway, SLOW).await;
    // The source does not exist, so the request fails before the response begins.
    let nowhere = [("x-amz-copy-source", "from/nowhere")];
    let rejected = client.send("PUT", "/goal/copy", &nowhere, b"").await;
    rejected.expect_error(404, "NoSuchKey");
    let class = ("x-amz-storage-class", "SINGLE");
    for headers in [vec![source], vec![source, class]] {
        let copied = expect_keep_alive(client.send("PUT", "/goal/copy", &headers, b"").await);
        assert!(copied.text().contains("<CopyObjectResult "), "{}", copied.text());
        assert!(copied.element("ETag").is_some());
    }
    let copied = expect_keep_alive(client.send("PUT", &part, &[source], b"").await);
    assert!(copied.text().contains("<CopyPartResult "), "{}", copied.text());

    // A later failure is reported in the response body.
    let failed = expect_keep_alive(client.send("PUT", "/goal/copy", &[source, absent], b"").await);
    assert_eq!(failed.element("Code").as_deref(), Some("PreconditionFailed"));
    assert_eq!(
        failed.element("RequestId").as_deref(),
        failed.header("x-amz-request-id")
    );
    let wrong = document.replace("<PartNumber>1<", "<PartNumber>7<");
    let failed = expect_keep_alive(client.send("POST", &target, &[], wrong.as_bytes()).await);
    assert_eq!(failed.element("Code").as_deref(), Some("InvalidPart"));
    let completed = expect_keep_alive(client.send("POST", &target, &[], document.as_bytes()).await);
    assert_eq!(completed.element("Key").as_deref(), Some("whole"));

    slow(&gateway, Duration::ZERO).await;
    for (target, length) in [("/goal/copy", bytes.len()), ("/goal/whole", 5)] {
        let got = client.send("GET", target, &[], b"").await.expect(200);
        assert_eq!(got.body.len(), length);
    }
    // Each request is counted under its final status.
    let metrics = gateway.admin_client().unsigned("GET", "/metrics").await.text();
    for (operation, status, count) in [
        ("CopyObject", "200", 2),
        ("CopyObject", "404", 1),
        ("CopyObject", "412", 1),
        ("UploadPartCopy", "200", 1),
        ("CompleteMultipartUpload", "400", 1),
        ("CompleteMultipartUpload", "200", 1),
    ] {
        let is_counted = metrics.lines().any(|line| {
            [operation, &format!("\"{status}\"")]
                .iter()
                .all(|part| line.contains(part))
                && line.contains("requests_total")
                && line.ends_with(&format!(" {count}"))
        });
        assert!(is_counted, "{operation} {status} {count}: {metrics}");
    }
}
