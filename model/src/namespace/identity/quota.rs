//! Limits on accounts and entities. The values are the default quotas of AWS IAM unless noted otherwise.

use super::{Detail, EntityRow, Kind};
use crate::limits::ROWS_PER_COMMAND;
use crate::namespace::bounds;
use crate::rejection::{Entity, Field, IdentityReason, PolicyKind, Quota, Reason};
use crate::step::TransitionError;

/// The maximum size, including whitespace, of a policy and of an entity's inline policies combined. AWS does
/// not count whitespace, but here all of a user's policies must fit in one response.
pub const DOCUMENT_BYTES_MAX: usize = 24 * 1024;
/// The maximum number of managed policies of a user, role, group or session.
pub const POLICIES_PER_ENTITY: usize = 10;
/// The maximum number of tags of an entity or a session.
pub const TAGS_PER_ENTITY: usize = 50;
/// The maximum number of existing accounts. They are all listed in one response.
pub(super) const ACCOUNTS_MAX: usize = 10_000;
/// The number of entities that one command deletes when an account is deleted.
pub(super) const ENTITIES_PER_STEP: usize = 128;
pub const GROUPS_PER_USER: usize = 10;
pub const KEYS_PER_USER: usize = 2;
pub const VERSIONS_PER_POLICY: usize = 5;
const CLIENT_IDS_PER_PROVIDER: usize = 100;
const THUMBPRINTS_PER_PROVIDER: usize = 5;
const PATH_BYTES_MAX: usize = 512;
const DESCRIPTION_CHARACTERS_MAX: usize = 1000;
const TAG_CHARACTERS_MAX: usize = 128 + 256;
/// The maximum length of a managed policy, excluding whitespace.
pub const MANAGED_CHARACTERS_MAX: usize = 6144;
/// The maximum length of a trust policy. This is the highest quota that AWS allows on request.
pub const TRUST_CHARACTERS_MAX: usize = 4096;

// A single command may increment the versions of all users and roles in an account, so the user limit is
// lower than the 5,000 of AWS.
const _: () = assert!(per_account(Kind::User) + per_account(Kind::Role) + 64 <= ROWS_PER_COMMAND);
const _: () = assert!(
    (ENTITIES_PER_STEP + 2) * (POLICIES_PER_ENTITY + GROUPS_PER_USER + 2 * KEYS_PER_USER + 7)
        <= ROWS_PER_COMMAND
);

/// Returns the maximum number of entities of a kind in an account.
#[must_use]
pub const fn per_account(kind: Kind) -> usize {
    match kind {
        Kind::User => 3000,
        Kind::Role => 1000,
        Kind::Group => 300,
        Kind::Policy => 1500,
        Kind::Provider => 100,
    }
}

/// Returns the maximum combined length of an entity's inline policies, excluding whitespace.
#[must_use]
pub const fn inline_characters_max(kind: Kind) -> usize {
    match kind {
        Kind::User => 2048,
        Kind::Group => 5120,
        Kind::Role => 10_240,
        Kind::Policy | Kind::Provider => 0,
    }
}

pub(super) fn at_most(count: usize, max: usize, counted: Quota) -> Result<(), Reason> {
    if count > max {
        return Err(Reason::Quota(counted, max as u64));
    }
    Ok(())
}

/// Checks a row against all limits.
pub(super) fn check(row: &EntityRow) -> Result<(), TransitionError> {
    let policies = row
        .attached
        .iter()
        .chain(&row.boundary)
        .map(super::PolicyName::name);
    for name in policies
        .chain(row.inline.keys().map(String::as_str))
        .chain([row.name.as_str()])
    {
        bounds::check_name(Field::EntityName, name)?;
        if name.contains('\0') {
            return Err(IdentityReason::NulInName.into());
        }
    }
    at_most(row.path.len(), PATH_BYTES_MAX, Quota::PathBytes)?;
    at_most(
        row.description.chars().count(),
        DESCRIPTION_CHARACTERS_MAX,
        Quota::DescriptionCharacters,
    )?;
    at_most(row.tags.len(), TAGS_PER_ENTITY, Quota::Tags)?;
    for (key, value) in &row.tags {
        at_most(
            key.chars().chain(value.chars()).count(),
            TAG_CHARACTERS_MAX,
            Quota::TagCharacters,
        )?;
    }
    let kind = row.kind();
    let is_principal = matches!(kind, Kind::User | Kind::Role);
    let attached_max = if is_principal || kind == Kind::Group {
        POLICIES_PER_ENTITY
    } else {
        0
    };
    at_most(row.attached.len(), attached_max, Quota::AttachedPolicies)?;
    at_most(
        usize::from(row.boundary.is_some()),
        usize::from(is_principal),
        Quota::Boundaries,
    )?;
    check_documents(
        row.inline.values(),
        inline_characters_max(kind),
        PolicyKind::Inline,
    )?;
    match &row.detail {
        Detail::User(user) => {
            at_most(user.keys.len(), KEYS_PER_USER, Quota::AccessKeys)?;
            at_most(user.groups.len(), GROUPS_PER_USER, Quota::Groups)?;
        }
        Detail::Role(role) => check_documents([&role.trust], TRUST_CHARACTERS_MAX, PolicyKind::Trust)?,
        Detail::Group => {}
        Detail::Policy(policy) => {
            at_most(policy.versions.len(), VERSIONS_PER_POLICY, Quota::PolicyVersions)?;
            for version in policy.versions.values() {
                check_documents([&version.document], MANAGED_CHARACTERS_MAX, PolicyKind::Managed)?;
            }
            if !policy.versions.contains_key(&policy.default) {
                return Err(Reason::EntityMissing(Entity::PolicyVersion {
                    number: policy.default,
                })
                .into());
            }
        }
        Detail::Provider(provider) => {
            at_most(
                provider.client_ids.len(),
                CLIENT_IDS_PER_PROVIDER,
                Quota::ClientIds,
            )?;
            at_most(
                provider.thumbprints.len(),
                THUMBPRINTS_PER_PROVIDER,
                Quota::Thumbprints,
            )?;
            for text in provider.client_ids.iter().chain(&provider.thumbprints) {
                bounds::check_name(Field::ClientIdOrThumbprint, text)?;
            }
        }
    }
    Ok(())
}

fn check_documents<'a>(
    documents: impl IntoIterator<Item = &'a String>,
    characters_max: usize,
    kind: PolicyKind,
) -> Result<(), Reason> {
    let (mut bytes, mut characters) = (0, 0);
    for document in documents {
        bytes += document.len();
        characters += document
            .chars()
            .filter(|it| !it.is_ascii_whitespace())
            .count()
            .max(1);
    }
    at_most(characters, characters_max, Quota::PolicyCharacters { kind })?;
    at_most(bytes, DOCUMENT_BYTES_MAX, Quota::PolicyBytes { kind })
}
