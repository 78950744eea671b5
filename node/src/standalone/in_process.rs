//! The client through which the gateway and the vendors of a standalone store call its metadata service.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use ullage_gateway_core::cluster::metad_client::{BackupBytes, MetadClient, MetadFuture};
use ullage_metad::http::StandaloneCalls;
use ullage_model::rejection::Rejection;
use ullage_protocol::metad::MetadError;
use ullage_transport::metad_call::{AnyCall, AnyMessage};
use ullage_vendor_agent as agent;

#[derive(Debug)]
pub struct InProcessMetad(pub StandaloneCalls);

impl MetadClient for InProcessMetad {
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> MetadFuture<'a, AnyMessage> {
        self.0.start(call)
    }

    fn backup_log(&self, after: Option<u64>) -> MetadFuture<'_, Option<Bytes>> {
        async move { self.0.metad()?.backup_log(after).await }.boxed()
    }

    fn backup(&self) -> MetadFuture<'_, BackupBytes> {
        async move { self.0.metad()?.backup().await }.boxed()
    }
}

impl agent::MetadClient for InProcessMetad {
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> BoxFuture<'a, Result<AnyMessage, agent::MetadError>> {
        Box::pin(self.0.start(call).map_err(to_agent_error))
    }
}

fn to_agent_error(error: MetadError) -> agent::MetadError {
    match error {
        MetadError::Refused(Rejection::VendorRevoked(vendor)) => agent::MetadError::Removed(vendor),
        MetadError::Refused(rejection) => agent::MetadError::Refused(rejection.to_string()),
        other => agent::MetadError::Unavailable(other.to_string()),
    }
}
