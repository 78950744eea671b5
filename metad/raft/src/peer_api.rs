//! The server side of peer communication: [`super::PEER_ROUTES`] and their handlers. Only metadata nodes may
//! call them. A message is rejected unless its header names this cluster, this group, its authenticated
//! sender and this node.

use super::condition::ConditionRequest;
use super::core::Core;
use super::group::Group;
use super::network::VOTE_TIMEOUT_FACTOR;
use super::rounds::ReadIndexError;
use super::snapshot_receiver::{self, SnapshotResponder};
use super::types::{TypeConfig, decode, encode};
use super::wire::{
    self, APPEND, APPEND_BYTES_MAX, Addressed, AppendBytes, AppendStreamResult, COMMITTED, Committed,
    CommittedRequest, DIGEST_MISMATCH, DIGESTS, DigestMismatch, DigestsRequest, HEARTBEAT, IDENTIFY,
    IdentifyRequest, JOIN, JoinAnnouncement, OFFER_BYTES_MAX, PRE_VOTE, PeerError, PeerHeader, PeerInfo,
    PeerResponse, READ_INDEX, ReadIndexRequest, SNAPSHOT, SnapshotOffer, SnapshotReceiverMessage, StreamHead,
    TRANSFER, VOTE, VoteRequest, decode_append,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteResponse};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use ullage_metad_store::Error;
use ullage_model::codec::Versioned;
use ullage_transport::api::{Api, Route, StreamRequest, StreamResponse};
use ullage_transport::frame::{framed, messages};
use ullage_transport::identity::Peer;

/// Maximum size of one stream's entries that are waiting to be synced.
const STREAM_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum timeout for a follower's ReadIndex request.
const READ_INDEX_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// Capacity of the queue of responses to a snapshot's sender.
const SNAPSHOT_RESPONSE_QUEUE: usize = 4;

const _: () = assert!(
    APPEND_BYTES_MAX <= STREAM_BYTES_MAX,
    "a single append request must fit within the stream limit"
);

/// Adds the peer routes to `api`. `group` extracts the group from the service's state.
#[must_use]
pub fn peer_api<S>(api: Api<S>, group: impl Fn(&S) -> Arc<Group> + Clone + Send + Sync + 'static) -> Api<S>
where
    S: Clone + Send + Sync + 'static,
{
    let group_for_identify = group.clone();
    let api = api.call(
        IDENTIFY,
        move |state, _peer, request: IdentifyRequest| -> BoxFuture<'static, Result<PeerInfo, PeerError>> {
            let core = group_for_identify(&state).core();
            Box::pin(async move { identify_self(&core, request).await })
        },
    );
    let api = addressed(api, VOTE, &group, |core, _, body| vote(core, body));
    let api = addressed(api, PRE_VOTE, &group, |core, _, body| pre_vote(core, body));
    let api = addressed(api, HEARTBEAT, &group, |core, _, body| heartbeat(core, body));
    let api = addressed(api, wire::CONFIRM, &group, |core, _, body| confirm(core, body));
    let api = addressed(api, TRANSFER, &group, |core, _, body| transfer(core, body));
    let api = addressed(api, JOIN, &group, join);
    let api = addressed(api, READ_INDEX, &group, read_index);
    let api = addressed(api, COMMITTED, &group, committed);
    let api = addressed(api, DIGESTS, &group, |core, _, _: DigestsRequest| async move {
        Ok(core.digests.all())
    });
    let api = addressed(
        api,
        DIGEST_MISMATCH,
        &group,
        |core, _, body: DigestMismatch| async move {
            core.handle_verdict(body.index, &body.digest);
            Ok(())
        },
    );
    let api = addressed(
        api,
        wire::CONDITION,
        &group,
        |core, _, _: ConditionRequest| async move { Ok(core.condition()) },
    );
    let group_for_append = group.clone();
    let api = api.stream(APPEND, move |state, peer, request| {
        let core = group_for_append(&state).core();
        Box::pin(async move { append(core, peer, request) })
    });
    api.stream(SNAPSHOT, move |state, peer, request| {
        let core = group(&state).core();
        Box::pin(async move { snapshot(core, peer, request) })
    })
}

/// Adds a route whose messages have a header that names the sender and the recipient.
fn addressed<S, Req, Resp, F>(
    api: Api<S>,
    route: Route,
    group: &(impl Fn(&S) -> Arc<Group> + Clone + Send + Sync + 'static),
    handler: impl Fn(Arc<Core>, u64, Req) -> F + Copy + Send + Sync + 'static,
) -> Api<S>
where
    S: Clone + Send + Sync + 'static,
    Addressed<Req>: Versioned + Send + 'static,
    PeerResponse<Resp>: Versioned + Send + 'static,
    Req: Send + 'static,
    Resp: Send + 'static,
    F: Future<Output = Result<Resp, PeerError>> + Send + 'static,
{
    let group = group.clone();
    api.call(
        route,
        move |state,
              peer,
              request: Addressed<Req>|
              -> BoxFuture<'static, Result<PeerResponse<Resp>, PeerError>> {
            let core = group(&state).core();
            Box::pin(async move {
                core.admit(&request.head, peer).await?;
                handler(core, request.head.from, request.body)
                    .await
                    .map(PeerResponse)
            })
        },
    )
}

