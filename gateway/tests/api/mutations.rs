//! Mutation fuzzing: sends valid requests with bytes changed, lines duplicated and headers inserted. No
//! request may make the gateway panic or return 500, and a rejected request must change nothing.

use super::client::Client;
use super::forms::{self, FOREVER, Form};
use super::{Gateway, REGION, SECRET_KEY};
use crate::support::random::Random;
use aws_sigv4::sign::v4::{calculate_signature, generate_signing_key};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

/// The number of mutated requests to send. About one in five is still valid.
const TRIES: usize = 250;
/// How long the gateway may take to respond and close the connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a response to an incomplete request before closing the connection.
const INCOMPLETE_REQUEST_TIMEOUT: Duration = Duration::from_millis(200);
/// The path and contents of the existing object.
const EXISTING_OBJECT: (&str, &[u8]) = ("/mutations/kept", b"as it was");
/// The number of panics in the gateway's own code in this process.
static PANICS: AtomicUsize = AtomicUsize::new(0);

/// The request number of a PUT with signed chunks.
const SIGNED_CHUNKS: u64 = 10;
/// The request number of a form upload.
const FORM: u64 = 11;
/// Requests with this number or higher have a document as their body.
const WITH_DOCUMENT: u64 = 12;
/// The method, target and body of the requests that carry an S3 document.
const DOCUMENTS: [(&str, &str, &str); 5] = [
    (
        "POST",
        "/mutations?delete=",
        "<Delete><Object><Key>kept</Key></Object></Delete>",
    ),
    (
        "PUT",
        "/mutations/kept?tagging=",
        "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
    ),
    (
        "PUT",
        "/mutations?cors=",
        "<CORSConfiguration><CORSRule><AllowedOrigin>http://*.x</AllowedOrigin><AllowedMethod>GET</AllowedMethod>\
          </CORSRule></CORSConfiguration>",
    ),
    (
        "POST",
        "/mutations/new?uploadId=UPLOAD",
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>ETAG</ETag></Part>\
          </CompleteMultipartUpload>",
    ),
    (
        "PUT",
        "/mutations?policy=",
        r#"{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:Get*","Resource":"arn:aws:s3:::mutations/x*",
          "Condition":{"StringLike":{"aws:username":["a*","${aws:username}"]}}}]}"#,
    ),
];

/// The fragments that a mutation inserts: header lines, and bytes that are likely to break parsers.
const TOKENS: [&[u8]; 24] = [
    b"transfer-encoding: chunked\r\n",
    b"transfer-encoding: identity, chunked\r\n",
    b"content-length: 0\r\n",
    b"content-length: 18446744073709551616\r\n",
    b"content-length: -1\r\n",
    b"content-encoding: aws-chunked\r\n",
    b"expect: 100-continue\r\n",
    b"host: elsewhere\r\n",
    b"connection: upgrade\r\nupgrade: h2c\r\n",
    b"range: bytes=18446744073709551615-\r\n",
    b"x-amz-content-sha256: STREAMING-AWS4-HMAC-SHA256-PAYLOAD\r\n",
    b"x-amz-copy-source: /mutations/kept\r\n",
    b"x-amz-decoded-content-length: 99999999999\r\n",
    b"x-amz-date: 20260101T000000Z\r\n",
    b"\r\n\r\n",
    b"\n",
    b"\r",
    b"\0",
    b"%00",
    b"%",
    b"ffffffffffffffff;chunk-signature=0\r\n",
    b"<!DOCTYPE x [<!ENTITY a \"aaaa\"><!ENTITY b \"&a;&a;\">]>",
    b"&#x10ffff;&#0;",
    b"\xff\xfe",
];

/// The client that sends the requests, and an open multipart upload: its ID and the ETag of its only part.
struct MutationFixture {
    client: Client,
    upload: String,
    etag: String,
}

impl MutationFixture {
    async fn new(client: Client) -> Self {
        client.send("PUT", "/mutations", &[], b"").await.expect(200);
        let mut store = Self {
            client,
            upload: String::new(),
            etag: String::new(),
        };
        store.restore().await;
        store
    }

