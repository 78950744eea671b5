//! Users and their access keys.

use super::Store;
use crate::error::Error;
use ullage_model::ids::UserId;
use ullage_model::namespace::rows::{UserPolicy, UserRow};
use ullage_model::typed::{query, session_command};

impl Store {
    /// Creates a user and its first access key. The secret is sealed under the KEK.
    ///
    /// # Errors
    /// `Rejected(UserExists)` if the name is taken.
    pub async fn create_user(
        &self,
        name: &str,
        policy: UserPolicy,
        access_key: &str,
        secret: &str,
    ) -> Result<UserId, Error> {
        let name = name.to_owned();
        let key = self.new_access_key(access_key, secret);
        self.submit(session_command::CreateDatedUser { name, policy, key }, None)
            .await
    }

    /// Changes a user's policy. It takes effect immediately on this gateway and for writes on all gateways.
    /// Reads on other gateways see it within [`crate::limits::SETTINGS_CACHE_TTL`].
    ///
    /// # Errors
    /// `Rejected(NoSuchUser)` if the user does not exist.
    pub async fn set_user_policy(&self, user: UserId, policy: UserPolicy) -> Result<(), Error> {
        let command = session_command::SetUserPolicy { user, policy };
        let set = self.submit(command, None).await;
        self.engine.settings.invalidate_user(user);
        set
    }

    /// Deletes an access key.
    ///
    /// # Errors
    /// `Rejected(NoSuchAccessKey)` if the key does not exist.
    pub async fn delete_access_key(&self, access_key: &str) -> Result<(), Error> {
        let command = session_command::DeleteAccessKey {
            access_key: access_key.to_owned(),
        };
        let deleted = self.submit(command, None).await;
        self.engine.settings.invalidate_access_key(access_key);
        deleted
    }

    /// Returns all users.
    pub async fn users(&self) -> Result<Vec<UserRow>, Error> {
        self.query(query::Users).await
    }

    /// Returns all access keys with their users.
    pub async fn access_keys(&self) -> Result<Vec<(String, UserId)>, Error> {
        self.query(query::AccessKeys).await
    }
}
