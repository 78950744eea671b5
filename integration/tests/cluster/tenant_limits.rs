//! A tenant's quota and reservation limit are enforced across gateways. Both survive a restart, as does the
//! record of when its access key was last used.

use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use ullage_integration::cluster::Cluster;
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, Response, S3, elements};
use ullage_integration::{seed, settle};
use ullage_s3_client::signing::ToSign;

const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
const DOCUMENT: &str = "
limits:
  reservations: 12.5%
  accounts:
    000000000001: {quota: 1MiB, reservations: 1073741824}
  users:
    000000000001/ann: {reservations: none}
";
const OBJECT_BYTES: u64 = 9000;
const OBJECTS_THAT_FIT: usize = 3;

async fn reserve(s3: &S3, bytes: u64) -> anyhow::Result<Response> {
    let size = bytes.to_string();
    let query = [
        ("ullage-reservation", ""),
        ("size", size.as_str()),
        ("for", "366d"),
    ];
    s3.send(&Request::object("POST", "", "").query(&query), Body::Empty)
        .await
}

fn ensure_rejected(response: &Response, code: &str) -> anyhow::Result<()> {
    ensure!(
        response.status() == 403 && response.element("Code").as_deref() == Some(code),
        "{}",
        response.text()
    );
    Ok(())
}

/// Returns when `access_key` was last used, and for which service.
async fn last_use(
    gateway: SocketAddr,
    keys: &Credentials,
    access_key: &str,
) -> anyhow::Result<(String, String)> {
    let (host, query) = (
        gateway.to_string(),
        format!("AccessKeyId={access_key}&Action=GetAccessKeyLastUsed"),
    );
    let request = ToSign {
        method: "GET",
        path: "/",
        query: &query,
        host: &host,
        headers: &[],
        payload_hash: EMPTY_SHA256,
    };
    let (date, authorization) = keys.signer("us-east-1", "iam").sign(&request);
    let head = format!(
        "GET /?{query} HTTP/1.1\r\nhost: {host}\r\nx-amz-content-sha256: {EMPTY_SHA256}\r\nx-amz-date: {date}\r\n\
         authorization: {authorization}\r\n\r\n"
    );
    let mut connection = Connection::open(gateway).await?;
    connection.send(head.into_bytes(), Body::Empty).await?;
    let mut head = connection.read_head(false).await?;
    let body = connection.read_body(&mut head).await?;
    let field = |name| {
        elements(&body, name)
            .pop()
            .with_context(|| String::from_utf8_lossy(&body).into_owned())
    };
    Ok((field("LastUsedDate")?, field("ServiceName")?))
}

#[tokio::test(flavor = "multi_thread")]
async fn tenant_cannot_take_all_space() -> anyhow::Result<()> {
    let seed = seed::announce("tenant_cannot_take_all_space");
    let mut cluster = Cluster::start_default().await?;
    let admin = cluster.admin(0);
    let keys = |name: &str| Credentials {
        access_key: name.to_owned(),
        secret_key: "a secret long enough".to_owned(),
    };
    let (owner, ann) = (keys("acme"), keys("ann"));
    let secret = owner.secret_key.as_str();
    admin.run(&[
        "account",
        "create",
        "acme",
        "--access-key",
        "acme",
        "--secret-key",
        secret,
    ])?;
    admin.run(&[
        "user",
        "create",
        "ann",
        "--policy=readwrite",
        "--account",
        "acme",
        "--access-key",
        "ann",
        "--secret-key",
        secret,
    ])?;
    let clients = [0, 1].map(|gateway| S3::new(cluster.gateways[gateway].address, ann.clone()));

    // The default limit leaves half of the free space to other tenants. The class STANDARD has two copies.
    ensure!(
        admin
            .run(&["reserve", "limit"])?
            .contains("50 % of the free space")
    );
    let free = admin
        .vendors()?
        .iter()
        .map(|vendor| vendor.room.free)
        .sum::<u64>()
        / 2;
    ensure_rejected(
        &reserve(&clients[0], free / 10 * 6).await?,
        "ReservationLimitExceeded",
    )?;
    reserve(&clients[0], free / 10 * 3).await?.expect(200)?;
    ensure_rejected(
        &reserve(&clients[1], free / 10 * 3).await?,
        "ReservationLimitExceeded",
    )?;
    admin.run(&["reserve", "limit", "90%", "--account", "acme"])?;
    reserve(&clients[1], free / 10 * 3).await?.expect(200)?;

    // Eight writers race through two gateways into two buckets.
    let quota = (OBJECT_BYTES * (OBJECTS_THAT_FIT as u64 + 1) - 1).to_string();
    admin.run(&["account", "quota", "acme", "--bytes", &quota])?;
    let buckets = ["first", "second"];
    for bucket in buckets {
        clients[0].create_bucket(bucket).await?;
    }
    let put = async |s3: &S3, racer: usize| {
        let key = racer.to_string();
        let body = Body::Content(Content::new(seed, &key, OBJECT_BYTES));
        s3.send(&Request::object("PUT", buckets[racer / 2 % 2], &key), body)
            .await
    };
    let responses =
        futures::future::try_join_all((0..8).map(|racer| put(&clients[racer % 2], racer))).await?;
    let (stored, rejected): (Vec<_>, Vec<_>) =
        responses.iter().partition(|response| response.status() == 200);
    ensure!(
        stored.len() == OBJECTS_THAT_FIT,
        "{} objects were stored",
        stored.len()
    );
    for response in rejected {
        ensure_rejected(response, "QuotaExceeded")?;
    }
    let table = admin.run(&["account", "list"])?;
    ensure!(table.contains(&quota) && table.contains("27000"), "{table}");

    let gateways = [clients[0].address(), clients[1].address()];
    last_use(gateways[0], &owner, "ann").await?;
    let used = last_use(gateways[1], &owner, "ann").await?;
    ensure!(used.1 == "s3", "{used:?}");
    cluster.kill_all()?;
    cluster.restart_all().await?;
    for gateway in gateways {
        let read = async || last_use(gateway, &owner, "ann").await;
        ensure!(settle::during(Fault::Restart, settle::deadline(), read).await? == used);
    }
    ensure_rejected(&put(&clients[0], 8).await?, "QuotaExceeded")?;
    ensure!(admin.run(&["reserve", "limit"])?.contains("90 %"));

    let document = tempfile::NamedTempFile::new()?;
    std::fs::write(&document, DOCUMENT)?;
    let apply = [
        "apply",
        document.path().to_str().context("the path is not valid UTF-8")?,
    ];
    admin.run(&apply)?;
    ensure!(admin.run(&apply)?.contains("Nothing to change"));
    let limits = admin.run(&["reserve", "limit"])?;
    for limit in ["12.5 %", "1.0 GiB", "000000000001/ann  none"] {
        ensure!(limits.contains(limit), "{limits}");
    }
    ensure!(admin.run(&["account", "list"])?.contains("1048576"));
    admin.run(&["account", "quota", "acme", "--none"])?;
    ensure!(!admin.run(&["account", "list"])?.contains("1048576"));
    settle::during(Fault::Restart, settle::deadline(), async || {
        put(&clients[1], 8).await?.expect(200)
    })
    .await?;
    Ok(())
}
