//! Invariants of the placement history: the event count is exact, and each chunk's and vendor's events can be
//! followed back from its latest one.

use super::{CheckResult, Chunks, each, ensure};
use bytes::Bytes;
use std::collections::BTreeMap;
use ullage_model::fat::history::{index_of, last_of_vendor, retained};
use ullage_model::fat::rows::{ChunkLocation, EventRow, HistorySubject};
use ullage_model::fat::{keys, query};
use ullage_model::store::{Column, KeyRange, Read};

pub(super) fn check(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let history = retained(rows)?;
    let mut events: BTreeMap<Bytes, EventRow> = BTreeMap::new();
    each(
        rows,
        Column::Blobs,
        &KeyRange::prefix(keys::EVENTS),
        |key, event: EventRow| {
            let index = index_of(key)?;
            ensure(index >= history.from, || {
                format!(
                    "the event at index {index} is older than the start of the retained history, {}",
                    history.from
                )
            })?;
            ensure(!event.changes.is_empty(), || {
                format!("the event at index {index} has no changes")
            })?;
            events.insert(Bytes::copy_from_slice(key), event);
            Ok(())
        },
    )?;
    let kept = events.len() as u64;
    ensure(history.events == kept, || {
        format!("the history row is {history:?}, but there are {kept} events")
    })?;
    let of_chunks = chunks.iter().map(|(&(blob, index), chunk)| {
        let place = ChunkLocation { blob, index };
        (HistorySubject::Chunk(place), chunk.event)
    });
    let mut last: Vec<(HistorySubject, Option<u64>)> = of_chunks.collect();
    for row in query::vendor_rows(rows, query::Kinds::All)? {
        last.push((
            HistorySubject::Vendor(row.vendor),
            last_of_vendor(rows, row.vendor)?,
        ));
    }
    for (of, mut next) in last {
        while let Some(index) = next {
            let event = events.get(&keys::event(index, of));
            // The command at the pruning boundary may have lost only some of its events.
            ensure(event.is_some() || index <= history.from, || {
                format!("the event of {of:?} at index {index} is missing")
            })?;
            next = event.and_then(|event| event.before);
            ensure(next.is_none_or(|before| before < index), || {
                format!("the history of {of:?} has a cycle at index {index}")
            })?;
        }
    }
    Ok(())
}