    /// Restores the state that a successful request may have changed.
    async fn restore(&mut self) {
        let client = &self.client;
        client
            .send("PUT", EXISTING_OBJECT.0, &[], EXISTING_OBJECT.1)
            .await
            .expect(200);
        let (open, _) = self.target("/mutations/new?uploadId=UPLOAD", "");
        if self.upload.is_empty() || client.send("GET", &open, &[], b"").await.status != 200 {
            let initiated = client.send("POST", "/mutations/new?uploads=", &[], b"").await;
            self.upload = initiated.expect_upload_id();
        }
        let (part, _) = self.target("/mutations/new?partNumber=1&uploadId=UPLOAD", "");
        let part = self.client.send("PUT", &part, &[], b"part").await.expect(200);
        part.header("etag")
            .expect("missing ETag")
            .clone_into(&mut self.etag);
    }

    /// Substitutes the upload's ID and the part's ETag into a target and a document.
    fn target(&self, target: &str, document: &str) -> (String, String) {
        let substitute = |text: &str| text.replace("UPLOAD", &self.upload).replace("ETAG", &self.etag);
        (substitute(target), substitute(document))
    }

    /// Returns a valid, freshly signed request. With `random`, the body is mutated before its digest is
    /// computed, so that the request reaches the code that parses the body.
    fn request(&self, which: u64, random: Option<&Random>) -> Vec<u8> {
        match which {
            SIGNED_CHUNKS => signed_chunks(&self.client, random),
            FORM => {
                let conditions =
                    r#"{"bucket": "mutations"}, ["starts-with", "$key", "ne"], {"acl": "private"}"#;
                let form = Form::signed(SECRET_KEY, FOREVER, conditions);
                let mut body = form.with("key", "new").with("acl", "private").body();
                if let Some(random) = random {
                    mutate(random, &mut body);
                }
                forms::request(&self.client, "/mutations", &[], &body)
            }
            _ => self.signed(which, random),
        }
    }

    fn signed(&self, which: u64, random: Option<&Random>) -> Vec<u8> {
        let sha256 = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
        let chunked = "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n";
        let streaming = [
            ("content-encoding", "aws-chunked"),
            ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
            ("x-amz-decoded-content-length", "5"),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ];
        let copy = [("x-amz-copy-source", "/mutations/kept")];
        let part = "/mutations/new?partNumber=2&uploadId=UPLOAD";
        let (method, target, headers, body): (_, _, &[(&str, &str)], &str) = match which {
            0 => ("PUT", "/mutations/new", &[], "hello"),
            1 => (
                "PUT",
                EXISTING_OBJECT.0,
                &[("x-amz-content-sha256", sha256)],
                "hello",
            ),
            2 | 3 => ("PUT", EXISTING_OBJECT.0, &streaming, chunked),
            4 => ("PUT", "/mutations/copy", &copy, ""),
            5 => ("DELETE", EXISTING_OBJECT.0, &[], ""),
            6 => ("POST", "/mutations/new?uploads=", &[], ""),
            7 => (
                "GET",
                "/mutations?list-type=2&prefix=k",
                &[("range", "bytes=0-3")],
                "",
            ),
            8 => ("PUT", part, &copy, ""),
            9 => ("PUT", part, &[], "hello"),
            document => {
                let (method, target, body) = DOCUMENTS[(document % DOCUMENTS.len() as u64) as usize];
                (method, target, &[], body)
            }
        };
        let (target, body) = self.target(target, body);
        let mut body = body.into_bytes();
        if let Some(random) = random.filter(|_| !body.is_empty()) {
            mutate(random, &mut body);
        }
        let crc32 = Checksum::of(ChecksumAlgorithm::Crc32, &body).to_base64();
        let mut headers = headers.to_vec();
        // For CompleteMultipartUpload, the checksum header applies to the object and not to the body.
        if which >= WITH_DOCUMENT && !target.contains("uploadId") {
            headers.push(("x-amz-checksum-crc32", &crc32));
        }
        let mut bytes = self
            .client
            .head(method, &target, &headers, body.len())
            .into_bytes();
        bytes.extend_from_slice(&body);
        bytes
    }
}

