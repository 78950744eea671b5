//! Tests the outgoing S3 client against servers that are slow, stall, or respond in unusual ways.

use crate::{Client, Config, Error, Payload, Request};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::Method;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const MIB: usize = 1 << 20;

fn start() -> (TcpListener, Client) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 * 1024).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let config = Config {
        endpoint: format!("http://{}/base/", socket.local_addr().unwrap())
            .parse()
            .unwrap(),
        region: "auto".to_owned(),
        access_key: "key".to_owned(),
        secret_key: "secret".to_owned().into(),
        session_token: Some("token".to_owned()),
        idle_timeout: IDLE_TIMEOUT,
        attempts: 1,
        response_bytes_max: 1024,
    };
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]);
    (socket.listen(8).unwrap(), Client::new(http, config).unwrap())
}

async fn accept(listener: &TcpListener) -> (TcpStream, String) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    (stream, String::from_utf8(head).unwrap())
}

/// Responds to the next request with status 200, and returns the request's head.
async fn respond(listener: &TcpListener, body: &str) -> String {
    let (mut stream, head) = accept(listener).await;
    let length = body.len();
    let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes()).await.unwrap();
    head
}

/// Builds a PUT whose body is a single buffer. The test servers do not verify its digests.
fn large_put(length: usize) -> Request {
    let [md5, sha256] = [ChecksumAlgorithm::Md5, ChecksumAlgorithm::Sha256].map(|it| Checksum::of(it, b""));
    let open = move || stream::iter([Ok(Bytes::from(vec![0; length]))]).boxed();
    Request::new(Method::PUT, "bucket", "key").payload(Payload::streamed(length as u64, md5, sha256, open))
}

#[tokio::test]
async fn upload_that_makes_progress_outlasts_the_timeout() {
    let (listener, client) = start();
    let server = async {
        let (mut stream, _) = accept(&listener).await;
        // Four seconds: longer than the timeout together with the allowance for the send buffer.
        let mut buffer = vec![0; MIB];
        for _ in 0..40 {
            stream.read_exact(&mut buffer).await.unwrap();
            tokio::time::sleep(IDLE_TIMEOUT / 10).await;
        }
        stream
            .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
            .await
            .unwrap();
    };
    let request = large_put(40 * MIB);
    tokio::join!(client.call(&request), server).0.unwrap();
}

#[tokio::test]
async fn stalled_upload_and_stalled_download_time_out() {
    let upload = async {
        let (listener, client) = start();
        let request = large_put(40 * MIB);
        tokio::join!(client.call(&request), accept(&listener)).0
    };
    let download = async {
        let (listener, client) = start();
        let server = async {
            let (mut stream, _) = accept(&listener).await;
            stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nx")
                .await
                .unwrap();
            stream
        };
        let request = Request::new(Method::GET, "bucket", "key");
        tokio::join!(client.call(&request), server).0
    };
    let results = tokio::join!(upload, download);
    assert!(
        matches!(results, (Err(Error::Stalled(_)), Err(Error::Stalled(_)))),
        "{results:?}"
    );
}

#[tokio::test]
async fn status_200_with_an_error_or_an_oversized_body_is_a_failure() {
    let (listener, client) = start();
    let request = Request::new(Method::POST, "bucket", "a b/ü");
    let document = "\n <?xml version='1.0'?><Error xmlns='x'><Code>SlowDown</Code><Message><![CDATA[<]]>&#xFC;</Message></Error>";
    let (result, head) = tokio::join!(client.call(&request), respond(&listener, document));
    let error = result.unwrap_err();
    assert!(error.is_transient());
    assert_eq!(error.to_string(), "<ü (SlowDown, 200 OK)");
    for expected in [
        "POST /base/bucket/a%20b/%C3%BC HTTP",
        "content-length: 0\r\n",
        "x-amz-security-token: token\r\n",
        ";x-amz-security-token,",
    ] {
        assert!(head.contains(expected), "{expected} is missing from {head}");
    }

    let long = "x".repeat(1025);
    let (result, _) = tokio::join!(client.call(&request), respond(&listener, &long));
    assert!(matches!(result, Err(Error::InvalidResponse(_))), "{result:?}");
}

#[tokio::test]
async fn listings_follow_pages_and_stop_at_a_repeated_one() {
    let (listener, client) = start();
    let page = |entry: &str, key: &str, is_truncated: bool| {
        format!(
            "<ListVersionsResult><IsTruncated>{is_truncated}</IsTruncated><NextKeyMarker>{key}</NextKeyMarker>\
             <NextVersionIdMarker>v+1</NextVersionIdMarker><{entry}><Key>{key}</Key><VersionId>v+1</VersionId>\
             <IsLatest>true</IsLatest></{entry}></ListVersionsResult>"
        )
    };
    let server = async {
        respond(&listener, &page("Version", "a&amp;b", true)).await;
        respond(&listener, &page("DeleteMarker", "c", false)).await
    };
    let (versions, head) = tokio::join!(client.list_versions("bucket", "", |_| true), server);
    assert!(
        head.contains("key-marker=a%26b&version-id-marker=v%2B1 "),
        "{head}"
    );
    let versions = versions.unwrap();
    let found: Vec<_> = versions
        .iter()
        .map(|it| (it.key.as_str(), it.is_delete_marker))
        .collect();
    assert_eq!(found, [("a&b", false), ("c", true)]);

    let page = "<ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>a</Key></Contents></ListBucketResult>";
    let server = async {
        respond(&listener, page).await;
        respond(&listener, page).await
    };
    let (keys, head) = tokio::join!(client.list_keys("bucket", "", |_| true), server);
    assert!(head.contains("start-after=a "), "{head}");
    assert!(matches!(keys, Err(Error::InvalidResponse(_))), "{keys:?}");
}

#[tokio::test]
async fn empty_truncated_page_does_not_end_a_listing() {
    let (listener, client) = start();
    let page = |is_truncated: bool, rest: &str| {
        format!("<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>{rest}</ListBucketResult>")
    };
    let server = async {
        respond(
            &listener,
            &page(true, "<NextContinuationToken>t+1</NextContinuationToken>"),
        )
        .await;
        respond(&listener, &page(false, "<Contents><Key>a</Key></Contents>")).await
    };
    let listing = async { assert_eq!(client.list_keys("bucket", "", |_| true).await.unwrap(), ["a"]) };
    let ((), head) = tokio::join!(listing, server);
    assert!(head.contains("continuation-token=t%2B1 "), "{head}");

    let without_token = page(true, "");
    let (keys, _) = tokio::join!(
        client.list_keys("bucket", "", |_| true),
        respond(&listener, &without_token)
    );
    assert!(matches!(keys, Err(Error::InvalidResponse(_))), "{keys:?}");
}
