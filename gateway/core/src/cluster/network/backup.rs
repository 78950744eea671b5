//! Streams a metadata backup, or a segment of the log, from a metadata node.

use super::CHANNEL_READS;
use crate::cluster::metad_client::BackupBytes;
use crate::limits::REFUSAL_BYTES_MAX;
use bytes::Bytes;
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use std::convert::Infallible;
use std::io;
use ullage_model::codec::{self, Versioned};
use ullage_protocol::backup::{BackupLogRequest, SEGMENT_BYTES_MAX};
use ullage_protocol::calls::{self, ByteStream, Call};
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_transport::client::{Client, Target};
use ullage_transport::identity::Expect;

/// Tries the nodes at `addresses` in order until one of them starts to send a backup.
pub(super) async fn backup(client: &Client, addresses: Vec<String>) -> Result<BackupBytes, MetadError> {
    let mut last_error = no_address();
    for address in addresses {
        match open(client, address, calls::BACKUP, &EmptyMessage).await {
            Ok(bytes) => return Ok(bytes),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Tries the nodes at `addresses` in order until one of them has the entries. Nodes purge their logs independently.
pub(super) async fn log(
    client: &Client,
    addresses: Vec<String>,
    after: Option<u64>,
) -> Result<Option<Bytes>, MetadError> {
    let mut outcome = Err(no_address());
    for address in addresses {
        match read_segment(client, address, after).await {
            Ok(segment) if segment.is_empty() => outcome = Ok(None),
            Ok(segment) => return Ok(Some(segment)),
            Err(error) => outcome = outcome.or(Err(error)),
        }
    }
    outcome
}

fn no_address() -> MetadError {
    MetadError::Unavailable("this gateway has no address of a metadata node".to_owned())
}

async fn read_segment(client: &Client, address: String, after: Option<u64>) -> Result<Bytes, MetadError> {
    let mut body = open(
        client,
        address.clone(),
        calls::BACKUP_LOG,
        &BackupLogRequest { after },
    )
    .await?;
    let failed =
        |reason: &str| MetadError::Unavailable(format!("cannot read the log of {address}: {reason}"));
    let mut segment = Vec::new();
    while segment.len() <= SEGMENT_BYTES_MAX {
        match tokio::time::timeout(calls::BACKUP_LOG.spec.timeout, body.next()).await {
            Ok(Some(Ok(bytes))) => segment.extend_from_slice(&bytes),
            Ok(Some(Err(error))) => return Err(failed(&error.to_string())),
            Ok(None) => return Ok(segment.into()),
            Err(_) => return Err(failed("the response timed out")),
        }
    }
    Err(failed("the segment exceeds the size limit"))
}

async fn open<Req: Versioned>(
    client: &Client,
    address: String,
    call: Call<Req, ByteStream>,
    message: &Req,
) -> Result<BackupBytes, MetadError> {
    let target = Target {
        address,
        expect: Expect::AnyMetad,
        channel: CHANNEL_READS,
    };
    let body = codec::encode_at(message, client.level(&target));
    let result = tokio::time::timeout(
        call.spec.timeout,
        request(client, &target, call.spec.route.path, body),
    )
    .await;
    result.map_err(|_| {
        MetadError::Unavailable(format!(
            "backup request to metadata node {} timed out",
            target.address
        ))
    })?
}

async fn request(
    client: &Client,
    target: &Target,
    route: &'static str,
    body: Bytes,
) -> Result<BackupBytes, MetadError> {
    let unavailable = |reason: String| MetadError::Unavailable(format!("{}: {reason}", target.address));
    let body = Full::new(body)
        .map_err(|never: Infallible| match never {})
        .boxed_unsync();
    let opened = client.open(target, route, HeaderMap::new(), body).await;
    let response = opened.map_err(|error| unavailable(error.to_string()))?;
    let status = response.status();
    if status == StatusCode::OK {
        let body = response
            .into_body()
            .map_err(|error| io::Error::other(error.to_string()));
        return Ok(body.into_data_stream().boxed());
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
