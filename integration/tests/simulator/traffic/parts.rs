//! Multipart uploads: completing them, uploading a part twice, and aborting or abandoning them.

use super::{BUCKET, CLASS, Client, ROOT, TIMEOUT, conditions, etag_of, into_error, md5_of};
use crate::linearizability::{Condition, Value};
use rand::RngExt;
use std::convert::Infallible;
use ullage_gateway_core::data::put::finalize::PartFinish;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::{CompleteRequest, NewUpload};
use ullage_gateway_core::error::Error;
use ullage_model::checksum::Etag;
use ullage_model::ids::UploadRef;
use ullage_model::namespace::request::ListedPart;
use ullage_model::namespace::rows::{BucketRow, Metadata};

/// Every fifth value is stored with a multipart upload.
pub(super) fn is_multipart(value: Value) -> bool {
    value.is_multiple_of(5)
}

impl Client {
    /// Stores `value` with a multipart upload of a single part, which may be short because it is the last.
    /// Sometimes the part replaces an earlier one with the same number.
    pub(super) async fn put_in_parts(
        &self,
        bucket: &BucketRow,
        key: &str,
        value: Value,
        condition: Condition,
    ) -> Result<(), Error> {
        let upload = self.create_upload(bucket, key).await?;
        let number = u32::try_from(value % 7).unwrap_or(0) + 1;
        if value.is_multiple_of(3) {
            let replaced = self.history.fresh_value();
            self.put_part(bucket, key, upload, number, replaced).await?;
        }
        self.put_part(bucket, key, upload, number, value).await?;
        self.complete(bucket, key, upload, number, value, condition).await
    }

    /// Completes an upload whose only part is `value`.
    pub(super) async fn complete(
        &self,
        bucket: &BucketRow,
        key: &str,
        upload: UploadRef,
        number: u32,
        value: Value,
        condition: Condition,
    ) -> Result<(), Error> {
        let request = CompleteRequest {
            actor: ROOT,
            bucket: bucket_ref(bucket),
            key: key.to_owned(),
            upload,
            parts: vec![ListedPart {
                number,
                etag: Etag::Md5(md5_of(value)),
                checksum: None,
            }],
            conditions: conditions(condition),
            expected_bytes: None,
        };
        let combine = |_: &[_]| Ok::<_, Infallible>((etag_of(value), None));
        let completed = self.store.complete_upload(&request, combine).await;
        completed.map(drop).map_err(into_error)
    }

    /// Starts an upload and sends a part, then aborts or abandons the upload. The data is never read.
    pub(super) async fn abandon_upload(&mut self, bucket: &BucketRow, key: &str) {
        let aborts = self.random.random_bool(0.7);
        let attempt = async {
            let upload = self.create_upload(bucket, key).await?;
            let value = self.history.fresh_value();
            self.put_part(bucket, key, upload, 1, value).await?;
            match aborts {
                true => {
                    let bucket = bucket_ref(bucket);
                    self.store
                        .abort_upload(ROOT, bucket, key.to_owned(), upload)
                        .await
                }
                false => Ok(()),
            }
        };
        if let Ok(Err(error)) = tokio::time::timeout(TIMEOUT, attempt).await {
            tracing::debug!(client = self.number, BUCKET, key, %error, "an upload failed before it could be aborted or abandoned");
        }
    }

    pub(super) async fn create_upload(&self, bucket: &BucketRow, key: &str) -> Result<UploadRef, Error> {
        let new = NewUpload {
            actor: ROOT,
            bucket: bucket_ref(bucket),
            key: key.to_owned(),
            class: CLASS.to_owned(),
            metadata: Metadata::default(),
            checksum: None,
            reservation: None,
        };
        self.store.create_upload(new).await
    }

    async fn put_part(
        &self,
        bucket: &BucketRow,
        key: &str,
        upload: UploadRef,
        number: u32,
        value: Value,
    ) -> Result<(), Error> {
        let finish = PartFinish {
            actor: ROOT,
            bucket: bucket_ref(bucket),
            key: key.to_owned(),
            upload,
            number,
            etag: Etag::Md5(md5_of(value)),
            checksum: None,
        };
        self.send(value, finish).await.map(drop)
    }
}
