//! Compares lookups and listings with the reference model.

use super::{Model, ModelEntry};
use crate::checksum::Etag;
use crate::ids::VersionName;
use crate::namespace::lookup::{
    ByteRange, ListRequest, ListedVersion, ObjectLookup, PageSize, VersionsRequest,
};
use crate::namespace::rows::VersionRow;
use crate::namespace::tests::world::covered;
use crate::namespace::{parts, query};
use crate::query::{Query, QueryResponse};

impl Model {
    /// Checks that a lookup returns the expected entry and locates all its bytes.
    pub(super) fn compare_lookup(&self, key: &str, name: Option<VersionName>, expected: Option<&ModelEntry>) {
        let whole = ByteRange::From {
            first: 0,
            bytes: u64::MAX,
        };
        let bucket = self.world.bucket.bucket;
        let range = Some((whole, PageSize(64)));
        let found = query::object(&self.world.rows, bucket, key, name, range).expect("readable");
        let found = match found {
            ObjectLookup::Nothing => None,
            ObjectLookup::DeleteMarker(row) => Some(ModelEntry {
                name: row.name(),
                id: row.version,
                object: None,
            }),
            ObjectLookup::Object(found) => {
                let located = covered(0, &found.spans);
                assert!(located == found.version.bytes || found.spans.len() == 64);
                let tags = self.tags.get(&found.version.version).cloned().unwrap_or_default();
                assert_eq!(found.version.metadata.tags, tags);
                self.compare_parts(&found.version);
                Some(ModelEntry {
                    name: found.version.name(),
                    id: found.version.version,
                    object: Some((found.version.etag, found.version.bytes)),
                })
            }
        };
        assert_eq!(found.as_ref(), expected, "{key:?} {name:?}");
    }

    /// Checks that the parts are contiguous and that their number matches the ETag.
    fn compare_parts(&self, version: &VersionRow) {
        let of = match version.etag {
            Etag::Md5(_) => None,
            Etag::Multipart(_, parts) => Some(parts),
        };
        let mut end = 0;
        for number in 1..=of.unwrap_or(1) {
            let part = parts::one(&self.world.rows, version, number).expect("readable");
            let part = part.expect("there");
            assert_eq!((part.of, part.part.offset), (of, end));
            end += part.part.bytes;
        }
        assert_eq!(end, version.bytes);
        let past_end = parts::one(&self.world.rows, version, of.unwrap_or(1) + 1);
        assert_eq!(past_end.expect("readable"), None);
    }

    /// Checks the contents and order of the key listing, and of the version listing in pages of two.
    pub(super) fn compare_listings(&self) {
        let list = Query::List(ListRequest {
            bucket: self.world.bucket.bucket,
            prefix: String::new(),
            delimiter: String::new(),
            after: None,
            limit: 1000,
        });
        let QueryResponse::List(page) = self.world.query(&list) else {
            panic!("expected a List response");
        };
        let listed = page
            .objects
            .iter()
            .map(|(key, row)| (key.as_str(), (row.etag, row.bytes)));
        let live = self
            .keys
            .keys()
            .filter_map(|key| Some((*key, self.current(key)?)));
        assert!(listed.eq(live));

        let mut after = None;
        let mut listed = Vec::new();
        loop {
            let request = VersionsRequest {
                bucket: self.world.bucket.bucket,
                prefix: String::new(),
                delimiter: String::new(),
                after,
                limit: 2,
            };
            let QueryResponse::Versions(page) = self.world.query(&Query::Versions(request)) else {
                panic!("expected a Versions response");
            };
            listed.extend(page.versions.into_iter().map(|(key, is_latest, row)| {
                let stored = match row {
                    ListedVersion::Object(row) => ModelEntry {
                        name: row.name(),
                        id: row.version,
                        object: Some((row.etag, row.bytes)),
                    },
                    ListedVersion::DeleteMarker(row) => ModelEntry {
                        name: row.name(),
                        id: row.version,
                        object: None,
                    },
                };
                (key, is_latest, stored)
            }));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        let stored = self.keys.iter().flat_map(|(key, versions)| {
            let numbered = versions.iter().enumerate();
            numbered.map(|(at, stored)| ((*key).to_owned(), at == 0, *stored))
        });
        assert_eq!(listed, stored.collect::<Vec<_>>());
    }
}
