//! Tests for the gateway's calls to the other services over real connections. The metadata service and the
//! in-memory vendors of the data path tests run behind real servers on loopback.

mod process;
mod servers;

use crate::support::agents::{Agents, Fault, WRITE_FAULTS};
use crate::support::harness::{Harness, ROOT, Setup, parts};
use crate::support::metad::{CLUSTER_SECRET, Metad, real_time};
use crate::support::random::Random;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use servers::{NodeControl, TestServer};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use ullage_gateway::{ClusterConnections, Environment, connect};
use ullage_gateway_core::cluster::agent_client::AgentClient as _;
use ullage_gateway_core::cluster::local_fats::LocalFats as _;
use ullage_gateway_core::cluster::metad_client::MetadClient as _;
use ullage_gateway_core::cluster::paths::PathView;
use ullage_gateway_core::data::store::Store;
use ullage_model::codec;
use ullage_model::ids::{ChunkId, LeaseId, ReservationId, SessionId, UserId, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::namespace::request::{Conditions, EtagMatch};
use ullage_model::rejection::ReservationProblem;
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::chunk::{AccessToken, ChunkHeader, ChunkPart, ChunkRejection, Hop, HopReport};
use ullage_protocol::members::MembersRequest;
use ullage_protocol::metad::{AllocateRequest, AllocateReservedRequest, MetadError};
use ullage_protocol::routes;
use ullage_transport::api;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::frame::{FrameReader, framed};

const CHUNK: u64 = 32 * FRAME_BYTES;

/// A cluster whose metadata nodes and vendors run behind real servers.
struct Cluster {
    authority: CertificateAuthority,
    agents: Arc<Agents>,
    metad: Arc<Metad>,
    vendors: Vec<TestServer>,
    nodes: Vec<(TestServer, Arc<NodeControl>)>,
}

impl Cluster {
    async fn start(vendors: usize, nodes: usize) -> Self {
        let authority = CertificateAuthority::derive(&ClusterSecret::new(CLUSTER_SECRET)).unwrap();
        let agents = Agents::new(vendors, 1 << 30, 1);
        let metad = Metad::start(&agents, 1, real_time).await;
        let mut cluster = Self {
            authority,
            agents,
            metad,
            vendors: Vec::new(),
            nodes: Vec::new(),
        };
        for vendor in cluster.agents.vendors() {
            let agents = Arc::clone(&cluster.agents);
            let served = servers::agent(&cluster.authority, agents, vendor, true).await;
            cluster.metad.set_address(vendor, &served.address).await;
            cluster.vendors.push(served);
        }
        for number in 1..=nodes as u64 {
            let node = Arc::new(NodeControl::default());
            let metad = Arc::clone(&cluster.metad);
            let served = servers::metad(&cluster.authority, number, metad, Arc::clone(&node)).await;
            cluster.nodes.push((served, node));
        }
        cluster
    }

    fn addresses(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|(served, _)| served.address.clone())
            .collect()
    }

    fn connect(&self, addresses: &[String]) -> ClusterConnections {
        connect(
            ClusterCas::derive(&ClusterSecret::new(CLUSTER_SECRET), None).unwrap(),
            addresses,
            7,
            &Environment::real(),
        )
        .unwrap()
    }

    /// Starts a gateway that is configured with these metadata node addresses.
    async fn gateway(&self, addresses: &[String]) -> Harness {
        let connected = self.connect(addresses);
        let setup = Setup::default();
        let mut parts = parts(&self.metad, &self.agents, &setup);
        parts.metad = connected.metad;
        parts.agents = Arc::new(connected.agents);
        let metrics = parts.metrics.clone();
        let store = Store::start(parts).await.unwrap();
        if store.settings_cache().bucket("bucket").await.is_err() {
            store
                .create_bucket(
                    ROOT,
                    "bucket",
                    "us-east-1",
                    ullage_model::namespace::rows::BucketAccess::default(),
                )
                .await
                .unwrap();
        }
        let bucket = store.settings_cache().bucket("bucket").await.unwrap();
        Harness {
            agents: Arc::clone(&self.agents),
            metad: Arc::clone(&self.metad),
            store,
            bucket,
            random: Random::new(9),
            metrics,
        }
    }
}

/// Returns an address that nothing listens on. Each call uses a random loopback IP, because a free port on
/// 127.0.0.1 could be taken by any other server or connection.
async fn unused_address() -> String {
    let address = Ipv4Addr::new(127, 2, rand::random(), rand::random_range(1..=254));
    let listener = tokio::net::TcpListener::bind((address, 0)).await.unwrap();
    listener.local_addr().unwrap().to_string()
}

