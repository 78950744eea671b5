//! Tests of inventories: their configurations, their reports, and which gateway generates a report when.

use super::Gateway;
use super::access::{root, send_as};
use super::client::TestResponse;
use super::logging::{TO_TARGET, allow_service_writes, delivered, eventually, log_to, prepare};
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use std::cell::Cell;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::SessionId;
use ullage_model::inventory::{InventoryName, Run};
use ullage_model::limits::CONFIGURATIONS_MAX;
use ullage_model::namespace::reports::{ConfigurationKind, Frequency, ReportsCommand, SetConfiguration};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::ROOT_USER;
use ullage_model::rejection::Rejection;
use ullage_model::rejection::ReportsProblem;
use ullage_model::reply::Reply;
use ullage_model::reply::ReportsReply;
use ullage_model::step::ReadRows as _;
use ullage_model::store::{Column, KeyRange};
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const SERVICE: &str = "s3.amazonaws.com";
/// 2100-01-01, a Friday. The running gateway does not pick up reports that are due then.
const FRIDAY: u64 = 47_482 * DAY_MS;

fn document(id: &str) -> String {
    format!(
        "<InventoryConfiguration><Id>{id}</Id><IsEnabled>true</IsEnabled><Filter><Prefix>in/</Prefix></Filter>\
         <Destination><S3BucketDestination><Bucket>arn:aws:s3:::target</Bucket><Format>CSV</Format><Prefix>out</Prefix>\
         </S3BucketDestination></Destination><Schedule><Frequency>Weekly</Frequency></Schedule>\
         <IncludedObjectVersions>Current</IncludedObjectVersions><OptionalFields><Field>Size</Field></OptionalFields>\
         </InventoryConfiguration>"
    )
}

async fn start() -> Gateway {
    let gateway = Gateway::start().await;
    gateway.store.refresh().await.unwrap();
    prepare(&gateway, SERVICE).await;
    gateway
}

async fn put(gateway: &Gateway, caller: &str, id: &str, document: &str) -> TestResponse {
    send_as(
        gateway,
        caller,
        "PUT",
        &format!("/source?inventory&id={id}"),
        &[],
        document,
    )
    .await
}

/// Waits until a report is complete, and returns its lines.
async fn report(gateway: &Gateway, id: &str) -> Vec<String> {
    let is_last =
        |key: &String| key.starts_with(&format!("out/source/{id}/")) && key.ends_with("Z/manifest.checksum");
    let checksum = eventually(id, async || delivered(gateway).await.into_iter().find(is_last)).await;
    let get = async |key: &str| {
        root(gateway, "GET", &format!("/target/{key}"), &[], "")
            .await
            .expect(200)
    };
    let manifest = get(&checksum.replace(".checksum", ".json")).await.json();
    let mut text = String::new();
    for file in manifest["files"].as_array().unwrap() {
        let file = get(file["key"].as_str().unwrap()).await;
        text += &std::io::read_to_string(GzDecoder::new(file.body.as_slice())).unwrap();
    }
    text.lines().map(str::to_owned).collect()
}

async fn status(gateway: &Gateway) -> Value {
    gateway
        .admin_client()
        .send("GET", "/v1/status", &[], b"")
        .await
        .expect(200)
        .json()["inventories"]
        .take()
}

/// Simulates another gateway by sending its commands to the metadata service.
struct SimulatedGateway<'a> {
    gateway: &'a Gateway,
    session: SessionId,
    sequence: Cell<u64>,
}

impl<'a> SimulatedGateway<'a> {
    async fn open(gateway: &'a Gateway, instance: u64) -> Self {
        let open = Command::OpenSession {
            gateway: "another".to_owned(),
            instance,
        };
        let Reply::Session(session) = gateway.metad.command(&open).await else {
            panic!("failed to open a session")
        };
        Self {
            gateway,
            session,
            sequence: Cell::new(0),
        }
    }

    async fn submit(&self, command: ReportsCommand) -> Reply {
        self.gateway
            .metad
            .command(&Command::InSession {
                session: self.session,
                sequence: self.sequence.replace(self.sequence.get() + 1),
                command: SessionCommand::Reports(Box::new(command)),
            })
            .await
    }

    async fn set(&self, id: &str, frequency: Frequency, now: u64) -> InventoryName {
        let source = self
            .gateway
            .store
            .settings_cache()
            .bucket("source")
            .await
            .unwrap();
        let set = SetConfiguration {
            actor: Actor {
                user: ROOT_USER,
                settings_version: 0,
            },
            bucket: bucket_ref(&source),
            kind: ConfigurationKind::Inventory,
            id: id.to_owned(),
            document: Some(document(id)),
            frequency: Some(frequency),
            now: WallTime(now),
        };
        assert_eq!(self.submit(ReportsCommand::Set(set)).await, Reply::Done);
        InventoryName {
            bucket: source.bucket,
            id: id.to_owned(),
        }
    }

