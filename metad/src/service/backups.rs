//! Serves metadata backups and log segments on request, from this node's own state once it has caught up with
//! the leader.

use super::unavailable;
use crate::backup::{Encoder, Header, HistoryMark, LogSegment, LogSegmentHeader};
use crate::error::Error;
use crate::node::Metad;
use crate::recovery::restore::backup_header;
use crate::store::{OpenState, StateSnapshot, run_blocking};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use futures::{FutureExt, TryStreamExt};
use std::io;
use std::ops::Range;
use std::sync::{Arc, mpsc};
use ullage_model::fat::lineage::{self, LineageRow};
use ullage_model::fat::query;
use ullage_protocol::metad::MetadError;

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
        let (_, blocks) = self.full_backup().await?;
        let blocks = blocks.inspect_err(move |error| {
            let _held_by_the_stream = &permit;
            tracing::warn!(%error, "metadata backup aborted");
        });
        Ok(blocks.boxed())
    }

    /// Like [`Metad::backup`], but does not count as a long query. Each block is produced on demand.
    ///
    /// # Errors
    /// Fails if the read cannot be confirmed or the store fails.
    pub async fn full_backup(&self) -> Result<(Header, BackupBytes), MetadError> {
        self.check_history().await?;
        let state = self.reads.linearizable().await?;
        let blocks = state.blocks();
        let ca = self.backup_ca();
        let read = self.group.log_reader();
        let start = move || {
            snapshot_blocks(state, move |rows| {
                let mut header = backup_header(rows, ca)?;
                let lineage = lineage::get(rows)?;
                header.history = mark(&lineage, header.log_index, &read)?;
                Ok(header)
            })
        };
        let (header, source) = run_blocking(blocks, start).await??;
        let stopping = self.stop.subscribe();
        let bytes = stream::try_unfold(source, move |mut source| {
            let is_stopping = *stopping.borrow();
            async move {
                if is_stopping {
                    return Err(io::Error::other("this metadata node is shutting down"));
                }
                let step = run_blocking(blocks, move || (source.0.next(), source));
                let (block, source) = step.await.map_err(io::Error::other)?;
                Ok(block.transpose()?.map(|block| (block, source)))
            }
        });
        Ok((header, bytes.boxed()))
    }

    /// Returns an encoded [`LogSegment`] of the log after entry `after`, or `None` if this node does not have those entries. Unless
    /// it is full, the segment includes every write acknowledged before this call. Without `after`, it has no entries.
    ///
    /// # Errors
    /// As for [`Metad::backup`].
    pub async fn backup_log(&self, after: Option<u64>) -> Result<Option<Bytes>, MetadError> {
        let _permit = self.long_query()?;
        let Some(segment) = self.log_segment(after).await? else {
            return Ok(None);
        };
        run_blocking(true, move || segment.encode().map(Some).map_err(unavailable)).await?
    }

    /// Like [`Metad::backup_log`], but does not encode the segment or count as a long query.
    ///
    /// # Errors
    /// As for [`Metad::full_backup`].
    pub async fn log_segment(&self, after: Option<u64>) -> Result<Option<LogSegment>, MetadError> {
        self.check_history().await?;
        let state = self.reads.linearizable().await?;
        let header = {
            let rows = state.snapshot();
            let state = backup_header(&rows, self.backup_ca())?;
            LogSegmentHeader {
                after: after.unwrap_or(state.log_index),
                time_ms: state.time_ms,
                cluster_time_ms: query::cluster_time(&rows)?,
                state,
                ..LogSegmentHeader::default()
            }
        };
        if header.after > header.state.log_index {
            return Ok(None);
        }
        let lineage = lineage::get(&**state)?;
        let end = header.state.log_index + 1;
        let read = self.group.log_reader();
        let collect = move || -> Result<_, MetadError> {
            let Some(mut segment) = LogSegment::collect(header, |first| read(first..end))? else {
                return Ok(None);
            };
            segment.header.history_before = mark(&lineage, segment.header.after, &read)?;
            segment.header.history_at_end = mark(&lineage, segment.last(), &read)?;
            Ok(Some(segment))
        };
        run_blocking(state.blocks(), collect).await?
    }
}

/// The blocks of a backup. Producing one reads from disk.
struct BlockSource(Box<dyn Iterator<Item = io::Result<Bytes>> + Send>);

/// Takes a snapshot of `state`, and returns its header and its blocks.
///
/// A snapshot borrows its database, so no struct can own both. An async block can, and serves as a generator here: each poll
/// produces one item, on whichever thread polls it.
fn snapshot_blocks(
    state: Arc<OpenState>,
    describe: impl FnOnce(&StateSnapshot<'_>) -> Result<Header, MetadError> + Send + 'static,
) -> Result<(Header, BlockSource), MetadError> {
    let (header_sender, header) = mpsc::channel();
    let (block_sender, blocks) = mpsc::channel();
    let generator = async move {
        let rows = state.snapshot();
        let header = describe(&rows);
        let encoder = header.as_ref().ok().cloned().map(Encoder::new);
        header_sender.send(header).ok()?;
        let mut encoder = encoder?;
        futures::pending!();
        while let Some(block) = encoder.next_block(&rows).transpose() {
            block_sender.send(block).ok()?;
            futures::pending!();
        }
        Some(())
    };
    let mut generator = Box::pin(generator.fuse());
    generator.as_mut().now_or_never();
    let header = header.try_recv().map_err(unavailable)??;
    let blocks = std::iter::from_fn(move || {
        generator.as_mut().now_or_never();
        blocks.try_recv().ok()
    });
    Ok((header, BlockSource(Box::new(blocks))))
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
