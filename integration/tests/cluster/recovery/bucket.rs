//! `ullage admin bucket recover`, as docs/operating/recover-a-bucket.md describes it.

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use std::time::{Duration, SystemTime};
use ullage_admin_api::recovery::{RecoverBucket, RecoveryOptions};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::process::visit_files;
use ullage_integration::s3::{Request, S3, content_md5};
use ullage_integration::settle;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_s3_protocol::time::UnixMs;

const BUCKET: &str = "cellar";
const MIB: u64 = 1 << 20;
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
type Headers = &'static [(&'static str, &'static str)];
/// The key is 32 zero bytes.
const SSE_C: Headers = &[
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    (
        "x-amz-server-side-encryption-customer-key",
        "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
    ),
    (
        "x-amz-server-side-encryption-customer-key-md5",
        "cLyPS3KoaSFGi/joRB3OUQ==",
    ),
];
const SSE_KMS: Headers = &[
    ("x-amz-server-side-encryption", "aws:kms"),
    ("x-amz-server-side-encryption-aws-kms-key-id", "alias/wine"),
];
const OBJECTS: [(&str, u64, Headers); 7] = [
    ("coded", MIB, &[("x-amz-storage-class", "STANDARD_IA")]),
    ("customer", 70_000, SSE_C),
    ("empty", 0, &[("x-amz-checksum-crc32", "AAAAAA==")]),
    (
        "held",
        100,
        &[
            ("x-amz-meta-year", "1961"),
            ("x-amz-tagging", "a=b"),
            ("content-type", "text/plain"),
        ],
    ),
    ("inline", 3000, &[]),
    ("kms", 70_000, SSE_KMS),
    ("multipart", 5 * MIB + 1000, &[]),
];

