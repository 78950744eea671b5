//! Buckets for operators: what they hold, exactly, and what they may hold.

use super::Call;
use super::error::{AdminError, Result};
use super::handlers::document;
use crate::api::audit::{AUDIT, AuditLine};
use crate::api::limits::ADMIN_PAGE_BUCKETS;
use crate::api::s3::S3Error;
use crate::api::s3::names::{check_bucket_name, check_new_bucket_name};
use crate::api::s3::operations::BucketPolicy;
use crate::data::put::PutError;
use crate::data::settings::{Bucket as Settings, bucket_ref};
use crate::error::Error;
use crate::limits::STALE_SETTINGS_RETRIES;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::future::Future;
use std::sync::Arc;
use tracing::info;
use ullage_model::namespace::identity::AccountId;
use ullage_model::namespace::rows::{
    BucketAccess, BucketDocumentKind, BucketRow, BucketUsageRow, Quota, Versioning,
};
use ullage_model::rejection::Rejection;
use ullage_model::units;

/// A bucket as a list shows it.
#[derive(Debug, Serialize)]
pub(super) struct Bucket {
    name: String,
    /// When it was made, in milliseconds since 1970.
    created_ms: u64,
    region: String,
    versioning: &'static str,
    /// Keys whose current version is no delete marker.
    objects: u64,
    /// Versions, old ones among them.
    versions: u64,
    delete_markers: u64,
    /// Plaintext bytes of all versions.
    bytes: u64,
    /// Open multipart uploads.
    uploads: u64,
    /// Plaintext bytes of their parts, which are not counted in `bytes`.
    part_bytes: u64,
    /// Of `bytes` and `part_bytes` together; `null`: none.
    quota_bytes: Option<u64>,
    /// Of `versions`; `null`: none.
    quota_objects: Option<u64>,
}

/// A bucket by itself: `/v1/buckets/{}`.
#[derive(Debug, Serialize)]
pub(super) struct OneBucket {
    #[serde(flatten)]
    bucket: Bucket,
    /// Its policy's document; `null`: none.
    policy: Option<Value>,
}

/// A page of `/v1/buckets`.
#[derive(Debug, Serialize)]
pub(super) struct Buckets {
    buckets: Vec<Bucket>,
    /// Give it as `after` for what follows.
    next: Option<String>,
}

/// What an operator sets: both bounds at once, `null` being none.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NewQuota {
    #[serde(default, deserialize_with = "units::bytes")]
    bytes: Option<u64>,
    objects: Option<u64>,
}

/// What an operator wants of a bucket. What is not said stays as it is.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WantedBucket {
    versioning: Option<WantedVersioning>,
    policy: Option<Box<RawValue>>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum WantedVersioning {
    Enabled,
    Suspended,
}

impl From<WantedVersioning> for Versioning {
    fn from(wanted: WantedVersioning) -> Self {
        match wanted {
            WantedVersioning::Enabled => Self::Enabled,
            WantedVersioning::Suspended => Self::Suspended,
        }
    }
}

impl Bucket {
    fn new(row: BucketRow, usage: BucketUsageRow) -> Self {
        Self {
            name: row.name,
            created_ms: row.created.0,
            region: row.region,
            versioning: match row.versioning {
                Versioning::Off => "off",
                Versioning::Enabled => "enabled",
                Versioning::Suspended => "suspended",
            },
            objects: usage.objects,
            versions: usage.versions,
            delete_markers: usage.delete_markers,
            bytes: usage.bytes,
            uploads: usage.uploads,
            part_bytes: usage.part_bytes,
            quota_bytes: row.quota.bytes,
            quota_objects: row.quota.objects,
        }
    }
}

/// All buckets, a page at a time.
pub(super) async fn list(call: &Call) -> Result<Buckets> {
    let after = call.parameter("after").map(str::to_owned);
    let (rows, more) = call
        .store
        .buckets(String::new(), after, ADMIN_PAGE_BUCKETS)
        .await?;
    let next = rows.last().map(|row| row.name.clone()).filter(|_| more);
    let usage = call.store.usage_of(rows.iter().map(|row| row.bucket).collect());
    let shown = rows.into_iter().zip(usage.await?);
    Ok(Buckets {
        buckets: shown.map(|(row, usage)| Bucket::new(row, usage)).collect(),
        next,
    })
}

/// One bucket as it is now.
pub(super) async fn show(call: &Call, name: &str) -> Result<OneBucket> {
    let row = find(call, name).await?;
    let usage = call.store.usage(row.bucket).await?;
    let policy = call
        .store
        .bucket_document(&row, BucketDocumentKind::Policy)
        .await?;
    Ok(OneBucket {
        bucket: Bucket::new(row, usage),
        policy: policy.map(|text| {
            serde_json::from_str(&crate::policy::quote_inexact_numbers(&text)).unwrap_or(Value::String(text))
        }),
    })
}

