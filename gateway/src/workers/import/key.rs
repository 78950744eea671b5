//! Makes the versions of one key equal to the source's, or reports how they differ.
//!
//! A new version always becomes the newest of its key. Versions are therefore copied oldest first. If one is copied
//! late, for example after it was restored from an archive, the newer ones are then moved in front of it.

use super::bucket::BucketImport;
use super::copy;
use super::cross_check::{head, version_id};
use super::deletions;
use super::failure::{Failure, Result};
use super::listing::{History, Listing, NULL, VERSIONS_PER_KEY_MAX, Version};
use super::lock;
use super::metadata::{SourceObject, TagsAndLock, difference};
use http::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use tokio::sync::OnceCell;
use ullage_gateway_core::data::get::ObjectName;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::DeleteRequest;
use ullage_model::ids::{REPLACED_ID_PREFIX, VersionName};
use ullage_model::namespace::import::{Amount, ImportCommand, PassKind, ReportEntry};
use ullage_model::namespace::request::{Actor, Conditions};

/// A longer history is not listed again for each version that fails, which would take quadratic time. The final pass
/// still reports those versions.
const RELISTED_VERSIONS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct KeyOutcome {
    pub(super) problems: Vec<ReportEntry>,
    /// The bytes that were read from the source, including those of failed attempts.
    pub(super) bytes_read: u64,
}

/// Returns whether the listings of a key agree.
pub(super) fn is_in_sync(source: &History, local: &History) -> bool {
    let mut pairs = source.versions.iter().zip(&local.versions);
    source.omitted == 0
        && source.problem.is_none()
        && source.versions.len() == local.versions.len()
        && pairs.all(|(source, local)| source.identity() == local.identity() && source.has_copy(local))
}

pub(super) async fn reconcile(
    bucket: &BucketImport,
    source: &History,
    local: &History,
) -> Result<KeyOutcome> {
    let (key, read) = (source.key.as_str(), AtomicU64::new(0));
    let mut problems = Vec::new();
    if source.omitted > 0 {
        let reason = format!(
            "its oldest {} versions exceed the limit of {VERSIONS_PER_KEY_MAX} imported versions per key",
            source.omitted
        );
        problems.push(ReportEntry::new(&bucket.name, key, "", &reason));
    }
    if let Some(reason) = &source.problem {
        problems.push(ReportEntry::new(&bucket.name, key, "", reason));
    }
    let mut record = |version: &Version, result: Result<()>| match result {
        // A source that is in use changes all the time, and the next pass catches up.
        Err(Failure::Changed) if bucket.job.kind == PassKind::Copy => Ok(()),
        Err(failure @ (Failure::Changed | Failure::UnreadablePart | Failure::Problem(_))) => {
            problems.push(ReportEntry::new(
                &bucket.name,
                key,
                &version.id,
                &failure.to_string(),
            ));
            Ok(())
        }
        result => result,
    };
    let listed: BTreeSet<VersionName> = source.versions.iter().map(Version::name).collect();
    let relisted = OnceCell::new();
    let mut copies = BTreeMap::new();
    let mut has_kept_version = false;
    for (position, version) in local.versions.iter().enumerate() {
        let name = version.name();
        if listed.contains(&name) {
            copies.insert(name, (position, version));
        } else if version.is_delete_marker && has_kept_version && source.versions.is_empty() {
            // The source omits the whole key. Without the marker, the version that was kept would become visible.
            record(version, Err(Failure::Changed))?;
        } else {
            let result = Box::pin(remove_unlisted(SourceObject { bucket, key, version }, &relisted)).await;
            has_kept_version |= result.is_err() && !bucket.job.is_verification();
            record(version, result)?;
        }
    }
    // A copy is in order if it is at this position or later.
    let mut next_position = 0;
    for version in &source.versions {
        let object = SourceObject { bucket, key, version };
        let result = match copies.get(&version.name()) {
            Some((position, copy)) if *position >= next_position && version.has_copy(copy) => {
                next_position = position + 1;
                bucket
                    .job
                    .with_retries(&bucket.name, || compare_metadata(object))
                    .await
            }
            Some(_) if bucket.job.is_verification() => {
                differs("its size, ETag, date or order differs from the source")
            }
            None if bucket.job.is_verification() => differs("it is missing from this store"),
            Some((_, copy)) if version.has_copy(copy) => {
                next_position = usize::MAX;
                bucket
                    .job
                    .with_retries(&bucket.name, || make_newest(object))
                    .await
            }
            copy => import(object, source, copy.is_some(), &read)
                .await
                .inspect(|()| next_position = usize::MAX),
        };
        record(version, result)?;
    }
    Ok(KeyOutcome {
        problems,
        bytes_read: read.into_inner(),
    })
}

fn differs(reason: &str) -> Result<()> {
    Err(Failure::Problem(reason.to_owned()))
}

async fn import(
    object: SourceObject<'_>,
    history: &History,
    has_old_copy: bool,
    read: &AtomicU64,
) -> Result<()> {
    let job = &object.bucket.job;
    if has_old_copy {
        deletions::check_replacement(object.bucket)?;
    }
    // A `null` version replaces its predecessor atomically.
    if has_old_copy && object.version.name() != VersionName::Null {
        job.with_retries(&object.bucket.name, || delete(object)).await?;
    }
    let copied = copy::version(object, read).await;
    if matches!(copied, Err(Failure::Changed))
        && history.versions.len() <= RELISTED_VERSIONS_MAX
        && is_still_listed(object).await?
    {
        return differs("the source lists it, but does not return it with the listed size and ETag");
    }
    copied?;
    job.tracker.update(|progress| {
        progress.copied += Amount {
            versions: 1,
            bytes: object.version.bytes,
        }
    });
    Ok(())
}

