//! Resolves the credentials in a request to the identity that owns them.

use super::context::{ApiContext, RootKeys};
use super::preview::reject_in_preview;
use crate::api::trace;
use crate::s3_errors::s3_error;
use std::sync::Arc;
use ullage_gateway_core::data::settings::{Parent, User};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::identity::AdminRights;
use ullage_model::namespace::rows::ROOT_USER;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::owners::ROOT_NAME;
use ullage_s3_protocol::{Credential, ErrorCode, Result, S3Error};

/// The owner of an access key.
#[derive(Debug)]
pub enum Identity<'a> {
    /// The holder of the gateway's root keys.
    Root(&'a RootKeys),
    User(Arc<User>),
}

impl Identity<'_> {
    pub fn secret(&self) -> &str {
        match self {
            Self::Root(keys) => &keys.secret_key,
            Self::User(user) => &user.secret,
        }
    }

    /// The display name.
    pub fn name(&self) -> &str {
        match self {
            Self::Root(_) => ROOT_NAME,
            Self::User(user) => &user.row.name,
        }
    }

    /// Reads the current rights to the admin API. Temporary credentials have none.
    pub async fn admin_rights(&self, store: &Store) -> Result<AdminRights> {
        match self {
            Self::Root(_) => Ok(AdminRights::Full),
            Self::User(user) if user.terms().is_some() => Ok(AdminRights::None),
            Self::User(user) => {
                let rights = Box::pin(store.admin_rights(user.row.user))
                    .await
                    .map_err(s3_error)?;
                if rights != AdminRights::None {
                    // A deleted key stays cached for a second, which is long enough to appoint an operator.
                    reload_user(store, user).await?;
                }
                Ok(rights)
            }
        }
    }

    /// Records the caller for traces, and the use of a long-term key for GetAccessKeyLastUsed. Call it only after
    /// the signature was verified.
    pub fn record_use(&self, shared: &ApiContext, store: &Store, service: &str) {
        trace::note(|record| {
            record.caller = match self {
                Self::Root(_) => Some("root".to_owned()),
                Self::User(user) => user.principal().arn(),
            };
        });
        let (access_key, user) = match self {
            Self::Root(keys) => (&keys.access_key, ROOT_USER),
            Self::User(user) if user.terms().is_none() => (&user.access_key, user.row.user),
            Self::User(_) => return,
        };
        store.record_key_use(access_key, user, service, &shared.config.region);
    }
}

/// Returns the owner of a credential, which is either a long-term key or a temporary key with its session
/// token.
///
/// # Errors
/// InvalidAccessKeyId if the key is unknown or is no longer valid; InvalidToken; ExpiredToken.
pub(crate) async fn identify_signer<'a>(
    shared: &'a ApiContext,
    store: &Store,
    credential: &Credential,
) -> Result<Identity<'a>> {
    let (access_key, root) = (credential.access_key(), shared.root.get());
    let note_key = |_: &Identity<'_>| trace::note(|record| record.access_key = Some(access_key.to_owned()));
    let Some(text) = credential.session_token() else {
        return identify(shared, store, access_key).await.inspect(note_key);
    };
    reject_in_preview(store)?;
    let token = store
        .open_session_token(access_key, text)
        .ok_or(ErrorCode::InvalidToken)?;
    if !token.is_valid_at(shared.clock.wall()) {
        return Err(ErrorCode::ExpiredToken.into());
    }
    if let Some(parent) = &token.terms.parent
        && parent.user == ROOT_USER
        && *parent != Parent::new(ROOT_USER, &root.access_key, &root.secret_key)
    {
        return Err(lookup_error(Rejection::NoSuchAccessKey.into(), access_key));
    }
    let found = store.settings_cache().token_holder(access_key, token).await;
    found
        .map(Identity::User)
        .inspect(note_key)
        .map_err(|error| lookup_error(error, access_key))
}

/// Returns the owner of a long-term access key.
///
/// # Errors
/// InvalidAccessKeyId if the key is unknown.
pub async fn identify<'a>(shared: &'a ApiContext, store: &Store, access_key: &str) -> Result<Identity<'a>> {
    let root = shared.root.get();
    if access_key == root.access_key {
        return Ok(Identity::Root(root));
    }
    reject_in_preview(store)?;
    let found = store.user(access_key).await;
    found
        .map(Identity::User)
        .map_err(|error| lookup_error(error, access_key))
}

/// Reloads the current state of an authenticated caller. Token expiry is not checked again, so a request that
/// started in time may outlast its session token.
///
/// # Errors
/// InvalidAccessKeyId if the caller's key, user or role has been deleted.
pub(crate) async fn reload_user(store: &Store, user: &User) -> Result<Arc<User>> {
    let found = store.settings_cache().reload_user(user).await;
    found.map_err(|error| lookup_error(error, &user.access_key))
}

fn lookup_error(error: Error, access_key: &str) -> S3Error {
    match error {
        Error::Rejected(Rejection::NoSuchAccessKey) => {
            S3Error::from(ErrorCode::InvalidAccessKeyId).with("AWSAccessKeyId", access_key)
        }
        error => s3_error(error),
    }
}
