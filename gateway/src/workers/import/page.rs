//! Requests and parses single pages of a listing, from the source or from this store.

use super::failure::{Failure, Result, invalid_response};
use super::job::Job;
use super::listing::{NULL, Version};
use super::metadata::TagsAndLock;
use http::Method;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::VersionName;
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::lookup::{ListedVersion, VersionsRequest};
use ullage_model::namespace::rows::{BucketRow, Versioning};
use ullage_s3_client::{Error, Request, Response, required_text, text};
use ullage_s3_protocol::etag::ETag;
use ullage_s3_protocol::percent::decode_query;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::Element;

/// SeaweedFS appends this to a key to name the directory of its versions.
const VERSIONS_SUFFIX: &str = ".versions";

/// Where a page starts: after a key, and after a version ID or at a continuation token.
pub(super) type Marker = [Option<String>; 2];

pub(super) struct Page {
    pub(super) entries: Vec<(String, Version)>,
    pub(super) common_prefixes: Vec<String>,
    pub(super) next: Option<Marker>,
}

/// The keys to list.
pub(super) enum Scope {
    Prefix(String),
    /// The versions of exactly this key at SeaweedFS, except for `null`.
    VersionsDirectory(String),
}

impl Scope {
    pub(super) fn lower_bound(&self) -> &str {
        let (Self::Prefix(text) | Self::VersionsDirectory(text)) = self;
        text
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        match self {
            Self::Prefix(prefix) => key.starts_with(prefix),
            Self::VersionsDirectory(only) => key == only,
        }
    }
}

/// How a store's listings deviate from Amazon's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Standard,
    /// See [`super::directory_order`].
    SeaweedFs,
    /// Google Cloud Storage lists the oldest version first, and has no delete markers.
    Google,
}

pub(super) fn is_amazon(response: &Response) -> bool {
    response
        .header("server")
        .is_some_and(|it| it.starts_with("AmazonS3"))
}

/// What must be known about a bucket of the source to list it.
#[derive(Clone)]
pub(super) struct SourceBucket {
    pub(super) name: String,
    pub(super) is_versioned: bool,
    pub(super) dialect: Dialect,
    pub(super) is_amazon: bool,
    /// The key of some current object.
    pub(super) sample_key: Option<String>,
}

impl SourceBucket {
    pub(super) async fn probe(job: &Job, name: &str) -> Result<Self> {
        let local = job.store.settings_cache().bucket(name).await?;
        let is_versioned = match job.source.versioning(name).await {
            // The current objects can be imported all the same. The failure is reported with the bucket's settings.
            Err(failure) if failure.is_access_denied() && local.versioning == Versioning::Off => false,
            result => result?.0 != Versioning::Off,
        };
        let response = job.source.check_bucket(name).await?;
        let mut page = parse_page(&response, false)?;
        let sample_key = page.entries.pop().map(|(key, _)| key);
        let starts = |header, start| response.header(header).is_some_and(|it| it.starts_with(start));
        // A proxy may replace the `Server` header. The tokens of SeaweedFS are paths; so are Ceph's, which sorts correctly.
        let token = page.next.and_then(|[_, token]| token);
        let has_path_token = token.zip(sample_key.as_deref()).is_some_and(|(token, key)| {
            matches!(
                token.strip_prefix(key.trim_end_matches('/')),
                Some("" | "/" | VERSIONS_SUFFIX)
            )
        });
        let dialect = if starts("x-guploader-uploadid", "") {
            Dialect::Google
        } else if starts("server", "SeaweedFS") || (has_path_token && !starts("x-amz-request-id", "tx")) {
            Dialect::SeaweedFs
        } else {
            Dialect::Standard
        };
        Ok(Self {
            name: name.to_owned(),
            is_versioned,
            dialect,
            is_amazon: is_amazon(&response),
            sample_key,
        })
    }

    /// Unversioned buckets are listed with ListObjectsV2, because some stores have nothing else.
    pub(super) fn query(&self) -> Query<'_> {
        Query {
            bucket: self,
            lists_versions: self.is_versioned,
            with_metadata: false,
            delimiter: None,
        }
    }
}

