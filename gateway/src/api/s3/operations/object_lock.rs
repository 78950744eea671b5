//! Object lock: bucket configuration, retention periods and legal holds. This module checks only the caller's
//! permissions. Whether a lock may be removed or shortened is decided by the command
//! (`ullage_model::namespace::lock`).

use super::bucket_documents;
use super::operation::Support::Yes;
use super::operation::{Handler, OnBucket, Operation, Work, document, respond, respond_without_body};
use super::read::lookup_version;
use super::versioning::update_error;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Get, Put};
use crate::s3_errors::s3_error;
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_model::namespace::lock::{ChangeLock, LockChange, Removal, Retention};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::{Extras, Metadata};
use ullage_model::rejection::LockProblem;
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::time;
use ullage_s3_protocol::metadata::Headers;
use ullage_s3_protocol::object_lock::{
    HOLDS, LEGAL_HOLD, MODE, RequestedLock, UNTIL, configuration_document, legal_hold_name,
    parse_configuration, read_retention, retention_mode_name,
};
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions, VersionActions};
use ullage_s3_protocol::requests::{BucketRequest, ObjectRequest};
use ullage_s3_protocol::versioning::{format_version_id, version_name};
use ullage_s3_protocol::xml::{Element, XmlWriter};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("returns ObjectLockConfigurationNotFoundError if object lock is not enabled"),

        work: Work::Handler(&OnBucket(
            Action::GetBucketObjectLockConfiguration,
            |call, body, it| respond_without_body(body, get_configuration(call, it)),
        )),
        ..Operation::new("GetObjectLockConfiguration", Get.bucket(&["object-lock"]))
    },
    Operation {
        support: Yes(
            "see [object-lock.md](../using-s3/object-lock.md); can also be enabled on an existing bucket that has versioning enabled",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(
            Action::PutBucketObjectLockConfiguration,
            |call, body, it| respond(put_configuration(call, body, it)),
        )),
        ..Operation::new("PutObjectLockConfiguration", Put.bucket(&["object-lock"]))
    },
    Operation {
        support: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| RequiredPermissions::Of(vec![need(Action::GetObjectRetention, it)]),
            perform: |call, body, it| respond_without_body(body, get_retention(call, it)),
        }),
        ..Operation::new("GetObjectRetention", Get.object(&["retention"]))
    },
    Operation {
        support: Yes("`versionId`, both modes, `x-amz-bypass-governance-retention`"),
        parameters: &["versionId"],
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            // Authorization depends on the retention in the body.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond(put_retention(call, body, it)),
        }),
        ..Operation::new("PutObjectRetention", Put.object(&["retention"]))
    },
    Operation {
        support: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| RequiredPermissions::Of(vec![need(Action::GetObjectLegalHold, it)]),
            perform: |call, body, it| respond_without_body(body, get_legal_hold(call, it)),
        }),
        ..Operation::new("GetObjectLegalHold", Get.object(&["legal-hold"]))
    },
    Operation {
        support: Yes("`versionId`"),
        parameters: &["versionId"],
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            // Authorization depends on the legal hold status in the body.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond(put_legal_hold(call, body, it)),
        }),
        ..Operation::new("PutObjectLegalHold", Put.object(&["legal-hold"]))
    },
];

/// Each document has at most five short elements.
const BODY_BYTES_MAX: u64 = 8 * 1024;

const BYPASS: &str = "x-amz-bypass-governance-retention";

fn check_future(call: &Call<'_>, name: &str, retention: Option<Retention>) -> Result<()> {
    match retention.map(|it| time(it.until)) {
        Some(until) if until.0 <= call.request.now.0 => Err(S3Error::argument(
            name,
            &until.iso8601(),
            "The retain until date must be in the future!",
        )),
        _ => Ok(()),
    }
}

/// Fails unless the bucket has object lock enabled. Reloads the bucket before failing, in case another
/// gateway has just enabled it.
async fn require_enabled(call: &Call<'_>, bucket: &Bucket) -> Result<()> {
    if bucket.features.lock.is_some() {
        return Ok(());
    }
    let settings = call.store.settings_cache();
    settings.invalidate_bucket(&bucket.name);
    match settings
        .bucket(&bucket.name)
        .await
        .map_err(s3_error)?
        .features
        .lock
    {
        Some(_) => Ok(()),
        None => Err((&LockProblem::NotEnabled).into()),
    }
}

/// Returns whether the request sets the header to bypass governance retention and `actor` is allowed to do
/// so. Without the permission the header is ignored, because some clients always send it.
pub(super) async fn bypasses_governance(
    call: &Call<'_>,
    actor: Actor,
    bucket: &Bucket,
    key: &str,
) -> Result<bool> {
    if bucket.features.lock.is_none()
        || !call
            .request
            .head
            .amz(BYPASS)?
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        return Ok(false);
    }
    // If the caller's settings are even newer than those of `actor`, the command is rejected and the request
    // is authorized again.
    let caller = if actor == call.caller.actor {
        call.caller.clone()
    } else {
        call.reload_caller().await?
    };
    let need = RequiredPermission::object(Action::BypassGovernanceRetention, &bucket.name, key);
    Ok(call.require(&caller, bucket, &need).is_ok())
}

