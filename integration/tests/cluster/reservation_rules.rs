//! The rules of docs/using-s3/reservations.md that can be tested without a fault: permissions, what counts as used
//! space, and which vendors are eligible.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::{Admin, Reservation};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::settle;

use super::reservation_failover::{BUCKET, HEADER, MIB, holds, put, wait_until};

/// The largest vendor, but too expensive for STANDARD and far from the gateway.
const REMOTE: &str = "vendor-3";

fn expect_response(response: &Response, status: u16, text: &str) -> anyhow::Result<()> {
    let is_expected = response.status() == status && response.text().contains(text);
    ensure!(is_expected, "expected {status} {text}: {}", response.text());
    Ok(())
}

/// Creates a user or an account, and returns a client with its keys.
fn client(cluster: &Cluster, kind: &str, name: &str, options: &[&str]) -> anyhow::Result<S3> {
    let keys = Credentials {
        access_key: name.to_owned(),
        secret_key: "a secret long enough".to_owned(),
    };
    let create = [
        kind,
        "create",
        name,
        "--access-key",
        name,
        "--secret-key",
        &keys.secret_key,
    ];
    cluster.admin(0).run(&[&create[..], options].concat())?;
    Ok(S3::new(cluster.gateways[0].address, keys))
}

/// Sends a request to the reservation API on the S3 port.
async fn request(s3: &S3, method: &str, parameters: &[(&str, &str)]) -> anyhow::Result<Response> {
    let query = [&[("ullage-reservation", "")], parameters].concat();
    s3.send(&Request::object(method, "", "").query(&query), Body::Empty)
        .await
}

async fn reserve(s3: &S3, size: &str) -> anyhow::Result<Response> {
    request(s3, "POST", &[("size", size), ("for", "1h")]).await
}

fn id(response: Response) -> anyhow::Result<String> {
    response.expect(200)?.element("Id").context("no id")
}

