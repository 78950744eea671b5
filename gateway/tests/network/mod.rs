//! The gateway's calls to the other services over real connections: the metadata service and the vendors of the data
//! path's tests, behind real servers on loopback.

mod process;
mod servers;

use crate::support::agents::{Agents, Fault, WRITE_FAULTS};
use crate::support::harness::{Harness, ROOT, Setup, parts};
use crate::support::metad::{CLUSTER_SECRET, Metad, real_time};
use crate::support::random::Random;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use servers::{Node, Served};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};
use ullage_gateway::cluster::agent_client::AgentClient as _;
use ullage_gateway::cluster::local_fats::LocalFats as _;
use ullage_gateway::cluster::metad_client::MetadClient as _;
use ullage_gateway::cluster::paths::PathView;
use ullage_gateway::data::store::Store;
use ullage_gateway::{ClusterConnections, Environment, connect};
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
use ullage_transport::frame::{FrameReader, framed};

const CHUNK: u64 = 32 * FRAME_BYTES;

/// A cluster behind servers, and a gateway's connections to it.
struct Cluster {
    authority: CertificateAuthority,
    agents: Arc<Agents>,
    metad: Arc<Metad>,
    vendors: Vec<Served>,
    nodes: Vec<(Served, Arc<Node>)>,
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
            let node = Arc::new(Node::default());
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
            &ClusterSecret::new(CLUSTER_SECRET),
            addresses,
            7,
            &Environment::real(),
        )
        .unwrap()
    }

    /// A gateway that knows these metadata nodes.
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

/// A port that nobody listens at, of a loopback address of its own: one of 127.0.0.1 may go to any server or connection.
async fn nobody() -> String {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let address = Ipv4Addr::new(127, 0, 2, NEXT.fetch_add(1, Ordering::Relaxed));
    let listener = tokio::net::TcpListener::bind((address, 0)).await.unwrap();
    listener.local_addr().unwrap().to_string()
}

