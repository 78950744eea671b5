//! Writes a backup to another S3 store, as a multipart upload if it is longer than one part. The object appears only when it is
//! complete.
//!
//! All parts but the last have exactly the same size, because Cloudflare R2 rejects other uploads. The length of a backup is not
//! known in advance, so the part size sets both the memory use and the largest backup.

use super::bucket::Bucket;
use anyhow::{Context, ensure};
use reqwest::Method;
use std::sync::Arc;
use ullage_model::limits::{PART_BYTES_MAX, PART_BYTES_MIN, PARTS_PER_UPLOAD};
use ullage_model::units::{format_bytes, parse_bytes};
use ullage_s3_client::{Payload, Upload, UploadedPart};

/// Parses the value of `--part-size`.
pub fn parse_part_size(text: &str) -> Result<usize, String> {
    let bytes = parse_bytes(text)?;
    if !(PART_BYTES_MIN..=PART_BYTES_MAX).contains(&bytes) {
        return Err("the part size must be between 5MiB and 5GiB".to_owned());
    }
    usize::try_from(bytes).map_err(|error| error.to_string())
}

/// A backup that is being written to a bucket.
pub struct NewObject {
    bucket: Arc<Bucket>,
    name: String,
    part_bytes: usize,
    /// Created with the first part.
    upload: Option<Upload>,
    uploaded: Vec<UploadedPart>,
    /// The next part; never longer than `part_bytes`.
    buffer: Vec<u8>,
    /// The length of the backup so far.
    bytes: u64,
}

impl NewObject {
    pub fn new(bucket: Arc<Bucket>, name: &str, part_bytes: usize) -> Self {
        Self {
            bucket,
            name: name.to_owned(),
            part_bytes,
            upload: None,
            uploaded: Vec::new(),
            buffer: Vec::new(),
            bytes: 0,
        }
    }

    fn key(&self) -> String {
        format!("{}{}", self.bucket.prefix, self.name)
    }

    fn write_failure(&self) -> String {
        let endpoint = &self.bucket.client.config().endpoint;
        format!(
            "cannot write the backup to s3://{} at {endpoint}",
            self.bucket.name
        )
    }

    pub async fn write(&mut self, mut bytes: &[u8]) -> anyhow::Result<()> {
        self.bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            // A full part is sent only when more data follows, so the last part is never empty.
            if self.buffer.len() == self.part_bytes {
                self.send_part().await.with_context(|| self.write_failure())?;
            }
            let space = self.part_bytes - self.buffer.len();
            self.buffer.reserve_exact(space);
            let (now, later) = bytes.split_at(bytes.len().min(space));
            self.buffer.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    async fn send_part(&mut self) -> anyhow::Result<()> {
        let number = self.uploaded.len() + 1;
        ensure!(
            number <= PARTS_PER_UPLOAD as usize,
            "the backup needs more than {PARTS_PER_UPLOAD} parts of {}; increase --part-size",
            format_bytes(self.part_bytes as u64)
        );
        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => {
                self.bucket
                    .client
                    .create_upload(&self.bucket.name, &self.key(), Vec::new())
                    .await?
            }
        };
        let upload = self.upload.insert(upload);
        let payload = Payload::of(std::mem::take(&mut self.buffer));
        let part = self
            .bucket
            .client
            .upload_part(upload, number, payload, None)
            .await?;
        self.uploaded.push(part);
        Ok(())
    }

    pub async fn complete(&mut self) -> anyhow::Result<String> {
        self.send_rest().await.with_context(|| self.write_failure())?;
        Ok(format!("s3://{}/{}", self.bucket.name, self.key()))
    }

    async fn send_rest(&mut self) -> anyhow::Result<()> {
        if self.upload.is_some() {
            self.send_part().await?;
        }
        let Some(upload) = &self.upload else {
            let payload = Payload::of(std::mem::take(&mut self.buffer));
            let request = self.bucket.request(Method::PUT, &self.name).payload(payload);
            self.bucket.client.call(&request).await?.etag()?;
            return Ok(());
        };
        // If only the response was lost, a store that forgets completed uploads rejects the retry.
        if let Err(error) = self
            .bucket
            .client
            .complete_upload(upload, &self.uploaded, Vec::new())
            .await
            && !self.is_stored().await
        {
            return Err(error.into());
        }
        Ok(())
    }

    /// Returns whether the object exists with the expected length.
    async fn is_stored(&self) -> bool {
        let request = self.bucket.request(Method::HEAD, &self.name);
        let length = self.bytes.to_string();
        let found = self.bucket.client.call(&request).await;
        found.is_ok_and(|head| head.header("content-length") == Some(length.as_str()))
    }

    pub async fn abort(&mut self) {
        if let Some(upload) = self.upload.take()
            && let Err(error) = self.bucket.client.abort_upload(&upload).await
        {
            let (key, error) = (self.key(), crate::format_error_chain(&error.into()));
            tracing::warn!(
                "cannot abort the multipart upload of {key}; its parts remain in s3://{}: {error}",
                self.bucket.name
            );
        }
    }
}
