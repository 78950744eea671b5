//! Lists a bucket of either store key by key, with all versions of each key. Only one page and one key are in memory.

use super::failure::{Failure, Result, invalid_response};
use super::job::Job;
use super::metadata::{SourceObject, TagsAndLock};
use http::Method;
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ImportedVersionId, VersionName};
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::import::Amount;
use ullage_model::namespace::lookup::{ListedVersion, VersionsRequest};
use ullage_model::namespace::rows::BucketRow;
use ullage_model::origin::SourceVersion;
use ullage_s3_client::{Error, Request, required_text, text};
use ullage_s3_protocol::etag::ETag;
use ullage_s3_protocol::percent::decode_query;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::Element;

/// Stores list a key's versions newest first, but they are imported oldest first, so they must fit in memory.
pub(super) const VERSIONS_PER_KEY_MAX: usize = 100_000;
const NULL: &str = "null";

/// A version or delete marker in a listing.
#[derive(Debug)]
pub(super) struct Version {
    /// The ID as the store spells it.
    pub(super) id: String,
    pub(super) modified: WallTime,
    pub(super) is_delete_marker: bool,
    pub(super) bytes: u64,
    /// `None` for a delete marker, and for an ETag in a format that this store cannot keep.
    pub(super) etag: Option<Etag>,
    /// Only MinIO includes these in listings.
    pub(super) tags_and_lock: Option<Box<TagsAndLock>>,
    is_latest: bool,
}

impl Version {
    pub(super) fn identity(&self) -> SourceVersion {
        SourceVersion {
            id: (self.id != NULL).then(|| ImportedVersionId::new(&self.id)),
            modified: self.modified,
        }
    }

    /// Returns its name in this store.
    pub(super) fn name(&self) -> VersionName {
        self.identity()
            .id
            .map_or(VersionName::Null, |id| VersionName::Id(id.lookup_id()))
    }

    /// Returns whether `local`, which has the same name, is a copy of this version of the source.
    pub(super) fn has_copy(&self, local: &Self) -> bool {
        (self.modified, self.is_delete_marker, self.bytes)
            == (local.modified, local.is_delete_marker, local.bytes)
            && self.etag.is_none_or(|etag| local.etag == Some(etag))
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) key: String,
    /// Oldest first.
    pub(super) versions: Vec<Version>,
    /// The number of older versions beyond [`VERSIONS_PER_KEY_MAX`].
    pub(super) omitted: u64,
}

