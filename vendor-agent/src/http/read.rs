//! Serves a read over HTTP, streaming the stored bytes as they are verified. An error before the first byte
//! is returned in the response; a later error resets the stream.

use crate::agent::Agent;
use crate::environment::StoredBytes;
use futures::StreamExt as _;
use std::io;
use std::sync::Arc;
use ullage_protocol::calls;
use ullage_protocol::chunk::{ChunkRejection, ReadRequest};
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_transport::api::{
    StreamRequest, StreamResponse, error_response, level_of, read_message, streaming_response,
};
use ullage_transport::identity::{Identity, Peer};

pub(super) async fn read(agent: Arc<Agent>, request: StreamRequest) -> StreamResponse {
    let level = level_of(request.headers());
    let request: ReadRequest = match read_message(request.into_body(), calls::CHUNK_READ.body_bytes).await {
        Ok(request) => request,
        Err(rejection) => return *rejection,
    };
    respond(agent.read(request).await, level).await
}

/// Serves a rebuilder, or a gateway that relays for one and has checked its identity.
pub(super) async fn read_shard(agent: Arc<Agent>, peer: Peer, request: StreamRequest) -> StreamResponse {
    let level = level_of(request.headers());
    let request: ShardReadRequest =
        match read_message(request.into_body(), calls::SHARD_READ.body_bytes).await {
            Ok(request) => request,
            Err(rejection) => return *rejection,
        };
    if let Peer::Authenticated(Identity::Vendor(caller)) = peer
        && caller != request.reader
    {
        let reason = format!("{caller} cannot read on behalf of {}", request.reader);
        return error_response(&ChunkRejection::AccessToken(reason), level);
    }
    respond(agent.read_shard(request).await, level).await
}

async fn respond(stored: Result<StoredBytes, ChunkRejection>, level: u32) -> StreamResponse {
    let mut stored = match stored {
        Ok(stored) => stored,
        Err(rejection) => return error_response(&rejection, level),
    };
    // Most errors occur on the first frames, when it is still possible to return the reason.
    let first = match stored.next().await {
        Some(Err(rejection)) => return error_response(&rejection, level),
        first => first,
    };
    let all = futures::stream::iter(first).chain(stored);
    streaming_response(all.map(|frame| frame.map_err(io::Error::other)))
}
