//! The network client for the metadata service. Small commands and queries that are issued concurrently are
//! sent in batches.

use super::{CHANNEL_CALLS, backup, failover, traces};
use crate::cluster::metad_client::{BackupBytes, MetadClient, MetadFuture};
use crate::cluster::network::batches::{BatchLimits, Batches};
use crate::cluster::session::origin;
use crate::environment::Randomness;
use crate::limits::{MEMBERS_REFRESH_INTERVAL, METAD_ALLOCATE_TIMEOUT, METAD_MEMBERS_TIMEOUT, METAD_TIMEOUT};
use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderMap, HeaderValue};
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;
use ullage_model::codec::{self, Versioned};
use ullage_model::command::Command;
use ullage_model::ids::SessionId;
use ullage_model::limits::{COMMAND_BATCH_BYTES_MAX, COMMANDS_PER_BATCH, QUERIES_PER_BATCH};
use ullage_model::query::Query;
use ullage_model::reply::Reply;
use ullage_protocol::address_check::{AddressCheckOrders, AddressCheckReport};
use ullage_protocol::cluster_ca::{REPORT_INTERVAL_MS, RotationRequest, RotationStatus};
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::machine::{DiskList, MachineReport};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, EmptyMessage, EndSessionRequest, MetadError, OpenSessionReply,
    OpenSessionRequest, ProvisionalFat, QueryManyReply, QueryManyRequest, QueryReply, RenewSessionReply,
    RenewSessionRequest, ReportDamagedRequest, ReserveRequest, ResolveRequest, StatusReply, SubmitManyReply,
    SubmitManyRequest, SubmitReply, SubmitRequest, SubmitResult,
};
use ullage_protocol::reachability::ReachabilityReport;
use ullage_protocol::recovery::{RecoveryRequest, RecoveryResponse};
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::routes;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};
use ullage_protocol::upgrade::OlderServices;
use ullage_transport::client::Client;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::{Credentials, WallClock};
use ullage_transport::metad_nodes::MetadNodes;
use ullage_transport::ticks;

/// A call, and the ID of the S3 request that it serves.
type WithRequestId<T> = (T, Option<u64>);

pub struct NetworkMetad {
    nodes: Arc<MetadNodes>,
    /// With one configured address, the gateway learns all members, because that node may be cut off from the leader.
    has_single_address: bool,
    random: Arc<dyn Randomness>,
    commands: Arc<Batches<WithRequestId<Bytes>, SubmitReply>>,
    queries: Arc<Batches<WithRequestId<Query>, Option<QueryReply>>>,
}

impl fmt::Debug for NetworkMetad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NetworkMetad")
            .field(&self.nodes.addresses().known())
            .finish()
    }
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
    pub fn claim_local_replica(&self, claim: tokio::sync::watch::Receiver<Option<HeaderValue>>) {
        self.nodes.claim_local_replica(claim);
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

    /// Reports the disks of this gateway's node to the leader. It needs no session.
    pub fn report_machine(&self, report: MachineReport) -> MetadFuture<'_, EmptyMessage> {
        async move { self.call(routes::MACHINE_REPORT, &report, METAD_TIMEOUT).await }.boxed()
    }

    async fn call<Req, Resp>(
        &self,
        path: &'static str,
        request: &Req,
        timeout: Duration,
    ) -> Result<Resp, MetadError>
    where
        Req: Versioned + Sync,
        Resp: Versioned,
    {
        let headers = request_id_header(&[origin::request_id()]);
        self.nodes.call_with(path, &headers, request, timeout).await
    }

    async fn call_and_record_leader<Req>(
        &self,
        path: &'static str,
        request: &Req,
        timeout: Duration,
    ) -> Result<SubmitReply, MetadError>
    where
        Req: Versioned + Sync,
    {
        let reply: SubmitReply = self.call(path, request, timeout).await?;
        record_leader(&self.nodes, reply.leader.as_ref());
        Ok(reply)
    }
}

/// Records the leader's address, as reported by a node that forwarded a call.
fn record_leader(nodes: &MetadNodes, leader: Option<&String>) {
    if let Some(leader) = leader {
        nodes.addresses().forwarded_to(leader);
    }
}

