//! KMS keys, and the rotation of the key-encryption key (KEK).

use crate::format::timestamp;
use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::namespace::encryption::kms::KmsKey as StoredKey;

routes! {
    /// Lists all KMS keys by account and alias.
    ListKmsKeys = GET "/v1/kms", Read -> Vec<KmsKey>;

    /// Creates, rotates, enables or disables a KMS key.
    ChangeKmsKey = POST "/v1/kms", Root, body(KeyRequest = json) -> KmsKey;

    /// Returns the key-encryption key's ID and the progress of its last rotation.
    GetKek = GET "/v1/kek", Read -> Kek;

    /// Starts or continues a rotation of the key-encryption key. Repeat the request until `rotation` is `done`.
    RotateKek = POST "/v1/kek", Root -> Kek;
}

/// A KMS key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KmsKey {
    /// The key's alias, including `alias/`.
    pub alias: String,
    /// The key's ID.
    pub id: String,
    /// The key's ARN.
    pub arn: String,
    /// The 12-digit ID of the account that owns it.
    pub account: String,
    /// Whether it can be used.
    pub enabled: bool,
    /// The version of its key material, which each rotation increases.
    pub version: u32,
    /// When it was created (RFC 3339).
    pub created: String,
}

impl KmsKey {
    #[must_use]
    pub fn new(key: &StoredKey, arn: String) -> Self {
        Self {
            alias: format!("alias/{}", key.alias),
            id: key.id.to_string(),
            arn,
            account: key.account.to_string(),
            enabled: key.enabled,
            version: key.version,
            created: timestamp(key.created),
        }
    }
}

/// A change to a KMS key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyRequest {
    /// What to do with the key.
    pub action: KeyAction,
    /// The key's alias, ID or ARN. A new key is named by its alias.
    pub key: String,
    /// The name or ID of the key's account. The default is the first account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
}

/// A kind of change to a KMS key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum KeyAction {
    /// Creates the key.
    #[default]
    Create,
    /// Generates new key material for future writes.
    Rotate,
    /// Allows the key to be used.
    Enable,
    /// Prevents the key from being used.
    Disable,
}

/// The key-encryption key and its last rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Kek {
    /// The key's ID.
    pub kek: String,
    /// `none`, `waiting` (for gateways to switch to the new key), `rewrapping` or `done`.
    pub rotation: String,
    /// The number of the current pass over the metadata.
    pub pass: u64,
    /// Metadata rows that were read.
    pub rows_read: u64,
    /// Data keys that were rewrapped.
    pub keys_rewrapped: u64,
    /// Data keys that could not be unwrapped.
    pub keys_damaged: u64,
    /// The gateways that have a live session.
    pub gateways: Vec<GatewayKek>,
}

/// A gateway's readiness for a rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct GatewayKek {
    /// The gateway's name.
    pub name: String,
    /// The ID of a key that it has loaded but does not use yet.
    pub next_kek: Option<String>,
}
