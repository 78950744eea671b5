//! The network layer for openraft's requests to other members. Votes and heartbeats are sent one at a time on
//! a dedicated connection, entries are pipelined on a stream ([`super::append_stream`]), and snapshots are
//! sent file by file ([`super::snapshot_sender`]). Every method is implemented explicitly, because some of
//! openraft's defaults report success without doing anything. Every request has a deadline, because openraft cancels none.

use super::append_stream;
use super::link::{ConnectionKind, Link};
use super::snapshot_sender;
use super::types::{TypeConfig, Vote};
use super::wire::{
    self, Addressed, AppendBytes, HEARTBEAT, PRE_VOTE, PeerError, PeerResponse, TRANSFER, VOTE, encode_append,
};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::HeaderMap;
use http_body_util::{BodyExt as _, StreamBody};
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::BasicNode;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_metad_store::{SnapshotDirectory, run_blocking};
use ullage_model::codec::Versioned;
use ullage_transport::api::Route;
use ullage_transport::client::{CallError, Target};
use ullage_transport::frame::{FrameError, messages};

pub(super) type RaftRpcError = RPCError<TypeConfig>;
pub(super) type ResponseFrames = BoxStream<'static, Result<Bytes, FrameError>>;

/// How long openraft waits before it retries an unreachable member.
const BACKOFF: Duration = Duration::from_millis(250);

/// A candidate waits for a vote this many times as long as the shortest election timeout.
///
/// The voter syncs its vote before it responds, and each new term needs a new sync. If syncs took longer than this, every
/// vote would arrive too late, and no leader would be elected.
pub(super) const VOTE_TIMEOUT_FACTOR: u32 = 4;

/// Creates connections to members. A single-node group has no link.
#[derive(Debug)]
pub(super) struct Network {
    link: Option<Link>,
    /// Keyed by member. See [`Connection::check_no_vote_pending`].
    pending_votes: BTreeMap<u64, Arc<RwLock<()>>>,
    stopped: CancellationToken,
}

/// Ends the append streams when Raft stops. openraft reads each to its end and holds the log open meanwhile, so an
/// unresponsive follower would delay the shutdown.
impl Drop for Network {
    fn drop(&mut self) {
        self.stopped.cancel();
    }
}

/// Sends requests to one member.
#[derive(Clone, Debug)]
pub struct Connection {
    link: Option<Link>,
    target: u64,
    address: String,
    kind: ConnectionKind,
    /// Each vote request to this member holds a read lock until it ends.
    pending_votes: Arc<RwLock<()>>,
    stopped: CancellationToken,
}

impl Network {
    pub(super) fn new(link: Option<Link>) -> Self {
        Self {
            link,
            pending_votes: BTreeMap::new(),
            stopped: CancellationToken::new(),
        }
    }

