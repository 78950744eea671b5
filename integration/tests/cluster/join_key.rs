//! Vendors that come by the join key: all at once, by any metadata node, as long as it is the nodes' key; and whoever stands
//! in between gets nothing.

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

use super::identities::Anybody;

/// A key file, which can be replaced.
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

    /// Puts another key there, in one step.
    fn replace(&self) -> anyhow::Result<()> {
        let fresh = self.directory.path().join("fresh");
        std::fs::write(&fresh, hex::encode(rand::random::<[u8; 32]>()))?;
        std::fs::set_permissions(&fresh, Permissions::from_mode(0o600))?;
        Ok(std::fs::rename(&fresh, self.path())?)
    }
}

/// A cluster without vendors that takes the key in `file`.
async fn start(file: &KeyFile) -> anyhow::Result<Cluster> {
    Cluster::start(Plan {
        agents: Vec::new(),
        gateways: 1,
        metad_settings: format!("join_key_file = {:?}", file.path()),
        ..Plan::default()
    })
    .await
}

/// One more vendor, with the key in `file` and no token.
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
    ensure!(text.len() > without_token.len(), "no token to take away: {text}");
    std::fs::write(&settings, without_token)?;
    Ok(index)
}

/// Starts a vendor that must end with words about `expected`.
async fn ends_with(node: &mut Node, expected: &[&str]) -> anyhow::Result<()> {
    node.spawn()?;
    let ended = node.wait_ready(ready_deadline()).await;
    let words = format!("{:#}", ended.err().context("the vendor was let in")?);
    for word in expected {
        ensure!(words.contains(word), "{word:?} is missing in: {words}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_come_in_at_once_by_the_key_of_the_metadata_nodes() -> anyhow::Result<()> {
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

    let stranger = add(&mut cluster, &other)?;
    let refused = [
        "does not take this join key",
        "join_key_file",
        "ullage admin invite vendor",
    ];
    ends_with(&mut cluster.agents[stranger], &refused).await?;
    // Another key takes the place of the first one, without a restart. Who is in stays, and needs none.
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
    let nothing = add(&mut cluster, &file)?;
    let settings = std::fs::read_to_string(cluster.agents[nothing].settings())?;
    let settings = settings.replace("join_key_file", "# join_key_file");
    std::fs::write(cluster.agents[nothing].settings(), settings)?;
    let neither = ["join_token_file", "join_key_file", "ullage admin invite vendor"];
    ends_with(&mut cluster.agents[nothing], &neither).await
}

#[tokio::test(flavor = "multi_thread")]
async fn who_stands_in_between_is_not_trusted_and_gets_no_vendor_in() -> anyhow::Result<()> {
    let file = KeyFile::new()?;
    let mut cluster = start(&file).await?;
    let between = Between::start(cluster.metads[0].address.to_string()).await?;
    let victim = add(&mut cluster, &file)?;
    let settings = cluster.agents[victim].settings();
    let text = std::fs::read_to_string(&settings)?;
    let asking = |address: &str| {
        let lines = text.lines().map(|line| match line.starts_with("metad = ") {
            true => format!("metad = [{address:?}]\n"),
            false => format!("{line}\n"),
        });
        std::fs::write(&settings, lines.collect::<String>())
    };
    let (impostor, _stop) = impostor().await?;
    asking(&impostor)?;
    let refused = ["does not have this join key", &impostor];
    ends_with(&mut cluster.agents[victim], &refused).await?;
    asking(&between.address)?;
    let refused = ["does not take this join key", &between.address];
    ends_with(&mut cluster.agents[victim], &refused).await?;
    ensure!(between.count() > 0, "nobody stood in between");
    ensure!(cluster.admin(0).vendors()?.is_empty(), "a vendor was registered");
    // It was they who were in the way.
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
fn a_cluster_secret_or_a_short_key_is_no_join_key() -> anyhow::Result<()> {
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
        (&secret, "it is the cluster secret"),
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
            .arg("--data")
            .arg(directory.path().join("data"))
            .arg("--cluster-secret-file")
            .arg(&secret)
            .arg("--join-key-file")
            .arg(key);
        let output = output_within(&mut command, ready_deadline())?;
        let words = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.code() == Some(2), "{words}");
        ensure!(
            words.contains("join_key_file") && words.contains(expected),
            "{words}"
        );
        ensure!(!words.contains("5e5e"), "a key is shown: {words}");
    }
    Ok(())
}

/// The address of somebody with a cluster of his own, who invites whoever comes, until the guard is dropped.
async fn impostor() -> anyhow::Result<(String, DropGuard)> {
    let authority = CertificateAuthority::derive(&ClusterSecret::new([9; 32]))?;
    let credentials = Credentials::issued_by(&authority, Identity::Metad(1), SystemTime::now())?;
    let token = JoinToken {
        authority: authority.fingerprint().0,
        metad: Vec::new(),
        secret: [1; 32],
    };
    let route = Route {
        path: routes::JOIN,
        callers: Callers::ANYONE,
        body_bytes: 1024,
    };
    let api = Api::new(token).call(route, |token: JoinToken, _peer, asked: JoinRequest| {
        // The only proof that he has is the vendor's own.
        let proof = asked.proof;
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

/// Somebody between vendors and a metadata node, who speaks TLS with both and passes on what they say.
struct Between {
    address: String,
    between: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<()>,
}

impl Between {
    async fn start(metad: String) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        // A cluster of its own, whose metadata node it is.
        let authority = CertificateAuthority::derive(&ClusterSecret::new([9; 32]))?;
        let key = TlsKey::generate()?;
        let chain = authority.issue(Identity::Metad(1), &key.spki(), SystemTime::now())?;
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
            .with_custom_certificate_verifier(Arc::new(Anybody))
            .with_no_client_auth();
        client.alpn_protocols = vec![b"h2".to_vec()];
        let (acceptor, connector) = (
            TlsAcceptor::from(Arc::new(server)),
            TlsConnector::from(Arc::new(client)),
        );
        let between = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&between);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // One after the other is enough.
                let passed = async {
                    let mut near = acceptor.accept(stream).await?;
                    let name = ServerName::try_from("nobody.internal")?;
                    let mut far = connector.connect(name, TcpStream::connect(&metad).await?).await?;
                    counted.fetch_add(1, SeqCst);
                    tokio::io::copy_bidirectional(&mut near, &mut far).await?;
                    anyhow::Ok(())
                };
                // How a connection ends is no matter.
                drop(passed.await);
            }
        });
        Ok(Self {
            address,
            between,
            task,
        })
    }

    /// How often it stood between two connections.
    fn count(&self) -> usize {
        self.between.load(SeqCst)
    }
}

impl Drop for Between {
    fn drop(&mut self) {
        self.task.abort();
    }
}
