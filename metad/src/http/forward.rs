//! Dispatches calls that only the leader can handle. The leader runs such a call itself. Any other node
//! forwards it, at most once, and distinguishes failures where the call certainly did not run from failures
//! where its outcome is unknown.

use super::State;
use super::caller::CallContext;
use super::handlers::Handler;
use crate::node::member_target;
use crate::raft::Leadership;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes::{DEADLINE_MS, FORWARDED_FOR, FORWARDED_LEVEL, HEARTBEAT};
use ullage_transport::client::{CallError, Target};
use ullage_transport::metad_call::{AnyCall, AnyResult, leader_field};

/// How long a replaced leader has to respond to a call that was forwarded to it earlier.
const REPLACED_LEADER_GRACE: Duration = Duration::from_millis(500);
/// How long a heartbeat waits for an election. After 3 s, the agent would try another node.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(2);

impl State {
    /// Runs a call on the leader: with `handler` if this node is the leader, and otherwise by forwarding it.
    /// Counts the result in the metrics.
    pub(super) fn call_leader<'a>(
        &'a self,
        call: &'a dyn AnyCall,
        context: Result<CallContext, MetadError>,
        handler: &'a Handler,
    ) -> BoxFuture<'a, AnyResult> {
        Box::pin(async move {
            let mut result = match context {
                Ok(context) => {
                    let finished = tokio::time::timeout(
                        context.timeout,
                        self.run_across_election(call, context, handler),
                    )
                    .await;
                    finished.unwrap_or_else(|_| Err(MetadError::Unknown("the request timed out".to_owned())))
                }
                Err(refused) => Err(refused),
            };
            self.metrics.record_result(call.spec().route.path, &result);
            if let Some(leader) = result.as_mut().ok().and_then(leader_field) {
                *leader = self.metad.remote_leader().map(|(_, address)| address);
            }
            result
        })
    }

    /// In a large cluster, a heartbeat that finds no leader waits for the next one. If it failed at once, thousands
    /// of vendors would connect to every node and keep retrying, which delays the election.
    async fn run_across_election(
        &self,
        call: &dyn AnyCall,
        context: CallContext,
        handler: &Handler,
    ) -> AnyResult {
        if call.spec().route.path != HEARTBEAT || context.forwarded {
            return self.run_or_forward(call, context, handler).await;
        }
        let leader_term = |known: &Leadership| known.leader.as_ref().map(|_| known.term);
        let mut elections = self.metad.group.watch_leadership();
        let (before, started) = (leader_term(&elections.borrow()), Instant::now());
        let result = self.run_or_forward(call, context, handler).await;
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
        self.run_or_forward(call, retry, handler).await
    }

    async fn run_or_forward(&self, call: &dyn AnyCall, context: CallContext, handler: &Handler) -> AnyResult {
        let deadline = Instant::now() + context.timeout;
        if self.metad.group.leader_term().is_some() {
            let result = (handler.run)(Arc::clone(&self.metad), context, call.request()).await;
            if result.is_ok() {
                super::upgrade_api::record_level(&self.metad, call.spec().route.path, context);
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
                let target = member_target(node, address);
                let forward = self.forward(&target, context, call, deadline);
                self.unless_replaced(node, forward).await
            }
        }
    }

    /// Awaits `forward`. If a node other than `leader` becomes the leader in the meantime, waits only for a
    /// short grace period, so that the caller does not wait for a node that may be dead.
    async fn unless_replaced(&self, leader: u64, forward: impl Future<Output = AnyResult>) -> AnyResult {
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
        context: CallContext,
        call: &dyn AnyCall,
        deadline: Instant,
    ) -> AnyResult {
        let Some(client) = self.metad.client() else {
            return Err(MetadError::Unavailable(
                "this node cannot forward requests to other metadata nodes".to_owned(),
            ));
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let headers = headers(context, left.as_millis());
        self.metrics.forwarded.inc();
        let result = call.send_to(client, target, headers, left).await;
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
    headers.insert(
        HeaderName::from_static(FORWARDED_LEVEL),
        context.format_level.into(),
    );
    // Both values are plain ASCII, so the conversions cannot fail.
    if let Ok(value) = HeaderValue::from_str(&context.forwarded_for()) {
        headers.insert(HeaderName::from_static(FORWARDED_FOR), value);
    }
    if let Ok(left) = HeaderValue::from_str(&left_ms.to_string()) {
        headers.insert(HeaderName::from_static(DEADLINE_MS), left);
    }
    headers
}