    fn connection(&mut self, target: u64, node: &BasicNode, kind: ConnectionKind) -> Connection {
        Connection {
            link: self.link.clone(),
            target,
            address: node.addr.clone(),
            kind,
            pending_votes: Arc::clone(self.pending_votes.entry(target).or_default()),
            stopped: self.stopped.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    /// Used for entries, votes and leadership transfers.
    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Connection {
        self.connection(target, node, ConnectionKind::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> Connection {
        self.connection(target, node, ConnectionKind::Urgent)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> Connection {
        self.connection(target, node, ConnectionKind::Snapshot)
    }
}

/// Returns the error that makes openraft back off before it retries the member.
pub(super) fn unreachable(error: impl ToString) -> Unreachable<TypeConfig> {
    Unreachable::from_string(error)
}

impl Connection {
    fn link(&self) -> Result<&Link, Unreachable<TypeConfig>> {
        let Self { target, address, .. } = self;
        self.link.as_ref().ok_or_else(|| {
            unreachable(format!(
                "node {target:016x} at {address:?} is unreachable from this node"
            ))
        })
    }

    /// Returns the link if the target is a confirmed member, to which data may be sent.
    fn link_to_member(&self) -> Result<&Link, Unreachable<TypeConfig>> {
        let link = self.link()?;
        if link.book.is_confirmed_member(self.target) {
            return Ok(link);
        }
        let node = self.target;
        Err(unreachable(format!(
            "the membership of node {node:016x} is not committed yet"
        )))
    }

    /// Fails while this node waits for the member's vote, or for the winner of an election in which it voted.
    ///
    /// A candidate's election timer runs while it syncs its own vote and while the voter syncs the other, so
    /// on slow disks it expires before the response arrives. A successful pre-vote would then start a new
    /// term and discard the vote.
    fn check_no_vote_pending(&self) -> Result<(), Unreachable<TypeConfig>> {
        let is_idle = self.pending_votes.try_write().is_ok()
            && self
                .link
                .as_ref()
                .is_none_or(|link| link.granting.try_write().is_ok());
        is_idle
            .then_some(())
            .ok_or_else(|| unreachable("an election is still in progress"))
    }

    /// Sends a single request on the urgent connection, separately from entries.
    async fn call<Req, Resp>(&self, route: Route, body: Req, timeout: Duration) -> Result<Resp, RaftRpcError>
    where
        Addressed<Req>: Versioned,
        PeerResponse<Resp>: Versioned,
    {
        let link = self.link()?;
        let target = link.target(self.target, &self.address, ConnectionKind::Urgent);
        let called = link.call(self.target, &target, route, body, timeout);
        called.await.map_err(to_rpc_error)
    }

    async fn append_one(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RaftRpcError> {
        let link = self.link_to_member()?;
        let bytes = encode_append(&request).map_err(|error| NetworkError::new(&error))?;
        let started = Instant::now();
        let response = self.call(HEARTBEAT, AppendBytes(bytes), option.hard_ttl()).await;
        let took = started.elapsed();
        // A heartbeat that timed out took at least this long. One that could not be sent says nothing about
        // latency.
        if response.is_ok() || took >= option.hard_ttl() {
            link.record_heartbeat_latency(self.target, took);
        }
        response.map(|result: StreamAppendResult<TypeConfig>| result.map_err(Into::into))
    }
}

/// Converts a failed request into an openraft error. A broken connection may be re-established immediately.
fn to_rpc_error(error: CallError<PeerError>) -> RaftRpcError {
    match error {
        CallError::Unknown { .. } => NetworkError::from_string(error.to_string()).into(),
        _ => unreachable(error).into(),
    }
}

/// Starts sending `body` to a streaming route, and returns the responses.
pub(super) async fn open_stream(
    link: &Link,
    target: &Target,
    route: Route,
    body: BoxStream<'static, io::Result<Bytes>>,
) -> Result<ResponseFrames, RaftRpcError> {
    let body = StreamBody::new(body.map(|bytes| bytes.map(http_body::Frame::data))).boxed_unsync();
    let opened = link.client.open(target, route.path, HeaderMap::new(), body);
    let response = match tokio::time::timeout(link.idle, opened).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => return Err(to_rpc_error(error.and_then(|never| match never {}))),
        Err(_) => return Err(unreachable(format!("timed out opening the stream {}", route.path)).into()),
    };
    let status = response.status();
    if !status.is_success() {
        let reason = format!(
            "{} responded to {} with status {status}",
            target.address, route.path
        );
        return Err(unreachable(reason).into());
    }
    Ok(messages(response.into_body(), wire::RESPONSE_BYTES_MAX))
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = Arc<SnapshotDirectory>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RaftRpcError> {
        self.append_one(request, &option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RaftRpcError>>, RaftRpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.kind == ConnectionKind::Append {
            return Box::pin(async move {
                let opened = async {
                    let link = self.link_to_member()?;
                    let target = link.target(self.target, &self.address, ConnectionKind::Append);
                    link.check_history_of(self.target, &target)
                        .await
                        .map_err(unreachable)?;
                    append_stream::open(link, self.target, target, input).await
                };
                let opened = self.stopped.run_until_cancelled(opened).await;
                let responses = opened.ok_or_else(|| unreachable("the Raft group has stopped"))??;
                Ok(responses.take_until(self.stopped.cancelled()).boxed())
            });
        }
        let this = &*self;
        Box::pin(async move {
            let responses = input.then(move |request| {
                let option = option.clone();
                async move { this.append_one(request, &option).await }
            });
            let responses: BoxStream<'s, _> = Box::pin(responses);
            Ok(responses)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        let _pending = self.pending_votes.read().await;
        self.call(
            VOTE,
            wire::VoteRequest::from(request),
            option.hard_ttl() * VOTE_TIMEOUT_FACTOR,
        )
        .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RaftRpcError> {
        self.check_no_vote_pending()?;
        let response: VoteResponse<TypeConfig> = self
            .call(PRE_VOTE, wire::VoteRequest::from(request), option.hard_ttl())
            .await?;
        // openraft can spawn both requests at the same instant, and this one may have started first.
        self.check_no_vote_pending()?;
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Arc<SnapshotDirectory>>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let link = self.link_to_member()?;
        let target = link.target(self.target, &self.address, ConnectionKind::Snapshot);
        let directory = Arc::clone(&snapshot.snapshot);
        let sent = async {
            link.check_history_of(self.target, &target)
                .await
                .map_err(unreachable)?;
            snapshot_sender::send(link, self.target, &target, vote, snapshot).await
        };
        let result = tokio::select! {
            sent = tokio::time::timeout(option.hard_ttl(), sent) => match sent {
                Ok(sent) => sent,
                Err(_) => Err(unreachable("the snapshot transfer timed out").into()),
            },
            closed = cancel => Err(closed.into()),
        };
        // The last handle of a replaced snapshot deletes its files, which can take seconds.
        run_blocking(directory.blocks(), move || drop(directory))
            .await
            .map_err(unreachable)?;
        result
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RaftRpcError> {
        self.call(TRANSFER, request, option.hard_ttl()).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}
