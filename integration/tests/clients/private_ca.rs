//! External services whose certificates come from a private CA: an OpenID Connect issuer that behaves like
//! the Kubernetes API server, and a NATS server that requires TLS.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;
use ullage_integration::clients::{find, skip};
use ullage_integration::daemon;
use ullage_integration::single_server::SingleServer;

use crate::tls::TestCa;
use crate::{WorkDir, script};

fn run(
    test: &str,
    store: &SingleServer,
    work: &WorkDir,
    program: &str,
    argument: &str,
) -> anyhow::Result<()> {
    let Some(python) = store.client(test, "python") else {
        return Ok(());
    };
    let python = python
        .with_env("ULLAGE_BIN", &daemon::binary()?.to_string_lossy())
        .with_env("ULLAGE_ADMIN_ENDPOINT", &store.admin_address().to_string());
    let printed = work.run(&python, &[&script(program).to_string_lossy(), argument])?;
    assert_eq!(printed.lines().last(), Some("all checks passed"), "{printed}");
    Ok(())
}

async fn start_with_issuers(work: &WorkDir, issuers: &str) -> anyhow::Result<SingleServer> {
    SingleServer::start(&[
        &format!("--oidc-issuers={issuers}"),
        &format!("--oidc-ca-file={}", work.path("root.pem").display()),
        &format!("--oidc-token-file={}", work.path("token").display()),
    ])
    .await
}

fn write_token(work: &WorkDir, issuer: &str) -> std::io::Result<()> {
    let parts = [
        json!({"alg": "RS256"}),
        json!({"iss": issuer}),
        json!("signature"),
    ];
    let token = parts
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    std::fs::write(work.path("token"), token + "\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_fetched_from_an_issuer_with_a_private_ca_and_a_bearer_token() -> anyhow::Result<()> {
    let test = "keys_are_fetched_from_an_issuer_with_a_private_ca_and_a_bearer_token";
    let work = WorkDir::new()?;
    let Some(ca) = TestCa::new(test, work.directory.path())? else {
        return Ok(());
    };
    // The issuer gets its own address, so that it can use a port that is known before it starts.
    let host = format!("127.22.{}.{}", rand::random::<u8>(), rand::random_range(1..=254));
    ca.issue_server_certificate_for("issuer", &format!("IP:{host}"))?;
    write_token(&work, &format!("https://{host}:16443/cluster"))?;
    let issuers = format!("https://{host}:16443/cluster,https://{host}:16443/other");
    let store = start_with_issuers(&work, &issuers).await?;
    run(test, &store, &work, "features/private_issuer.py", &host)
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_oidc_files_are_rejected_at_start() -> anyhow::Result<()> {
    let work = WorkDir::new()?;
    if TestCa::new("unusable_oidc_files_are_rejected_at_start", work.directory.path())?.is_none() {
        return Ok(());
    }
    let rejected = async |expected: &str| {
        let started = start_with_issuers(&work, "https://127.0.0.1/listed").await;
        let message = format!(
            "{:#}",
            started
                .err()
                .context("the store started, but should have failed")?
        );
        assert!(
            message.contains(expected) && !message.contains("hush"),
            "{message}"
        );
        anyhow::Ok(())
    };
    write_token(&work, "https://127.0.0.1/unlisted")?;
    rejected("https://127.0.0.1/unlisted: add that URL to oidc_issuers").await?;
    write_token(&work, "http://127.0.0.1/listed")?;
    rejected("only to an https:// issuer").await?;
    std::fs::write(work.path("token"), "hush")?;
    rejected("expected a JWT").await?;
    std::fs::write(work.path("root.pem"), "hush")?;
    rejected("no certificate in PEM form").await
}

#[tokio::test(flavor = "multi_thread")]
async fn nats_server_certificate_is_verified_by_host_name() -> anyhow::Result<()> {
    let test = "nats_server_certificate_is_verified_by_host_name";
    let Some(server) = find("nats-server").or_else(|| find("/usr/sbin/nats-server")) else {
        skip(
            test,
            "nats-server is not installed (`make test-tools` installs it)",
        );
        return Ok(());
    };
    let work = WorkDir::new()?;
    let Some(ca) = TestCa::new(test, work.directory.path())? else {
        return Ok(());
    };
    ca.issue_server_certificate_for("nats", "DNS:localhost")?;
    let roots = work.path("root.pem").to_string_lossy().into_owned();
    let mut store = SingleServer::plan(&[])?;
    store.environment.push(("SSL_CERT_FILE".to_owned(), roots));
    store.restart().await?;
    run(
        test,
        &store,
        &work,
        "features/nats_tls.py",
        &server.to_string_lossy(),
    )
}
