//! The client through which the gateway and the vendors of a standalone store call its metadata service.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use std::path::PathBuf;
use std::sync::OnceLock;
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
        self.0.metad().backup_log(after).boxed()
    }

    fn backup(&self) -> MetadFuture<'_, BackupBytes> {
        self.0.metad().backup().boxed()
    }
}

/// One vendor agent's direct link to the metadata service. It records whether the vendor was removed.
#[derive(Debug)]
pub struct VendorLink {
    pub calls: StandaloneCalls,
    pub directory: PathBuf,
    pub removed: OnceLock<()>,
}

impl VendorLink {
    pub fn is_removed(&self) -> bool {
        self.removed.get().is_some()
    }

    /// Records the removal, and logs a warning the first time.
    pub fn report_removal(&self) {
        self.removed.get_or_init(|| {
            tracing::warn!(
                directory = %self.directory.display(),
                "a vendor was removed or revoked; the store runs without it and keeps its files. To use the \
                 space again, stop the store, delete this directory and start the store: a new, empty vendor \
                 replaces it"
            );
        });
    }
}

impl agent::MetadClient for VendorLink {
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> BoxFuture<'a, Result<AnyMessage, agent::MetadError>> {
        let result = self.calls.start(call).map_err(to_agent_error);
        Box::pin(result.inspect_err(|error| {
            if matches!(error, agent::MetadError::Removed(_)) {
                self.report_removal();
            }
        }))
    }
}

fn to_agent_error(error: MetadError) -> agent::MetadError {
    match error {
        MetadError::Refused(Rejection::VendorRevoked(vendor)) => agent::MetadError::Removed(vendor),
        MetadError::Refused(rejection) => agent::MetadError::Refused(rejection.to_string()),
        other => agent::MetadError::Unavailable(other.to_string()),
    }
}
