//! Dispatches calls that only the leader can handle. The leader runs such a call itself. Any other node
//! forwards it, at most once, and distinguishes failures where the call certainly did not run from failures
//! where its outcome is unknown.

use super::State;
use super::caller::CallContext;
use crate::member_routes::FORWARD_CHANNEL;
use crate::node::Metad;
use crate::raft::Leadership;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::codec::Versioned;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes::{DEADLINE_MS, FORWARDED_FOR, FORWARDED_LEVEL, HEARTBEAT};
use ullage_transport::client::{CallError, Client, Target};
use ullage_transport::identity::{Expect, Identity};

/// How long a replaced leader has to respond to a call that was forwarded to it earlier.
const REPLACED_LEADER_GRACE: Duration = Duration::from_millis(500);
/// How long a heartbeat waits for an election. After 3 s, the agent would try another node.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(2);

/// The future that a handler returns.
pub(super) type HandlerFuture<Resp> = BoxFuture<'static, Result<Resp, MetadError>>;

/// A call without its message types, so that the logic around it is compiled once instead of once per route.
/// Both methods store the response in the call when they succeed.
trait LeaderCall: Send {
    fn run_here(&mut self, metad: Arc<Metad>, context: CallContext) -> BoxFuture<'_, Result<(), MetadError>>;

    fn send_to<'a>(
        &'a mut self,
        client: &'a Client,
        target: &'a Target,
        path: &'static str,
        headers: HeaderMap,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), CallError<MetadError>>>;
}

struct TypedCall<Req, Resp> {
    request: Req,
    handler: fn(Arc<Metad>, CallContext, Req) -> HandlerFuture<Resp>,
    response: Option<Resp>,
}

impl<Req, Resp> LeaderCall for TypedCall<Req, Resp>
where
    Req: Versioned + Clone + Send + Sync + 'static,
    Resp: Versioned + Send + 'static,
{
    fn run_here(&mut self, metad: Arc<Metad>, context: CallContext) -> BoxFuture<'_, Result<(), MetadError>> {
        let running = (self.handler)(metad, context, self.request.clone());
        Box::pin(async move {
            let response = running.await;
            response.map(|response| self.response = Some(response))
        })
    }

    fn send_to<'a>(
        &'a mut self,
        client: &'a Client,
        target: &'a Target,
        path: &'static str,
        headers: HeaderMap,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), CallError<MetadError>>> {
        Box::pin(async move {
            let sent =
                client.call_with::<Req, Resp, MetadError>(target, path, headers, &self.request, timeout);
            let response = sent.await;
            response.map(|response| self.response = Some(response))
        })
    }
}

impl State {
    /// Runs a call on the leader: with `handler` if this node is the leader, and otherwise by forwarding it.
    /// Counts the result in the metrics.
    pub(super) async fn call_leader<Req, Resp>(
        self,
        path: &'static str,
        context: Result<CallContext, MetadError>,
        request: Req,
        handler: fn(Arc<Metad>, CallContext, Req) -> HandlerFuture<Resp>,
    ) -> Result<Resp, MetadError>
    where
        Req: Versioned + Clone + Send + Sync + 'static,
        Resp: Versioned + Send + 'static,
    {
        let mut call = TypedCall {
            request,
            handler,
            response: None,
        };
        self.dispatch(path, context, &mut call).await?;
        let missing = || MetadError::Unknown("the leader returned no response".to_owned());
        call.response.ok_or_else(missing)
    }

