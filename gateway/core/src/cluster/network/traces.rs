//! The network calls of live traces.

use super::{CHANNEL_CALLS, CHANNEL_READS};
use ullage_protocol::calls::Call;
use ullage_protocol::metad::MetadError;
use ullage_transport::client::CallError;
use ullage_transport::metad_call::Message;
use ullage_transport::metad_nodes::MetadNodes;

/// Calls only the node that is tried first. A trace is not essential, so its failure must not make other calls fail
/// over. Records use another connection than commands and queries, which would otherwise wait behind them.
pub(super) async fn call<Req: Message + Clone, Resp: Message>(
    nodes: &MetadNodes,
    call: Call<Req, Resp>,
    request: &Req,
    carries_records: bool,
) -> Result<Resp, MetadError> {
    let channel = if carries_records {
        CHANNEL_READS
    } else {
        CHANNEL_CALLS
    };
    let response = nodes.call_once(None, channel, call, request);
    response.await.map_err(|error| match error {
        CallError::Application(error) => error,
        error => MetadError::Unavailable(error.to_string()),
    })
}
