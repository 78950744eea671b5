//! Streams metadata backups on request, block by block, from this node's own state once it has caught up with
//! the leader.

use super::unavailable;
use crate::backup::{self, BackupError, Header};
use crate::clock::wall_ms;
use crate::node::Metad;
use crate::raft::applied_position;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use std::io;
use tokio::sync::mpsc;
use ullage_model::fat::query;
use ullage_protocol::metad::MetadError;

/// Number of blocks that are produced ahead of the consumer.
const BLOCKS_AHEAD: usize = 4;

/// The bytes of a backup. The backup is incomplete if the stream yields an error or ends without the digest.
pub type BackupBytes = BoxStream<'static, io::Result<Bytes>>;

impl Metad {
    /// Streams a consistent snapshot of the metadata that includes every write acknowledged before this call.
    /// While it streams, rows that are overwritten keep using disk space.
    ///
    /// # Errors
    /// Fails if the read cannot be confirmed, too many long queries are running, or the store fails.
    pub async fn backup(&self) -> Result<BackupBytes, MetadError> {
        let permit = self.long_query()?;
        let state = self.reads.linearizable().await?;
        let ca = self.issuing().map(|issuing| issuing.ca.fingerprint().0);
        let time_ms = wall_ms();
        let (blocks, mut receiver) = mpsc::channel::<io::Result<Bytes>>(BLOCKS_AHEAD);
        let stopping = self.stop.subscribe();
        let cluster = {
            let rows = state.snapshot();
            let cluster = query::cluster(&rows).map_err(unavailable)?;
            cluster.ok_or_else(|| unavailable("the cluster has not been created yet"))?
        };
        let write = move || {
            let mut sink = |block: Bytes| {
                if *stopping.borrow() {
                    return Err(io::Error::other("this metadata node is shutting down"));
                }
                let disconnected = |_| io::Error::other("the client disconnected");
                blocks.blocking_send(Ok(block)).map_err(disconnected)
            };
            let mut written = || -> Result<(), BackupError> {
                let rows = state.snapshot();
                let position = applied_position(&rows).map_err(io::Error::other)?;
                let header = Header::new(&cluster, &position, ca, time_ms);
                backup::write(&header, &rows, &mut sink)
            };
            if let Err(error) = written() {
                tracing::warn!(%error, "metadata backup aborted");
                // If the client is still connected, it must not mistake the backup for a complete one.
                drop(blocks.blocking_send(Err(io::Error::other(error.to_string()))));
            }
            drop(permit);
        };
        tokio::task::spawn_blocking(write);
        Ok(stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
    }
}
