//! One backup file as the leader knows it, with the newest records, which not every holder has stored yet.

use bytes::Bytes;
use std::collections::VecDeque;
use ullage_model::fat::vendor_backup::BackupFileRow;
use ullage_model::ids::ClusterId;
use ullage_protocol::vendor_backup::{BackupKind, BackupName};

/// Small records are sent together up to this size.
pub(crate) const BATCH_BYTES: usize = 1024 * 1024;
/// After this many consecutive failures to read a file from any holder, it counts as lost.
pub(crate) const READ_ATTEMPTS: u32 = 3;

#[derive(Debug)]
pub(crate) struct File {
    /// The recorded part. Its `bytes` are 0 until the file is in the catalog.
    pub(crate) row: BackupFileRow,
    /// The length including all buffered records.
    pub(crate) length: u64,
    /// The offset of the first buffered record.
    pub(crate) buffered_from: u64,
    buffer: VecDeque<Bytes>,
    pub(crate) read_failures: u32,
}

impl File {
    pub(crate) fn new(row: BackupFileRow) -> Self {
        Self {
            row,
            length: row.bytes,
            buffered_from: row.bytes,
            buffer: VecDeque::new(),
            read_failures: 0,
        }
    }

    /// Whether it has records that the catalog does not include yet.
    pub(crate) fn is_growing(&self) -> bool {
        self.length > self.row.bytes
    }

    pub(crate) fn buffered_bytes(&self) -> u64 {
        self.length - self.buffered_from
    }

    pub(crate) fn push(&mut self, record: Bytes) {
        self.length += record.len() as u64;
        self.buffer.push_back(record);
    }

    /// Returns the next records from `offset` on, if they are buffered.
    pub(crate) fn batch_at(&self, offset: u64) -> Option<Bytes> {
        let mut skipped = offset.checked_sub(self.buffered_from)?;
        let mut batch: Vec<Bytes> = Vec::new();
        let mut bytes = 0;
        for record in &self.buffer {
            if skipped > 0 {
                skipped = skipped.checked_sub(record.len() as u64)?;
            } else if batch.is_empty() || bytes + record.len() <= BATCH_BYTES {
                bytes += record.len();
                batch.push(record.clone());
            } else {
                break;
            }
        }
        // All holders share the memory of a large record.
        match batch.len() {
            0 | 1 => batch.pop(),
            _ => Some(batch.concat().into()),
        }
    }

    /// Drops the buffered records that end at or before `offset`.
    pub(crate) fn release(&mut self, offset: u64) {
        while let Some(record) = self.buffer.front()
            && self.buffered_from + record.len() as u64 <= offset
        {
            self.buffered_from += record.len() as u64;
            self.buffer.pop_front();
        }
    }
}

pub(crate) fn name_of(cluster: ClusterId, row: &BackupFileRow) -> BackupName {
    BackupName {
        cluster,
        founded: row.founded,
        kind: if row.is_full {
            BackupKind::Full
        } else {
            BackupKind::Log
        },
        first_index: row.after + u64::from(!row.is_full),
        time: row.created,
        id: row.id,
    }
}
