//! Runs the metadata service and the in-memory vendors of the data path tests behind real servers, with
//! mutual TLS, HTTP/2 and datagrams.

use crate::support::agents::{Agents, MockAgentClient};
use crate::support::metad::Metad;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, SystemTime};
use tokio_util::sync::{CancellationToken, DropGuard};
use ullage_gateway_core::cluster::agent_client::{AgentClient as _, ChunkStream};
use ullage_gateway_core::cluster::metad_client::MetadClient as _;
use ullage_model::codec;
use ullage_model::command::Command;
use ullage_model::ids::{DeviceId, VendorId};
use ullage_model::units::stored_bytes;
use ullage_protocol::address_check::{AddressCheckOrders, AddressCheckReport};
use ullage_protocol::chunk::{
    ChunkHeader, ChunkPart, ChunkRejection, ListCopiesReply, ListCopiesRequest, LocalFatCopy, ReadRequest,
};
use ullage_protocol::metad::{
    EmptyMessage, EndSessionRequest, MetadError, QueryManyReply, QueryManyRequest, ReportDamagedRequest,
    SubmitManyReply, SubmitManyRequest, SubmitRequest, SubmitResult,
};
use ullage_protocol::probe::{PROBE_BYTES, Probe, ProbeCookie};
use ullage_protocol::reachability::ReachabilityReport;
use ullage_protocol::routes;
use ullage_transport::api::{self, Api, Route, StreamRequest, StreamResponse};
use ullage_transport::certificate_authority::CertificateAuthority;
use ullage_transport::credentials::Credentials;
use ullage_transport::frame::{FrameReader, framed};
use ullage_transport::identity::{Callers, Identity};
use ullage_transport::network::{Datagrams, Listener, Network as _, TokioNetwork};
use ullage_transport::server::{ServerLimits, serve};

fn route(path: &'static str) -> Route {
    Route {
        path,
        callers: Callers::GATEWAY,
        body_bytes: 2 << 20,
    }
}

/// A server that serves a router under a given identity. It stops when dropped.
#[derive(Debug)]
pub struct TestServer {
    pub address: String,
    _stop: DropGuard,
}

impl TestServer {
    async fn start(authority: &CertificateAuthority, identity: Identity, router: axum::Router) -> Self {
        let listener = TokioNetwork.listen("127.0.0.1:0").await.unwrap();
        Self::on(listener, authority, identity, router)
    }

    fn on(
        listener: Box<dyn Listener>,
        authority: &CertificateAuthority,
        identity: Identity,
        router: axum::Router,
    ) -> Self {
        let address = listener.local_address().unwrap().to_string();
        let credentials = Credentials::issued_by(authority, identity, SystemTime::now()).unwrap();
        let stop = CancellationToken::new();
        let limits = ServerLimits {
            drain: Duration::ZERO,
            ..ServerLimits::default()
        };
        tokio::spawn(serve(listener, credentials, router, limits, stop.clone()));
        Self {
            address,
            _stop: stop.drop_guard(),
        }
    }
}

/// The faults injected into a metadata node, and the calls that it has received.
#[derive(Debug, Default)]
pub struct NodeControl {
    /// The number of upcoming submits whose connection is closed after the command is decided.
    pub submits_to_disconnect: AtomicU32,
    /// If set, the node accepts calls but does not respond.
    pub hangs: AtomicBool,
    /// If set, the node responds that it is not the leader, and redirects to this address.
    pub redirect_to: Mutex<Option<String>>,
    /// If set, the node reports that it has forwarded submits to the leader at this address.
    pub forwarded_to: Mutex<Option<String>>,
    /// The path of each call received.
    pub calls: Mutex<Vec<&'static str>>,
    /// The session and sequence number of each submit received.
    pub submits: Mutex<Vec<(u64, u64)>>,
}

