//! Writes a backup to another S3 store, as a multipart upload if it is longer than one part. The object appears only when it is
//! complete.
//!
//! All parts but the last have exactly the same size, because Cloudflare R2 rejects other uploads. The length of a backup is not
//! known in advance, so the part size sets both the memory use and the largest backup.

use super::name::BackupName;
use super::prune::{Backups, PruneResult};
use crate::BadConfiguration;
use crate::admin::credentials::variable;
use crate::admin::http;
use anyhow::{Context, ensure};
use reqwest::{Method, Url};
use std::time::Duration;
use ullage_model::limits::{PART_BYTES_MAX, PART_BYTES_MIN, PARTS_PER_UPLOAD};
use ullage_model::units::{format_bytes, parse_bytes};
use ullage_s3_client::{Client, Config, Payload, Request, Upload, UploadedPart};

const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const ATTEMPTS: u32 = 4;
/// Large enough for one page of a listing.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Parses the value of `--part-size`.
pub(super) fn parse_part_size(text: &str) -> Result<usize, String> {
    let bytes = parse_bytes(text)?;
    if !(PART_BYTES_MIN..=PART_BYTES_MAX).contains(&bytes) {
        return Err("the part size must be between 5MiB and 5GiB".to_owned());
    }
    usize::try_from(bytes).map_err(|error| error.to_string())
}

/// A backup that is being written to a bucket.
pub(super) struct Bucket {
    client: Client,
    bucket: String,
    /// Empty, or ends with a slash.
    prefix: String,
    name: BackupName,
    part_bytes: usize,
    /// Created with the first part.
    upload: Option<Upload>,
    uploaded: Vec<UploadedPart>,
    /// The next part; never longer than `part_bytes`.
    buffer: Vec<u8>,
    /// The length of the backup so far.
    bytes: u64,
}

impl Bucket {
    /// Prepares to upload `backup` if `target` is an `s3://` URL. Returns `None` otherwise.
    pub(super) fn from_target(
        target: &str,
        backup: &BackupName,
        part_bytes: usize,
    ) -> anyhow::Result<Option<Self>> {
        let Some(location) = target.strip_prefix("s3://") else {
            return Ok(None);
        };
        let (name, prefix) = location.split_once('/').unwrap_or((location, ""));
        let bad_config = |message: String| anyhow::Error::from(BadConfiguration(message));
        if name.is_empty() {
            return Err(bad_config(format!(
                "{target} has no bucket name: expected s3://BUCKET/PREFIX"
            )));
        }
        let keys = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
        let (access_key, secret_key) = keys.ok_or_else(|| {
            bad_config("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the credentials of the store that receives the backup".to_owned())
        })?;
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let url = Url::parse(&endpoint)
            .map_err(|error| bad_config(format!("invalid AWS_ENDPOINT_URL {endpoint}: {error}")))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(bad_config(format!(
                "AWS_ENDPOINT_URL {endpoint} must start with http:// or https://"
            )));
        }
        let http = http::client(&url, None)?;
        let prefix = prefix.trim_end_matches('/');
        if prefix.split('/').any(|part| matches!(part, "." | "..")) {
            return Err(bad_config(format!(
                "{target}: the prefix must not contain . or .. segments, because URL normalization removes them"
            )));
        }
        let config = Config {
            endpoint: url,
            region,
            access_key,
            secret_key: secret_key.into(),
            session_token: variable("AWS_SESSION_TOKEN"),
            idle_timeout: IDLE_TIMEOUT,
            attempts: ATTEMPTS,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        Ok(Some(Self {
            client: Client::new(http, config).context("cannot create the HTTP client")?,
            bucket: name.to_owned(),
            prefix: if prefix.is_empty() {
                String::new()
            } else {
                format!("{prefix}/")
            },
            name: backup.clone(),
            part_bytes,
            upload: None,
            uploaded: Vec::new(),
            buffer: Vec::new(),
            bytes: 0,
        }))
    }

    fn key(&self) -> String {
        format!("{}{}", self.prefix, self.name.file_name)
    }

    fn write_failure(&self) -> String {
        let endpoint = &self.client.config().endpoint;
        format!("cannot write the backup to s3://{} at {endpoint}", self.bucket)
    }

    pub(super) async fn write(&mut self, mut bytes: &[u8]) -> anyhow::Result<()> {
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
                self.client
                    .create_upload(&self.bucket, &self.key(), Vec::new())
                    .await?
            }
        };
        let upload = self.upload.insert(upload);
        let payload = Payload::of(std::mem::take(&mut self.buffer));
        let part = self.client.upload_part(upload, number, payload, None).await?;
        self.uploaded.push(part);
        Ok(())
    }

    pub(super) async fn complete(&mut self) -> anyhow::Result<String> {
        self.send_rest().await.with_context(|| self.write_failure())?;
        Ok(format!("s3://{}/{}", self.bucket, self.key()))
    }

    async fn send_rest(&mut self) -> anyhow::Result<()> {
        if self.upload.is_some() {
            self.send_part().await?;
        }
        let Some(upload) = &self.upload else {
            let payload = Payload::of(std::mem::take(&mut self.buffer));
            let request = Request::new(Method::PUT, &self.bucket, &self.key()).payload(payload);
            self.client.call(&request).await?.etag()?;
            return Ok(());
        };
        // If only the response was lost, a store that forgets completed uploads rejects the retry.
        if let Err(error) = self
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
        let request = Request::new(Method::HEAD, &self.bucket, &self.key());
        let length = self.bytes.to_string();
        let found = self.client.call(&request).await;
        found.is_ok_and(|head| head.header("content-length") == Some(length.as_str()))
    }

    pub(super) async fn abort(&mut self) {
        if let Some(upload) = self.upload.take()
            && let Err(error) = self.client.abort_upload(&upload).await
        {
            let (key, error) = (self.key(), crate::format_error_chain(&error.into()));
            eprintln!(
                "cannot abort the multipart upload of {key}; its parts remain in s3://{}: {error}",
                self.bucket
            );
        }
    }

    pub(super) async fn prune(&self, keep: u32) -> anyhow::Result<PruneResult> {
        let backups = Backups {
            client: &self.client,
            bucket: &self.bucket,
            prefix: &self.prefix,
            newest: &self.name,
        };
        Ok(backups.prune(keep).await?)
    }
}
