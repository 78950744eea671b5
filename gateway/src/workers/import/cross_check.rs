//! Lists a bucket of the source, and checks its version listing against ListObjectsV2.
//!
//! Few clients use ListObjectVersions, and some stores skip keys in it. A key whose current version is missing there
//! is listed again on its own. If that does not help either, HEAD supplies the ID of the current version.
//! Conversely, a key that only the version listing shows as an object may lack its delete marker. If HEAD confirms
//! that, a substitute marker hides the object and keeps its data. Both omissions are problems of the pass.

use super::failure::{Failure, Result};
use super::job::Job;
use super::listing::{History, Listing, NULL, Side, Version};
use super::page::{Dialect, Query, SourceBucket, parse_etag};
use http::Method;
use ullage_s3_client::{Request, Response};

const OMITTED_VERSION: &str = "the source omits its current version from ListObjectVersions. That version is imported if HEAD confirms its ETag, but older ones may be missing; repair the source's index, or finish with --accept-problems";
const OMITTED_MARKER: &str = "the source reports it as deleted, but omits its delete marker from ListObjectVersions. The import keeps its versions behind a substitute marker; repair the source's index, or finish with --accept-problems";
/// A key's own listing may show a newer object than the bucket's, which is checked too. If that changes again, the key
/// is being written: the next pass catches up, and the final pass reports the writer.
const DELETION_CHECKS_MAX: usize = 2;

pub(super) struct CheckedListing<'a> {
    job: &'a Job,
    bucket: &'a SourceBucket,
    all: Listing<'a>,
    /// ListObjectsV2, unless `all` already is that.
    current: Option<Listing<'a>>,
}

impl<'a> CheckedListing<'a> {
    pub(super) fn new(job: &'a Job, query: Query<'a>, after: Option<String>) -> Self {
        let objects = Query {
            lists_versions: false,
            with_metadata: false,
            ..query
        };
        Self {
            job,
            bucket: query.bucket,
            current: query
                .lists_versions
                .then(|| Listing::new(job, Side::Source(objects), after.clone())),
            all: Listing::new(job, Side::Source(query), after),
        }
    }

    /// Returns the next key of either listing.
    pub(super) async fn peek(&mut self) -> Result<Option<&str>> {
        let Some(current) = &mut self.current else {
            return self.all.peek().await;
        };
        let (first, second) = futures::future::try_join(self.all.peek(), current.peek()).await?;
        Ok(first.into_iter().chain(second).min())
    }

    /// Like [`Listing::take`].
    pub(super) async fn take(&mut self, key: &str) -> Result<History> {
        let Some(current) = &mut self.current else {
            return self.all.take(key).await;
        };
        let (mut history, mut current) =
            futures::future::try_join(self.all.take(key), current.take(key)).await?;
        let current = current.versions.pop();
        if current.is_none() {
            history = Box::pin(self.find_marker(history)).await?;
        }
        if self.bucket.dialect == Dialect::SeaweedFs {
            Box::pin(self.correct_null_etag(&mut history, current.as_ref())).await?;
        }
        match current {
            Some(current) if !includes(&history, &current) => Box::pin(self.find(key, current)).await,
            _ => Ok(history),
        }
    }

    /// Returns the versions of a key for which the listings disagree. A concurrent write also has that effect.
    async fn find(&self, key: &str, current: Version) -> Result<History> {
        let mut history = Listing::one_key(self.job, self.bucket, key).await?;
        if !includes(&history, &current)
            && let Some(response) = head(self.job, self.bucket, key, None).await?
            && history.versions.iter().all(|it| it.id != version_id(&response))
        {
            if response.header("etag").and_then(parse_etag) == current.etag {
                let id = version_id(&response).to_owned();
                history.versions.push(Version { id, ..current });
            }
            history.problem = Some(OMITTED_VERSION.to_owned());
        }
        Ok(history)
    }

    /// Returns the versions of a key that ListObjectsV2 lacks. A concurrent write also makes the listings disagree, so a
    /// marker counts as omitted only if the same object is listed as the newest before and after HEAD finds nothing.
    async fn find_marker(&self, mut history: History) -> Result<History> {
        for _ in 0..DELETION_CHECKS_MAX {
            let Some(before) = history.current_object().map(Version::identity) else {
                break;
            };
            match head(self.job, self.bucket, &history.key, None).await {
                Ok(None) => {}
                Ok(Some(_)) => break,
                // One unreadable key must not end the listing of its bucket.
                Err(Failure::Problem(cause)) => {
                    history.problem = Some(format!(
                        "it may be deleted, because ListObjectsV2 omits it; check it at the source. HEAD cannot confirm that: {cause}"
                    ));
                    break;
                }
                Err(failure) => return Err(failure),
            }
            history = Listing::one_key(self.job, self.bucket, &history.key).await?;
            if let Some(object) = history.current_object().filter(|it| it.identity() == before) {
                history.versions.push(object.substitute_marker());
                history.problem = Some(OMITTED_MARKER.to_owned());
                break;
            }
        }
        Ok(history)
    }

    /// SeaweedFS lists a `null` version with a digest of its chunks instead of its ETag.
    async fn correct_null_etag(&self, history: &mut History, current: Option<&Version>) -> Result<()> {
        let current = current.filter(|_| history.versions.len() == 1);
        let mut versions = history.versions.iter_mut();
        let Some(null) = versions.find(|it| it.id == NULL && !it.is_delete_marker) else {
            return Ok(());
        };
        if let Some(current) = current.filter(|it| (it.modified, it.bytes) == (null.modified, null.bytes)) {
            null.etag = current.etag;
        } else if let Some(response) = head(self.job, self.bucket, &history.key, Some(NULL)).await? {
            null.etag = response.header("etag").and_then(parse_etag);
        }
        Ok(())
    }
}

/// ListObjectsV2 has no version IDs, and some stores round its dates to seconds.
fn includes(history: &History, current: &Version) -> bool {
    history.versions.iter().rev().any(|it| {
        !it.is_delete_marker
            && (it.bytes, it.etag) == (current.bytes, current.etag)
            && it.modified.0.abs_diff(current.modified.0) <= 1000
    })
}

/// Returns `None` if the key or version does not exist.
pub(super) async fn head(
    job: &Job,
    bucket: &SourceBucket,
    key: &str,
    version: Option<&str>,
) -> Result<Option<Response>> {
    let request = Request::new(Method::HEAD, &bucket.name, key).optional_query("versionId", version);
    let send = || async {
        match job.source.client.call(&request).await {
            Err(error) if error.status().is_some_and(|it| matches!(it.as_u16(), 404 | 405)) => Ok(None),
            response => Ok(Some(response?)),
        }
    };
    job.with_retries(&bucket.name, send).await
}

pub(super) fn version_id(response: &Response) -> &str {
    let id = response.header("x-amz-version-id");
    id.or(response.header("x-goog-generation")).unwrap_or(NULL)
}
