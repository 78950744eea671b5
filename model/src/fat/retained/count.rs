//! Counts the retained chunks, so that the leader can bound the metadata that they occupy. A store that overwrites small objects
//! all the time would otherwise keep the rows of two weeks of writes. They would fill the metadata disk, and enlarge every mirror,
//! full backup and restore.
//!
//! The bound applies to live and retained chunks together, and does not fall while anything is retained. Deleting adds no chunks, so
//! even the deletion of everything erases nothing early. Neither does overwriting everything once.
//!
//! Counting begins at [`LONG_DELAY_LEVEL`]. The count can therefore be too low by the chunks that were retained before, but it is
//! never too high.

use super::keys;
use crate::fat::query;
use crate::fat::rows::Health;
use crate::levels::LONG_DELAY_LEVEL;
use crate::step::Step;
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetainedCount {
    pub chunks: u64,
    /// The most chunks that were live at a deletion since `chunks` was last 0.
    pub live_peak: u64,
}

pub fn get(rows: &dyn Read) -> Result<RetainedCount, StoreError> {
    let Some(value) = rows.get(Column::System, keys::COUNT)? else {
        return Ok(RetainedCount::default());
    };
    match value.as_chunks::<8>() {
        ([chunks, live_peak], []) => Ok(RetainedCount {
            chunks: u64::from_be_bytes(*chunks),
            live_peak: u64::from_be_bytes(*live_peak),
        }),
        _ => Err(StoreError::Inconsistent(
            "the count of retained chunks is invalid".to_owned(),
        )),
    }
}

/// Returns whether the store has more chunks than twice the peak of its live ones, plus `allowance`.
pub fn is_excessive(rows: &dyn Read, allowance: u64) -> Result<bool, StoreError> {
    let retained = get(rows)?;
    let live = live_chunks(rows)?;
    Ok(live + retained.chunks > allowance.saturating_add(2 * live.max(retained.live_peak)))
}

/// Follows a change of one chunk's health. It must precede the change of the chunk counts.
pub(crate) fn update(step: &mut Step<'_>, before: Health, now: Health) -> Result<(), StoreError> {
    let is_retained = |health| matches!(health, Health::Retained | Health::RetainedUnhealthy);
    if step.level < LONG_DELAY_LEVEL || is_retained(before) == is_retained(now) {
        return Ok(());
    }
    let mut count = get(step)?;
    if is_retained(now) {
        count.chunks += 1;
        count.live_peak = count.live_peak.max(live_chunks(step)?);
    } else {
        count.chunks = count.chunks.saturating_sub(1);
    }
    let key = Bytes::from_static(keys::COUNT);
    if count.chunks == 0 {
        step.delete(Column::System, key);
    } else {
        let value = [count.chunks.to_be_bytes(), count.live_peak.to_be_bytes()].concat();
        step.put_bytes(Column::System, key, value.into());
    }
    Ok(())
}

fn live_chunks(rows: &dyn Read) -> Result<u64, StoreError> {
    let counts = query::chunk_counts(rows)?;
    Ok(counts.full + counts.misplaced + counts.degraded + counts.last + counts.lost)
}
