//! Outbound-only vendors on loopback: reads and writes, repair through a gateway, restarts, a leader change,
//! access checks on the vendor port, and findings.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::{metrics, seed, settle};
use ullage_model::codec;
use ullage_model::health::Code;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::routes;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::TokioNetwork;
use ullage_transport::reverse::preamble;

const BUCKET: &str = "outbound";
const VENDOR_PORT: u16 = 9330;
/// The maximum number of unauthenticated connections that a gateway keeps open.
const HANDSHAKES_MAX: usize = 512;
const RELAYS_PER_SENDER: usize = 8;

fn outbound_agent() -> AgentPlan {
    AgentPlan {
        devices: 1,
        outbound_only: true,
        ..AgentPlan::default()
    }
}

async fn metric(node: &Node, name: &str) -> anyhow::Result<f64> {
    let page = node.daemon.metrics().await?;
    metrics::sum(&page, name, "").with_context(|| format!("{} has no {name}", node.name))
}

async fn wait_for_connections(cluster: &Cluster, vendors: u8) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        for gateway in &cluster.gateways {
            let connected = metric(gateway, "ullage_gateway_vendors_connected").await?;
            ensure!(
                (connected - f64::from(vendors)).abs() < 0.5,
                "{} has {connected} vendors",
                gateway.name
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn outbound_only_vendors_store_serve_and_repair() -> anyhow::Result<()> {
    let seed = seed::announce("outbound_only_vendors_store_serve_and_repair");
    let mut cluster = Cluster::start(Plan {
        metads: 3,
        agents: vec![outbound_agent(); 3],
        ..Plan::default()
    })
    .await?;
    for agent in &cluster.agents {
        ensure!(
            TcpStream::connect(agent.address).await.is_err(),
            "{} accepts connections although it is outbound-only",
            agent.name
        );
    }
    wait_for_connections(&cluster, 3).await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    let content = Content::new(seed, "object", 1_500_000);
    cluster
        .s3(0)
        .put(BUCKET, "object", Body::Content(content))
        .await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    admin.compare_local_fats()?;
    ensure!(admin.run(&["vendor", "list"])?.contains("outbound-only"));

    // The first read after a restart waits for the vendors.
    cluster.gateways[1].kill()?;
    cluster.gateways[1].restart().await?;
    cluster.s3(1).check(BUCKET, "object", content).await?;

    // The gateway that a vendor tries first for a relay is down, but still in its list.
    let down = usize::from(cluster.gateways[1].address.to_string() < cluster.gateways[0].address.to_string());
    cluster.gateways[down].kill()?;
    let admin = cluster.admin(1 - down);
    let removed = admin.fullest_vendor()?;
    let removed_id = VendorId(removed.vendor.0.parse()?);
    admin.run(&["vendor", "remove", &removed.name, "--force", "--yes"])?;
    settle::until(settle::deadline(), async || {
        let copies = admin.fat_show(BUCKET, "object")?.chunks.remove(0).copies;
        let good = copies
            .iter()
            .filter(|copy| copy.state == "good" && copy.vendor != removed.vendor);
        ensure!(good.count() == 2, "not repaired: {copies:?}");
        Ok(())
    })
    .await?;
    let relayed = metric(&cluster.gateways[1 - down], "ullage_gateway_relayed_bytes_total").await?;
    cluster.gateways[down].restart().await?;
    ensure!(relayed >= 1_500_000.0, "only {relayed} bytes were relayed");
    wait_for_connections(&cluster, 2).await?;

    let port = cluster.gateways[0].host.at(VENDOR_PORT);
    check_only_current_vendors_may_use_port(&cluster, port, removed_id).await?;
    let current = admin
        .vendors()?
        .into_iter()
        .find(|vendor| vendor.vendor != removed.vendor);
    let current = VendorId(current.context("no other vendor")?.vendor.0.parse()?);
    check_relay_limit_per_vendor(&cluster, port, current).await?;
    check_unauthenticated_connection_limit(&cluster, port).await?;
    settle::during(Fault::Overload, ready_deadline(), async || {
        cluster.s3(0).check(BUCKET, "object", content).await?;
        let paths = admin.run(&["--json", "path"])?;
        let probes = cluster.gateways[0].daemon.metrics().await?;
        let responses = metrics::sum(&probes, "ullage_gateway_probes_total", "outcome=\"answered\"");
        ensure!(
            responses.is_some_and(|responses| responses > 0.0),
            "no probe got a response: {paths}"
        );
        Ok(())
    })
    .await?;
    check_vendors_serve_after_leader_is_killed(&mut cluster, seed, content).await
}

/// Two vendors are left, so each write needs both. `stored` is the content of the existing object.
async fn check_vendors_serve_after_leader_is_killed(
    cluster: &mut Cluster,
    seed: u64,
    stored: Content,
) -> anyhow::Result<()> {
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    for (gateway, key) in ["through-first", "through-second"].into_iter().enumerate() {
        let s3 = cluster.s3(gateway);
        let content = Content::new(seed, key, 300_000);
        settle::during(Fault::Kill, settle::deadline(), async || {
            s3.put(BUCKET, key, Body::Content(content)).await?;
            s3.check(BUCKET, key, content).await?;
            s3.check(BUCKET, "object", stored).await
        })
        .await?;
    }
    cluster.wait_for_vendors(2).await?;
    wait_for_connections(cluster, 2).await
}

async fn check_only_current_vendors_may_use_port(
    cluster: &Cluster,
    port: SocketAddr,
    removed: VendorId,
) -> anyhow::Result<()> {
    let ca = CertificateAuthority::derive(&ClusterSecret::read(&cluster.cluster_secret())?)?;
    let target = Target {
        address: port.to_string(),
        expect: Expect::AnyGateway,
        channel: 0,
    };
    let request = async |credentials: Credentials, path: &str| {
        let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
        client
            .call_bytes(&target, path, HeaderMap::new(), Bytes::new(), ready_deadline())
            .await
    };
    let issued = |identity| Credentials::issued_by(&ca, identity, SystemTime::now());
    for (identity, path, expected) in [
        (Identity::Gateway(1), routes::CHUNK_PUT, 403),
        (Identity::Metad(1), routes::CHUNK_PUT, 403),
        (Identity::Vendor(removed), routes::CHUNK_READ, 404),
    ] {
        let response = request(issued(identity)?, path).await;
        let is_expected = matches!(response, Err(CallError::Status { status, .. }) if status == expected);
        ensure!(is_expected, "{identity} {path}: {response:?}");
    }
    let response = request(Credentials::anonymous(ca.fingerprint())?, routes::CHUNK_PUT).await;
    ensure!(
        matches!(response, Err(CallError::NotSent { .. })),
        "no certificate: {response:?}"
    );
    let response = request(issued(Identity::Vendor(removed))?, routes::CHUNK_PUT).await;
    let Err(CallError::Application(rejection)) = response else {
        bail!("a removed vendor got {response:?}");
    };
    let rejection: ChunkRejection = codec::decode(&rejection)?;
    ensure!(rejection.to_string().contains("is revoked"), "{rejection}");

    let mut stream = TcpStream::connect(port).await?;
    stream.write_all(&preamble(removed, 0)).await?;
    let received = timeout(ready_deadline(), stream.read(&mut [0])).await??;
    ensure!(
        received == 0,
        "the gateway started a handshake with a removed vendor"
    );
    Ok(())
}

async fn check_relay_limit_per_vendor(
    cluster: &Cluster,
    port: SocketAddr,
    vendor: VendorId,
) -> anyhow::Result<()> {
    let ca = CertificateAuthority::derive(&ClusterSecret::read(&cluster.cluster_secret())?)?;
    let credentials = Credentials::issued_by(&ca, Identity::Vendor(vendor), SystemTime::now())?;
    let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
    let target = Target {
        address: port.to_string(),
        expect: Expect::AnyGateway,
        channel: 0,
    };
    let requests = (0..=RELAYS_PER_SENDER).map(|_| {
        let body = futures::stream::pending::<std::io::Result<hyper::body::Frame<Bytes>>>();
        let body = StreamBody::new(body).boxed_unsync();
        Box::pin(client.open(&target, routes::CHUNK_PUT, HeaderMap::new(), body))
    });
    let (first, _, _waiting) = futures::future::select_all(requests).await;
    let rejection: ChunkRejection = codec::decode(&first?.into_body().collect().await?.to_bytes())?;
    ensure!(rejection == ChunkRejection::Overloaded, "{rejection}");
    Ok(())
}

/// Opens more unauthenticated connections than a gateway keeps, and checks that all are closed and that none
/// displaces a vendor. `transport/tests/transport/reversed.rs` checks which of them are closed when.
async fn check_unauthenticated_connection_limit(cluster: &Cluster, port: SocketAddr) -> anyhow::Result<()> {
    let mut streams = Vec::new();
    for _ in 0..=HANDSHAKES_MAX {
        streams.push(TcpStream::connect(port).await?);
    }
    for (index, stream) in streams.iter_mut().enumerate() {
        let received = timeout(ready_deadline(), stream.read(&mut [0])).await;
        ensure!(
            matches!(received, Ok(Ok(0) | Err(_))),
            "connection {index} is still open"
        );
    }
    wait_for_connections(cluster, 2).await
}

async fn restart_with_port(gateway: &mut Node, advertised_port: u16) -> anyhow::Result<()> {
    gateway.kill()?;
    gateway.arguments = vec![
        format!("--vendor-listen={}", gateway.host.at(VENDOR_PORT)),
        format!("--vendor-advertise={}", gateway.host.at(advertised_port)),
    ];
    gateway.restart().await
}

/// Waits until the only finding about connections matches `expected`, which is its code and part of its
/// cause.
async fn wait_for_finding(cluster: &Cluster, expected: Option<(Code, &str)>) -> anyhow::Result<()> {
    let codes = [
        Code::VendorUnreachable,
        Code::GatewayLacksVendors,
        Code::GatewayIsolated,
        Code::VendorOffline,
    ];
    settle::until(Duration::from_secs(90), async || {
        let mut findings = cluster.admin(0).findings()?;
        findings.retain(|finding| codes.iter().any(|code| code.name() == finding.code));
        match (findings.as_slice(), expected) {
            ([], None) => Ok(()),
            ([only], Some((code, cause))) if only.code == code.name() && only.cause.contains(cause) => Ok(()),
            _ => bail!("expected {expected:?}, found {findings:?}"),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn findings_explain_why_a_vendor_is_not_connected() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: Vec::new(),
        copies: 1,
        ..Plan::default()
    })
    .await?;
    let vendor = cluster.add_agent(&outbound_agent())?;
    cluster.agents[vendor].restart().await?;
    wait_for_finding(
        &cluster,
        Some((Code::VendorUnreachable, "no gateway has a vendor port")),
    )
    .await?;
    let table = cluster.admin(0).run(&["vendor", "list"])?;
    ensure!(table.contains("unreachable"), "{table}");
    settle::until(settle::deadline(), async || {
        let log = cluster.agents[vendor].daemon.log()?;
        ensure!(
            log.contains(Code::VendorUnreachable.name()),
            "the finding is not in the vendor's log"
        );
        Ok(())
    })
    .await?;

    // Nothing listens at this port of the gateway's own address.
    let closed_port = VENDOR_PORT + 1;
    restart_with_port(&mut cluster.gateways[1], closed_port).await?;
    let closed = cluster.gateways[1].host.at(closed_port).to_string();
    wait_for_finding(&cluster, Some((Code::VendorUnreachable, &closed))).await?;

    // A new leader needs 10 s to reach its own verdict. In the meantime it must not claim that the vendor
    // sends no heartbeats.
    cluster.metads[0].kill()?;
    cluster.metads[0].restart().await?;
    wait_for_finding(&cluster, Some((Code::VendorOffline, "is reconnecting"))).await?;

    restart_with_port(&mut cluster.gateways[1], VENDOR_PORT).await?;
    wait_for_finding(
        &cluster,
        Some((Code::GatewayLacksVendors, "it has no vendor port")),
    )
    .await?;

    restart_with_port(&mut cluster.gateways[0], VENDOR_PORT).await?;
    wait_for_finding(&cluster, None).await?;
    cluster.wait_for_vendors(1).await
}
