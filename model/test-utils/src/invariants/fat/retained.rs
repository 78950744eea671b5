//! Invariants of the deletion delay: every retained blob will expire, one that can be revived has all its chunks, and
//! the index lists exactly the retained copies, which add up to the accounts' totals.

use super::{CheckResult, Chunks, count, each, ensure};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::fat::retained::{self, ExpiryEntry, RetainedBlob, accounts, keys};
use ullage_model::fat::rows::{ChunkLocation, CopyState, GarbageEntry};
use ullage_model::fat::{self, checkout};
use ullage_model::ids::AccountId;
use ullage_model::namespace::blob::blob_of;
use ullage_model::step::ReadRows;
use ullage_model::store::{Column, KeyRange, Read};

pub(super) fn check(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    check_blobs(rows, chunks)?;
    check_marks(rows, chunks)?;
    check_count(rows, chunks)?;
    check_accounts(rows, chunks)
}

fn check_count(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let marked = chunks.values().filter(|chunk| chunk.retained.is_some()).count() as u64;
    let counted = retained::count::get(rows)?.chunks;
    ensure(counted <= marked, || {
        format!("{counted} retained chunks are counted, but only {marked} are marked")
    })
}

fn check_accounts(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let mut recorded = 0;
    for blob in BTreeSet::from_iter(chunks.keys().map(|(blob, _)| *blob)) {
        recorded += usize::from(rows.get(Column::Blobs, &keys::blob_account(blob))?.is_some());
    }
    ensure(
        count(rows, Column::Blobs, keys::BLOB_ACCOUNTS)? == recorded,
        || "a blob without chunks is still charged to an account".to_owned(),
    )
}

fn check_blobs(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let expired_below = retained::state(rows)?.expired_below;
    let mut expiring = 0;
    each(
        rows,
        Column::Blobs,
        &KeyRange::prefix(keys::BLOBS),
        |key, row: RetainedBlob| {
            let blob = blob_of(key)?;
            let deletion = row.deletion;
            let garbage = rows.get(
                Column::GarbageQueue,
                &fat::keys::garbage_entry(deletion.index, deletion.number),
            )?;
            let expiry: Option<ExpiryEntry> = rows.row(Column::Blobs, &keys::expiry(&deletion))?;
            expiring += usize::from(expiry.is_some());
            let is_queued_once = garbage.is_some() != expiry.is_some_and(|entry| entry.blob == blob);
            ensure(is_queued_once && deletion.index >= expired_below, || {
                format!("{blob} is retained, but would not expire exactly once")
            })?;
            ensure(checkout::of_blob(rows, blob)?.is_none(), || {
                format!("{blob} is retained although it was checked out")
            })?;
            let is_kept = |index| {
                chunks
                    .get(&(blob, index))
                    .is_some_and(|chunk| !fat::chunks::is_released(&chunk.row))
            };
            ensure(row.is_erased != (0..row.chunks).all(is_kept), || {
                format!("{row:?} does not match the chunks of {blob}")
            })
        },
    )?;
    ensure(count(rows, Column::Blobs, keys::EXPIRY)? == expiring, || {
        "the expiry queue has a blob that is not retained".to_owned()
    })
}

fn check_marks(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let pending = fat::query::revived_entries(rows, usize::MAX)?;
    let mut copies = 0;
    let mut totals: BTreeMap<_, BTreeMap<AccountId, u64>> = BTreeMap::new();
    for (&(blob, index), chunk) in chunks {
        let Some(deletion) = &chunk.retained else {
            continue;
        };
        let place = ChunkLocation { blob, index };
        let account = accounts::of_mark(rows, blob, deletion)?;
        let unmarks = |entry: &GarbageEntry| matches!(entry, GarbageEntry::Revived { blob: revived, next, .. } if *revived == blob && *next <= index);
        let is_explained = retained::blob_of_chunk(rows, place, chunk)?.is_some()
            || pending.iter().any(|(_, entry)| unmarks(entry));
        ensure(is_explained, || {
            format!("chunk {index} of {blob} is marked, but is neither retained nor revived")
        })?;
        for copy in chunk
            .row
            .copies
            .iter()
            .filter(|copy| copy.state != CopyState::Deleting)
        {
            copies += 1;
            let pool = totals
                .entry((copy.vendor, copy.device_class.as_str()))
                .or_default();
            *pool.entry(account).or_default() += chunk.row.copy_space(copy);
            let indexed: Option<ChunkLocation> =
                rows.row(Column::Blobs, &keys::copy(copy, account, deletion, place))?;
            ensure(indexed == Some(place), || {
                format!("a retained copy of {blob} on {} is not indexed", copy.vendor)
            })?;
        }
    }
    for (pool, expected) in &totals {
        ensure(accounts::totals(rows, *pool)? == *expected, || {
            format!("the accounts' totals on {} differ from {expected:?}", pool.0)
        })?;
    }
    let with_total = totals
        .values()
        .flat_map(BTreeMap::keys)
        .filter(|account| **account != AccountId::FIRST);
    ensure(
        count(rows, Column::Blobs, keys::TOTALS)? == with_total.count(),
        || "an account has a total on a vendor where it retains nothing".to_owned(),
    )?;
    let indexed =
        count(rows, Column::Blobs, keys::COPIES)? + count(rows, Column::Blobs, keys::ACCOUNT_COPIES)?;
    ensure(indexed == copies, || {
        format!("{indexed} retained copies are indexed, but the chunk rows list {copies}")
    })
}
