//! Lists keys with range scans over the live rows. The scan seeks past each common prefix, so every row that
//! it reads adds a key or a common prefix to the response.

use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::namespace::keys;
use crate::namespace::lookup::{ListReply, ListRequest};
use crate::namespace::rows::LiveRow;
use crate::step::decode_row;
use crate::store::{Column, Direction, KeyRange, Read, StoreError, after_prefix};
use bytes::Bytes;
use std::ops::{Bound, ControlFlow};

/// Lists the keys of a bucket in UTF-8 byte order. Keys and common prefixes both count as entries; each is
/// greater than `after` and appears at most once. Reads at most `limit` entries plus one row, which is within
/// `limits::LIST_SCAN_ROWS_MAX`.
pub fn list(rows: &dyn Read, request: &ListRequest) -> Result<ListReply, StoreError> {
    let mut page = Page::new(request);
    let Some(mut start) = page.start() else {
        return Ok(page.reply);
    };
    let prefix_range = KeyRange::prefix(&keys::live(request.bucket, &request.prefix));
    loop {
        let mut next = Ok(ScanAction::End);
        let range = prefix_range.clone().from(start);
        rows.scan(Column::Live, &range, Direction::Forward, &mut |key, value| {
            match page.add(key, value) {
                Ok(ScanAction::NextRow) => return ControlFlow::Continue(()),
                other => next = other,
            }
            ControlFlow::Break(())
        })?;
        match next? {
            ScanAction::Seek(bound) => start = bound,
            ScanAction::NextRow | ScanAction::End => return Ok(page.reply),
        }
    }
}

/// How the scan continues after a row.
enum ScanAction {
    NextRow,
    /// Skip past a common prefix and continue from this bound.
    Seek(Bound<Bytes>),
    End,
}

struct Page<'a> {
    request: &'a ListRequest,
    limit: usize,
    /// The entry added last.
    last: Option<String>,
    reply: ListReply,
}

impl<'a> Page<'a> {
    fn new(request: &'a ListRequest) -> Self {
        Self {
            request,
            limit: request.limit.min(LIST_PAGE_KEYS_MAX),
            last: None,
            reply: ListReply::default(),
        }
    }

    /// Returns the start of the scan, or `None` if the page must be empty.
    fn start(&self) -> Option<Bound<Bytes>> {
        if self.limit == 0 {
            return None;
        }
        let bucket = self.request.bucket;
        let first = Bound::Included(keys::live(bucket, &self.request.prefix));
        let Some(after) = &self.request.after else {
            return Some(first);
        };
        if let Some(common) = self.common_prefix(after) {
            return seek_past(&keys::live(bucket, common));
        }
        if after.as_str() < self.request.prefix.as_str() {
            return Some(first);
        }
        Some(Bound::Excluded(keys::live(bucket, after)))
    }

    /// Returns the common prefix that `key` is rolled up into.
    fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        common_prefix(&self.request.prefix, &self.request.delimiter, key)
    }

    fn add(&mut self, row_key: &[u8], value: &[u8]) -> Result<ScanAction, StoreError> {
        let key = row_key
            .get(size_of::<u64>()..)
            .and_then(|key| std::str::from_utf8(key).ok())
            .ok_or_else(|| StoreError::Inconsistent("the key of a live row is not UTF-8".to_owned()))?;
        if self.reply.objects.len() + self.reply.common_prefixes.len() == self.limit {
            self.reply.next = self.last.take();
            return Ok(ScanAction::End);
        }
        if let Some(common) = self.common_prefix(key) {
            self.last = Some(common.to_owned());
            self.reply.common_prefixes.push(common.to_owned());
            let bound = seek_past(&keys::live(self.request.bucket, common));
            return Ok(bound.map_or(ScanAction::End, ScanAction::Seek));
        }
        let row: LiveRow = decode_row(Column::Live, value)?;
        key.clone_into(self.last.get_or_insert_default());
        self.reply.objects.push((key.to_owned(), row));
        Ok(ScanAction::NextRow)
    }
}

/// Returns the common prefix that `key` is rolled up into when listing `prefix` with `delimiter`. Returns
/// `None` if the delimiter is empty.
pub(super) fn common_prefix<'k>(prefix: &str, delimiter: &str, key: &'k str) -> Option<&'k str> {
    if delimiter.is_empty() {
        return None;
    }
    let at = key.strip_prefix(prefix)?.find(delimiter)?;
    Some(&key[..prefix.len() + at + delimiter.len()])
}

/// Returns the first position after all keys that start with `prefix`.
pub(super) fn seek_past(prefix: &[u8]) -> Option<Bound<Bytes>> {
    after_prefix(prefix).map(Bound::Included)
}
