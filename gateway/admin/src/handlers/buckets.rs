//! Bucket administration: exact usage, settings and quotas.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use serde_json::Value;
use std::future::Future;
use std::sync::Arc;
use tracing::info;
use ullage_admin_api::buckets::{
    Bucket, BucketDetails, BucketPage, BucketQuota, BucketSettingsUpdate, GetBucket, ListBuckets, SetBucket,
    SetBucketQuota,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway::api::limits::ADMIN_PAGE_BUCKETS;
use ullage_gateway::api::s3::operations::{BucketPolicy, default_class};
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::{Bucket as Settings, bucket_ref};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::STALE_SETTINGS_RETRIES;
use ullage_model::ids::AccountId;
use ullage_model::namespace::rows::{BucketAccess, BucketDocumentKind, BucketRow, Quota};
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::S3Error;
use ullage_s3_protocol::names::{check_bucket_name, check_new_bucket_name};

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListBuckets => list),
    handler!(GetBucket => get),
    handler!(SetBucket => set),
    handler!(SetBucketQuota => set_quota),
];

async fn list(call: &Call, ListBuckets { after }: ListBuckets) -> Result<BucketPage> {
    let (rows, more) = call
        .store
        .buckets(String::new(), after, ADMIN_PAGE_BUCKETS)
        .await?;
    let next = rows.last().map(|row| row.name.clone()).filter(|_| more);
    let usage = call.store.usage_of(rows.iter().map(|row| row.bucket).collect());
    let with_usage = rows.into_iter().zip(usage.await?);
    Ok(BucketPage {
        buckets: with_usage.map(|(row, usage)| Bucket::new(row, usage)).collect(),
        next,
    })
}

async fn get(call: &Call, request: GetBucket) -> Result<BucketDetails> {
    show(call, &request.bucket).await
}

/// Returns the current details of a bucket.
async fn show(call: &Call, name: &str) -> Result<BucketDetails> {
    let row = find(call, name).await?;
    let usage = call.store.usage(row.bucket).await?;
    let policy = call
        .store
        .bucket_document(&row, BucketDocumentKind::Policy)
        .await?;
    let settings = call.store.settings_cache().look_up_bucket(name).await?;
    Ok(BucketDetails {
        recreated_principals: settings.recreated_principals.iter().cloned().collect(),
        storage_class: default_class::of_write(None, &settings).to_owned(),
        bucket: Bucket::new(row, usage),
        policy: policy.map(|text| {
            serde_json::from_str(&ullage_s3_policy::quote_inexact_numbers(&text))
                .unwrap_or(Value::String(text))
        }),
    })
}

async fn set(call: &Call, request: SetBucket) -> Result<BucketDetails> {
    let name = request.bucket.as_str();
    let BucketSettingsUpdate {
        versioning,
        policy,
        storage_class,
    } = request.body;
    check_bucket_name(name)?;
    let policy = match &policy {
        Some(document) => {
            let account = match call.store.settings_cache().bucket(name).await {
                Err(Error::Rejected(Rejection::NoSuchBucket)) => AccountId::FIRST,
                found => found?.account(),
            };
            Some(BucketPolicy::read(&call.store, (account, name), document.get().as_bytes()).await?)
        }
        None => None,
    };
    let class_document = match &storage_class {
        Some(class) => default_class::validate(&call.store, class).await?,
        None => None,
    };
    // The generic audit record for the request lacks these values, because they are in the body.
    let line = AuditLine::new(|outcome| {
        let policy = policy.is_some();
        info!(target: AUDIT, user = call.name, bucket = name, ?versioning, policy, ?storage_class, outcome, "bucket settings change");
    });
    let set = async {
        create_if_missing(call, name).await?;
        let (store, actor) = (&call.store, call.caller.actor);
        if storage_class.is_some() {
            let (kind, document) = (BucketDocumentKind::StorageClass, &class_document);
            let set = |bucket: Arc<Settings>| async move {
                let set = store.set_bucket_document(actor, bucket_ref(&bucket), kind, document.clone());
                Ok(set.await?)
            };
            with_current_settings(call, name, set).await?;
        }
        if let Some(versioning) = versioning {
            let set = |bucket: Arc<Settings>| async move {
                Ok(store
                    .set_versioning(actor, bucket_ref(&bucket), versioning.into())
                    .await?)
            };
            with_current_settings(call, name, set).await?;
        }
        if let Some(policy) = &policy {
            let set = |bucket: Arc<Settings>| async move { policy.set(store, actor, &bucket).await };
            with_current_settings(call, name, set).await?;
        }
        Ok(())
    };
    line.during(set, |error: &AdminError| error.code).await?;
    show(call, name).await
}

/// Creates the bucket unless it already exists.
async fn create_if_missing(call: &Call, name: &str) -> Result<()> {
    match call.store.settings_cache().bucket(name).await {
        Err(Error::Rejected(Rejection::NoSuchBucket)) => {}
        found => return Ok(found.map(drop)?),
    }
    check_new_bucket_name(name)?;
    let access = BucketAccess::default();
    let created = call
        .store
        .create_bucket(call.caller.actor, name, &call.shared.config.region, access);
    match created.await {
        // A concurrent request created it first.
        Err(Error::Rejected(Rejection::BucketExists { .. })) => Ok(()),
        created => Ok(created.map(drop)?),
    }
}

/// Calls `change` with the bucket's current settings, and retries a limited number of times if they change
/// concurrently.
async fn with_current_settings<F>(call: &Call, name: &str, change: impl Fn(Arc<Settings>) -> F) -> Result<()>
where
    F: Future<Output = std::result::Result<(), PutError<S3Error>>>,
{
    let mut tries = 0;
    loop {
        let bucket = call.store.settings_cache().bucket(name).await?;
        match change(bucket).await {
            Ok(()) => return Ok(()),
            Err(PutError::Failed(Error::StaleSettings)) if tries < STALE_SETTINGS_RETRIES => tries += 1,
            Err(PutError::Failed(error)) => return Err(error.into()),
            Err(PutError::Rejected(error)) => return Err(error.into()),
        }
    }
}

async fn set_quota(call: &Call, request: SetBucketQuota) -> Result<BucketDetails> {
    let (name, BucketQuota { bytes, objects }) = (request.bucket.as_str(), request.body);
    let row = find(call, name).await?;
    // The generic audit record for the request lacks these values, because they are in the body.
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, bucket = name, ?bytes, ?objects, outcome, "bucket quota change");
    });
    let set = async { Ok(call.store.set_quota(&row, Quota { bytes, objects }).await?) };
    line.during(set, |error: &AdminError| error.code).await?;
    show(call, name).await
}

/// Looks up a bucket by name, bypassing the cache.
async fn find(call: &Call, name: &str) -> Result<BucketRow> {
    // The name itself sorts first among all names that have it as a prefix.
    let (rows, _) = call.store.buckets(name.to_owned(), None, 1).await?;
    let row = rows.into_iter().find(|row| row.name == name);
    row.ok_or_else(|| AdminError::not_found(format!("bucket {name:?} does not exist")))
}
