//! Tests of access logs: who may have them written to which bucket, and what their records contain.

use super::access::{root, send_as, user};
use super::client::TestResponse;
use super::{Gateway, website};
use crate::support::metad::MetadFaults;
use serde_json::json;
use std::time::{Duration, Instant};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const SERVICE: &str = "logging.s3.amazonaws.com";
pub(super) const TO_TARGET: &str = "<TargetBucket>target</TargetBucket><TargetPrefix>out/</TargetPrefix>";

/// Creates the buckets `source` and `target`, and a user `owner` who has full access to `source` and can
/// write to `target/mine/`.
pub(super) async fn prepare(gateway: &Gateway, service: &str) {
    for bucket in ["/source", "/target"] {
        root(gateway, "PUT", bucket, &[], "").await.expect(200);
    }
    allow_service_writes(gateway, service, "source").await;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "s3:*", "Resource": ["arn:aws:s3:::source", "arn:aws:s3:::source/*"]},
        {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/mine/*"},
    ]});
    user(gateway, "owner", policy).await;
}

/// Allows `service` to write to `target` on behalf of the bucket `source`.
pub(super) async fn allow_service_writes(gateway: &Gateway, service: &str, source: &str) {
    let policy = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"Service": service}, "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/*",
        "Condition": {"ArnLike": {"aws:SourceArn": format!("arn:aws:s3:::{source}")}},
    }});
    root(gateway, "PUT", "/target?policy", &[], &policy.to_string())
        .await
        .expect(204);
}

/// Polls until `poll` returns a value. Panics after two minutes.
pub(super) async fn eventually<T>(what: &str, poll: impl AsyncFn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll().await {
            return found;
        }
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "timed out waiting for {what}"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the keys in `target`.
pub(super) async fn delivered(gateway: &Gateway) -> Vec<String> {
    root(gateway, "GET", "/target", &[], "")
        .await
        .expect(200)
        .elements("Key")
}

pub(super) async fn log_to(gateway: &Gateway, caller: &str, content: &str) -> TestResponse {
    let document =
        format!("<BucketLoggingStatus><LoggingEnabled>{content}</LoggingEnabled></BucketLoggingStatus>");
    send_as(gateway, caller, "PUT", "/source?logging", &[], &document).await
}

async fn start_with_logging(content: &str) -> Gateway {
    let gateway = Gateway::start().await;
    prepare(&gateway, SERVICE).await;
    log_to(&gateway, "root", content).await.expect(200);
    gateway
}

/// Waits for the log record of `operation` for the request that got `response`, and returns its fields.
async fn record(gateway: &Gateway, response: &TestResponse, operation: &str) -> Vec<String> {
    let pattern = format!(" {} {operation} ", response.header("x-amz-request-id").unwrap());
    let line = eventually(&pattern, async || {
        let mut all = String::new();
        for key in delivered(gateway).await {
            all += &root(gateway, "GET", &format!("/target/{key}"), &[], "")
                .await
                .text();
        }
        all.lines()
            .find(|line| line.contains(&pattern))
            .map(str::to_owned)
    });
    let line = line.await.replacen(['[', ']'], "\"", 2);
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(b' ')
        .from_reader(line.as_bytes());
    let fields: Vec<String> = reader.headers().unwrap().iter().map(str::to_owned).collect();
    assert_eq!(fields.len(), 26, "{line}");
    fields
}

#[tokio::test(flavor = "multi_thread")]
async fn record_contains_caller_operation_and_result() {
    let gateway = start_with_logging(TO_TARGET).await;
    let put = send_as(
        &gateway,
        "owner",
        "PUT",
        "/source/a%20b",
        &[],
        &"x".repeat(300_000),
    )
    .await;
    let fields = record(&gateway, &put, "REST.PUT.OBJECT").await;
    assert_eq!(
        [&fields[1], &fields[3], &fields[19], &fields[21]],
        ["source", "127.0.0.1", "SigV4", "AuthHeader"]
    );
    assert!(fields[4].ends_with(":user/owner"), "{fields:?}");
    assert_eq!(
        fields[7..13],
        ["a%20b", "PUT /source/a%20b HTTP/1.1", "200", "-", "-", "300000"]
    );

    let range = root(&gateway, "GET", "/source/a%20b", &[("range", "bytes=1000-")], "").await;
    assert_eq!(
        record(&gateway, &range, "REST.GET.OBJECT").await[9..13],
        ["206", "-", "299000", "300000"]
    );

    let rejected = send_as(&gateway, "anonymous", "GET", "/source?requestPayment", &[], "").await;
    let fields = record(&gateway, &rejected, "REST.GET.REQUEST_PAYMENT").await;
    assert_eq!(
        [&fields[4], &fields[9], &fields[10]],
        ["-", "403", "AccessDenied"]
    );

    let copy = root(
        &gateway,
        "PUT",
        "/source/copy",
        &[("x-amz-copy-source", "/source/a%20b")],
        "",
    )
    .await;
    assert_eq!(record(&gateway, &copy, "REST.COPY.OBJECT").await[7], "copy");
    assert_eq!(record(&gateway, &copy, "REST.COPY.OBJECT_GET").await[7], "a%20b");

    let keys = "<Delete><Quiet>true</Quiet><Object><Key>copy</Key></Object></Delete>";
    let sum = Checksum::of(ChecksumAlgorithm::Crc32, keys.as_bytes()).to_base64();
    let delete = root(
        &gateway,
        "POST",
        "/source?delete",
        &[("x-amz-checksum-crc32", &sum)],
        keys,
    )
    .await;
    assert_eq!(
        record(&gateway, &delete, "REST.POST.MULTI_OBJECT_DELETE").await[9],
        "200"
    );
    assert_eq!(
        record(&gateway, &delete, "BATCH.DELETE.OBJECT").await[7..10],
        ["copy", "-", "204"]
    );

    let set = website::configure(&gateway, "source", website::INDEX).await;
    assert_eq!(record(&gateway, &set, "REST.PUT.WEBSITE").await[9], "200");
    let visit = website::visit(&gateway, "source", "GET /page", "").await;
    assert_eq!(
        record(&gateway, &visit, "WEBSITE.GET.OBJECT").await[7..11],
        ["page", "GET /page HTTP/1.1", "403", "AccessDenied"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn record_contains_no_secrets_and_escapes_client_text() {
    let gateway = start_with_logging(TO_TARGET).await;
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    let target = "/source/a%0Ab?versionId=1%0A%202&X-Amz-Sign%61ture=hush&Signature=hush&X-Amz-Security-Token=hush\
                  &x-amz-server-side-encryption-customer-key=hush";
    let headers = [
        ("user-agent", "say \"a\" \\"),
        (
            "referer",
            "http://a.test/?page=2&file=%2Fk%3FX-Amz-Signature%3Dhush",
        ),
    ];
    let response = send_as(&gateway, "anonymous", "GET", target, &headers, "").await;
    let fields = record(&gateway, &response, "REST.GET.OBJECT").await;
    assert!(!fields.concat().contains("hush"), "{fields:?}");
    assert_eq!(
        fields[15..18],
        ["http://a.test/?page=2&file=XXXX", "say %22a%22 %5C", "1%0A%202"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_cannot_direct_logs_to_location_it_cannot_write_to() {
    let gateway = start_with_logging(TO_TARGET).await;
    let mine = TO_TARGET.replace("out/", "mine/");
    log_to(&gateway, "owner", TO_TARGET)
        .await
        .expect_error(403, "AccessDenied");
    let public = format!(
        "{mine}<TargetGrants><Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee>\
         <Permission>READ</Permission></Grant></TargetGrants>"
    );
    log_to(&gateway, "owner", &public)
        .await
        .expect_error(403, "AccessDenied");
    log_to(&gateway, "owner", &mine).await.expect(200);
    for (content, code) in [
        (
            TO_TARGET.replace("target", "nowhere"),
            "InvalidTargetBucketForLogging",
        ),
        (TO_TARGET.replace("out/", &"x".repeat(1000)), "KeyTooLongError"),
        (String::new(), "MalformedXML"),
    ] {
        log_to(&gateway, "root", &content).await.expect_error(400, code);
    }
    assert!(
        root(&gateway, "GET", "/source?logging", &[], "")
            .await
            .text()
            .contains(&mine)
    );

    log_to(&gateway, "root", &public.replace("mine/", "shown/"))
        .await
        .expect(200);
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    let public_log = async || {
        delivered(&gateway)
            .await
            .into_iter()
            .find(|key| key.starts_with("shown/"))
    };
    let key = eventually("an access log file", public_log).await;
    send_as(&gateway, "anonymous", "GET", &format!("/target/{key}"), &[], "")
        .await
        .expect(200);

    root(&gateway, "PUT", "/source?logging", &[], "<BucketLoggingStatus/>")
        .await
        .expect(200);
    assert_eq!(
        root(&gateway, "GET", "/source?logging", &[], "")
            .await
            .element("LoggingEnabled"),
        None
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_rejected_by_target_are_dropped_and_counted() {
    let gateway = start_with_logging(TO_TARGET).await;
    allow_service_writes(&gateway, SERVICE, "another").await;
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    let expected_metric = "ullage_gateway_access_log_records_total{outcome=\"undeliverable\"} 1\n";
    eventually(expected_metric, async || {
        gateway
            .admin_client()
            .unsigned("GET", "/metrics")
            .await
            .text()
            .find(expected_metric)
    })
    .await;
    assert_eq!(delivered(&gateway).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_are_flushed_early_when_buffer_fills_and_on_shutdown() {
    let gateway =
        Gateway::start_with_settings(|settings| settings.access_log_interval = Duration::from_secs(3600))
            .await;
    prepare(&gateway, SERVICE).await;
    log_to(&gateway, "root", TO_TARGET).await.expect(200);
    // A quote takes three bytes in a record, so these requests produce more than 4 MiB.
    let quotes = "\"".repeat(4000);
    for _ in 0..360 {
        send_as(
            &gateway,
            "anonymous",
            "HEAD",
            "/source",
            &[("user-agent", &quotes)],
            "",
        )
        .await
        .expect(403);
    }
    eventually("an access log file", async || delivered(&gateway).await.pop()).await;

    // The last records are written to a separate bucket, which the log delivery group can write to.
    root(
        &gateway,
        "PUT",
        "/last",
        &[("x-amz-acl", "log-delivery-write")],
        "",
    )
    .await
    .expect(200);
    log_to(&gateway, "root", &TO_TARGET.replace("target", "last"))
        .await
        .expect(200);
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    gateway.shutdown.cancel();
    gateway.server_task.await.unwrap();
    let last = gateway.store.settings_cache().bucket("last").await.unwrap();
    assert_eq!(gateway.store.usage(last.bucket).await.unwrap().objects, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn buffer_stays_bounded_when_records_cannot_be_written() {
    let gateway = start_with_logging(TO_TARGET).await;
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    gateway.metad.set_faults(MetadFaults {
        slow: Duration::from_secs(3600),
        ..MetadFaults::default()
    });
    // These requests are rejected without a call to the metadata service, and each produces a record of 24
    // KB.
    let quotes = "\"".repeat(4000);
    let headers = [("user-agent", quotes.as_str()), ("referer", quotes.as_str())];
    let metrics = eventually("a buffer overflow", async || {
        for _ in 0..500 {
            send_as(
                &gateway,
                "anonymous",
                "HEAD",
                "/source?X-Amz-Signature=1",
                &headers,
                "",
            )
            .await;
        }
        let metrics = gateway.admin_client().unsigned("GET", "/metrics").await.text();
        (!metrics.contains("{outcome=\"overflowed\"} 0")).then_some(metrics)
    })
    .await;
    let buffered = metrics
        .lines()
        .find_map(|line| line.strip_prefix("ullage_gateway_access_log_buffered_bytes "));
    assert!(
        buffered.unwrap().parse::<u64>().unwrap() < 33 << 20,
        "{buffered:?}"
    );
}
