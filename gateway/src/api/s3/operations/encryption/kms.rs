//! Determines which KMS keys a caller may encrypt objects with.

use crate::api::s3::call::Call;
use crate::s3_errors::s3_error;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::kek::ObjectKey;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::encryption::kms::KmsKeyName;
use ullage_model::namespace::rows::KmsEncryption;
use ullage_model::rejection::EncryptionProblem;
use ullage_s3_protocol::sse::kms::{arn, parse_name};
use ullage_s3_protocol::{Result, S3Error};

/// The SSE-KMS settings from a request or from a bucket's default encryption.
pub(super) struct RequestedKms<'a> {
    pub(super) name: &'a str,
    /// The user who named the key. An alias is resolved in this user's account.
    pub(super) named_by: UserId,
    pub(super) context: &'a str,
    pub(super) bucket_key: bool,
}

impl RequestedKms<'_> {
    /// Wraps an object key. The KMS key must belong to the bucket's account or to the account of `named_by`;
    /// any other is reported as not found.
    pub(super) async fn wrap(
        &self,
        call: &Call<'_>,
        bucket: &Bucket,
        key: &ObjectKey,
    ) -> Result<KmsEncryption> {
        let accounts = [self.named_by, bucket.creator].map(AccountId::of);
        let found = match parse_name(self.name, AccountId::of(self.named_by)) {
            KmsKeyName::Alias(account, _) if !accounts.contains(&account) => None,
            name => call
                .store
                .kms_key_or_create_default(&name)
                .await
                .map_err(s3_error)?,
        };
        let found = found
            .filter(|found| accounts.contains(&found.key.account))
            .ok_or_else(|| S3Error::from(&EncryptionProblem::NoSuchKey(self.name.to_owned())))?;
        Ok(KmsEncryption {
            key: found.key.id,
            version: found.key.version,
            // S3 does not accept bare key names. Clients of stores that do accept them expect the same name
            // in the response.
            name: if self.name == found.key.alias {
                self.name.to_owned()
            } else {
                arn(call.region, &found.key)
            },
            context: self.context.to_owned(),
            bucket_key: self.bucket_key,
            object_key: call
                .store
                .wrap_with_kms(&found, key, self.context)
                .map_err(s3_error)?,
        })
    }
}
