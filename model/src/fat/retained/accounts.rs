//! Charges retained data to the account from whose bucket it was deleted, so that an account that overwrites a lot
//! loses its own retained data instead of everyone's.
//!
//! The first account has no rows here. It is charged with all retained data that no other account is, including
//! whatever was deleted below [`RETAINED_ACCOUNTS_LEVEL`]. A blob keeps its account until its chunks are gone, even if
//! it is revived, because its copies must leave the index and the total in which they were entered.

use super::{Deletion, keys, state};
use crate::fat::query;
use crate::fat::rows::CopyRow;
use crate::ids::{AccountId, BlobId, VendorId};
use crate::levels::RETAINED_ACCOUNTS_LEVEL;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Direction, KeyRange, Read, StoreError, number_at_end};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Returns the bytes that each account retains on one vendor and device class. Accounts without any are omitted.
pub fn totals(
    rows: &dyn Read,
    (vendor, device_class): (VendorId, &str),
) -> Result<BTreeMap<AccountId, u64>, StoreError> {
    let range = KeyRange::prefix(&keys::totals_on(vendor, device_class));
    let mut found = BTreeMap::new();
    for (key, value) in rows.raw_rows(Column::Blobs, &range, Direction::Forward, usize::MAX)? {
        found.insert(AccountId(last_number(&key)?), last_number(&value)?);
    }
    let spaces = query::spaces(rows, vendor)?;
    let space = spaces.iter().find(|(class, _)| class == device_class);
    let retained = space.map_or(0, |(_, space)| space.retained);
    let rest = retained.saturating_sub(found.values().sum());
    found.extend((rest > 0).then_some((AccountId::FIRST, rest)));
    Ok(found)
}

/// Records the account of the blob, manifest or upload that `key` names, unless it already has one.
pub(crate) fn record(step: &mut Step<'_>, key: Bytes, account: AccountId) -> Result<(), StoreError> {
    if step.level >= RETAINED_ACCOUNTS_LEVEL
        && account != AccountId::FIRST
        && state(step)?.was_enabled()
        && step.get(Column::Blobs, &key)?.is_none()
    {
        let value = [step.at.index.to_be_bytes(), account.0.to_be_bytes()].concat();
        step.put_bytes(Column::Blobs, key, value.into());
    }
    Ok(())
}

pub(crate) fn recorded(rows: &dyn Read, key: &[u8]) -> Result<AccountId, StoreError> {
    let value = rows.get(Column::Blobs, key)?;
    value.map_or(Ok(AccountId::FIRST), |value| last_number(&value).map(AccountId))
}

/// Returns the account that is charged with the chunks of `blob` that `deletion` has marked.
pub fn of_mark(rows: &dyn Read, blob: BlobId, deletion: &Deletion) -> Result<AccountId, StoreError> {
    match rows.get(Column::Blobs, &keys::blob_account(blob))? {
        // A revived blob may still have marks from before its account was recorded.
        Some(value) if value.get(..8) <= Some(&deletion.index.to_be_bytes()[..]) => {
            last_number(&value).map(AccountId)
        }
        _ => Ok(AccountId::FIRST),
    }
}

/// Changes the bytes that `account` retains where `copy` is stored. `change` returns `None` on an overflow.
pub(super) fn change_total(
    step: &mut Step<'_>,
    account: AccountId,
    copy: &CopyRow,
    change: impl FnOnce(u64) -> Option<u64>,
) -> Result<(), StoreError> {
    if account == AccountId::FIRST {
        return Ok(());
    }
    let key = keys::total(copy, account);
    let before = step.get(Column::Blobs, &key)?;
    match change(before.map_or(Ok(0), |value| last_number(&value))?) {
        Some(0) => step.delete(Column::Blobs, key),
        Some(bytes) => step.put_bytes(Column::Blobs, key, Bytes::copy_from_slice(&bytes.to_be_bytes())),
        None => {
            return Err(StoreError::Inconsistent(format!(
                "the bytes that account {account} retains on {} do not add up",
                copy.vendor
            )));
        }
    }
    Ok(())
}

fn last_number(bytes: &[u8]) -> Result<u64, StoreError> {
    number_at_end(bytes, "a row about an account's retained data")
}
