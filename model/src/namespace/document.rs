//! Bucket configuration documents, which the state machine stores but only gateways interpret. The exception is the
//! default storage class, which must name an existing class. A gateway's decisions are tied to the bucket's
//! settings version, which every change increments.

use crate::fat::query;
use crate::ids::BucketId;
use crate::limits::BUCKET_DOCUMENT_BYTES_MAX;
use crate::namespace::identity::{PolicyOwner, name_stamps};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::rows::{BucketDocumentKind, BucketDocumentRow};
use crate::namespace::{keys, revalidate};
use crate::rejection::{ObjectReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// Sets a document, or deletes it if `document` is `None`.
pub fn set(
    step: &mut Step<'_>,
    actor: Actor,
    bucket: BucketRef,
    kind: BucketDocumentKind,
    document: Option<&str>,
) -> Result<Reply, TransitionError> {
    if let Some(text) = document
        && !(1..=BUCKET_DOCUMENT_BYTES_MAX).contains(&text.len())
    {
        return Err(ObjectReason::DocumentLength { bytes: text.len() }.into());
    }
    let row = revalidate::check_write(step, actor, bucket)?;
    if let (BucketDocumentKind::StorageClass, Some(class)) = (kind, document) {
        query::class(step, class)?.ok_or_else(|| Rejection::NoSuchClass(class.to_owned()))?;
    }
    // Saving the same policy again extends it to the current holders of its names.
    let owner = PolicyOwner::Bucket(row.bucket);
    let has_new_stamp = match (kind, document) {
        (BucketDocumentKind::Policy, Some(_)) => name_stamps::stamp_policy(step, owner)?,
        (BucketDocumentKind::Policy, None) => name_stamps::set_of_policy(step, owner, 0)?,
        _ => false,
    };
    if !has_new_stamp && get(step, row.bucket, kind)?.as_deref() == document {
        return Ok(Reply::Done);
    }
    let key = keys::bucket_document(row.bucket, kind);
    let stored = document.map(str::to_owned).map(|text| BucketDocumentRow { text });
    step.put_or_delete(Column::Buckets, key, stored.as_ref());
    super::bucket::settings_changed(step, row)?;
    Ok(Reply::Done)
}

pub fn get(
    rows: &dyn Read,
    bucket: BucketId,
    kind: BucketDocumentKind,
) -> Result<Option<String>, StoreError> {
    let key = keys::bucket_document(bucket, kind);
    let row: Option<BucketDocumentRow> = rows.row(Column::Buckets, &key)?;
    Ok(row.map(|row| row.text))
}

/// Returns the documents of a bucket that gateways need to evaluate requests.
pub fn for_request_evaluation(
    rows: &dyn Read,
    bucket: BucketId,
) -> Result<Vec<(BucketDocumentKind, String)>, StoreError> {
    let mut found = Vec::new();
    for kind in BucketDocumentKind::ALL {
        if kind.affects_requests()
            && let Some(text) = get(rows, bucket, kind)?
        {
            found.push((kind, text));
        }
    }
    Ok(found)
}

/// Deletes the documents of a bucket that is being deleted.
pub(super) fn delete_all(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    name_stamps::set_of_policy(step, PolicyOwner::Bucket(bucket), 0)?;
    for kind in BucketDocumentKind::ALL {
        step.delete_if_present(Column::Buckets, keys::bucket_document(bucket, kind))?;
    }
    Ok(())
}
