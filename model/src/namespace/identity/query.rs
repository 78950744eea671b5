//! Queries about accounts and entities.

use super::name_stamps::{self, NameHolder, NamesInPolicy};
use super::{
    AccountName, AccountRow, AccountSummary, AdminRights, Detail, EntityRow, KeyUseRow, Kind,
    POLICIES_PER_ENTITY, PolicyName, ROOT_NAME, SignOutsRow, accounts, change, creation_dates, entities,
    key_use, keys, operators, sign_outs, summary,
};
use crate::cluster_time::WallTime;
use crate::fat::ledger;
use crate::ids::{AccountId, UserId};
use crate::namespace::keys as user_keys;
use crate::namespace::rows::{AccessKeyRow, ROOT_USER, UserPolicy, UserRow, WrappedKey};
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError, stop_if};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The maximum number of entities in a page.
pub const PAGE_ENTITIES_MAX: usize = 100;
/// The maximum number of index entries scanned for a page. This is more than an account can have of any one
/// kind.
const PAGE_ENTRIES_MAX: usize = 4096;

/// How an entity references another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Link {
    /// The entity is a member of this group.
    Member(UserId),
    /// This policy is attached to the entity.
    Attached(PolicyName),
    /// This policy is the entity's permissions boundary.
    Bounded(PolicyName),
    /// Matches both `Attached` and `Bounded`.
    Uses(PolicyName),
}

/// Selects the entities to list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listing {
    /// All entities of a kind, ordered by name.
    Kind(Kind),
    /// The entities that have this link, oldest first.
    Linked(Link),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityQuery {
    /// Returns `Accounts`: the specified account if it exists, or all accounts for `None`.
    Accounts(Option<AccountName>),
    /// Returns `Signer`: the owner of this access key, if the key is active.
    Signer(String),
    /// Returns `Rights` for a user or role, in a session that these managed policies restrict.
    Rights(UserId, Vec<PolicyName>),
    /// Returns `Entity`.
    Named(AccountId, Kind, String),
    /// Returns `Entity`.
    ById(UserId),
    /// Returns `Page`.
    List {
        account: AccountId,
        listing: Listing,
        /// Returns only entities whose path has this prefix.
        path_prefix: String,
        /// The cursor from the previous page, or empty for the first page.
        from: Bytes,
        /// The maximum number of entities to return, capped at [`PAGE_ENTITIES_MAX`].
        limit: usize,
    },
    /// Returns `Count`: the number of entities that have this link.
    Count(AccountId, Link),
    /// Returns `AccessKey`, for active and inactive keys. This and the following variants require format
    /// level 7.
    AccessKey(String),
    /// Returns `Summary`.
    Summary(AccountId),
    /// Returns `SignOuts`. Requires format level 8.
    SignOuts(UserId),
    /// Returns `AdminRights`. This and the next two variants require format level 8.
    AdminRights(UserId),
    /// Returns `Operators`.
    Operators,
    /// Returns `FirstDate`.
    FirstDate,
    /// Returns `NameHolders`. Requires format level 8.
    NameHolders(Box<NamesInPolicy>),
}

impl IdentityQuery {
    /// Returns whether the query may be queued behind listings. Queries that S3 requests wait for may not.
    pub(crate) fn reads_many_rows(&self) -> bool {
        !matches!(
            self,
            Self::Signer(_)
                | Self::Rights(..)
                | Self::Accounts(Some(_))
                | Self::AccessKey(_)
                | Self::SignOuts(_)
                | Self::NameHolders(_)
                | Self::AdminRights(_)
        )
    }
}

/// An entity, with related data from other rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entity {
    /// In a listing, the row omits tags and all documents except a role's trust policy.
    pub row: EntityRow,
    /// The policy that the operator set for a user. Not filled in for a listing.
    pub operator_policy: UserPolicy,
    /// The number of entities that a managed policy is attached to.
    pub attached_to: u64,
    /// The number of entities that use a managed policy as their permissions boundary.
    pub boundary_of: u64,
}

impl From<EntityRow> for Entity {
    fn from(row: EntityRow) -> Self {
        Self {
            row,
            operator_policy: UserPolicy::None,
            attached_to: 0,
            boundary_of: 0,
        }
    }
}

/// The content of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyText {
    /// The policy document.
    Document(String),
    /// The name of a policy that is built into the gateways.
    Builtin(String),
    /// The policy has been deleted, which can happen to a session policy.
    Gone,
}

/// Everything that is needed to authorize a user or role, as of the settings version in `user`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// The ID and settings version that commands carry, and the policy that the operator set.
    pub user: UserRow,
    /// The entity's row, without inline policies.
    pub entity: EntityRow,
    /// The inline and attached policies of the entity and of its groups.
    pub policies: Vec<PolicyText>,
    /// The permissions boundary.
    pub boundary: Option<PolicyText>,
    /// The session policies that the query specified.
    pub session: Vec<PolicyText>,
}

