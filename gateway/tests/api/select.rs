//! End-to-end tests for SelectObjectContent: the request document, the event stream, authorization and
//! termination.

use super::Gateway;
use super::access::{root, send_as, user};
use super::client::{Connection, TestResponse};
use bytes::Buf as _;
use crc_fast::CrcAlgorithm;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;
use ullage_gateway::api::limits::SELECT_SLOTS;

const TARGET: &str = "/data/table?select&select-type=2";
const ALL: &str = "SELECT * FROM S3Object";
const PROGRESS: &str = "<RequestProgress><Enabled>TRUE</Enabled></RequestProgress>";
/// Long enough that no keep-alive message appears between the messages that a test expects.
const LONG_KEEP_ALIVE: Duration = Duration::from_secs(600);

async fn gateway_with(object: &[u8], keep_alive: Duration) -> Gateway {
    let gateway = Gateway::start_with_keep_alive(keep_alive).await;
    root(&gateway, "PUT", "/data", &[], "").await.expect(200);
    gateway
        .client()
        .send("PUT", "/data/table", &[], object)
        .await
        .expect(200);
    gateway
}

fn document(sql: &str, input: &str, more: &str) -> String {
    format!(
        "<SelectRequest><Expression>{sql}</Expression><ExpressionType>SQL</ExpressionType>\
         <InputSerialization>{input}</InputSerialization><OutputSerialization><CSV/></OutputSerialization>{more}</SelectRequest>"
    )
}

async fn select(gateway: &Gateway, document: &str) -> TestResponse {
    root(gateway, "POST", TARGET, &[], document).await
}