/// Waits for what must become true.
async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < Duration::from_secs(30), "{what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_come_back_whole_and_vendors_tables_are_shown() {
    let cluster = Cluster::start(4, 1).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    for bytes in [0, 1, 4097, CHUNK, 5 * CHUNK + 77] {
        let body = gateway.body(bytes);
        // Another key for each: what is written over would be erased while it is counted below.
        let key = format!("key of {bytes}");
        gateway.put(&key, &body).await.unwrap();
        assert_eq!(gateway.get(&key).await.unwrap().unwrap(), body, "{bytes} bytes");
        let part = gateway.get_range(&key, bytes / 2, 50_000).await.unwrap().unwrap();
        let end = (bytes / 2 + 50_000).min(bytes) as usize;
        assert_eq!(part, body.slice(bytes as usize / 2..end));
    }
    let connected = cluster.connect(&cluster.addresses());
    // Who gets copies depends on how fast paths were. The vendor with most has enough for two pages.
    let vendors = cluster.agents.vendors().into_iter();
    let vendor = vendors.max_by_key(|it| cluster.agents.copies(*it).len()).unwrap();
    let unknown = connected.agents.copies(vendor, None, 10).await;
    assert!(unknown.is_err(), "no sign of life has told its address yet");
    let view = gateway.store.view();
    let told: Vec<_> = view.vendors.values().map(|info| (**info).clone()).collect();
    connected.agents.update_vendors(&told);
    // Copies that a write did not need are erased at any time: until nothing goes between the two pages and the count.
    let began = Instant::now();
    loop {
        let page = connected.agents.copies(vendor, None, 1).await.unwrap();
        assert_eq!((page.copies.len(), page.next.is_some()), (1, true));
        let rest = connected.agents.copies(vendor, page.next, 1000).await.unwrap();
        let (shown, kept) = (1 + rest.copies.len(), cluster.agents.copies(vendor).len());
        if shown == kept {
            break;
        }
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "{shown} copies are shown, {kept} are there"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let paths = connected.agents.device_paths(vendor).await;
    assert_eq!(paths[0].1, format!("/dev/{vendor}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_of_vendors_are_worked_around_over_the_network_too() {
    let cluster = Cluster::start(4, 1).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    let sound: Vec<Fault> = WRITE_FAULTS
        .into_iter()
        .filter(|fault| !matches!(fault, Fault::Silent | Fault::Slow))
        .collect();
    cluster.agents.set_write_faults(15, &sound);
    for round in 0..12 {
        let body = gateway.body(2 * CHUNK + round);
        gateway.put("key", &body).await.unwrap();
        assert_eq!(gateway.get("key").await.unwrap().unwrap(), body, "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vendor_that_stops_in_the_middle_of_an_upload_is_left_within_seconds() {
    // Each in a cluster of its own, so that they are waited for at the same time.
    let stop = async |vendor: VendorId| {
        let cluster = Cluster::start(4, 1).await;
        let gateway = cluster.gateway(&cluster.addresses()).await;
        let body = gateway.body(8 * CHUNK);
        gateway.put("warm", &body).await.unwrap();
        cluster.agents.set_stopped(vendor, true);
        let began = Instant::now();
        gateway.put("key", &body).await.unwrap();
        let took = began.elapsed();
        assert!(took < Duration::from_secs(30), "{vendor} took {took:?}");
        assert_eq!(gateway.get("key").await.unwrap().unwrap(), body);
    };
    futures::future::join_all([1, 2, 3].map(|number| stop(VendorId(number)))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_and_hung_metadata_nodes_are_passed_over_and_the_one_that_answers_is_kept() {
    let cluster = Cluster::start(3, 2).await;
    let hung = &cluster.nodes[0].1;
    hung.hangs.store(true, Ordering::SeqCst);
    let addresses = [
        nobody().await,
        cluster.nodes[0].0.address.clone(),
        cluster.nodes[1].0.address.clone(),
    ];
    let began = Instant::now();
    let gateway = cluster.gateway(&addresses).await;
    assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    let asked = hung.calls.lock().unwrap().len();
    let body = gateway.body(2 * CHUNK);
    for round in 0..5 {
        gateway.put(&format!("key-{round}"), &body).await.unwrap();
    }
    assert_eq!(hung.calls.lock().unwrap().len(), asked, "it is not asked again");
    hung.hangs.store(false, Ordering::SeqCst);
    cluster.nodes[1].1.hangs.store(true, Ordering::SeqCst);
    gateway.put("after", &body).await.unwrap();
    assert_eq!(gateway.get("after").await.unwrap().unwrap(), body);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_names_its_leader_is_followed_there() {
    let cluster = Cluster::start(3, 2).await;
    let leader = cluster.nodes[1].0.address.clone();
    *cluster.nodes[0].1.led_by.lock().unwrap() = Some(leader);
    let gateway = cluster.gateway(&cluster.addresses()[..1]).await;
    gateway.put("key", &gateway.body(10)).await.unwrap();
    assert!(cluster.nodes[1].1.calls_of(routes::SUBMIT_MANY) > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_passed_a_submit_on_is_left_for_its_leader_at_once() {
    let cluster = Cluster::start(3, 2).await;
    let leader = cluster.nodes[1].0.address.clone();
    *cluster.nodes[0].1.passes_on_to.lock().unwrap() = Some(leader);
    let gateway = cluster.gateway(&cluster.addresses()[..1]).await;
    for round in 0..5 {
        gateway
            .put(&format!("key-{round}"), &gateway.body(10))
            .await
            .unwrap();
    }
    assert_eq!(cluster.nodes[0].1.calls_of(routes::SUBMIT_MANY), 1);
    assert!(cluster.nodes[1].1.calls_of(routes::SUBMIT_MANY) >= 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_submit_whose_answer_is_lost_is_resolved_at_whatever_node_answers_and_never_repeated() {
    let cluster = Cluster::start(3, 2).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    let absent = Conditions {
        if_none_match: Some(EtagMatch::Any),
        ..Conditions::default()
    };
    for (_, node) in &cluster.nodes {
        node.cut_submits.store(4, Ordering::SeqCst);
    }
    for round in 0..12 {
        let body = gateway.body(100);
        let key = format!("key-{round}");
        gateway
            .put_as(&key, &body, "STANDARD", absent.clone())
            .await
            .unwrap_or_else(|error| panic!("its own win must not stand in its way: {error}"));
    }
    let resolved: usize = cluster
        .nodes
        .iter()
        .map(|(_, node)| node.calls_of(routes::RESOLVE))
        .sum();
    assert!(resolved >= 4, "only {resolved} outcomes were asked for");
    let mut submits: Vec<_> = cluster
        .nodes
        .iter()
        .flat_map(|(_, node)| node.submits.lock().unwrap().clone())
        .collect();
    let all = submits.len();
    submits.sort_unstable();
    submits.dedup();
    assert_eq!(submits.len(), all, "a sequence was submitted twice");
}

/// Nothing is known of the other end of a new connection, which is written to as to the oldest release.
#[tokio::test(flavor = "multi_thread")]
async fn whose_room_is_asked_for_is_told_in_the_first_words_of_a_connection() {
    let cluster = Cluster::start(3, 1).await;
    let reservation = ReservationId(999);
    let request = || AllocateReservedRequest {
        room: AllocateRequest {
            session: SessionId(1),
            sequence: 1 << 20,
            class: "STANDARD".to_owned(),
            bytes: CHUNK * 2,
            least_bytes: CHUNK * 2,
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
async fn members_and_invitations_come_through() {
    let cluster = Cluster::start(1, 1).await;
    let metad = cluster.connect(&cluster.addresses()).metad;
    let members = metad.members(MembersRequest::List).await.unwrap();
    assert_eq!(members.members.len(), 1);
    let invitation = ullage_protocol::enrol::InviteRequest { life_ms: 1000 };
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
            grant,
        }],
        pieces: 1,
        plaintext_bytes: bytes,
        request_id: 1,
    }
}

/// Connections that know where `vendor` is said to be.
async fn knowing(cluster: &Cluster, vendor: VendorId, address: &str) -> ClusterConnections {
    cluster.metad.set_address(vendor, address).await;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    let connected = cluster.connect(&cluster.addresses());
    let view = gateway.store.view();
    let told: Vec<_> = view.vendors.values().map(|info| (**info).clone()).collect();
    connected.agents.update_vendors(&told);
    connected
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_come_while_the_chunk_is_still_going_out() {
    let cluster = Cluster::start(1, 1).await;
    let vendor = VendorId(1);
    // Answers every piece of the body with a report, as it comes.
    let echoing = servers::putting(&cluster.authority, vendor, move |request| {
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
    let connected = knowing(&cluster, vendor, &echoing.address).await;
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
    // Dropping the reports gives the stream up: nobody takes parts any more.
    until("the parts are dropped", || sender.is_closed()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_keep_their_meaning_and_everything_else_is_a_failed_link() {
    let cluster = Cluster::start(2, 1).await;
    let vendor = VendorId(1);
    let send = |connected: ClusterConnections| async move {
        let parts = stream::iter([Ok(ChunkPart::Data(Bytes::from_static(b"x")))]).boxed();
        let answer = connected.agents.put_chunk(vendor, header(vendor, 1), parts).await;
        answer.map(|_| ()).unwrap_err()
    };
    let full = servers::putting(&cluster.authority, vendor, |_| {
        async { api::error_response(&ChunkRejection::Full { needed: 7 }, codec::FORMAT_LEVEL) }.boxed()
    })
    .await;
    let refusal = send(knowing(&cluster, vendor, &full.address).await).await;
    assert_eq!(refusal, ChunkRejection::Full { needed: 7 });
    let broken = servers::broken(&cluster.authority, vendor).await;
    let refusal = send(knowing(&cluster, vendor, &broken.address).await).await;
    assert!(
        matches!(&refusal, ChunkRejection::Link(reason) if reason.contains("500")),
        "{refusal}"
    );
    let refusal = send(knowing(&cluster, vendor, &nobody().await).await).await;
    assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
    // Another vendor sits where it should be: its certificate does not do.
    let other = cluster.vendors[1].address.clone();
    let refusal = send(knowing(&cluster, vendor, &other).await).await;
    assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
    let foreign = CertificateAuthority::derive(&ClusterSecret::new([6; 32])).unwrap();
    let stranger = servers::broken(&foreign, vendor).await;
    let refusal = send(knowing(&cluster, vendor, &stranger.address).await).await;
    assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
}

fn path(paths: &[PathView], vendor: u64) -> PathView {
    let found = paths.iter().find(|path| path.vendor == VendorId(vendor));
    found.unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_are_measured_by_datagrams_and_by_calls_where_those_do_not_come_through() {
    let mut cluster = Cluster::start(3, 1).await;
    // The second answers no datagrams, the third is not there.
    let silent = servers::agent(
        &cluster.authority,
        Arc::clone(&cluster.agents),
        VendorId(2),
        false,
    )
    .await;
    cluster.metad.set_address(VendorId(2), &silent.address).await;
    cluster.metad.set_address(VendorId(3), &nobody().await).await;
    cluster.vendors[1] = silent;
    let gateway = cluster.gateway(&cluster.addresses()).await;
    until("all paths were probed", || {
        let paths = gateway.store.paths();
        paths[0].round_trip_ms.is_some() && paths[1].round_trip_ms.is_some() && paths[2].loss > 0.0
    })
    .await;
    let paths = gateway.store.paths();
    assert_eq!(path(&paths, 1).hops, Some(0), "loopback has no routers");
    assert!(path(&paths, 1).round_trip_ms.unwrap() < 1000.0);
    assert_eq!(path(&paths, 2).hops, None);
    assert_eq!(path(&paths, 2).loss, 0.0, "a filter for datagrams is no failure");
    assert!(path(&paths, 3).avoided.is_some(), "{paths:?}");
}
