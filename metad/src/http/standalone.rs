//! The calls of a standalone store, which are all direct. Its gateway and its vendors are configured at startup and have no
//! certificates, so there are no identities to compare. No call has a timeout, because no other node could take it over.

use super::caller::{CallContext, invalid_call};
use super::direct::{DirectCall, DirectCalls};
use super::handlers::Handlers;
use super::{CallMetrics, State};
use crate::error::Error;
use crate::node::Metad;
use futures::future::BoxFuture;
use prometheus::Registry;
use std::future::ready;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use ullage_protocol::address_check::AddressCheckOrders;
use ullage_protocol::calls;
use ullage_protocol::machine::DiskList;
use ullage_protocol::members::MembersRequest;
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_protocol::upgrade::OlderServices;
use ullage_transport::identity::Identity;
use ullage_transport::metad_call::{AnyCall, AnyResult};

const NEEDS_CLUSTER: &str = "not supported by a standalone store: it has a single metadata node, and its vendors are configured at startup. \
    To add other machines, stop it, run `ullage keygen --node FILE --from-standalone DIR`, and start `ullage node` with an \
    `--address` that they can reach; see docs/getting-started/cluster.md";

/// Calls the metadata service of a standalone store. It outlives a replica that is reopened, and never keeps one open.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("StandaloneCalls {{ .. }}")]
pub struct StandaloneCalls(watch::Sender<Weak<DirectCalls>>);

impl StandaloneCalls {
    /// Directs calls to `metad` until the returned future has seen `stop`. Those in flight end when `closed` is cancelled.
    pub(crate) fn serve(
        &self,
        metad: &Arc<Metad>,
        closed: CancellationToken,
        stop: CancellationToken,
    ) -> Result<BoxFuture<'static, ()>, Error> {
        // A standalone store exports no call metrics.
        let state = State::new(metad, CallMetrics::register(&Registry::new())?);
        let calls = Arc::new(DirectCalls {
            handlers: without_cluster(super::all_handlers(&state)).direct,
            state,
            runtime: Handle::current(),
            closed,
        });
        self.0.send_replace(Arc::downgrade(&calls));
        Ok(Box::pin(async move {
            stop.cancelled().await;
            drop(calls);
        }))
    }

    /// Returns the replica, whose databases stay open for as long as the caller keeps it.
    ///
    /// # Errors
    /// `Unavailable` while no replica runs.
    pub fn metad(&self) -> Result<Arc<Metad>, MetadError> {
        Ok(Arc::clone(&self.calls()?.state.metad))
    }

    /// Like [`Self::metad`], but waits for a replica.
    pub async fn until_running(&self) -> Arc<Metad> {
        let mut replicas = self.0.subscribe();
        loop {
            if let Ok(metad) = self.metad() {
                return metad;
            }
            // This cannot fail, because `self` has a sender.
            let _ = replicas.changed().await;
        }
    }

    /// Starts `call`. Dropping the future cancels it.
    pub fn start(&self, call: &dyn AnyCall) -> BoxFuture<'static, AnyResult> {
        let calls = match self.calls() {
            Ok(calls) => calls,
            Err(error) => return Box::pin(ready(Err(error))),
        };
        let call = DirectCall {
            spec: *call.spec(),
            context: CallContext::direct(Identity::Gateway(0), Duration::MAX),
            request: call.request(),
            request_id: None,
        };
        let (spec, running) = (call.spec, Arc::clone(&calls));
        calls.start(&spec, async move { running.run(call).await })
    }

    fn calls(&self) -> Result<Arc<DirectCalls>, MetadError> {
        let calls = self.0.borrow().upgrade();
        calls.ok_or_else(|| MetadError::Unavailable("the metadata service is not running".to_owned()))
    }
}

/// Replaces the handlers that depend on a network, on certificates or on `--disk`.
fn without_cluster(handlers: Handlers) -> Handlers {
    handlers
        .add_direct_only(calls::REGISTER, |metad, _, registration| async move {
            metad.register(registration.request).await
        })
        .add_direct_only(calls::MEMBERS, |metad, _, request| async move {
            match request {
                MembersRequest::List => metad.members(request).await,
                _ => Err(invalid_call(NEEDS_CLUSTER)),
            }
        })
        .add_direct_only(calls::INVITE, |_, _, _| ready(Err(invalid_call(NEEDS_CLUSTER))))
        .add_direct_only(calls::CA_ROTATION, |_, _, _| {
            ready(Err(invalid_call("a standalone store has no cluster secret")))
        })
        .add_direct_only(calls::OLDER_SERVICES, |_, _, _| {
            ready(Ok(OlderServices::default()))
        })
        .add_direct_only(calls::LIST_DISKS, |_, _, _| ready(Ok(DiskList::default())))
        .add_direct_only(calls::REACHABILITY, |_, _, _| ready(Ok(EmptyMessage)))
        .add_direct_only(calls::ADDRESS_CHECKS, |_, _, _| {
            ready(Ok(AddressCheckOrders::default()))
        })
}