/// Decodes an event stream into the type and payload of each event, or the code and message of an error.
fn messages(response: TestResponse) -> Vec<(String, String)> {
    let body = response.expect(200).body;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let (mut rest, mut all) = (&body[..], Vec::new());
    while !rest.is_empty() {
        let length = (&rest[..4]).get_u32() as usize;
        let message = rest.split_off(..length).unwrap();
        for end in [8, length - 4] {
            assert_eq!(
                crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, &message[..end]),
                (&message[end..]).get_uint(4)
            );
        }
        let (mut head, payload) = message[12..length - 4].split_at((&message[4..]).get_u32() as usize);
        let mut headers = BTreeMap::new();
        while !head.is_empty() {
            let length = head.get_u8().into();
            let name = text(&head.copy_to_bytes(length));
            assert_eq!(head.get_u8(), 7);
            let length = head.get_u16().into();
            headers.insert(name, text(&head.copy_to_bytes(length)));
        }
        all.push(match headers[":message-type"].as_str() {
            "event" => (headers[":event-type"].clone(), text(payload)),
            _ => (headers[":error-code"].clone(), headers[":error-message"].clone()),
        });
    }
    all
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_contains_records_optional_progress_stats_and_end() {
    let packed = gzip(b"a\tb\r\n1\t2\r\n");
    let gateway = gateway_with(&packed, LONG_KEEP_ALIVE).await;
    let input = "<CompressionType>gzip</CompressionType><CSV><FileHeaderInfo>Use</FileHeaderInfo>\
                 <FieldDelimiter>\\t</FieldDelimiter><RecordDelimiter/><Comments/></CSV>";
    for (more, expected) in [
        ("", "Records Stats End"),
        (PROGRESS, "Records Progress Stats End"),
    ] {
        let response = select(&gateway, &document("SELECT b, a FROM S3Object", input, more)).await;
        let (types, payloads): (Vec<_>, Vec<_>) = messages(response).into_iter().unzip();
        assert_eq!(
            (types.join(" ").as_str(), payloads[0].as_str()),
            (expected, "2,1\n")
        );
        let numbers = format!(
            "<BytesScanned>{}</BytesScanned><BytesProcessed>10</BytesProcessed><BytesReturned>4</BytesReturned>",
            packed.len()
        );
        assert!(payloads[1].contains(&numbers), "{payloads:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_return_amazon_error_codes() {
    let gateway = gateway_with(b"1\n", LONG_KEEP_ALIVE).await;
    let range = "<ScanRange><Start>0</Start></ScanRange>";
    for (input, more, code) in [
        ("", "", "MissingRequiredParameter"),
        ("<CSV>", "", "MalformedXML"),
        ("<CSV/><JSON/>", "", "ObjectSerializationConflict"),
        (
            "<CSV/><CompressionType>ZIP</CompressionType>",
            "",
            "InvalidCompressionFormat",
        ),
        (
            "<CSV><FileHeaderInfo>YES</FileHeaderInfo></CSV>",
            "",
            "InvalidFileHeaderInfo",
        ),
        (
            "<CSV><QuoteCharacter>''</QuoteCharacter></CSV>",
            "",
            "InvalidRequestParameter",
        ),
        ("<JSON><Type>LINE</Type></JSON>", "", "InvalidJsonType"),
        ("<Parquet/>", "", "ParquetParsingError"),
        ("<CSV/>", "<ScanRange/>", "InvalidRequestParameter"),
        (
            "<CSV/>",
            "<ScanRange><Start>2</Start><End>1</End></ScanRange>",
            "InvalidRequestParameter",
        ),
        ("<JSON/>", range, "UnsupportedScanRangeInput"),
        (
            "<CSV/><CompressionType>GZIP</CompressionType>",
            range,
            "UnsupportedScanRangeInput",
        ),
    ] {
        select(&gateway, &document(ALL, input, more))
            .await
            .expect_error(400, code);
    }
    let good = document(ALL, "<CSV/>", "");
    select(&gateway, &good.replace(">SQL<", ">XPath<"))
        .await
        .expect_error(400, "InvalidExpressionType");
    root(&gateway, "POST", "/data/none?select&select-type=2", &[], &good)
        .await
        .expect_error(404, "NoSuchKey");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_select_sends_no_end_event() {
    let line = format!("1,{}\n", "x".repeat(1000));
    let gateway = gateway_with((line.repeat(3000) + "one,x\n").as_bytes(), LONG_KEEP_ALIVE).await;
    let request = document("SELECT CAST(_1 AS INT), _2 FROM S3Object", "<CSV/>", "");
    let all = messages(select(&gateway, &request).await);
    let ((code, message), before) = all.split_last().unwrap();
    assert!(
        before.len() > 1
            && before
                .iter()
                .all(|(name, records)| name == "Records" && records.ends_with(&line))
    );
    assert_eq!(
        (&**code, &**message),
        ("CastFailed", "Record 3001: Cannot cast the text 'one' to INT.")
    );

    for vendor in gateway.agents.vendors() {
        gateway.agents.damage_all(vendor);
    }
    let count = document("SELECT COUNT(*) FROM S3Object", "<CSV/>", "");
    select(&gateway, &count).await.expect_error(500, "InternalError");
}

#[tokio::test(flavor = "multi_thread")]
async fn select_requires_get_object_permission() {
    let gateway = gateway_with(b"1\n", LONG_KEEP_ALIVE).await;
    let request = document(ALL, "<CSV/>", "");
    for (name, action, status) in [("reader", "s3:GetObject", 200), ("writer", "s3:PutObject", 403)] {
        let statement = json!({"Effect": "Allow", "Action": action, "Resource": "arn:aws:s3:::data/*"});
        user(
            &gateway,
            name,
            json!({"Version": "2012-10-17", "Statement": [statement]}),
        )
        .await;
        send_as(&gateway, name, "POST", TARGET, &[], &request)
            .await
            .expect(status);
    }
    for (caller, target) in [
        ("anonymous", TARGET),
        ("reader", "/data/table?select&select-type=2&versionId=null"),
    ] {
        send_as(&gateway, caller, "POST", target, &[], &request)
            .await
            .expect_error(403, "AccessDenied");
    }
}

/// Starts a select that matches no records, and waits for its keep-alive and progress messages. Returns
/// `None` on `SlowDown`.
async fn start_select(gateway: &Gateway) -> Option<Connection> {
    let body = document(ALL, "<CSV/><CompressionType>BZIP2</CompressionType>", PROGRESS);
    let mut connection = gateway.client().connect().await;
    connection
        .send((gateway.client().head("POST", TARGET, &[], body.len()) + &body).as_bytes())
        .await;
    let mut received = String::new();
    while !(received.contains("\u{4}Cont") && received.contains("</Progress>")) {
        received += &String::from_utf8_lossy(&connection.read_some().await);
        if received.contains("SlowDown") {
            return None;
        }
    }
    Some(connection)
}

#[tokio::test(flavor = "multi_thread")]
async fn selects_send_keep_alives_and_free_their_slot_on_disconnect() {
    // 100 GB of empty lines, so that no select can finish while this test runs.
    let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::best());
    encoder.write_all(&vec![b'\n'; 10_000_000]).unwrap();
    let endless = encoder.finish().unwrap().repeat(10_000);
    let gateway = gateway_with(&endless, Duration::from_millis(20)).await;
    let exceed_slot_count = async {
        for _ in 0..=SELECT_SLOTS {
            while start_select(&gateway).await.is_none() {}
        }
    };
    tokio::time::timeout(Duration::from_secs(120), exceed_slot_count)
        .await
        .expect("timed out waiting for a free select slot");
}

#[tokio::test(flavor = "multi_thread")]
async fn account_holding_every_slot_does_not_block_other_accounts() {
    // The clients read nothing, so these selects block on their output and use no CPU.
    let lines = gzip(format!("{}\n", "x".repeat(9999)).repeat(100).as_bytes());
    let gateway = gateway_with(&lines.repeat(1000), LONG_KEEP_ALIVE).await;
    let account = json!({"name": "shop", "access_key": "shop", "secret_key": "long enough"}).to_string();
    gateway
        .admin_client()
        .send("POST", "/v1/accounts", &[], account.as_bytes())
        .await
        .expect(200);
    for (target, body) in [("/shop", ""), ("/shop/table", "1,2\n")] {
        send_as(&gateway, "shop", "PUT", target, &[], body)
            .await
            .expect(200);
    }
    let endless = document(ALL, "<CSV/><CompressionType>GZIP</CompressionType>", "");
    let mut connections = Vec::new();
    for _ in 0..SELECT_SLOTS {
        let mut connection = gateway.client().connect_with_small_buffer().await;
        connection
            .send((gateway.client().head("POST", TARGET, &[], endless.len()) + &endless).as_bytes())
            .await;
        assert!(connection.read_some().await.starts_with(b"HTTP/1.1 200"));
        connections.push(connection);
    }
    let small = document(ALL, "<CSV/>", "");
    let other = send_as(
        &gateway,
        "shop",
        "POST",
        "/shop/table?select&select-type=2",
        &[],
        &small,
    )
    .await;
    assert_eq!(messages(other)[0].1, "1,2\n");
    select(&gateway, &small).await.expect_error(503, "SlowDown");
}