impl NodeControl {
    pub fn call_count(&self, path: &str) -> usize {
        self.calls.lock().iter().filter(|it| **it == path).count()
    }

    async fn arrive(&self, path: &'static str) -> Result<(), MetadError> {
        self.calls.lock().push(path);
        while self.hangs.load(Ordering::SeqCst) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        match self.redirect_to.lock().clone() {
            Some(leader) => Err(MetadError::NotLeader { leader: Some(leader) }),
            None => Ok(()),
        }
    }
}

macro_rules! calls {
    ($api:expr, $($path:ident => $method:ident),* $(,)?) => {
        $api$(.call(route(routes::$path), |(metad, node): MetadState, _, request| {
            Box::pin(async move {
                node.arrive(routes::$path).await?;
                metad.$method(request).await
            })
        }))*
    };
}

type MetadState = (Arc<Metad>, Arc<NodeControl>);

/// Starts one node of the metadata service. All nodes share the same state.
pub async fn metad(
    authority: &CertificateAuthority,
    number: u64,
    metad: Arc<Metad>,
    node: Arc<NodeControl>,
) -> TestServer {
    let api = calls!(
        Api::new((metad, node)),
        SESSION_OPEN => open_session,
        SESSION_RENEW => renew_session,
        ALLOCATE => allocate,
        ALLOCATE_RESERVED => allocate_reserved,
        RESOLVE => resolve,
        QUERY => query,
        OPERATE => operate,
        MEMBERS => members,
        INVITE => invite,
    );
    // A gateway makes these two calls in the background, and would count a node that lacks their routes as failed.
    let api = api
        .call(route(routes::REACHABILITY), |_, _, _: ReachabilityReport| {
            Box::pin(async { Ok::<_, MetadError>(EmptyMessage) })
        })
        .call(route(routes::ADDRESS_CHECKS), |_, _, _: AddressCheckReport| {
            Box::pin(async { Ok::<_, MetadError>(AddressCheckOrders::default()) })
        })
        .call(
            route(routes::STATUS),
            |(metad, node): MetadState, _, EmptyMessage| {
                Box::pin(async move {
                    node.arrive(routes::STATUS).await?;
                    metad.status().await
                })
            },
        )
        .call(
            route(routes::SESSION_END),
            |(metad, node): MetadState, _, request: EndSessionRequest| {
                Box::pin(async move {
                    node.arrive(routes::SESSION_END).await?;
                    metad.end_session(request.session).await.map(|()| EmptyMessage)
                })
            },
        )
        .call(
            route(routes::REPORT_DAMAGED),
            |(metad, node): MetadState, _, request: ReportDamagedRequest| {
                Box::pin(async move {
                    node.arrive(routes::REPORT_DAMAGED).await?;
                    metad.report_damaged(request).await.map(|()| EmptyMessage)
                })
            },
        )
        .call(
            route(routes::QUERY_MANY),
            |(metad, node): MetadState, _, request| Box::pin(query(metad, node, request)),
        )
        .stream(route(routes::SUBMIT_MANY), |(metad, node), _, request| {
            Box::pin(submit(metad, node, request))
        });
    TestServer::start(authority, Identity::Metad(number), api.into_router()).await
}

async fn submit(metad: Arc<Metad>, node: Arc<NodeControl>, request: StreamRequest) -> StreamResponse {
    if let Err(error) = node.arrive(routes::SUBMIT_MANY).await {
        return api::error_response(&error, codec::FORMAT_LEVEL);
    }
    let request: SubmitManyRequest = match api::read_message(request.into_body(), 2 << 20).await {
        Ok(request) => request,
        Err(refused) => return *refused,
    };
    let mut responses = Vec::new();
    for command in request.commands {
        let Command::InSession {
            session,
            sequence,
            command,
        } = codec::decode(&command).unwrap()
        else {
            panic!("expected a session command");
        };
        node.submits.lock().push((session.0, sequence));
        let request = SubmitRequest {
            session,
            sequence,
            command,
        };
        responses.push(metad.submit(request).await.map(|reply| SubmitResult {
            index: reply.index,
            reply: codec::encode(&reply.reply),
        }));
    }
    let cut = |left: u32| left.checked_sub(1);
    if node
        .submits_to_disconnect
        .try_update(Ordering::SeqCst, Ordering::SeqCst, cut)
        .is_ok()
    {
        return api::streaming_response(stream::once(async { Err(io::Error::other("cut")) }));
    }
    let reply = SubmitManyReply {
        responses,
        leader: node.forwarded_to.lock().clone(),
    };
    api::unary_response(Ok::<_, MetadError>(reply), codec::FORMAT_LEVEL)
}