/// Makes a bucket if there is none of this name, gives it the settings that the document names, and shows it as it is
/// then. Nothing is made for a document that is refused.
pub(super) async fn set(call: &Call, name: &str, region: &str) -> Result<OneBucket> {
    let WantedBucket { versioning, policy } = document(call)?;
    check_bucket_name(name)?;
    let policy = match &policy {
        Some(document) => {
            let account = match call.store.directory().bucket(name).await {
                Err(Error::Rejected(Rejection::NoSuchBucket)) => AccountId::FIRST,
                found => found?.account(),
            };
            Some(BucketPolicy::read(&call.store, (account, name), document.get().as_bytes()).await?)
        }
        None => None,
    };
    // What the line of the request cannot say, because it stands in the document.
    let line = AuditLine::new(|outcome| {
        let policy = policy.is_some();
        info!(target: AUDIT, user = call.name, bucket = name, ?versioning, policy, outcome, "a bucket");
    });
    let set = async {
        make(call, name, region).await?;
        let (store, actor) = (&call.store, call.caller.actor);
        if let Some(versioning) = versioning {
            let set = |bucket: Arc<Settings>| async move {
                Ok(store
                    .set_versioning(actor, bucket_ref(&bucket), versioning.into())
                    .await?)
            };
            under_settings(call, name, set).await?;
        }
        if let Some(policy) = &policy {
            let set = |bucket: Arc<Settings>| async move { policy.set(store, actor, &bucket).await };
            under_settings(call, name, set).await?;
        }
        Ok(())
    };
    line.during(set, |error: &AdminError| error.code).await?;
    show(call, name).await
}

/// Makes a bucket, if there is none of this name.
async fn make(call: &Call, name: &str, region: &str) -> Result<()> {
    match call.store.directory().bucket(name).await {
        Err(Error::Rejected(Rejection::NoSuchBucket)) => {}
        found => return Ok(found.map(drop)?),
    }
    check_new_bucket_name(name)?;
    let access = BucketAccess::default();
    let made = call.store.create_bucket(call.caller.actor, name, region, access);
    match made.await {
        // Somebody else was first.
        Err(Error::Rejected(Rejection::BucketExists { .. })) => Ok(()),
        made => Ok(made.map(drop)?),
    }
}

/// Lets `change` have the bucket's present settings, and again when they changed under it, within bounds.
async fn under_settings<F>(call: &Call, name: &str, change: impl Fn(Arc<Settings>) -> F) -> Result<()>
where
    F: Future<Output = std::result::Result<(), PutError<S3Error>>>,
{
    let mut tries = 0;
    loop {
        let bucket = call.store.directory().bucket(name).await?;
        match change(bucket).await {
            Ok(()) => return Ok(()),
            Err(PutError::Failed(Error::StaleSettings)) if tries < STALE_SETTINGS_RETRIES => tries += 1,
            Err(PutError::Failed(error)) => return Err(error.into()),
            Err(PutError::Refused(error)) => return Err(error.into()),
        }
    }
}

/// Sets what a bucket may hold, and shows it as it is then.
pub(super) async fn set_quota(call: &Call, name: &str) -> Result<OneBucket> {
    let NewQuota { bytes, objects } = document(call)?;
    let row = find(call, name).await?;
    // What the line of the request cannot say, because it stands in the document.
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, bucket = name, ?bytes, ?objects, outcome, "a bucket's quota");
    });
    let set = async { Ok(call.store.set_quota(&row, Quota { bytes, objects }).await?) };
    line.during(set, |error: &AdminError| error.code).await?;
    show(call, name).await
}

/// The bucket of this name, whatever is cached.
async fn find(call: &Call, name: &str) -> Result<BucketRow> {
    // Of all names that begin with it, it is the first.
    let (rows, _) = call.store.buckets(name.to_owned(), None, 1).await?;
    let row = rows.into_iter().find(|row| row.name == name);
    row.ok_or_else(|| AdminError::not_found(format!("there is no bucket {name:?}")))
}

#[cfg(test)]
mod tests {
    use super::NewQuota;

    #[test]
    fn a_quota_is_a_number_a_text_or_none() {
        for (json, expected) in [
            (r#"{"bytes": 210000000}"#, Some(210_000_000)),
            (r#"{"bytes": 210000000.0, "objects": null}"#, Some(210_000_000)),
            (r#"{"bytes": "210 MB"}"#, Some(210_000_000)),
            (r#"{"bytes": null, "objects": 3}"#, None),
            ("{}", None),
        ] {
            let quota = serde_json::from_str::<NewQuota>(json);
            assert_eq!(quota.map(|quota| quota.bytes).ok(), Some(expected), "{json}");
        }
    }
}