impl Rights {
    /// Returns the rights of the first account's root user, which has no rows.
    #[must_use]
    pub fn of_first_root() -> Self {
        Self::of_row(UserRow {
            user: ROOT_USER,
            name: ROOT_NAME.to_owned(),
            policy: UserPolicy::None,
            settings_version: 0,
        })
    }

    /// Returns the rights of a user in the first account that has only this row.
    #[must_use]
    pub fn of_row(user: UserRow) -> Self {
        Self {
            entity: EntityRow::bare_user(user.user, &user.name),
            user,
            policies: Vec::new(),
            boundary: None,
            session: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityResponse {
    /// Ordered by ID.
    Accounts(Vec<AccountRow>),
    /// The key's sealed secret, and the rights of its owner.
    Signer(Option<(WrappedKey, Box<Rights>)>),
    /// `None` if there is no such user or role.
    Rights(Option<Box<Rights>>),
    /// `None` if there is no such entity.
    Entity(Option<Box<Entity>>),
    /// A page, and the cursor of the next page if there may be one.
    Page(Vec<Entity>, Option<Bytes>),
    Count(u64),
    /// The key's owner if the key is stored, and its last use, which is also known for the gateways' root
    /// keys.
    AccessKey(Option<UserId>, Option<KeyUseRow>),
    /// The entity counts of an account.
    Summary(AccountSummary),
    /// `None` if the user or role has never signed out of the console.
    SignOuts(Option<SignOutsRow>),
    AdminRights(AdminRights),
    /// The users that have admin rights.
    Operators(BTreeMap<UserId, AdminRights>),
    /// The first date that the store recorded.
    FirstDate(Option<WallTime>),
    /// In the order of the query's names. `None` if the policy has been replaced or deleted.
    NameHolders(Option<Vec<NameHolder>>),
}

pub(crate) fn respond(rows: &dyn Read, query: &IdentityQuery) -> Result<IdentityResponse, StoreError> {
    Ok(match query {
        IdentityQuery::Accounts(None) => IdentityResponse::Accounts(accounts::all(rows)?),
        IdentityQuery::Accounts(Some(name)) => {
            IdentityResponse::Accounts(Vec::from_iter(accounts::account(rows, name)?))
        }
        IdentityQuery::Signer(access_key) => IdentityResponse::Signer(signer(rows, access_key)?),
        IdentityQuery::Rights(id, session) => IdentityResponse::Rights(rights(rows, *id, session)?),
        IdentityQuery::Named(account, kind, name) => match entities::find(rows, *account, *kind, name)? {
            Some(id) => IdentityResponse::Entity(entity(rows, id)?),
            None => IdentityResponse::Entity(None),
        },
        IdentityQuery::ById(id) => IdentityResponse::Entity(entity(rows, *id)?),
        IdentityQuery::List {
            account,
            listing,
            path_prefix,
            from,
            limit,
        } => page(rows, *account, listing, path_prefix, from, *limit)?,
        IdentityQuery::Count(account, link) => IdentityResponse::Count(count(rows, *account, link)?),
        IdentityQuery::AccessKey(key) => {
            IdentityResponse::AccessKey(key_use::owner(rows, key)?, key_use::last(rows, key)?)
        }
        IdentityQuery::Summary(account) => IdentityResponse::Summary(summary::summary(rows, *account)?),
        IdentityQuery::AdminRights(user) => IdentityResponse::AdminRights(operators::rights(rows, *user)?),
        IdentityQuery::Operators => IdentityResponse::Operators(operators::all(rows)?),
        IdentityQuery::FirstDate => IdentityResponse::FirstDate(ledger::wall(rows)?.map(|row| row.first)),
        IdentityQuery::NameHolders(names) => {
            IdentityResponse::NameHolders(name_stamps::holders(rows, names)?)
        }
        IdentityQuery::SignOuts(user) => IdentityResponse::SignOuts(sign_outs::load(rows, *user)?),
    })
}

pub(crate) fn signer(
    rows: &dyn Read,
    access_key: &str,
) -> Result<Option<(WrappedKey, Box<Rights>)>, StoreError> {
    let Some(key) = rows.row::<AccessKeyRow>(Column::Users, &user_keys::access_key(access_key))? else {
        return Ok(None);
    };
    let is_inactive = |row: &EntityRow| {
        row.keys()
            .any(|(name, state)| name == access_key && !state.is_active)
    };
    let found = rights(rows, key.user, &[])?.filter(|rights| !is_inactive(&rights.entity));
    Ok(found.map(|rights| (key.sealed_secret, rights)))
}

pub(crate) fn rights(
    rows: &dyn Read,
    id: UserId,
    session: &[PolicyName],
) -> Result<Option<Box<Rights>>, StoreError> {
    let account = AccountId::of(id);
    let text = |name: &PolicyName| policy_text(rows, account, name);
    let session = session
        .iter()
        .take(POLICIES_PER_ENTITY)
        .map(text)
        .collect::<Result<_, _>>()?;
    if id == ROOT_USER {
        return Ok(Some(Box::new(Rights {
            session,
            ..Rights::of_first_root()
        })));
    }
    let Some(mut entity) = entities::outline(rows, id)? else {
        return Ok(None);
    };
    let user =
        entities::actor_key(&entity).map_or(Ok(None), |key| rows.row::<UserRow>(Column::Users, &key))?;
    let Some(user) = user else {
        return Ok(None);
    };
    let mut inline: Vec<String> = std::mem::take(&mut entity.inline).into_values().collect();
    let mut attached: BTreeSet<PolicyName> = entity.attached.clone();
    for group in entity.groups() {
        let group = entities::referenced(rows, group)?;
        inline.extend(group.inline.into_values());
        attached.extend(group.attached);
    }
    let mut policies = attached.iter().map(text).collect::<Result<Vec<_>, _>>()?;
    policies.extend(inline.into_iter().map(PolicyText::Document));
    let boundary = entity.boundary.as_ref().map(text).transpose()?;
    Ok(Some(Box::new(Rights {
        user,
        entity,
        policies,
        boundary,
        session,
    })))
}

fn policy_text(rows: &dyn Read, account: AccountId, name: &PolicyName) -> Result<PolicyText, StoreError> {
    if let PolicyName::Builtin(name) = name {
        return Ok(PolicyText::Builtin(name.clone()));
    }
    let version = match entities::policy(rows, account, name)?.map(|row| row.detail) {
        Some(Detail::Policy(mut policy)) => policy.versions.remove(&policy.default),
        _ => None,
    };
    Ok(version.map_or(PolicyText::Gone, |version| PolicyText::Document(version.document)))
}

fn entity(rows: &dyn Read, id: UserId) -> Result<Option<Box<Entity>>, StoreError> {
    let Some(row) = entities::load(rows, id)? else {
        return Ok(None);
    };
    let operator_policy = change::operator_policy(rows, &row)?;
    Ok(Some(Box::new(Entity {
        operator_policy,
        ..with_usage_counts(rows, row)?
    })))
}

fn with_usage_counts(rows: &dyn Read, row: EntityRow) -> Result<Entity, StoreError> {
    let users = |link: fn(PolicyName) -> Link| match row.kind() {
        Kind::Policy => count(rows, row.account(), &link(row.policy_name())),
        _ => Ok(0),
    };
    let (attached_to, boundary_of) = (users(Link::Attached)?, users(Link::Bounded)?);
    Ok(Entity {
        attached_to,
        boundary_of,
        ..creation_dates::fill_in(rows, row)?.into()
    })
}

fn count(rows: &dyn Read, account: AccountId, link: &Link) -> Result<u64, StoreError> {
    Ok(entities::ids(rows, &keys::linked(account, link))?.len() as u64)
}

fn page(
    rows: &dyn Read,
    account: AccountId,
    listing: &Listing,
    path_prefix: &str,
    from: &[u8],
    limit: usize,
) -> Result<IdentityResponse, StoreError> {
    let prefix = match listing {
        // Only this index includes the first account's users that have no `EntityRow`. It also includes the
        // users of all other accounts, and sorts uppercase names first.
        Listing::Kind(Kind::User) if account == AccountId::FIRST => user_keys::user_by_name(""),
        Listing::Kind(kind) => keys::of_kind(account, *kind),
        Listing::Linked(link) => keys::linked(account, link),
    };
    let range = KeyRange::prefix(&prefix).from(Bound::Included([&prefix[..], from].concat().into()));
    let mut entries = Vec::new();
    rows.scan(Column::Users, &range, Direction::Forward, &mut |key, value| {
        match keys::id(value) {
            Ok(id) if AccountId::of(id) != account => {}
            id => entries.push((Bytes::copy_from_slice(&key[prefix.len()..]), id)),
        }
        stop_if(entries.len() > PAGE_ENTRIES_MAX)
    })?;
    let mut found = Vec::new();
    for (number, (cursor, id)) in entries.into_iter().enumerate() {
        let row = entities::referenced(rows, id?)?;
        let matches_prefix = row.path.starts_with(path_prefix);
        if number == PAGE_ENTRIES_MAX || (matches_prefix && found.len() == limit.clamp(1, PAGE_ENTITIES_MAX))
        {
            return Ok(IdentityResponse::Page(found, Some(cursor)));
        }
        if matches_prefix {
            found.push(with_usage_counts(rows, abridged(row))?);
        }
    }
    Ok(IdentityResponse::Page(found, None))
}

fn abridged(mut row: EntityRow) -> EntityRow {
    row.tags.clear();
    row.inline.clear();
    match &mut row.detail {
        Detail::Policy(policy) => policy
            .versions
            .values_mut()
            .for_each(|version| version.document.clear()),
        Detail::Provider(provider) => provider.client_ids.clear(),
        Detail::User(_) | Detail::Role(_) | Detail::Group => {}
    }
    row
}