/// Returns a PUT with signed chunks. With `random`, the framed body is mutated after it has been signed.
fn signed_chunks(client: &Client, random: Option<&Random>) -> Vec<u8> {
    let streaming = [
        ("content-encoding", "aws-chunked"),
        ("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"),
        ("x-amz-decoded-content-length", "5"),
    ];
    let head = client.head("PUT", EXISTING_OBJECT.0, &streaming, 0);
    let after = |mark: &str| head.split_once(mark).map_or("", |(_, rest)| rest);
    let date = after("x-amz-date: ")
        .get(..16)
        .expect("missing x-amz-date")
        .to_owned();
    let mut previous = after("Signature=")
        .get(..64)
        .expect("missing signature")
        .to_owned();
    let key = generate_signing_key(SECRET_KEY, SystemTime::now(), REGION, "s3");
    let sha256 = |bytes: &[u8]| {
        let digest = Checksum::of(ChecksumAlgorithm::Sha256, bytes);
        let digits = digest.bytes().iter().map(|byte| format!("{byte:02x}"));
        digits.collect::<String>()
    };
    let mut body = Vec::new();
    for chunk in [&b"hello"[..], b""] {
        let text = format!(
            "AWS4-HMAC-SHA256-PAYLOAD\n{date}\n{}/{REGION}/s3/aws4_request\n{previous}\n{}\n{}",
            &date[..8],
            sha256(b""),
            sha256(chunk)
        );
        previous = calculate_signature(&key, text.as_bytes());
        body.extend_from_slice(format!("{:x};chunk-signature={previous}\r\n", chunk.len()).as_bytes());
        body.extend_from_slice(chunk);
        body.extend_from_slice(b"\r\n");
    }
    if let Some(random) = random {
        mutate(random, &mut body);
    }
    let head = head.replace("content-length: 0", &format!("content-length: {}", body.len()));
    [head.as_bytes(), &body].concat()
}

/// Applies one random mutation.
fn mutate(random: &Random, bytes: &mut Vec<u8>) {
    let at = |length: usize| random.below(length as u64) as usize;
    let position = at(bytes.len());
    match random.below(8) {
        0 => bytes[position] ^= 1 << random.below(8),
        1 => bytes[position] = random.below(256) as u8,
        2 => {
            let end = bytes.len().min(position + 1 + at(12));
            bytes.drain(position..end);
        }
        3 => bytes.truncate(position),
        4 => {
            let again = bytes[position..bytes.len().min(position + 1 + at(200))].to_vec();
            let to = at(bytes.len());
            bytes.splice(to..to, again);
        }
        5 => {
            let token = TOKENS[at(TOKENS.len())];
            bytes.splice(position..position, token.iter().copied());
        }
        _ => {
            // Insert at the start of a line, where a header would be.
            let ends = bytes.windows(2).enumerate().filter(|(_, pair)| *pair == b"\r\n");
            let ends: Vec<usize> = ends.map(|(end, _)| end + 2).collect();
            let line = ends.get(at(ends.len())).copied().unwrap_or(position);
            let token = TOKENS[at(TOKENS.len())];
            bytes.splice(line..line, token.iter().copied());
        }
    }
    if bytes.is_empty() {
        bytes.push(b'\n');
    }
}

/// Returns whether the head is complete and the body that it announces is present. The gateway may execute
/// such a request, so closing its connection early could leave a change without a response.
fn is_complete(bytes: &[u8]) -> bool {
    let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") else {
        return false;
    };
    let head = String::from_utf8_lossy(&bytes[..end]).to_lowercase();
    let body = &bytes[end + 4..];
    if head.contains("\ntransfer-encoding:") {
        return body.ends_with(b"\r\n\r\n");
    }
    let mut lengths = head
        .lines()
        .filter_map(|line| line.strip_prefix("content-length:")?.trim().parse::<usize>().ok());
    lengths.all(|length| length <= body.len())
}