impl From<Error> for PeerError {
    fn from(error: Error) -> Self {
        match error {
            Error::NotLeader { .. } | Error::LeaderNotReady | Error::ReadUnconfirmed { .. } => {
                Self::Refused(ReadIndexError::from(error))
            }
            error => Self::Failed(error.to_string()),
        }
    }
}

fn failed(error: impl std::fmt::Display) -> PeerError {
    PeerError::Failed(error.to_string())
}

async fn identify_self(core: &Core, request: IdentifyRequest) -> Result<PeerInfo, PeerError> {
    if request.group != core.me.group {
        return Err(PeerError::OtherGroup(core.me.group));
    }
    Ok(core.who().await?)
}

async fn vote(core: Arc<Core>, request: VoteRequest) -> Result<VoteResponse<TypeConfig>, PeerError> {
    let started = Instant::now();
    let granting = match &core.link {
        Some(link) => Some(Arc::clone(&link.granting).read_owned().await),
        None => None,
    };
    let request = request.for_voter(core.server.borrow_watched().vote);
    let response = core.raft.vote(request).await.map_err(failed)?;
    if response.vote_granted {
        // The winner syncs once more before its first heartbeat, probably about as slowly as this node just
        // did.
        let limit = Duration::from_millis(core.config.election_min_ms) * VOTE_TIMEOUT_FACTOR;
        let pause = (2 * started.elapsed()).min(limit);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            drop(granting);
        });
    }
    Ok(response)
}

async fn pre_vote(core: Arc<Core>, request: VoteRequest) -> Result<VoteResponse<TypeConfig>, PeerError> {
    let request = request.for_voter(core.server.borrow_watched().vote);
    core.raft.pre_vote(request).await.map_err(failed)
}

async fn heartbeat(core: Arc<Core>, body: AppendBytes) -> Result<StreamAppendResult<TypeConfig>, PeerError> {
    let request = decode_append(body.0).map_err(failed)?;
    let mut responses = Box::pin(core.raft.stream_append(stream::iter([request])));
    let response = responses.next().await;
    // Raft must get the heartbeat first, or this node would start elections.
    check_log_syncs(&core)?;
    response
        .ok_or_else(|| failed("the Raft group has stopped"))?
        .map(|result| result.map_err(Into::into))
        .map_err(failed)
}

/// Raft responds to a message without entries even if the disk hangs. The leader would then count this node as a working voter.
fn check_log_syncs(core: &Core) -> Result<(), PeerError> {
    match core.metrics.sync_watch.is_overdue() {
        true => Err(failed("a sync of the Raft log has not finished")),
        false => Ok(()),
    }
}

async fn confirm(core: Arc<Core>, body: AppendBytes) -> Result<StreamAppendResult<TypeConfig>, PeerError> {
    let vote = decode_append(body.0.clone()).map_err(failed)?.vote;
    // openraft's metrics would not do: they are published after a vote has been granted.
    if core.inspect(move |state| *state.vote_ref() == vote).await? {
        return Ok(Ok(None));
    }
    heartbeat(core, body).await
}

async fn transfer(
    core: Arc<Core>,
    request: TransferLeaderRequest<TypeConfig>,
) -> Result<TransferLeaderResponse<TypeConfig>, PeerError> {
    let handled = core.raft.handle_transfer_leader(request).await;
    handled.map_err(failed)
}

async fn join(core: Arc<Core>, from: u64, request: JoinAnnouncement) -> Result<(), PeerError> {
    Ok(core.join(from, request.address).await?)
}

async fn committed(core: Arc<Core>, from: u64, request: CommittedRequest) -> Result<Committed, PeerError> {
    Ok(core.committed(from, request).await?)
}

async fn read_index(core: Arc<Core>, from: u64, request: ReadIndexRequest) -> Result<u64, PeerError> {
    if core
        .link
        .as_ref()
        .is_some_and(|link| link.divergence.includes(from))
    {
        return Err(failed("the leader has another history than this node"));
    }
    if !core.leads() {
        return Err(core.not_leader().into());
    }
    let timeout = Duration::from_millis(request.timeout_ms).min(READ_INDEX_TIMEOUT_MAX);
    let index = core.rounds.confirm(timeout).await?;
    if let Some(link) = &core.link {
        link.read_demands.raise(from, index);
    }
    Ok(index)
}

