//! Tests of lifecycle rules: writing and reading configurations, the related response headers, and what
//! clients see after the rules have been applied.

use super::Gateway;
use super::access::{root, send_as, user};
use super::client::TestResponse;
use super::notifications::{self, VERSIONING, Webhook, until};
use crate::support::agents::Agents;
use crate::support::metad::Metad;
use serde_json::json;
use ullage_gateway_core::kek::Kek;
use ullage_model::fat::ledger::{self, DAY_MS};
use ullage_model::namespace::lifecycle::timeline::ConfirmDate;
use ullage_model::namespace::lifecycle::{Day, StepPlanner};
use ullage_s3_protocol::time::UnixMs;

const RULES: &str = "/aging?lifecycle";
const MINIMUM: &str = "x-amz-transition-default-minimum-object-size";
const EXPIRE: &str = "<Expiration><Days>3</Days></Expiration>";
const ABORT: &str = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
const MARKERS: &str = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
const TAG: &str = "<Tag><Key>k</Key><Value>v</Value></Tag>";
const DATE: &str = "<Date>2090-01-01T00:00:00.000Z</Date>";
const SHORT_DAY: Day = Day(60_000);

async fn start() -> Gateway {
    with_bucket(Gateway::start().await).await
}

/// Starts a cluster whose lifecycle rules count a minute as a day.
async fn start_with_short_days() -> Gateway {
    let agents = Agents::new(4, 1 << 30, 1);
    let metad = Metad::start(&agents, 1, |config| {
        config.lifecycle_day_ms = Some(SHORT_DAY.0);
        config.tick_ms = 20;
    })
    .await;
    with_bucket(Gateway::start_in_cluster((agents, metad), Kek::new(&[7; 32]), "127.0.0.1:0", |_| {}).await)
        .await
}

async fn with_bucket(gateway: Gateway) -> Gateway {
    root(&gateway, "PUT", "/aging", &[], "").await.expect(200);
    gateway
}

fn el(name: &str, content: impl std::fmt::Display) -> String {
    format!("<{name}>{content}</{name}>")
}

fn rule(id: &str, filter: &str, actions: &str) -> String {
    format!("<Rule><ID>{id}</ID><Filter>{filter}</Filter><Status>Enabled</Status>{actions}</Rule>")
}

fn transition(days: i32, class: &str) -> String {
    el("Transition", el("Days", days) + &el("StorageClass", class))
}

