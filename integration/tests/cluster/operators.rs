//! Admin rights are granted and revoked across gateways and open console sessions. `identities.rs` checks
//! them against every route.

use crate::console_sign_out::Browser;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ullage_admin_api::users::ListUsers;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::Cluster;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::settle;
use ullage_s3_client::signing::sha256_hex;

const SECRET: &str = "never-shown-secret";

fn keys(name: &str) -> Credentials {
    Credentials {
        access_key: name.to_owned(),
        secret_key: SECRET.to_owned(),
    }
}

pub(super) fn create(cluster: &Cluster, name: &str, rights: &str) -> anyhow::Result<Credentials> {
    cluster.admin(0).run(&[
        "user",
        "create",
        name,
        "--access-key",
        name,
        "--secret-key",
        SECRET,
        "--admin",
        rights,
        if rights == "none" {
            "--policy=readwrite"
        } else {
            "--policy=none"
        },
    ])?;
    Ok(keys(name))
}

/// Sends an IAM request as root, and returns one element of the response.
async fn iam(cluster: &Cluster, action: &str, element: &str) -> anyhow::Result<String> {
    let form = format!("Action={action}");
    let hash = sha256_hex(form.as_bytes());
    let mut request =
        Request::list_buckets().headers(&[("content-type", "application/x-www-form-urlencoded")]);
    request.method = "POST";
    request.payload_hash = &hash;
    let client = S3::for_iam(cluster.gateways[0].address, cluster.credentials().clone());
    let response = client.send(&request, Body::Bytes(form.as_bytes())).await?;
    response.element(element).with_context(|| response.text())
}

#[tokio::test(flavor = "multi_thread")]
async fn rights_apply_at_once_on_all_gateways_and_console_sessions() -> anyhow::Result<()> {
    let cluster = Cluster::start_default().await?;
    let other = cluster.admin_address(1);
    let olga = Admin::new(cluster.admin_address(0), create(&cluster, "olga", "full")?);
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("users.json");
    let apply = |rights: &str| -> anyhow::Result<String> {
        let document = json!({
            "users": [{"access_key": "vera", "secret_key": SECRET, "admin": rights}],
            "buckets": [{"name": "cellar"}],
        });
        std::fs::write(&path, document.to_string())?;
        olga.run(&["apply", &path.to_string_lossy()])
    };
    apply("readonly")?;
    ensure!(apply("readonly")?.contains("Nothing to change"));
    ensure!(
        olga.call(&ListUsers {})
            .await?
            .iter()
            .all(|user| user.policy == "none")
    );
    cluster
        .s3(0)
        .put("cellar", "key", Body::Bytes(SECRET.as_bytes()))
        .await?;

    let root = Browser::sign_in(other, cluster.credentials()).await?;
    let hook = json!({"kind": "webhook", "url": format!("http://{other}/{SECRET}"), "secret": SECRET});
    let (head, body) = root
        .send(other, "PUT", "v1/targets/hook", &hook.to_string())
        .await?;
    ensure!(head.status == 200 && body.contains(SECRET), "{body}");
    let vera = Browser::sign_in(other, &keys("vera")).await?;
    for route in ullage_admin_api::routes() {
        let target = format!(
            "{}?bucket=cellar&key=key&user=olga",
            route.path[1..].replace("{}", "cellar")
        );
        let (_, body) = vera.send(other, route.method, &target, "").await?;
        ensure!(!body.contains(SECRET), "{target}: {body}");
    }
    vera.check(other, "GET", "s3?bucket=cellar&key=key", 403).await?;

    for (rights, status, backup) in [("none", 403, 403), ("full", 200, 200), ("readonly", 200, 403)] {
        olga.run(&["user", "rights", "vera", rights])?;
        vera.check(other, "GET", "v1/targets", status).await?;
        vera.check(other, "DELETE", "v1/backup/progress", backup).await?;
        let (_, session) = vera.send(other, "GET", "session", "").await?;
        ensure!(serde_json::from_str::<Value>(&session)?["admin"] == rights);
    }

    // An unknown key blocks an increase by `apply`, but not a revocation.
    let added = iam(&cluster, "CreateAccessKey&UserName=vera", "AccessKeyId").await?;
    ensure!(apply("full").is_err_and(|error| format!("{error:#}").contains(&added)));
    apply("none")?;
    vera.check(other, "GET", "v1/targets", 403).await?;

    olga.run(&["backup", &directory.path().to_string_lossy()])?;
    settle::until(settle::deadline(), async || {
        for (gateway, words) in [
            (0, ["admin rights change", "olga", "vera", "readonly"]),
            (0, ["admin API read request", "olga", "/v1/backup", "done"]),
            (1, ["admin API read request", "vera", "/v1/fat/proof", "false"]),
        ] {
            let log = cluster.gateways[gateway].daemon.log()?;
            let is_record = |line: &str| words.iter().all(|word| line.contains(word));
            ensure!(log.lines().any(is_record), "no audit record has {words:?}");
        }
        check_dates(&cluster).await
    })
    .await?;

    olga.run(&["user", "delete", "olga"])?;
    create(&cluster, "olga", "none")?;
    let users = cluster.admin(1).call(&ListUsers {}).await?;
    ensure!(users.iter().all(|user| user.admin == "none"));
    Ok(())
}

/// IAM has changed `vera`, but not `olga`.
async fn check_dates(cluster: &Cluster) -> anyhow::Result<()> {
    for action in [
        "GetUser",
        "GetUser&UserName=olga",
        "GetUser&UserName=vera",
        "ListUsers",
        "ListAccessKeys&UserName=olga",
        "GetPolicy&PolicyArn=arn:aws:iam::aws:policy/AdministratorAccess",
    ] {
        let date = iam(cluster, action, "CreateDate").await?;
        ensure!(date.starts_with("20"), "{action}: {date}");
    }
    Ok(())
}
