//! Reads a shard from another vendor for a rebuild, directly or through a gateway's vendor port.

use super::peers::{RESPONSE_TIMEOUT, read_rejection, should_try_another_route};
use super::routes::Routes;
use crate::environment::StoredBytes;
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, Full};
use std::convert::Infallible;
use tokio::time::timeout;
use ullage_model::codec;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_protocol::routes;
use ullage_transport::client::{Client, Target};

/// Tries the routes to the source in turn. The caller limits the length and the duration of the stream.
pub(super) async fn read_by_any_route(
    client: &Client,
    routes: &Routes,
    request: &ShardReadRequest,
) -> Result<StoredBytes, ChunkRejection> {
    let vendor = request.source;
    let (last, others) = routes.all(vendor).await?;
    for target in others {
        match routes
            .relayed_reads
            .open(&target, Box::pin(read(client, &target, request)))
            .await
        {
            Err(refusal) if should_try_another_route(&refusal, &target) => {
                tracing::debug!(%vendor, via = target.address, %refusal, "trying another route for a shard");
                routes.failed(vendor, &target);
            }
            result => return result,
        }
    }
    routes
        .relayed_reads
        .open(&last, Box::pin(read(client, &last, request)))
        .await
}

async fn read(
    client: &Client,
    target: &Target,
    request: &ShardReadRequest,
) -> Result<StoredBytes, ChunkRejection> {
    let body = Full::new(codec::encode(request));
    let body = body.map_err(|never: Infallible| match never {}).boxed_unsync();
    let opened = client.open(target, routes::SHARD_READ, HeaderMap::new(), body);
    let limit = RESPONSE_TIMEOUT + 2 * client.allowance(target);
    let link_error = |reason: String| ChunkRejection::Link(format!("{}: {reason}", target.address));
    let response = timeout(limit, opened)
        .await
        .map_err(|_| link_error(format!("no response within {} s", limit.as_secs())))?
        .map_err(|error| link_error(error.to_string()))?;
    match response.status() {
        StatusCode::OK => {
            let parts = response.into_body().into_data_stream();
            let parts = parts.map(|part| part.map_err(|error| ChunkRejection::Link(error.to_string())));
            Ok(parts.boxed())
        }
        StatusCode::CONFLICT => Err(read_rejection(response.into_body()).await),
        status => Err(link_error(format!("the response has status {status}"))),
    }
}
