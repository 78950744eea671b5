//! Passes a response body of the source to the write path, within the rate limit, and computes its digests.

use super::failure::{Failure, Result};
use super::job::Job;
use crate::background_md5::BackgroundMd5;
use bytes::Bytes;
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_gateway_core::data::put::Upload;
use ullage_gateway_core::data::put::finalize::Finish;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::ObjectKey;
use ullage_s3_client::StreamingResponse;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm, ChecksumHasher};
use ullage_s3_protocol::md5::{Md5Digest, Md5Hasher};

pub(super) struct Body<'a> {
    job: &'a Job,
    /// Counts the bytes that were read for the key.
    read: &'a AtomicU64,
    response: StreamingResponse,
    unread: Bytes,
    hashers: Option<(Md5Hasher, Option<ChecksumHasher>)>,
    background: BackgroundMd5,
    digests: (Md5Digest, Option<Checksum>),
}

impl<'a> Body<'a> {
    pub(super) fn new(
        job: &'a Job,
        read: &'a AtomicU64,
        response: StreamingResponse,
        algorithm: Option<ChecksumAlgorithm>,
    ) -> Self {
        Self {
            job,
            read,
            response,
            unread: Bytes::new(),
            hashers: Some((Md5Hasher::new(), algorithm.map(ChecksumHasher::new))),
            background: BackgroundMd5::default(),
            digests: Default::default(),
        }
    }

    /// Starts new digests for the bytes that follow.
    pub(super) fn reset_digests(&mut self, algorithm: Option<ChecksumAlgorithm>) {
        self.hashers = Some((Md5Hasher::new(), algorithm.map(ChecksumHasher::new)));
        self.background = BackgroundMd5::default();
    }

    /// Returns the digests. Call it after the last byte.
    pub(super) fn digests(&mut self) -> (Md5Digest, Option<Checksum>) {
        if let Some((md5, checksum)) = self.hashers.take() {
            self.digests = (md5.finish(), checksum.map(ChecksumHasher::finish));
        }
        self.digests
    }

    /// Returns at least one and at most `limit` bytes.
    async fn next(&mut self, limit: u64) -> Result<Bytes> {
        while self.unread.is_empty() {
            self.unread = self.response.chunk().await?.ok_or(Failure::Mismatch("size"))?;
        }
        let bytes = self
            .unread
            .split_to(self.unread.len().min(limit.try_into().unwrap_or(usize::MAX)));
        let length = bytes.len() as u64;
        self.job.throttle(length).await;
        self.read.fetch_add(length, Ordering::Relaxed);
        self.job
            .tracker
            .update(|progress| progress.bytes_in_flight += length);
        if let Some((md5, checksum)) = &mut self.hashers {
            md5.update(&bytes);
            if let Some(checksum) = checksum {
                checksum.update(&bytes);
            }
            if let Some(backlog) = md5.backlog() {
                self.background.submit(backlog).await?;
            }
        }
        Ok(bytes)
    }
}

/// Stores the next `left` bytes of a body as the object or part that `finish` describes.
pub(super) struct BodyUpload<'a, 'b, F> {
    pub(super) body: &'a mut Body<'b>,
    pub(super) left: u64,
    pub(super) sealing: &'a Sealing,
    pub(super) finish: &'a (dyn Fn(&mut Body<'_>) -> Result<F> + Sync),
}

impl<F: Finish + Sync> Upload for BodyUpload<'_, '_, F> {
    type Finish = F;
    type Rejection = Failure;
    // The source's client has its own timeout, and the rate limit may be below the minimum for clients.
    const IS_SERVER_SIDE_COPY: bool = true;

    async fn next(&mut self) -> Result<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        let bytes = self.body.next(self.left).await?;
        self.left -= bytes.len() as u64;
        Ok(Some(bytes))
    }

    async fn finish(&mut self, stale: bool) -> Result<F> {
        if stale {
            return Err(Error::StaleSettings.into());
        }
        (self.finish)(self.body)
    }

    fn object_key(&self) -> Option<&ObjectKey> {
        self.sealing.key()
    }
}
