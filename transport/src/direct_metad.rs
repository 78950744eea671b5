//! The handle through which a node's gateway and vendors call the metadata replica in their own process.
//!
//! The handle outlives the replicas, which start late, stop and are rebuilt. It refers to the current one weakly, so that it
//! never keeps a replica's databases open.

use crate::credentials::Credentials;
use crate::metad_call::{AnyCall, AnyResult};
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::sync::{Arc, Weak};

/// The origin of a direct call.
#[derive(Clone, Copy, Debug)]
pub struct DirectCaller<'a> {
    /// The certificates that the caller would present on the network.
    pub credentials: &'a Credentials,
    /// The ID of the S3 request that the call serves.
    pub request_id: Option<u64>,
    /// The node that the call is meant for, or `None` if any node may serve it.
    pub address: Option<&'a str>,
}

/// A replica that accepts direct calls.
pub trait DirectService: Send + Sync {
    /// Returns the address at which the same replica serves the network.
    fn address(&self) -> &str;

    /// Starts `call`, or returns `None` if the caller must use the network. Dropping the future cancels the call.
    fn start(
        self: Arc<Self>,
        call: &dyn AnyCall,
        caller: DirectCaller<'_>,
    ) -> Option<BoxFuture<'static, AnyResult>>;
}

/// Clones refer to the same replica. The default has none, so that all calls use the network.
#[derive(Clone, Debug, Default)]
pub struct DirectMetad(Arc<RwLock<Option<Weak<dyn DirectService>>>>);

impl DirectMetad {
    /// Directs calls to `service` until it is dropped or replaced.
    pub fn set(&self, service: &Arc<impl DirectService + 'static>) {
        *self.0.write() = Some(Arc::downgrade(service) as Weak<dyn DirectService>);
    }

    /// Returns the current replica. Holding the result across an `await` would keep the replica open.
    pub(crate) fn service(&self) -> Option<Arc<dyn DirectService>> {
        self.0.read().as_ref()?.upgrade()
    }
}