/// The parameters that all pages of a listing of the source share.
#[derive(Clone, Copy)]
pub(super) struct Query<'a> {
    pub(super) bucket: &'a SourceBucket,
    pub(super) lists_versions: bool,
    /// Requests MinIO's extension, which adds tags and locks.
    pub(super) with_metadata: bool,
    pub(super) delimiter: Option<&'a str>,
}

impl Query<'_> {
    pub(super) async fn page(self, job: &Job, scope: &Scope, marker: &Marker) -> Result<Page> {
        let fetch = || async {
            match self.send(job, scope, marker).await {
                // MinIO uses the names of user metadata as XML names, even if they are not valid.
                Err(Failure::Source(Error::InvalidResponse(_))) if self.with_metadata => {
                    let plain = Self {
                        with_metadata: false,
                        ..self
                    };
                    plain.send(job, scope, marker).await
                }
                page => page,
            }
        };
        job.with_retries(&self.bucket.name, fetch).await
    }

    async fn send(self, job: &Job, scope: &Scope, [key, position]: &Marker) -> Result<Page> {
        let request = match self.lists_versions {
            true => Request::list_versions(&self.bucket.name)
                .optional_query("key-marker", key.as_deref())
                .optional_query("version-id-marker", position.as_deref()),
            // SeaweedFS applies `start-after` in directory order, which would skip larger keys.
            false => Request::new(Method::GET, &self.bucket.name, "")
                .query("list-type", "2")
                .optional_query(
                    "start-after",
                    key.as_deref()
                        .filter(|_| self.bucket.dialect != Dialect::SeaweedFs),
                )
                .optional_query("continuation-token", position.as_deref()),
        };
        let prefix = match scope {
            Scope::Prefix(prefix) => prefix.clone(),
            Scope::VersionsDirectory(key) => format!("{key}{VERSIONS_SUFFIX}"),
        };
        let request = request
            .query("encoding-type", "url")
            .optional_query("prefix", Some(prefix.as_str()).filter(|it| !it.is_empty()))
            .optional_query("delimiter", self.delimiter)
            .optional_query("metadata", self.with_metadata.then_some("true"));
        parse_page(&job.source.client.call(&request).await?, self.lists_versions)
    }
}

pub(super) async fn local_page(job: &Job, bucket: &BucketRow, [key, version]: &Marker) -> Result<Page> {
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
    Ok(Page {
        entries: entries.collect(),
        common_prefixes: Vec::new(),
        next,
    })
}

fn parse_page(response: &Response, lists_versions: bool) -> Result<Page> {
    let page = response.document(if lists_versions {
        "ListVersionsResult"
    } else {
        "ListBucketResult"
    })?;
    let is_encoded = text(&page, "EncodingType") == Some("url");
    let decode = |key: &str| match is_encoded {
        true => decode_query(key)
            .map(String::from)
            .ok_or_else(|| invalid_response(format!("the key {key} is not UTF-8"))),
        false => Ok(key.to_owned()),
    };
    let mut entries = Vec::new();
    let mut common_prefixes = Vec::new();
    for entry in &page.children {
        match entry.name.as_str() {
            "Contents" | "Version" | "DeleteMarker" => {
                entries.push((decode(required_text(entry, "Key")?)?, parse_version(entry)?))
            }
            "CommonPrefixes" => common_prefixes.extend(text(entry, "Prefix").map(decode).transpose()?),
            _ => {}
        }
    }
    // Some stores list all delete markers of a page separately.
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    let next = match required_text(&page, "IsTruncated")?.trim() {
        "false" => None,
        _ if lists_versions => {
            let marker = required_text(&page, "NextKeyMarker")?;
            // Ceph encodes the keys, but not the marker.
            let is_plain = entries.last().is_some_and(|(key, _)| key == marker);
            let key = if is_plain {
                marker.to_owned()
            } else {
                decode(marker)?
            };
            Some([
                Some(key),
                required_text(&page, "NextVersionIdMarker")
                    .ok()
                    .map(str::to_owned),
            ])
        }
        _ => Some([
            None,
            Some(required_text(&page, "NextContinuationToken")?.to_owned()),
        ]),
    };
    Ok(Page {
        entries,
        common_prefixes,
        next,
    })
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
