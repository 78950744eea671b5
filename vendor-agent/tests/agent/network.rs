//! Tests for agents running as services, over real sockets and with real certificates: chained writes and
//! reads, who may send chunks, failed links, hops that tamper with data, and enrolment.

use crate::support::cluster::{
    self, Cluster, PutOutcome, RunningService, header_with_route, issue_credentials, put, put_with, read,
    status, until,
};
use crate::support::{check_receipts, copy, generate_chunk};
use futures::{FutureExt, StreamExt};
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;
use ullage_model::codec;
use ullage_model::ids::{Digest, VendorId};
use ullage_model::units;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, HopReport, ListCopiesReply, ListCopiesRequest};
use ullage_protocol::metad::EmptyMessage;
use ullage_protocol::probe::{PROBE_BYTES, Probe, ProbeCookie};
use ullage_protocol::routes;
use ullage_transport::api::{Api, Route, StreamRequest, error_response};
use ullage_transport::client::{CallError, Client, ClientLimits};
use ullage_transport::credentials::{CERTIFICATE_LIFETIME, Credentials};
use ullage_transport::frame::{FrameReader, framed};
use ullage_transport::identity::{Callers, Identity, Peer};
use ullage_transport::network::{DATAGRAM_TTL, Network, TokioNetwork};
use ullage_transport::server::{ServerLimits, serve};
use ullage_vendor_agent::{AgentError, Config, RunEnvironment, Service, show};

const PLAINTEXT: u64 = 3 << 20;
const DEADLINE: Duration = Duration::from_secs(5);

fn ids(agents: &[RunningService]) -> Vec<VendorId> {
    agents.iter().map(RunningService::vendor).collect()
}

