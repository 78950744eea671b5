//! RenameObject, for one object or for all objects under a prefix. The gateway reads the objects and
//! evaluates conditions and policies against them. If any of them changes before the command is applied, the
//! command is rejected and the gateway starts over.

use super::copy_source::retry_on_change;
use super::operation::Support::Partly;
use super::operation::{Handler, Operation, Work, respond_without_body};
use super::requested_acl::is_owner_only;
use crate::api::limits::DELETES_IN_FLIGHT;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::call::errors::Attempt;
use crate::api::s3::route::Verb::Put;
use futures::{StreamExt as _, TryStreamExt as _};
use http::StatusCode;
use std::sync::Arc;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::error::Error;
use ullage_model::limits::KEY_BYTES_MAX;
use ullage_model::namespace::edit::{RENAMES_MAX, Rename, RenameEntry, fingerprint};
use ullage_model::namespace::lookup::ListRequest;
use ullage_model::namespace::rows::{Metadata, VersionRow, Versioning};
use ullage_model::rejection::EditProblem;
use ullage_model::rejection::Rejection;
use ullage_s3_policy::Action;
use ullage_s3_protocol::conditions::{ReadConditions, ReadVerdict, WriteCondition};
use ullage_s3_protocol::convert::{etag, time};
use ullage_s3_protocol::requests::needs::{DELETE, ObjectWrite, READ, RequiredPermission, VersionActions};
use ullage_s3_protocol::requests::rename::{RenameObject, SCOPE};
use ullage_s3_protocol::tagging::Tags;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[Operation {
    support: Partly(
        "see [below](#renaming-and-appending); conditions on the source and the destination, client \
         tokens, whole prefixes; not supported in versioned buckets",
    ),
    headers: &[SCOPE],
    conditional: true,
    work: Work::Handler(&Handler {
        read: RenameObject::read,
        needs: RenameObject::needs,
        perform: |call, body, it| respond_without_body(body, rename(call, it)),
    }),
    ..Operation::new("RenameObject", Put.object(&["renameObject"]))
}];

/// Checks that objects in this bucket can be renamed and appended to.
pub(super) fn require_editable(bucket: &Bucket) -> Result<()> {
    if bucket.versioning == Versioning::Off {
        Ok(())
    } else {
        Err((&EditProblem::Versioned).into())
    }
}

/// Returns the permissions needed to store an object with the tags and grants of `template`.
pub(super) fn needs_to_store(
    bucket: &str,
    key: &str,
    template: &Metadata,
    copy_source: Option<String>,
) -> Vec<RequiredPermission> {
    let tags = Tags(template.tags.clone());
    let stored = ObjectWrite {
        bucket,
        key,
        tags: Some(&tags),
        copy_source,
    };
    let mut needs = stored.needs();
    if !is_owner_only(template.grants()) {
        needs.push(RequiredPermission {
            action: Action::PutObjectAcl,
            ..needs[0].clone()
        });
    }
    needs
}

async fn rename(call: &Call<'_>, request: &RenameObject) -> Result<Reply> {
    retry_on_change(
        call,
        &request.bucket,
        &WriteCondition::Always,
        |caller, bucket| {
            RenameAttempt {
                call,
                request,
                caller,
                bucket,
            }
            .attempt()
        },
    )
    .await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// One attempt at a rename.
struct RenameAttempt<'a> {
    call: &'a Call<'a>,
    request: &'a RenameObject,
    caller: Caller,
    bucket: Arc<Bucket>,
}