async fn set(gateway: &Gateway, rules: &str, headers: &[(&str, &str)]) -> TestResponse {
    root(
        gateway,
        "PUT",
        RULES,
        headers,
        &el("LifecycleConfiguration", rules),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_are_returned_as_written_until_deleted() {
    let gateway = start().await;
    let all =
        el("Prefix", " a&amp;b/") + TAG + &el("ObjectSizeGreaterThan", 0) + &el("ObjectSizeLessThan", 9);
    let noncurrent = el(
        "NoncurrentVersionTransition",
        el("NoncurrentDays", 0) + &el("StorageClass", "SINGLE"),
    ) + &el(
        "NoncurrentVersionExpiration",
        el("NoncurrentDays", 9) + &el("NewerNoncurrentVersions", 100),
    );
    let rules = [
        rule("empty", "", &format!("{MARKERS}{noncurrent}{ABORT}")),
        rule(
            "empty prefix",
            "<Prefix></Prefix>",
            &MARKERS.replace("true", "false"),
        ),
        rule(
            "ü&lt;",
            &el("And", all),
            &(transition(2, "SINGLE") + &transition(0, "TRIPLE") + EXPIRE),
        ),
        rule("tag", TAG, &el("Expiration", DATE)),
        rule("older form", "logs/", EXPIRE)
            .replace("Filter", "Prefix")
            .replace("Enabled", "Disabled"),
    ]
    .concat();
    for (header_count, minimum) in [(1, "varies_by_storage_class"), (0, "all_storage_classes_128K")] {
        let put = set(&gateway, &rules, &[(MINIMUM, minimum)][..header_count])
            .await
            .expect(200);
        let got = root(&gateway, "GET", RULES, &[], "").await.expect(200);
        assert!(
            got.text()
                .ends_with(&format!("\">{rules}</LifecycleConfiguration>")),
            "{}",
            got.text()
        );
        assert_eq!([put.header(MINIMUM), got.header(MINIMUM)], [Some(minimum); 2]);
    }
    let unnamed = rule("", "\r\n ", EXPIRE).repeat(999) + &rule("rule-1", "", EXPIRE);
    set(&gateway, &unnamed, &[]).await.expect(200);
    let ids = root(&gateway, "GET", RULES, &[], "").await.elements("ID");
    assert_eq!(
        ids.iter()
            .filter(|id| !id.is_empty())
            .collect::<std::collections::BTreeSet<_>>()
            .len(),
        1000
    );
    for _ in 0..2 {
        root(&gateway, "DELETE", RULES, &[], "").await.expect(204);
        root(&gateway, "GET", RULES, &[], "")
            .await
            .expect_error(404, "NoSuchLifecycleConfiguration");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_rules_are_rejected_and_change_nothing() {
    let gateway = start().await;
    let good = rule("good", "", EXPIRE);
    set(&gateway, &good, &[]).await.expect(200);
    let with_actions = |actions: &str| rule("", "", actions);
    let with_filter = |filter: &str| rule("", filter, EXPIRE);
    let noncurrent = |content: String| with_actions(&el("NoncurrentVersionExpiration", content));
    let malformed = vec![
        String::new(),
        with_filter("").repeat(1001),
        good.replace("Enabled", "enabled"),
        good.replace("<Filter></Filter>", ""),
        good.replace("<Filter>", "<Prefix/><Filter>"),
        with_filter("<Prefx>logs/</Prefx>"),
        with_filter("logs/"),
        with_filter(&format!("<Prefix/>{TAG}")),
        with_filter("<And><And/></And>"),
        with_actions(&EXPIRE.repeat(2)),
        with_actions(&el("Expiration", el("Days", 1) + DATE)),
        with_actions(&el(
            "Expiration",
            el("Days", 1) + &el("ExpiredObjectDeleteMarker", true),
        )),
        with_actions(&el("Expiration", el("Days", 1_u64 << 32))),
        with_actions(&el("Expiration", el("Date", "yesterday"))),
        with_actions(&transition(1, "STANDARD")),
        noncurrent(String::new()),
    ];
    let arguments = vec![
        rule(&"a".repeat(256), "", EXPIRE),
        good.repeat(2),
        with_filter(&el("ObjectSizeGreaterThan", -1)),
        with_actions(&EXPIRE.replace('3', "0")),
        with_actions(&ABORT.replace('7', "0")),
        with_actions(&el("Expiration", DATE.replace("T00", "T01"))),
        with_actions(&transition(-1, "SINGLE")),
        with_actions(&(transition(3, "SINGLE") + EXPIRE)),
        with_actions(&(transition(1, "SINGLE") + &transition(1, "TRIPLE"))),
        noncurrent(el("NoncurrentDays", 0)),
        noncurrent(el("NoncurrentDays", 1) + &el("NewerNoncurrentVersions", 101)),
    ];
    let requests = vec![
        with_actions(""),
        with_filter(&el("And", TAG.repeat(2))),
        with_filter(&el(
            "And",
            el("ObjectSizeGreaterThan", 5) + &el("ObjectSizeLessThan", 5),
        )),
        with_filter(&el("Prefix", "p".repeat(1025))),
        with_filter(&el("Prefix", "p".repeat(1024))).repeat(300),
        rule("", TAG, ABORT),
        rule("", TAG, MARKERS),
        with_actions(&(transition(1, "SINGLE") + &el("Expiration", DATE))),
        with_actions(&(transition(1, "SINGLE") + &transition(2, "SINGLE"))),
    ];
    for (code, invalid_rules) in [
        ("MalformedXML", malformed),
        ("InvalidArgument", arguments),
        ("InvalidRequest", requests),
        (
            "InvalidStorageClass",
            vec![with_actions(&transition(1, "FROZEN"))],
        ),
    ] {
        for rules in invalid_rules {
            let response = set(&gateway, &rules, &[]).await;
            assert_eq!(
                (response.status, response.element("Code").as_deref()),
                (400, Some(code)),
                "{rules:.300}"
            );
        }
    }
    set(&gateway, &with_filter(""), &[(MINIMUM, "none")])
        .await
        .expect_error(400, "InvalidRequest");
    assert_eq!(
        root(&gateway, "GET", RULES, &[], "").await.elements("ID"),
        ["good"]
    );
}

/// Returns the midnight that follows `days` full days after `time`, as an HTTP date.
fn midnight(time: u64, days: u64) -> String {
    UnixMs((time / DAY_MS + days + 1) * DAY_MS).http_date()
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_report_object_expiration_and_upload_abort_dates() {
    let gateway = start().await;
    let rules = rule(
        "a \"date\"",
        &el("And", el("ObjectSizeGreaterThan", 2) + TAG),
        &el("Expiration", DATE),
    ) + &rule("days", &el("Prefix", "days"), EXPIRE)
        + &rule("old uploads", "", ABORT);
    set(&gateway, &rules, &[]).await.expect(200);
    let tagged = [("x-amz-tagging", "k=v")];
    let before = gateway.store.wall().0;
    let initiated = root(&gateway, "POST", "/aging/parts?uploads", &tagged, "").await;
    let upload = format!("/aging/parts?uploadId={}", initiated.element("UploadId").unwrap());
    for response in [initiated, root(&gateway, "GET", &upload, &[], "").await] {
        let dates = [before, gateway.store.wall().0].map(|time| midnight(time, 7));
        assert!(dates.contains(&response.header("x-amz-abort-date").unwrap().to_owned()));
        assert_eq!(response.header("x-amz-abort-rule-id"), Some("old uploads"));
    }
    let part = root(&gateway, "PUT", &format!("{upload}&partNumber=1"), &[], "abc").await;
    let parts = el(
        "CompleteMultipartUpload",
        el(
            "Part",
            el("PartNumber", 1) + &el("ETag", part.header("etag").unwrap()),
        ),
    );
    let by_date = "expiry-date=\"Sun, 01 Jan 2090 00:00:00 GMT\", rule-id=\"a%20%22date%22\"";
    for (method, target, headers, body, expires) in [
        ("PUT", "/aging/key", &tagged[..], "abc", true),
        ("GET", "/aging/key", &[], "", true),
        ("HEAD", "/aging/key", &[], "", true),
        (
            "PUT",
            "/aging/copy",
            &[("x-amz-copy-source", "aging/key")],
            "",
            true,
        ),
        ("POST", &upload, &[], &parts, true),
        ("HEAD", "/aging/key?versionId=null", &[], "", false),
        ("PUT", "/aging/small", &tagged, "ab", false),
        ("PUT", "/aging/untagged", &[], "abc", false),
    ] {
        let response = root(&gateway, method, target, headers, body).await.expect(200);
        assert_eq!(
            response.header("x-amz-expiration"),
            expires.then_some(by_date),
            "{method} {target}"
        );
        assert_eq!(response.header("x-amz-server-side-encryption"), Some("AES256"));
    }
    root(&gateway, "PUT", "/aging/days", &tagged, "abc")
        .await
        .expect(200);
    let head = root(&gateway, "HEAD", "/aging/days", &[], "").await;
    let modified = UnixMs::parse_http_date(head.header("last-modified").unwrap()).unwrap();
    let earliest = format!("expiry-date=\"{}\", rule-id=\"days\"", midnight(modified.0, 3));
    assert_eq!(head.header("x-amz-expiration"), Some(earliest.as_str()));
}

/// Advances the leader's clock by seven short days, as if the store had been stopped. After each day, it confirms that, and waits until the
/// leader has applied the rules.
async fn pass_a_week(gateway: &Gateway) {
    for minutes in 1..8 {
        gateway.metad.set_clock_ahead(minutes).await;
        let now = gateway
            .metad
            .read(|rows| ledger::now(rows, gateway.metad.now()).unwrap());
        let confirm = ConfirmDate {
            now: now.unwrap(),
            counts_downtime: true,
        };
        gateway.store.confirm_date(confirm).await.unwrap();
        until("no lifecycle step is due", async || {
            let step = gateway
                .metad
                .read(|rows| StepPlanner::default().next(rows, SHORT_DAY).unwrap());
            step.is_none()
        })
        .await;
    }
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn small_objects_transition_only_if_configured_and_all_stay_readable() {
    let gateway = start_with_short_days().await;
    let objects = [
        ("empty", 0),
        ("inlined", 2000),
        ("large", 128 << 10),
        ("sized", 10),
        ("small", (128 << 10) - 1),
    ];
    for (key, bytes) in objects {
        root(&gateway, "PUT", &format!("/aging/{key}"), &[], &"x".repeat(bytes))
            .await
            .expect(200);
    }
    let sized = el("And", el("Prefix", "sized") + &el("ObjectSizeGreaterThan", 1));
    let rules = rule("", "", &transition(1, "SINGLE")) + &rule("", &sized, &transition(1, "SINGLE"));
    for (minimum, small) in [
        ("all_storage_classes_128K", "STANDARD"),
        ("varies_by_storage_class", "SINGLE"),
    ] {
        set(&gateway, &rules, &[(MINIMUM, minimum)]).await.expect(200);
        pass_a_week(&gateway).await;
        let listed = root(&gateway, "GET", "/aging", &[], "")
            .await
            .elements("StorageClass");
        assert_eq!(listed, [small, small, "SINGLE", "SINGLE", small]);
    }
    for (key, bytes) in objects {
        let got = root(&gateway, "GET", &format!("/aging/{key}"), &[], "").await;
        assert_eq!(
            (got.header("x-amz-storage-class"), got.text()),
            (Some("SINGLE"), "x".repeat(bytes))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_transition_to_built_in_class() {
    let (gateway, body) = (start_with_short_days().await, "x".repeat(128 << 10));
    root(&gateway, "PUT", "/aging/key", &[], &body).await.expect(200);
    set(&gateway, &rule("", "", &transition(1, "GLACIER")), &[])
        .await
        .expect(200);
    pass_a_week(&gateway).await;
    let got = root(&gateway, "GET", "/aging/key", &[], "").await;
    assert_eq!(
        (got.header("x-amz-storage-class"), got.text()),
        (Some("GLACIER"), body)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn setting_rules_and_restoring_need_own_permissions_and_nothing_is_archived() {
    let gateway = start().await;
    root(&gateway, "PUT", "/aging/key", &[], "x").await.expect(200);
    for (name, actions) in [("only", "Action"), ("but", "NotAction")] {
        let statement = json!({"Effect": "Allow", actions: ["s3:PutLifecycleConfiguration", "s3:RestoreObject"], "Resource": "*"});
        user(
            &gateway,
            name,
            json!({"Version": "2012-10-17", "Statement": [statement]}),
        )
        .await;
    }
    let rules = el("LifecycleConfiguration", rule("", "", EXPIRE));
    let restore = el("RestoreRequest", el("Days", 1));
    for (caller, status, code) in [
        ("only", 200, "InvalidObjectState"),
        ("but", 403, "AccessDenied"),
        ("anonymous", 403, "AccessDenied"),
    ] {
        send_as(&gateway, caller, "PUT", RULES, &[], &rules)
            .await
            .expect(status);
        send_as(&gateway, caller, "POST", "/aging/key?restore", &[], &restore)
            .await
            .expect_error(403, code);
    }
    root(&gateway, "POST", "/aging/none?restore", &[], &restore)
        .await
        .expect_error(404, "NoSuchKey");
    root(&gateway, "PUT", "/nowhere?lifecycle", &[], &rules)
        .await
        .expect_error(404, "NoSuchBucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_actions_are_sent_to_notification_targets() {
    let gateway = start_with_short_days().await;
    let hook = Webhook::start(&gateway, 100).await;
    let events = notifications::rule("hook", &["LifecycleExpiration:*", "LifecycleTransition"], &[]);
    let events = el("NotificationConfiguration", events);
    for (target, body) in [
        ("/aging?notification", events.as_str()),
        ("/aging?versioning", VERSIONING),
        ("/aging/key", "abc"),
    ] {
        root(&gateway, "PUT", target, &[], body).await.expect(200);
    }
    let actions =
        transition(1, "SINGLE") + EXPIRE + &el("NoncurrentVersionExpiration", el("NoncurrentDays", 1));
    set(
        &gateway,
        &rule("", &el("ObjectSizeGreaterThan", 1), &actions),
        &[],
    )
    .await
    .expect(200);
    pass_a_week(&gateway).await;
    until("three events", async || hook.events("key").len() >= 3).await;
    assert_eq!(
        hook.events("key"),
        [
            "LifecycleTransition",
            "LifecycleExpiration:DeleteMarkerCreated",
            "LifecycleExpiration:Delete"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_apply_to_current_key_and_size_after_rename_or_append() {
    let gateway = start_with_short_days().await;
    let rules =
        rule("", &el("Prefix", "trash/"), EXPIRE) + &rule("", &el("ObjectSizeGreaterThan", 4), EXPIRE);
    set(&gateway, &rules, &[]).await.expect(200);
    pass_a_week(&gateway).await;
    // Reset the leader's clock.
    gateway.metad.set_clock_ahead(0).await;
    for key in ["trash/a", "b", "grows"] {
        root(&gateway, "PUT", &format!("/aging/{key}"), &[], "abc")
            .await
            .expect(200);
    }
    for (target, header, body) in [
        (
            "/aging/rescued?renameObject",
            ("x-amz-rename-source", "/aging/trash/a"),
            "",
        ),
        (
            "/aging/trash/b?renameObject",
            ("x-amz-rename-source", "/aging/b"),
            "",
        ),
        ("/aging/grows", ("x-amz-write-offset-bytes", "3"), "def"),
    ] {
        root(&gateway, "PUT", target, &[header], body).await.expect(200);
    }
    pass_a_week(&gateway).await;
    assert_eq!(
        root(&gateway, "GET", "/aging", &[], "").await.elements("Key"),
        ["rescued"]
    );
}
