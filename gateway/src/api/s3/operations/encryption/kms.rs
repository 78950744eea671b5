//! KMS keys as clients name them, and who may store objects with which.

use crate::api::s3::call::Call;
use crate::api::s3::call::errors::s3_error;
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::data::settings::Bucket;
use crate::kek::ObjectKey;
use ullage_model::ids::UserId;
use ullage_model::namespace::encryption::kms::{DEFAULT_ALIAS, KmsKey, KmsKeyId, KmsKeyName};
use ullage_model::namespace::encryption::{EncryptionProblem, KEY_NAME_BYTES_MAX, KmsEncryption};
use ullage_model::namespace::identity::AccountId;

/// Reads an id, `alias/NAME`, the ARN of either, or `NAME` alone. An alias is of `account` unless its ARN names another.
pub(crate) fn parse_name(text: &str, account: AccountId) -> KmsKeyName {
    let (account, name) = match text.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "kms", _, number, name] => (
            AccountId::parse(number).unwrap_or(account),
            name.strip_prefix("key/").unwrap_or(name),
        ),
        // As MinIO's clients write it.
        ["arn", _, "kms", name] => (account, name),
        _ => (account, text),
    };
    match KmsKeyId::parse(name) {
        Some(id) => KmsKeyName::Id(id),
        None => KmsKeyName::Alias(account, name.strip_prefix("alias/").unwrap_or(name).to_owned()),
    }
}

pub(crate) fn arn(region: &str, key: &KmsKey) -> String {
    format!("arn:aws:kms:{region}:{}:key/{}", key.account, key.id)
}

/// The names by which a policy may refer to a key, its ARN first. They come from the stored key and never from the request,
/// which could put any account or region into an ARN.
pub(crate) fn names(region: &str, key: &KmsKey) -> Vec<String> {
    let (account, alias) = (key.account, &key.alias);
    vec![
        arn(region, key),
        key.id.to_string(),
        format!("arn:aws:kms:{region}:{account}:alias/{alias}"),
        format!("alias/{alias}"),
        format!("arn:aws:kms:{alias}"),
        alias.clone(),
    ]
}

/// What a client called a key, within bounds; the default key's alias if it named none.
pub(super) fn name_or_default(name: Option<&str>) -> Result<String> {
    match name {
        None => Ok(format!("alias/{DEFAULT_ALIAS}")),
        Some(name) if name.len() <= KEY_NAME_BYTES_MAX => Ok(name.to_owned()),
        Some(_) => Err(S3Error::new(
            ErrorCode::InvalidArgument,
            format!("A KMS key is named in at most {KEY_NAME_BYTES_MAX} bytes."),
        )),
    }
}

/// SSE-KMS as a request or a bucket asks for it.
pub(super) struct AskedKms<'a> {
    pub(super) name: &'a str,
    /// In whose account an alias is looked up.
    pub(super) named_by: UserId,
    pub(super) context: &'a str,
    pub(super) bucket_key: bool,
}

impl AskedKms<'_> {
    /// Wraps an object's key. Keys of other accounts than the bucket's and that of whoever named them are not found.
    pub(super) async fn wrap(
        &self,
        call: &Call<'_>,
        bucket: &Bucket,
        key: &ObjectKey,
    ) -> Result<KmsEncryption> {
        let accounts = [self.named_by, bucket.creator].map(AccountId::of);
        let found = match parse_name(self.name, AccountId::of(self.named_by)) {
            KmsKeyName::Alias(account, _) if !accounts.contains(&account) => None,
            name => call.store.kms_key_to_use(&name).await.map_err(s3_error)?,
        };
        let found = found
            .filter(|found| accounts.contains(&found.key.account))
            .ok_or_else(|| S3Error::from(&EncryptionProblem::NoSuchKey(self.name.to_owned())))?;
        Ok(KmsEncryption {
            key: found.key.id,
            version: found.key.version,
            // S3 has no bare names. Clients of stores that do expect theirs back.
            name: if self.name == found.key.alias {
                self.name.to_owned()
            } else {
                arn(call.region, &found.key)
            },
            context: self.context.to_owned(),
            bucket_key: self.bucket_key,
            object_key: call
                .store
                .wrap_by_kms(&found, key, self.context)
                .map_err(s3_error)?,
        })
    }
}