impl History {
    pub(super) fn amount(&self) -> Amount {
        let bytes = self.versions.iter().map(|version| version.bytes);
        Amount {
            versions: self.versions.len() as u64,
            bytes: bytes.fold(0, u64::saturating_add),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Side<'a> {
    /// Unversioned buckets are listed with ListObjectsV2, because some stores have nothing else.
    Source {
        bucket: &'a str,
        is_versioned: bool,
        with_metadata: bool,
    },
    Local(&'a BucketRow),
}

/// Where a page starts: after a key, and after a version ID or at a continuation token.
type Marker = [Option<String>; 2];
type Page = (Vec<(String, Version)>, Option<Marker>);

pub(super) struct Listing<'a> {
    job: &'a Job,
    side: Side<'a>,
    entries: VecDeque<(String, Version)>,
    next_page: Option<Marker>,
    last_key: Option<String>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(job: &'a Job, side: Side<'a>, after: Option<String>) -> Self {
        Self {
            job,
            side,
            entries: VecDeque::new(),
            next_page: Some([after.clone(), None]),
            last_key: after,
        }
    }

    /// Returns the next key without consuming it.
    pub(super) async fn peek(&mut self) -> Result<Option<&str>> {
        while self.entries.is_empty()
            && let Some(marker) = self.next_page.take()
        {
            let (mut entries, next) = self.page(&marker).await?;
            // Some stores repeat the key of the marker, or list all delete markers of a page separately.
            entries.retain(|(key, _)| self.last_key.as_ref() != Some(key));
            entries.sort_by(|a, b| a.0.cmp(&b.0));
            if next == Some(marker) {
                return Err(Failure::Problem(
                    "the source repeats the same page of the listing".to_owned(),
                ));
            }
            (self.entries, self.next_page) = (entries.into(), next);
        }
        let key = self.entries.front().map(|(key, _)| key.as_str());
        if key.is_some() && key < self.last_key.as_deref() {
            return Err(Failure::Problem(
                "the source does not list its keys in ascending order".to_owned(),
            ));
        }
        Ok(key)
    }

    /// Consumes the versions of `key`. There are none unless it is the next key.
    pub(super) async fn take(&mut self, key: &str) -> Result<History> {
        let mut history = History {
            key: key.to_owned(),
            ..History::default()
        };
        // A listing restarts a key if the version that it was to continue after has been deleted.
        let mut seen = BTreeSet::new();
        while self.peek().await? == Some(key)
            && let Some((_, version)) = self.entries.pop_front()
        {
            if history.versions.len() == VERSIONS_PER_KEY_MAX {
                history.omitted += 1;
            } else if seen.insert(version.id.clone()) {
                history.versions.push(version);
            }
        }
        if matches!(self.side, Side::Source { .. }) {
            history.versions = merge_delete_markers(history.versions);
        }
        history.versions.reverse();
        self.last_key = Some(key.to_owned());
        Ok(history)
    }

    async fn page(&self, marker: &Marker) -> Result<Page> {
        let job = self.job;
        match self.side {
            Side::Local(bucket) => local_page(job, bucket, marker).await,
            Side::Source {
                bucket,
                is_versioned,
                with_metadata,
            } => {
                let fetch = || async {
                    match source_page(job, (bucket, None), marker, is_versioned, with_metadata).await {
                        // MinIO uses the names of user metadata as XML names, even if they are not valid.
                        Err(Failure::Source(Error::InvalidResponse(_))) if with_metadata => {
                            source_page(job, (bucket, None), marker, is_versioned, false).await
                        }
                        page => page,
                    }
                };
                job.with_retries(bucket, fetch).await
            }
        }
    }
}

/// Puts separately listed delete markers where their dates say. Objects keep their order among themselves, and so do
/// the markers, even if the source's clock has jumped.
fn merge_delete_markers(newest_first: Vec<Version>) -> Vec<Version> {
    let mut earliest = [WallTime(u64::MAX); 2];
    let with_rank = |version: Version| {
        let date = &mut earliest[usize::from(version.is_delete_marker)];
        *date = version.modified.min(*date);
        (Reverse((version.is_latest, *date)), version)
    };
    let mut ranked: Vec<_> = newest_first.into_iter().map(with_rank).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, version)| version).collect()
}

/// Returns whether the version is unchanged in the first page of a new listing of its key.
pub(super) async fn is_still_listed(SourceObject { bucket, key, version }: SourceObject<'_>) -> Result<bool> {
    let (entries, _) = source_page(
        &bucket.job,
        (&bucket.name, Some(key)),
        &[None, None],
        bucket.is_versioned,
        false,
    )
    .await?;
    Ok(entries
        .iter()
        .any(|(other, listed)| other == key && listed.id == version.id && listed.has_copy(version)))
}

