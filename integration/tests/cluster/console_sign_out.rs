//! A console sign-out applies to every gateway, and survives restarts and a loss of the metadata quorum.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::net::SocketAddr;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::{Body, Connection, Head};
use ullage_integration::settle;

#[derive(Default)]
pub(super) struct Browser {
    cookie: String,
    token: String,
}

impl Browser {
    pub(super) async fn sign_in(gateway: SocketAddr, keys: &Credentials) -> anyhow::Result<Self> {
        let keys = json!({"access_key": keys.access_key, "secret_key": keys.secret_key}).to_string();
        let (head, body) = Self::default().send(gateway, "POST", "session", &keys).await?;
        let cookie = head.header("set-cookie").and_then(|it| it.split(';').next());
        let session: Value = serde_json::from_str(&body)?;
        Ok(Self {
            cookie: cookie.context(body)?.to_owned(),
            token: session["token"].as_str().context("no token")?.to_owned(),
        })
    }

    /// Uses the same host name for all gateways, as a load balancer does.
    pub(super) async fn send(
        &self,
        gateway: SocketAddr,
        method: &str,
        route: &str,
        body: &str,
    ) -> anyhow::Result<(Head, String)> {
        let request = format!(
            "{method} /console/api/{route} HTTP/1.1\r\nhost: console.test\r\ncookie: {}\r\n\
             x-ullage-token: {}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            self.cookie,
            self.token,
            body.len()
        );
        let mut connection = Connection::open(gateway).await?;
        connection.send(request.into_bytes(), Body::Empty).await?;
        let mut head = connection.read_head(false).await?;
        let body = connection.read_body(&mut head).await?;
        Ok((head, String::from_utf8(body)?))
    }

    pub(super) async fn check(
        &self,
        gateway: SocketAddr,
        method: &str,
        route: &str,
        status: u16,
    ) -> anyhow::Result<()> {
        let (head, body) = self.send(gateway, method, route, "").await?;
        ensure!(
            head.status == status,
            "{method} {route}: expected {status}, got {}: {body}",
            head.status
        );
        Ok(())
    }

    async fn wait_until_rejected(&self, gateway: SocketAddr) -> anyhow::Result<()> {
        settle::until(settle::deadline(), async || {
            self.check(gateway, "GET", "session", 401).await
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_out_holds_on_all_gateways() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default()],
        copies: 1,
        ..Plan::default()
    })
    .await?;
    let root = cluster.credentials().clone();
    let (first, second) = (cluster.admin_address(0), cluster.admin_address(1));
    let kept = Browser::sign_in(first, &root).await?;
    let ended = Browser::sign_in(first, &root).await?;
    ended.check(second, "GET", "s3", 200).await?;
    ended.check(first, "DELETE", "session", 200).await?;
    ended.wait_until_rejected(second).await?;

    // A tenant that overflows its row ends only its own older sessions, and revives none.
    let tenant = Credentials {
        access_key: "acme".to_owned(),
        secret_key: "a secret long enough".to_owned(),
    };
    let secret = tenant.secret_key.as_str();
    cluster.admin(0).run(&[
        "account",
        "create",
        "acme",
        "--access-key",
        "acme",
        "--secret-key",
        secret,
    ])?;
    let oldest = Browser::sign_in(first, &tenant).await?;
    let evicted = Browser::sign_in(first, &tenant).await?;
    evicted.check(first, "DELETE", "session", 200).await?;
    oldest.check(second, "GET", "s3", 200).await?;
    for _ in 0..256 {
        let browser = Browser::sign_in(first, &tenant).await?;
        browser.check(first, "DELETE", "session", 200).await?;
    }
    oldest.wait_until_rejected(second).await?;
    let newest = Browser::sign_in(first, &tenant).await?;

    cluster.gateways[0].kill()?;
    cluster.gateways[0].restart().await?;
    let first = cluster.admin_address(0);
    for (browser, status) in [(&ended, 401), (&evicted, 401), (&kept, 200), (&newest, 200)] {
        browser.check(first, "GET", "s3", status).await?;
    }

    for node in &mut cluster.metads[..2] {
        node.kill()?;
    }
    settle::until(settle::deadline(), async || {
        let (head, body) = kept.send(first, "GET", "v1/status", "").await?;
        ensure!(
            head.status == 503 && body.contains("metadata_no_quorum"),
            "{body}"
        );
        Ok(())
    })
    .await?;
    ended.check(second, "GET", "v1/status", 401).await?;
    kept.check(first, "DELETE", "session", 200).await?;
    kept.check(first, "GET", "v1/status", 401).await?;
    // A presigned link needs no metadata, but would outlast the outage.
    kept.check(second, "POST", "link", 503).await?;
    for node in &mut cluster.metads[..2] {
        node.spawn()?;
    }
    kept.wait_until_rejected(second).await
}