impl RenameAttempt<'_> {
    async fn attempt(self) -> Attempt<()> {
        let (call, request) = (self.call, self.request);
        require_editable(&self.bucket)?;
        let digest = request_digest(request, &self.caller).filter(|_| !request.is_prefix);
        if digest.is_some()
            && self
                .head(&request.to)
                .await?
                .is_some_and(|it| it.metadata.extras().renamed_by == digest)
        {
            return Ok(());
        }
        let keys = self.keys().await?;
        call.count_batch(keys.len()).await?;
        let prepared = futures::stream::iter(keys).map(|from| self.prepare(from));
        let rename = Rename {
            actor: self.caller.actor,
            bucket: bucket_ref(&self.bucket),
            objects: prepared.buffered(DELETES_IN_FLIGHT).try_collect().await?,
            emptied: request.is_prefix.then(|| request.from.clone()),
            // Without a client token, zeros still mark the object as renamed, which `/v1/fat/user` relies on.
            request: Some(digest.unwrap_or_default()),
            random: call.shared.random.number(),
            now: call.store.wall(),
        };
        Ok(call.store.rename(rename).await?)
    }

    async fn head(&self, key: &str) -> Attempt<Option<VersionRow>> {
        let name = self.call.object_name(&self.bucket, key, None);
        Ok(self
            .call
            .store
            .head(&self.bucket, &name)
            .await?
            .found()
            .map(|found| found.version))
    }

    fn no_source(&self) -> PutError<S3Error> {
        PutError::Rejected(S3Error::from(ErrorCode::NoSuchKey).with("Key", &self.request.from))
    }

    /// Returns the keys to rename.
    async fn keys(&self) -> Attempt<Vec<String>> {
        let from = &self.request.from;
        if !self.request.is_prefix {
            return Ok(vec![from.clone()]);
        }
        let list_request = ListRequest {
            bucket: self.bucket.bucket,
            prefix: from.clone(),
            delimiter: String::new(),
            after: None,
            limit: RENAMES_MAX + 1,
        };
        let objects = self.call.store.list(&self.bucket, list_request).await?.objects;
        match objects.len() {
            0 => Err(self.no_source()),
            1..=RENAMES_MAX => Ok(objects.into_iter().map(|(key, _)| key).collect()),
            _ => Err(PutError::Rejected((&EditProblem::TooManyObjects).into())),
        }
    }

    async fn prepare(&self, from: String) -> Attempt<RenameEntry> {
        let request = self.request;
        let to = from.replacen(&request.from, &request.to, 1);
        if to.len() > KEY_BYTES_MAX {
            return Err(PutError::Rejected(ErrorCode::KeyTooLongError.into()));
        }
        for need in [
            request.source_need(VersionActions::same(Action::RenameObject), &from),
            RequiredPermission::object(Action::RenameObject, &request.bucket, &to),
        ] {
            self.call.require_not_denied(&self.caller, &self.bucket, &need)?;
        }
        let (source, replaced) = match futures::future::try_join(self.head(&from), self.head(&to)).await? {
            (Some(source), replaced) => (source, replaced),
            (None, _) if request.is_prefix => return Err(Error::Rejected(Rejection::SourceChanged).into()),
            (None, _) => return Err(self.no_source()),
        };
        self.authorize(&from, &to, &source)?;
        let encryption = source.metadata.extras().encryption.as_ref();
        self.call
            .check_kms_key(&self.bucket, Some(&to), encryption)
            .await?;
        check_conditions(&request.source_conditions, Some(&source), "x-amz-rename-source-")?;
        check_conditions(&request.destination_conditions, replaced.as_ref(), "")?;
        Ok(RenameEntry {
            from,
            seen: fingerprint(&source),
            to,
            replaces: replaced.map(|it| it.version),
        })
    }

    /// The caller needs all the permissions of a copy with the same tags and grants, followed by a delete.
    fn authorize(&self, from: &str, to: &str, source: &VersionRow) -> Result<()> {
        let (call, bucket, metadata) = (self.call, &self.bucket.name, &source.metadata);
        call.require_on_object(
            &self.caller,
            &self.bucket,
            &self.request.source_need(READ, from),
            metadata,
        )?;
        if !metadata.tags.is_empty() {
            let read = RequiredPermission::version(super::tagging::GET, bucket, from, None);
            call.require_on_object(&self.caller, &self.bucket, &read, metadata)?;
        }
        let mut needs = needs_to_store(bucket, to, metadata, Some(format!("{bucket}/{from}")));
        needs.push(self.request.source_need(DELETE, from));
        needs
            .iter()
            .try_for_each(|need| call.require(&self.caller, &self.bucket, need))
    }
}

/// Evaluates conditions against an object, which may not exist. `prefix` is the prefix of their header names.
fn check_conditions(conditions: &ReadConditions, object: Option<&VersionRow>, prefix: &str) -> Attempt<()> {
    let failed = match object.map(|it| conditions.evaluate(&etag(&it.etag), time(it.modified))) {
        None if conditions.if_match.is_some() => "If-Match",
        None if conditions.if_modified_since.is_some() => "If-Modified-Since",
        None | Some(ReadVerdict::Proceed) => return Ok(()),
        Some(ReadVerdict::PreconditionFailed(name)) => name,
        Some(ReadVerdict::NotModified) if conditions.if_none_match.is_some() => "If-None-Match",
        Some(ReadVerdict::NotModified) => "If-Modified-Since",
    };
    Err(PutError::Rejected(S3Error::precondition(&format!(
        "{prefix}{failed}"
    ))))
}

/// Returns a digest that identifies retries of this request by the same caller, or `None` if it has no client
/// token.
fn request_digest(request: &RenameObject, caller: &Caller) -> Option<[u8; 16]> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&caller.actor.user.0.to_be_bytes());
    for text in [request.client_token.as_ref()?, &request.from, &request.to] {
        hasher.update(blake3::hash(text.as_bytes()).as_bytes());
    }
    hasher.finalize().as_bytes().first_chunk().copied()
}
