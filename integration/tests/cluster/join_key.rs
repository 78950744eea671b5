//! Vendors that enrol with the join key. They can join concurrently and through any metadata node, provided
//! that their key matches that of the nodes. A man in the middle gains nothing.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::{CancellationToken, DropGuard};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::settle;
use ullage_protocol::enrol::{JoinReply, JoinRequest, JoinToken};
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::api::{Api, Route};
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::credentials::{Credentials, TlsKey};
use ullage_transport::identity::{Callers, Identity};
use ullage_transport::network::{Network as _, TokioNetwork};
use ullage_transport::server::{ServerLimits, serve};

use super::identities::AcceptAnyServer;

/// A join key file whose key can be replaced.
struct KeyFile {
    directory: tempfile::TempDir,
}

impl KeyFile {
    fn new() -> anyhow::Result<Self> {
        let file = Self {
            directory: tempfile::tempdir()?,
        };
        file.replace()?;
        Ok(file)
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("join-key")
    }

    /// Atomically replaces the key with a new one.
    fn replace(&self) -> anyhow::Result<()> {
        let fresh = self.directory.path().join("fresh");
        std::fs::write(&fresh, hex::encode(rand::random::<[u8; 32]>()))?;
        std::fs::set_permissions(&fresh, Permissions::from_mode(0o600))?;
        Ok(std::fs::rename(&fresh, self.path())?)
    }
}

/// Starts a cluster without vendors that accepts the join key in `file`.
async fn start(file: &KeyFile) -> anyhow::Result<Cluster> {
    Cluster::start(Plan {
        agents: Vec::new(),
        gateways: 1,
        metad_settings: format!("join_key_file = {:?}", file.path()),
        ..Plan::default()
    })
    .await
}

/// Prepares another vendor that has the join key in `file` and no join token.
fn add(cluster: &mut Cluster, file: &KeyFile) -> anyhow::Result<usize> {
    let index = cluster.add_agent(&AgentPlan {
        devices: 1,
        settings: format!("join_key_file = {:?}", file.path()),
        ..AgentPlan::default()
    })?;
    let settings = cluster.agents[index].settings();
    let text = std::fs::read_to_string(&settings)?;
    let without_token: String = text
        .lines()
        .filter(|line| !line.starts_with("join_token_file"))
        .map(|line| format!("{line}\n"))
        .collect();
    ensure!(
        text.len() > without_token.len(),
        "the settings have no join token to remove: {text}"
    );
    std::fs::write(&settings, without_token)?;
    Ok(index)
}

/// Starts a vendor, and checks that it fails with an error that contains each of `expected`.
async fn expect_startup_error(node: &mut Node, expected: &[&str]) -> anyhow::Result<()> {
    node.spawn()?;
    let result = node.wait_ready(ready_deadline()).await;
    let message = format!("{:#}", result.err().context("the vendor was allowed to join")?);
    for fragment in expected {
        ensure!(message.contains(fragment), "{fragment:?} not found in: {message}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_enrol_concurrently_with_matching_join_key() -> anyhow::Result<()> {
    let (file, other) = (KeyFile::new()?, KeyFile::new()?);
    let mut cluster = start(&file).await?;
    for _ in 0..6 {
        add(&mut cluster, &file)?;
    }
    for agent in &mut cluster.agents {
        agent.spawn()?;
    }
    for agent in &mut cluster.agents {
        agent.wait_ready(ready_deadline()).await?;
    }
    cluster.wait_for_vendors(6).await?;
    cluster.s3(0).create_bucket("cellar").await?;
    cluster.s3(0).put("cellar", "bottle", Body::Bytes(b"red")).await?;

    let wrong_key_vendor = add(&mut cluster, &other)?;
    let expected_error = [
        "rejected this join key",
        "join_key_file",
        "ullage admin invite vendor",
    ];
    expect_startup_error(&mut cluster.agents[wrong_key_vendor], &expected_error).await?;
    // Replace the key without a restart. Vendors that have already enrolled remain members and need no key.
    file.replace()?;
    let late = add(&mut cluster, &file)?;
    cluster.agents[late].restart().await?;
    let first = &mut cluster.agents[0];
    first.stop().await?;
    let settings = std::fs::read_to_string(first.settings())?;
    std::fs::write(
        first.settings(),
        settings.replace("join_key_file", "# join_key_file"),
    )?;
    first.restart().await?;
    cluster.wait_for_vendors(7).await?;
    let keyless_vendor = add(&mut cluster, &file)?;
    let settings = std::fs::read_to_string(cluster.agents[keyless_vendor].settings())?;
    let settings = settings.replace("join_key_file", "# join_key_file");
    std::fs::write(cluster.agents[keyless_vendor].settings(), settings)?;
    let neither = ["join_token_file", "join_key_file", "ullage admin invite vendor"];
    expect_startup_error(&mut cluster.agents[keyless_vendor], &neither).await
}

#[tokio::test(flavor = "multi_thread")]
async fn enrolment_fails_through_impostor_or_man_in_the_middle() -> anyhow::Result<()> {
    let file = KeyFile::new()?;
    let mut cluster = start(&file).await?;
    let proxy = InterceptingProxy::start(cluster.metads[0].address.to_string()).await?;
    let victim = add(&mut cluster, &file)?;
    let settings = cluster.agents[victim].settings();
    let text = std::fs::read_to_string(&settings)?;
    let set_metad_address = |address: &str| {
        let lines = text.lines().map(|line| match line.starts_with("metad = ") {
            true => format!("metad = [{address:?}]\n"),
            false => format!("{line}\n"),
        });
        std::fs::write(&settings, lines.collect::<String>())
    };
    let (impostor, _stop) = impostor().await?;
    set_metad_address(&impostor)?;
    let expected_error = ["does not have this join key", &impostor];
    expect_startup_error(&mut cluster.agents[victim], &expected_error).await?;
    set_metad_address(&proxy.address)?;
    let expected_error = ["rejected this join key", &proxy.address];
    expect_startup_error(&mut cluster.agents[victim], &expected_error).await?;
    ensure!(proxy.count() > 0, "no connection passed through the proxy");
    ensure!(cluster.admin(0).vendors()?.is_empty(), "a vendor was registered");
    // Without the impostor or the proxy, the same vendor enrols successfully.
    std::fs::write(&settings, &text)?;
    cluster.agents[victim].restart().await?;
    settle::until(settle::deadline(), async || {
        let vendors = cluster.admin(0).vendors()?;
        ensure!(vendors.len() == 1, "{vendors:?}");
        Ok(())
    })
    .await
}

#[test]
fn rejects_cluster_secret_or_short_key_as_join_key() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let secret = directory.path().join("secret");
    let write = |path: &Path, text: &str| -> anyhow::Result<()> {
        std::fs::write(path, text)?;
        Ok(std::fs::set_permissions(path, Permissions::from_mode(0o600))?)
    };
    write(&secret, &"5e".repeat(32))?;
    let short = directory.path().join("short");
    write(&short, &"5e".repeat(8))?;
    for (key, expected) in [
        (&secret, "this is the cluster secret"),
        (&short, "64 hexadecimal digits"),
    ] {
        let mut command = ullage(&[])?;
        command
            .args([
                "metad",
                "--listen",
                "127.0.0.1:0",
                "--admin-listen",
                "127.0.0.1:0",
            ])
            .args(["--peers", "127.0.0.1:1", "--advertise", "127.0.0.1:1"])
            .arg(crate::create_store_in(0)?)
            .arg("--data")
            .arg(directory.path().join("data"))
            .arg("--cluster-secret-file")
            .arg(&secret)
            .arg("--join-key-file")
            .arg(key);
        let output = output_within(&mut command, ready_deadline())?;
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.code() == Some(2), "{stderr}");
        ensure!(
            stderr.contains("join_key_file") && stderr.contains(expected),
            "{stderr}"
        );
        ensure!(!stderr.contains("5e5e"), "the error reveals a key: {stderr}");
    }
    Ok(())
}

