//! The commands with which a leader raises a new or old store before it serves.

use super::Command;
use crate::codec::OLDEST_SERVED_LEVEL;
use crate::fat::member::supported_level;
use crate::fat::query;
use crate::fat::rows::MemberRow;
use crate::levels::MEMBERS_LEVEL;
use crate::store::{Read, StoreError};

/// Returns the command that stores a node's description of itself, unless it is stored already.
///
/// # Errors
/// Fails if the store does.
pub fn member_update(rows: &dyn Read, member: &MemberRow) -> Result<Option<Command>, StoreError> {
    let stored = query::member(rows, member.node)?;
    if supported_level(rows)? >= MEMBERS_LEVEL {
        return Ok((stored.as_ref() != Some(member)).then(|| Command::SetMemberRow(member.clone())));
    }
    let without_release = MemberRow {
        release: String::new(),
        ..member.clone()
    };
    Ok((stored != Some(without_release)).then(|| Command::SetMember {
        node: member.node,
        address: member.address.clone(),
        issuer: member.issuer,
        format_level: member.format_level,
    }))
}

/// Returns the next command with which `leader` brings a new or old store to a level at which it can serve, or `None` if it is there.
///
/// A store that has never been used gets `first_level`, unless a member is known to lack it. Any other gets only
/// [`OLDEST_SERVED_LEVEL`], so that the rest of its upgrade is finalized like any other. A member whose row is older than that
/// counts as having left until it publishes a new one: no node talks to it before it has been upgraded.
///
/// # Errors
/// Fails if the store does.
pub fn next_step_to_serve(
    rows: &dyn Read,
    leader: &MemberRow,
    first_level: u32,
) -> Result<Option<Command>, StoreError> {
    if supported_level(rows)? >= OLDEST_SERVED_LEVEL {
        return Ok(None);
    }
    if let Some(command) = member_update(rows, leader)? {
        return Ok(Some(command));
    }
    let members = query::members(rows)?.into_iter().filter(|row| row.left.is_none());
    let target = if query::is_unused(rows)? {
        first_level
    } else {
        OLDEST_SERVED_LEVEL
    };
    Ok(members
        .min_by_key(|row| row.format_level)
        .map(|oldest| match oldest.format_level {
            ..OLDEST_SERVED_LEVEL => Command::RemoveMember { node: oldest.node },
            supported => Command::RaiseFormat {
                to: target.min(supported),
            },
        }))
}
