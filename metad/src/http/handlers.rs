//! Binds the rows of the call table to their handlers. One registration serves a call both on the network and directly.

use super::State;
use super::caller::CallContext;
use crate::node::Metad;
use futures::future::{BoxFuture, FutureExt as _};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_protocol::calls::{Call, CallSpec, ServedBy};
use ullage_protocol::metad::MetadError;
use ullage_transport::api::{Api, Caller};
use ullage_transport::metad_call::{AnyMessage, AnyResult, Message, downcast, erase};

/// The future that a handler returns.
pub(super) trait HandlerFuture<Resp>:
    Future<Output = Result<Resp, MetadError>> + Send + 'static
{
}

impl<Resp, F: Future<Output = Result<Resp, MetadError>> + Send + 'static> HandlerFuture<Resp> for F {}

type Check = dyn Fn(&State, CallContext, &dyn Any) -> Result<(), MetadError> + Send + Sync;
type Run = dyn Fn(Arc<Metad>, CallContext, AnyMessage) -> BoxFuture<'static, AnyResult> + Send + Sync;

/// A handler without its message types.
#[derive(Clone)]
pub(super) struct Handler {
    /// Runs on the node that receives the call, so that a rejected call is never forwarded.
    pub(super) check: Arc<Check>,
    pub(super) run: Arc<Run>,
}

impl Handler {
    pub(super) fn new<Req: Message, Resp: Message, F: HandlerFuture<Resp>>(
        run: impl Fn(Arc<Metad>, CallContext, Req) -> F + Send + Sync + 'static,
    ) -> Self {
        Self {
            check: Arc::new(|_, _, _| Ok(())),
            run: Arc::new(move |metad, context, request| match downcast(request) {
                Ok(request) => {
                    let running = run(metad, context, request);
                    running.map(|result| Ok(Box::new(result?) as AnyMessage)).boxed()
                }
                Err(error) => std::future::ready(Err(error)).boxed(),
            }),
        }
    }
}

pub(super) struct Handlers {
    pub(super) network: Api<State>,
    /// By path.
    pub(super) direct: BTreeMap<&'static str, Handler>,
}

impl Handlers {
    /// Serves `call` with `run`, on the node that the call's row names.
    pub(super) fn add<Req: Message + Clone, Resp: Message, F: HandlerFuture<Resp>>(
        self,
        call: Call<Req, Resp>,
        run: impl Fn(Arc<Metad>, CallContext, Req) -> F + Send + Sync + 'static,
    ) -> Self {
        self.insert(call, Handler::new(run))
    }

    /// Like [`Handlers::add`], for a call that must first pass `check`.
    pub(super) fn add_checked<Req: Message + Clone, Resp: Message, F: HandlerFuture<Resp>>(
        self,
        call: Call<Req, Resp>,
        check: fn(&State, CallContext, &Req) -> Result<(), MetadError>,
        run: impl Fn(Arc<Metad>, CallContext, Req) -> F + Send + Sync + 'static,
    ) -> Self {
        let check: Arc<Check> = Arc::new(move |state, context, request| match request.downcast_ref() {
            Some(request) => check(state, context, request),
            None => Err(super::caller::invalid_call(
                "the request does not have the type of its call",
            )),
        });
        self.insert(
            call,
            Handler {
                check,
                ..Handler::new(run)
            },
        )
    }

    /// Serves `call` only on the network. `serve` must identify the caller, forward the call and count its result, as far as they apply.
    pub(super) fn add_network_only<Req: Message, Resp: Message, F: HandlerFuture<Resp>>(
        mut self,
        call: Call<Req, Resp>,
        serve: impl Fn(State, Caller, Req) -> F + Clone + Send + Sync + 'static,
    ) -> Self {
        self.network = self
            .network
            .call_with(call.spec.route, move |state, caller, request| {
                serve(state, caller, request).boxed()
            });
        self
    }

    /// Sets or replaces the handler for direct calls.
    pub(super) fn add_direct_only<Req: Message, Resp: Message, F: HandlerFuture<Resp>>(
        mut self,
        call: Call<Req, Resp>,
        run: impl Fn(Arc<Metad>, CallContext, Req) -> F + Send + Sync + 'static,
    ) -> Self {
        self.direct.insert(call.spec.route.path, Handler::new(run));
        self
    }

    fn insert<Req: Message + Clone, Resp: Message>(
        mut self,
        call: Call<Req, Resp>,
        handler: Handler,
    ) -> Self {
        self.direct.insert(call.spec.route.path, handler.clone());
        self.add_network_only(call, move |state, caller, request| {
            let handler = handler.clone();
            async move {
                let context = CallContext::of(&caller, call.spec.route.callers)
                    .and_then(|context| (handler.check)(&state, context, &request).map(|()| context));
                let response = match call.spec.served_by {
                    ServedBy::Leader => state.call_leader(&erase(call, &request), context, &handler).await,
                    ServedBy::Receiver => {
                        state
                            .call_here(&call.spec, context, Box::new(request), &handler)
                            .await
                    }
                };
                downcast(response?)
            }
        })
    }
}

impl State {
    /// Runs a call that is never forwarded, and counts its result.
    async fn call_here(
        &self,
        spec: &CallSpec,
        context: Result<CallContext, MetadError>,
        request: AnyMessage,
        handler: &Handler,
    ) -> AnyResult {
        let result = match context {
            Ok(context) => (handler.run)(Arc::clone(&self.metad), context, request).await,
            Err(rejection) => Err(rejection),
        };
        let result = result.map_err(without_empty_redirect);
        self.metrics.record_result(spec.route.path, &result);
        result
    }
}

/// Converts `NotLeader` to `Unavailable` if it names no leader that the caller could try.
pub(super) fn without_empty_redirect(error: MetadError) -> MetadError {
    match error {
        MetadError::NotLeader { leader: None } => MetadError::Unavailable("no leader is known".to_owned()),
        error => error,
    }
}
