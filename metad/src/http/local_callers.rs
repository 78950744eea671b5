//! Decides which calls of a node's own gateway and vendors its replica serves directly.
//!
//! A direct call is only a shortcut, so this module declines whenever in doubt: the caller then uses the network, which has the
//! rejections, the forwarding and the rules for restores and clones. Correctness does not depend on these conditions being current.
//! A query passes the read barrier, and a command needs a quorum, exactly as on the network.
//!
//! A replica that is cut off, removed or lagging may not know it yet. After one call has failed or one query was slow, it therefore
//! declines all calls until a read of its own is fast again. No client's request has to wait in order to find that out.

use super::caller::CallContext;
use super::direct::{DirectCall, DirectCalls};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use ullage_model::address;
use ullage_protocol::calls::{self, CallSpec, ServedBy};
use ullage_protocol::metad::MetadError;
use ullage_transport::credentials::{Credentials, WallClock};
use ullage_transport::direct_metad::{DirectCaller, DirectService};
use ullage_transport::identity::Peer;
use ullage_transport::metad_call::{AnyCall, AnyResult};

/// If a read takes longer, another node may serve it sooner.
const SLOW_READ: Duration = Duration::from_millis(500);
/// How long a suspect replica declines calls at least. Its own read needs no disk, so it cannot show that the disk has recovered.
const HOLD_DOWN: Duration = Duration::from_secs(10);
/// How often a suspect replica tests its reads.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How a replica appears on the network.
pub(crate) struct Endpoint {
    pub(crate) address: String,
    pub(crate) credentials: Credentials,
    pub(crate) wall: WallClock,
    /// The replica has caught up since its start, and is not stopping.
    pub(crate) is_ready: Arc<AtomicBool>,
}

pub(crate) struct LocalCallers {
    calls: DirectCalls,
    endpoint: Endpoint,
    is_suspect: watch::Sender<bool>,
}

impl LocalCallers {
    pub(super) fn new(calls: DirectCalls, endpoint: Endpoint) -> Arc<Self> {
        Arc::new(Self {
            calls,
            endpoint,
            is_suspect: watch::Sender::new(false),
        })
    }

    /// Resumes direct calls whenever a suspect replica has recovered. Never returns.
    pub(crate) async fn probe_while_suspect(self: Arc<Self>) {
        let mut is_suspect = self.is_suspect.subscribe();
        let reads = &self.calls.state.metad.reads;
        while is_suspect.wait_for(|is_suspect| *is_suspect).await.is_ok() {
            sleep(HOLD_DOWN).await;
            while !matches!(timeout(SLOW_READ, reads.linearizable()).await, Ok(Ok(_))) {
                sleep(PROBE_INTERVAL).await;
            }
            self.is_suspect.send_replace(false);
        }
    }

    fn can_serve(&self, spec: &CallSpec) -> bool {
        let metad = &self.calls.state.metad;
        // A clone is listed at the original's address, and a removed replica is not listed.
        let listed = metad.group.address_of(metad.node());
        self.endpoint.is_ready.load(Ordering::Acquire)
            && listed.is_some_and(|listed| self.has_address(&listed))
            && !*self.is_suspect.borrow()
            && !metad.lacks_quorum.load(Ordering::Relaxed)
            && !metad.group.is_sync_stalled()
            && match spec.served_by {
                ServedBy::Leader => metad.group.leads(),
                ServedBy::Receiver => metad.group.leader().is_some(),
            }
    }

    fn has_address(&self, other: &str) -> bool {
        other == self.endpoint.address || address::is_same(other, &self.endpoint.address)
    }

    async fn run(self: Arc<Self>, mut call: DirectCall) -> AnyResult {
        // No other node could respond sooner.
        if self.calls.state.metad.group.is_sole_voter_and_leader() {
            return self.calls.run(call).await;
        }
        let attempt = Duration::from_millis(call.spec.retry.attempt_ms());
        call.context.timeout = call.context.timeout.min(attempt);
        let is_query = call.spec.route == calls::QUERY.spec.route;
        let started = Instant::now();
        let result = self.calls.run(call).await;
        let has_failed = matches!(result, Err(MetadError::Unknown(_) | MetadError::Unavailable(_)));
        if has_failed || (is_query && started.elapsed() > SLOW_READ) {
            self.is_suspect.send_replace(true);
        }
        result
    }
}

impl DirectService for LocalCallers {
    fn start(
        self: Arc<Self>,
        call: &dyn AnyCall,
        caller: DirectCaller<'_>,
    ) -> Option<BoxFuture<'static, AnyResult>> {
        let spec = *call.spec();
        let handler = self.calls.handlers.get(spec.route.path)?;
        if !caller.address.is_none_or(|address| self.has_address(address)) || !self.can_serve(&spec) {
            return None;
        }
        // A disk may hold the certificate of another cluster, in which its vendor ID means another vendor.
        let identity = self
            .endpoint
            .credentials
            .authenticate(caller.credentials, (self.endpoint.wall)())?;
        let context = CallContext::direct(identity, spec.timeout);
        let request = call.request();
        let is_allowed = Peer::Authenticated(identity).is_among(spec.route.callers)
            && (handler.check)(&self.calls.state, context, &*request).is_ok();
        let call = DirectCall {
            spec,
            context,
            request,
            request_id: caller.request_id,
        };
        is_allowed.then(|| self.calls.start(&spec, Arc::clone(&self).run(call)))
    }
}
