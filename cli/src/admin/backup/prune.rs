//! `--keep` for a bucket: deletes older backups so that their space is freed.
//!
//! In a versioned bucket a plain DELETE only adds a delete marker, so each version is deleted by its ID. If
//! the store rejects that (Object Lock, or credentials without `s3:DeleteObjectVersion`), the backup gets a
//! delete marker, so that a lifecycle rule for noncurrent versions can expire it, and is reported as
//! retained. Later runs retry such hidden backups. A lock is never bypassed. Stores that cannot list versions
//! in S3's format (R2, Google Cloud Storage) get plain DELETEs.

use super::name::BackupName;
use reqwest::Method;
use std::collections::BTreeMap;
use ullage_s3_client::{Client, Error, ObjectVersion, Request};

#[derive(Default)]
pub(super) struct PruneResult {
    pub(super) deleted: Vec<String>,
    /// Backups that still use space, with the reason.
    pub(super) retained: BTreeMap<String, String>,
}

/// The backups of one cluster under one prefix.
pub(super) struct Backups<'a> {
    pub(super) client: &'a Client,
    pub(super) bucket: &'a str,
    pub(super) prefix: &'a str,
    /// The backup that was just created.
    pub(super) newest: &'a BackupName,
}

impl Backups<'_> {
    pub(super) async fn prune(&self, keep: u32) -> Result<PruneResult, Error> {
        let listed = self
            .client
            .list_versions(self.bucket, self.prefix, |key| self.is_backup(key));
        match listed.await {
            Ok(versions) => self.prune_versions(versions, keep).await,
            Err(error) if error.is_transient() => Err(error),
            Err(error) => self.prune_keys(keep, &error).await,
        }
    }

    fn is_backup(&self, key: &str) -> bool {
        let name = key.strip_prefix(self.prefix);
        name.is_some_and(|name| self.newest.is_same_cluster(name))
    }

    async fn prune_keys(&self, keep: u32, listing_error: &Error) -> Result<PruneResult, Error> {
        let keys = self
            .client
            .list_keys(self.bucket, self.prefix, |key| self.is_backup(key));
        let names = keys
            .await?
            .into_iter()
            .map(|key| key[self.prefix.len()..].to_owned());
        let mut pruned = PruneResult::default();
        for name in self.newest.expired(names, keep) {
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

    async fn prune_versions(&self, versions: Vec<ObjectVersion>, keep: u32) -> Result<PruneResult, Error> {
        let mut backups = BTreeMap::<String, Vec<ObjectVersion>>::new();
        for version in versions {
            let name = version.key[self.prefix.len()..].to_owned();
            backups.entry(name).or_default().push(version);
        }
        // A hidden backup does not count towards `keep`. It is left alone while it is among the newest,
        // because the operator may still want to undo its deletion.
        let visible = backups.iter().filter(|(_, versions)| is_visible(versions));
        let surplus = self.newest.expired(visible.map(|(name, _)| name.clone()), keep);
        let old = self.newest.expired(backups.keys().cloned(), keep);
        let mut pruned = PruneResult::default();
        for (name, versions) in backups {
            let expired = if is_visible(&versions) { &surplus } else { &old };
            if expired.binary_search(&name).is_err() {
                continue;
            }
            match self.delete_versions(&name, versions).await? {
                None => pruned.deleted.push(name),
                Some(reason) => drop(pruned.retained.insert(name, reason)),
            }
        }
        Ok(pruned)
    }

    /// Deletes all versions of a backup, or returns why one of them remains.
    async fn delete_versions(
        &self,
        name: &str,
        mut versions: Vec<ObjectVersion>,
    ) -> Result<Option<String>, Error> {
        let was_visible = is_visible(&versions);
        // Delete the current version last, so that a rejected delete does not expose an older version.
        versions.sort_by_key(|version| version.is_latest);
        for version in &versions {
            let request = self
                .request(Method::DELETE, name)
                .query("versionId", &version.version_id);
            let refusal = match self.client.call(&request).await {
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
        let response = self.client.call(&self.request(Method::DELETE, name)).await?;
        Ok(response.header("x-amz-delete-marker") == Some("true"))
    }

    /// Describes the lock that protects a version, if the credentials may read it. Otherwise quotes the
    /// store's error.
    async fn explain(&self, name: &str, version: &ObjectVersion, refusal: &Error) -> String {
        let request = self
            .request(Method::HEAD, name)
            .query("versionId", &version.version_id);
        let head = self.client.call(&request).await.ok();
        let header = |name| head.as_ref().and_then(|head| head.header(name));
        if header("x-amz-object-lock-legal-hold") == Some("ON") {
            return "under an Object Lock legal hold; a later backup deletes it once the hold is removed"
                .to_owned();
        }
        match header("x-amz-object-lock-retain-until-date") {
            Some(date) => format!(
                "under Object Lock retention until {date}; a backup after that date deletes it if the credentials have s3:DeleteObjectVersion"
            ),
            None => format!(
                "its version cannot be deleted: {refusal}. Either Object Lock protects it, or the credentials lack \
                 s3:DeleteObjectVersion"
            ),
        }
    }

    fn request(&self, method: Method, name: &str) -> Request {
        Request::new(method, self.bucket, &format!("{}{name}", self.prefix))
    }
}

fn is_visible(versions: &[ObjectVersion]) -> bool {
    versions.iter().any(|it| it.is_latest && !it.is_delete_marker)
}