fn create(admin: &Admin, size: &str, options: &[&str]) -> anyhow::Result<Reservation> {
    admin.reservation(&[&["reserve", "create", "--size", size, "--for", "1h"][..], options].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn reservations_follow_the_documented_rules() -> anyhow::Result<()> {
    // Small, so that the remote vendor has the most free space on a machine with little free disk space too.
    let local = AgentPlan {
        device_capacity: 1 << 30,
        ..AgentPlan::default()
    };
    let remote = AgentPlan {
        device_capacity: 8 << 30,
        price: 10,
        round_trip: Duration::from_millis(600),
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![local.clone(), local, remote],
        gateways: 1,
        // A late heartbeat on a loaded machine must not make a reservation fail.
        metad_settings: "vendors.stale_ms = 50000".to_owned(),
        ..Plan::default()
    })
    .await?;
    let admin = cluster.admin(0);
    admin.run(&[
        "class",
        "set",
        "STANDARD",
        "--copies",
        "2",
        "--chunk",
        "1MiB",
        "--max-price",
        "5",
    ])?;
    admin.run(&["class", "set", "ANY", "--copies", "2"])?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let anna = client(&cluster, "user", "anna", &["--policy=readwrite"])?;

    check_only_owner_and_root_have_access(&cluster, &anna).await?;
    check_only_stored_chunks_consume_reservation(&admin, &anna).await?;
    check_upload_uses_reservation_until_it_ends(&admin, &anna).await?;
    check_limits_apply_to_users_but_not_root(&cluster, &anna).await?;
    check_price_and_latency_constrain_vendors(&admin).await
}

async fn check_only_owner_and_root_have_access(cluster: &Cluster, anna: &S3) -> anyhow::Result<()> {
    let bert = client(cluster, "user", "bert", &["--policy=readwrite"])?;
    let reader = client(cluster, "user", "reader", &["--policy", "readonly"])?;
    expect_response(&reserve(&reader, "1MiB").await?, 403, "AccessDenied")?;
    let name = id(reserve(anna, "4MiB").await?)?;
    for (s3, is_visible) in [(anna, true), (&cluster.s3(0), true), (&bert, false)] {
        let list = request(s3, "GET", &[]).await?.expect(200)?.text();
        ensure!(list.contains(&name) == is_visible, "{list}");
    }
    let one = [("id", name.as_str())];
    for method in ["GET", "DELETE"] {
        expect_response(&request(&bert, method, &one).await?, 403, "AccessDenied")?;
    }
    expect_response(
        &put(&bert, "foreign", &[(HEADER, &name)]).await?,
        403,
        "AccessDenied",
    )?;
    let other_class = put(anna, "class", &[(HEADER, &name), ("x-amz-storage-class", "ANY")]).await?;
    expect_response(&other_class, 400, "InvalidStorageClass")?;
    expect_response(&other_class, 400, "storage class STANDARD")?;

    let extend = async |time| request(anna, "POST", &[("for", time), ("id", &name)]).await;
    let until = extend("30d").await?.expect(200)?.element("Until");
    ensure!(
        extend("1h").await?.expect(200)?.element("Until") == until,
        "a shorter extension changed the expiry time"
    );
    expect_response(&extend("367d").await?, 400, "366 days")?;
    request(anna, "DELETE", &one).await?.expect(204)?;
    expect_response(&request(anna, "GET", &one).await?, 200, "returned")?;

    for _ in 0..100 {
        reserve(&bert, "1").await?.expect(200)?;
    }
    expect_response(
        &reserve(&bert, "1").await?,
        400,
        "a user can have at most 100 at a time",
    )
}

async fn check_only_stored_chunks_consume_reservation(admin: &Admin, anna: &S3) -> anyhow::Result<()> {
    let name = create(admin, "3MiB", &["--user", "anna"])?.reservation;
    let headers = [(HEADER, name.as_str())];
    let small = Request::object("PUT", BUCKET, "small").headers(&headers);
    anna.send(&small, Body::Content(Content::new(1, "small", 4096)))
        .await?
        .expect(200)?;
    ensure!(
        admin.reservation(&["reserve", "show", &name])?.used == 0,
        "an inline object used reserved space"
    );

    // Each write overwrites the previous one, which does not return space to the reservation.
    let mut stored = 0;
    let used_up = loop {
        let response = put(anna, "overwritten", &headers).await?;
        if response.status() != 200 || stored > 8 {
            break response;
        }
        stored += 1;
    };
    expect_response(&used_up, 403, "ReservationUsedUp")?;
    ensure!(
        (4..=5).contains(&stored),
        "{stored} chunks were stored in a reservation of 3 with a margin of 2"
    );
    wait_until(admin, &name, |it| it.state == "used up" && it.used == it.bytes).await?;
    admin.run(&["reserve", "return", &name])?;
    anna.check(BUCKET, "overwritten", Content::new(1, "overwritten", MIB))
        .await
}

async fn check_upload_uses_reservation_until_it_ends(admin: &Admin, anna: &S3) -> anyhow::Result<()> {
    let name = create(admin, "16MiB", &["--user", "anna"])?.reservation;
    let headers = [(HEADER, name.as_str())];
    let begin = Request::object("POST", BUCKET, "parts")
        .query(&[("uploads", "")])
        .headers(&headers);
    let upload = anna.send(&begin, Body::Empty).await?.expect(200)?;
    let upload = upload.element("UploadId").context("no upload")?;
    let content = Content::new(1, "parts", 6 * MIB);
    let put_part = async |number, offset| {
        let query = [("partNumber", number), ("uploadId", upload.as_str())];
        let request = Request::object("PUT", BUCKET, "parts").query(&query);
        let body = Body::Content(content.part(offset, 5 * MIB));
        anyhow::Ok(anna.send(&request, body).await?.expect(200)?.etag())
    };
    let first = put_part("1", 0).await?;
    wait_until(admin, &name, |it| it.used > 4 * MIB).await?;
    admin.run(&["reserve", "return", &name])?;
    let second = put_part("2", 5 * MIB).await?;
    anna.complete_upload(BUCKET, "parts", &upload, &[first, second])
        .await?;
    anna.check(BUCKET, "parts", content).await
}

async fn check_limits_apply_to_users_but_not_root(cluster: &Cluster, anna: &S3) -> anyhow::Result<()> {
    let admin = cluster.admin(0);
    let exceeded = |response: Response| expect_response(&response, 403, "ReservationLimitExceeded");
    admin.run(&["reserve", "limit", "10MiB", "--user", "anna"])?;
    let name = id(reserve(anna, "6MiB").await?)?;
    exceeded(reserve(anna, "6MiB").await?)?;
    // Space that root reserves for the user counts towards the limit on the user's own requests.
    create(&admin, "20MiB", &["--user", "anna"])?;
    exceeded(reserve(anna, "1MiB").await?)?;
    exceeded(request(anna, "POST", &[("for", "2d"), ("id", &name)]).await?)?;
    admin.run(&["reserve", "limit", "1MiB", "--user", "anna"])?;
    let extended = admin.reservation(&["reserve", "extend", &name, "--for", "2d"])?;
    ensure!(extended.state == "active", "{extended:?}");
    admin.run(&["reserve", "limit", "inherit", "--user", "anna"])?;
    reserve(anna, "6MiB").await?.expect(200)?;

    let acme = client(cluster, "account", "acme", &[])?;
    admin.run(&["account", "quota", "acme", "--bytes", "10MiB"])?;
    reserve(&acme, "6MiB").await?.expect(200)?;
    exceeded(reserve(&acme, "6MiB").await?)
}

async fn check_price_and_latency_constrain_vendors(admin: &Admin) -> anyhow::Result<()> {
    let unconstrained = create(admin, "8MiB", &["--class", "ANY"])?;
    ensure!(holds(&unconstrained, REMOTE), "{unconstrained:?}");
    let cheap = create(admin, "8MiB", &["--class", "ANY", "--max-price", "5"])?;
    ensure!(!holds(&cheap, REMOTE), "{cheap:?}");
    admin.run(&["class", "set", "NEAR", "--copies", "2", "--max-latency", "400ms"])?;
    // The gateway measures round trips in the background.
    settle::until(settle::deadline(), async || {
        let near = create(admin, "8MiB", &["--class", "NEAR"])?;
        admin.run(&["reserve", "return", &near.reservation])?;
        ensure!(!holds(&near, REMOTE), "{near:?}");
        Ok(())
    })
    .await
}