/// Handles a batch of queries.
async fn query(
    metad: Arc<Metad>,
    node: Arc<NodeControl>,
    request: QueryManyRequest,
) -> Result<QueryManyReply, MetadError> {
    node.arrive(routes::QUERY_MANY).await?;
    let (mut index, mut responses) = (u64::MAX, Vec::new());
    for query in request.queries {
        let response = metad.query(query).await;
        index = response
            .as_ref()
            .map_or(index, |response| index.min(response.index));
        responses.push(response.map(|response| response.response));
    }
    Ok(QueryManyReply { index, responses })
}

type AgentState = (Arc<Agents>, VendorId);

/// Starts the server of one vendor. If `datagrams` is set, it also responds to UDP probes on the same port.
pub async fn agent(
    authority: &CertificateAuthority,
    agents: Arc<Agents>,
    vendor: VendorId,
    datagrams: bool,
) -> TestServer {
    let (listener, socket) = bind_tcp_and_udp().await;
    if datagrams {
        tokio::spawn(respond_to_probes(socket, vendor));
    }
    let api = Api::new((agents, vendor))
        .stream(route(routes::CHUNK_PUT), |(agents, vendor), _, request| {
            Box::pin(put(agents, vendor, request))
        })
        .stream(route(routes::CHUNK_READ), |(agents, vendor), _, request| {
            Box::pin(read(agents, vendor, request))
        })
        .call(
            route(routes::COPIES),
            |(agents, vendor): AgentState, _, request: ListCopiesRequest| {
                Box::pin(async move { list(&agents, vendor, request) })
            },
        )
        .call(
            route(routes::PROBE_COOKIE),
            |(_, vendor): AgentState, _, EmptyMessage| {
                Box::pin(async move { Ok::<_, ChunkRejection>(cookie(vendor)) })
            },
        );
    TestServer::on(listener, authority, Identity::Vendor(vendor), api.into_router())
}

/// Binds a port that is free for both TCP and UDP.
async fn bind_tcp_and_udp() -> (Box<dyn Listener>, Box<dyn Datagrams>) {
    for _ in 0..20 {
        let listener = TokioNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().unwrap().to_string();
        if let Ok(socket) = TokioNetwork.datagrams(&address).await {
            return (listener, socket);
        }
    }
    panic!("no port is free for both TCP and UDP")
}

fn cookie(vendor: VendorId) -> ProbeCookie {
    ProbeCookie([u8::try_from(vendor.0).unwrap(); 16])
}

async fn respond_to_probes(socket: Box<dyn Datagrams>, vendor: VendorId) {
    let mut bytes = [0; 2 * PROBE_BYTES];
    while let Ok(received) = socket.receive(&mut bytes).await {
        let Some(probe) = Probe::decode(&bytes[..received.bytes]) else {
            continue;
        };
        if probe.reply || probe.cookie != cookie(vendor) {
            continue;
        }
        let reply = Probe {
            reply: true,
            ttl_left: received.ttl.unwrap_or(0),
            nonce: probe.nonce,
            cookie: ProbeCookie([0; 16]),
        };
        socket.send(&reply.encode(), received.from).await.unwrap();
    }
}