/// Handles a stream of append requests. Each request holds a memory permit until its response is sent.
fn append(core: Arc<Core>, peer: Peer, request: StreamRequest) -> StreamResponse {
    let incoming = messages(request.into_body(), APPEND_BYTES_MAX);
    let responses = stream::once(async move { start_append(core, peer, incoming).await });
    let responses = responses.flat_map(|started| match started {
        Ok(responses) => responses,
        Err(error) => stream::iter([Err(error)]).boxed(),
    });
    ullage_transport::api::streaming_response(responses.map(|response: AppendStreamResult| {
        let bytes = encode(&response)?;
        Ok::<_, io::Error>(framed(&bytes))
    }))
}

type Messages = stream::BoxStream<'static, Result<Bytes, ullage_transport::frame::FrameError>>;

async fn start_append(
    core: Arc<Core>,
    peer: Peer,
    mut incoming: Messages,
) -> Result<stream::BoxStream<'static, AppendStreamResult>, PeerError> {
    let head = incoming
        .next()
        .await
        .ok_or_else(|| failed("the append stream ended before its header"))?;
    let StreamHead(head): StreamHead = decode(&head.map_err(failed)?).map_err(failed)?;
    core.admit(&head, peer).await?;
    check_log_syncs(&core)?;
    let budget = ProposalPermit::default();
    let request_budget = budget.clone();
    // A broken connection or an undecodable request ends the stream, and the sender opens a new one.
    let requests = incoming.scan(request_budget, |budget, message| {
        let budget = budget.clone();
        async move {
            let message = message.ok()?;
            budget.acquire(message.len()).await;
            let request = decode_append(message);
            request
                .inspect_err(|error| tracing::warn!(%error, "cannot decode an append request"))
                .ok()
        }
    });
    let responses = core.raft.stream_append(requests);
    let responses = responses.map(move |response| {
        budget.release_oldest();
        response.map(|result| result.map_err(Into::into)).map_err(failed)
    });
    let closed = core.appends_closed.clone();
    let responses = responses.take_until(closed.clone().cancelled_owned());
    // The error makes the leader treat its outstanding requests as failed.
    let last = stream::once(async move {
        let error: AppendStreamResult = Err(failed("the node is shutting down"));
        stream::iter(closed.is_cancelled().then_some(error))
    });
    Ok(responses.chain(last.flatten()).boxed())
}

/// Limits the memory held by one stream's requests until their responses are sent. Permits are released in
/// request order.
#[derive(Clone)]
struct ProposalPermit {
    bytes: Arc<Semaphore>,
    outstanding: Arc<Mutex<VecDeque<Option<OwnedSemaphorePermit>>>>,
}

impl Default for ProposalPermit {
    fn default() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(STREAM_BYTES_MAX)),
            outstanding: Arc::default(),
        }
    }
}

impl ProposalPermit {
    async fn acquire(&self, bytes: usize) {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let permit = Arc::clone(&self.bytes).acquire_many_owned(permits).await.ok();
        self.outstanding.lock().push_back(permit);
    }

    fn release_oldest(&self) {
        drop(self.outstanding.lock().pop_front());
    }
}

/// Handles an incoming snapshot. It is installed by a separate task, which continues if the sender's
/// connection breaks.
fn snapshot(core: Arc<Core>, peer: Peer, request: StreamRequest) -> StreamResponse {
    let body = request.into_body().into_data_stream();
    let body = body.map(|bytes| bytes.map_err(failed)).boxed();
    let (responses, mut outgoing) = mpsc::channel(SNAPSHOT_RESPONSE_QUEUE);
    let responses = SnapshotResponder(responses);
    tokio::spawn(async move {
        let offer = async {
            let (offer, rest) = snapshot_receiver::split(body, OFFER_BYTES_MAX).await?;
            let offer: SnapshotOffer = decode(&offer).map_err(failed)?;
            let head: &PeerHeader = &offer.head;
            core.admit(head, peer).await?;
            Ok::<_, PeerError>((offer, rest))
        };
        match tokio::time::timeout(core.idle, offer).await {
            Ok(Ok((offer, rest))) => snapshot_receiver::receive(core, offer, rest, responses).await,
            Ok(Err(error)) => responses.send(&SnapshotReceiverMessage::Failed(error)).await,
            Err(_) => {
                responses
                    .send(&SnapshotReceiverMessage::Failed(failed(
                        "timed out waiting for the snapshot offer",
                    )))
                    .await
            }
        }
    });
    let outgoing = stream::poll_fn(move |context| outgoing.poll_recv(context));
    ullage_transport::api::streaming_response(outgoing.map(Ok::<Bytes, io::Error>))
}