/// Sends `bytes` and returns the statuses of all responses.
async fn statuses(client: &Client, bytes: &[u8]) -> Vec<u16> {
    let mut connection = client.connect().await;
    connection.send(bytes).await;
    // A client that closes the connection immediately gets no response. But if the gateway is waiting for
    // more bytes, it does not respond until the connection is closed.
    let timeout = if is_complete(bytes) {
        RESPONSE_TIMEOUT
    } else {
        INCOMPLETE_REQUEST_TIMEOUT
    };
    let first = tokio::time::timeout(timeout, connection.read());
    let mut responses = first.await.unwrap_or_default();
    connection.finish_sending().await;
    let rest = tokio::time::timeout(RESPONSE_TIMEOUT, connection.read_to_end());
    responses.extend(
        rest.await
            .expect("the gateway should respond and close the connection"),
    );
    let text = String::from_utf8_lossy(&responses);
    let heads = text.split("HTTP/1.1 ").skip(1);
    let found = heads.filter_map(|head| head.get(..3)?.parse().ok());
    found.filter(|status| *status >= 200).collect()
}

/// Everything that the requests could have changed.
#[derive(Debug, PartialEq, Eq)]
struct State {
    keys: Vec<String>,
    object: Vec<u8>,
    uploads: Vec<String>,
    parts: Vec<String>,
    tags: Vec<String>,
    rules: Vec<String>,
    policy: String,
}

async fn state(store: &MutationFixture) -> State {
    let get = async |target: &str| store.client.send("GET", target, &[], b"").await;
    let (parts, _) = store.target("/mutations/new?uploadId=UPLOAD", "");
    let (keys, object, uploads, parts, tags, rules, policy) = tokio::join!(
        get("/mutations?list-type=2"),
        get(EXISTING_OBJECT.0),
        get("/mutations?uploads="),
        get(&parts),
        get("/mutations/kept?tagging="),
        get("/mutations?cors="),
        get("/mutations?policy="),
    );
    State {
        keys: keys.expect(200).elements("Key"),
        object: object.body,
        uploads: uploads.expect(200).elements("UploadId"),
        parts: parts.elements("ETag"),
        tags: tags.elements("Value"),
        rules: rules.elements("AllowedOrigin"),
        policy: if policy.status == 200 {
            policy.text()
        } else {
            String::new()
        },
    }
}

fn count_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        let own = |file: &str| file.contains("src/") && !file.contains("tests/");
        if info.location().is_some_and(|location| own(location.file())) {
            PANICS.fetch_add(1, Ordering::SeqCst);
        }
        before(info);
    }));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_mutated_requests_change_nothing() {
    let time_seed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let given = std::env::var("ULLAGE_TEST_SEED").ok();
    let seed = given.and_then(|seed| seed.parse().ok()).unwrap_or(time_seed);
    println!("ULLAGE_TEST_SEED={seed}");
    count_panics();
    let random = Random::new(seed);
    let gateway = Gateway::start().await;
    let mut store = MutationFixture::new(gateway.client()).await;
    for good in 0..WITH_DOCUMENT + DOCUMENTS.len() as u64 {
        let response = store.client.raw(&store.request(good, None), false).await;
        let response = response.expect("expected a response");
        assert!(
            response.status < 300,
            "unmodified request {good} should succeed: {}",
            response.text()
        );
        store.restore().await;
    }
    let mut before = state(&store).await;
    let (mut rejected, mut succeeded) = (0, 0);
    for _ in 0..TRIES {
        let mutate_before_signing = random.percent(50);
        let which = random.below(WITH_DOCUMENT + 2 * DOCUMENTS.len() as u64);
        let mut bytes = store.request(which, mutate_before_signing.then_some(&random));
        for _ in 0..if mutate_before_signing {
            0
        } else {
            1 + random.below(3)
        } {
            mutate(&random, &mut bytes);
        }
        let statuses = statuses(&store.client, &bytes).await;
        let sent = || format!("statuses {statuses:?} for request {}", bytes.escape_ascii());
        assert!(!statuses.contains(&500), "{}", sent());
        assert_eq!(
            PANICS.load(Ordering::SeqCst),
            0,
            "the gateway panicked: {}",
            sent()
        );
        let after = state(&store).await;
        if statuses.iter().any(|status| *status < 300) {
            // The mutation did not affect the request, so it was executed as signed.
            succeeded += 1;
            store.restore().await;
            before = state(&store).await;
        } else {
            rejected += 1;
            assert_eq!(after, before, "{}", sent());
        }
    }
    println!("{rejected} rejected, {succeeded} succeeded");
    assert!(
        rejected > 20 && succeeded > 0,
        "{rejected} rejected, {succeeded} succeeded"
    );
}
