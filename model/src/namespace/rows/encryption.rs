//! The encryption metadata of a version that has its own key (SSE-C and SSE-KMS).

use crate::ids::KmsKeyId;
use crate::limits::WRAPPED_KEY_BYTES_MAX;
use crate::rejection::{ObjectReason, Rejection};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The maximum size of an encryption context as clients send it, in base64.
pub const CONTEXT_BYTES_MAX: usize = 4096;

/// The maximum size of a KMS key identifier (AWS KMS API reference, "KeyId").
pub const KEY_NAME_BYTES_MAX: usize = 2048;

/// Stored with a version that has its own key, the *object key*. The data keys of its blobs are wrapped first
/// by the object key and then by the KEK.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectEncryption {
    /// SSE-C.
    Customer {
        /// The object key, wrapped by a key that the client sends with each request and that is never stored.
        object_key: Bytes,
    },
    /// SSE-KMS.
    Kms(KmsEncryption),
}

impl ObjectEncryption {
    pub(crate) fn check_bounds(&self) -> Result<(), Rejection> {
        let is_bounded = match self {
            Self::Customer { object_key } => object_key.len() <= WRAPPED_KEY_BYTES_MAX,
            Self::Kms(kms) => {
                kms.object_key.len() <= WRAPPED_KEY_BYTES_MAX
                    && kms.name.len() <= KEY_NAME_BYTES_MAX
                    && kms.context.len() <= CONTEXT_BYTES_MAX
            }
        };
        is_bounded
            .then_some(())
            .ok_or_else(|| ObjectReason::EncryptionTooLong.into())
    }
}

/// See [`ObjectEncryption::Kms`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KmsEncryption {
    pub key: KmsKeyId,
    /// The version of the KMS key, starting at 1.
    pub version: u32,
    /// The key's name as shown in responses, at most [`KEY_NAME_BYTES_MAX`] bytes.
    pub name: String,
    /// The client's encryption context, at most [`CONTEXT_BYTES_MAX`] bytes. Empty if there is none.
    pub context: String,
    /// Whether the client requested a bucket key. This is reported to readers and has no other effect.
    pub bucket_key: bool,
    /// The object key, wrapped by that version of the KMS key and bound to the context.
    pub object_key: Bytes,
}
