//! Checkout, an Ullage extension: a client confirms that it has downloaded an object intact, and the store
//! then deletes (releases) it. GetObject and HeadObject offer the release with a token. The client sends that
//! token to ReleaseObject, with a digest of the data that it received.

use super::encryption;
use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, respond_without_body};
use super::read::{WHOLE_OBJECT, lookup_version};
use crate::api::audit::{AUDIT, AuditLine};
use crate::api::s3::call::Call;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::route::Verb::{Get, Post};
use crate::s3_errors::s3_error;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::StreamExt as _;
use std::collections::BTreeMap;
use tracing::info;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::Offer;
use ullage_gateway_core::error::Error;
use ullage_model::fat::query::CheckoutPage;
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::namespace::rows::{BucketRow, VersionRow, Versioning};
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::checksum::{Checksum, ChecksumHasher};
use ullage_s3_protocol::requests::needs::{DELETE, READ, RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::requests::release::{
    AFTER, DIGEST, GetReleaseReceipts, PARAMETER, ReleaseObject, TOKEN, cheapest_algorithm, no_such_offer,
    stored_digest,
};
use ullage_s3_protocol::responses::{DeletionRecheck, receipts, released};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error, sse};

/// The number of vendors that are rechecked concurrently.
const RECHECK_CONCURRENCY: usize = 16;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "Ullage extension for checkout: [an object that has arrived is released](../using-s3/checkout.md#with-any-s3-client)",
        ),
        parameters: &["versionId"],
        headers: &[TOKEN, DIGEST],
        work: Work::Handler(&Handler {
            read: ReleaseObject::read,
            needs: |it| {
                let version = it.version_id.as_deref();
                RequiredPermissions::Of(vec![RequiredPermission::version(
                    READ, &it.bucket, &it.key, version,
                )])
            },
            perform: |call, body, it| respond_without_body(body, release(call, it)),
        }),
        ..Operation::new("ReleaseObject", Post.object(&[PARAMETER]))
    },
    Operation {
        support: Yes(
            "Ullage extension for checkout: returns [the vendors' receipts for a release](../using-s3/checkout.md#receipts) to the user who released the object",
        ),
        parameters: &[AFTER],
        work: Work::Handler(&Handler {
            read: GetReleaseReceipts::read,
            // The object has been deleted, and its bucket may have been too, so the handler authorizes by the
            // user who released it.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond_without_body(body, get_receipts(call, it)),
        }),
        ..Operation::new("GetReleaseReceipts", Get.object(&[PARAMETER]))
    },
];

/// Returns the permission needed to delete the version. In a versioned bucket, permanently deleting a version
/// is a separate action.
fn delete_permission(names: (&str, &str), versioning: Versioning, version: &str) -> RequiredPermission {
    let version = (versioning != Versioning::Off).then_some(version);
    RequiredPermission::version(DELETE, names.0, names.1, version)
}

/// Checks that the caller may release the object, so that it gets an error before it downloads the data.
async fn check_may_release(
    call: &Call<'_>,
    names: (&str, &str),
    (versioning, version): (Versioning, &str),
) -> Result<()> {
    call.require_identity()?;
    let needs = [delete_permission(names, versioning, version)];
    let allowed = call.run_authorized_for(names.0, &needs, |_, _| async { Ok(()) });
    allowed.await.map_err(operation_error)
}

/// Adds a release offer to the response of a read.
///
/// # Errors
/// AccessDenied if the caller may not delete the object; NotImplemented until the cluster upgrade is
/// finalized.
pub(super) async fn offer(
    call: &Call<'_>,
    names: (&str, &str),
    bucket: &BucketRow,
    version: &VersionRow,
    reply: &mut Reply,
) -> Result<()> {
    check_may_release(call, names, (bucket.versioning, &version.name().to_string())).await?;
    let user = call.caller.actor.user;
    let (id, sealed) = call.store.offer(
        user,
        names.1,
        (bucket.bucket, version.version, version.label.is_null()),
    );
    let token = format!("{id}.{}", URL_SAFE_NO_PAD.encode(sealed));
    reply.add_release_offer(&token, cheapest_algorithm(version).as_str());
    Ok(())
}

async fn release(call: &Call<'_>, request: &ReleaseObject) -> Result<Reply> {
    call.require_identity()?;
    let user = call.caller.actor.user;
    let offer = call
        .store
        .open_offer(request.id, user, &request.key, &request.sealed);
    let offer = offer.ok_or_else(no_such_offer)?;
    if call
        .store
        .checkout(offer.id, None)
        .await
        .map_err(s3_error)?
        .is_none()
    {
        let (bucket, outcome) = (&request.bucket, verify_and_release(call, request, offer));
        let line = AuditLine::new(|outcome| {
            info!(
                target: AUDIT,
                request_id = %format_args!("{:016X}", call.request_id),
                access_key = call.access_key.unwrap_or_default(),
                operation = call.operation,
                bucket,
                release = %offer.id,
                outcome,
                "object checked out and released by its user"
            );
        });
        line.during(outcome, |error| error.code().as_str()).await?;
    }
    // The object is released by now, and a 503 would tell the client that it is unchanged.
    let checkout = call.store.checkout(offer.id, None).await.map_err(|error| {
        tracing::warn!(%error, release = %offer.id, "cannot read the status of a release");
        ErrorCode::InternalError
    })?;
    let checkout = checkout.ok_or(ErrorCode::InternalError)?;
    Ok(released(offer.id, &checkout.row))
}

