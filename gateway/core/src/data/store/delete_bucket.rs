//! Deletes a bucket together with its incomplete multipart uploads.

use super::Store;
use crate::data::settings::bucket_ref;
use crate::error::Error;
use futures::stream::{self, TryStreamExt as _};
use ullage_model::ids::UploadRef;
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::legacy::UploadRow3;
use ullage_model::namespace::lookup::{UploadsRequest, VersionsRequest};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::BucketRow;
use ullage_model::rejection::Rejection;
use ullage_model::typed::session_command;

/// The number of uploads that are aborted concurrently.
const ABORT_CONCURRENCY: usize = 16;

impl Store {
    /// Deletes a bucket that has no versions or delete markers. As in S3, its incomplete uploads are deleted
    /// with it.
    ///
    /// # Errors
    /// `Rejected(BucketNotEmpty)` if it has any.
    pub async fn delete_bucket(&self, actor: Actor, bucket: &BucketRow) -> Result<(), Error> {
        match self.delete_empty_bucket(actor, bucket).await {
            Err(Error::Rejected(Rejection::BucketNotEmpty)) => {}
            result => return result,
        }
        self.abort_uploads(actor, bucket).await?;
        self.delete_empty_bucket(actor, bucket).await
    }

    async fn delete_empty_bucket(&self, actor: Actor, row: &BucketRow) -> Result<(), Error> {
        let bucket = bucket_ref(row);
        let command = session_command::DeleteBucket { actor, bucket };
        self.change_bucket(command, actor, bucket).await
    }

    async fn has_versions(&self, bucket: &BucketRow) -> Result<bool, Error> {
        let one = VersionsRequest {
            bucket: bucket.bucket,
            prefix: String::new(),
            delimiter: String::new(),
            after: None,
            limit: 1,
        };
        Ok(!self.versions(bucket, one).await?.versions.is_empty())
    }

    /// Aborts the uploads that exist now. An upload that starts in the meantime remains, and so does the
    /// bucket.
    async fn abort_uploads(&self, actor: Actor, bucket: &BucketRow) -> Result<(), Error> {
        let mut after = None;
        loop {
            // A rejected delete must not abort uploads. After this check, that can happen only if an upload
            // completes concurrently.
            if self.has_versions(bucket).await? {
                return Err(Error::Rejected(Rejection::BucketNotEmpty));
            }
            let request = UploadsRequest {
                bucket: bucket.bucket,
                prefix: String::new(),
                delimiter: String::new(),
                after,
                limit: LIST_PAGE_KEYS_MAX,
            };
            let page = self.uploads(bucket, request).await?;
            stream::iter(page.uploads.into_iter().map(Ok))
                .try_for_each_concurrent(ABORT_CONCURRENCY, |row| {
                    self.abort_if_exists(actor, bucket_ref(bucket), row)
                })
                .await?;
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    async fn abort_if_exists(&self, actor: Actor, bucket: BucketRef, row: UploadRow3) -> Result<(), Error> {
        let upload = UploadRef {
            upload: row.upload,
            random: row.random,
        };
        match self.abort_upload(actor, bucket, row.key, upload).await {
            Err(Error::Rejected(Rejection::NoSuchUpload)) => Ok(()),
            result => result,
        }
    }
}
