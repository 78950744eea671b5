//! Encryption keys and the encryption settings of objects. Every key stored here is wrapped, and only
//! gateways can unwrap it.

pub mod kek;
pub mod kms;
pub mod rewrap;

use crate::cluster_time::WallTime;
use crate::ids::{KekId, KmsKeyId, SessionId, VersionName};
use crate::namespace::lock::{self, Removal};
use crate::namespace::request::{Actor, BucketRef, ObservedVersion};
use crate::namespace::rows::{KmsEncryption, ObjectEncryption, WrappedKey};
use crate::namespace::{bounds, revalidate, version};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use kek::{KekHistory, KekStatus, SwitchKek};
use kms::{KmsKey, KmsKeyName};
use rewrap::{Cursor, RewrapPage, RewrappedPage};
use serde::{Deserialize, Serialize};

/// Commands that change keys or object encryption. They return `Reply::Done` unless noted otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionCommand {
    /// Creates a KMS key with its first version.
    CreateKey(KmsKey, WrappedKey),
    /// Adds a version to a KMS key. New objects use it from then on.
    RotateKey(KmsKeyId, WrappedKey),
    /// Enables or disables a KMS key.
    SetKeyEnabled(KmsKeyId, bool),
    /// Switches an object version to another KMS key. Returns `Reply::Changed`.
    UpdateObject(Box<UpdateEncryption>),
    /// Announces the KEK, if any, that the session's gateway has loaded but does not yet wrap with.
    AnnounceKek(Option<KekId>),
    /// Switches the cluster to a new KEK.
    SwitchKek(SwitchKek),
    /// Replaces the keys wrapped by earlier KEKs in one page of rows.
    Rewrap(Box<RewrappedPage>),
}

/// See [`EncryptionCommand::UpdateObject`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateEncryption {
    pub actor: Actor,
    /// The bucket, with the settings version under which the gateway authorized the command.
    pub bucket: BucketRef,
    pub key: String,
    /// `None` selects the current version.
    pub version: Option<VersionName>,
    /// The state of that version when the gateway read it.
    pub seen: ObservedVersion,
    /// The version's encryption at that time. If it had an object key, `to` wraps the same key.
    pub from: Option<KmsEncryption>,
    /// The new encryption.
    pub to: KmsEncryption,
    /// According to the gateway's clock.
    pub now: WallTime,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionQuery {
    /// A KMS key and the given version of its material. `None` selects the newest version.
    Key(KmsKeyName, Option<u32>),
    /// All KMS keys.
    Keys,
    /// The cluster's current and earlier KEKs.
    KekHistory,
    /// The progress of a KEK rotation.
    KekStatus,
    /// The keys in the next page of rows that are wrapped by any KEK other than this one.
    ToRewrap(KekId, Cursor),
}

impl EncryptionQuery {
    pub(crate) fn reads_many_rows(&self) -> bool {
        !matches!(self, Self::Key(..) | Self::KekHistory)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionResponse {
    /// The key and the material of the requested version, if both exist.
    Key(Option<(KmsKey, WrappedKey)>),
    /// Ordered by ID.
    Keys(Vec<KmsKey>),
    /// `None` if the KEK was never rotated.
    KekHistory(Option<KekHistory>),
    /// See [`EncryptionQuery::KekStatus`].
    KekStatus(KekStatus),
    /// See [`EncryptionQuery::ToRewrap`].
    ToRewrap(RewrapPage),
}

pub(crate) fn decide(
    step: &mut Step<'_>,
    session: SessionId,
    command: &EncryptionCommand,
) -> Result<Reply, TransitionError> {
    match command {
        EncryptionCommand::UpdateObject(update) => return update_object(step, update),
        EncryptionCommand::CreateKey(key, material) => kms::create(step, key, material)?,
        EncryptionCommand::RotateKey(id, material) => kms::rotate(step, *id, material)?,
        EncryptionCommand::SetKeyEnabled(id, enabled) => kms::set_enabled(step, *id, *enabled)?,
        EncryptionCommand::AnnounceKek(next) => kek::announce(step, session, *next)?,
        EncryptionCommand::SwitchKek(switch) => kek::switch(step, switch)?,
        EncryptionCommand::Rewrap(page) => rewrap::apply(step, page)?,
    }
    Ok(Reply::Done)
}

pub(crate) fn respond(rows: &dyn Read, query: &EncryptionQuery) -> Result<EncryptionResponse, StoreError> {
    Ok(match query {
        EncryptionQuery::Key(name, version) => EncryptionResponse::Key(kms::find(rows, name, *version)?),
        EncryptionQuery::Keys => EncryptionResponse::Keys(kms::all(rows)?),
        EncryptionQuery::KekHistory => EncryptionResponse::KekHistory(kek::history(rows)?),
        EncryptionQuery::KekStatus => EncryptionResponse::KekStatus(kek::status(rows)?),
        EncryptionQuery::ToRewrap(kek, from) => EncryptionResponse::ToRewrap(rewrap::page(rows, *kek, from)?),
    })
}

fn update_object(step: &mut Step<'_>, update: &UpdateEncryption) -> Result<Reply, TransitionError> {
    let to = ObjectEncryption::Kms(update.to.clone());
    to.check_bounds()?;
    bounds::check_key(&update.key)?;
    let bucket = revalidate::check_write(step, update.actor, update.bucket)?;
    let mut row = version::for_update(
        step,
        bucket.bucket,
        &update.key,
        update.version,
        Some(&update.seen),
    )?;
    if row.metadata.extras().encryption != update.from.clone().map(ObjectEncryption::Kms) {
        return Err(Rejection::StaleSettings.into());
    }
    // Object lock applies here, because disabling the new key later would make a locked version unreadable.
    lock::check_removal(&row.metadata, Removal::at(update.now), step.at.cluster_time)?;
    row.metadata.change_extras(|extras| extras.encryption = Some(to));
    version::save_change(step, &bucket, &update.key, row)
}
