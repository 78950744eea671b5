//! Checks a versioned bucket at the end of a run: it must hold one version for every write and one delete
//! marker for every delete.

use super::{Client, TIMEOUT, expect_value};
use crate::linearizability::{Action, Value};
use std::collections::BTreeMap;
use ullage_gateway_core::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::lookup::{ListedVersion, VersionsRequest};
use ullage_model::namespace::rows::BucketRow;

/// The body of one in this many versions is read.
const READ_ONE_IN: u64 = 4;

/// The listed versions of one key.
#[derive(Debug, Default)]
struct KeyVersions {
    /// For each value, the number of versions that hold it and the name of the last one listed.
    values: BTreeMap<Value, (usize, Option<VersionName>)>,
    delete_markers: usize,
}

/// The bounds on how many times an operation took effect.
#[derive(Clone, Copy, Debug, Default)]
struct CountRange {
    at_least: usize,
    at_most: usize,
}

impl CountRange {
    fn count(&mut self, done: Option<bool>, in_time: bool) {
        self.at_least += usize::from(done == Some(true) && in_time);
        self.at_most += usize::from(done != Some(false));
    }

    fn allows(self, found: usize) -> bool {
        (self.at_least..=self.at_most).contains(&found)
    }
}

impl Client {
    /// Checks that every write has exactly one version, including overwritten ones. Returns whether the
    /// listing and the reads succeeded.
    ///
    /// # Panics
    /// If a version is missing, is duplicated, or has the wrong content.
    pub async fn check_versions(&self, bucket: &BucketRow) -> bool {
        let invoked = self.history.instant();
        let Ok(Ok(listed)) = tokio::time::timeout(TIMEOUT, self.list_versions(bucket)).await else {
            return false;
        };
        for key in self.history.keys() {
            let empty = KeyVersions::default();
            let listed = listed.get(&key).unwrap_or(&empty);
            self.compare(&key, listed, invoked);
            for (value, (_, name)) in &listed.values {
                if value.is_multiple_of(READ_ONE_IN) && !self.get(bucket, &key, *name).await {
                    return false;
                }
            }
        }
        true
    }

    /// Compares a key's listed versions with its history. The last operations may still be in progress when
    /// the listing is `invoked`.
    fn compare(&self, key: &str, listed: &KeyVersions, invoked: u64) {
        let mut writes: BTreeMap<Value, CountRange> = BTreeMap::new();
        let mut deletes = CountRange::default();
        for operation in self.history.operations(key) {
            let in_time = operation.completed < invoked;
            match operation.action {
                Action::Write { value, done, .. } => writes.entry(value).or_default().count(done, in_time),
                // Every completed delete leaves a marker, whether or not the key existed.
                Action::Delete { existed } => deletes.count(existed.map(|_| true), in_time),
                Action::Read(_) | Action::NoOp => {}
            }
        }
        for (value, range) in &writes {
            let found = listed.values.get(value).map_or(0, |(found, _)| *found);
            assert!(
                range.allows(found),
                "{key}: found {found} versions of value {value}, expected {range:?}"
            );
        }
        let markers = listed.delete_markers;
        assert!(
            deletes.allows(markers),
            "{key}: found {markers} delete markers, expected {deletes:?}"
        );
    }

    async fn list_versions(&self, bucket: &BucketRow) -> Result<BTreeMap<String, KeyVersions>, Error> {
        let mut keys: BTreeMap<String, KeyVersions> = BTreeMap::new();
        let mut after = None;
        loop {
            let request = VersionsRequest {
                bucket: bucket.bucket,
                prefix: String::new(),
                delimiter: String::new(),
                after,
                limit: LIST_PAGE_KEYS_MAX,
            };
            let page = self.store.versions(bucket, request).await?;
            for (key, _, version) in page.versions {
                let listed = keys.entry(key.clone()).or_default();
                match version {
                    ListedVersion::Object(row) => {
                        let found = listed.values.entry(expect_value(&key, &row.etag)).or_default();
                        *found = (found.0 + 1, Some(row.name()));
                    }
                    ListedVersion::DeleteMarker(_) => listed.delete_markers += 1,
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(keys);
            }
        }
    }
}
