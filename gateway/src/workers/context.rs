//! What workers need from the rest of the gateway. They do not depend on the APIs: the S3 API implements
//! [`Host`] for them.

use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::environment::{Clock, Randomness};
use ullage_s3_protocol::Result;
use ullage_s3_protocol::delivery::Destination;
use ullage_s3_protocol::sse::RequestedEncryption;

/// The delays between retries while the store is failing, in seconds. Together they outlast a leader
/// election.
const RETRY_DELAYS_S: [u64; 4] = [1, 2, 4, 8];

/// What all workers of one gateway share.
pub(crate) struct WorkerContext {
    pub(crate) host: Box<dyn Host>,
    pub(crate) region: String,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Arc<dyn Randomness>,
}

/// The gateway that the workers run in.
pub(crate) trait Host: Send + Sync {
    /// Returns the data path, or `None` while the gateway is not serving S3, or serves the preview of a restore.
    fn serving(&self) -> Option<&Arc<Store>>;

    /// Stores a file about the bucket `source` at `destination`, as a PutObject of the destination's service.
    /// All settings of the destination bucket apply to it, and server errors are retried.
    fn deliver<'a>(
        &'a self,
        source: &'a Bucket,
        destination: &'a Destination,
        file: &'a File,
    ) -> BoxFuture<'a, Result<()>>;

    /// Executes an S3 request as the root user, and discards the response.
    fn send_as_root(&self, request: http::Request<Bytes>) -> BoxFuture<'_, Result<()>>;

    /// Chooses the keys of an object that the root user stores in `bucket`.
    fn sealing<'a>(
        &'a self,
        bucket: &'a Bucket,
        requested: &'a RequestedEncryption,
    ) -> BoxFuture<'a, Result<Sealing>>;
}

/// A file that a worker stores as an object.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) key: String,
    pub(crate) content_type: &'static str,
    pub(crate) bytes: Bytes,
}

/// Retries `attempt` a few times while it fails with a transient error.
pub(crate) async fn with_retries<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    for pause_s in RETRY_DELAYS_S {
        match attempt().await {
            Err(error) if matches!(error.status().as_u16(), 500 | 503) => {}
            result => return result,
        }
        tokio::time::sleep(Duration::from_secs(pause_s)).await;
    }
    attempt().await
}
