//! Serves metadata backups and log segments on request, from this node's own state once it has caught up with
//! the leader.

use super::unavailable;
use crate::backup::{self, BackupError, Header, HistoryMark, LogSegment, LogSegmentHeader};
use crate::clock::wall_time;
use crate::error::Error;
use crate::node::Metad;
use crate::raft::applied_position;
use crate::store::{StateSnapshot, run_blocking};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use std::io;
use std::ops::Range;
use tokio::sync::mpsc;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::lineage::{self, LineageRow};
use ullage_model::fat::{cluster_ca, query};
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
        self.check_history().await?;
        let permit = self.long_query()?;
        let state = self.reads.linearizable().await?;
        let ca = self.backup_ca();
        let (blocks, mut receiver) = mpsc::channel::<io::Result<Bytes>>(BLOCKS_AHEAD);
        let stopping = self.stop.subscribe();
        // Fail before the response starts, so that the gateway tries another node.
        describe(&state.snapshot(), ca)?;
        let read = self.group.log_reader();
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
                let mut header = describe(&rows, ca).map_err(io::Error::other)?;
                let lineage = lineage::get(&rows).map_err(io::Error::other)?;
                header.history = mark(&lineage, header.log_index, &read).map_err(io::Error::other)?;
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

    /// Returns an encoded [`LogSegment`] of the log after entry `after`, or `None` if this node does not have those entries. Unless
    /// it is full, the segment includes every write acknowledged before this call. Without `after`, it has no entries.
    ///
    /// # Errors
    /// As for [`Metad::backup`].
    pub async fn backup_log(&self, after: Option<u64>) -> Result<Option<Bytes>, MetadError> {
        self.check_history().await?;
        let permit = self.long_query()?;
        let state = self.reads.linearizable().await?;
        let header = {
            let rows = state.snapshot();
            let state = describe(&rows, self.backup_ca())?;
            LogSegmentHeader {
                after: after.unwrap_or(state.log_index),
                time_ms: state.time_ms,
                cluster_time_ms: query::cluster_time(&rows).map_err(unavailable)?,
                state,
                ..LogSegmentHeader::default()
            }
        };
        if header.after > header.state.log_index {
            return Ok(None);
        }
        let lineage = lineage::get(&**state).map_err(unavailable)?;
        let end = header.state.log_index + 1;
        let read = self.group.log_reader();
        let encode = move || {
            let _permit = permit;
            let Some(mut segment) = LogSegment::collect(header, |first| read(first..end))? else {
                return Ok(None);
            };
            segment.header.history_before = mark(&lineage, segment.header.after, &read)?;
            segment.header.history_at_end = mark(&lineage, segment.last(), &read)?;
            segment.encode().map(Some).map_err(unavailable)
        };
        run_blocking(true, encode).await?
    }

    fn backup_ca(&self) -> Option<[u8; 32]> {
        self.issuing().map(|issuing| issuing.ca.fingerprint().0)
    }
}

fn mark(
    lineage: &LineageRow,
    index: u64,
    read: &impl Fn(Range<u64>) -> Result<Vec<Bytes>, Error>,
) -> Result<HistoryMark, Error> {
    Ok(HistoryMark {
        leadership: lineage
            .position(index)
            .map(|at| format!("{:016x}", at.leadership)),
        entry: read(index..index + 1)?
            .first()
            .map(|entry| blake3::hash(entry).to_string()),
    })
}

fn describe(rows: &StateSnapshot<'_>, ca: Option<[u8; 32]>) -> Result<Header, MetadError> {
    let cluster = query::cluster(rows).map_err(unavailable)?;
    let cluster = cluster.ok_or_else(|| unavailable("the cluster has not been created yet"))?;
    let founded_ms = WallTime(query::incarnation(rows).map_err(unavailable)?.founded);
    // This node's own CA follows a rotation a moment after the stored one.
    let stored = cluster_ca::get(rows).map_err(unavailable)?;
    let ca = ca.map(|own| stored.map_or(own, |row| row.current.0));
    Ok(Header::new(
        &cluster,
        founded_ms,
        &applied_position(rows)?,
        ca,
        wall_time(),
    ))
}
