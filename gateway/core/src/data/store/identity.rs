//! Commands and queries for accounts and their users, groups, roles and policies, and the sealing of session
//! tokens.

use super::Store;
use crate::data::settings::Token;
use crate::error::Error;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::{decode, encode};
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{
    AccountName, AccountRow, Entity, EntityUpdate, IdentityCommand, Kind, NewKey,
};
use ullage_model::reply::IdentityReply;
use ullage_model::typed::{admin_command, identity_query, session_command};

impl Store {
    /// Returns the creation date of the root user and the built-in policies: the first date that the store
    /// recorded, or 0 if it is unknown.
    pub async fn first_date(&self) -> Result<WallTime, Error> {
        Ok(self
            .query(identity_query::FirstDate)
            .await?
            .unwrap_or(WallTime(0)))
    }

    /// Looks up an account through the cache.
    pub async fn account(&self, name: AccountName) -> Result<Option<AccountRow>, Error> {
        if name.is_first() {
            return Ok(Some(AccountRow::first()));
        }
        Ok(self
            .engine
            .settings
            .account(name)
            .await?
            .map(|row| (*row).clone()))
    }

    /// Returns all accounts, ordered by number.
    pub async fn all_accounts(&self) -> Result<Vec<AccountRow>, Error> {
        self.query(identity_query::Accounts(None)).await
    }

    /// Looks up an entity by name, bypassing the cache.
    pub async fn entity(
        &self,
        account: AccountId,
        kind: Kind,
        name: &str,
    ) -> Result<Option<Box<Entity>>, Error> {
        self.query(identity_query::Named(account, kind, name.to_owned()))
            .await
    }

    /// Looks up an entity by ID, bypassing the cache.
    pub async fn entity_by_id(&self, id: UserId) -> Result<Option<Box<Entity>>, Error> {
        self.query(identity_query::ById(id)).await
    }

    /// Applies an identity change. It takes effect immediately on this gateway and for writes on all
    /// gateways. Reads on other gateways see it within [`crate::limits::SETTINGS_CACHE_TTL`].
    pub async fn change_identities(&self, command: IdentityCommand) -> Result<IdentityReply, Error> {
        let changed = match &command {
            IdentityCommand::DeleteAccount(account) | IdentityCommand::ReplaceRootKey(account, _) => {
                Some(*account)
            }
            IdentityCommand::Change { entity, .. } => Some(AccountId::of(*entity)),
            IdentityCommand::CreateAccount { .. }
            | IdentityCommand::CreateUser { .. }
            | IdentityCommand::Create(..) => None,
        };
        let result = self
            .submit(session_command::Identity(Box::new(command)), None)
            .await;
        if let Some(account) = changed {
            self.engine.settings.invalidate_account(account);
        }
        result
    }

    /// Like [`Store::change_identities`], for a command that creates an identity. Returns the new ID.
    pub async fn create_identity(&self, command: IdentityCommand) -> Result<UserId, Error> {
        match self.change_identities(command).await? {
            IdentityReply::Created(id) => Ok(id),
            _ => Err(Error::UnexpectedResponse("create identity")),
        }
    }

    /// Like [`Store::change_identities`], for several changes by the operator that take effect together.
    pub async fn update_entity(&self, update: EntityUpdate) -> Result<(), Error> {
        let account = AccountId::of(update.entity);
        let result = self
            .submit(admin_command::UpdateEntity(Box::new(update)), None)
            .await;
        self.engine.settings.invalidate_account(account);
        result
    }

    /// Prepares an access key for a command by sealing its secret under the KEK.
    #[must_use]
    pub fn new_access_key(&self, access_key: &str, secret: &str) -> NewKey {
        let context = &self.engine.context;
        NewKey {
            access_key: access_key.to_owned(),
            sealed_secret: context.kek.seal_secret(access_key, secret, &*context.random),
            now: context.clock.wall(),
        }
    }

    /// Returns the session token for a temporary access key.
    #[must_use]
    pub fn seal_session_token(&self, access_key: &str, token: &Token) -> String {
        let context = &self.engine.context;
        URL_SAFE_NO_PAD.encode(context.kek.seal_token(
            access_key.as_bytes(),
            &encode(token),
            &*context.random,
        ))
    }

    /// The inverse of [`Store::seal_session_token`]. Returns `None` unless `text` was sealed for this access
    /// key.
    #[must_use]
    pub fn open_session_token(&self, access_key: &str, text: &str) -> Option<Token> {
        let sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        decode(
            &self
                .engine
                .context
                .kek
                .open_token(access_key.as_bytes(), &sealed)
                .ok()?,
        )
        .ok()
    }
}