/// The IDs of a full batch take 4.3 KiB, which every release accepts.
fn request_id_header(ids: &[Option<u64>]) -> HeaderMap {
    let mut text = String::new();
    for id in ids.iter().flatten() {
        // Writing to a string cannot fail.
        let _ = write!(text, "{id:016X},");
    }
    let mut headers = HeaderMap::new();
    if let Some(Ok(mut value)) = text.strip_suffix(',').map(HeaderValue::from_str) {
        // Keeps a value that never repeats out of the connection's header compression table.
        value.set_sensitive(true);
        headers.insert(routes::REQUEST_ID, value);
    }
    headers
}

async fn submit_many(
    nodes: &MetadNodes,
    calls: Vec<WithRequestId<Bytes>>,
) -> Vec<Result<SubmitReply, MetadError>> {
    let (commands, ids): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
    let headers = request_id_header(&ids);
    let count = commands.len();
    let request = SubmitManyRequest { commands };
    let response =
        nodes.call_with::<_, SubmitManyReply>(routes::SUBMIT_MANY, &headers, &request, METAD_TIMEOUT);
    let reply = match response.await {
        Ok(reply) => reply,
        Err(error) => return vec![Err(error); count],
    };
    record_leader(nodes, reply.leader.as_ref());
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
    let headers = request_id_header(&ids);
    let count = queries.len();
    let request = QueryManyRequest { queries };
    let response =
        nodes.call_with::<_, QueryManyReply>(routes::QUERY_MANY, &headers, &request, METAD_TIMEOUT);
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
    fn open_session(&self, request: OpenSessionRequest) -> MetadFuture<'_, OpenSessionReply> {
        async move { self.call(routes::SESSION_OPEN, &request, METAD_TIMEOUT).await }.boxed()
    }

    fn renew_session(&self, request: RenewSessionRequest) -> MetadFuture<'_, RenewSessionReply> {
        async move { self.call(routes::SESSION_RENEW, &request, METAD_TIMEOUT).await }.boxed()
    }

    fn allocate(&self, request: AllocateRequest) -> MetadFuture<'_, ProvisionalFat> {
        async move {
            self.call(routes::ALLOCATE, &request, METAD_ALLOCATE_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn allocate_reserved(&self, request: AllocateReservedRequest) -> MetadFuture<'_, ProvisionalFat> {
        async move {
            self.call(routes::ALLOCATE_RESERVED, &request, METAD_ALLOCATE_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn reserve(&self, request: ReserveRequest) -> MetadFuture<'_, SubmitReply> {
        async move {
            self.call_and_record_leader(routes::RESERVE, &request, METAD_ALLOCATE_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn submit(&self, request: SubmitRequest) -> MetadFuture<'_, SubmitReply> {
        async move {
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
                return self
                    .call_and_record_leader(routes::SUBMIT, &request, METAD_TIMEOUT)
                    .await;
            }
            let nodes = Arc::clone(&self.nodes);
            let send = move |commands| {
                let nodes = Arc::clone(&nodes);
                async move { submit_many(&nodes, commands).await }
            };
            let length = bytes.len();
            self.commands
                .call((bytes, origin::request_id()), length, METAD_TIMEOUT, send)
                .await
        }
        .boxed()
    }

    fn resolve(&self, request: ResolveRequest) -> MetadFuture<'_, SubmitReply> {
        async move {
            self.call_and_record_leader(routes::RESOLVE, &request, METAD_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn query(&self, query: Query) -> MetadFuture<'_, QueryReply> {
        async move {
            if !query.is_sent_alone() {
                let nodes = Arc::clone(&self.nodes);
                let send = move |queries| {
                    let nodes = Arc::clone(&nodes);
                    async move { query_many(&nodes, queries).await }
                };
                let call = (query.clone(), origin::request_id());
                if let Some(reply) = self.queries.call(call, 0, METAD_TIMEOUT, send).await? {
                    return Ok(reply);
                }
            }
            self.call(routes::QUERY, &query, METAD_TIMEOUT).await
        }
        .boxed()
    }

    fn report_damaged(&self, request: ReportDamagedRequest) -> MetadFuture<'_, ()> {
        async move {
            let EmptyMessage = self.call(routes::REPORT_DAMAGED, &request, METAD_TIMEOUT).await?;
            Ok(())
        }
        .boxed()
    }

    fn end_session(&self, session: SessionId) -> MetadFuture<'_, ()> {
        async move {
            let request = EndSessionRequest { session };
            let EmptyMessage = self.call(routes::SESSION_END, &request, METAD_TIMEOUT).await?;
            Ok(())
        }
        .boxed()
    }

    fn operate(&self, command: Command) -> MetadFuture<'_, Reply> {
        async move { self.call(routes::OPERATE, &command, METAD_TIMEOUT).await }.boxed()
    }

    fn status(&self) -> MetadFuture<'_, StatusReply> {
        async move { self.call(routes::STATUS, &EmptyMessage, METAD_TIMEOUT).await }.boxed()
    }

    fn members(&self, request: MembersRequest) -> MetadFuture<'_, MembersReply> {
        async move {
            // A new member must catch up first, which takes longer.
            let timeout = match request {
                MembersRequest::List => METAD_TIMEOUT,
                _ => METAD_MEMBERS_TIMEOUT,
            };
            let members: MembersReply = self.call(routes::MEMBERS, &request, timeout).await?;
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

    fn repair_status(&self) -> MetadFuture<'_, RepairStatusReply> {
        async move {
            self.call(routes::REPAIR_STATUS, &EmptyMessage, METAD_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn rotate_secret(&self, request: RotationRequest) -> MetadFuture<'_, RotationStatus> {
        async move { self.call(routes::CA_ROTATION, &request, METAD_TIMEOUT).await }.boxed()
    }

    fn older_services(&self) -> MetadFuture<'_, OlderServices> {
        async move {
            self.call(routes::OLDER_SERVICES, &EmptyMessage, METAD_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn list_disks(&self) -> MetadFuture<'_, DiskList> {
        async move { self.call(routes::LIST_DISKS, &EmptyMessage, METAD_TIMEOUT).await }.boxed()
    }

    fn recovery_page(&self, request: RecoveryRequest) -> MetadFuture<'_, RecoveryResponse> {
        async move {
            self.call(routes::RECOVERY_PAGE, &request, METAD_ALLOCATE_TIMEOUT)
                .await
        }
        .boxed()
    }

    fn request_scrub(&self, request: ScrubRequest) -> MetadFuture<'_, ScrubResponse> {
        // The leader waits for the vendor's confirmation.
        async move { self.call(routes::SCRUB, &request, METAD_ALLOCATE_TIMEOUT).await }.boxed()
    }

    fn report_reachability(&self, report: ReachabilityReport) -> MetadFuture<'_, ()> {
        async move {
            let EmptyMessage = self.call(routes::REACHABILITY, &report, METAD_TIMEOUT).await?;
            Ok(())
        }
        .boxed()
    }

    fn invite(&self, request: InviteRequest) -> MetadFuture<'_, InviteReply> {
        async move { self.call(routes::INVITE, &request, METAD_TIMEOUT).await }.boxed()
    }

    fn exchange_address_checks(&self, report: AddressCheckReport) -> MetadFuture<'_, AddressCheckOrders> {
        async move { self.call(routes::ADDRESS_CHECKS, &report, METAD_TIMEOUT).await }.boxed()
    }

    fn report_traces(&self, report: TraceReport) -> MetadFuture<'_, OpenTraces> {
        let carries_records = report.batches.iter().any(|it| !it.batch.records.is_empty());
        async move { traces::call(&self.nodes, routes::TRACE_REPORT, &report, carries_records).await }.boxed()
    }

    fn read_trace(&self, request: TraceRequest) -> MetadFuture<'_, TraceResponse> {
        async move {
            let response = traces::call(&self.nodes, routes::TRACE_READ, &request, true).await;
            if !matches!(response, Err(MetadError::Unavailable(_))) {
                return response;
            }
            // An idle gateway may not have failed over yet. Every release serves this call.
            self.status().await?;
            traces::call(&self.nodes, routes::TRACE_READ, &request, true).await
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
