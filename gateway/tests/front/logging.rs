//! Access logs: who may have them written where, and what their records say.

use super::access::{root, send_as, user};
use super::client::Answer;
use super::{Gateway, website};
use crate::support::metad::MetadFaults;
use serde_json::json;
use std::time::{Duration, Instant};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const SERVICE: &str = "logging.s3.amazonaws.com";
pub(super) const TO_TARGET: &str = "<TargetBucket>target</TargetBucket><TargetPrefix>out/</TargetPrefix>";

/// Makes the buckets `source` and `target`, and a user `owner` who may do everything with the first and write to `target/mine/`.
pub(super) async fn prepare(gateway: &Gateway, service: &str) {
    for bucket in ["/source", "/target"] {
        root(gateway, "PUT", bucket, &[], "").await.expect(200);
    }
    let_in(gateway, service, "source").await;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "s3:*", "Resource": ["arn:aws:s3:::source", "arn:aws:s3:::source/*"]},
        {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/mine/*"},
    ]});
    user(gateway, "owner", policy).await;
}

/// Lets `service` write to `target` on behalf of one bucket.
pub(super) async fn let_in(gateway: &Gateway, service: &str, source: &str) {
    let policy = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"Service": service}, "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/*",
        "Condition": {"ArnLike": {"aws:SourceArn": format!("arn:aws:s3:::{source}")}},
    }});
    root(gateway, "PUT", "/target?policy", &[], &policy.to_string())
        .await
        .expect(204);
}

/// Waits for what must come.
pub(super) async fn eventually<T>(what: &str, look: impl AsyncFn() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(begun.elapsed() < Duration::from_secs(120), "never came: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The keys in `target`.
pub(super) async fn delivered(gateway: &Gateway) -> Vec<String> {
    root(gateway, "GET", "/target", &[], "")
        .await
        .expect(200)
        .elements("Key")
}

pub(super) async fn log_to(gateway: &Gateway, who: &str, content: &str) -> Answer {
    let document =
        format!("<BucketLoggingStatus><LoggingEnabled>{content}</LoggingEnabled></BucketLoggingStatus>");
    send_as(gateway, who, "PUT", "/source?logging", &[], &document).await
}

async fn logged(content: &str) -> Gateway {
    let gateway = Gateway::start_upgraded().await;
    prepare(&gateway, SERVICE).await;
    log_to(&gateway, "root", content).await.expect(200);
    gateway
}

/// The fields of the record of an answered request under this operation.
async fn record(gateway: &Gateway, answer: &Answer, operation: &str) -> Vec<String> {
    let wanted = format!(" {} {operation} ", answer.header("x-amz-request-id").unwrap());
    let line = eventually(&wanted, async || {
        let mut all = String::new();
        for key in delivered(gateway).await {
            all += &root(gateway, "GET", &format!("/target/{key}"), &[], "")
                .await
                .text();
        }
        all.lines().find(|line| line.contains(&wanted)).map(str::to_owned)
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
async fn a_record_says_who_did_what_and_what_came_of_it() {
    let gateway = logged(TO_TARGET).await;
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

    let refused = send_as(&gateway, "anonymous", "GET", "/source?requestPayment", &[], "").await;
    let fields = record(&gateway, &refused, "REST.GET.REQUEST_PAYMENT").await;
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
async fn a_record_holds_no_secret_and_keeps_a_clients_text_in_its_field() {
    let gateway = logged(TO_TARGET).await;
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
    let answer = send_as(&gateway, "anonymous", "GET", target, &headers, "").await;
    let fields = record(&gateway, &answer, "REST.GET.OBJECT").await;
    assert!(!fields.concat().contains("hush"), "{fields:?}");
    assert_eq!(
        fields[15..18],
        ["http://a.test/?page=2&file=XXXX", "say %22a%22 %5C", "1%0A%202"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_has_logs_written_where_he_could_not_write() {
    let gateway = logged(TO_TARGET).await;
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
    let shown = async || {
        delivered(&gateway)
            .await
            .into_iter()
            .find(|key| key.starts_with("shown/"))
    };
    let key = eventually("a log", shown).await;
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
async fn what_the_target_does_not_allow_is_dropped_and_counted() {
    let gateway = logged(TO_TARGET).await;
    let_in(&gateway, SERVICE, "another").await;
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    let counted = "ullage_gateway_access_log_records_total{outcome=\"undeliverable\"} 1\n";
    eventually(counted, async || {
        gateway
            .admin_client()
            .unsigned("GET", "/metrics")
            .await
            .text()
            .find(counted)
    })
    .await;
    assert_eq!(delivered(&gateway).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filling_buffer_and_the_end_do_not_wait_for_the_interval() {
    let gateway =
        Gateway::start_set(|settings| settings.access_log_interval = Duration::from_secs(3600)).await;
    gateway.metad.finalize_upgrade().await;
    prepare(&gateway, SERVICE).await;
    log_to(&gateway, "root", TO_TARGET).await.expect(200);
    // A quote takes three bytes in a record, so these are more than 4 MiB.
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
    eventually("a log", async || delivered(&gateway).await.pop()).await;

    // The last records go to a bucket of their own, which the group of log deliverers may write to.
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
    gateway.served.await.unwrap();
    let last = gateway.store.settings_cache().bucket("last").await.unwrap();
    assert_eq!(gateway.store.usage(last.bucket).await.unwrap().objects, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_cannot_be_written_fill_the_buffer_and_no_more() {
    let gateway = logged(TO_TARGET).await;
    root(&gateway, "HEAD", "/source", &[], "").await.expect(200);
    gateway.metad.set_faults(MetadFaults {
        slow: Duration::from_secs(3600),
        ..MetadFaults::default()
    });
    // These are refused without the metadata service, and leave 24 KB each.
    let quotes = "\"".repeat(4000);
    let headers = [("user-agent", quotes.as_str()), ("referer", quotes.as_str())];
    let metrics = eventually("an overflow", async || {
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