/// Starts a fake metadata node of another cluster that invites every caller. Returns its address and a guard
/// that stops it when dropped.
async fn impostor() -> anyhow::Result<(String, DropGuard)> {
    let ca = CertificateAuthority::derive(&ClusterSecret::new([9; 32]))?;
    let credentials = Credentials::issued_by(&ca, Identity::Metad(1), SystemTime::now())?;
    let token = JoinToken {
        authority: ca.fingerprint().0,
        metad: Vec::new(),
        secret: [1; 32],
    };
    let route = Route {
        path: routes::JOIN,
        callers: Callers::ANYONE,
        body_bytes: 1024,
    };
    let api = Api::new(token).call(route, |token: JoinToken, _peer, request: JoinRequest| {
        // The only proof that the impostor has is the one that the vendor sent.
        let proof = request.proof;
        Box::pin(async move { Ok::<_, MetadError>(JoinReply { token, proof }) })
    });
    let listener = TokioNetwork.listen("127.0.0.1:0").await?;
    let address = listener.local_address()?.to_string();
    let stop = CancellationToken::new();
    let limits = ServerLimits::default();
    tokio::spawn(serve(
        listener,
        credentials,
        api.into_router(),
        limits,
        stop.clone(),
    ));
    Ok((address, stop.drop_guard()))
}

/// A man in the middle between vendors and a metadata node. It terminates TLS on both sides and forwards the
/// data.
struct InterceptingProxy {
    address: String,
    intercepted: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<()>,
}

impl InterceptingProxy {
    async fn start(metad: String) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        // The proxy presents itself as a metadata node of its own cluster.
        let ca = CertificateAuthority::derive(&ClusterSecret::new([9; 32]))?;
        let key = TlsKey::generate()?;
        let chain = ca.issue(Identity::Metad(1), &key.spki(), SystemTime::now())?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let certificates = [chain.leaf, chain.ca].map(CertificateDer::from).to_vec();
        let private = PrivatePkcs8KeyDer::from(key.to_pkcs8().to_vec()).into();
        let mut server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(certificates, private)?;
        server.alpn_protocols = vec![b"h2".to_vec()];
        let mut client = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAnyServer))
            .with_no_client_auth();
        client.alpn_protocols = vec![b"h2".to_vec()];
        let (acceptor, connector) = (
            TlsAcceptor::from(Arc::new(server)),
            TlsConnector::from(Arc::new(client)),
        );
        let intercepted = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&intercepted);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // Handling one connection at a time is enough.
                let forwarding = async {
                    let mut near = acceptor.accept(stream).await?;
                    let name = ServerName::try_from("nobody.internal")?;
                    let mut far = connector.connect(name, TcpStream::connect(&metad).await?).await?;
                    counted.fetch_add(1, SeqCst);
                    tokio::io::copy_bidirectional(&mut near, &mut far).await?;
                    anyhow::Ok(())
                };
                // It does not matter how a connection ends.
                drop(forwarding.await);
            }
        });
        Ok(Self {
            address,
            intercepted,
            task,
        })
    }

    /// Returns the number of connections that the proxy has intercepted.
    fn count(&self) -> usize {
        self.intercepted.load(SeqCst)
    }
}

impl Drop for InterceptingProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}
