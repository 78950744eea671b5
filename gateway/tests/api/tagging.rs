//! Tests for setting and reading object tags.

use super::Gateway;
use super::client::{Client, TestResponse};

const TAGGING: &str = "/first/key?tagging=";

fn document(tags: &[(&str, &str)]) -> String {
    let tag = |(key, value): &(&str, &str)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
    let tags: String = tags.iter().map(tag).collect();
    format!("<Tagging xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><TagSet>{tags}</TagSet></Tagging>")
}

async fn put(client: &Client, tags: &[(&str, &str)]) -> TestResponse {
    client.send("PUT", TAGGING, &[], document(tags).as_bytes()).await
}

async fn check(client: &Client, key: &str, expected: &[(&str, &str)]) {
    let response = client
        .send("GET", &format!("/first/{key}?tagging="), &[], b"")
        .await;
    let response = response.expect(200);
    let keys = response.elements("Key");
    let values = response.elements("Value");
    let got: Vec<(&str, &str)> = keys
        .iter()
        .zip(&values)
        .map(|(key, value)| (key.as_str(), value.as_str()))
        .collect();
    assert_eq!(got, expected);
    let count = (!expected.is_empty()).then(|| expected.len().to_string());
    for method in ["GET", "HEAD"] {
        let read = client
            .send(method, &format!("/first/{key}"), &[], b"")
            .await
            .expect(200);
        assert_eq!(
            read.header("x-amz-tagging-count"),
            count.as_deref(),
            "{method} {key}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_are_set_on_put_and_can_be_replaced_and_deleted() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let tagged = [("x-amz-tagging", "colour=dark%20red&empty=")];
    client
        .send("PUT", "/first/key", &tagged, b"hello")
        .await
        .expect(200);
    check(&client, "key", &[("colour", "dark red"), ("empty", "")]).await;

    let before = client.send("HEAD", "/first/key", &[], b"").await.expect(200);
    let replaced = put(&client, &[("cask", "12")]).await.expect(200);
    assert!(replaced.body.is_empty());
    check(&client, "key", &[("cask", "12")]).await;
    let after = client.send("HEAD", "/first/key", &[], b"").await.expect(200);
    for same in ["last-modified", "etag", "content-length"] {
        assert_eq!(after.header(same), before.header(same), "{same}");
    }

    client.send("DELETE", TAGGING, &[], b"").await.expect(204);
    check(&client, "key", &[]).await;
    // Overwriting the object without tags removes the old tags.
    put(&client, &[("cask", "12")]).await.expect(200);
    client.send("PUT", "/first/key", &[], b"hello").await.expect(200);
    check(&client, "key", &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_and_multipart_uploads_get_the_requested_tags() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let tagged = [("x-amz-tagging", "a=1"), ("x-amz-meta-m", "n")];
    client
        .send("PUT", "/first/key", &tagged, b"hello")
        .await
        .expect(200);
    let source = ("x-amz-copy-source", "first/key");
    let replace = ("x-amz-tagging-directive", "REPLACE");
    let tags = ("x-amz-tagging", "b=2");
    let class = ("x-amz-storage-class", "SINGLE");
    for (headers, expected) in [
        (vec![source], [("a", "1")].as_slice()),
        (vec![source, ("x-amz-tagging-directive", "COPY")], &[("a", "1")]),
        (
            vec![source, ("x-amz-metadata-directive", "REPLACE")],
            &[("a", "1")],
        ),
        (vec![source, replace, tags], &[("b", "2")]),
        (vec![source, replace], &[]),
        (vec![source, replace, tags, class], &[("b", "2")]),
        (vec![source, class], &[("a", "1")]),
    ] {
        client.send("PUT", "/first/copy", &headers, b"").await.expect(200);
        check(&client, "copy", expected).await;
    }
    let unknown = [source, ("x-amz-tagging-directive", "MERGE")];
    let rejected = client.send("PUT", "/first/copy", &unknown, b"").await;
    rejected.expect_error(400, "InvalidArgument");

    let created = client
        .send("POST", "/first/parts?uploads=", &[tags], b"")
        .await
        .expect(200);
    let upload = created.element("UploadId").unwrap();
    let target = format!("/first/parts?partNumber=1&uploadId={upload}");
    let part = client.send("PUT", &target, &[], b"bytes").await.expect(200);
    let complete = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.header("etag").unwrap()
    );
    let target = format!("/first/parts?uploadId={upload}");
    client
        .send("POST", &target, &[], complete.as_bytes())
        .await
        .expect(200);
    check(&client, "parts", &[("b", "2")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_tags_are_rejected_and_change_nothing() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    client.send("PUT", "/first/key", &[], b"hello").await.expect(200);
    put(&client, &[("kept", "1")]).await.expect(200);
    let names: Vec<String> = (0..11).map(|number| format!("k{number}")).collect();
    let eleven: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "v")).collect();
    put(&client, &eleven).await.expect_error(400, "BadRequest");
    put(&client, &[("a", "1"), ("a", "2")])
        .await
        .expect_error(400, "InvalidTag");
    put(&client, &[("a#", "1")]).await.expect_error(400, "InvalidTag");
    put(&client, &[("aws:a", "1")])
        .await
        .expect_error(400, "InvalidTag");
    put(&client, &[(&"k".repeat(129), "1")])
        .await
        .expect_error(400, "InvalidTag");
    put(&client, &[("k", &"v".repeat(257))])
        .await
        .expect_error(400, "InvalidTag");
    let malformed = client.send("PUT", TAGGING, &[], b"<Tagging/>").await;
    malformed.expect_error(400, "MalformedXML");
    let empty = client.send("PUT", TAGGING, &[], b"").await;
    empty.expect_error(400, "MalformedXML");
    let wrong = [("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
    let other = document(&[("other", "1")]);
    let damaged = client.send("PUT", TAGGING, &wrong, other.as_bytes()).await;
    damaged.expect_error(400, "BadDigest");
    let wrong = [("x-amz-checksum-crc32", "AAAAAA==")];
    let damaged = client.send("PUT", TAGGING, &wrong, other.as_bytes()).await;
    damaged.expect_error(400, "BadDigest");
    let twice = [("x-amz-tagging", "a=1&a=2")];
    let rejected = client.send("PUT", "/first/key", &twice, b"new").await;
    rejected.expect_error(400, "InvalidArgument");
    check(&client, "key", &[("kept", "1")]).await;

    for method in ["GET", "PUT", "DELETE"] {
        let body = if method == "PUT" { other.as_bytes() } else { b"" };
        let missing = client.send(method, "/first/none?tagging=", &[], body).await;
        missing.expect_error(404, "NoSuchKey");
        let missing = client.send(method, "/nowhere/none?tagging=", &[], body).await;
        missing.expect_error(404, "NoSuchBucket");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_control_changes_individual_bucket_tags() {
    let gateway = Gateway::start().await;
    let client = gateway.client_with_buckets(&["/first"]).await;
    let control = async |method: &str, rest: &str, body: &str| {
        let target = format!("/v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{rest}");
        client
            .send(
                method,
                &target,
                &[("x-amz-account-id", "000000000000")],
                body.as_bytes(),
            )
            .await
    };
    let tag = async |tags: &[(&str, &str)]| {
        let body = document(tags)
            .replace("Tagging", "TagResourceRequest")
            .replace("TagSet", "Tags");
        control("POST", "first", &body).await
    };
    assert!(
        control("GET", "first", "")
            .await
            .expect(200)
            .elements("Key")
            .is_empty()
    );
    let (one, other) = tokio::join!(tag(&[("a", "1"), ("b", "2")]), tag(&[("c", "3"), ("d", "4")]));
    assert_eq!((one.status, other.status), (204, 204));
    tag(&[("a", "new")]).await.expect(204);
    control("DELETE", "first?tagKeys=b&tagKeys=d", "")
        .await
        .expect(204);
    let keys: Vec<String> = (0..49).map(|number| number.to_string()).collect();
    let one_too_many: Vec<_> = keys.iter().map(|key| (key.as_str(), "")).collect();
    tag(&one_too_many).await.expect_error(400, "BadRequest");
    for response in [
        control("GET", "first", "").await,
        client.send("GET", "/first?tagging=", &[], b"").await,
    ] {
        assert_eq!(response.elements("Key"), ["c", "a"]);
        assert_eq!(response.elements("Value"), ["3", "new"]);
    }
    control("GET", "first/key", "")
        .await
        .expect_error(400, "InvalidArgument");
    let absent = control("GET", "absent", "").await.expect(404);
    assert!(
        absent
            .text()
            .contains("<ErrorResponse><Error><Code>NoSuchBucket<")
    );
}
