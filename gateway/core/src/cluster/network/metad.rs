//! The client for the metadata service of a cluster. Small commands and queries that are issued concurrently are
//! sent in batches, unless the replica in this process serves them.

use super::{CHANNEL_CALLS, backup, failover, traces};
use crate::cluster::metad_client::{BackupBytes, MetadClient, MetadFuture, send_typed};
use crate::cluster::network::batches::{BatchLimits, Batches};
use crate::cluster::session::origin;
use crate::environment::Randomness;
use crate::limits::MEMBERS_REFRESH_INTERVAL;
use bytes::Bytes;
use futures::FutureExt as _;
use http::HeaderValue;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use ullage_files::atomic::AtomicFile;
use ullage_files::whole_file;
use ullage_model::codec;
use ullage_model::command::Command;
use ullage_model::limits::{COMMAND_BATCH_BYTES_MAX, COMMANDS_PER_BATCH, QUERIES_PER_BATCH};
use ullage_model::query::Query;
use ullage_protocol::calls::{self, Call};
use ullage_protocol::cluster_ca::REPORT_INTERVAL_MS;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    EmptyMessage, MetadError, QueryManyReply, QueryManyRequest, QueryReply, SubmitManyRequest, SubmitReply,
    SubmitRequest, SubmitResult,
};
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};
use ullage_transport::client::Client;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::{Credentials, WallClock};
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::metad_call::{AnyCall, AnyMessage, Message, downcast, erase};
use ullage_transport::metad_nodes::MetadNodes;
use ullage_transport::ticks;

/// The file in the data directory that keeps [`MetadNodes::seen_history`] across restarts.
const HISTORY_FILE: &str = "seen-history";

/// A call, and the ID of the S3 request that it serves.
type WithRequestId<T> = (T, Option<u64>);

#[derive(derive_more::Debug)]
#[debug("NetworkMetad({:?})", nodes.addresses().known())]
pub struct NetworkMetad {
    nodes: Arc<MetadNodes>,
    /// With one configured address, the gateway learns all members, because that node may be cut off from the leader.
    has_single_address: bool,
    history_file: OnceLock<PathBuf>,
    random: Arc<dyn Randomness>,
    commands: Arc<Batches<WithRequestId<Bytes>, SubmitReply>>,
    queries: Arc<Batches<WithRequestId<Query>, Option<QueryReply>>>,
}

impl NetworkMetad {
    /// Creates a client for the nodes at `addresses` (`host:port`), and for any nodes that it later finds in
    /// the membership.
    #[must_use]
    pub fn new(client: Client, addresses: Vec<String>, random: Arc<dyn Randomness>) -> Self {
        let has_single_address = addresses.len() == 1;
        let jitter_source = Arc::clone(&random);
        let nodes = MetadNodes::new(
            client,
            CHANNEL_CALLS,
            addresses,
            Box::new(move || jitter_source.number()),
        );
        Self {
            nodes: Arc::new(nodes),
            has_single_address,
            history_file: OnceLock::new(),
            random,
            commands: Batches::new(BatchLimits {
                calls: COMMANDS_PER_BATCH,
                bytes: COMMAND_BATCH_BYTES_MAX,
            }),
            queries: Batches::new(BatchLimits {
                calls: QUERIES_PER_BATCH,
                bytes: usize::MAX,
            }),
        }
    }

    /// See [`MetadNodes::claim_local_replica`].
    pub fn claim_local_replica(&self, claim: watch::Receiver<Option<HeaderValue>>) {
        self.nodes.claim_local_replica(claim);
    }

