//! `--keep` for a bucket: deletes older backups so that their space is freed.
//!
//! In a versioned bucket a plain DELETE only adds a delete marker, so each version is deleted by its ID. If
//! the store rejects that (Object Lock, or credentials without `s3:DeleteObjectVersion`), the backup gets a
//! delete marker, so that a lifecycle rule for noncurrent versions can expire it, and is reported as
//! retained. Later runs retry such hidden backups. A lock is never bypassed. Stores that cannot list versions
//! in S3's format (R2, Google Cloud Storage) get plain DELETEs.

use super::bucket::Bucket;
use super::catalog::LOG_DIRECTORY;
use reqwest::Method;
use std::collections::BTreeMap;
use ullage_s3_client::signing::system_time;
use ullage_s3_client::{Error, ObjectVersion};

#[derive(Default)]
pub struct PruneResult {
    pub deleted: Vec<String>,
    /// Backups that still use space, with the reason.
    pub retained: BTreeMap<String, String>,
    /// The first rejected deletion that no lock explains.
    pub denied: Option<String>,
}

/// Why the store did not delete a version.
#[derive(PartialEq, Eq)]
enum Obstacle {
    LegalHold,
    RetentionPeriod,
    Denied,
}

/// Decides which files of a place are deleted.
pub trait Retention {
    /// Whether the rule applies to this file.
    fn covers(&self, name: &str) -> bool;
    /// Returns the files among `names` to delete, sorted.
    fn expired(&self, names: Vec<String>) -> Vec<String>;
}

/// The backups under one prefix that a rule covers.
pub struct Backups<'a> {
    pub bucket: &'a Bucket,
    pub rule: &'a (dyn Retention + Sync),
}

