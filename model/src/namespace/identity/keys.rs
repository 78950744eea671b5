//! Row keys of accounts and entities in `Column::Users`. Numbers are 8 bytes, big-endian. The value of an
//! *index entry* is the ID that it points to.

use super::{EntityRow, Kind, Link, PolicyName, PolicyOwner};
use crate::ids::{AccountId, UserId};
use crate::store::{StoreError, parse_number};
use bytes::Bytes;
use std::collections::BTreeSet;

/// The key prefix of all `AccountRow`s.
pub(super) const ACCOUNTS: &[u8] = b"Ia";
/// The key prefix of all `EntityRow`s.
pub(crate) const ENTITIES: &[u8] = b"Ie";
/// Holds the ID of the root user of the most recently created account.
pub(super) const LAST_ACCOUNT: &[u8] = b"Ic";
/// Holds the last serial number that was allocated in any account except the first.
pub(super) const LAST_SERIAL: &[u8] = b"Is";
/// Holds the highest name stamp.
pub(super) const LAST_STAMP: &[u8] = b"Ig";
/// The key prefix of all `AdminRights`.
pub(super) const ADMIN_RIGHTS: &[u8] = b"IA";

fn join(parts: &[&[u8]]) -> Bytes {
    Bytes::from(parts.concat())
}

pub(super) fn account(account: AccountId) -> Bytes {
    join(&[ACCOUNTS, &account.0.to_be_bytes()])
}

/// The index entry that points to an account's root user.
pub(super) fn account_by_name(name: &str) -> Bytes {
    join(&[b"Ib", name.to_ascii_lowercase().as_bytes()])
}

/// The index entry that points to an account's root user.
pub(super) fn account_by_email(email: &str) -> Bytes {
    join(&[b"Im", email.to_ascii_lowercase().as_bytes()])
}

pub(super) fn entity(id: UserId) -> Bytes {
    join(&[ENTITIES, &id.0.to_be_bytes()])
}

/// The key of a role's `UserRow`, which is stored separately from those of users.
pub(in crate::namespace) fn role(id: UserId) -> Bytes {
    join(&[b"Ir", &id.0.to_be_bytes()])
}

/// The prefix of the index entries of all entities in an account, except its root user.
pub(super) fn of_account(account: AccountId) -> Bytes {
    join(&[b"In", &account.0.to_be_bytes()])
}

pub(super) fn of_kind(account: AccountId, kind: Kind) -> Bytes {
    join(&[&of_account(account), &[kind as u8]])
}

/// The prefix of the index entries for a name. The ID follows it, because operators can create users whose
/// names differ only in case.
pub(super) fn named(account: AccountId, kind: Kind, name: &str) -> Bytes {
    join(&[
        &of_kind(account, kind),
        name.to_ascii_lowercase().as_bytes(),
        b"\0",
    ])
}

/// The prefix of the index entries of the entities that have this link.
pub(super) fn linked(account: AccountId, link: &Link) -> Bytes {
    let policy = |policy: &PolicyName, usage: &[u8]| {
        let is_builtin = u8::from(matches!(policy, PolicyName::Builtin(_)));
        join(&[b"p", &[is_builtin], policy.name().as_bytes(), b"\0", usage])
    };
    let target = match link {
        Link::Member(group) => join(&[b"g", &group.0.to_be_bytes()]),
        Link::Uses(name) => policy(name, b""),
        Link::Attached(name) => policy(name, b"a"),
        Link::Bounded(name) => policy(name, b"b"),
    };
    join(&[b"Il", &account.0.to_be_bytes(), &target])
}

/// The prefix of the index entries of all links to managed policies.
pub(super) fn policy_links(account: AccountId) -> Bytes {
    join(&[b"Il", &account.0.to_be_bytes(), b"p"])
}

/// The `KeyUseRow` of an access key.
pub fn key_use(access_key: &str) -> Bytes {
    join(&[b"Iu", access_key.as_bytes()])
}

/// The `SignOutsRow` of a user or role.
pub(super) fn sign_outs(id: UserId) -> Bytes {
    join(&[b"Io", &id.0.to_be_bytes()])
}

pub(super) fn admin_rights(user: UserId) -> Bytes {
    join(&[ADMIN_RIGHTS, &user.0.to_be_bytes()])
}

/// The `UserCreatedRow` of a user.
pub(super) fn user_created(user: UserId) -> Bytes {
    join(&[b"IC", &user.0.to_be_bytes()])
}

pub(super) fn name_stamp(id: UserId) -> Bytes {
    join(&[b"It", &id.0.to_be_bytes()])
}

pub(super) fn policy_stamp(owner: PolicyOwner) -> Bytes {
    match owner {
        PolicyOwner::Bucket(bucket) => join(&[b"Ipb", &bucket.0.to_be_bytes()]),
        PolicyOwner::Role(role) => join(&[b"Ipr", &role.0.to_be_bytes()]),
    }
}

/// Returns all index entries that point to an entity.
pub(super) fn entries(row: &EntityRow) -> BTreeSet<Bytes> {
    if row.is_root() {
        return BTreeSet::new();
    }
    let account = row.account();
    let by_name = crate::namespace::keys::user_by_name(&qualified(account, &row.name));
    row.groups()
        .map(Link::Member)
        .chain(row.attached.iter().cloned().map(Link::Attached))
        .chain(row.boundary.clone().map(Link::Bounded))
        .map(|link| linked(account, &link))
        .chain([named(account, row.kind(), &row.name)])
        .map(|prefix| join(&[&prefix, &value(row.id)]))
        .chain((row.kind() == Kind::User).then_some(by_name))
        .collect()
}

/// Returns a user's name as it is stored in its `UserRow` and shown to operators.
pub(crate) fn qualified(account: AccountId, name: &str) -> String {
    match account {
        AccountId::FIRST => name.to_owned(),
        _ => format!("{account}/{name}"),
    }
}

/// The value of an index entry.
pub(super) fn value(id: UserId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

/// The inverse of [`value`].
pub(super) fn id(value: &[u8]) -> Result<UserId, StoreError> {
    parse_number(value, "an id in the users column").map(UserId)
}