async fn local_page(job: &Job, bucket: &BucketRow, [key, version]: &Marker) -> Result<Page> {
    let request = VersionsRequest {
        bucket: bucket.bucket,
        prefix: String::new(),
        delimiter: String::new(),
        after: key
            .clone()
            .map(|key| (key, version.as_deref().and_then(VersionName::parse))),
        limit: LIST_PAGE_KEYS_MAX,
    };
    let page = job.store.versions(bucket, request).await?;
    let entries = page.versions.into_iter().map(|(key, is_latest, listed)| {
        let (name, modified, bytes, etag) = match listed {
            ListedVersion::Object(row) => (row.name(), row.modified, row.bytes, Some(row.etag)),
            ListedVersion::DeleteMarker(row) => (row.name(), row.modified, 0, None),
        };
        let version = Version {
            id: name.to_string(),
            modified,
            is_delete_marker: etag.is_none(),
            bytes,
            etag,
            tags_and_lock: None,
            is_latest,
        };
        (key, version)
    });
    let next = page
        .next
        .map(|(key, version)| [Some(key), version.map(|name| name.to_string())]);
    Ok((entries.collect(), next))
}

async fn source_page(
    job: &Job,
    (bucket, prefix): (&str, Option<&str>),
    marker: &Marker,
    is_versioned: bool,
    with_metadata: bool,
) -> Result<Page> {
    let (operation, markers, root) = match is_versioned {
        true => (
            ("versions", ""),
            ["key-marker", "version-id-marker"],
            "ListVersionsResult",
        ),
        false => (
            ("list-type", "2"),
            ["start-after", "continuation-token"],
            "ListBucketResult",
        ),
    };
    let request = Request::new(Method::GET, bucket, "")
        .query(operation.0, operation.1)
        .query("encoding-type", "url")
        .optional_query("prefix", prefix)
        .optional_query(markers[0], marker[0].as_deref())
        .optional_query(markers[1], marker[1].as_deref())
        .optional_query("metadata", with_metadata.then_some("true"));
    let page = job.source.client.call(&request).await?.document(root)?;
    let is_encoded = text(&page, "EncodingType") == Some("url");
    let decode = |key: &str| match is_encoded {
        true => decode_query(key)
            .map(String::from)
            .ok_or_else(|| invalid_response(format!("the key {key} is not UTF-8"))),
        false => Ok(key.to_owned()),
    };
    let mut entries = Vec::new();
    for entry in &page.children {
        if matches!(entry.name.as_str(), "Contents" | "Version" | "DeleteMarker") {
            entries.push((decode(required_text(entry, "Key")?)?, parse_version(entry)?));
        }
    }
    let next = match required_text(&page, "IsTruncated")?.trim() {
        "false" => None,
        _ if is_versioned => Some([
            Some(decode(required_text(&page, "NextKeyMarker")?)?),
            required_text(&page, "NextVersionIdMarker")
                .ok()
                .map(str::to_owned),
        ]),
        _ => Some([
            None,
            Some(required_text(&page, "NextContinuationToken")?.to_owned()),
        ]),
    };
    Ok((entries, next))
}

fn parse_version(entry: &Element) -> Result<Version> {
    let is_delete_marker = entry.name == "DeleteMarker";
    let modified = UnixMs::parse_iso8601(required_text(entry, "LastModified")?);
    let size = if is_delete_marker {
        "0"
    } else {
        required_text(entry, "Size")?
    };
    Ok(Version {
        id: required_text(entry, "VersionId").unwrap_or(NULL).to_owned(),
        modified: WallTime(
            modified
                .ok_or_else(|| invalid_response("a LastModified is not a date"))?
                .0,
        ),
        is_delete_marker,
        bytes: size
            .trim()
            .parse()
            .map_err(|_| invalid_response("a Size is not a number"))?,
        etag: text(entry, "ETag")
            .filter(|_| !is_delete_marker)
            .and_then(parse_etag),
        tags_and_lock: TagsAndLock::from_listing(entry).map(Box::new),
        is_latest: text(entry, "IsLatest") == Some("true"),
    })
}

pub(super) fn parse_etag(text: &str) -> Option<Etag> {
    let etag = ETag::parse(text);
    match etag.as_str().split_once('-') {
        Some((digest, parts)) => Some(Etag::Multipart(ETag::parse(digest).md5()?, parts.parse().ok()?)),
        None => etag.md5().map(Etag::Md5),
    }
}
