//! Obtains the object key of a version that is being read. KMS keys are not cached, so that disabling one
//! takes effect on every gateway at once.

use crate::cluster::session::Session;
use crate::error::Error;
use crate::kek::{Kek, KmsVersion, ObjectKey};
use ullage_model::namespace::encryption::kms::{KmsKey, KmsKeyName};
use ullage_model::namespace::rows::{KmsEncryption, ObjectEncryption};
use ullage_model::namespace::rows::{Metadata, WrappedKey};
use ullage_model::rejection::EncryptionProblem;
use ullage_model::rejection::Rejection;
use ullage_model::typed::encryption_query;

impl From<EncryptionProblem> for Error {
    fn from(problem: EncryptionProblem) -> Self {
        Self::Rejected(Rejection::Encryption(problem))
    }
}

/// The state of the object key during a read.
#[derive(Clone, Debug)]
pub(super) enum ReadKey {
    /// The version has no object key, or only the customer's key (SSE-C) can unwrap it.
    None,
    /// The key is unwrapped when the first bytes are requested.
    Kms(Box<KmsEncryption>),
    Open(ObjectKey),
}

impl ReadKey {
    pub(super) fn of(metadata: &Metadata) -> Self {
        match &metadata.extras().encryption {
            Some(ObjectEncryption::Kms(kms)) => Self::Kms(Box::new(kms.clone())),
            Some(ObjectEncryption::Customer { .. }) | None => Self::None,
        }
    }

    /// Unwraps the key if it is wrapped by a KMS key.
    pub(super) async fn open(&mut self, kek: &Kek, session: &Session) -> Result<(), Error> {
        if let Self::Kms(kms) = self {
            // Boxed, because few reads need this future.
            let key = Box::pin(unwrap_with_kms(kek, session, kms)).await?;
            *self = Self::Open(key);
        }
        Ok(())
    }

    pub(super) fn get(&self) -> Option<&ObjectKey> {
        match self {
            Self::Open(key) => Some(key),
            Self::None | Self::Kms(_) => None,
        }
    }
}

/// Unwraps the object key of an SSE-KMS object.
pub(super) async fn unwrap_with_kms(
    kek: &Kek,
    session: &Session,
    kms: &KmsEncryption,
) -> Result<ObjectKey, Error> {
    let query = encryption_query::Key(KmsKeyName::Id(kms.key), Some(kms.version));
    let Some((key, material)) = session.read(query).await? else {
        return Err(Error::UnexpectedResponse("a query for the object's KMS key"));
    };
    let opened = unwrap_if_enabled(kek, &key, &material)?.open(&kms.object_key, &kms.context);
    opened.ok_or_else(|| Error::Kek(format!("cannot unwrap the object key with KMS key {}", key.id)))
}

/// Unwraps a version of a KMS key, or fails if the key is disabled.
pub(super) fn unwrap_if_enabled(kek: &Kek, key: &KmsKey, material: &WrappedKey) -> Result<KmsVersion, Error> {
    if !key.enabled {
        return Err(EncryptionProblem::KeyDisabled(key.id).into());
    }
    kek.open_kms_version(key.id, material)
}
