//! Tests for request bodies of unknown length, which are sent with chunked transfer encoding.

use super::Gateway;
use super::client::Client;

/// Returns a request with a chunked body, without the terminating empty chunk.
fn chunked(client: &Client, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let head = client.head(method, target, headers, 0);
    let mut bytes = head
        .replace("content-length: 0", "transfer-encoding: chunked")
        .into_bytes();
    for chunk in body.chunks(100_000) {
        bytes.extend(format!("{:x}\r\n", chunk.len()).into_bytes());
        bytes.extend(chunk);
        bytes.extend(b"\r\n");
    }
    bytes
}

async fn send_chunked(
    client: &Client,
    target: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> super::client::TestResponse {
    let mut bytes = chunked(client, "PUT", target, headers, body);
    bytes.extend(b"0\r\n\r\n");
    client.raw(&bytes, false).await.expect("no response")
}

fn bytes_of(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at * 31 % 251) as u8).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn chunked_objects_are_stored_completely() {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/buck", &[], b"").await.expect(200);
    for length in [0, 5, 300_000, 20 << 20] {
        let body = bytes_of(length);
        let stored = send_chunked(&client, "/buck/k", &[], &body).await.expect(200);
        let read = client.send("GET", "/buck/k", &[], b"").await.expect(200);
        assert_eq!(read.body.len(), length);
        assert!(
            read.body == body,
            "the body of {length} bytes differs from what was uploaded"
        );
        assert_eq!(read.header("etag"), stored.header("etag"));
    }
    let wrong = [("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
    let rejected = send_chunked(&client, "/buck/k", &wrong, b"other").await;
    rejected.expect_error(400, "BadDigest");

    // The SDKs' `aws-chunked` framing inside HTTP's chunked encoding.
    let framed = [("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")];
    let stored = send_chunked(&client, "/buck/framed", &framed, b"5\r\nhello\r\n0\r\n\r\n").await;
    stored.expect(200);
    let read = client.send("GET", "/buck/framed", &[], b"").await.expect(200);
    assert_eq!(read.body, b"hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn chunked_parts_are_stored_completely() {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/buck", &[], b"").await.expect(200);
    let created = client.send("POST", "/buck/k?uploads", &[], b"").await.expect(200);
    let upload = created.element("UploadId").expect("missing UploadId");
    let body = bytes_of(6 << 20);
    let target = format!("/buck/k?partNumber=1&uploadId={upload}");
    let part = send_chunked(&client, &target, &[], &body).await.expect(200);
    let etag = part.header("etag").expect("missing ETag");
    let part_list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    let target = format!("/buck/k?uploadId={upload}");
    client
        .send("POST", &target, &[], part_list.as_bytes())
        .await
        .expect(200);
    let read = client.send("GET", "/buck/k", &[], b"").await.expect(200);
    assert!(read.body == body, "the body differs from what was uploaded");
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_body_is_not_stored() {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/buck", &[], b"").await.expect(200);
    client.send("PUT", "/buck/k", &[], b"kept").await.expect(200);
    for length in [5, 9 << 20] {
        let mut connection = client.connect().await;
        let bytes = chunked(&client, "PUT", "/buck/k", &[], &bytes_of(length));
        connection.send(&bytes).await;
        connection.finish_sending().await;
        if let Some(response) = connection.response(false).await {
            assert!(response.status >= 400, "{}", response.status);
        }
        let read = client.send("GET", "/buck/k", &[], b"").await.expect(200);
        assert_eq!(read.body, b"kept");
    }
}
