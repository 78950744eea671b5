//! Authorization of S3 requests. All S3 access decisions are made here.
//!
//! An operation requires one or more actions on buckets and objects ([`RequiredPermission`]). Each is
//! evaluated against the caller's policies, the bucket policy and the bucket's ACL, in the order defined by
//! [`ullage_s3_policy`]. An object's owner, ACL and tags are only known once the object has been found, so
//! [`ObjectPermission`] completes those checks later. The cluster's root may do everything.
//!
//! Handlers can obtain a bucket's row only through [`Call::bucket`] and related methods, which authorize
//! against the same row that they return. A command that carries the row's version is rejected if the row has
//! changed since, and the request is then authorized again, up to a retry limit.

mod acl;
mod caller;
mod evaluate;
mod facts;
mod kms_key;
mod object_permission;

pub use caller::Caller;
pub(crate) use facts::RequestFacts;
pub(crate) use kms_key::Authorization;
pub(crate) use object_permission::ObjectPermission;

use super::{Call, no_such_bucket};
use crate::api::s3::call::errors::Attempt;
use crate::api::s3::reads_parameter;
use crate::s3_errors::s3_error;
use evaluate::{AccessCheck, Verdict};
use std::future::Future;
use std::sync::Arc;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::STALE_SETTINGS_RETRIES;
use ullage_model::ids::AccountId;
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::UploadRow;
use ullage_model::rejection::Rejection;
use ullage_s3_policy::{Action, Principal};
use ullage_s3_protocol::convert::parse_upload_id;
use ullage_s3_protocol::owners::check_owner;
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// The result of authorizing a request before its body was read.
#[derive(Debug)]
pub(crate) struct Admission {
    /// The bucket settings against which the request was authorized.
    pub(crate) bucket: Arc<Bucket>,
    /// See [`AccessCheck::continues_upload`].
    continues_upload: bool,
}