async fn put(agents: Arc<Agents>, vendor: VendorId, request: StreamRequest) -> StreamResponse {
    let mut reader = FrameReader::new(request.into_body());
    let header = reader.message(1 << 20).await.unwrap().unwrap();
    let header: ChunkHeader = codec::decode(&header).unwrap();
    let left = stored_bytes(header.plaintext_bytes);
    let parts = stream::unfold(Some((reader, left)), |state| async move {
        let (mut reader, left) = state?;
        let cut = |_| ChunkRejection::Cut;
        if left == 0 {
            let end = reader.read_exact(32).await.map_err(cut);
            let end = end.map(|end| {
                let mut digest = [0; 32];
                digest.copy_from_slice(&end);
                ChunkPart::End(ullage_model::ids::Digest(digest))
            });
            return Some((end, None));
        }
        let max_bytes = usize::try_from(left.min(32 * 1024)).unwrap();
        match reader.read_exact(max_bytes).await {
            Ok(bytes) => {
                let left = left - bytes.len() as u64;
                Some((Ok(ChunkPart::Data(bytes)), Some((reader, left))))
            }
            Err(error) => Some((Err(cut(error)), None)),
        }
    });
    let parts: ChunkStream = parts.boxed();
    match MockAgentClient(agents).put_chunk(vendor, header, parts).await {
        Ok(reports) => api::streaming_response(reports.map(|report| Ok(framed(&codec::encode(&report))))),
        Err(refusal) => api::error_response(&refusal, codec::FORMAT_LEVEL),
    }
}

async fn read(agents: Arc<Agents>, vendor: VendorId, request: StreamRequest) -> StreamResponse {
    let request: ReadRequest = match api::read_message(request.into_body(), 1 << 20).await {
        Ok(request) => request,
        Err(refused) => return *refused,
    };
    match MockAgentClient(agents).read(vendor, request).await {
        Ok(stored) => api::streaming_response(stored.map(|bytes| bytes.map_err(io::Error::other))),
        Err(refusal) => api::error_response(&refusal, codec::FORMAT_LEVEL),
    }
}

fn list(
    agents: &Agents,
    vendor: VendorId,
    request: ListCopiesRequest,
) -> Result<ListCopiesReply, ChunkRejection> {
    let mut copies = agents.copies(vendor);
    copies.retain(|copy| request.after.is_none_or(|after| *copy > after));
    let more = copies.len() > request.limit;
    copies.truncate(request.limit);
    let entries = copies.iter().map(|&copy| LocalFatCopy {
        copy,
        plaintext_bytes: 7,
        devices: vec![DeviceId(1)],
        complete: true,
    });
    Ok(ListCopiesReply {
        copies: entries.collect(),
        next: copies.last().copied().filter(|_| more),
        devices: vec![(DeviceId(1), format!("/dev/vendor-{}", vendor.0))],
    })
}

/// Starts a server that responds to every chunk upload with a 500.
pub async fn broken(authority: &CertificateAuthority, vendor: VendorId) -> TestServer {
    let api = Api::new(()).stream(route(routes::CHUNK_PUT), |(), _, _| {
        Box::pin(async { api::text_response(StatusCode::INTERNAL_SERVER_ERROR, "broken") })
    });
    TestServer::start(authority, Identity::Vendor(vendor), api.into_router()).await
}

/// Starts a server that handles only chunk uploads, with `handler`.
pub async fn with_put_handler<F>(authority: &CertificateAuthority, vendor: VendorId, handler: F) -> TestServer
where
    F: Fn(StreamRequest) -> futures::future::BoxFuture<'static, StreamResponse>
        + Clone
        + Send
        + Sync
        + 'static,
{
    let api = Api::new(()).stream(route(routes::CHUNK_PUT), move |(), _, request| handler(request));
    TestServer::start(authority, Identity::Vendor(vendor), api.into_router()).await
}