/// Releases the object if the client's digest matches it.
async fn verify_and_release(call: &Call<'_>, request: &ReleaseObject, offer: Offer) -> Result<()> {
    let names = (request.bucket.as_str(), request.key.as_str());
    let name = offer.name().to_string();
    let (found, bucket) = lookup_version(call, "POST", (names.0, names.1, Some(&name)), None)
        .await
        .map_err(|error| match error.code() {
            ErrorCode::NoSuchVersion | ErrorCode::NoSuchKey | ErrorCode::MethodNotAllowed => {
                object_replaced()
            }
            _ => error,
        })?;
    if bucket.bucket != offer.bucket {
        return Err(no_such_offer());
    }
    if found.version.version != offer.version {
        return Err(object_replaced());
    }
    // Policies know an imported version by its imported ID.
    let name = found.version.name().to_string();
    // Check the permission first, so that an unauthorized caller does not wait for the digest to be computed.
    check_may_release(call, names, (bucket.versioning, &name)).await?;
    let expected = match stored_digest(&found.version, request.digest.algorithm()) {
        Some(known) => known,
        None => compute_digest(call, &bucket, request, offer).await?,
    };
    if expected != request.digest {
        return Err(S3Error::new(
            ErrorCode::BadDigest,
            "The digest does not match the object. Nothing was released. Download the object again.",
        ));
    }
    let needs = [delete_permission(names, bucket.versioning, &name)];
    let checked_versioning = bucket.versioning;
    let released = call.run_authorized_for(names.0, &needs, |actor, bucket| async move {
        if (bucket.versioning == Versioning::Off) != (checked_versioning == Versioning::Off) {
            return Err(PutError::Failed(Error::StaleSettings));
        }
        let checkout = call.store.check_out(actor, bucket_ref(&bucket), (names.1, offer));
        Ok(checkout.await?)
    });
    released.await.map_err(|error| match error {
        PutError::Failed(Error::Rejected(Rejection::NoSuchVersion)) => object_replaced(),
        PutError::Failed(Error::Rejected(Rejection::Invalid(_))) => S3Error::new(
            ErrorCode::InvalidToken,
            "The release offer has expired. Nothing was released. Request the object again with x-ullage-release: offer.",
        ),
        error => operation_error(error),
    })
}

fn object_replaced() -> S3Error {
    S3Error::new(
        ErrorCode::PreconditionFailed,
        "The object was replaced or deleted after its release was offered. Nothing was released.",
    )
}

/// Reads the whole version to compute a digest that is not stored.
async fn compute_digest(
    call: &Call<'_>,
    bucket: &BucketRow,
    request: &ReleaseObject,
    offer: Offer,
) -> Result<Checksum> {
    call.progress.allow_early_response();
    let name = call.object_name(bucket, &request.key, Some(offer.name()));
    let object = call
        .store
        .open(bucket, name, WHOLE_OBJECT)
        .await
        .map_err(s3_error)?;
    let object = object
        .found()
        .filter(|object| object.version.version == offer.version);
    let mut object = object.ok_or_else(object_replaced)?;
    encryption::unlock(call, &mut object, sse::customer_key(call.request.head)?.as_ref())?;
    let mut digest = ChecksumHasher::new(request.digest.algorithm());
    let mut bytes = object.read(0, u64::MAX);
    while let Some(data) = bytes.next().await.map_err(s3_error)? {
        digest.update(&data);
    }
    Ok(digest.finish())
}

async fn get_receipts(call: &Call<'_>, request: &GetReleaseReceipts) -> Result<Reply> {
    call.require_identity()?;
    let found = call
        .store
        .checkout(request.id, request.after)
        .await
        .map_err(s3_error)?;
    let belongs_to_caller = |found: &CheckoutPage| {
        let row = &found.row;
        (call.caller.is_root() || row.user == call.caller.actor.user)
            && (&row.bucket, &row.key) == (&request.bucket, &request.key)
    };
    let Some(found) = found.filter(|found| belongs_to_caller(found)) else {
        return Err(S3Error::new(
            ErrorCode::NoSuchKey,
            "No such release: you have not released this object, or released it more than 30 days ago.",
        ));
    };
    let cluster = call.store.cluster().await.map_err(s3_error)?;
    let rechecks = recheck_vendors(call, &found).await?;
    Ok(receipts(cluster, request.id, &found, &rechecks))
}

/// Spot-checks the deletion receipts by requesting from each vendor one random copy that it has signed as
/// deleted.
async fn recheck_vendors(
    call: &Call<'_>,
    found: &CheckoutPage,
) -> Result<BTreeMap<VendorId, DeletionRecheck>> {
    let mut samples: BTreeMap<VendorId, CopyId> = BTreeMap::new();
    for receipt in &found.receipts {
        let random_index = call.shared.random.number() % (receipt.places.len().max(1) as u64);
        let position = usize::try_from(random_index)
            .ok()
            .and_then(|at| receipt.places.get(at));
        if let Some(copy) = position.and_then(|position| receipt.receipt.copies.get(usize::from(*position))) {
            samples.insert(receipt.vendor, *copy);
        }
    }
    let responses = samples.into_iter().map(|(vendor, copy)| async move {
        let response = call
            .store
            .recheck_deleted_copy(vendor, copy)
            .await
            .map_err(s3_error)?;
        Ok((vendor, response))
    });
    let responses: Vec<Result<_>> = futures::stream::iter(responses)
        .buffer_unordered(RECHECK_CONCURRENCY)
        .collect()
        .await;
    responses.into_iter().collect()
}
