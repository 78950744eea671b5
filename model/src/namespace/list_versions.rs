//! Lists versions and delete markers. This works like listing objects ([`super::list`]), except that a key
//! can have many entries, which are listed newest first. In addition to the returned entries, the scan reads
//! at most one row per key: the pointer to its `null` version.

use crate::ids::{VersionId, VersionName};
use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::namespace::list::{common_prefix, seek_past};
use crate::namespace::lookup::{ListedVersion, VersionsReply, VersionsRequest};
use crate::namespace::rows::{LiveRow, NullRow, VersionEntry};
use crate::namespace::{import, keys, version};
use crate::store::{KeyRange, Read, StoreError};
use bytes::Bytes;
use std::ops::{Bound, ControlFlow};

/// Lists the versions and delete markers of a bucket by key, and within a key newest first. Common prefixes
/// count as entries. Reads at most `limit` entries, one extra row and one row per key, which is within
/// `limits::LIST_SCAN_ROWS_MAX`.
pub fn list(rows: &dyn Read, request: &VersionsRequest) -> Result<VersionsReply, StoreError> {
    let mut page = Page::new(request);
    if page.limit == 0 {
        return Ok(page.reply);
    }
    let prefix_range = KeyRange::prefix(&keys::versions_with_prefix(request.bucket, &request.prefix));
    let mut next = page.start(rows)?;
    while let Some(start) = next.take() {
        version::scan(rows, &prefix_range.clone().from(start), |key, entry| {
            Ok(page.add(&key.key, entry).map_break(|bound| next = bound))
        })?;
    }
    Ok(page.reply)
}

struct Page<'a> {
    request: &'a VersionsRequest,
    limit: usize,
    /// The last key that was visited, if its newest entry has been seen.
    key: Option<String>,
    /// The last entry that was added, in the form of `after`.
    last: Option<(String, Option<VersionName>)>,
    /// If the page starts in the middle of a key, the newest version of that key.
    newest: Option<VersionId>,
    reply: VersionsReply,
}

impl<'a> Page<'a> {
    fn new(request: &'a VersionsRequest) -> Self {
        Self {
            request,
            limit: request.limit.min(LIST_PAGE_KEYS_MAX),
            key: None,
            last: None,
            newest: None,
            reply: VersionsReply::default(),
        }
    }

    /// Returns the start of the scan, or `None` if no entry can follow.
    fn start(&mut self, rows: &dyn Read) -> Result<Option<Bound<Bytes>>, StoreError> {
        let request = self.request;
        let first = || {
            Bound::Included(Bytes::from(keys::versions_with_prefix(
                request.bucket,
                &request.prefix,
            )))
        };
        let Some((key, name)) = &request.after else {
            return Ok(Some(first()));
        };
        if let Some(common) = self.common_prefix(key) {
            return Ok(seek_past(&keys::versions_with_prefix(request.bucket, common)));
        }
        if !key.starts_with(&request.prefix) && key.as_str() < request.prefix.as_str() {
            return Ok(Some(first()));
        }
        let Some(name) = name else {
            return Ok(seek_past(&keys::versions(request.bucket, key)));
        };
        self.start_after_version(rows, key, *name).map(Some)
    }

    /// Returns the position after version `name` of `key`. If `name` is a `null` or imported version that has been
    /// deleted, the listing restarts at the key's newest version, because repeating entries is better than
    /// skipping them.
    fn start_after_version(
        &mut self,
        rows: &dyn Read,
        key: &str,
        name: VersionName,
    ) -> Result<Bound<Bytes>, StoreError> {
        let bucket = self.request.bucket;
        let restart = || Ok(Bound::Included(Bytes::from(keys::versions(bucket, key))));
        let after = match name {
            VersionName::Id(version) if !import::index::has_key(rows, bucket, key)? => {
                keys::version(bucket, key, version)
            }
            VersionName::Id(_) | VersionName::Imported(_) => match version::named(rows, bucket, key, name)? {
                Some(entry) => keys::version(bucket, key, entry.version()),
                None => return restart(),
            },
            VersionName::Null => match version::null_row(rows, bucket, key)? {
                Some(NullRow::Here(_)) => keys::null_version(bucket, key),
                Some(NullRow::At(version)) => keys::version(bucket, key, version),
                None => return restart(),
            },
        };
        self.key = Some(key.to_owned());
        self.newest = version::newest(rows, bucket, key, None)?.map(|entry| entry.version());
        Ok(Bound::Excluded(after))
    }

    /// Returns the common prefix that `key` is rolled up into.
    fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        common_prefix(&self.request.prefix, &self.request.delimiter, key)
    }

    /// Breaks with the bound from which the scan continues, or with `None` if the page is complete.
    fn add(&mut self, key: &str, entry: VersionEntry) -> ControlFlow<Option<Bound<Bytes>>> {
        if self.reply.versions.len() + self.reply.common_prefixes.len() == self.limit {
            self.reply.next = self.last.take();
            return ControlFlow::Break(None);
        }
        if let Some(common) = self.common_prefix(key) {
            self.last = Some((common.to_owned(), None));
            self.reply.common_prefixes.push(common.to_owned());
            return ControlFlow::Break(seek_past(&keys::versions_with_prefix(
                self.request.bucket,
                common,
            )));
        }
        let is_first = self.key.as_deref() != Some(key);
        let is_latest = is_first || self.newest == Some(entry.version());
        if is_first {
            self.key = Some(key.to_owned());
            self.newest = None;
        }
        let (name, listed) = match entry {
            VersionEntry::Object(row) => (row.name(), ListedVersion::Object(LiveRow::from(&*row))),
            VersionEntry::DeleteMarker(row) => (row.name(), ListedVersion::DeleteMarker(row)),
        };
        self.last = Some((key.to_owned(), Some(name)));
        self.reply.versions.push((key.to_owned(), is_latest, listed));
        ControlFlow::Continue(())
    }
}