/// Adds the version's object lock headers that the caller is allowed to read.
pub(super) fn describe(call: &Call<'_>, bucket: &Bucket, key: &str, extras: &Extras, headers: &mut Headers) {
    let may = |action| {
        call.require(
            &call.caller,
            bucket,
            &RequiredPermission::object(action, &bucket.name, key),
        )
        .is_ok()
    };
    if let Some(retention) = extras.retention.filter(|_| may(Action::GetObjectRetention)) {
        headers.push((MODE, retention_mode_name(retention.mode).to_owned()));
        headers.push((UNTIL, time(retention.until).iso8601()));
    }
    if let Some(is_on) = extras.legal_hold.filter(|_| may(Action::GetObjectLegalHold)) {
        headers.push((LEGAL_HOLD, legal_hold_name(is_on).to_owned()));
    }
}

fn need(action: Action, request: &ObjectRequest) -> RequiredPermission {
    let (bucket, key, version) = request.as_parts();
    RequiredPermission::version(VersionActions::same(action), bucket, key, version)
}

async fn get_configuration(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let Some(lock) = bucket_documents::fresh_bucket(call, &request.bucket)
        .await?
        .features
        .lock
    else {
        return Err(S3Error::from(ErrorCode::ObjectLockConfigurationNotFoundError)
            .with("BucketName", &request.bucket));
    };
    Ok(Reply::xml(configuration_document(lock)))
}

async fn put_configuration(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let lock = parse_configuration(&body.document().await?)?;
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        Ok(call
            .store
            .configure_lock(actor, bucket_ref(&bucket), lock)
            .await?)
    });
    audited(call, &request.bucket, result.map_err(operation_error).boxed()).await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// Returns the retention or the legal hold of a version, as selected by `part`.
async fn lock_setting<T>(
    call: &Call<'_>,
    request: &ObjectRequest,
    part: fn(&Extras) -> Option<T>,
) -> Result<T> {
    let lookup = lookup_version(call, "GET", request.as_parts(), None).await;
    match &lookup {
        Ok((_, bucket)) => require_enabled(call, bucket).await?,
        Err(_) => require_enabled(call, &*call.bucket(&request.bucket).await?).await?,
    }
    part(lookup?.0.version.metadata.extras()).ok_or_else(|| ErrorCode::NoSuchObjectLockConfiguration.into())
}

async fn get_retention(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let retention = lock_setting(call, request, |it| it.retention).await?;
    Ok(Reply::xml(XmlWriter::document("Retention", |xml| {
        xml.text("Mode", retention_mode_name(retention.mode));
        xml.text("RetainUntilDate", &time(retention.until).iso8601());
    })))
}

async fn get_legal_hold(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let is_on = lock_setting(call, request, |it| it.legal_hold).await?;
    Ok(Reply::xml(XmlWriter::document("LegalHold", |xml| {
        xml.text("Status", legal_hold_name(is_on))
    })))
}

/// Parses the body of a retention or legal hold update. Some clients name the root element after its type in
/// the API reference.
async fn parse_update(
    call: &Call<'_>,
    body: Body<'_>,
    request: &ObjectRequest,
    root: &str,
) -> Result<Element> {
    call.require_bucket(&request.bucket).await?;
    let document = body.document().await?;
    Element::parse(&document, &format!("ObjectLock{root}")).or_else(|_| Element::parse(&document, root))
}

async fn put_retention(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    let root = parse_update(call, body, request, "Retention").await?;
    let retention = read_retention(&root)?;
    check_future(call, "RetainUntilDate", retention)?;
    let mut need = need(Action::PutObjectRetention, request);
    need.details.retention = retention;
    change(call, request, need, |removal| {
        LockChange::Retention(retention, removal)
    })
    .await
}

async fn put_legal_hold(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    let root = parse_update(call, body, request, "LegalHold").await?;
    let is_on = root.only(&["Status"])?.required("Status")?.one_of(HOLDS)?;
    let mut need = need(Action::PutObjectLegalHold, request);
    need.details.legal_hold = Some(is_on);
    change(call, request, need, |_| LockChange::LegalHold(is_on)).await
}

async fn change(
    call: &Call<'_>,
    request: &ObjectRequest,
    need: RequiredPermission,
    to: impl Fn(Removal) -> LockChange + Send + Sync,
) -> Result<Reply> {
    let (name, key, version_id) = request.as_parts();
    let version = version_name(version_id)?;
    let (needs, to) = ([need], &to);
    let changed =
        call.run_authorized_change(name, (key, version), &needs, |actor, bucket, seen| async move {
            let bypass = bypasses_governance(call, actor, &bucket, key).await?;
            let change = ChangeLock {
                actor,
                bucket: bucket_ref(&bucket),
                key: key.to_owned(),
                version,
                seen,
                change: to(Removal {
                    now: call.store.wall(),
                    bypass,
                }),
            };
            Ok(call.store.change_lock(change).await?)
        });
    match changed.await {
        Ok(changed) => Ok(Reply::empty(StatusCode::OK).with_version(format_version_id(changed))),
        Err(error) => Err(call
            .hide_not_found_for(&needs, update_error(error, "PUT", key, version_id))
            .await),
    }
}

pub(super) async fn apply(
    lock: &RequestedLock,
    call: &Call<'_>,
    bucket: &Bucket,
    metadata: &mut Metadata,
) -> Result<()> {
    if lock.locks() {
        require_enabled(call, bucket).await?;
        check_future(call, UNTIL, lock.retention)?;
    } else if bucket.features.lock.is_none() {
        // Some clients send a legal hold of `OFF` to every bucket.
        return Ok(());
    }
    metadata.change_extras(|it| (it.retention, it.legal_hold) = (lock.retention, lock.legal_hold));
    Ok(())
}
