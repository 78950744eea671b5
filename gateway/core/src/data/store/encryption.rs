//! Object keys, KMS keys, and the steps of a KEK rotation.

use super::Store;
use crate::backup_keys::{self, Salt, SlotKey};
use crate::cluster::kek_rotation;
use crate::data::object_keys::{unwrap_if_enabled, unwrap_with_kms};
use crate::error::Error;
use crate::kek::ObjectKey;
use ullage_model::ids::AccountId;
use ullage_model::ids::KmsKeyId;
use ullage_model::ids::{KekId, VersionName};
use ullage_model::namespace::encryption::UpdateEncryption;
use ullage_model::namespace::encryption::kek::KekStatus;
use ullage_model::namespace::encryption::kms::{DEFAULT_ALIAS, KmsKey, KmsKeyName};
use ullage_model::namespace::encryption::rewrap::{RewrapProgress, RewrappedPage};
use ullage_model::namespace::rows::{KmsEncryption, ObjectEncryption};
use ullage_model::namespace::rows::{Metadata, WrappedKey};
use ullage_model::rejection::EncryptionProblem;
use ullage_model::rejection::Rejection;
use ullage_model::typed::{encryption_command, encryption_query};
use ullage_s3_protocol::sse::CustomerKey;
use ullage_transport::cluster_cas::ClusterCas;

/// The encryption of an object that is being stored. The default uses only the KEK.
#[derive(Clone, Debug, Default)]
pub struct Sealing(Option<Box<(ObjectKey, ObjectEncryption)>>);

impl Sealing {
    /// Uses the object key `key`. `encryption` contains its wrapped form.
    #[must_use]
    pub fn new(key: ObjectKey, encryption: ObjectEncryption) -> Self {
        Self(Some(Box::new((key, encryption))))
    }

    /// Returns the key that `Upload::object_key` must return.
    #[must_use]
    pub fn key(&self) -> Option<&ObjectKey> {
        self.0.as_ref().map(|it| &it.0)
    }

    /// Returns the encryption record that is stored with the version.
    #[must_use]
    pub fn encryption(&self) -> Option<&ObjectEncryption> {
        self.0.as_ref().map(|it| &it.1)
    }

    /// Writes the encryption record into `metadata`. Without it, data that was stored with [`Sealing::key`]
    /// cannot be read.
    pub fn apply(&self, metadata: &mut Metadata) {
        metadata.change_extras(|extras| extras.encryption = self.encryption().cloned());
    }
}

/// The result of a KMS key lookup.
#[derive(Clone, Debug)]
pub struct ResolvedKmsKey {
    pub key: KmsKey,
    /// The key material of its newest version.
    material: WrappedKey,
}

impl Store {
    /// Generates a key for a new object.
    pub fn new_object_key(&self) -> ObjectKey {
        ObjectKey::generate(&*self.engine.context.random)
    }

    /// Sets up the encryption of a new SSE-C object.
    pub fn seal_for_customer(&self, customer: &CustomerKey) -> Sealing {
        let key = self.new_object_key();
        let object_key = key.wrap_for_customer(customer, &*self.engine.context.random);
        Sealing::new(key, ObjectEncryption::Customer { object_key })
    }

    /// Wraps an object key with a KMS key. Fails with `KeyDisabled` if the KMS key is disabled.
    pub fn wrap_with_kms(
        &self,
        found: &ResolvedKmsKey,
        key: &ObjectKey,
        context: &str,
    ) -> Result<bytes::Bytes, Error> {
        let version = unwrap_if_enabled(&self.engine.context.kek, &found.key, &found.material)?;
        Ok(version.wrap(key, context, &*self.engine.context.random))
    }

    /// Unwraps the object key of an SSE-KMS object. Fails with `KeyDisabled` if its KMS key is disabled.
    pub async fn unwrap_with_kms(&self, kms: &KmsEncryption) -> Result<ObjectKey, Error> {
        let session = self.engine.keeper.live_session().await?;
        unwrap_with_kms(&self.engine.context.kek, &session, kms).await
    }

    /// Switches a version to another KMS key, and returns the version's name.
    pub async fn update_encryption(&self, update: UpdateEncryption) -> Result<Option<VersionName>, Error> {
        let settings = Some((update.actor, update.bucket));
        let command = encryption_command::UpdateObject(Box::new(update));
        self.submit(command, settings).await
    }

    /// Looks up a KMS key by name.
    pub async fn kms_key(&self, name: &KmsKeyName) -> Result<Option<ResolvedKmsKey>, Error> {
        let found = self.query(encryption_query::Key(name.clone(), None)).await?;
        Ok(found.map(|(key, material)| ResolvedKmsKey { key, material }))
    }

