//! Decides which calls of a node's own gateway and vendors its replica serves directly.
//!
//! A direct call is only a shortcut, so this module declines whenever in doubt: the caller then uses the network, which has the
//! rejections, the forwarding and the rules for restores and clones. Correctness does not depend on these conditions being current.
//! A query passes the read barrier, and a command needs a quorum, exactly as on the network.
//!
//! A replica that is cut off, removed or lagging may not know it yet. After one call has failed or one query was slow, it therefore
//! declines all calls until a read of its own is fast again. No client's request has to wait in order to find that out.

use super::caller::{CallContext, may_originate};
use super::direct::{DirectCall, DirectCalls};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use ullage_model::address;
use ullage_protocol::calls::{self, CallSpec, Route, ServedBy};
use ullage_protocol::metad::MetadError;
use ullage_transport::credentials::{Credentials, WallClock};
use ullage_transport::direct_metad::{DirectCaller, DirectService};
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
        let reads = &self.calls.state.metad.reads;
        let can_read = || async move { reads.linearizable().await.is_ok() };
        clear_after_recovery(&self.is_suspect, can_read).await;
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
        let route = call.spec.route;
        let started = Instant::now();
        let result = self.calls.run(call).await;
        if raises_suspicion(route, result.as_ref().err(), started.elapsed()) {
            self.is_suspect.send_replace(true);
        }
        result
    }
}

impl DirectService for LocalCallers {
    fn address(&self) -> &str {
        &self.endpoint.address
    }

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
        let is_allowed = may_originate(context.principal, spec.route.callers)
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

/// Only a query's duration counts, because other calls may wait for vendors or for a sync on any node.
fn raises_suspicion(route: Route, error: Option<&MetadError>, duration: Duration) -> bool {
    matches!(error, Some(MetadError::Unknown(_) | MetadError::Unavailable(_)))
        || (route == calls::QUERY.spec.route && duration > SLOW_READ)
}

/// Each time `is_suspect` is set, clears it after the hold-down, once `can_read` succeeds quickly. Never returns.
async fn clear_after_recovery<F: Future<Output = bool>>(
    is_suspect: &watch::Sender<bool>,
    can_read: impl Fn() -> F,
) {
    let mut changes = is_suspect.subscribe();
    while changes.wait_for(|is_suspect| *is_suspect).await.is_ok() {
        sleep(HOLD_DOWN).await;
        while timeout(SLOW_READ, can_read()).await != Ok(true) {
            sleep(PROBE_INTERVAL).await;
        }
        is_suspect.send_replace(false);
    }
}

#[cfg(test)]
mod tests {
    use super::{HOLD_DOWN, PROBE_INTERVAL, SLOW_READ, clear_after_recovery, raises_suspicion};
    use parking_lot::Mutex;
    use std::collections::VecDeque;
    use std::time::Duration;
    use tokio::sync::watch;
    use tokio::time::{Instant, sleep};
    use ullage_model::rejection::Rejection;
    use ullage_protocol::calls;
    use ullage_protocol::metad::MetadError;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Raises `count` suspicions, an hour apart, and returns how long each lasts. `reads` has the duration and the result of every probe.
    async fn suspicion_durations(count: usize, reads: &[(Duration, bool)]) -> Vec<Duration> {
        let is_suspect = watch::Sender::new(false);
        let reads = Mutex::new(VecDeque::from(reads.to_vec()));
        let can_read = || {
            let (duration, succeeds) = reads.lock().pop_front().expect("an unexpected probe");
            async move {
                sleep(duration).await;
                succeeds
            }
        };
        let measure = async {
            let mut durations = Vec::new();
            let mut changes = is_suspect.subscribe();
            for _ in 0..count {
                sleep(HOUR).await;
                let raised = Instant::now();
                is_suspect.send_replace(true);
                changes.wait_for(|is_suspect| !*is_suspect).await.unwrap();
                durations.push(raised.elapsed());
            }
            durations
        };
        tokio::select! {
            () = clear_after_recovery(&is_suspect, can_read) => panic!("the probing has ended"),
            durations = measure => durations,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn every_suspicion_lasts_for_the_hold_down_even_if_reads_are_fast() {
        let durations = suspicion_durations(2, &[(Duration::ZERO, true); 2]).await;
        assert_eq!(durations, [Duration::from_secs(10); 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn suspicion_lasts_until_a_read_succeeds_quickly() {
        let reads = [
            (Duration::ZERO, false),
            (SLOW_READ * 2, true),
            (HOUR, true),
            (SLOW_READ / 2, true),
        ];
        let expected = HOLD_DOWN + PROBE_INTERVAL * 3 + SLOW_READ * 2 + SLOW_READ / 2;
        assert_eq!(suspicion_durations(1, &reads).await, [expected]);
    }

    #[test]
    fn failures_and_slow_queries_raise_suspicion_but_rejections_and_slow_commands_do_not() {
        let query = calls::QUERY.spec.route;
        let command = calls::SUBMIT.spec.route;
        for route in [query, command] {
            for (error, expected) in [
                (MetadError::Unknown(String::new()), true),
                (MetadError::Unavailable(String::new()), true),
                (MetadError::Refused(Rejection::SessionGone), false),
                (MetadError::NotLeader { leader: None }, false),
                (MetadError::Overloaded, false),
            ] {
                assert_eq!(
                    raises_suspicion(route, Some(&error), Duration::ZERO),
                    expected,
                    "{error:?}"
                );
            }
        }
        assert!(!raises_suspicion(query, None, SLOW_READ));
        assert!(raises_suspicion(query, None, SLOW_READ * 2));
        assert!(!raises_suspicion(command, None, SLOW_READ * 2));
    }
}
