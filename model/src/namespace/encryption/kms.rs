//! The KMS key ring, stored in `Column::System`. Keys and their versions are never deleted, because objects
//! may still need them.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::{AccountId, KmsKeyId};
use crate::namespace::bounds;
use crate::namespace::rows::WrappedKey;
use crate::rejection::{EncryptionProblem, FeatureReason, Field};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The alias of the key that is used for an account's objects when the request specifies none.
pub const DEFAULT_ALIAS: &str = "aws/s3";
/// Once the ring holds this many keys, only default keys can be created. All keys are loaded into memory and
/// listed in one response.
const KEYS_MAX: usize = 4096;
/// The maximum number of versions of one key: one a month for over 80 years.
const VERSIONS_MAX: u32 = 1000;

/// A key prefix, followed by the key ID. The value is a [`KmsKey`].
const KEYS: &[u8] = b"Ek";
/// A key prefix, followed by the account and the alias. The value is a [`KmsKeyId`].
const ALIASES: &[u8] = b"Ea";
/// A key prefix, followed by the key ID and the version. The value is a [`KmsMaterial`].
pub(super) const MATERIALS: &[u8] = b"Em";

/// Identifies a KMS key in a lookup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KmsKeyName {
    Id(KmsKeyId),
    Alias(AccountId, String),
}

/// A KMS key without its material.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KmsKey {
    pub id: KmsKeyId,
    pub account: AccountId,
    /// Without the `alias/` prefix. Unique within the account, and 1 to `limits::NAME_BYTES_MAX` bytes long.
    pub alias: String,
    /// Whether objects may be written and read with this key.
    pub enabled: bool,
    /// The newest version. Versions start at 1.
    pub version: u32,
    pub created: WallTime,
}

/// One version of a KMS key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KmsMaterial {
    pub key: KmsKeyId,
    /// 32 bytes, wrapped by the KEK and bound to the key's ID.
    pub material: WrappedKey,
}

versioned!(KmsKeyId, KmsKey, KmsMaterial);

pub(super) fn create(
    step: &mut Step<'_>,
    key: &KmsKey,
    material: &WrappedKey,
) -> Result<(), TransitionError> {
    bounds::check_name(Field::KmsAlias, &key.alias)?;
    let alias = alias_row(key.account, &key.alias);
    if step.get(Column::System, &alias)?.is_some() {
        return Err(EncryptionProblem::KeyExists(key.alias.clone()).into());
    }
    if key.version != 1 || step.get(Column::System, &key_row(key.id))?.is_some() {
        return Err(FeatureReason::KmsKeyNotNew { key: key.id }.into());
    }
    if key.alias != DEFAULT_ALIAS && all(step)?.len() >= KEYS_MAX {
        return Err(FeatureReason::TooManyKmsKeys { max: KEYS_MAX }.into());
    }
    step.put(Column::System, alias, &key.id);
    put_version(step, key, material)
}

pub(super) fn rotate(
    step: &mut Step<'_>,
    id: KmsKeyId,
    material: &WrappedKey,
) -> Result<(), TransitionError> {
    let mut key = existing(step, id)?;
    if key.version >= VERSIONS_MAX {
        return Err(FeatureReason::TooManyKmsVersions { max: VERSIONS_MAX }.into());
    }
    key.version += 1;
    put_version(step, &key, material)
}

pub(super) fn set_enabled(step: &mut Step<'_>, id: KmsKeyId, enabled: bool) -> Result<(), TransitionError> {
    let key = KmsKey {
        enabled,
        ..existing(step, id)?
    };
    step.put(Column::System, key_row(id), &key);
    Ok(())
}

pub(super) fn find(
    rows: &dyn Read,
    name: &KmsKeyName,
    version: Option<u32>,
) -> Result<Option<(KmsKey, WrappedKey)>, StoreError> {
    let id = match name {
        KmsKeyName::Id(id) => Some(*id),
        KmsKeyName::Alias(account, alias) => rows.row(Column::System, &alias_row(*account, alias))?,
    };
    let Some(id) = id else { return Ok(None) };
    let Some(key) = rows.row::<KmsKey>(Column::System, &key_row(id))? else {
        return Ok(None);
    };
    let found = rows.row::<KmsMaterial>(Column::System, &material_row(id, version.unwrap_or(key.version)))?;
    Ok(found.map(|row| (key, row.material)))
}

pub(crate) fn all(rows: &dyn Read) -> Result<Vec<KmsKey>, StoreError> {
    rows.all_rows(Column::System, KEYS)
}

fn existing(rows: &dyn Read, id: KmsKeyId) -> Result<KmsKey, TransitionError> {
    rows.row(Column::System, &key_row(id))?
        .ok_or_else(|| EncryptionProblem::NoSuchKey(id.to_string()).into())
}

fn put_version(step: &mut Step<'_>, key: &KmsKey, material: &WrappedKey) -> Result<(), TransitionError> {
    bounds::check_wrapped_key(material)?;
    let row = KmsMaterial {
        key: key.id,
        material: material.clone(),
    };
    step.put(Column::System, material_row(key.id, key.version), &row);
    step.put(Column::System, key_row(key.id), key);
    Ok(())
}

fn key_row(id: KmsKeyId) -> Bytes {
    [KEYS, &id.0].concat().into()
}

fn alias_row(account: AccountId, alias: &str) -> Bytes {
    [ALIASES, &account.0.to_be_bytes(), alias.as_bytes()]
        .concat()
        .into()
}

fn material_row(id: KmsKeyId, version: u32) -> Bytes {
    [MATERIALS, &id.0, &version.to_be_bytes()].concat().into()
}