    /// Loads the history that the gateway with the directory `data` has last used. Call it before the first call.
    pub fn load_history(&self, data: &Path) {
        let file = self.history_file.get_or_init(|| data.join(HISTORY_FILE));
        match whole_file::read(file, whole_file::SMALL) {
            Ok(bytes) => {
                self.nodes
                    .seen_history()
                    .send_replace(HeaderValue::from_bytes(&bytes).ok());
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(%error, "cannot read {}; ignoring it", file.display()),
        }
    }

    /// Stores each new history, if [`Self::load_history`] was called. Never returns.
    pub async fn store_history(&self) {
        let Some(file) = self.history_file.get() else {
            return std::future::pending().await;
        };
        let mut seen = self.nodes.seen_history().subscribe();
        // The first session may be open already.
        seen.mark_changed();
        // This cannot fail, because `self` has the sender.
        while seen.changed().await.is_ok() {
            let Some(history) = seen.borrow_and_update().clone() else {
                continue;
            };
            let path = file.clone();
            let write = move || AtomicFile::new(&path, path.with_extension("new")).write(history.as_bytes());
            let written = tokio::task::spawn_blocking(write).await;
            if let Err(error) = written.unwrap_or_else(|panic| Err(std::io::Error::other(panic))) {
                tracing::warn!(%error, "cannot write {}", file.display());
            }
        }
    }

    /// See [`MetadNodes::prefer_direct`].
    #[must_use]
    pub fn prefer_direct(self, direct: DirectMetad) -> Self {
        self.nodes.prefer_direct(direct);
        self
    }

    /// Periodically refreshes the addresses of the members, so that the gateway still finds the group after
    /// all of its nodes have been replaced one by one. Never returns.
    pub async fn refresh_members(&self) {
        loop {
            let [jitter, ..] = self.random.number().to_le_bytes();
            let jitter = MEMBERS_REFRESH_INTERVAL * u32::from(jitter) / 1024;
            tokio::time::sleep(MEMBERS_REFRESH_INTERVAL + jitter).await;
            if let Err(error) = self.members(MembersRequest::List).await {
                tracing::debug!(%error, "cannot list the members of the metadata service");
            }
        }
    }

    /// Periodically reports this gateway's CAs, and stops trusting one that is retired. Never returns.
    pub async fn follow_cas(&self, cas: &ClusterCas, credentials: &Credentials, wall: &WallClock) {
        loop {
            let reply = self.nodes.report_cas(&cas.report(credentials)).await;
            if let Some(row) = reply.and_then(|reply| reply.row) {
                cas.follow(&row);
            }
            if let Err(error) = cas.update(credentials, wall()) {
                tracing::error!(%error, "cannot reissue the gateway's certificate; retrying");
            }
            ticks::pause(Duration::from_millis(REPORT_INTERVAL_MS)).await;
        }
    }
}

async fn call_over_network<Req: Message + Clone, Resp: Message>(
    nodes: &MetadNodes,
    call: Call<Req, Resp>,
    request: &Req,
    request_ids: &[Option<u64>],
) -> Result<Resp, MetadError> {
    downcast(
        nodes
            .send_over_network(&erase(call, request), request_ids, call.spec.timeout)
            .await?,
    )
}

async fn submit_many(
    nodes: &MetadNodes,
    calls: Vec<WithRequestId<Bytes>>,
) -> Vec<Result<SubmitReply, MetadError>> {
    let (commands, ids): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
    let count = commands.len();
    let request = SubmitManyRequest { commands };
    let response = call_over_network(nodes, calls::SUBMIT_MANY, &request, &ids);
    let reply = match response.await {
        Ok(reply) => reply,
        Err(error) => return vec![Err(error); count],
    };
    let result = |result: Result<SubmitResult, MetadError>| {
        let SubmitResult { index, reply } = result?;
        // The command has been decided, so a reply that cannot be decoded must not be treated as a rejection.
        let reply = codec::decode(&reply).map_err(|error| MetadError::Unknown(error.to_string()))?;
        Ok(SubmitReply {
            index,
            reply,
            leader: None,
        })
    };
    reply.responses.into_iter().map(result).collect()
}

/// Returns `None` for a query that the node has left out, so that the batch need not wait for the disk.
async fn query_many(
    nodes: &MetadNodes,
    calls: Vec<WithRequestId<Query>>,
) -> Vec<Result<Option<QueryReply>, MetadError>> {
    let (queries, ids): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
    let count = queries.len();
    let request = QueryManyRequest { queries };
    let response = call_over_network(nodes, calls::QUERY_MANY, &request, &ids);
    match response.await {
        Ok(QueryManyReply {
            index,
            responses: results,
        }) => {
            let reply = |result| match result {
                Ok(response) => Ok(Some(QueryReply { index, response })),
                Err(MetadError::Overloaded) => Ok(None),
                Err(error) => Err(error),
            };
            results.into_iter().map(reply).collect()
        }
        Err(error) => vec![Err(error); count],
    }
}

impl MetadClient for NetworkMetad {
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> MetadFuture<'a, AnyMessage> {
        self.nodes.send(call, origin::request_id())
    }