    async fn claim(&self, inventory: &InventoryName, now: u64) -> Option<Run> {
        match self
            .submit(ReportsCommand::Claim {
                inventory: inventory.clone(),
                now: WallTime(now),
            })
            .await
        {
            Reply::Reports(reply) => {
                let ReportsReply::Claimed { run, .. } = *reply;
                Some(run)
            }
            Reply::Refused(Rejection::Reports(ReportsProblem::NotDue)) => None,
            other => panic!("{other:?}"),
        }
    }

    async fn finish(&self, run: Run, failure: Option<&str>, now: u64) {
        let (failure, now) = (failure.map(str::to_owned), WallTime(now));
        assert_eq!(
            self.submit(ReportsCommand::Finish { run, failure, now }).await,
            Reply::Done
        );
    }

    async fn end_session(&self) {
        self.gateway
            .metad
            .command(&Command::EndSession {
                session: self.session,
            })
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn report_lists_every_object_or_version_once_across_pages() {
    let gateway = start().await;
    let mut keys: Vec<String> = (0..249).map(|number| format!("in/{number:03}")).collect();
    keys.extend(["in/gone", "in/y", "in/z%22%2C%0A", "outside"].map(str::to_owned));
    for key in &keys {
        root(&gateway, "PUT", &format!("/source/{key}"), &[], "abc")
            .await
            .expect(200);
    }
    root(&gateway, "PUT", "/source?versioning", &[], VERSIONING)
        .await
        .expect(200);
    let marker = root(&gateway, "DELETE", "/source/in/gone", &[], "").await;
    put(&gateway, "root", "now", &document("now")).await.expect(204);
    put(
        &gateway,
        "root",
        "all",
        &document("all").replace("Current", "All"),
    )
    .await
    .expect(204);

    keys.retain(|key| key != "in/gone" && key != "outside");
    let expected: Vec<String> = keys
        .iter()
        .map(|key| format!(r#""source","{key}","3""#))
        .collect();
    assert_eq!(report(&gateway, "now").await, expected);
    let (all, marker) = (
        report(&gateway, "all").await,
        marker.header("x-amz-version-id").unwrap(),
    );
    assert_eq!(all.len(), 253);
    // The first page ends between these two entries.
    assert_eq!(
        all[249],
        format!(r#""source","in/gone","{marker}","true","true","""#)
    );
    assert_eq!(all[250], r#""source","in/gone","","false","false","3""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_or_unsupported_configuration() {
    let gateway = start().await;
    for (from, to, status, code) in [
        (">a<", ">b<", 400, "IdMismatch"),
        ("arn:aws:s3:::", "", 400, "InvalidS3DestinationBucket"),
        ("target", "nowhere", 400, "InvalidS3DestinationBucket"),
        (
            "<Format>",
            "<AccountId>999999999999</AccountId><Format>",
            403,
            "AccessDenied",
        ),
        ("CSV", "ORC", 501, "NotImplemented"),
        ("CSV", "JSON", 400, "MalformedXML"),
        ("Weekly", "Hourly", 400, "MalformedXML"),
        ("Size", "Colour", 400, "MalformedXML"),
    ] {
        put(&gateway, "root", "a", &document("a").replace(from, to))
            .await
            .expect_error(status, code);
    }
    put(&gateway, "root", "a%2Fb", &document("a/b"))
        .await
        .expect_error(400, "InvalidArgument");
    put(&gateway, "owner", "a", &document("a"))
        .await
        .expect_error(403, "AccessDenied");
    put(
        &gateway,
        "owner",
        "ab",
        &document("ab").replace(">out<", ">mine<"),
    )
    .await
    .expect(204);
    for method in ["GET", "DELETE"] {
        root(&gateway, method, "/source?inventory&id=a", &[], "")
            .await
            .expect_error(404, "NoSuchConfiguration");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn destination_failure_appears_in_status_until_fixed() {
    let gateway = start().await;
    allow_service_writes(&gateway, SERVICE, "another").await;
    put(&gateway, "root", "a", &document("a")).await.expect(204);
    let failure = eventually("an inventory failure in the status", async || {
        status(&gateway).await["failures"]["source/a"]
            .as_str()
            .map(str::to_owned)
    });
    assert!(failure.await.contains(SERVICE));
    assert_eq!(delivered(&gateway).await, [""; 0]);
    allow_service_writes(&gateway, SERVICE, "source").await;
    put(&gateway, "root", "a", &document("a")).await.expect(204);
    assert_eq!(report(&gateway, "a").await, [""; 0]);
    assert_eq!(status(&gateway).await["failing"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn claimed_report_is_not_taken_over_until_claiming_gateway_dies() {
    let gateway = start().await;
    let other = SimulatedGateway::open(&gateway, 7).await;
    other
        .claim(&other.set("theirs", Frequency::Weekly, 0).await, 0)
        .await
        .unwrap();
    // Each of these PUTs makes the gateway check for due reports. Both reports are due later than the one
    // that the other gateway claimed.
    put(&gateway, "root", "first", &document("first"))
        .await
        .expect(204);
    report(&gateway, "first").await;
    assert!(!delivered(&gateway).await.concat().contains("theirs"));
    assert!(status(&gateway).await["running"].as_u64() >= Some(1));
    other.end_session().await;
    put(&gateway, "root", "second", &document("second"))
        .await
        .expect(204);
    report(&gateway, "theirs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_are_due_at_midnight_or_on_sunday_and_back_off_after_failures() {
    let gateway = start().await;
    let (one, another) = (
        SimulatedGateway::open(&gateway, 7).await,
        SimulatedGateway::open(&gateway, 8).await,
    );
    for (id, frequency, failure, pauses) in [
        ("daily", Frequency::Daily, None, [DAY_MS - 5, DAY_MS]),
        ("weekly", Frequency::Weekly, None, [2 * DAY_MS - 5, 7 * DAY_MS]),
        ("failing", Frequency::Weekly, Some("no space"), [60_000, 120_000]),
    ] {
        let mut now = FRIDAY + 5;
        let inventory = one.set(id, frequency, now).await;
        for pause in pauses {
            let (superseded, run) = (
                one.claim(&inventory, now).await.unwrap(),
                one.claim(&inventory, now).await.unwrap(),
            );
            assert_eq!(another.claim(&inventory, now).await, None);
            one.finish(superseded, None, u64::MAX).await;
            one.finish(run, failure, now).await;
            now += pause;
            assert_eq!(one.claim(&inventory, now - 1).await, None, "{id}");
        }
        assert!(another.claim(&inventory, now).await.is_some(), "{id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn configurations_are_limited_paginated_and_deleted_with_bucket() {
    let gateway = start().await;
    let other = SimulatedGateway::open(&gateway, 7).await;
    let ids: Vec<String> = (0..CONFIGURATIONS_MAX)
        .map(|number| format!("{number:04}"))
        .collect();
    for id in &ids {
        other.set(id, Frequency::Daily, FRIDAY).await;
    }
    put(&gateway, "root", "more", &document("more"))
        .await
        .expect_error(400, "TooManyConfigurations");
    let (mut listed, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let page = root(
            &gateway,
            "GET",
            &format!("/source?inventory&continuation-token={token}"),
            &[],
            "",
        )
        .await;
        assert_eq!(page.elements("Id").len(), 100);
        listed.extend(page.elements("Id"));
        next = page.element("NextContinuationToken");
    }
    assert_eq!(listed, ids);
    root(&gateway, "DELETE", "/source?inventory&id=0001", &[], "")
        .await
        .expect(204);
    root(&gateway, "DELETE", "/source", &[], "").await.expect(204);
    let remaining = gateway
        .metad
        .read(|rows| rows.rows::<InventoryName>(Column::Uploads, &KeyRange::prefix(b"R"), 1));
    assert!(remaining.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn other_account_can_opt_in_to_receive_inventories_but_never_access_logs() {
    let gateway = Gateway::start().await;
    for (name, bucket) in [("one", "/source"), ("two", "/target")] {
        let new = json!({"name": name, "access_key": name, "secret_key": "long enough"}).to_string();
        gateway
            .admin_client()
            .send("POST", "/v1/accounts", &[], new.as_bytes())
            .await
            .expect(200);
        send_as(&gateway, name, "PUT", bucket, &[], "").await.expect(200);
    }
    put(&gateway, "one", "a", &document("a"))
        .await
        .expect_error(403, "AccessDenied");
    let open = json!({"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/*"}});
    send_as(&gateway, "two", "PUT", "/target?policy", &[], &open.to_string())
        .await
        .expect(204);
    put(&gateway, "one", "a", &document("a")).await.expect(204);
    report(&gateway, "a").await;
    let file = format!("/target/{}", delivered(&gateway).await[0]);
    for (caller, status) in [("one", 403), ("two", 200)] {
        send_as(&gateway, caller, "GET", &file, &[], "")
            .await
            .expect(status);
    }
    log_to(&gateway, "one", TO_TARGET)
        .await
        .expect_error(400, "InvalidTargetBucketForLogging");
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_beyond_memory_limit_of_one_file_continue_in_next_file() {
    let gateway = start().await;
    root(&gateway, "PUT", "/source?versioning", &[], VERSIONING)
        .await
        .expect(200);
    // These are delete markers with long keys, which take 1.2 KB of memory each.
    let keys: Vec<String> = (0..15_000).map(|number| format!("in/{number:01000}")).collect();
    for batch in keys.chunks(1000) {
        let body = format!(
            "<Delete><Quiet>true</Quiet><Object><Key>{}</Key></Object></Delete>",
            batch.join("</Key></Object><Object><Key>")
        );
        let sum = Checksum::of(ChecksumAlgorithm::Crc32, body.as_bytes()).to_base64();
        root(
            &gateway,
            "POST",
            "/source?delete",
            &[("x-amz-checksum-crc32", &sum)],
            &body,
        )
        .await
        .expect(200);
    }
    put(&gateway, "root", "a", &document("a").replace("Current", "All"))
        .await
        .expect(204);
    let lines = report(&gateway, "a").await;
    assert!(lines.iter().map(|line| line.split('"').nth(3).unwrap()).eq(&keys));
    assert!(delivered(&gateway).await.concat().matches("/data/").count() > 1);
}
