//! Receives a backup from the gateway.
//!
//! A gateway closes a connection whose client reads nothing for two minutes, and uploading one part to another store can take
//! longer than that. So while a write is in progress the download continues slowly into memory: fast enough to keep the
//! connection open, and slow enough that memory grows only while the upload is slower still.

use anyhow::Context as _;
use bytes::Bytes;
use futures::stream::{self, BoxStream, Fuse};
use futures::{Stream, StreamExt as _};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

/// The download fails if the gateway sends nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The gateway sees progress only after a few MiB of socket buffers have drained. This rate drains 7.5 MiB in two minutes.
const READ_AHEAD_BYTES_PER_SECOND: u64 = 64 * 1024;
/// Enough to read ahead for more than an hour.
const READ_AHEAD_BYTES_MAX: usize = 256 << 20;
/// Read-ahead starts only when a write takes longer than this.
const READ_AHEAD_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Download {
    source: Fuse<BoxStream<'static, anyhow::Result<Bytes>>>,
    /// An error is queued behind the bytes that preceded it, so that it does not cancel a request to the other store.
    ahead: VecDeque<anyhow::Result<Bytes>>,
    ahead_bytes: usize,
}

impl Download {
    pub(super) fn from_response(response: reqwest::Response) -> Self {
        Self::new(stream::try_unfold(response, |mut response| async move {
            let chunk = response
                .chunk()
                .await
                .context("the backup download was interrupted")?;
            anyhow::Ok(chunk.map(|bytes| (bytes, response)))
        }))
    }

    fn new(source: impl Stream<Item = anyhow::Result<Bytes>> + Send + 'static) -> Self {
        Self {
            source: source.boxed().fuse(),
            ahead: VecDeque::new(),
            ahead_bytes: 0,
        }
    }

    /// Returns the next bytes, or `None` at the end.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        if let Some(bytes) = self.ahead.pop_front().transpose()? {
            self.ahead_bytes -= bytes.len();
            return Ok(Some(bytes));
        }
        let next = tokio::time::timeout(IDLE_TIMEOUT, self.source.next()).await;
        next.context("timed out waiting for backup data from the gateway")?
            .transpose()
    }

    /// Passes `first` and then the rest of the backup to `write`.
    pub(super) async fn copy_to(
        &mut self,
        first: Bytes,
        mut write: impl AsyncFnMut(Bytes) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut next = Some(first);
        while let Some(bytes) = next {
            tokio::select! {
                biased;
                written = write(bytes) => written?,
                never = self.read_ahead() => match never {},
            }
            next = self.next().await?;
        }
        Ok(())
    }

    async fn read_ahead(&mut self) -> Infallible {
        tokio::time::sleep(READ_AHEAD_DELAY).await;
        while self.ahead_bytes < READ_AHEAD_BYTES_MAX
            && let Some(item) = self.source.next().await
        {
            let length = item.as_ref().map_or(0, Bytes::len);
            self.ahead_bytes += length;
            self.ahead.push_back(item);
            let micros = length as u64 * 1_000_000 / READ_AHEAD_BYTES_PER_SECOND;
            tokio::time::sleep(Duration::from_micros(micros)).await;
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::Download;
    use bytes::Bytes;
    use futures::stream;
    use std::time::Duration;
    use tokio::sync::mpsc;

    /// How long a gateway waits for a client to read.
    const WRITE_STALL: Duration = Duration::from_secs(120);
    const CHUNK_BYTES: usize = 256 * 1024;
    /// The simulated gateway notices progress only for each 4 MiB.
    const CHUNKS_PER_WRITE: usize = 16;

    #[tokio::test(start_paused = true)]
    async fn slow_write_keeps_download_alive_and_in_order() -> anyhow::Result<()> {
        let (sender, mut receiver) = mpsc::channel(CHUNKS_PER_WRITE);
        let gateway = tokio::spawn(async move {
            for number in 1..=20_u8 {
                let permits =
                    tokio::time::timeout(WRITE_STALL, sender.reserve_many(CHUNKS_PER_WRITE)).await??;
                permits.for_each(|permit| permit.send(Ok(Bytes::from(vec![number; CHUNK_BYTES]))));
            }
            anyhow::Ok(tokio::time::Instant::now())
        });
        let mut download = Download::new(stream::poll_fn(move |context| receiver.poll_recv(context)));
        let slow_write_ends = tokio::time::Instant::now() + Duration::from_secs(600);
        let mut written = Vec::new();
        let write = async |bytes: Bytes| {
            tokio::time::sleep_until(slow_write_ends).await;
            written.push(bytes[0]);
            Ok(())
        };
        download.copy_to(Bytes::from_static(&[0]), write).await?;
        let finished = gateway.await??;
        assert!(
            finished >= slow_write_ends,
            "the whole backup was read into memory"
        );
        assert_eq!(written.len(), 1 + 20 * CHUNKS_PER_WRITE);
        assert!(written.is_sorted());
        Ok(())
    }
}
