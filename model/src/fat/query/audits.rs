//! Vendors' audit records, and the choice of the copy to audit.

use super::by_vendor;
use crate::fat::rows::{ChunkLocation, ChunkRow, StandingRow};
use crate::fat::{audit, chunks, keys};
use crate::ids::{CopyId, VendorId};
use crate::step::ReadRows as _;
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Bound;

/// Returns a vendor's audit record.
pub fn standing(rows: &dyn Read, vendor: VendorId) -> Result<StandingRow, StoreError> {
    let found: Option<StandingRow> = rows.row(Column::Vendors, &keys::standing(vendor))?;
    Ok(found.unwrap_or_default())
}

/// Returns the audit records of all vendors that have ever been audited.
pub fn standings(rows: &dyn Read) -> Result<Vec<(VendorId, StandingRow)>, StoreError> {
    by_vendor(rows, Column::Vendors, keys::STANDINGS)
}

/// Returns the vendors that are distrusted because they failed too many audits.
pub fn distrusted(rows: &dyn Read) -> Result<BTreeSet<VendorId>, StoreError> {
    let standings = standings(rows)?.into_iter();
    let distrusted = standings.filter(|(_, standing)| standing.distrusted.is_some());
    Ok(distrusted.map(|(vendor, _)| vendor).collect())
}

/// Returns the copy of the vendor's outstanding challenge and its chunk, if the vendor is still supposed to
/// store it.
pub fn challenged_copy(rows: &dyn Read, vendor: VendorId) -> Result<Option<(CopyId, ChunkRow)>, StoreError> {
    let Some(challenge) = standing(rows, vendor)?.owed else {
        return Ok(None);
    };
    let place = rows.row::<ChunkLocation>(Column::Copies, &keys::copy(vendor, challenge.copy))?;
    place.map_or(Ok(None), |place| auditable(rows, challenge.copy, place))
}

fn auditable(
    rows: &dyn Read,
    copy: CopyId,
    place: ChunkLocation,
) -> Result<Option<(CopyId, ChunkRow)>, StoreError> {
    let chunk = chunks::require(rows, place)?;
    Ok((!audit::may_have_expired(rows, &chunk, copy)?).then_some((copy, chunk.row)))
}

/// The number of copies that are sampled in order to choose one.
const CANDIDATES: usize = 64;

/// Picks a random copy on `vendor` and returns it with its chunk, or `None` if the vendor has no copies
/// or cannot be expected to have the chosen one.
/// `random` must return a uniformly distributed 64-bit number.
///
/// Copies are not counted and their ids have gaps, so they cannot be sampled uniformly by position. Instead,
/// several candidates are sampled, each with a known probability, and one is chosen with a weight inverse to
/// that probability. The result is close to uniform, and takes a few thousand reads however many copies there
/// are. The exception is when one lease among thousands holds most of the copies, which are then
/// under-sampled.
pub fn random_copy(
    rows: &dyn Read,
    vendor: VendorId,
    mut random: impl FnMut() -> u64,
) -> Result<Option<(CopyId, ChunkRow)>, StoreError> {
    let (mut chosen, mut total_weight) = (None, 0.0);
    for _ in 0..CANDIDATES {
        let Some((key, weight)) = candidate(rows, vendor, &mut random)? else {
            return Ok(None);
        };
        total_weight += weight;
        if random() as f64 / u64::MAX as f64 * total_weight <= weight {
            chosen = Some(key);
        }
    }
    let Some(key) = chosen else { return Ok(None) };
    let Some(place) = rows.row::<ChunkLocation>(Column::Copies, &key)? else {
        return Err(StoreError::Inconsistent(
            "a copy's key disappeared during sampling".to_owned(),
        ));
    };
    let copy = keys::tail(&key).map_or_else(CopyId::default, |name| CopyId::from_bytes(&name));
    auditable(rows, copy, place)
}

/// Samples the key of a copy on `vendor`, and returns it with the inverse of its probability. The search
/// flips a coin at each bit where the remaining keys diverge.
fn candidate(
    rows: &dyn Read,
    vendor: VendorId,
    random: &mut impl FnMut() -> u64,
) -> Result<Option<(Bytes, f64)>, StoreError> {
    let all = KeyRange::prefix(&vendor.0.to_be_bytes());
    let ends = (
        first(rows, &all, Direction::Forward)?,
        first(rows, &all, Direction::Backward)?,
    );
    let (Some(mut lowest), Some(mut highest)) = ends else {
        return Ok(None);
    };
    let (mut weight, gone) = (1.0, || {
        StoreError::Inconsistent("a copy's key disappeared during sampling".to_owned())
    });
    while lowest != highest {
        let middle = Bytes::from(middle(&lowest, &highest));
        if random() >> 63 == 0 {
            let below = KeyRange {
                start: Bound::Included(lowest.clone()),
                end: Bound::Excluded(middle),
            };
            highest = first(rows, &below, Direction::Backward)?.ok_or_else(gone)?;
        } else {
            let above = KeyRange {
                start: Bound::Included(middle),
                end: Bound::Included(highest.clone()),
            };
            lowest = first(rows, &above, Direction::Forward)?.ok_or_else(gone)?;
        }
        weight *= 2.0;
    }
    Ok(Some((lowest, weight)))
}

/// Returns the key that splits the range from `lowest` to `highest`: keys from there on have a 1 at the first
/// bit in which they differ.
fn middle(lowest: &[u8], highest: &[u8]) -> Vec<u8> {
    let same = lowest.iter().zip(highest).take_while(|(a, b)| a == b).count();
    let mut key: Vec<u8> = highest.iter().take(same + 1).copied().collect();
    if let (Some(last), Some(other)) = (key.get_mut(same), lowest.get(same)) {
        *last &= !(0x7f >> (*last ^ other).leading_zeros());
    }
    key
}

/// Returns the first or last key in a range of copies.
fn first(rows: &dyn Read, range: &KeyRange, direction: Direction) -> Result<Option<Bytes>, StoreError> {
    Ok(rows.row_keys(Column::Copies, range, direction, 1)?.pop())
}
