//! The IDs, aliases and ARNs by which clients refer to KMS keys.

use crate::error::{ErrorCode, Result, S3Error};
use ullage_model::ids::AccountId;
use ullage_model::ids::KmsKeyId;
use ullage_model::namespace::encryption::kms::{DEFAULT_ALIAS, KmsKey, KmsKeyName};
use ullage_model::namespace::rows::KEY_NAME_BYTES_MAX;

/// Parses a key ID, `alias/NAME`, the ARN of either, or a bare `NAME`. An alias belongs to `account` unless
/// its ARN specifies another account.
pub fn parse_name(text: &str, account: AccountId) -> KmsKeyName {
    let (account, name) = match text.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "kms", _, number, name] => (
            AccountId::parse(number).unwrap_or(account),
            name.strip_prefix("key/").unwrap_or(name),
        ),
        // The form used by MinIO clients.
        ["arn", _, "kms", name] => (account, name),
        _ => (account, text),
    };
    match KmsKeyId::parse(name) {
        Some(id) => KmsKeyName::Id(id),
        None => KmsKeyName::Alias(account, name.strip_prefix("alias/").unwrap_or(name).to_owned()),
    }
}

/// Returns the ARN of a key.
pub fn arn(region: &str, key: &KmsKey) -> String {
    format!("arn:aws:kms:{region}:{}:key/{}", key.account, key.id)
}

/// Returns the names by which a policy may refer to a key, starting with its ARN. They come from the stored
/// key and never from the request, which could put any account or region into an ARN.
pub fn key_names(region: &str, key: &KmsKey) -> Vec<String> {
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

/// Returns the client's key name after checking its length, or the default key's alias if there is none.
pub(crate) fn name_or_default(name: Option<&str>) -> Result<String> {
    match name {
        None => Ok(format!("alias/{DEFAULT_ALIAS}")),
        Some(name) if name.len() <= KEY_NAME_BYTES_MAX => Ok(name.to_owned()),
        Some(_) => Err(S3Error::new(
            ErrorCode::InvalidArgument,
            format!("A KMS key name must not be longer than {KEY_NAME_BYTES_MAX} bytes."),
        )),
    }
}
