//! Tests for listing in-progress multipart uploads and their parts.

use super::Gateway;
use super::client::Client;

async fn create_upload(client: &Client, key: &str) -> String {
    let response = client
        .send("POST", &format!("/buck/{key}?uploads"), &[], b"")
        .await
        .expect(200);
    response.element("UploadId").expect("missing UploadId")
}

#[tokio::test(flavor = "multi_thread")]
async fn in_progress_uploads_are_listed_in_pages() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/buck"]).await;
    let mut uploads = Vec::new();
    for key in ["a", "b", "b", "c/1", "c/2", "d"] {
        uploads.push((key.to_owned(), create_upload(&client, key).await));
    }
    let (mut listed, mut query) = (Vec::new(), String::from("max-uploads=2"));
    for _ in 0..5 {
        let page = client
            .send("GET", &format!("/buck?uploads&{query}"), &[], b"")
            .await
            .expect(200);
        assert_eq!(page.element("MaxUploads").as_deref(), Some("2"));
        listed.extend(page.elements("Key").into_iter().zip(page.elements("UploadId")));
        if page.element("IsTruncated").as_deref() == Some("false") {
            break;
        }
        let marker = |name| {
            page.element(name)
                .expect("missing pagination marker")
                .replace('/', "%2F")
        };
        query = format!(
            "max-uploads=2&key-marker={}&upload-id-marker={}",
            marker("NextKeyMarker"),
            marker("NextUploadIdMarker")
        );
    }
    assert_eq!(listed, uploads);

    let grouped = client
        .send("GET", "/buck?uploads&delimiter=%2F", &[], b"")
        .await
        .expect(200);
    assert_eq!(grouped.elements("Key"), ["a", "b", "b", "d"]);
    assert!(
        grouped
            .text()
            .contains("<CommonPrefixes><Prefix>c/</Prefix></CommonPrefixes>")
    );
    let inside = client
        .send("GET", "/buck?uploads&prefix=c%2F&delimiter=%2F", &[], b"")
        .await
        .expect(200);
    assert_eq!(inside.elements("Key"), ["c/1", "c/2"]);
    let after_marker = client
        .send("GET", "/buck?uploads&key-marker=b", &[], b"")
        .await
        .expect(200);
    assert_eq!(after_marker.elements("Key"), ["c/1", "c/2", "d"]);

    for (key, id) in &uploads {
        client
            .send("DELETE", &format!("/buck/{key}?uploadId={id}"), &[], b"")
            .await
            .expect(204);
    }
    let empty = client.send("GET", "/buck?uploads", &[], b"").await.expect(200);
    assert!(empty.elements("Key").is_empty());
    client
        .send("GET", "/nowhere?uploads", &[], b"")
        .await
        .expect_error(404, "NoSuchBucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_are_listed_with_their_checksums() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/buck"]).await;
    let headers = [
        ("x-amz-checksum-algorithm", "CRC32C"),
        ("x-amz-checksum-type", "FULL_OBJECT"),
    ];
    let created = client
        .send("POST", "/buck/key?uploads", &headers, b"")
        .await
        .expect(200);
    let id = created.element("UploadId").expect("missing UploadId");
    let mut etags = Vec::new();
    for number in [1, 2, 7] {
        let body = vec![b'x'; 5 << 20 | number];
        let target = format!("/buck/key?partNumber={number}&uploadId={id}");
        let part = client.send("PUT", &target, &[], &body).await.expect(200);
        etags.push(part.header("etag").expect("missing ETag").to_owned());
    }
    let page = client
        .send("GET", &format!("/buck/key?uploadId={id}&max-parts=2"), &[], b"")
        .await
        .expect(200);
    assert_eq!(page.elements("PartNumber"), ["1", "2"]);
    assert_eq!(
        page.elements("Size"),
        [(5_242_880 | 1).to_string(), (5_242_880 | 2).to_string()]
    );
    assert_eq!(page.elements("ChecksumCRC32C").len(), 2);
    assert_eq!(page.element("ChecksumAlgorithm").as_deref(), Some("CRC32C"));
    assert_eq!(
        (
            page.element("IsTruncated").as_deref(),
            page.element("NextPartNumberMarker").as_deref()
        ),
        (Some("true"), Some("2"))
    );
    let rest = format!("/buck/key?uploadId={id}&part-number-marker=2");
    let rest = client.send("GET", &rest, &[], b"").await.expect(200);
    assert_eq!(rest.elements("PartNumber"), ["7"]);
    assert_eq!(
        rest.element("ETag")
            .map(|tag| tag.replace("&quot;", "\""))
            .as_ref(),
        etags.last()
    );
    assert_eq!(rest.element("IsTruncated").as_deref(), Some("false"));

    client
        .send("DELETE", &format!("/buck/key?uploadId={id}"), &[], b"")
        .await
        .expect(204);
    for id in [id.as_str(), "unheard-of"] {
        let gone = client
            .send("GET", &format!("/buck/key?uploadId={id}"), &[], b"")
            .await;
        gone.expect_error(404, "NoSuchUpload");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_uploads_do_not_block_bucket_deletion_but_objects_do() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/buck"]).await;
    for number in 0..40 {
        create_upload(&client, &format!("k{number}")).await;
    }
    client.send("PUT", "/buck/kept", &[], b"x").await.expect(200);
    let rejected = client.send("DELETE", "/buck", &[], b"").await;
    rejected.expect_error(409, "BucketNotEmpty");
    let listed = client.send("GET", "/buck?uploads", &[], b"").await.expect(200);
    assert_eq!(
        listed.elements("UploadId").len(),
        40,
        "a rejected DeleteBucket must not abort any upload"
    );

    client.send("DELETE", "/buck/kept", &[], b"").await.expect(204);
    client.send("DELETE", "/buck", &[], b"").await.expect(204);
    client
        .send("GET", "/buck?uploads", &[], b"")
        .await
        .expect_error(404, "NoSuchBucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn complete_can_be_retried_only_with_the_same_parts() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/buck"]).await;
    let target = format!("/buck/key?uploadId={}", create_upload(&client, "key").await);
    let mut parts = Vec::new();
    for (number, body) in [(1, b"one"), (2, b"two")] {
        let part = client
            .send("PUT", &format!("{target}&partNumber={number}"), &[], body)
            .await;
        let etag = part.header("etag").expect("missing ETag");
        parts.push(format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        ));
    }
    let complete = async |parts: &[String]| {
        let body = format!(
            "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
            parts.concat()
        );
        let response = client.send("POST", &target, &[], body.as_bytes()).await;
        response.element("Code")
    };
    assert_eq!(complete(&parts[..1]).await, None);
    assert_eq!(complete(&parts).await.as_deref(), Some("NoSuchUpload"));
    assert_eq!(complete(&parts[1..]).await.as_deref(), Some("NoSuchUpload"));
    assert_eq!(complete(&parts[..1]).await, None);
    assert_eq!(client.send("GET", "/buck/key", &[], b"").await.text(), "one");
}
