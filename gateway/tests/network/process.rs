//! Tests that run the whole gateway as the real process does.

use super::{Cluster, until, unused_address};
use crate::support::metad::CLUSTER_SECRET;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;
use ullage_gateway::config::{GatewayConfig, Secret};
use ullage_gateway::{Environment, run};
use ullage_gateway_core::error::Error;
use ullage_model::fat::query;
use ullage_model::fat::rows::SessionState;
use ullage_model::rejection::Rejection;

fn secret_file(directory: &Path, name: &str, bytes: [u8; 32]) -> PathBuf {
    use std::io::Write as _;
    let path = directory.join(name);
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)
        .unwrap();
    writeln!(file, "{}", hex::encode(bytes)).unwrap();
    path
}

async fn free_port() -> SocketAddr {
    unused_address().await.parse().unwrap()
}

async fn config(directory: &Path, metad: Vec<String>) -> GatewayConfig {
    GatewayConfig {
        data: Some(directory.to_owned()),
        listen: free_port().await,
        admin_listen: free_port().await,
        metad,
        cluster_secret_file: Some(secret_file(directory, "cluster-secret", CLUSTER_SECRET)),
        kek_file: Some(secret_file(directory, "kek", [7; 32])),
        root_access_key: Some("AKROOT".to_owned()),
        root_secret_key: Some(Secret::from("a secret of the tests".to_owned())),
        ..GatewayConfig::default()
    }
}

/// Returns the response to a GET in lower case, or `None` if nothing is listening.
async fn get(address: SocketAddr, target: &str) -> Option<String> {
    let mut stream = tokio::net::TcpStream::connect(address).await.ok()?;
    let request = format!("GET {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    Some(response.to_lowercase())
}

async fn until_ready(address: SocketAddr, status: &str) -> String {
    let started = Instant::now();
    loop {
        if let Some(response) = get(address, "/health/ready").await
            && response.starts_with(&format!("http/1.1 {status}"))
        {
            return response;
        }
        assert!(
            started.elapsed() < Duration::from_secs(30),
            "timed out waiting for readiness status {status}"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_listens_before_metad_responds_and_ends_its_session_on_shutdown() {
    let cluster = Cluster::start(3, 1).await;
    let directory = tempfile::tempdir().unwrap();
    let node = &cluster.nodes[0];
    node.1.hangs.store(true, std::sync::atomic::Ordering::SeqCst);
    let config = config(directory.path(), vec![node.0.address.clone()]).await;
    let (s3, admin) = (config.listen, config.admin_listen);
    let stop = CancellationToken::new();
    let running = tokio::spawn(run(
        config,
        Environment::real(),
        ullage_gateway_admin::start,
        stop.clone(),
    ));
    until_ready(admin, "503").await;
    let early = get(s3, "/").await.unwrap();
    assert!(
        early.starts_with("http/1.1 503") && early.contains("retry-after"),
        "{early}"
    );
    assert!(
        get(admin, "/health/live")
            .await
            .unwrap()
            .starts_with("http/1.1 200")
    );

    node.1.hangs.store(false, std::sync::atomic::Ordering::SeqCst);
    until_ready(admin, "200").await;
    assert!(
        get(s3, "/").await.unwrap().starts_with("http/1.1 403"),
        "unsigned"
    );
    let live = || {
        let sessions = cluster.metad.read(|rows| query::sessions(rows).unwrap());
        sessions
            .iter()
            .filter(|row| row.state == SessionState::Live && row.gateway.contains(&s3.to_string()))
            .count()
    };
    assert!(live() > 0);
    stop.cancel();
    running.await.unwrap().unwrap();
    // Calls that hung may have opened other sessions. Those end only by timing out.
    until("timed out waiting for the gateway's session to end", || {
        live() <= 1
    })
    .await;
    assert!(get(s3, "/").await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_can_be_stopped_while_waiting_for_the_metadata_service() {
    let directory = tempfile::tempdir().unwrap();
    let config = config(directory.path(), vec![unused_address().await]).await;
    let admin = config.admin_listen;
    let stop = CancellationToken::new();
    let running = tokio::spawn(run(
        config,
        Environment::real(),
        ullage_gateway_admin::start,
        stop.clone(),
    ));
    until_ready(admin, "503").await;
    stop.cancel();
    running.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_configuration_is_reported_at_startup() {
    let cluster = Cluster::start(2, 1).await;
    cluster.gateway(&cluster.addresses()).await;
    let directory = tempfile::tempdir().unwrap();
    let good = config(directory.path(), cluster.addresses()).await;
    let run = |config| {
        run(
            config,
            Environment::real(),
            ullage_gateway_admin::start,
            CancellationToken::new(),
        )
    };
    let without = |change: fn(&mut GatewayConfig)| {
        let mut config = good.clone();
        change(&mut config);
        config
    };
    for (config, setting) in [
        (without(|it| it.kek_file = None), "kek_file"),
        (without(|it| it.cluster_secret_file = None), "cluster_secret_file"),
        (without(|it| it.metad.clear()), "metad"),
        (
            without(|it| {
                it.root_access_key = None;
                it.root_secret_key = None;
            }),
            "root_access_key",
        ),
    ] {
        let error = run(config).await.unwrap_err().to_string();
        assert!(error.contains(setting), "{setting}: {error}");
    }
    let other = secret_file(directory.path(), "other-kek", [8; 32]);
    let mut config = good.clone();
    config.kek_file = Some(other);
    let error = run(config).await.unwrap_err();
    assert!(
        matches!(&error, Error::Rejected(Rejection::Invalid(reason)) if reason.contains("sealed under KEK")),
        "{error:?}"
    );
}
