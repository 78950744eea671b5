//! Runs a call from the same process without a connection or an encoding. It uses the same handlers, admission control, metrics and
//! request log as a call on the network. A request has no size here; the proposer limits the size of commands.
//!
//! A query starts on the caller's thread, because most finish from the cache, and waking another thread would cost more than the query.
//! If it has to wait, it moves to a task on the replica's runtime. All other calls start there, because they may block on the disk. Their
//! progress does not depend on the caller, whose future holds no reference to the replica and cannot keep its databases open.

use super::caller::CallContext;
use super::handlers::{Handler, without_empty_redirect};
use super::request_ids::LogLine;
use super::{State, upgrade_api};
use futures::future::{BoxFuture, FutureExt as _};
use http::StatusCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use ullage_protocol::calls::{self, CallSpec, ServedBy};
use ullage_protocol::leader::RetryPolicy;
use ullage_protocol::metad::MetadError;
use ullage_transport::metad_call::{AnyMessage, AnyResult};

pub(super) struct DirectCalls {
    pub(super) state: State,
    pub(super) handlers: BTreeMap<&'static str, Handler>,
    pub(super) runtime: Handle,
    /// Ends the calls in flight.
    pub(super) closed: CancellationToken,
}

/// One direct call whose caller has been checked.
pub(super) struct DirectCall {
    pub(super) spec: CallSpec,
    pub(super) context: CallContext,
    pub(super) request: AnyMessage,
    pub(super) request_id: Option<u64>,
}

impl DirectCalls {
    /// Starts `work`, which serves the call `spec`. Dropping the future cancels it.
    pub(super) fn start(
        &self,
        spec: &CallSpec,
        work: impl Future<Output = AnyResult> + Send + 'static,
    ) -> BoxFuture<'static, AnyResult> {
        let mut work = work.boxed();
        // The timers and tasks that the call creates must belong to the replica's runtime, so that Raft never waits for a gateway's.
        let _runtime = self.runtime.enter();
        if spec.route == calls::QUERY.spec.route
            && let Some(result) = work.as_mut().now_or_never()
        {
            return std::future::ready(result).boxed();
        }
        let task = AbortOnDropHandle::new(tokio::spawn(self.closed.clone().run_until_cancelled_owned(work)));
        Box::pin(task.map(|ended| match ended {
            Ok(Some(result)) => result,
            Ok(None) => Err(MetadError::Unknown("the metadata node has stopped".to_owned())),
            Err(error) => Err(MetadError::Unknown(error.to_string())),
        }))
    }

    pub(super) async fn run(&self, call: DirectCall) -> AnyResult {
        let State {
            metad,
            admission,
            metrics,
            ..
        } = &self.state;
        let DirectCall {
            spec,
            context,
            request,
            request_id,
        } = call;
        let path = spec.route.path;
        metad.admit_call(path)?;
        let Some(handler) = self.handlers.get(path) else {
            return Err(MetadError::Unavailable(format!(
                "{path} is served only on the network"
            )));
        };
        let permit = match [calls::QUERY.spec.route, calls::SUBMIT.spec.route].contains(&spec.route) {
            true => admission.admit_direct_request(context.principal),
            false => admission.admit(context.principal, 0),
        };
        let _permit = permit.ok_or(MetadError::Overloaded)?;
        let started = Instant::now();
        let line = request_id.map(|id| LogLine::of_request(id, path));
        let running = timeout(
            context.timeout,
            (handler.run)(Arc::clone(metad), context, request),
        );
        let result = match (running.await, spec.served_by) {
            (Ok(result), ServedBy::Leader) => {
                result.inspect(|_| upgrade_api::record_level(metad, path, context))
            }
            (Ok(result), ServedBy::Receiver) => result.map_err(without_empty_redirect),
            (Err(_), _) if spec.retry == RetryPolicy::ReadOnly => {
                Err(MetadError::Unavailable("the request timed out".to_owned()))
            }
            (Err(_), _) => Err(MetadError::Unknown("the request timed out".to_owned())),
        };
        metrics.record_result(path, &result);
        metrics.record_duration(path, started.elapsed());
        if let Some(line) = line {
            line.finish(if result.is_ok() {
                StatusCode::OK
            } else {
                StatusCode::CONFLICT
            });
        }
        result
    }
}
