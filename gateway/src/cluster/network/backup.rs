//! Streams a metadata backup from a metadata node.

use super::CHANNEL_READS;
use crate::cluster::metad_client::BackupBytes;
use crate::limits::{METAD_TIMEOUT, REFUSAL_BYTES_MAX};
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use std::convert::Infallible;
use std::io;
use ullage_model::codec;
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_protocol::routes;
use ullage_transport::client::{Client, IncomingBody, Target};
use ullage_transport::identity::Expect;

/// Tries the nodes at `addresses` in order until one of them starts to send a backup.
pub(super) async fn backup(client: &Client, addresses: Vec<String>) -> Result<BackupBytes, MetadError> {
    let mut last_error = MetadError::Unavailable("this gateway has no address of a metadata node".to_owned());
    for address in addresses {
        let target = Target {
            address,
            expect: Expect::AnyMetad,
            channel: CHANNEL_READS,
        };
        let result = tokio::time::timeout(METAD_TIMEOUT, request_backup(client, &target)).await;
        let timed_out = || {
            Err(MetadError::Unavailable(format!(
                "backup request to metadata node {} timed out",
                target.address
            )))
        };
        match result.unwrap_or_else(|_| timed_out()) {
            Ok(bytes) => return Ok(bytes),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn request_backup(client: &Client, target: &Target) -> Result<BackupBytes, MetadError> {
    let unavailable = |reason: String| MetadError::Unavailable(format!("{}: {reason}", target.address));
    let body = Full::new(codec::encode_at(&EmptyMessage, client.level(target)));
    let body = body.map_err(|never: Infallible| match never {}).boxed_unsync();
    let opened = client.open(target, routes::BACKUP, HeaderMap::new(), body).await;
    let response = opened.map_err(|error| unavailable(error.to_string()))?;
    let status = response.status();
    if status == StatusCode::OK {
        return Ok(body_data(response.into_body()));
    }
    let body_bytes = Limited::new(response.into_body(), REFUSAL_BYTES_MAX)
        .collect()
        .await;
    let body_bytes = body_bytes
        .map_err(|error| unavailable(error.to_string()))?
        .to_bytes();
    if status == StatusCode::CONFLICT {
        return Err(codec::decode(&body_bytes).unwrap_or_else(|error| unavailable(error.to_string())));
    }
    let body_bytes = String::from_utf8_lossy(&body_bytes);
    Err(unavailable(format!(
        "the metadata node returned {status}: {}",
        body_bytes.trim()
    )))
}

fn body_data(body: IncomingBody) -> BackupBytes {
    let frames = futures::stream::unfold(body, |mut body| async move {
        loop {
            match body.frame().await? {
                Err(error) => return Some((Err(io::Error::other(error.to_string())), body)),
                Ok(frame) => {
                    if let Ok(body_data) = frame.into_data() {
                        return Some((Ok(body_data), body));
                    }
                }
            }
        }
    });
    frames.boxed()
}