    fn submit(&self, request: SubmitRequest) -> MetadFuture<'_, SubmitReply> {
        async move {
            let id = origin::request_id();
            let timeout = match self
                .nodes
                .send_direct(&erase(calls::SUBMIT, &request), id, None)
                .await
            {
                ControlFlow::Break(result) => return downcast(result?),
                ControlFlow::Continue(timeout) => timeout,
            };
            let SubmitRequest {
                session,
                sequence,
                command,
            } = request;
            let command = Command::InSession {
                session,
                sequence,
                command,
            };
            let bytes = codec::encode(&command);
            if bytes.len() > COMMAND_BATCH_BYTES_MAX
                && let Command::InSession {
                    session,
                    sequence,
                    command,
                } = command
            {
                let request = SubmitRequest {
                    session,
                    sequence,
                    command,
                };
                return call_over_network(&self.nodes, calls::SUBMIT.with_timeout(timeout), &request, &[id])
                    .await;
            }
            let nodes = Arc::clone(&self.nodes);
            let send = move |commands| {
                let nodes = Arc::clone(&nodes);
                async move { submit_many(&nodes, commands).await }
            };
            let length = bytes.len();
            self.commands.call((bytes, id), length, timeout, send).await
        }
        .boxed()
    }

    fn query(&self, query: Query) -> MetadFuture<'_, QueryReply> {
        async move {
            let id = origin::request_id();
            let timeout = match self
                .nodes
                .send_direct(&erase(calls::QUERY, &query), id, None)
                .await
            {
                ControlFlow::Break(result) => return downcast(result?),
                ControlFlow::Continue(timeout) => timeout,
            };
            let began = tokio::time::Instant::now();
            if !query.is_sent_alone() {
                let nodes = Arc::clone(&self.nodes);
                let send = move |queries| {
                    let nodes = Arc::clone(&nodes);
                    async move { query_many(&nodes, queries).await }
                };
                let call = (query.clone(), id);
                if let Some(reply) = self.queries.call(call, 0, timeout, send).await? {
                    return Ok(reply);
                }
            }
            let left = timeout.saturating_sub(began.elapsed());
            call_over_network(&self.nodes, calls::QUERY.with_timeout(left), &query, &[id]).await
        }
        .boxed()
    }

    fn members(&self, request: MembersRequest) -> MetadFuture<'_, MembersReply> {
        async move {
            // Only a change needs the long timeout.
            let call = match request {
                MembersRequest::List => calls::MEMBERS.with_timeout(calls::STATUS.spec.timeout),
                _ => calls::MEMBERS,
            };
            let members = send_typed(self, call, request).await?;
            let mut addresses = self.nodes.addresses();
            if self.has_single_address {
                addresses.learn(&members);
            } else {
                let candidates = failover::candidates(members.clone(), addresses.known());
                addresses.learn(&candidates);
            }
            Ok(members)
        }
        .boxed()
    }

    fn report_traces(&self, report: TraceReport) -> MetadFuture<'_, OpenTraces> {
        let carries_records = report.batches.iter().any(|it| !it.batch.records.is_empty());
        async move { traces::call(&self.nodes, calls::TRACE_REPORT, &report, carries_records).await }.boxed()
    }

    fn read_trace(&self, request: TraceRequest) -> MetadFuture<'_, TraceResponse> {
        async move {
            let response = traces::call(&self.nodes, calls::TRACE_READ, &request, true).await;
            if !matches!(response, Err(MetadError::Unavailable(_))) {
                return response;
            }
            // An idle gateway may not have failed over yet. Every release serves this call.
            call_over_network(&self.nodes, calls::STATUS, &EmptyMessage, &[]).await?;
            traces::call(&self.nodes, calls::TRACE_READ, &request, true).await
        }
        .boxed()
    }

    fn backup_log(&self, after: Option<u64>) -> MetadFuture<'_, Option<Bytes>> {
        let leader_first = self.nodes.addresses().known().to_vec();
        backup::log(self.nodes.client(), leader_first, after).boxed()
    }

    fn backup(&self) -> MetadFuture<'_, BackupBytes> {
        // Try the node that responded last at the end, because it is probably the leader and has other work
        // to do.
        let others_first = self.nodes.addresses().known().iter().rev().cloned().collect();
        async move { backup::backup(self.nodes.client(), others_first).await }.boxed()
    }
}