    fn dispatch<'a>(
        &'a self,
        path: &'static str,
        context: Result<CallContext, MetadError>,
        call: &'a mut dyn LeaderCall,
    ) -> BoxFuture<'a, Result<(), MetadError>> {
        Box::pin(async move {
            let result = match context {
                Ok(context) => {
                    let finished =
                        tokio::time::timeout(context.timeout, self.run_across_election(path, context, call))
                            .await;
                    finished.unwrap_or_else(|_| Err(MetadError::Unknown("the request timed out".to_owned())))
                }
                Err(refused) => Err(refused),
            };
            self.metrics.record_result(path, &result);
            result
        })
    }

    /// In a large cluster, a heartbeat that finds no leader waits for the next one. If it failed at once, thousands
    /// of vendors would connect to every node and keep retrying, which delays the election.
    async fn run_across_election(
        &self,
        path: &'static str,
        context: CallContext,
        call: &mut dyn LeaderCall,
    ) -> Result<(), MetadError> {
        if path != HEARTBEAT || context.forwarded {
            return self.run_or_forward(path, context, call).await;
        }
        let leader_term = |known: &Leadership| known.leader.as_ref().map(|_| known.term);
        let mut elections = self.metad.group.watch_leadership();
        let (before, started) = (leader_term(&elections.borrow()), Instant::now());
        let result = self.run_or_forward(path, context, call).await;
        let needs_leader = match result {
            Err(MetadError::NotLeader { .. }) => true,
            Err(MetadError::Unavailable(_)) => before.is_none() || leader_term(&elections.borrow()) != before,
            _ => false,
        };
        if !needs_leader || !self.metad.is_large_cluster()? {
            return result;
        }
        // If only this node is cut off, the vendor must still have time to reach the leader.
        let limit = ELECTION_WAIT_MAX.min(Duration::from_millis(self.metad.config().stale_ms) * 2 / 5);
        let elected = elections.wait_for(|known| leader_term(known) > before);
        if !matches!(tokio::time::timeout_at(started + limit, elected).await, Ok(Ok(_))) {
            return result;
        }
        let mut retry = context;
        retry.timeout = context.timeout.saturating_sub(started.elapsed());
        self.run_or_forward(path, retry, call).await
    }

    async fn run_or_forward(
        &self,
        path: &'static str,
        context: CallContext,
        call: &mut dyn LeaderCall,
    ) -> Result<(), MetadError> {
        let deadline = Instant::now() + context.timeout;
        if self.metad.group.leader_term().is_some() {
            let result = call.run_here(Arc::clone(&self.metad), context).await;
            if result.is_ok() {
                super::upgrade_api::record_level(&self.metad, path, context);
            }
            // `NotLeader` means that the leadership was lost before the call ran, so it is safe to forward.
            if !matches!(result, Err(MetadError::NotLeader { .. })) {
                return result;
            }
        }
        let leader = self.metad.remote_leader();
        match leader {
            None => Err(MetadError::Unavailable("no leader is known".to_owned())),
            Some((_, address)) if context.forwarded => Err(MetadError::NotLeader {
                leader: Some(address),
            }),
            Some((node, address)) => {
                let target = Target {
                    address,
                    expect: Expect::Exactly(Identity::Metad(node)),
                    channel: FORWARD_CHANNEL,
                };
                let forward = self.forward(&target, path, context, call, deadline);
                self.unless_replaced(node, forward).await
            }
        }
    }

    /// Awaits `forward`. If a node other than `leader` becomes the leader in the meantime, waits only for a
    /// short grace period, so that the caller does not wait for a node that may be dead.
    async fn unless_replaced(
        &self,
        leader: u64,
        forward: impl Future<Output = Result<(), MetadError>>,
    ) -> Result<(), MetadError> {
        let mut forward = std::pin::pin!(forward);
        let mut elections = self.metad.group.watch_leadership();
        let replaced = elections.wait_for(|now| now.leader.as_ref().is_some_and(|(node, _)| *node != leader));
        tokio::select! {
            result = forward.as_mut() => return result,
            Ok(_) = replaced => {}
        }
        let late = tokio::time::timeout(REPLACED_LEADER_GRACE, forward).await;
        late.unwrap_or_else(|_| {
            Err(MetadError::Unknown(
                "the leader changed while the request was in flight".to_owned(),
            ))
        })
    }

    async fn forward(
        &self,
        target: &Target,
        path: &'static str,
        context: CallContext,
        call: &mut dyn LeaderCall,
        deadline: Instant,
    ) -> Result<(), MetadError> {
        let Some(client) = self.metad.client() else {
            return Err(MetadError::Unavailable(
                "this node cannot forward requests to other metadata nodes".to_owned(),
            ));
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let headers = headers(context, left.as_millis());
        self.metrics.forwarded.inc();
        let result = call.send_to(client, target, path, headers, left).await;
        result.map_err(|error| match error {
            CallError::Application(error) => error,
            // The caller may still be able to reach the leader directly.
            CallError::NotSent { .. } => MetadError::NotLeader {
                leader: Some(target.address.clone()),
            },
            CallError::Status { status, .. } if status != 503 && status >= 500 => {
                MetadError::Unknown(error.to_string())
            }
            CallError::Status { .. } => MetadError::Unavailable(error.to_string()),
            CallError::Unknown { .. } => MetadError::Unknown(error.to_string()),
        })
    }
}

fn headers(context: CallContext, left_ms: u128) -> HeaderMap {
    let mut headers = HeaderMap::new();
    super::request_ids::forward(&mut headers);
    if let Some(level) = context.format_level {
        headers.insert(HeaderName::from_static(FORWARDED_LEVEL), level.into());
    }
    // Both values are plain ASCII, so the conversions cannot fail.
    if let Ok(value) = HeaderValue::from_str(&context.forwarded_for()) {
        headers.insert(HeaderName::from_static(FORWARDED_FOR), value);
    }
    if let Ok(left) = HeaderValue::from_str(&left_ms.to_string()) {
        headers.insert(HeaderName::from_static(DEADLINE_MS), left);
    }
    headers
}