impl Backups<'_> {
    pub async fn prune(&self) -> Result<PruneResult, Error> {
        let listed = self
            .bucket
            .client
            .list_versions(&self.bucket.name, &self.bucket.prefix, |key| self.is_backup(key));
        match listed.await {
            Ok(versions) => self.prune_versions(versions).await,
            Err(error) if error.is_transient() => Err(error),
            Err(error) => self.prune_keys(&error).await,
        }
    }

    fn is_backup(&self, key: &str) -> bool {
        let name = key.strip_prefix(&self.bucket.prefix);
        name.is_some_and(|name| self.rule.covers(name))
    }

    async fn prune_keys(&self, listing_error: &Error) -> Result<PruneResult, Error> {
        let keys = self
            .bucket
            .client
            .list_keys(&self.bucket.name, &self.bucket.prefix, |key| self.is_backup(key));
        let names = keys
            .await?
            .into_iter()
            .map(|key| key[self.bucket.prefix.len()..].to_owned());
        let mut pruned = PruneResult::default();
        for name in self.rule.expired(names.collect()) {
            if self.delete_current(&name).await? {
                let reason = format!(
                    "only hidden by a delete marker, because versions cannot be listed: {listing_error}. Allow \
                     s3:ListBucketVersions and s3:DeleteObjectVersion, or add a lifecycle rule for noncurrent versions"
                );
                pruned.retained.insert(name, reason);
            } else {
                pruned.deleted.push(name);
            }
        }
        Ok(pruned)
    }

    async fn prune_versions(&self, versions: Vec<ObjectVersion>) -> Result<PruneResult, Error> {
        let mut backups = BTreeMap::<String, Vec<ObjectVersion>>::new();
        for version in versions {
            let name = version.key[self.bucket.prefix.len()..].to_owned();
            backups.entry(name).or_default().push(version);
        }
        // A hidden backup does not count towards `keep`. It is left alone while it is among the newest,
        // because the operator may still want to undo its deletion.
        let visible = backups.iter().filter(|(_, versions)| is_visible(versions));
        let surplus = self.rule.expired(visible.map(|(name, _)| name.clone()).collect());
        let old = self.rule.expired(backups.keys().cloned().collect());
        let mut pruned = PruneResult::default();
        // Segments are visited oldest first. Once one is locked or denied, the thousands after it would be too.
        let mut segment_reason = None::<String>;
        for (name, versions) in backups {
            let expired = if is_visible(&versions) { &surplus } else { &old };
            if expired.binary_search(&name).is_err() {
                continue;
            }
            let is_segment = name.starts_with(LOG_DIRECTORY);
            if is_segment && let Some(reason) = &segment_reason {
                if is_visible(&versions) {
                    self.delete_current(&name).await?;
                }
                pruned.retained.insert(name, reason.clone());
                continue;
            }
            let Some((obstacle, reason)) = self.delete_versions(&name, versions).await? else {
                pruned.deleted.push(name);
                continue;
            };
            if obstacle == Obstacle::Denied && pruned.denied.is_none() {
                pruned.denied = Some(format!("{name}: {reason}"));
            }
            if is_segment && obstacle != Obstacle::LegalHold {
                segment_reason = Some(reason.clone());
            }
            pruned.retained.insert(name, reason);
        }
        Ok(pruned)
    }

    /// Deletes all versions of a backup, or returns why one of them remains.
    async fn delete_versions(
        &self,
        name: &str,
        mut versions: Vec<ObjectVersion>,
    ) -> Result<Option<(Obstacle, String)>, Error> {
        let was_visible = is_visible(&versions);
        // Delete the current version last, so that a rejected delete does not expose an older version.
        versions.sort_by_key(|version| version.is_latest);
        for version in &versions {
            let request = self
                .bucket
                .request(Method::DELETE, name)
                .query("versionId", &version.version_id);
            let refusal = match self.bucket.client.call(&request).await {
                Ok(_) => continue,
                Err(error) if error.code() == Some("NoSuchVersion") => continue,
                Err(error) if error.is_transient() => return Err(error),
                Err(error) => error,
            };
            // Without versioning, a plain DELETE frees the space and needs only s3:DeleteObject.
            if was_visible && !self.delete_current(name).await? && version.version_id == "null" {
                return Ok(None);
            }
            return Ok(Some(self.explain(name, version, &refusal).await));
        }
        Ok(None)
    }

    /// Sends a plain DELETE, and returns whether it added a delete marker.
    async fn delete_current(&self, name: &str) -> Result<bool, Error> {
        let response = self
            .bucket
            .client
            .call(&self.bucket.request(Method::DELETE, name))
            .await?;
        Ok(response.header("x-amz-delete-marker") == Some("true"))
    }

    /// Describes the lock that protects a version, if the credentials may read it. Otherwise quotes the
    /// store's error.
    async fn explain(&self, name: &str, version: &ObjectVersion, refusal: &Error) -> (Obstacle, String) {
        let request = self
            .bucket
            .request(Method::HEAD, name)
            .query("versionId", &version.version_id);
        let head = self.bucket.client.call(&request).await.ok();
        let header = |name| head.as_ref().and_then(|head| head.header(name));
        if header("x-amz-object-lock-legal-hold") == Some("ON") {
            let reason =
                "under an Object Lock legal hold; a later backup deletes it once the hold is removed";
            return (Obstacle::LegalHold, reason.to_owned());
        }
        let now = system_time().iso8601();
        if let Some(date) = header("x-amz-object-lock-retain-until-date").filter(|date| *date > now.as_str())
        {
            let reason = format!(
                "under Object Lock retention until {date}; a backup after that date deletes it if the credentials have s3:DeleteObjectVersion"
            );
            return (Obstacle::RetentionPeriod, reason);
        }
        let reason = format!(
            "its version cannot be deleted: {refusal}. Either Object Lock protects it, or the credentials lack \
             s3:DeleteObjectVersion"
        );
        (Obstacle::Denied, reason)
    }
}

fn is_visible(versions: &[ObjectVersion]) -> bool {
    versions.iter().any(|it| it.is_latest && !it.is_delete_marker)
}
