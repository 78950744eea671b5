//! Reads one backup file from the vendors that hold it.
//!
//! The fastest holder is used for as long as its records are authentic. If it fails or is slow, the others are queried too, and
//! the first authentic response wins. A file is therefore readable even if every copy is damaged, in different records.

use super::records::{PREAMBLE_BYTES_MAX, is_partial_record};
use super::{BackupKeys, Exchange, FileKey, Record};
use bytes::{Buf as _, Bytes};
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use ullage_model::ids::VendorId;
use ullage_protocol::vendor_backup::{BackupName, TRANSFER_BYTES_MAX};

/// How long a holder may take before the next one is queried as well.
const HEDGE_DELAY: Duration = Duration::from_secs(2);

/// A holder claims to have more of a file, but none returned an authentic record. A crash during an append also causes this.
#[derive(Clone, Debug, thiserror::Error)]
#[error("no vendor has an intact copy of {name} at byte {offset} ({})", failures.join("; "))]
pub struct ReadError {
    name: BackupName,
    offset: u64,
    failures: Vec<String>,
}

#[derive(Debug)]
pub struct FileReader {
    copies: Copies,
    key: FileKey,
    offset: u64,
    /// The bytes from `offset` on that `source` has sent.
    buffer: Bytes,
    source: Option<VendorId>,
}

/// The copies of one file.
#[derive(Clone, Debug)]
pub(super) struct Copies {
    pub(super) exchange: Arc<Exchange>,
    pub(super) name: BackupName,
    /// Each holder, with the length that it claims to have.
    pub(super) holders: Vec<(VendorId, u64)>,
}

impl FileReader {
    /// Reads the preamble. `holders` has the length of each vendor's copy, and nothing beyond that is read.
    pub async fn open(
        exchange: &Arc<Exchange>,
        keys: &BackupKeys,
        name: BackupName,
        holders: Vec<(VendorId, u64)>,
    ) -> Result<Self, ReadError> {
        let copies = Copies {
            exchange: Arc::clone(exchange),
            name,
            holders,
        };
        let open = |bytes: &Bytes| FileKey::open(keys, &name, bytes);
        let (_, key) = copies
            .fetch(0, PREAMBLE_BYTES_MAX, |_| Bytes::new(), open)
            .await?;
        Ok(Self::new(copies, key))
    }

    pub(super) fn new(copies: Copies, key: FileKey) -> Self {
        Self {
            copies,
            offset: key.preamble.len() as u64,
            key,
            buffer: Bytes::new(),
            source: None,
        }
    }

    #[must_use]
    pub fn key(&self) -> &FileKey {
        &self.key
    }

    #[must_use]
    pub fn preamble(&self) -> &Bytes {
        &self.key.preamble
    }

    /// Returns the offset of the next record.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Continues at `offset`, where a record must start.
    pub fn seek(&mut self, offset: u64) {
        self.offset = offset;
        self.buffer.clear();
    }

    /// Returns the next record, or `None` at the end of the longest copy.
    pub async fn next(&mut self) -> Result<Option<Record>, ReadError> {
        let record = match self.key.open_record(self.offset, &self.buffer) {
            Some(record) => record,
            None if self.copies.length() <= self.offset => return Ok(None),
            None => self.refill().await?,
        };
        self.offset += record.sealed.len() as u64;
        self.buffer.advance(record.sealed.len());
        Ok(Some(record))
    }

    async fn refill(&mut self) -> Result<Record, ReadError> {
        if let Some(source) = self.source.take_if(|_| !is_partial_record(&self.buffer)) {
            self.copies.exchange.set_read_time(source, Duration::MAX);
        }
        let received = |vendor| match self.source == Some(vendor) {
            true => self.buffer.clone(),
            false => Bytes::new(),
        };
        let open = |bytes: &Bytes| Some((self.key.open_record(self.offset, bytes)?, bytes.clone()));
        let (source, (record, buffer)) = self
            .copies
            .fetch(self.offset, TRANSFER_BYTES_MAX, received, open)
            .await?;
        self.source = Some(source);
        self.buffer = buffer;
        Ok(record)
    }
}

impl Copies {
    pub(super) fn length(&self) -> u64 {
        self.holders.iter().map(|(_, length)| *length).max().unwrap_or(0)
    }

    /// Returns the first response that `open` accepts. `received` returns what a vendor has already sent from `offset` on.
    async fn fetch<T>(
        &self,
        offset: u64,
        bytes: u32,
        received: impl Fn(VendorId) -> Bytes,
        open: impl Fn(&Bytes) -> Option<T>,
    ) -> Result<(VendorId, T), ReadError> {
        let mut waiting = self.holders.clone();
        waiting.retain(|(_, length)| *length > offset);
        waiting.sort_by_cached_key(|(vendor, _)| std::cmp::Reverse(self.exchange.read_time(*vendor)));
        let mut running = FuturesUnordered::new();
        let mut failures = Vec::new();
        loop {
            if let Some((vendor, length)) = waiting.pop() {
                // This stands unless the vendor wins.
                self.exchange.set_read_time(vendor, Duration::MAX);
                let reading = self.read(vendor, offset..length, bytes, received(vendor));
                running.push(async move { (vendor, Instant::now(), reading.await) });
            }
            let (vendor, started, result) = match timeout(HEDGE_DELAY, running.next()).await {
                Ok(Some(response)) => response,
                Ok(None) => {
                    return Err(ReadError {
                        name: self.name,
                        offset,
                        failures,
                    });
                }
                Err(_) => continue,
            };
            match result.and_then(|bytes| open(&bytes).ok_or_else(|| "its copy is damaged".to_owned())) {
                Ok(opened) => {
                    self.exchange.set_read_time(vendor, started.elapsed());
                    return Ok((vendor, opened));
                }
                Err(reason) => failures.push(format!("{}: {reason}", self.exchange.describe(vendor))),
            }
        }
    }

    /// Extends `received`, which is the start of `range`, by up to `bytes`.
    async fn read(
        &self,
        vendor: VendorId,
        range: std::ops::Range<u64>,
        bytes: u32,
        received: Bytes,
    ) -> Result<Bytes, String> {
        let offset = range.start + received.len() as u64;
        let bytes = u32::try_from(range.end.saturating_sub(offset)).map_or(bytes, |left| left.min(bytes));
        let data = self.exchange.read(vendor, self.name, offset, bytes).await;
        Ok([received, data.map_err(|error| error.to_string())?]
            .concat()
            .into())
    }
}
