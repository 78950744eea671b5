//! Conditions on the KMS key of a write (`s3:x-amz-server-side-encryption-aws-kms-key-id`).
//!
//! Policies must see the key that is really used. That is not known when a request is admitted: it may be
//! named by an alias, or come from the bucket's default, the multipart upload or the existing object. So a
//! decision that depends on the key is provisionally allowed and recorded in [`Authorization`]. Every
//! operation that stores data calls [`Call::check_kms_key`] once it has chosen the encryption, before it
//! reads the body. Policies without such a condition record nothing and cost no lookup.

use super::Caller;
use super::evaluate::{AccessCheck, Denial, Verdict};
use crate::api::s3::call::Call;
use crate::s3_errors::s3_error;
use parking_lot::Mutex;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::ids::UserId;
use ullage_model::namespace::encryption::kms::KmsKeyName;
use ullage_model::namespace::rows::ObjectEncryption;
use ullage_model::rejection::EncryptionProblem;
use ullage_s3_policy::{Action, Evaluator};
use ullage_s3_protocol::Result;
use ullage_s3_protocol::requests::needs::RequiredPermission;
use ullage_s3_protocol::sse::kms;

/// The state that all access decisions of one request share.
#[derive(Debug, Default)]
pub(crate) struct Authorization {
    pub(super) evaluator: Evaluator,
    /// Only a recorded request has one.
    pub(super) denial: Mutex<Option<Box<Denial>>>,
    /// Provisionally allowed, until the KMS key is known.
    deferred: Mutex<Vec<(Caller, RequiredPermission)>>,
}

impl Authorization {
    /// Replaces an earlier record of the same need, whose caller may have outdated policies.
    pub(super) fn defer(&self, caller: &Caller, need: &RequiredPermission) {
        let mut deferred = self.deferred.lock();
        deferred.retain(|(_, earlier)| earlier != need);
        deferred.push((caller.clone(), need.clone()));
    }

    /// Removes and returns the deferred needs of one object, or of all.
    fn take(&self, object: Option<&str>) -> Vec<(Caller, RequiredPermission)> {
        self.deferred
            .lock()
            .extract_if(.., |(_, need)| object.is_none() || need.key.as_deref() == object)
            .collect()
    }
}

impl Call<'_> {
    /// Returns whether a decision is waiting for [`Call::check_kms_key`].
    pub(crate) fn awaits_kms_key(&self) -> bool {
        !self.request.authorization.deferred.lock().is_empty()
    }

    /// Completes the decisions that depend on the KMS key, given the encryption that the data is stored with.
    /// A request that writes several objects names one of them in `object`.
    ///
    /// # Errors
    /// AccessDenied. Also fails if the metadata service does not respond.
    pub(crate) async fn check_kms_key(
        &self,
        bucket: &Bucket,
        object: Option<&str>,
        encryption: Option<&ObjectEncryption>,
    ) -> Result<()> {
        let deferred = self.request.authorization.take(object);
        if deferred.is_empty() {
            return Ok(());
        }
        Box::pin(self.decide_deferred(bucket, deferred, encryption, None)).await
    }

    /// Like [`Call::check_kms_key`], for a request that adds to a multipart upload or completes it. Does
    /// nothing for other requests.
    pub(super) async fn check_kms_key_of_upload(&self, bucket: &Bucket) -> Result<()> {
        if !self.awaits_kms_key() {
            return Ok(());
        }
        Box::pin(async {
            // Without the upload, the operation fails with NoSuchUpload.
            let Some(upload) = self.requested_upload(bucket).await? else {
                return Ok(());
            };
            let deferred = self.request.authorization.take(None);
            let encryption = upload.metadata.extras().encryption.as_ref();
            self.decide_deferred(bucket, deferred, encryption, Some(upload.creator))
                .await
        })
        .await
    }

    async fn decide_deferred(
        &self,
        bucket: &Bucket,
        deferred: Vec<(Caller, RequiredPermission)>,
        encryption: Option<&ObjectEncryption>,
        upload_creator: Option<UserId>,
    ) -> Result<()> {
        let names = match encryption {
            Some(ObjectEncryption::Kms(used)) => {
                let found = self.store.kms_key(&KmsKeyName::Id(used.key)).await;
                let Some(found) = found.map_err(s3_error)? else {
                    return Err((&EncryptionProblem::NoSuchKey(used.name.clone())).into());
                };
                kms::key_names(self.region, &found.key)
            }
            Some(ObjectEncryption::Customer { .. }) | None => Vec::new(),
        };
        let is_allowed = |(caller, need): &(Caller, RequiredPermission)| {
            let check = AccessCheck {
                kms_key: Some(&names),
                continues_upload: upload_creator == Some(caller.actor.user)
                    && need.action == Action::PutObject,
                ..self.access_check(caller, Some(bucket), need)
            };
            check.evaluate() == Verdict::Allowed
        };
        match deferred.iter().all(is_allowed) {
            true => Ok(()),
            false => Err(self.request.denied()),
        }
    }
}
