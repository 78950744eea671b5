//! The object key of a version that is read. KMS keys are not cached: one that is disabled is so for every gateway at once.

use crate::cluster::session::Session;
use crate::error::Error;
use crate::kek::{Kek, KmsVersion, ObjectKey};
use ullage_model::namespace::encryption::kms::{KmsKey, KmsKeyName};
use ullage_model::namespace::encryption::{EncryptionQuery, EncryptionResponse};
use ullage_model::namespace::rows::{KmsEncryption, ObjectEncryption};
use ullage_model::namespace::rows::{Metadata, WrappedKey};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::EncryptionProblem;
use ullage_model::rejection::Rejection;

impl From<EncryptionProblem> for Error {
    fn from(problem: EncryptionProblem) -> Self {
        Self::Rejected(Rejection::Encryption(problem))
    }
}

/// What a read has of its version's object key.
#[derive(Clone, Debug)]
pub(super) enum ReadKey {
    /// There is none, or only its customer could open it.
    None,
    /// It is opened when the first bytes are asked for.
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

    /// Opens it if that is the KMS's to do.
    pub(super) async fn open(&mut self, kek: &Kek, session: &Session) -> Result<(), Error> {
        if let Self::Kms(kms) = self {
            // On the heap, as few reads need it.
            let key = Box::pin(open_by_kms(kek, session, kms)).await?;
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

/// The object key of an SSE-KMS object.
pub(super) async fn open_by_kms(
    kek: &Kek,
    session: &Session,
    kms: &KmsEncryption,
) -> Result<ObjectKey, Error> {
    let query = EncryptionQuery::Key(KmsKeyName::Id(kms.key), Some(kms.version));
    let QueryResponse::Encryption(answer) = session.query(Query::Encryption(query)).await?.answer else {
        return Err(Error::UnexpectedAnswer("a KMS key"));
    };
    let EncryptionResponse::Key(Some((key, material))) = *answer else {
        return Err(Error::UnexpectedAnswer("the KMS key of an object"));
    };
    let opened = usable(kek, &key, &material)?.open(&kms.object_key, &kms.context);
    opened.ok_or_else(|| {
        Error::Kek(format!(
            "an object key does not open under the KMS key {}",
            key.id
        ))
    })
}

/// A version of a KMS key, unless the key is disabled.
pub(super) fn usable(kek: &Kek, key: &KmsKey, material: &WrappedKey) -> Result<KmsVersion, Error> {
    if !key.enabled {
        return Err(EncryptionProblem::KeyDisabled(key.id).into());
    }
    kek.open_kms_version(key.id, material)
}