/// Sends a chunk slowly. Returns the vendors that reported progress and those that stored it.
async fn put_slowly(
    cluster: &Cluster,
    agents: &[RunningService],
) -> (BTreeSet<VendorId>, BTreeSet<VendorId>) {
    let header = header_with_route(copy(1, 7), 1 << 20, &ids(agents));
    let bytes = generate_chunk(1 << 20, 1);
    let mut parts = vec![framed(&codec::encode(&header))];
    parts.extend(bytes.chunks(32 * 1024).map(bytes::Bytes::copy_from_slice));
    parts.push(bytes::Bytes::copy_from_slice(&Digest::of(&bytes).0));
    let parts = futures::stream::iter(parts).then(|part| async {
        tokio::time::sleep(Duration::from_millis(120)).await;
        Ok(Frame::data(part))
    });
    let (to, body) = (agents[0].target(), StreamBody::new(parts).boxed_unsync());
    let response = cluster
        .client
        .open(&to, routes::CHUNK_PUT, HeaderMap::new(), body)
        .await;
    let mut messages = ullage_transport::frame::messages(response.unwrap().into_body(), 1 << 20);
    let (mut progressed, mut stored_at) = (BTreeSet::new(), BTreeSet::new());
    while let Some(message) = messages.next().await {
        match codec::decode(&message.unwrap()).unwrap() {
            HopReport::Progress {
                vendor,
                received_bytes,
            } => {
                assert!((1..=bytes.len() as u64).contains(&received_bytes));
                progressed.insert(vendor)
            }
            HopReport::Stored { vendor, .. } => stored_at.insert(vendor),
            failed @ HopReport::Failed { .. } => panic!("{failed:?}"),
        };
    }
    (progressed, stored_at)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_hop_reports_progress() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(2).await;
    let all: BTreeSet<VendorId> = ids(&agents).into_iter().collect();
    assert_eq!(put_slowly(&cluster, &agents).await, (all.clone(), all));
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_is_forwarded_along_the_chain_and_every_hop_signs_a_receipt() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(3).await;
    let (name, bytes) = (copy(1, 7), generate_chunk(PLAINTEXT, 1007));
    let header = header_with_route(name, PLAINTEXT, &ids(&agents));
    let reports = put(&cluster.client, &agents[0].target(), &header, &bytes)
        .await
        .reports();
    assert_eq!(reports.len(), 3);
    for running in &agents {
        let HopReport::Stored { receipts, .. } = &reports[&running.vendor()] else {
            panic!("{reports:?}")
        };
        let list = check_receipts(running.service.agent(), receipts);
        let receipt = list.receipts.iter().find(|receipt| receipt.copy == name).unwrap();
        assert_eq!(receipt.digest, Digest::of(&bytes));
        let frames = units::frames(PLAINTEXT) as u32;
        let back = read(&cluster.client, running, name, frames).await.unwrap();
        assert!(back == bytes, "the bytes read from {} differ", running.vendor());
        let request = ListCopiesRequest {
            after: None,
            limit: 10,
        };
        let listed: ListCopiesReply = cluster
            .client
            .call::<_, _, ChunkRejection>(&running.target(), routes::COPIES, &request, DEADLINE)
            .await
            .unwrap();
        assert_eq!(listed.copies.len(), 1);
        assert_eq!(listed.copies[0].copy, name);
        assert_eq!(listed.devices.len(), 1);
    }
    let missing = read(&cluster.client, &agents[0], copy(1, 8), 1).await;
    assert_eq!(missing, Err(ChunkRejection::NotFound(copy(1, 8))));
    for running in agents {
        running.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_are_accepted_only_from_gateways_and_vendors_of_this_cluster() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(1).await;
    let (name, bytes) = (copy(1, 1), generate_chunk(1000, 1));
    let header = header_with_route(name, 1000, &ids(&agents));
    let to = agents[0].target();
    let sent = |client: Client| {
        let (to, header, bytes) = (to.clone(), header.clone(), bytes.clone());
        async move { put(&client, &to, &header, &bytes).await }
    };
    let anonymous = sent(cluster.anonymous()).await;
    assert!(
        matches!(anonymous, PutOutcome::Status(status) if status == 401),
        "{anonymous:?}"
    );
    let metad = sent(cluster.client_as(Identity::Metad(1))).await;
    assert!(
        matches!(metad, PutOutcome::Status(status) if status == 403),
        "{metad:?}"
    );
    let (foreign, _) = issue_credentials(2, Identity::Gateway(1));
    let foreign = Client::new(Arc::new(TokioNetwork), foreign, ClientLimits::default());
    let rejection = foreign
        .call::<EmptyMessage, ProbeCookie, ChunkRejection>(&to, routes::PROBE_COOKIE, &EmptyMessage, DEADLINE)
        .await;
    assert!(
        rejection.is_err(),
        "another cluster's certificate must be rejected"
    );
    for path in [routes::PROBE_COOKIE, routes::COPIES, routes::CHUNK_READ] {
        let vendor = cluster.client_as(Identity::Vendor(VendorId(1)));
        let rejection = vendor
            .call::<EmptyMessage, EmptyMessage, ChunkRejection>(&to, path, &EmptyMessage, DEADLINE)
            .await;
        assert_eq!(status(&rejection.unwrap_err()), 403, "{path}");
    }
    let revoked = VendorId(9);
    let metad = cluster.registry.metad(agents[0].vendor());
    metad.with(|state| state.revoked = vec![revoked]);
    let responses_before = metad.with(|state| state.heartbeat_responses);
    metad
        .until("the agent has received the revocation", |state| {
            state.heartbeat_responses > responses_before + 1
        })
        .await;
    let from_revoked = sent(cluster.client_as(Identity::Vendor(revoked))).await;
    assert!(
        matches!(from_revoked, PutOutcome::Refused(ChunkRejection::AccessToken(_))),
        "{from_revoked:?}"
    );
    assert!(
        agents[0]
            .service
            .agent()
            .list_copies(None, 5)
            .await
            .unwrap()
            .is_empty()
    );
    let registered = sent(cluster.client_as(Identity::Vendor(VendorId(8))))
        .await
        .reports();
    assert!(matches!(
        registered[&agents[0].vendor()],
        HopReport::Stored { .. }
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_or_unresponsive_next_hop_is_reported_and_the_first_copy_is_stored() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let mut agents = cluster.vendors(2).await;
    let vendors = ids(&agents);
    let dead = agents.remove(1);
    dead.shutdown().await;
    let send = |counter| {
        let header = header_with_route(copy(1, counter), 100_000, &vendors);
        let (client, to) = (cluster.client.clone(), agents[0].target());
        async move {
            put(&client, &to, &header, &generate_chunk(100_000, 1))
                .await
                .reports()
        }
    };
    let started = Instant::now();
    let check = |reports: &std::collections::BTreeMap<VendorId, HopReport>| {
        assert!(
            matches!(reports[&vendors[0]], HopReport::Stored { .. }),
            "{reports:?}"
        );
        let HopReport::Failed { from, refusal, .. } = &reports[&vendors[1]] else {
            panic!("{reports:?}")
        };
        assert_eq!(*from, Some(vendors[0]), "the first hop should report the failure");
        assert!(matches!(refusal, ChunkRejection::Link(_)), "{refusal}");
    };
    check(&send(1).await);
    assert!(started.elapsed() < DEADLINE);
    // A next hop that accepts connections but never responds.
    let unresponsive = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = unresponsive.local_addr().unwrap().to_string();
    cluster.registry.move_vendor(vendors[1], address);
    cluster.wait_for_directory(&agents).await;
    let started = Instant::now();
    check(&send(2).await);
    assert!(started.elapsed() < 2 * DEADLINE, "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn altered_bytes_or_digests_are_detected() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(2).await;
    let bytes = generate_chunk(100_000, 1);
    let mut altered = bytes.to_vec();
    altered[50_000] ^= 1;
    let altered = bytes::Bytes::from(altered);
    // The bytes that the first hop receives do not match the digest, so neither hop stores them.
    let header = header_with_route(copy(1, 1), 100_000, &ids(&agents));
    let to = agents[0].target();
    let reports = put_with(&cluster.client, &to, &header, &altered, Digest::of(&bytes)).await;
    for report in reports.reports().values() {
        assert!(matches!(report, HopReport::Failed { .. }), "{report:?}");
    }
    for running in &agents {
        assert!(
            running
                .service
                .agent()
                .list_copies(None, 5)
                .await
                .unwrap()
                .is_empty()
        );
    }
    // If a hop alters the bytes and recomputes the digest, the next hop's receipt reveals it.
    let vendor = cluster.client_as(Identity::Vendor(agents[0].vendor()));
    let header = header_with_route(copy(1, 2), 100_000, &ids(&agents)[1..]);
    let reports = put(&vendor, &agents[1].target(), &header, &altered)
        .await
        .reports();
    let HopReport::Stored { receipts, .. } = &reports[&agents[1].vendor()] else {
        panic!("{reports:?}")
    };
    let list = check_receipts(agents[1].service.agent(), receipts);
    assert_ne!(list.receipts[0].digest, Digest::of(&bytes));
    assert_eq!(list.receipts[0].digest, Digest::of(&altered));
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_header_reveals_nothing_about_earlier_hops() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(1).await;
    // The test acts as the second hop: it records the header and rejects the chunk.
    let identity = Identity::Vendor(VendorId(2));
    let credentials =
        Credentials::issued_by(&cluster.registry.authority, identity, SystemTime::now()).unwrap();
    let listener = TokioNetwork.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    let recorded_header: Arc<Mutex<Vec<u8>>> = Arc::default();
    let route = Route {
        path: routes::CHUNK_PUT,
        callers: Callers::VENDOR,
        body_bytes: 0,
    };
    let record_header = |recorded_header: Arc<Mutex<Vec<u8>>>, _: Peer, request: StreamRequest| {
        async move {
            let mut reader = FrameReader::new(request.into_body());
            let header = reader.message(1 << 20).await.unwrap().unwrap();
            *recorded_header.lock() = header.to_vec();
            error_response(&ChunkRejection::Full { needed: 1 }, codec::FORMAT_LEVEL)
        }
        .boxed()
    };
    let router = Api::new(Arc::clone(&recorded_header))
        .stream(route, record_header)
        .into_router();
    let stop = CancellationToken::new();
    tokio::spawn(serve(
        listener,
        credentials,
        router,
        ServerLimits::default(),
        stop.clone(),
    ));
    cluster.registry.add_vendor(2, address);
    cluster.wait_for_directory(&agents).await;
    let first = agents[0].vendor();
    let header = header_with_route(copy(1, 1), 1000, &[first, VendorId(2), VendorId(3)]);
    let reports = put(
        &cluster.client,
        &agents[0].target(),
        &header,
        &generate_chunk(1000, 1),
    )
    .await;
    let reports = reports.reports();
    assert!(matches!(reports[&first], HopReport::Stored { .. }));
    assert!(matches!(
        reports[&VendorId(2)],
        HopReport::Failed {
            from: None,
            refusal: ChunkRejection::Full { .. },
            ..
        }
    ));
    let bytes = recorded_header.lock().clone();
    let forwarded: ChunkHeader = codec::decode(&bytes).unwrap();
    let hops: Vec<VendorId> = forwarded.route.iter().map(|hop| hop.vendor).collect();
    assert_eq!(hops, [VendorId(2), VendorId(3)]);
    let grant = &header.route[0].access_token.body;
    assert!(
        !bytes.windows(grant.len()).any(|window| window == grant),
        "the first hop's access token was forwarded"
    );
    assert_eq!(
        (forwarded.owner, forwarded.chunk, forwarded.plaintext_bytes),
        (header.owner, header.chunk, 1000)
    );
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread")]
async fn local_fat_listing_is_the_same_for_a_running_and_a_stopped_agent() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let config = cluster.config_with_token("v1");
    let running = cluster.start(config.clone()).await;
    let listing = |config: Config| async move {
        let mut copies = Vec::new();
        show(config, |copy| copies.push(copy)).await.unwrap();
        copies
    };
    for counter in 0..5 {
        let header = header_with_route(copy(1, counter), 100_000, &[running.vendor()]);
        let bytes = generate_chunk(100_000, 1);
        put(&cluster.client, &running.target(), &header, &bytes)
            .await
            .reports();
    }
    let alive = listing(config.clone()).await;
    let names: Vec<_> = alive.iter().map(|listing| listing.copy).collect();
    assert_eq!(names, (0..5).map(|counter| copy(1, counter)).collect::<Vec<_>>());
    assert!(
        alive
            .iter()
            .all(|listing| listing.complete && listing.plaintext_bytes == 100_000)
    );
    running.shutdown().await;
    assert_eq!(listing(config.clone()).await, alive);
    let mut nothing = config;
    nothing.data = dir.path().join("nothing");
    let error = show(nothing, |_| {}).await.unwrap_err();
    assert!(error.to_string().contains("not a vendor agent's"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_past_half_its_lifetime_is_renewed_with_the_registered_key() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let config = cluster.config_with_token("v1");
    cluster.start(config.clone()).await.shutdown().await;
    assert_eq!(*cluster.registry.enrolled.lock(), 1);
    let credentials = config.data.join("credentials");
    let before = std::fs::read(&credentials).unwrap();
    std::fs::remove_file(config.join_token_file.as_ref().unwrap()).unwrap();
    let stop = CancellationToken::new();
    // The issuer's clock is correct. If the agent's clock stayed ahead, the new certificate would also be due
    // for renewal immediately.
    let registry = Arc::clone(&cluster.registry);
    let later = RunEnvironment {
        wall: Arc::new(move || match *registry.enrolled.lock() {
            1 => SystemTime::now() + CERTIFICATE_LIFETIME / 2 + Duration::from_secs(3600),
            _ => SystemTime::now(),
        }),
        ..cluster::environment()
    };
    let service = Service::start(config, later, stop.clone()).await.unwrap();
    assert_eq!(*cluster.registry.enrolled.lock(), 2);
    assert_ne!(
        std::fs::read(&credentials).unwrap(),
        before,
        "the renewed certificate should be saved"
    );
    until("the agent is ready", || service.agent().is_ready()).await;
    stop.cancel();
    service.wait().await.unwrap();
    assert_eq!(
        *cluster.registry.enrolled.lock(),
        2,
        "the certificate should be renewed only once"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_is_rejected_before_its_body_is_read() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(2).await;
    let (name, bytes) = (copy(1, 1), generate_chunk(1000, 1));
    // The access token was issued for the other vendor.
    let mut header = header_with_route(name, 1000, &ids(&agents)[..1]);
    header.route[0].access_token = header_with_route(name, 1000, &ids(&agents)[1..])
        .route
        .remove(0)
        .access_token;
    let rejection = put(&cluster.client, &agents[0].target(), &header, &bytes).await;
    assert!(
        matches!(rejection, PutOutcome::Refused(ChunkRejection::AccessToken(_))),
        "{rejection:?}"
    );
    // A rejection by the next hop is attributed to that hop, not to the link.
    let mut header = header_with_route(name, 1000, &ids(&agents));
    header.route[1].access_token = header.route[0].access_token.clone();
    let reports = put(&cluster.client, &agents[0].target(), &header, &bytes)
        .await
        .reports();
    assert!(
        matches!(reports[&agents[0].vendor()], HopReport::Stored { .. }),
        "{reports:?}"
    );
    let rejection = &reports[&agents[1].vendor()];
    assert!(
        matches!(
            rejection,
            HopReport::Failed {
                from: None,
                refusal: ChunkRejection::AccessToken(_),
                ..
            }
        ),
        "{rejection:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_is_rejected_before_its_body_is_read_when_memory_is_exhausted() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let mut config = cluster.config_with_token("v1");
    config.intake_memory = 2 << 20;
    let running = cluster.start(config).await;
    let plaintext = 1 << 20;
    let bytes = generate_chunk(plaintext, 1);
    // One sender starts an upload and then stalls.
    let header = header_with_route(copy(1, 1), plaintext, &[running.vendor()]);
    let started = futures::stream::iter([Ok(Frame::data(framed(&codec::encode(&header))))]);
    let stalled = StreamBody::new(started.chain(futures::stream::pending())).boxed_unsync();
    let to = running.target();
    let slow = cluster
        .client
        .open(&to, routes::CHUNK_PUT, HeaderMap::new(), stalled)
        .await
        .unwrap();
    assert_eq!(slow.status(), 200, "the first upload should be accepted");
    let in_flight = running.service.agent().in_flight_bytes();
    assert_eq!(in_flight, bytes.len() as u64);
    let header = header_with_route(copy(1, 2), plaintext, &[running.vendor()]);
    let rejection = put(&cluster.client, &to, &header, &bytes).await;
    assert!(
        matches!(rejection, PutOutcome::Refused(ChunkRejection::Overloaded)),
        "{rejection:?}"
    );
    assert_eq!(running.service.agent().in_flight_bytes(), in_flight);
    // When the stalled sender disconnects, its memory is released.
    drop(slow);
    until("the stalled upload's memory is released", || {
        running.service.agent().in_flight_bytes() == 0
    })
    .await;
    let header = header_with_route(copy(1, 3), plaintext, &[running.vendor()]);
    let reports = put(&cluster.client, &to, &header, &bytes).await.reports();
    assert!(matches!(reports[&running.vendor()], HopReport::Stored { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn join_token_works_once_and_the_registered_key_is_used_afterwards() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let config = cluster.config_with_token("v1");
    let token = config.join_token_file.clone().unwrap();
    let first = cluster.start(config.clone()).await;
    let vendor = first.vendor();
    first.shutdown().await;
    let mode = |name: &str| {
        use std::os::unix::fs::PermissionsExt;
        let path = config.data.join(name);
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    };
    assert_eq!(mode("credentials"), 0o600);
    // The token has been used and deleted. The agent restarts with its saved credentials.
    std::fs::remove_file(&token).unwrap();
    let again = cluster.start(config.clone()).await;
    assert_eq!(again.vendor(), vendor);
    // When the metadata nodes' addresses change, the new ones are saved.
    let moved = "metad.example:9310".to_owned();
    cluster.registry.add_metad(moved.clone());
    let stored = || std::fs::read_to_string(config.data.join("credentials")).unwrap();
    until("the new address is saved", || stored().contains(&moved)).await;
    again.shutdown().await;
    assert_eq!(*cluster.registry.enrolled.lock(), 1);
    // Damage that leaves the JSON valid is reported with the file's name.
    let (path, intact) = (config.data.join("credentials"), stored());
    for field in ["certificate", "authority_certificate", "tls_key"] {
        let mut file: serde_json::Value = serde_json::from_str(&intact).unwrap();
        file[field] = format!("31{}", &file[field].as_str().unwrap()[2..]).into();
        std::fs::write(&path, file.to_string()).unwrap();
        let error = Cluster::try_start(config.clone())
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains(path.to_str().unwrap()), "{field}: {error}");
    }
    // If the credentials are lost, the agent enrols again with its registered key, whether or not the token
    // is valid.
    std::fs::write(&token, cluster.invite()).unwrap();
    std::fs::remove_file(config.data.join("credentials")).unwrap();
    let reenrolled = cluster.start(config.clone()).await;
    assert_eq!(reenrolled.vendor(), vendor);
    reenrolled.shutdown().await;
    assert_eq!(*cluster.registry.enrolled.lock(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn enrolment_errors_explain_their_cause() {
    let dir = TempDir::new().unwrap();
    let (our_dir, their_dir) = (dir.path().join("here"), dir.path().join("there"));
    std::fs::create_dir_all(&our_dir).unwrap();
    std::fs::create_dir_all(&their_dir).unwrap();
    let (ours, theirs) = (Cluster::new(&our_dir, 1).await, Cluster::new(&their_dir, 2).await);
    let to_message = |error: AgentError| error.to_string();
    let uninvited = Cluster::try_start(ours.config("v0"))
        .await
        .err()
        .map(to_message)
        .unwrap();
    assert!(uninvited.contains("join_token_file"), "{uninvited}");
    let config = ours.config_with_token("v1");
    ours.start(config.clone()).await.shutdown().await;
    // Another vendor tries a token that was already used.
    let mut second = ours.config("v2");
    second.join_token_file.clone_from(&config.join_token_file);
    let used = Cluster::try_start(second).await.err().map(to_message).unwrap();
    assert!(used.contains("used"), "{used}");
    // An existing data directory with a token from another cluster.
    let mut moved = config.clone();
    moved.join_token_file = theirs.config_with_token("v1").join_token_file;
    let foreign = Cluster::try_start(moved).await.err().map(to_message).unwrap();
    assert!(foreign.contains("another cluster"), "{foreign}");
    let mut nonsense = ours.config("v3");
    let path = our_dir.join("nonsense");
    std::fs::write(&path, "ullage-join-00").unwrap();
    nonsense.join_token_file = Some(path);
    let nonsense = Cluster::try_start(nonsense).await.err().map(to_message).unwrap();
    assert!(nonsense.contains("not a join token"), "{nonsense}");
    let mut unadvertised = ours.config_with_token("v4");
    unadvertised.listen = "0.0.0.0:0".to_owned();
    let unadvertised = Cluster::try_start(unadvertised)
        .await
        .err()
        .map(to_message)
        .unwrap();
    assert!(unadvertised.contains("advertise"), "{unadvertised}");
}

#[tokio::test(flavor = "multi_thread")]
async fn probe_with_valid_cookie_gets_a_reply_with_its_remaining_ttl() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let agents = cluster.vendors(1).await;
    let to = agents[0].target();
    let cookie: ProbeCookie = cluster
        .client
        .call::<_, _, ChunkRejection>(&to, routes::PROBE_COOKIE, &EmptyMessage, DEADLINE)
        .await
        .unwrap();
    let socket = TokioNetwork.datagrams("127.0.0.1:0").await.unwrap();
    let address = agents[0].service.address();
    let probe = |nonce, cookie| {
        let probe = Probe {
            reply: false,
            ttl_left: 0,
            nonce,
            cookie,
        };
        probe.encode()
    };
    // The invalid probes go first. If the agent replied to them, their nonces would arrive before that of the
    // valid probe.
    socket
        .send(&probe(1, ProbeCookie([0; 16])), address)
        .await
        .unwrap();
    socket
        .send(&probe(2, cookie)[..PROBE_BYTES - 1], address)
        .await
        .unwrap();
    socket.send(&probe(3, cookie), address).await.unwrap();
    let mut buffer = [0; 100];
    let received = tokio::time::timeout(DEADLINE, socket.receive(&mut buffer))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        received.bytes, PROBE_BYTES,
        "the reply must not be larger than the probe"
    );
    let reply = Probe::decode(&buffer[..received.bytes]).unwrap();
    assert!(reply.reply);
    assert_eq!(reply.nonce, 3);
    assert_eq!(reply.ttl_left, DATAGRAM_TTL, "loopback has no routers");
}

pub async fn get(address: std::net::SocketAddr, path: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_metrics_endpoints_work_before_and_after_the_agent_is_ready() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let config = cluster.config_with_token("v1");
    let running = Cluster::try_start(config).await.unwrap();
    let address = running.service.admin_address();
    assert!(get(address, "/health/live").await.starts_with("HTTP/1.1 200"));
    until("the agent is ready", || running.service.agent().is_ready()).await;
    assert!(get(address, "/health/ready").await.starts_with("HTTP/1.1 200"));
    assert!(
        get(address, "/metrics")
            .await
            .contains("ullage_agent_chunks_stored_total")
    );
    running.service.agent().stop_accepting();
    assert!(get(address, "/health/ready").await.starts_with("HTTP/1.1 503"));
    let check = cluster
        .client
        .call::<_, ProbeCookie, ChunkRejection>(
            &running.target(),
            routes::PROBE_COOKIE,
            &EmptyMessage,
            DEADLINE,
        )
        .await;
    assert!(
        matches!(check, Err(CallError::Application(ChunkRejection::NotReady))),
        "{check:?}"
    );
    running.shutdown().await;
}