    /// Like [`Store::kms_key`], but creates an account's default key if it does not exist.
    pub async fn kms_key_or_create_default(
        &self,
        name: &KmsKeyName,
    ) -> Result<Option<ResolvedKmsKey>, Error> {
        match (self.kms_key(name).await?, name) {
            (None, KmsKeyName::Alias(account, alias)) if alias == DEFAULT_ALIAS => {
                match self.create_kms_key(*account, alias).await {
                    Ok(_) | Err(Error::Rejected(Rejection::Encryption(EncryptionProblem::KeyExists(_)))) => {
                        self.kms_key(name).await
                    }
                    Err(error) => Err(error),
                }
            }
            (found, _) => Ok(found),
        }
    }

    pub async fn kms_keys(&self) -> Result<Vec<KmsKey>, Error> {
        self.query(encryption_query::Keys).await
    }

    pub async fn create_kms_key(&self, account: AccountId, alias: &str) -> Result<KmsKey, Error> {
        let context = &self.engine.context;
        let mut id = KmsKeyId([0; 16]);
        context.random.fill(&mut id.0);
        let key = KmsKey {
            id,
            account,
            alias: alias.to_owned(),
            enabled: true,
            version: 1,
            created: context.clock.wall(),
        };
        let material = context.kek.new_kms_version(id, &*context.random);
        self.submit(encryption_command::CreateKey(key.clone(), material), None)
            .await?;
        Ok(key)
    }

    /// Adds a new version to a KMS key.
    pub async fn rotate_kms_key(&self, id: KmsKeyId) -> Result<(), Error> {
        let context = &self.engine.context;
        let material = context.kek.new_kms_version(id, &*context.random);
        self.submit(encryption_command::RotateKey(id, material), None)
            .await
    }

    pub async fn set_kms_key_enabled(&self, id: KmsKeyId, enabled: bool) -> Result<(), Error> {
        self.submit(encryption_command::SetKeyEnabled(id, enabled), None)
            .await
    }

    /// Returns the ID of the KEK that this gateway wraps keys with.
    pub fn kek_id(&self) -> KekId {
        self.engine.context.kek.id()
    }

    /// Returns the keys for the backup file that has `salt`. A standalone store has no `cas`.
    pub fn backup_keys(&self, cas: Option<&ClusterCas>, salt: &Salt) -> Vec<SlotKey> {
        backup_keys::derive(Some(&self.engine.context.kek), cas, salt)
    }

    /// Returns the status of the KEK rotation.
    pub async fn kek_status(&self) -> Result<KekStatus, Error> {
        self.query(encryption_query::KekStatus).await
    }

    /// Switches the cluster's KEK to the next key in this gateway's key file. Returns `false` if there is no
    /// next key.
    pub async fn switch_kek(&self) -> Result<bool, Error> {
        let context = &self.engine.context;
        let Some(switch) = context.kek.switch(&*context.random) else {
            return Ok(false);
        };
        let session = self.engine.keeper.live_session().await?;
        if self
            .kek_status()
            .await?
            .gateways
            .iter()
            .any(|(_, next)| next.is_none())
        {
            // A gateway that has just started announces its key in its next round.
            tokio::time::sleep(2 * crate::limits::SESSION_MAINTENANCE_INTERVAL).await;
        }
        self.submit(encryption_command::SwitchKek(switch), None).await?;
        kek_rotation::catch_up(&context.kek, &session).await?;
        Ok(true)
    }

    /// Rewraps the keys in the next page of rows that are still wrapped by earlier KEKs. Does nothing if
    /// another caller processes the page first.
    pub async fn rewrap_page(&self, before: RewrapProgress) -> Result<(), Error> {
        let context = &self.engine.context;
        let Some(cursor) = before.cursor.clone() else {
            return Ok(());
        };
        let page = self.query(encryption_query::ToRewrap(before.kek, cursor)).await?;
        let mut result = RewrappedPage {
            before,
            rows: Vec::new(),
            damaged: 0,
            scanned: page.scanned,
            next: page.next,
        };
        for (row, keys) in page.rows {
            let mut pairs = Vec::new();
            for (subject, old) in keys {
                match context.kek.rewrap(&subject, &old, &*context.random) {
                    Ok(new) => pairs.push((old, new)),
                    Err(error) => {
                        tracing::error!(%error, ?subject, "cannot unwrap a stored key during KEK rotation; leaving it unchanged");
                        result.damaged += 1;
                    }
                }
            }
            result.rows.push((row, pairs));
        }
        match self
            .submit(encryption_command::Rewrap(Box::new(result)), None)
            .await
        {
            Err(Error::Rejected(Rejection::Encryption(EncryptionProblem::Overtaken))) => Ok(()),
            result => result,
        }
    }
}
