//! Cached lookups of accounts and of the holders of access keys and session tokens, and their invalidation.

use super::{SettingsCache, Token, User};
use crate::error::Error;
use std::sync::Arc;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{AccountName, AccountRow, Rights};
use ullage_model::namespace::rows::{ROOT_USER, WrappedKey};
use ullage_model::rejection::Rejection;
use ullage_model::typed::{identity_query, query};

impl SettingsCache {
    /// Returns the user that owns `access_key`, with the key's secret.
    ///
    /// # Errors
    /// `Rejected(NoSuchAccessKey)` if the key is unknown or inactive. Also fails if the secret was sealed
    /// under another KEK, or if the metadata service does not respond.
    pub async fn user(&self, access_key: &str) -> Result<Arc<User>, Error> {
        match self.users.get(access_key, self.context.clock.monotonic()) {
            Some(user) => Ok(user),
            None => Box::pin(self.look_up_user(access_key)).await,
        }
    }

    /// Returns the holder of a session token that was sealed for `access_key`. The caller must check the
    /// token's expiry, and its parent key if that belongs to the cluster's root.
    ///
    /// # Errors
    /// `Rejected(NoSuchAccessKey)` if the token's user, role or parent key no longer exists. Otherwise the
    /// same as [`SettingsCache::user`].
    pub async fn token_holder(&self, access_key: &str, token: Token) -> Result<Arc<User>, Error> {
        match self.token_holders.get(access_key, self.context.clock.monotonic()) {
            Some(user) => Ok(user),
            None => Box::pin(self.look_up_holder(access_key, token)).await,
        }
    }

    /// Looks up the same caller again, bypassing the cache.
    ///
    /// # Errors
    /// The same as [`SettingsCache::token_holder`].
    pub async fn reload_user(&self, user: &User) -> Result<Arc<User>, Error> {
        let current = match &user.token {
            Some(token) => Box::pin(self.look_up_holder(&user.access_key, token.clone())).await?,
            None => Box::pin(self.look_up_user(&user.access_key)).await?,
        };
        // The key may have been deleted and reissued to another user.
        if current.parent() != user.parent() {
            return Err(Rejection::NoSuchAccessKey.into());
        }
        Ok(current)
    }

    /// Invalidates a user that was changed, and its sessions.
    pub fn invalidate_user(&self, user: UserId) {
        self.users.invalidate(|it| it.row.user == user);
        self.token_holders.invalidate(|it| it.row.user == user);
    }

    /// Invalidates an access key that was changed or deleted, and the sessions derived from it.
    pub fn invalidate_access_key(&self, access_key: &str) {
        self.users.invalidate_name(access_key);
        self.token_holders
            .invalidate(|it| it.parent().is_some_and(|parent| parent.access_key == access_key));
    }

    /// Invalidates the account and all its users and sessions.
    pub fn invalidate_account(&self, account: AccountId) {
        self.accounts.invalidate(|it| it.account == account);
        self.users.invalidate(|it| it.account() == account);
        self.token_holders.invalidate(|it| {
            it.account() == account
                || it
                    .parent()
                    .is_some_and(|parent| AccountId::of(parent.user) == account)
        });
    }

    /// Looks up an account.
    pub(in crate::data) async fn account(&self, name: AccountName) -> Result<Option<Arc<AccountRow>>, Error> {
        let (key, now) = (format!("{name:?}"), self.context.clock.monotonic());
        if let Some(row) = self.accounts.get(&key, now) {
            return Ok(Some(row));
        }
        let lookup = self.accounts.start_lookup(now);
        let query = identity_query::Accounts(Some(name));
        let mut found = self.keeper.session().read(query).await?;
        Ok(found.pop().map(|row| self.accounts.put(&key, lookup, row, 0)))
    }

    async fn look_up_user(&self, access_key: &str) -> Result<Arc<User>, Error> {
        let lookup = self.users.start_lookup(self.context.clock.monotonic());
        let Some((sealed, rights)) = self.signer(access_key).await? else {
            self.users.remove(access_key);
            return Err(Rejection::NoSuchAccessKey.into());
        };
        let secret = self.context.kek.open_secret(access_key, &sealed)?;
        let user = User::new(*rights, access_key, secret);
        let document_bytes = user.document_bytes;
        Ok(self.users.put(access_key, lookup, user, document_bytes))
    }

    /// Returns an access key's sealed secret and permissions. The first query omits the secret if there is more
    /// to know about the signer, in which case a second query is needed.
    async fn signer(&self, access_key: &str) -> Result<Option<(WrappedKey, Box<Rights>)>, Error> {
        let query = query::AccessKey(access_key.to_owned());
        let found = self.keeper.session().read(query).await?;
        if found
            .as_ref()
            .is_none_or(|(key, _)| !key.sealed_secret.bytes.is_empty())
        {
            return Ok(found.map(|(key, row)| (key.sealed_secret, Box::new(Rights::of_row(row)))));
        }
        let query = identity_query::Signer(access_key.to_owned());
        self.keeper.session().read(query).await
    }

    async fn look_up_holder(&self, access_key: &str, token: Token) -> Result<Arc<User>, Error> {
        let lookup = self.token_holders.start_lookup(self.context.clock.monotonic());
        self.token_holders.remove(access_key);
        let query = identity_query::Rights(token.terms.principal, token.terms.managed.clone());
        let rights = self.keeper.session().read(query).await?;
        let rights = rights.ok_or(Rejection::NoSuchAccessKey)?;
        // Check the parent key after reading the permissions, so that a later deletion of the key makes their
        // version stale.
        if let Some(parent) = &token.terms.parent
            && parent.user != ROOT_USER
            && self.look_up_user(&parent.access_key).await?.parent().as_ref() != Some(parent)
        {
            return Err(Rejection::NoSuchAccessKey.into());
        }
        let user = User::from_token(*rights, access_key, token);
        let document_bytes = user.document_bytes;
        Ok(self.token_holders.put(access_key, lookup, user, document_bytes))
    }
}