async fn is_still_listed(SourceObject { bucket, key, version }: SourceObject<'_>) -> Result<bool> {
    let history = Listing::one_key(&bucket.job, &bucket.source, key).await?;
    Ok(history
        .versions
        .iter()
        .any(|it| it.id == version.id && it.has_copy(version)))
}

async fn make_newest(object: SourceObject<'_>) -> Result<()> {
    let job = &object.bucket.job;
    let command = ImportCommand::MakeNewest {
        run: job.run,
        bucket: object.bucket.local().await?.bucket,
        key: object.key.to_owned(),
        version: object.version.name(),
    };
    job.store.change_import(command).await?;
    compare_metadata(object).await
}

/// Deletes a version that the source does not list. A degraded store may omit versions from a listing, so the source
/// must confirm that the version is gone.
async fn remove_unlisted(object: SourceObject<'_>, relisted: &OnceCell<BTreeSet<VersionName>>) -> Result<()> {
    let job = &object.bucket.job;
    if job.is_verification() {
        return differs("the source does not have it");
    }
    deletions::check_deletion(object.bucket, object.version).await?;
    let has_replaced_id = object.version.id.starts_with(REPLACED_ID_PREFIX);
    // HEAD proves nothing about an ID that the source never issued, and some stores return 404 for a delete marker.
    if has_replaced_id || object.version.is_delete_marker {
        let names = relisted.get_or_try_init(|| existing_versions(object)).await?;
        if names.contains(&object.version.name()) {
            return Err(Failure::Changed);
        }
    }
    let remove = || async {
        match job
            .source
            .client
            .call(&object.request(Method::HEAD))
            .await
            .map_err(Failure::from)
        {
            // The source rejects an ID that the import had to replace as malformed.
            Err(failure) if failure.status() == Some(400) && has_replaced_id => delete(object).await,
            Err(failure) if failure.status() == Some(404) => delete(object).await,
            // Status 405 means that the delete marker exists.
            Err(failure) if failure.status() != Some(405) => Err(failure),
            _ => Err(Failure::Changed),
        }
    };
    job.with_retries(&object.bucket.name, remove).await?;
    job.tracker.update(|progress| progress.deleted += 1);
    Ok(())
}

/// Returns the versions in a new listing of the key. Fails if HEAD shows that this listing is incomplete.
async fn existing_versions(
    SourceObject { bucket, key, .. }: SourceObject<'_>,
) -> Result<BTreeSet<VersionName>> {
    let history = Listing::one_key(&bucket.job, &bucket.source, key).await?;
    let current = head(&bucket.job, &bucket.source, key, None).await?;
    // SeaweedFS reports a `null` version for the name of a directory.
    let id = current.as_ref().map(version_id).filter(|id| *id != NULL);
    let omits_version = id.is_some_and(|id| history.versions.iter().all(|it| it.id != id));
    let omits_marker = current.is_none() && history.current_object().is_some();
    if omits_version || omits_marker {
        return Err(Failure::Changed);
    }
    Ok(history.versions.iter().map(Version::name).collect())
}

async fn delete(object: SourceObject<'_>) -> Result<()> {
    let local = object.bucket.local().await?;
    let request = DeleteRequest {
        actor: Actor::ROOT,
        bucket: bucket_ref(&local),
        key: object.key.to_owned(),
        version: Some(object.version.name()),
        conditions: Conditions::default(),
    };
    object.bucket.job.store.delete(request).await?;
    Ok(())
}

/// Updates or reports the attributes that can change without a new version.
async fn compare_metadata(object: SourceObject<'_>) -> Result<()> {
    let SourceObject { bucket, key, version } = object;
    if version.is_delete_marker || !bucket.compares_metadata() {
        return Ok(());
    }
    let (job, local) = (&bucket.job, bucket.local().await?);
    let name = ObjectName {
        bucket: local.bucket,
        key: key.to_owned(),
        version: Some(version.name()),
        request_id: 0,
    };
    let Some(copy) = job.store.head(&local, &name).await?.found() else {
        return differs("it is missing from this store");
    };
    if version.tags_and_lock.as_deref() == Some(&TagsAndLock::of(&copy.version.metadata)) {
        return Ok(());
    }
    let response = object.open(Method::HEAD, None).await?;
    let (mut metadata, _) = object.metadata(&Method::HEAD, response.headers()).await?;
    if job.is_verification() && lock::has_event_hold(response.headers()) {
        lock::ignore_retention_date(&mut metadata, &copy.version.metadata);
    }
    match difference(&metadata, &copy.version.metadata) {
        None => {}
        Some(attribute) if job.is_verification() => {
            differs(&format!("it differs from the source in its {attribute}"))?
        }
        Some(_) => {
            let (run, now) = (job.run, job.shared.clock.wall());
            let command = ImportCommand::SetMetadata {
                run,
                bucket: name.bucket,
                key: name.key,
                version: version.name(),
                metadata,
                now,
            };
            job.store.change_import(command).await?;
        }
    }
    Ok(())
}