/// Polls until `condition` holds. Panics with `what` after 30 seconds.
async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(30), "{what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_round_trip_and_vendor_copies_can_be_listed() {
    let cluster = Cluster::start(4, 1).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    for bytes in [0, 1, 4097, CHUNK, 5 * CHUNK + 77] {
        let body = gateway.body(bytes);
        // Each size uses its own key, because overwritten data would be deleted while the copies are counted
        // below.
        let key = format!("key of {bytes}");
        gateway.put(&key, &body).await.unwrap();
        assert_eq!(gateway.get(&key).await.unwrap().unwrap(), body, "{bytes} bytes");
        let part = gateway.get_range(&key, bytes / 2, 50_000).await.unwrap().unwrap();
        let end = (bytes / 2 + 50_000).min(bytes) as usize;
        assert_eq!(part, body.slice(bytes as usize / 2..end));
    }
    let connected = cluster.connect(&cluster.addresses());
    // Placement depends on the measured path speeds. The vendor with the most copies has enough for two
    // pages.
    let vendors = cluster.agents.vendors().into_iter();
    let vendor = vendors.max_by_key(|it| cluster.agents.copies(*it).len()).unwrap();
    let unknown = connected.agents.copies(vendor, None, 10).await;
    assert!(
        unknown.is_err(),
        "the client should not know the vendor's address yet"
    );
    let view = gateway.store.view();
    let vendor_infos: Vec<_> = view.vendors.values().map(|info| (**info).clone()).collect();
    connected.agents.update_vendors(&vendor_infos);
    // Surplus copies from a write can be deleted at any time, so retry until none is deleted between the two
    // pages and the count.
    let started = Instant::now();
    loop {
        let page = connected.agents.copies(vendor, None, 1).await.unwrap();
        assert_eq!((page.copies.len(), page.next.is_some()), (1, true));
        let rest = connected.agents.copies(vendor, page.next, 1000).await.unwrap();
        let (listed, stored) = (1 + rest.copies.len(), cluster.agents.copies(vendor).len());
        if listed == stored {
            break;
        }
        assert!(
            started.elapsed() < Duration::from_secs(30),
            "listed {listed} copies, but the vendor stores {stored}"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let paths = connected.agents.device_paths(vendor).await;
    assert_eq!(paths[0].1, format!("/dev/{vendor}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_faults_are_tolerated_over_the_network() {
    let cluster = Cluster::start(4, 1).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    let faults: Vec<Fault> = WRITE_FAULTS
        .into_iter()
        .filter(|fault| !matches!(fault, Fault::Unresponsive | Fault::Slow))
        .collect();
    cluster.agents.set_write_faults(15, &faults);
    for round in 0..12 {
        let body = gateway.body(2 * CHUNK + round);
        gateway.put("key", &body).await.unwrap();
        assert_eq!(gateway.get("key").await.unwrap().unwrap(), body, "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_fails_over_within_seconds_when_a_vendor_hangs() {
    // Each case has its own cluster, so that the timeouts run concurrently.
    let stop = async |vendor: VendorId| {
        let cluster = Cluster::start(4, 1).await;
        let gateway = cluster.gateway(&cluster.addresses()).await;
        let body = gateway.body(8 * CHUNK);
        gateway.put("warm", &body).await.unwrap();
        cluster.agents.set_stopped(vendor, true);
        let started = Instant::now();
        gateway.put("key", &body).await.unwrap();
        let took = started.elapsed();
        assert!(took < Duration::from_secs(30), "{vendor} took {took:?}");
        assert_eq!(gateway.get("key").await.unwrap().unwrap(), body);
    };
    futures::future::join_all([1, 2, 3].map(|number| stop(VendorId(number)))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn skips_dead_and_hung_metadata_nodes_and_stays_with_the_responsive_one() {
    let cluster = Cluster::start(3, 2).await;
    let hung = &cluster.nodes[0].1;
    hung.hangs.store(true, Ordering::SeqCst);
    let addresses = [
        unused_address().await,
        cluster.nodes[0].0.address.clone(),
        cluster.nodes[1].0.address.clone(),
    ];
    let started = Instant::now();
    let gateway = cluster.gateway(&addresses).await;
    assert!(
        started.elapsed() < Duration::from_secs(15),
        "{:?}",
        started.elapsed()
    );
    let calls_before = hung.calls.lock().len();
    let body = gateway.body(2 * CHUNK);
    for round in 0..5 {
        gateway.put(&format!("key-{round}"), &body).await.unwrap();
    }
    assert_eq!(
        hung.calls.lock().len(),
        calls_before,
        "the hung node must not be called again"
    );
    hung.hangs.store(false, Ordering::SeqCst);
    cluster.nodes[1].1.hangs.store(true, Ordering::SeqCst);
    gateway.put("after", &body).await.unwrap();
    assert_eq!(gateway.get("after").await.unwrap().unwrap(), body);
}

#[tokio::test(flavor = "multi_thread")]
async fn follows_redirect_from_follower_to_leader() {
    let cluster = Cluster::start(3, 2).await;
    let leader = cluster.nodes[1].0.address.clone();
    *cluster.nodes[0].1.redirect_to.lock() = Some(leader);
    let gateway = cluster.gateway(&cluster.addresses()[..1]).await;
    gateway.put("key", &gateway.body(10)).await.unwrap();
    assert!(cluster.nodes[1].1.call_count(routes::SUBMIT_MANY) > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn switches_to_the_leader_immediately_after_a_forwarded_submit() {
    let cluster = Cluster::start(3, 2).await;
    let leader = cluster.nodes[1].0.address.clone();
    *cluster.nodes[0].1.forwarded_to.lock() = Some(leader);
    let gateway = cluster.gateway(&cluster.addresses()[..1]).await;
    for round in 0..5 {
        gateway
            .put(&format!("key-{round}"), &gateway.body(10))
            .await
            .unwrap();
    }
    assert_eq!(cluster.nodes[0].1.call_count(routes::SUBMIT_MANY), 1);
    assert!(cluster.nodes[1].1.call_count(routes::SUBMIT_MANY) >= 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn submit_with_lost_response_is_resolved_at_any_node_and_never_repeated() {
    let cluster = Cluster::start(3, 2).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    let absent = Conditions {
        if_none_match: Some(EtagMatch::Any),
        ..Conditions::default()
    };
    for (_, node) in &cluster.nodes {
        node.submits_to_disconnect.store(4, Ordering::SeqCst);
    }
    for round in 0..12 {
        let body = gateway.body(100);
        let key = format!("key-{round}");
        gateway
            .put_as(&key, &body, "STANDARD", absent.clone())
            .await
            .unwrap_or_else(|error| {
                panic!("a conditional PUT must not conflict with its own successful write: {error}")
            });
    }
    let resolved: usize = cluster
        .nodes
        .iter()
        .map(|(_, node)| node.call_count(routes::RESOLVE))
        .sum();
    assert!(resolved >= 4, "only {resolved} outcomes were resolved");
    let mut submits: Vec<_> = cluster
        .nodes
        .iter()
        .flat_map(|(_, node)| node.submits.lock().clone())
        .collect();
    let all = submits.len();
    submits.sort_unstable();
    submits.dedup();
    assert_eq!(submits.len(), all, "a sequence number was submitted twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn first_request_on_a_connection_carries_the_reservation() {
    let cluster = Cluster::start(3, 1).await;
    let reservation = ReservationId(999);
    let request = || AllocateReservedRequest {
        space: AllocateRequest {
            session: SessionId(1),
            sequence: 1 << 20,
            class: "STANDARD".to_owned(),
            bytes: CHUNK * 2,
            min_bytes: CHUNK * 2,
            avoid: Vec::new(),
        },
        reservation,
        user: UserId(7),
    };
    let unknown = MetadError::Refused(ReservationProblem::Unknown.of(reservation));
    let metad = cluster.connect(&cluster.addresses()).metad;
    assert_eq!(metad.allocate_reserved(request()).await, Err(unknown));
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_and_invitation_calls_work_over_the_network() {
    let cluster = Cluster::start(1, 1).await;
    let metad = cluster.connect(&cluster.addresses()).metad;
    let members = metad.members(MembersRequest::List).await.unwrap();
    assert_eq!(members.members.len(), 1);
    let invitation = ullage_protocol::enrol::InviteRequest { ttl_ms: 1000 };
    let token = metad.invite(invitation).await.unwrap().token;
    assert_eq!(token.authority, cluster.authority.fingerprint().0);
    assert_eq!(metad.status().await.unwrap().leader, Some(cluster.metad.node()));
}

fn header(vendor: VendorId, bytes: u64) -> ChunkHeader {
    let grant = AccessToken {
        body: Bytes::new(),
        issuer: PublicKey::default(),
        signature: Signature(Bytes::new()),
    };
    ChunkHeader {
        owner: SessionId(1),
        chunk: ChunkId {
            lease: LeaseId(1),
            counter: 1,
        },
        route: vec![Hop {
            vendor,
            lease: LeaseId(1),
            access_token: grant,
        }],
        pieces: 1,
        plaintext_bytes: bytes,
        request_id: 1,
        sequence: None,
    }
}

/// Returns clients that have `address` as the address of `vendor`.
async fn connect_with_vendor_at(cluster: &Cluster, vendor: VendorId, address: &str) -> ClusterConnections {
    cluster.metad.set_address(vendor, address).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    let connected = cluster.connect(&cluster.addresses());
    let view = gateway.store.view();
    let vendor_infos: Vec<_> = view.vendors.values().map(|info| (**info).clone()).collect();
    connected.agents.update_vendors(&vendor_infos);
    connected
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_arrive_while_the_chunk_is_still_being_sent() {
    let cluster = Cluster::start(1, 1).await;
    let vendor = VendorId(1);
    // This server responds to each piece of the body with a report as soon as it arrives.
    let echoing = servers::with_put_handler(&cluster.authority, vendor, move |request| {
        async move {
            let mut reader = FrameReader::new(request.into_body());
            reader.message(1 << 20).await.unwrap().unwrap();
            let reports = stream::unfold(reader, move |mut reader| async move {
                reader.data().await.ok()??;
                let report = HopReport::Failed {
                    vendor,
                    from: None,
                    refusal: ChunkRejection::Overloaded,
                };
                Some((Ok(framed(&codec::encode(&report))), reader))
            });
            api::streaming_response(reports)
        }
        .boxed()
    })
    .await;
    let connected = connect_with_vendor_at(&cluster, vendor, &echoing.address).await;
    let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
    let parts = stream::unfold(receiver, |mut receiver| async move {
        Some((receiver.recv().await?, receiver))
    });
    let put = connected
        .agents
        .put_chunk(vendor, header(vendor, 3), parts.boxed());
    let mut reports = put.await.unwrap();
    for round in 0..3 {
        sender
            .send(Ok(ChunkPart::Data(Bytes::from_static(b"part"))))
            .unwrap();
        let report = tokio::time::timeout(Duration::from_secs(10), reports.next()).await;
        assert!(matches!(report, Ok(Some(_))), "round {round}: {report:?}");
    }
    drop(reports);
    // Dropping the reports aborts the stream, which drops the receiver of the parts.
    until("timed out waiting for the parts stream to be dropped", || {
        sender.is_closed()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejections_are_preserved_and_other_failures_become_link_errors() {
    let cluster = Cluster::start(2, 1).await;
    let vendor = VendorId(1);
    let send = |connected: ClusterConnections| async move {
        let parts = stream::iter([Ok(ChunkPart::Data(Bytes::from_static(b"x")))]).boxed();
        let response = connected.agents.put_chunk(vendor, header(vendor, 1), parts).await;
        response.map(|_| ()).unwrap_err()
    };
    let full = servers::with_put_handler(&cluster.authority, vendor, |_| {
        async { api::error_response(&ChunkRejection::Full { needed: 7 }, codec::FORMAT_LEVEL) }.boxed()
    })
    .await;
    let refusal = send(connect_with_vendor_at(&cluster, vendor, &full.address).await).await;
    assert_eq!(refusal, ChunkRejection::Full { needed: 7 });
    let broken = servers::broken(&cluster.authority, vendor).await;
    let refusal = send(connect_with_vendor_at(&cluster, vendor, &broken.address).await).await;
    assert!(
        matches!(&refusal, ChunkRejection::Link(reason) if reason.contains("500")),
        "{refusal}"
    );
    let refusal = send(connect_with_vendor_at(&cluster, vendor, &unused_address().await).await).await;
    assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
    // A different vendor listens at the address, so its certificate is rejected.
    let other = cluster.vendors[1].address.clone();
    let refusal = send(connect_with_vendor_at(&cluster, vendor, &other).await).await;
    assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
    let foreign = CertificateAuthority::derive(&ClusterSecret::new([6; 32])).unwrap();
    let foreign_server = servers::broken(&foreign, vendor).await;
    let refusal = send(connect_with_vendor_at(&cluster, vendor, &foreign_server.address).await).await;
    assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
}

fn path(paths: &[PathView], vendor: u64) -> PathView {
    let found = paths.iter().find(|path| path.vendor == VendorId(vendor));
    found.unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_are_probed_by_datagram_and_fall_back_to_rpc() {
    let mut cluster = Cluster::start(3, 1).await;
    // The second vendor does not respond to datagrams, and the third is offline.
    let without_datagrams = servers::agent(
        &cluster.authority,
        Arc::clone(&cluster.agents),
        VendorId(2),
        false,
    )
    .await;
    cluster
        .metad
        .set_address(VendorId(2), &without_datagrams.address)
        .await;
    cluster
        .metad
        .set_address(VendorId(3), &unused_address().await)
        .await;
    cluster.vendors[1] = without_datagrams;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    until("timed out waiting for all paths to be probed", || {
        let paths = gateway.store.paths();
        paths[0].round_trip_ms.is_some() && paths[1].round_trip_ms.is_some() && paths[2].loss > 0.0
    })
    .await;
    let paths = gateway.store.paths();
    assert_eq!(path(&paths, 1).hops, Some(0), "loopback has no routers");
    assert!(path(&paths, 1).round_trip_ms.unwrap() < 1000.0);
    assert_eq!(path(&paths, 2).hops, None);
    assert_eq!(
        path(&paths, 2).loss,
        0.0,
        "filtered datagrams must not count as loss"
    );
    assert!(path(&paths, 3).avoided.is_some(), "{paths:?}");
}
