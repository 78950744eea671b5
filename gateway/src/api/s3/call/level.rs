//! Gates the features that are only available after the cluster's upgrade has been finalized.

use super::Call;
use crate::s3_errors::s3_error;
use std::sync::atomic::{AtomicU32, Ordering};
use ullage_protocol::members::MembersRequest;
use ullage_s3_protocol::checksum::ChecksumAlgorithm;
use ullage_s3_protocol::convert::row_algorithm;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// The highest format level that this gateway has read from the cluster. It can be cached because the level
/// never decreases.
#[derive(Debug, Default)]
pub(crate) struct CachedFormatLevel(AtomicU32);

impl Call<'_> {
    /// Requires that the cluster has reached format `level`. Below it, metadata nodes may run a release that
    /// cannot decode the command that stores `feature`.
    ///
    /// # Errors
    /// NotImplemented if the level is lower. Also fails if the level cannot be queried.
    pub(crate) async fn require_level(&self, level: u32, feature: &str) -> Result<()> {
        if self.has_level(level).await? {
            return Ok(());
        }
        Err(S3Error::new(
            ErrorCode::NotImplemented,
            format!(
                "{feature} cannot be used until the cluster upgrade is finalized: run `ullage admin upgrade finalize`."
            ),
        ))
    }

    /// Returns whether the cluster has reached format `level`. If it has not, no setting that requires the
    /// level can exist.
    ///
    /// # Errors
    /// Fails if the level cannot be queried.
    pub(crate) async fn has_level(&self, level: u32) -> Result<bool> {
        let known = &self.level.0;
        if level <= 1 || level <= known.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let members = self.store.members(MembersRequest::List);
        let current = members.await.map_err(s3_error)?.format_level.unwrap_or(1);
        known.fetch_max(current, Ordering::Relaxed);
        Ok(level <= current)
    }

    /// Returns the cluster's format level as last seen by this gateway, without querying it.
    pub(crate) fn known_level(&self) -> u32 {
        let cached = self.level.0.load(Ordering::Relaxed);
        cached.max(self.store.view().format_level)
    }

    /// Requires that the cluster's format level can store checksums of this algorithm. Fails like
    /// [`Call::require_level`].
    pub(crate) async fn require_checksum(&self, algorithm: Option<ChecksumAlgorithm>) -> Result<()> {
        match algorithm {
            None => Ok(()),
            Some(algorithm) => {
                let feature = algorithm.header();
                self.require_level(row_algorithm(algorithm).level(), feature)
                    .await
            }
        }
    }
}
