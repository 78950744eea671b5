//! The network calls of live traces.

use super::{CHANNEL_CALLS, CHANNEL_READS};
use crate::limits::METAD_TIMEOUT;
use ullage_model::codec::Versioned;
use ullage_protocol::metad::MetadError;
use ullage_transport::client::{CallError, Target};
use ullage_transport::identity::Expect;
use ullage_transport::metad_nodes::MetadNodes;

/// Calls only the node that is tried first. Older releases lack the routes, so a failure must not make other calls fail
/// over. Records use another connection than commands and queries, which would otherwise wait behind them.
pub(super) async fn call<Req: Versioned + Sync, Resp: Versioned>(
    nodes: &MetadNodes,
    path: &str,
    request: &Req,
    carries_records: bool,
) -> Result<Resp, MetadError> {
    let address = nodes.addresses().first().unwrap_or_default().to_owned();
    let target = Target {
        address,
        expect: Expect::AnyMetad,
        channel: if carries_records {
            CHANNEL_READS
        } else {
            CHANNEL_CALLS
        },
    };
    let response = nodes
        .client()
        .call::<_, _, MetadError>(&target, path, request, METAD_TIMEOUT);
    response.await.map_err(|error| match error {
        CallError::Application(error) => error,
        CallError::Status {
            status: 403 | 404,
            address,
            ..
        } => MetadError::Unavailable(format!(
            "the metadata node {address} cannot relay traces; upgrade it"
        )),
        error => MetadError::Unavailable(error.to_string()),
    })
}
