//! Tests of bodies with unusual framing or digests. The gateway accepts what Amazon S3 accepts, and never
//! stores bytes that the client did not intend as data.

use super::{Gateway, checksum_of};

const SHA256: &str = "x-amz-content-sha256";
const HELLO_SHA256: &str = "2CF24DBA5FB0A30E26E83B2AC5B9E29E1B161E5C1FA7425E73043362938B9824";
const CHUNKS: (&str, &str) = (SHA256, "STREAMING-UNSIGNED-PAYLOAD-TRAILER");
const LENGTH: (&str, &str) = ("x-amz-decoded-content-length", "5");

#[tokio::test(flavor = "multi_thread")]
async fn only_reads_ignore_digest_of_absent_body() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    client.send("PUT", "/first/key", &[], b"hello").await.expect(200);
    for digest in [
        (SHA256, HELLO_SHA256),
        ("content-md5", "XUFAKrxLKna5cZ2REBfFkg=="),
    ] {
        for (method, status) in [("PUT", 400), ("DELETE", 400), ("GET", 200), ("HEAD", 200)] {
            client
                .send(method, "/first/key", &[digest], b"")
                .await
                .expect(status);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_body_labelled_aws_chunked_is_stored_only_if_digest_matches() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let headers = [("content-encoding", "aws-chunked"), (SHA256, HELLO_SHA256)];
    let put = async |headers: &[(&str, &str)], body: &str| {
        client.send("PUT", "/first/key", headers, body.as_bytes()).await
    };
    put(&headers, "hello").await.expect(200);
    let framed = "5\r\nhello\r\n0\r\n\r\n";
    put(&headers, framed)
        .await
        .expect_error(400, "XAmzContentSHA256Mismatch");
    put(&headers[..1], framed)
        .await
        .expect_error(400, "InvalidRequest");
    put(&[headers[0], headers[1], LENGTH], framed)
        .await
        .expect_error(400, "IncompleteBody");
    let read = client.send("GET", "/first/key", &[], b"").await;
    assert_eq!(read.text(), "hello");
    assert_eq!(read.header("content-encoding"), Some("aws-chunked"));
}

#[tokio::test(flavor = "multi_thread")]
async fn few_bytes_may_follow_last_chunk_if_they_cannot_be_data() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let put = async |headers: &[(&str, &str)], body: &str| {
        client.send("PUT", "/first/key", headers, body.as_bytes()).await
    };
    let whole = format!(
        "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:{}\r\n\r\n",
        checksum_of("CRC32", b"hello")
    );
    let headers = [CHUNKS, LENGTH, ("x-amz-trailer", "x-amz-checksum-crc32,")];
    put(&headers, &format!("{whole}\r\n")).await.expect(200);
    put(&headers, &format!("{whole:20000}"))
        .await
        .expect_error(400, "IncompleteBody");

    let ends_early = "2\r\nhe\r\n0\r\n\r\n3\r\nllo\r\n0\r\n\r\n";
    let rejected = put(&[CHUNKS, LENGTH], ends_early).await.expect(400);
    assert_eq!(rejected.element("NumberBytesProvided").as_deref(), Some("2"));
    let head = client
        .head("PUT", "/first/key", &[CHUNKS], 0)
        .replace("content-length: 0", "transfer-encoding: chunked");
    let without_length = format!("{head}{:x}\r\n{ends_early}\r\n0\r\n\r\n", ends_early.len());
    let rejected = client.raw(without_length.as_bytes(), false).await;
    rejected
        .expect("expected a response")
        .expect_error(400, "IncompleteBody");
    assert_eq!(client.send("GET", "/first/key", &[], b"").await.text(), "hello");
}
