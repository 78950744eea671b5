//! Reads the entries of an inventory report a page at a time. This is a listing that includes the full row of
//! each version.

use crate::ids::VersionName;
use crate::inventory::Run;
use crate::namespace::lookup::{ListRequest, ListedVersion, VersionsRequest};
use crate::namespace::rows::VersionEntry;
use crate::namespace::{list, list_versions, version};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// The maximum number of entries in a page. With the longest keys, tags and ACLs, a page is a few MiB.
const ENTRIES_MAX: usize = 250;

/// The end of a page: a key and, optionally, one of its versions.
pub type Cursor = (String, Option<VersionName>);

/// A request for the next page of a report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    pub run: Run,
    /// Includes only keys with this prefix.
    pub prefix: String,
    /// Whether to include noncurrent versions and delete markers.
    pub all_versions: bool,
    /// The end of the previous page.
    pub after: Option<Cursor>,
}

/// A version or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryEntry {
    pub key: String,
    /// Whether this is the newest entry of its key.
    pub is_latest: bool,
    /// The row without inline data, headers or user metadata.
    pub version: VersionEntry,
}

/// Entries in listing order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryPage {
    /// At most 250.
    pub entries: Vec<InventoryEntry>,
    /// The cursor for the next page, if there are more entries.
    pub next: Option<Cursor>,
}

pub(super) fn read(rows: &dyn Read, request: &PageRequest) -> Result<Option<InventoryPage>, StoreError> {
    if request.run.claimed_inventory(rows)?.is_none() {
        return Ok(None);
    }
    let (bucket, limit) = (request.run.inventory.bucket, ENTRIES_MAX);
    let (prefix, delimiter, after) = (request.prefix.clone(), String::new(), request.after.clone());
    let mut entries = Vec::new();
    let mut add = |key: String, is_latest, name| {
        if let Some(version) = version::named(rows, bucket, &key, name)?.map(strip_for_report) {
            entries.push(InventoryEntry {
                key,
                is_latest,
                version,
            });
        }
        Ok::<(), StoreError>(())
    };
    let next = if request.all_versions {
        let listed = list_versions::list(
            rows,
            &VersionsRequest {
                bucket,
                prefix,
                delimiter,
                after,
                limit,
            },
        )?;
        for (key, is_latest, version) in listed.versions {
            let name = match version {
                ListedVersion::Object(row) => row.name(),
                ListedVersion::DeleteMarker(row) => row.name(),
            };
            add(key, is_latest, name)?;
        }
        listed.next
    } else {
        let after = after.map(|(key, _)| key);
        let listed = list::list(
            rows,
            &ListRequest {
                bucket,
                prefix,
                delimiter,
                after,
                limit,
            },
        )?;
        for (key, row) in listed.objects {
            add(key, true, row.name())?;
        }
        listed.next.map(|key| (key, None))
    };
    Ok(Some(InventoryPage { entries, next }))
}

fn strip_for_report(entry: VersionEntry) -> VersionEntry {
    let VersionEntry::Object(mut row) = entry else {
        return entry;
    };
    row.metadata.headers.clear();
    row.metadata.user.clear();
    VersionEntry::Object(Box::new(row.without_bytes()))
}
