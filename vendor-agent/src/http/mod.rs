//! The agent's HTTP routes for gateways and other vendors. Handlers only convert between HTTP bodies and the
//! agent's types: chunks are handled in `ingest`, and reads in `read`.

mod put;
mod read;

use crate::agent::Agent;
use crate::network::probe::Cookies;
use futures::FutureExt as _;
use std::sync::Arc;
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::calls;
use ullage_protocol::chunk::{
    ChunkRejection, DownloadConfirmation, ListCopiesReply, ListCopiesRequest, LocalFatCopy,
};
use ullage_protocol::metad::EmptyMessage;
use ullage_protocol::probe::ProbeCookie;
use ullage_protocol::proof::ProveRequest;
use ullage_transport::api::Api;
use ullage_transport::identity::Peer;

/// The state that the handlers share.
#[derive(Clone)]
pub(crate) struct Service {
    agent: Arc<Agent>,
    cookies: Arc<Cookies>,
}

/// Builds the routes of `agent`.
pub(crate) fn api(agent: Arc<Agent>, cookies: Arc<Cookies>) -> Api<Service> {
    Api::new(Service { agent, cookies })
        .stream(calls::CHUNK_PUT, |service: Service, peer, request| {
            put::put(service.agent, peer, request).boxed()
        })
        .stream(calls::CHUNK_READ, |service: Service, _, request| {
            read::read(service.agent, request).boxed()
        })
        .stream(calls::SHARD_READ, |service: Service, peer, request| {
            read::read_shard(service.agent, peer, request).boxed()
        })
        .call(
            calls::CHUNK_PROVE,
            |service: Service, _: Peer, request: ProveRequest| {
                async move { service.agent.prove(request).await }.boxed()
            },
        )
        .call(
            calls::CONFIRM_DOWNLOADS,
            |service: Service, _: Peer, confirmation: DownloadConfirmation| {
                service.agent.confirm_downloads(confirmation);
                async { Ok::<_, ChunkRejection>(EmptyMessage) }.boxed()
            },
        )
        .call(calls::COPIES, |service: Service, _, request| {
            copies(service.agent, request).boxed()
        })
        .call(
            calls::PROBE_COOKIE,
            |service: Service, _: Peer, _: EmptyMessage| {
                // Gateways also use this route to check whether the vendor can serve them.
                let cookie: Option<ProbeCookie> = service.agent.can_serve().then(|| service.cookies.cookie());
                async move { cookie.ok_or(ChunkRejection::NotReady) }.boxed()
            },
        )
}

async fn copies(agent: Arc<Agent>, request: ListCopiesRequest) -> Result<ListCopiesReply, ChunkRejection> {
    let limit = request.limit.clamp(1, COPIES_PER_BATCH);
    let listed = agent.list_copies(request.after, limit).await;
    let listed = listed.map_err(|error| ChunkRejection::Devices(error.to_string()))?;
    let full = listed.len() == limit;
    let next = listed.last().filter(|_| full).map(|last| last.copy);
    let copies = listed.into_iter().filter(|copy| !copy.erased);
    let devices = agent.device_paths().into_iter();
    Ok(ListCopiesReply {
        copies: copies.map(LocalFatCopy::from).collect(),
        next,
        devices: devices
            .map(|(device, path)| (device, path.display().to_string()))
            .collect(),
    })
}
