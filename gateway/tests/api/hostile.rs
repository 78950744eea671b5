//! Tests of malformed or malicious requests, and of valid requests with awkward timing.

use super::Gateway;
use super::client::Client;
use std::time::Instant;

async fn start_with_object() -> (Gateway, Client) {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/strict", &[], b"").await.expect(200);
    client
        .send("PUT", "/strict/kept", &[], b"as it was")
        .await
        .expect(200);
    (gateway, client)
}

async fn assert_unchanged(client: &Client) {
    let list = client
        .send("GET", "/strict?list-type=2", &[], b"")
        .await
        .expect(200);
    assert_eq!(list.elements("Key"), ["kept"]);
    assert_eq!(
        client
            .send("GET", "/strict/kept", &[], b"")
            .await
            .expect(200)
            .body,
        b"as it was"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_100_continue_only_after_authentication() {
    let (_gateway, client) = start_with_object().await;
    let head = client.head("PUT", "/strict/kept", &[("expect", "100-continue")], 9);
    let mut valid = client.connect().await;
    valid.send(head.as_bytes()).await;
    valid.send(b"as it was").await;
    let response = valid.response(false).await.expect("expected a response");
    assert_eq!((response.status, response.interim), (200, 1));

    let mut forged = client.connect().await;
    forged
        .send(head.replace("PUT /strict/kept", "PUT /strict/else").as_bytes())
        .await;
    let response = forged.response(false).await.expect("expected a response");
    response.expect_error(403, "SignatureDoesNotMatch");
    assert_eq!(response.interim, 0);
    assert!(forged.is_closed().await);
    assert_unchanged(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ambiguous_request_heads_cannot_smuggle_requests() {
    let (_gateway, client) = start_with_object().await;
    let signed = client.head("PUT", "/strict/smuggled", &[], 5);
    let both = signed.replace(
        "content-length: 5",
        "content-length: 5\r\ntransfer-encoding: chunked",
    );
    let inner = "5\r\nhello\r\n0\r\n\r\nDELETE /strict/kept HTTP/1.1\r\nhost: x\r\n\r\n";
    let mut smuggler = client.connect().await;
    smuggler.send((both + inner).as_bytes()).await;
    // Transfer-Encoding takes precedence (RFC 9112, section 6.3). The bytes that follow might have been meant
    // as part of the body, so they must not be treated as a request.
    let response = smuggler.response(false).await.expect("expected a response");
    assert_eq!(response.status, 200, "{}", response.text());
    assert_eq!(
        smuggler.response(false).await.map(|next| next.status),
        None,
        "the smuggled request should get no response"
    );
    let stored = client.send("GET", "/strict/smuggled", &[], b"").await.expect(200);
    assert_eq!(stored.body, b"hello");
    client
        .send("DELETE", "/strict/smuggled", &[], b"")
        .await
        .expect(204);
    let no_host = signed.replace("host: ", "x-host: ");
    let response = client
        .raw(no_host.as_bytes(), false)
        .await
        .expect("expected a response");
    assert_eq!(response.status, 400);
    let two_hosts = signed.replace("content-length", "host: elsewhere\r\ncontent-length");
    let response = client
        .raw(two_hosts.as_bytes(), false)
        .await
        .expect("expected a response");
    response.expect_error(400, "InvalidRequest");
    let no_length = signed.replace("content-length: 5\r\n", "");
    let response = client
        .raw(no_length.as_bytes(), false)
        .await
        .expect("expected a response");
    response.expect_error(411, "MissingContentLength");
    assert_unchanged(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn body_with_wrong_digest_or_length_changes_nothing() {
    let (_gateway, client) = start_with_object().await;
    let zeros = "0".repeat(64);
    for (headers, code) in [
        (("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="), "BadDigest"),
        (("content-md5", "nonsense"), "InvalidDigest"),
        (("x-amz-checksum-crc32", "AAAAAA=="), "BadDigest"),
        (
            ("x-amz-content-sha256", zeros.as_str()),
            "XAmzContentSHA256Mismatch",
        ),
    ] {
        let response = client.send("PUT", "/strict/kept", &[headers], b"body").await;
        response.expect_error(400, code);
    }
    let mut short = client.connect().await;
    short
        .send(client.head("PUT", "/strict/kept", &[], 1000).as_bytes())
        .await;
    short.send(b"only a little").await;
    short.finish_sending().await;
    if let Some(response) = short.response(false).await {
        response.expect_error(400, "IncompleteBody");
    }
    assert_unchanged(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn body_of_rejected_request_is_drained_only_if_short() {
    let (_gateway, client) = start_with_object().await;
    let unknown_client = Client::new(client.address(), "s3", "NOBODY", "x");
    // After a short body, the connection stays open.
    let mut connection = client.connect().await;
    connection
        .send(unknown_client.head("PUT", "/strict/x", &[], 1000).as_bytes())
        .await;
    connection.send(&[0; 1000]).await;
    let response = connection.response(false).await.expect("expected a response");
    response.expect_error(403, "InvalidAccessKeyId");
    assert_eq!(response.header("connection"), None);
    connection
        .send(client.head("GET", "/strict/kept", &[], 0).as_bytes())
        .await;
    assert_eq!(
        connection
            .response(false)
            .await
            .expect("expected a response")
            .body,
        b"as it was"
    );
    // With a long body, the response arrives before any of the body has been sent, and then the connection is
    // closed.
    let mut connection = client.connect().await;
    connection
        .send(unknown_client.head("PUT", "/strict/x", &[], 1 << 30).as_bytes())
        .await;
    let response = connection.response(false).await.expect("expected a response");
    response.expect_error(403, "InvalidAccessKeyId");
    assert_eq!(response.header("connection"), Some("close"));
    connection.send(&vec![0; 1 << 20]).await;
    connection.finish_sending().await;
    assert!(connection.is_closed().await);
    assert_unchanged(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_xml_bodies_use_bounded_memory() {
    let (_gateway, client) = start_with_object().await;
    let target = format!("/strict/kept?uploadId={}", "0".repeat(32));
    // Start as many requests with a maximum-size document as fit into memory.
    let head = client.head("POST", &target, &[("expect", "100-continue")], 4 << 20);
    let mut slow = Vec::new();
    for _ in 0..16 {
        let mut connection = client.connect().await;
        connection.send(head.as_bytes()).await;
        assert!(connection.read_some().await.starts_with(b"HTTP/1.1 100"));
        slow.push(connection);
    }
    let rejected = client.send("POST", &target, &[], b"<x/>").await;
    rejected.expect_error(503, "SlowDown");
    assert_unchanged(&client).await;
    slow.pop();
    let response = client.send("POST", &target, &[], b"<x/>").await;
    response.expect_error(400, "MalformedXML");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_stop_reading_do_not_block_other_reads() {
    let (_gateway, client) = start_with_object().await;
    let body: Vec<u8> = (0..3_u32 << 20)
        .map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8)
        .collect();
    client.send("PUT", "/strict/long", &[], &body).await.expect(200);
    // More clients than would fit into memory if each kept the minimum that a read starts with.
    let mut stalled = Vec::new();
    for _ in 0..400 {
        let mut connection = client.connect_with_small_buffer().await;
        connection
            .send(client.head("GET", "/strict/long", &[], 0).as_bytes())
            .await;
        stalled.push(connection);
    }
    for _ in 0..3 {
        let response = client.send("GET", "/strict/long", &[], b"").await.expect(200);
        assert!(response.body == body);
    }
    // One of the clients was only slow, and now reads its response.
    let response = stalled[0].response(false).await.expect("expected a response");
    assert_eq!(response.status, 200);
    assert!(response.body == body);
}

#[tokio::test(flavor = "multi_thread")]
async fn delete_objects_reserves_response_memory_before_it_starts() {
    let (_gateway, client) = start_with_object().await;
    let target = "/strict?delete=";
    let headers = [
        ("expect", "100-continue"),
        ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
    ];
    let head = client.head("POST", target, &headers, 2 << 20);
    // Start as many maximum-size requests as fit into memory, including their responses.
    let mut slow = Vec::new();
    for _ in 0..7 {
        let mut connection = client.connect().await;
        connection.send(head.as_bytes()).await;
        assert!(connection.read_some().await.starts_with(b"HTTP/1.1 100"));
        slow.push(connection);
    }
    let mut rejected = client.connect().await;
    rejected.send(head.as_bytes()).await;
    let rejected = rejected.response(false).await.expect("expected a response");
    rejected.expect_error(503, "SlowDown");
    assert_eq!(rejected.interim, 0);
    assert_unchanged(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slightly_too_many_headers_return_s3_error() {
    let (_gateway, client) = start_with_object().await;
    let names: Vec<String> = (0..150).map(|number| format!("h{number}")).collect();
    let headers: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "x")).collect();
    let response = client.send("GET", "/strict/kept", &headers, b"").await;
    response.expect_error(400, "RequestHeaderSectionTooLarge");
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_operations_return_501_only_to_authenticated_callers() {
    let (_gateway, client) = start_with_object().await;
    client
        .send("GET", "/strict/kept?torrent=", &[], b"")
        .await
        .expect_error(501, "NotImplemented");
    client
        .send("PATCH", "/strict/k", &[], b"")
        .await
        .expect_error(405, "MethodNotAllowed");
    client
        .unsigned("GET", "/strict?versions=")
        .await
        .expect_error(403, "AccessDenied");
    client
        .unsigned("PATCH", "/strict/k")
        .await
        .expect_error(403, "AccessDenied");
    let body = client.send("DELETE", "/strict/kept", &[], b"unasked").await;
    body.expect_error(400, "UnexpectedContent");
    assert_unchanged(&client).await;
}

/// The source address and the use of TLS come from the connection, regardless of what the headers claim.
#[tokio::test(flavor = "multi_thread")]
async fn forwarding_headers_from_clients_are_not_trusted() {
    let (_gateway, client) = start_with_object().await;
    let allow_if = async |condition: &str| {
        let policy = format!(
            r#"{{"Statement":[{{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
                "Resource":"arn:aws:s3:::strict/*","Condition":{condition}}}]}}"#
        );
        let put = client
            .send("PUT", "/strict?policy=", &[], policy.as_bytes())
            .await;
        put.expect(204);
    };
    let send_get = async |line: &str| {
        let host = client.address();
        let head = format!("GET /strict/kept HTTP/1.1\r\nhost: {host}\r\n{line}\r\n");
        client
            .raw(head.as_bytes(), false)
            .await
            .expect("expected a response")
    };
    allow_if(r#"{"IpAddress":{"aws:SourceIp":"127.0.0.0/8"}}"#).await;
    send_get("").await.expect(200);
    send_get("x-forwarded-for: 192.0.2.7\r\n")
        .await
        .expect_error(403, "AccessDenied");
    allow_if(r#"{"IpAddress":{"aws:SourceIp":"192.0.2.7"}}"#).await;
    for line in [
        "",
        "x-forwarded-for: 192.0.2.7\r\n",
        "forwarded: for=192.0.2.7\r\n",
        "x-real-ip: 192.0.2.7\r\n",
        "true-client-ip: 192.0.2.7\r\n",
    ] {
        send_get(line).await.expect_error(403, "AccessDenied");
    }
    allow_if(r#"{"Bool":{"aws:SecureTransport":"true"}}"#).await;
    for line in [
        "x-forwarded-proto: https\r\n",
        "forwarded: proto=https\r\n",
        "x-forwarded-ssl: on\r\n",
    ] {
        send_get(line).await.expect_error(403, "AccessDenied");
    }
    // A header that a read ignores does not satisfy a policy condition for that read either.
    for (key, value) in [
        ("x-amz-acl", "public-read"),
        ("x-amz-storage-class", "STANDARD"),
        ("x-amz-server-side-encryption", "AES256"),
        ("x-amz-metadata-directive", "COPY"),
    ] {
        allow_if(&format!(r#"{{"StringEquals":{{"s3:{key}":"{value}"}}}}"#)).await;
        let (status, code) = match key {
            "x-amz-server-side-encryption" => (400, "InvalidArgument"),
            _ => (403, "AccessDenied"),
        };
        send_get(&format!("{key}: {value}\r\n"))
            .await
            .expect_error(status, code);
    }
    let own = send_get("x-ullage-release: offer\r\n").await;
    assert!((400..=501).contains(&own.status), "{}", own.text());
}

/// Creates an upload with one part. Returns its ID and the document that completes it.
async fn upload(client: &Client, target: &str, bytes: &[u8]) -> (String, String) {
    let initiated = client.send("POST", &format!("{target}?uploads="), &[], b"").await;
    let id = initiated.expect_upload_id();
    let part = format!("{target}?partNumber=1&uploadId={id}");
    let part = client.send("PUT", &part, &[], bytes).await.expect(200);
    let etag = part.header("etag").expect("missing ETag");
    let document = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>\
         </CompleteMultipartUpload>"
    );
    (id, document)
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_racing_with_complete_does_not_corrupt_object() {
    const ROUNDS: usize = 16;
    let (_gateway, client) = start_with_object().await;
    let bytes = |round: usize| vec![round as u8; 200_000];
    let (id, document) = upload(&client, "/strict/alone", &bytes(0)).await;
    let (began, upload_target) = (Instant::now(), format!("/strict/alone?uploadId={id}"));
    client
        .send("POST", &upload_target, &[], document.as_bytes())
        .await
        .expect(200);
    let race_window = began.elapsed() * 5 / 4;
    let mut completed = Vec::new();
    for round in 0..ROUNDS {
        let target = format!("/strict/raced-{round}");
        let (id, document) = upload(&client, &target, &bytes(round)).await;
        let upload_target = format!("{target}?uploadId={id}");
        let racer = |method: &'static str, document: String| {
            let (client, upload_target) = (client.clone(), upload_target.clone());
            tokio::spawn(async move {
                client
                    .send(method, &upload_target, &[], document.as_bytes())
                    .await
            })
        };
        // The abort is sent immediately in the first round, and in the last round at about the time when an
        // undisturbed complete would have finished.
        let complete = racer("POST", document);
        tokio::time::sleep(race_window * round as u32 / ROUNDS as u32).await;
        let abort = racer("DELETE", String::new());
        let (complete, abort) = (complete.await.unwrap(), abort.await.unwrap());
        if complete.status == 200 {
            abort.expect_error(404, "NoSuchUpload");
            completed.push(round);
        } else {
            complete.expect_error(404, "NoSuchUpload");
            abort.expect(204);
            let gone = client.send("GET", &target, &[], b"").await;
            gone.expect_error(404, "NoSuchKey");
        }
    }
    println!("{} of {ROUNDS} completed", completed.len());
    for round in completed {
        let got = client
            .send("GET", &format!("/strict/raced-{round}"), &[], b"")
            .await;
        assert!(got.expect(200).body == bytes(round));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_id_is_valid_only_for_its_own_key() {
    let (_gateway, client) = start_with_object().await;
    client.send("PUT", "/other", &[], b"").await.expect(200);
    let (id, document) = upload(&client, "/strict/own", b"part").await;
    let copy = [("x-amz-copy-source", "strict/kept")];
    for target in ["/strict/kept", "/other/own"] {
        let upload_target = format!("{target}?uploadId={id}");
        let part = format!("{upload_target}&partNumber=1");
        let document = document.as_bytes();
        for (method, target, headers, body) in [
            ("PUT", &part, &[][..], &b"other"[..]),
            ("PUT", &part, &copy, b""),
            ("GET", &upload_target, &[], b""),
            ("POST", &upload_target, &[], document),
            ("DELETE", &upload_target, &[], b""),
        ] {
            let rejected = client.send(method, target, headers, body).await;
            rejected.expect_error(404, "NoSuchUpload");
        }
    }
    let upload_target = format!("/strict/own?uploadId={id}");
    for (number, status, code) in [
        ("0", 400, "InvalidArgument"),
        ("10001", 400, "InvalidArgument"),
        ("4294967297", 400, "InvalidArgument"),
        ("+1", 400, "InvalidArgument"),
    ] {
        let part = format!("{upload_target}&partNumber={number}");
        let rejected = client.send("PUT", &part, &[], b"other").await;
        rejected.expect_error(status, code);
    }
    let part = |number: u32| format!("<Part><PartNumber>{number}</PartNumber><ETag>e</ETag></Part>");
    for (parts, code) in [
        (String::new(), "MalformedXML"),
        ((1..=10_001).map(part).collect(), "MalformedXML"),
        (part(1).repeat(10_001), "InvalidPartOrder"),
        (part(1), "InvalidPart"),
    ] {
        let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let rejected = client
            .send("POST", &upload_target, &[], document.as_bytes())
            .await;
        rejected.expect_error(400, code);
    }
    client
        .send("POST", &upload_target, &[], document.as_bytes())
        .await
        .expect(200);
    let got = client.send("GET", "/strict/own", &[], b"").await.expect(200);
    assert_eq!(got.body, b"part");
}