impl Call<'_> {
    /// Returns the required permissions that are known from the request head.
    pub(crate) fn needs(&self) -> &[RequiredPermission] {
        match &self.needs {
            RequiredPermissions::Of(needs) => needs,
            RequiredPermissions::ByHandler => &[],
        }
    }

    /// Returns the required permissions other than reading an object, which [`Call::source`] evaluates.
    fn writes(&self) -> Vec<&RequiredPermission> {
        let needs = self.needs().iter();
        needs.filter(|need| !acl::is_read(need.action)).collect()
    }

    /// Builds the check for one required permission, before its object is known.
    fn access_check<'c>(
        &'c self,
        caller: &'c Caller,
        bucket: Option<&'c Bucket>,
        need: &'c RequiredPermission,
    ) -> AccessCheck<'c> {
        let continues_upload = self.admitted.get().is_some_and(|it| it.continues_upload);
        AccessCheck {
            request: &self.request,
            region: self.region,
            caller,
            need,
            bucket,
            object: None,
            continues_upload: continues_upload && need.action == Action::PutObject,
            kms_key: None,
        }
    }

    /// Evaluates all of `needs` that concern this bucket.
    ///
    /// # Errors
    /// AccessDenied, also if none of them concerns the bucket, because that means that a check was
    /// overlooked.
    fn authorize<'n>(
        &self,
        caller: &Caller,
        bucket: &Bucket,
        needs: impl IntoIterator<Item = &'n RequiredPermission>,
    ) -> Result<()> {
        match self.evaluate_all(caller, bucket, needs) {
            Verdict::Allowed => Ok(()),
            Verdict::DependsOnObject | Verdict::Denied => Err(self.request.denied()),
        }
    }

    /// Like [`Call::authorize`], for all permissions that the operation requires. Skips the evaluation if the
    /// settings are unchanged since admission.
    fn authorize_all(&self, caller: &Caller, bucket: &Arc<Bucket>) -> Result<()> {
        if self.was_admitted(caller, bucket) {
            return Ok(());
        }
        self.authorize(caller, bucket, self.needs())
    }

    /// Returns whether this caller was fully authorized at admission and nothing has changed since. A
    /// decision depends only on the request, the caller's settings and the bucket's settings.
    fn was_admitted(&self, caller: &Caller, bucket: &Arc<Bucket>) -> bool {
        let admitted = self.admitted.get().filter(|it| !it.continues_upload);
        caller.actor == self.caller.actor
            && admitted.is_some_and(|admitted| Arc::ptr_eq(&admitted.bucket, bucket))
    }

    fn evaluate_all<'n>(
        &self,
        caller: &Caller,
        bucket: &Bucket,
        needs: impl IntoIterator<Item = &'n RequiredPermission>,
    ) -> Verdict {
        let bucket_needs = needs.into_iter().filter(|need| need.bucket == bucket.row.name);
        let verdicts = bucket_needs.map(|need| self.access_check(caller, Some(bucket), need).evaluate());
        verdicts.max().unwrap_or(Verdict::Denied)
    }

    /// Looks up a bucket without authorizing the caller.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied if the bucket's owner is not the one that the client expects.
    async fn look_up(&self, name: &str, expected_owner: Option<&str>) -> Result<Arc<Bucket>> {
        let found = self.store.settings_cache().bucket(name).await;
        let bucket = found.map_err(|error| match error {
            Error::Rejected(Rejection::NoSuchBucket) => no_such_bucket(name),
            other => s3_error(other),
        })?;
        check_owner(expected_owner, &bucket)?;
        Ok(bucket)
    }

    /// Looks up a bucket and authorizes the operation on it.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied.
    pub(crate) async fn bucket(&self, name: &str) -> Result<Arc<Bucket>> {
        let bucket = self.look_up(name, self.expected_owner.as_deref()).await?;
        self.authorize_all(&self.caller, &bucket)?;
        self.check_kms_key_of_upload(&bucket).await?;
        Ok(bucket)
    }

    /// Fails early if the bucket does not exist. Used by operations whose required permissions depend on the
    /// request body.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied if the bucket's owner is not the one that the client expects.
    pub(crate) async fn require_bucket(&self, name: &str) -> Result<()> {
        self.look_up(name, self.expected_owner.as_deref()).await.map(drop)
    }

    /// Returns the bucket's account, and how many of `needs` are allowed whatever the objects' ACLs and tags are.
    pub(super) async fn count_allowed(
        &self,
        name: &str,
        needs: &[RequiredPermission],
    ) -> Result<(AccountId, usize)> {
        let bucket = self.look_up(name, self.expected_owner.as_deref()).await?;
        let allowed = needs
            .chunks(1)
            .filter(|&need| self.evaluate_all(&self.caller, &bucket, need) == Verdict::Allowed);
        Ok((bucket.account(), allowed.count()))
    }

    /// Rejects a request that is certain to be denied, before its body is read. A request that passes is
    /// authorized again if the settings have changed by the time its command is submitted.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied.
    pub(crate) async fn admit(&self) -> Result<()> {
        let Some(first) = self.needs().first() else {
            return Ok(());
        };
        if first.bucket.is_empty() {
            return self.admit_without_bucket();
        }
        let bucket = self
            .look_up(&first.bucket, self.expected_owner.as_deref())
            .await?;
        let continues_upload = match self.evaluate_all(&self.caller, &bucket, self.needs()) {
            Verdict::Allowed => false,
            Verdict::DependsOnObject => return Ok(()),
            Verdict::Denied if Box::pin(self.continues_own_upload(&bucket, first)).await? => true,
            Verdict::Denied => return Err(self.request.denied()),
        };
        // A request is admitted only once.
        let _ = self.admitted.set(Admission {
            bucket,
            continues_upload,
        });
        Ok(())
    }

    /// Returns whether `need` adds to or completes a multipart upload that the caller started, and was denied
    /// only for lack of options that a client sends once, at the start: encryption, an ACL or tags. Without
    /// this exception, a policy that requires one of them would block all multipart uploads.
    async fn continues_own_upload(&self, bucket: &Bucket, need: &RequiredPermission) -> Result<bool> {
        let check = AccessCheck {
            continues_upload: true,
            ..self.access_check(&self.caller, Some(bucket), need)
        };
        if need.action != Action::PutObject
            || !reads_parameter(self.request.effective_head, "uploadId")
            || check.evaluate() != Verdict::Allowed
        {
            return Ok(false);
        }
        let upload = self.requested_upload(bucket).await?;
        Ok(upload.is_some_and(|row| row.creator == self.caller.actor.user))
    }

    /// Returns the multipart upload that the request names, if it exists.
    async fn requested_upload(&self, bucket: &Bucket) -> Result<Option<UploadRow>> {
        let head = self.request.effective_head;
        if !reads_parameter(head, "uploadId") {
            return Ok(None);
        }
        let (Some(Ok(upload)), Some(key)) = (head.parameter("uploadId")?.map(parse_upload_id), head.key())
        else {
            return Ok(None);
        };
        let row = self.store.upload(bucket.bucket, key.to_owned(), upload);
        row.await.map_err(s3_error)
    }

    /// Authorizes an operation that does not concern a bucket.
    ///
    /// # Errors
    /// AccessDenied, which anonymous callers always get.
    fn admit_without_bucket(&self) -> Result<()> {
        self.require_identity()?;
        let allowed = |need| self.access_check(&self.caller, None, need).evaluate() == Verdict::Allowed;
        match self.needs().iter().all(allowed) {
            true => Ok(()),
            false => Err(self.request.denied()),
        }
    }

    /// Requires a permission that only turned out to be necessary while the operation was running.
    ///
    /// # Errors
    /// AccessDenied.
    pub(crate) fn require(&self, caller: &Caller, bucket: &Bucket, need: &RequiredPermission) -> Result<()> {
        self.authorize(caller, bucket, [need])
    }

    /// Like [`Call::require`], for an action that does not have to be allowed explicitly.
    ///
    /// # Errors
    /// AccessDenied if a statement denies the action.
    pub(crate) fn require_not_denied(
        &self,
        caller: &Caller,
        bucket: &Bucket,
        need: &RequiredPermission,
    ) -> Result<()> {
        if self.access_check(caller, Some(bucket), need).is_denied() {
            return Err(self.request.denied());
        }
        Ok(())
    }

    /// Returns whether the caller also has this permission, which may concern any bucket.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied if the limit on policy evaluation is reached, so that no listing is
    /// silently incomplete.
    pub(crate) async fn may(&self, need: &RequiredPermission) -> Result<bool> {
        let bucket = self.look_up(&need.bucket, None).await?;
        match self.authorize(&self.caller, &bucket, [need]) {
            Err(error) if self.request.authorization.evaluator.is_exhausted() => Err(error),
            result => Ok(result.is_ok()),
        }
    }

    /// Returns whether the caller may list a bucket. Callers that may not must not learn which buckets and
    /// keys exist.
    pub(crate) async fn may_list(&self, name: &str) -> Result<bool> {
        self.may(&RequiredPermission::bucket(Action::ListBucket, name))
            .await
    }

    /// Rejects anonymous callers with AccessDenied, before their body is read.
    pub(crate) fn require_identity(&self) -> Result<()> {
        if self.caller.is_anonymous() {
            Err(self.request.denied())
        } else {
            Ok(())
        }
    }

    /// Returns true if the caller may see all buckets of its account, and false if it may only see those that
    /// it can list.
    ///
    /// # Errors
    /// AccessDenied if the caller may not see all buckets and is not a user of the first account.
    pub(crate) fn may_see_all_buckets(&self) -> Result<bool> {
        let need = RequiredPermission::bucket(Action::ListAllMyBuckets, "");
        match (
            self.access_check(&self.caller, None, &need).evaluate(),
            self.caller.principal(),
        ) {
            (Verdict::Allowed, _) => Ok(true),
            (
                _,
                Principal::User {
                    account: AccountId::FIRST,
                    ..
                },
            ) => Ok(false),
            _ => Err(self.request.denied()),
        }
    }

    /// Returns `error`, but replaces "no such object" errors with AccessDenied if the caller may not list the
    /// operation's buckets.
    pub(crate) async fn hide_not_found(&self, error: S3Error) -> S3Error {
        self.hide_not_found_for(self.needs(), error).await
    }

    /// Like [`Call::hide_not_found`], for permissions that the handler determined.
    pub(crate) async fn hide_not_found_for(&self, needs: &[RequiredPermission], error: S3Error) -> S3Error {
        // MethodNotAllowed means that the requested version is a delete marker.
        let absent = [
            ErrorCode::NoSuchKey,
            ErrorCode::NoSuchVersion,
            ErrorCode::MethodNotAllowed,
        ];
        if !absent.contains(&error.code()) {
            return error;
        }
        // A copy or a rename names two objects. Its error is about the source if it names a key or a version,
        // and otherwise about an If-Match on the destination.
        let is_about_source = error.code() != ErrorCode::NoSuchKey || error.detail("Key").is_some();
        let has_both = needs.iter().any(|it| it.of_existing) && needs.iter().any(|it| !it.of_existing);
        for need in needs {
            if (!has_both || need.of_existing == is_about_source)
                && let Err(denied) = self.require_may_list(need).await
            {
                let Some(reason) = denied.private_reason() else {
                    return denied;
                };
                let reason = format!(
                    "{} is hidden from callers that may not list; {reason}",
                    error.name()
                );
                return denied.with_private_reason(&reason);
            }
        }
        error
    }

    /// Requires that the caller may learn whether the object of `need` exists: it could list the bucket with
    /// that key as the prefix.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied.
    pub(crate) async fn require_may_list(&self, need: &RequiredPermission) -> Result<()> {
        let mut list = RequiredPermission::bucket(Action::ListBucket, &need.bucket);
        list.details.prefix = need.key.clone().or_else(|| need.details.prefix.clone());
        match self.may(&list).await? {
            true => Ok(()),
            false => Err(self.request.denied()),
        }
    }

    /// Reloads the caller and the bucket and authorizes again, after the settings of either one changed
    /// concurrently.
    ///
    /// # Errors
    /// The errors with which a new request would be rejected.
    pub(crate) async fn reauthorize(&self, bucket: &str) -> Result<(Caller, Arc<Bucket>)> {
        let caller = self.reload_caller().await?;
        let bucket = self.look_up(bucket, self.expected_owner.as_deref()).await?;
        self.authorize(&caller, &bucket, self.writes())?;
        self.check_kms_key_of_upload(&bucket).await?;
        Ok((caller, bucket))
    }

    /// Like [`Call::run_authorized`], for creating a bucket: `needs` are evaluated without a bucket.
    pub(crate) async fn run_authorized_without_bucket<T, F: Future<Output = Attempt<T>>>(
        &self,
        needs: &[RequiredPermission],
        act: impl Fn(Actor) -> F,
    ) -> Attempt<T> {
        let allowed = |caller: &Caller| {
            let verdicts = needs
                .iter()
                .map(|need| self.access_check(caller, None, need).evaluate());
            let is_allowed = verdicts.fold(!needs.is_empty(), |all, it| all && it == Verdict::Allowed);
            is_allowed
                .then_some(caller.actor)
                .ok_or_else(|| PutError::Rejected(self.request.denied()))
        };
        let mut actor = allowed(&self.caller)?;
        for _ in 0..STALE_SETTINGS_RETRIES {
            match act(actor).await {
                Err(PutError::Failed(Error::StaleSettings)) => {}
                other => return other,
            }
            let caller = self.reload_caller().await?;
            actor = allowed(&caller)?;
        }
        act(actor).await
    }

    /// Authorizes the operation against the current settings and runs `act`. Retries a limited number of
    /// times if the settings change concurrently.
    ///
    /// # Errors
    /// Any error from the bucket lookup, from authorization or from `act`.
    pub(crate) async fn run_authorized<T, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        act: impl Fn(Actor, Arc<Bucket>) -> F,
    ) -> Attempt<T> {
        let authorize = |caller: &Caller, bucket: &Arc<Bucket>| self.authorize_all(caller, bucket);
        self.with_current_settings(bucket, authorize, |caller, bucket, ()| act(caller.actor, bucket))
            .await
    }

    /// Like [`Call::run_authorized`], for permissions that depend on the request body or on stored data.
    pub(crate) async fn run_authorized_for<T, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        needs: &[RequiredPermission],
        act: impl Fn(Actor, Arc<Bucket>) -> F,
    ) -> Attempt<T> {
        let authorize = |caller: &Caller, bucket: &Arc<Bucket>| self.authorize(caller, bucket, needs);
        self.with_current_settings(bucket, authorize, |caller, bucket, ()| act(caller.actor, bucket))
            .await
    }

    /// Like [`Call::run_authorized`], for writes that also read another object, so that `act` needs the
    /// caller.
    pub(crate) async fn run_authorized_as<T, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        act: impl Fn(Caller, Arc<Bucket>) -> F,
    ) -> Attempt<T> {
        let writes = self.writes();
        let authorize =
            |caller: &Caller, bucket: &Arc<Bucket>| self.authorize(caller, bucket, writes.iter().copied());
        self.with_current_settings(bucket, authorize, |caller, bucket, ()| act(caller, bucket))
            .await
    }

    async fn with_current_settings<T, J, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        authorize: impl Fn(&Caller, &Arc<Bucket>) -> Result<J>,
        act: impl Fn(Caller, Arc<Bucket>, J) -> F,
    ) -> Attempt<T> {
        let expected_owner = self.expected_owner.as_deref();
        let mut caller = self.caller.clone();
        let mut tries = 0;
        loop {
            let row = self.look_up(bucket, expected_owner).await?;
            let authorization = authorize(&caller, &row)?;
            self.check_kms_key_of_upload(&row).await?;
            match act(caller, row, authorization).await {
                Err(PutError::Failed(Error::StaleSettings)) if tries < STALE_SETTINGS_RETRIES => tries += 1,
                other => return other,
            }
            caller = self.reload_caller().await?;
        }
    }
}