async fn start(metads: usize, agents: usize) -> anyhow::Result<Cluster> {
    let agents = vec![AgentPlan::default(); agents];
    let cluster = Cluster::start(Plan {
        metads,
        agents,
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    wait_for_backup(&cluster.admin(0))?;
    Ok(cluster)
}

/// Returns a time that is after all earlier writes and before all later ones.
pub(super) async fn mark_instant(admin: &Admin) -> anyhow::Result<UnixMs> {
    wait_for_backup(admin)?;
    let now = UnixMs(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
    tokio::time::sleep(Duration::from_millis(10)).await;
    Ok(now)
}

pub(crate) async fn mark_time(admin: &Admin) -> anyhow::Result<String> {
    Ok(mark_instant(admin).await?.iso8601())
}

/// Runs the command, checks its exit code against its output, and returns that.
fn recover(admin: &Admin, at: &str, options: &[&str]) -> anyhow::Result<Value> {
    let output = admin.output(&[&["--json", "bucket", "recover", BUCKET, "--at", at], options].concat())?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let report: Value = serde_json::from_slice(&output.stdout).with_context(|| stderr.to_string())?;
    ensure!(report["summary"]["finished"] == true, "{stderr}");
    ensure!(
        output.status.code() == Some(i32::from(report["summary"]["skipped"] != 0)),
        "{report}"
    );
    Ok(report)
}

fn expect_counts(report: &Value, expected: [u64; 3]) -> anyhow::Result<()> {
    let counts = ["recovered", "unchanged", "skipped"].map(|name| report["summary"][name].as_u64());
    ensure!(counts == expected.map(Some), "expected {expected:?}: {report}");
    Ok(())
}

fn expect_refusal(result: anyhow::Result<Value>, text: &str) -> anyhow::Result<()> {
    let error = result
        .err()
        .with_context(|| format!("expected a failure with {text:?}"))?;
    ensure!(error.to_string().contains(text), "{error}");
    Ok(())
}

async fn configure(s3: &S3, setting: &str, document: &str) -> anyhow::Result<()> {
    let query = [(setting, "")];
    let md5 = content_md5(document.as_bytes());
    let headers = [
        ("content-md5", md5.as_str()),
        ("x-amz-skip-destination-validation", "true"),
    ];
    let request = Request::object("PUT", BUCKET, "").query(&query).headers(&headers);
    let response = s3.send(&request, Body::Bytes(document.as_bytes())).await?;
    ensure!(response.status() < 300, "{}", response.text());
    Ok(())
}

/// Checks the bytes of all [`OBJECTS`], and returns their response headers.
async fn read_all(s3: &S3, bucket: &str) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for (key, bytes, written) in OBJECTS {
        let headers = if written == SSE_C {
            SSE_C
        } else {
            &[("x-amz-checksum-mode", "ENABLED")]
        };
        let response = s3
            .send(&Request::object("GET", bucket, key).headers(headers), Body::Empty)
            .await?
            .expect(200)?;
        ensure!(
            response.body == Content::new(0, key, bytes).to_vec(),
            "{key} has the wrong content"
        );
        let lines = response
            .head
            .headers()
            .map(|(name, value)| format!("{}: {value}", name.to_lowercase()));
        found.extend(lines.filter(|line| {
            !["date", "x-amz-request-id", "x-amz-id-2"]
                .iter()
                .any(|it| line.starts_with(it))
        }));
    }
    Ok(found)
}

/// Rotates the KEK, and removes the old one from the file.
async fn rotate_kek(cluster: &mut Cluster) -> anyhow::Result<()> {
    let new = "5a".repeat(32);
    let both = format!("{}\n{new}", std::fs::read_to_string(cluster.kek())?);
    std::fs::write(cluster.kek(), both)?;
    cluster.gateways[0].stop().await?;
    cluster.gateways[0].restart().await?;
    let admin = cluster.admin(0);
    settle::until(ready_deadline(), async || admin.run(&["kek", "rotate"])).await?;
    std::fs::write(cluster.kek(), new)?;
    cluster.gateways[0].stop().await?;
    cluster.gateways[0].restart().await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovers_every_kind_of_object_after_a_kek_rotation_under_load() -> anyhow::Result<()> {
    let mut cluster = start(1, 3).await?;
    let admin = cluster.admin(0);
    admin.run(&[
        "class",
        "set",
        "STANDARD_IA",
        "--data-shards",
        "2",
        "--parity-shards",
        "1",
    ])?;
    admin.run(&["kms", "create", "wine"])?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    s3.create_bucket("busy").await?;
    for (key, bytes, headers) in OBJECTS {
        let content = Content::new(0, key, bytes);
        let response = match key {
            "multipart" => s3.put_multipart(BUCKET, key, content, 5 * MIB).await?,
            _ => {
                s3.send(
                    &Request::object("PUT", BUCKET, key).headers(headers),
                    Body::Content(content),
                )
                .await?
            }
        };
        response.expect(200)?;
    }
    let expected = read_all(&s3, BUCKET).await?;
    let at = mark_time(&admin).await?;
    // The chunks of the larger objects are converted after that time, so the backup has outdated locations.
    admin.run(&[
        "class",
        "set",
        "STANDARD",
        "--data-shards",
        "2",
        "--parity-shards",
        "1",
    ])?;
    admin.wait_until_converted(settle::deadline()).await?;
    for (key, ..) in OBJECTS {
        s3.put(BUCKET, key, Body::Bytes(b"mistake")).await?.expect(200)?;
        if key != "kms" {
            s3.delete(BUCKET, key).await?.expect(204)?;
        }
    }
    admin.run(&["kms", "rotate", "wine"])?;
    rotate_kek(&mut cluster).await?;

    let operator = cluster.admin(0);
    let recovery = tokio::task::spawn_blocking(move || {
        let planned = operator.run(&[
            "bucket",
            "recover",
            BUCKET,
            "--at",
            &at,
            "--dry-run",
            "--overwrite",
        ])?;
        ensure!(
            planned.contains("multipart: would be recovered") && planned.contains("Would recover 7 objects"),
            "{planned}"
        );
        expect_counts(&recover(&operator, &at, &["--prefix", "c"])?, [2, 0, 0])?;
        let report = recover(&operator, &at, &[])?;
        expect_counts(&report, [4, 2, 1])?;
        ensure!(
            report["objects"][0]["key"] == "kms" && report["objects"][0]["result"] == "newer",
            "{report}"
        );
        expect_counts(&recover(&operator, &at, &["--overwrite", "--yes"])?, [1, 6, 0])?;
        expect_counts(&recover(&operator, &at, &["--to", "second"])?, [7, 0, 0])?;
        expect_refusal(recover(&operator, "2d ago", &[]), "backup")
    });
    let s3 = cluster.s3(0);
    while !recovery.is_finished() {
        let content = Content::new(0, "busy", 20_000);
        s3.put("busy", "busy", Body::Content(content))
            .await?
            .expect(200)?;
        s3.check("busy", "busy", content).await?;
    }
    recovery.await??;
    for bucket in [BUCKET, "second"] {
        let found = read_all(&s3, bucket).await?;
        ensure!(found == expected, "{found:?} instead of {expected:?}");
    }
    Ok(())
}

fn has_scratch(cluster: &Cluster, metad: usize) -> bool {
    let mut found = false;
    visit_files(&cluster.metads[metad].data(), &mut |path| {
        found |= path.to_string_lossy().contains("seed-recover")
    });
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_is_repeatable_after_a_kill_of_the_leader_and_the_gateway() -> anyhow::Result<()> {
    // More than one step recovers.
    const COUNT: u64 = 1200;
    let mut cluster = start(3, 2).await?;
    let admin = cluster.admin(0);
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    configure(&s3, "versioning", VERSIONING).await?;
    let content =
        |number: u64| Content::new(number, "", if number.is_multiple_of(100) { 20_000 } else { 20 });
    let put = async |number: u64| {
        s3.put(BUCKET, &number.to_string(), Body::Content(content(number)))
            .await?
            .expect(200)
            .map(drop)
    };
    stream::iter(0..COUNT)
        .map(&put)
        .buffer_unordered(16)
        .try_collect::<()>()
        .await?;
    let at = mark_time(&admin).await?;
    let delete = async |number: u64| {
        s3.delete(BUCKET, &number.to_string())
            .await?
            .expect(204)
            .map(drop)
    };
    stream::iter(0..COUNT)
        .map(&delete)
        .buffer_unordered(16)
        .try_collect::<()>()
        .await?;

    // This client stops for good after its first objects, like a command that is killed.
    let request = RecoverBucket {
        bucket: BUCKET.to_owned(),
        body: RecoveryOptions {
            at: at.clone(),
            ..RecoveryOptions::default()
        },
    };
    settle::until(settle::deadline(), async || {
        let step = admin.call(&request).await?;
        ensure!(step.recovered > 0, "{step:?}");
        Ok(())
    })
    .await?;
    let done = admin.bucket(BUCKET)?.versions - COUNT;
    let leader = cluster.leader(0)?;
    ensure!(done < COUNT && has_scratch(&cluster, leader));
    cluster.metads[leader].kill()?;
    cluster.gateways[0].kill()?;
    cluster.gateways[0].restart().await?;
    expect_counts(&recover(&admin, &at, &[])?, [COUNT - done, done, 0])?;
    expect_counts(&recover(&admin, &at, &[])?, [0, COUNT, 0])?;
    let usage: Value = admin.json(&["bucket", "show", BUCKET])?;
    ensure!(
        usage["objects"] == COUNT && usage["versions"] == 2 * COUNT,
        "{usage}"
    );
    let s3 = cluster.s3(0);
    for number in (0..COUNT).step_by(50) {
        s3.check(BUCKET, &number.to_string(), content(number)).await?;
    }
    cluster.metads[leader].restart().await?;
    ensure!(!has_scratch(&cluster, leader));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_version_keeps_its_id_and_is_replicated_and_announced() -> anyhow::Result<()> {
    let cluster = start(1, 2).await?;
    let admin = cluster.admin(0);
    // The targets never respond, so that their queues count the changes.
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?);
    let secret = cluster.kek().with_file_name("target-secret");
    std::fs::write(&secret, "secret")?;
    let secret = secret.display().to_string();
    admin.run(&[
        "target",
        "add",
        "s3",
        "far",
        &url,
        "--bucket",
        "far",
        "--access-key",
        "far",
        "--secret-file",
        &secret,
    ])?;
    admin.run(&["target", "add", "webhook", "hook", &url])?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    configure(&s3, "versioning", VERSIONING).await?;
    let mut versions = Vec::new();
    for body in [b"old", b"new"] {
        let response = s3.put(BUCKET, "a", Body::Bytes(body)).await?;
        versions.push(
            response
                .head
                .header("x-amz-version-id")
                .context("no version ID")?
                .to_owned(),
        );
    }
    let before_replication = mark_time(&admin).await?;
    let rule = "<Rule><Prefix/><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::far</Bucket></Destination></Rule>";
    configure(
        &s3,
        "replication",
        &format!("<ReplicationConfiguration><Role/>{rule}</ReplicationConfiguration>"),
    )
    .await?;
    let rule = "<QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue><Event>s3:ObjectCreated:Copy</Event></QueueConfiguration>";
    configure(
        &s3,
        "notification",
        &format!("<NotificationConfiguration>{rule}</NotificationConfiguration>"),
    )
    .await?;
    let at = mark_time(&admin).await?;
    for version in &versions {
        s3.send(
            &Request::object("DELETE", BUCKET, "a").query(&[("versionId", version)]),
            Body::Empty,
        )
        .await?
        .expect(204)?;
    }
    expect_refusal(recover(&admin, &before_replication, &[]), "replication rules")?;
    expect_counts(&recover(&admin, &at, &[])?, [2, 0, 0])?;
    for (version, body) in versions.iter().zip(["old", "new"]) {
        let response = s3
            .send(
                &Request::object("GET", BUCKET, "a").query(&[("versionId", version)]),
                Body::Empty,
            )
            .await?;
        ensure!(response.text() == body);
    }
    let targets: Value = admin.json(&["target", "list"])?;
    ensure!(
        targets[0]["waiting"] == 1 && targets[1]["waiting"] == 1,
        "{targets}"
    );
    Ok(())
}

/// Runs a command that creates a user or an account, and returns a client with its keys.
fn client(cluster: &Cluster, command: &[&str]) -> anyhow::Result<S3> {
    let created: Value = cluster.admin(0).json(command)?;
    let field = |name: &str| {
        created[name]
            .as_str()
            .map(str::to_owned)
            .with_context(|| created.to_string())
    };
    let keys = Credentials {
        access_key: field("access_key")?,
        secret_key: field("secret_key")?,
    };
    Ok(S3::new(cluster.gateways[0].address, keys))
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_objects_are_never_more_widely_readable() -> anyhow::Result<()> {
    let cluster = start(1, 2).await?;
    let admin = cluster.admin(0);
    let owner = client(&cluster, &["account", "create", "winery"])?;
    let rival = client(&cluster, &["account", "create", "brewery"])?;
    let clerk = client(
        &cluster,
        &[
            "user",
            "create",
            "clerk",
            "--account",
            "winery",
            "--policy",
            "readonly",
        ],
    )?;
    let policy = |effect: &str| {
        format!(
            r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"{effect}","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::{BUCKET}/secret"}}]}}"#
        )
    };
    owner.create_bucket(BUCKET).await?.expect(200)?;
    configure(&owner, "policy", &policy("Deny")).await?;
    let content = Content::new(0, "recipe", 20_000);
    for key in ["open", "secret"] {
        owner
            .put(BUCKET, key, Body::Content(content))
            .await?
            .expect(200)?;
    }
    let at = mark_time(&admin).await?;
    for key in ["open", "secret"] {
        owner.delete(BUCKET, key).await?.expect(204)?;
    }
    expect_refusal(
        recover(&admin, &at, &["--to", "Not_Valid"]),
        "not a valid bucket name",
    )?;
    expect_refusal(
        recover(&admin, "1h ago", &[]),
        "before the oldest metadata backup",
    )?;
    let tenant = Admin::new(cluster.admin_address(0), owner.credentials().clone());
    expect_refusal(recover(&tenant, &at, &[]), "root keys")?;
    configure(&owner, "policy", &policy("Allow")).await?;
    expect_refusal(recover(&admin, &at, &[]), "bucket policy has changed")?;
    owner.delete(BUCKET, "").await?.expect(204)?;
    rival.create_bucket(BUCKET).await?.expect(200)?;
    expect_refusal(recover(&admin, &at, &[]), "another account")?;

    expect_counts(&recover(&admin, &at, &["--to", "second"])?, [2, 0, 0])?;
    cluster.s3(0).check("second", "secret", content).await?;
    for user in [&owner, &clerk, &rival] {
        user.get("second", "secret").await?.expect(403)?;
    }
    let open = Request::object("DELETE", "second", "").query(&[("policy", "")]);
    owner.send(&open, Body::Empty).await?.expect(204)?;
    owner.check("second", "secret", content).await?;

    rival.delete(BUCKET, "").await?.expect(204)?;
    expect_counts(&recover(&admin, &at, &[])?, [2, 0, 0])?;
    clerk.check(BUCKET, "open", content).await?;
    clerk.get(BUCKET, "secret").await?.expect(403)?;
    rival.get(BUCKET, "open").await?.expect(403)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn skips_inline_objects_that_were_moved_and_checked_out() -> anyhow::Result<()> {
    let cluster = start(1, 2).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    s3.create_bucket(BUCKET).await?;
    s3.create_bucket("attic").await?;
    let objects = [("copied", 100), ("held", 100), ("inline", 3000)];
    for (key, bytes) in objects {
        s3.put(BUCKET, key, Body::Content(Content::new(1, key, bytes)))
            .await?;
    }
    let at = mark_time(&admin).await?;

    let directory = tempfile::tempdir()?;
    let endpoint = format!("http://{}", s3.address());
    for (key, _) in objects {
        let source = format!("{BUCKET}/{key}");
        let headers = [("x-amz-copy-source", source.as_str())];
        s3.send(
            &Request::object("PUT", "attic", key).headers(&headers),
            Body::Empty,
        )
        .await?
        .expect(200)?;
        // A user who can only read an object must not be able to prevent its recovery.
        if key != "copied" {
            s3.delete(BUCKET, key).await?;
        }
        let file = directory.path().join(key).display().to_string();
        admin.run(&["checkout", &format!("attic/{key}"), &file, "--s3", &endpoint])?;
    }
    s3.delete(BUCKET, "copied").await?;
    expect_counts(&recover(&admin, &at, &[])?, [1, 0, 2])?;
    ensure!(s3.list_keys(BUCKET, "").await? == ["copied"]);
    Ok(())
}
