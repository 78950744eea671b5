//! Accounts and their *entities*: users, roles, groups, managed policies and OpenID Connect providers.
//!
//! Users and roles make requests, so each has a `UserRow` with a settings version. A command that changes
//! their permissions, directly or through a group or managed policy, increments the versions of all affected
//! users and roles. Writes that were authorized under the old versions are then rejected. Gateways interpret
//! policies and decide who may change them.

mod accounts;
mod change;
pub(crate) mod creation_dates;
mod entities;
pub mod key_use;
pub mod keys;
pub(super) mod name_stamps;
mod numbers;
pub(crate) mod operators;
mod query;
pub mod quota;
mod rows;
pub(crate) mod sign_outs;
mod summary;
mod update;

pub(crate) use accounts::all as all_accounts;
pub(super) use accounts::require_account;
pub use accounts::{AccountName, account};
pub use change::{Change, OPERATOR_POLICY};
pub use creation_dates::UserCreatedRow;
pub use entities::find;
pub(crate) use entities::{delete_user, exists};
pub(super) use entities::{is_managed, is_operator_created, remove_key};
pub use key_use::{KEY_USES_PER_COMMAND, KeyUseRow};
pub use name_stamps::{NameHolder, NamesInPolicy, PolicyOwner};
pub use operators::{AdminRights, SetAdminRights};
pub use query::{
    Entity, IdentityQuery, IdentityResponse, Link, Listing, PAGE_ENTITIES_MAX, PolicyText, Rights,
};
pub(crate) use query::{respond, rights, signer};
pub use quota::{DOCUMENT_BYTES_MAX, POLICIES_PER_ENTITY, TAGS_PER_ENTITY};
pub use rows::{
    AccountRow, Detail, EntityRow, KeyState, Kind, PolicyDetail, PolicyName, PolicyVersion, ProviderDetail,
    ROOT_NAME, RoleDetail, UserDetail,
};
pub use sign_outs::{ConsoleSessionId, SignOutsRow};
pub use summary::AccountSummary;
pub use update::EntityUpdate;

use crate::cluster_time::WallTime;
use crate::ids::{AccountId, UserId};
use crate::namespace::request::Actor;
use crate::namespace::revalidate;
use crate::namespace::rows::{UserPolicy, WrappedKey};
use crate::rejection::Rejection;
use crate::reply::{IdentityReply, Reply};
use crate::step::{Step, TransitionError};
use serde::{Deserialize, Serialize};

/// An access key to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewKey {
    /// Unique in the cluster.
    pub access_key: String,
    /// The secret key, sealed under the KEK.
    pub sealed_secret: WrappedKey,
    /// According to the gateway's clock.
    pub now: WallTime,
}

/// Commands that change accounts and entities. Those without an actor come from the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityCommand {
    /// Creates an account with its root user, and returns the root user's ID.
    CreateAccount {
        name: String,
        email: Option<String>,
        /// The root user's access key.
        key: NewKey,
    },
    /// Deletes an account that has no buckets, with all its entities. Repeat the command while it returns
    /// `More`.
    DeleteAccount(AccountId),
    /// Replaces all access keys of an account's root user with this one.
    ReplaceRootKey(AccountId, NewKey),
    /// Creates a user with a policy and an access key.
    CreateUser {
        account: AccountId,
        /// The user's name within the account.
        name: String,
        /// The user's S3 permissions.
        policy: UserPolicy,
        /// The user's first access key.
        key: NewKey,
    },
    /// Creates an entity with a new ID in the actor's account. It must have no keys or groups.
    Create(Actor, EntityRow),
    /// Changes or deletes an entity of the actor's account.
    Change {
        actor: Actor,
        entity: UserId,
        /// The entity's revision under which the gateway authorized the change.
        revision: u64,
        change: Change,
    },
}

impl IdentityCommand {
    /// Returns whether the command can be deferred while disks are nearly full. Changes cannot, because
    /// almost any of them may revoke a permission.
    #[must_use]
    pub fn adds_data(&self) -> bool {
        matches!(
            self,
            Self::CreateAccount { .. } | Self::CreateUser { .. } | Self::Create(..)
        )
    }
}

pub(crate) fn decide(step: &mut Step<'_>, command: &IdentityCommand) -> Result<Reply, TransitionError> {
    let reply = match command {
        IdentityCommand::CreateAccount { name, email, key } => {
            numbers::skip_lost_accounts(step)?;
            accounts::create(step, name, email.as_deref(), key)
        }
        IdentityCommand::DeleteAccount(account) => accounts::delete(step, *account),
        IdentityCommand::ReplaceRootKey(account, key) => accounts::replace_root_key(step, *account, key),
        IdentityCommand::CreateUser {
            account,
            name,
            policy,
            key,
        } => accounts::create_user(step, *account, name, policy, key),
        IdentityCommand::Create(actor, row) => {
            revalidate::check_actor(step, *actor)?;
            entities::create(step, AccountId::of(actor.user), row).map(|row| IdentityReply::Created(row.id))
        }
        IdentityCommand::Change {
            actor,
            entity,
            revision,
            change,
        } => {
            revalidate::check_actor(step, *actor)?;
            // Gateways deny this themselves, unless they are older or the rights were granted concurrently.
            if step.level >= crate::levels::OPERATORS_LEVEL
                && change.is_denied_on_operator(actor.user, *entity)
                && operators::rights(step, *entity)? != AdminRights::None
            {
                return Err(Rejection::StaleSettings.into());
            }
            let is_expected =
                |row: &EntityRow| row.revision == *revision && row.account() == AccountId::of(actor.user);
            let row = entities::load(step, *entity)?.filter(is_expected);
            change::apply(step, &row.ok_or(Rejection::StaleSettings)?, change)
        }
    }?;
    Ok(Reply::Identity(Box::new(reply)))
}
