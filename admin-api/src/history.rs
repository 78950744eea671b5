//! The placement history of an object: how its copies were moved and lost, and what happened to their vendors.

use crate::format::{chunk_name, timestamp};
use crate::route::routes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::history::HistoryPage;
use ullage_model::fat::history::undo;
use ullage_model::fat::rows::{CopyRow, CopyState, EventRow, MoveRecord, PlacementChange};
use ullage_model::ids::{ChunkId, LeaseId, VendorId};

routes! {
    /// Lists the events that affected an object's copies since it was stored, oldest first.
    GetHistory = GET "/v1/fat/history", Read, query(
        /// The object's bucket.
        bucket: String = required,
        /// The object's key.
        key: String = required,
        /// The version ID. The default is the current version.
        version: Option<String> = optional,
    ) -> Vec<HistoryEntry>;
}

/// An event in the history of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HistoryEntry {
    /// The chunk's ID, as `LEASE.COUNTER`.
    pub chunk: String,
    /// When it happened (RFC 3339).
    pub at: String,
    /// Seconds since it happened.
    pub ago_s: u64,
    /// The type of event, such as `copied`, `damaged` or `erased` (deleted). See docs/using-s3/history.md.
    pub event: String,
    /// The name of the vendor whose copy was affected or read, or empty.
    pub from: String,
    /// The name of the vendor that gained a copy, or empty.
    pub to: String,
    /// Why a copy was moved. Empty for other events.
    pub reason: String,
}

/// Collects the history of an object, one chunk at a time.
#[derive(Debug)]
pub struct HistoryBuilder {
    stored: WallTime,
    now: (ClusterTime, WallTime),
    events: Vec<(ChunkId, HistoryEvent)>,
}

impl HistoryBuilder {
    /// Starts the history of an object that was stored at `stored`.
    #[must_use]
    pub fn new(stored: WallTime, now: (ClusterTime, WallTime)) -> Self {
        Self {
            stored,
            now,
            events: Vec::new(),
        }
    }

    /// Returns the vendors whose histories must be passed to [`Self::add`] for these chunks.
    #[must_use]
    pub fn vendors_of(&self, chunks: &[HistoryPage]) -> Vec<VendorId> {
        let all = chunks
            .iter()
            .flat_map(|history| residencies(history, self.stored));
        all.map(|residency| residency.vendor).collect()
    }

    /// Adds the events of one chunk, and those of its vendors while they stored a copy.
    pub fn add(&mut self, chunk: ChunkId, history: &HistoryPage, vendors: &BTreeMap<VendorId, HistoryPage>) {
        let mut events = copy_events(history, self.now);
        events.extend(vendor_events(&residencies(history, self.stored), vendors));
        self.events.extend(events.into_iter().map(|event| (chunk, event)));
    }

    /// Returns the number of events collected so far.
    #[must_use]
    pub fn event_count(&self) -> usize {
        self.events.len()
    }

    /// Returns the events, oldest first.
    #[must_use]
    pub fn finish(self, names: &BTreeMap<VendorId, String>) -> Vec<HistoryEntry> {
        let (mut events, now) = (self.events, self.now.0);
        events.sort_by_key(|(_, event)| (event.at, event.time));
        let name = |vendor: VendorId| {
            names
                .get(&vendor)
                .cloned()
                .unwrap_or_else(|| vendor.0.to_string())
        };
        let entry = |(chunk, event): (ChunkId, HistoryEvent)| HistoryEntry {
            chunk: chunk_name(chunk),
            at: timestamp(event.at),
            ago_s: now.since(event.time) / 1000,
            event: event.event.to_owned(),
            from: event.from.map(name).unwrap_or_default(),
            to: event.to.map(name).unwrap_or_default(),
            reason: event.reason.to_owned(),
        };
        events.into_iter().map(entry).collect()
    }
}

/// A history entry whose vendor IDs have not been resolved to names yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HistoryEvent {
    at: WallTime,
    time: ClusterTime,
    event: &'static str,
    from: Option<VendorId>,
    to: Option<VendorId>,
    reason: &'static str,
}

/// Returns the events of a chunk's copies. Moves that predate the recorded history are taken from the chunk's
/// row.
fn copy_events(history: &HistoryPage, now: (ClusterTime, WallTime)) -> Vec<HistoryEvent> {
    let is_recorded = |note: &MoveRecord| {
        let mut changes = history.events.iter().filter(|event| event.time == note.at);
        changes.any(|event| event.changes.iter().any(|change| is_move(change, note)))
    };
    let earlier_moves = history
        .moves
        .iter()
        .filter(|note| !is_recorded(note))
        .map(|note| HistoryEvent {
            at: now.1.minus(now.0.since(note.at)),
            time: note.at,
            event: "copied",
            from: Some(note.from),
            to: Some(note.to),
            reason: note.reason.name(),
        });
    let events = history.events.iter().rev();
    let events = events.flat_map(|event| {
        event
            .changes
            .iter()
            .filter_map(|change| describe_change(event, change))
    });
    earlier_moves.chain(events).collect()
}

fn is_move(change: &PlacementChange, note: &MoveRecord) -> bool {
    matches!(change, PlacementChange::Came { vendor, moved, .. } if *vendor == note.to && *moved == Some((note.from, note.reason)))
}

/// Converts a change to a history event. Returns `None` if another change already reports the same event.
fn describe_change(event: &EventRow, change: &PlacementChange) -> Option<HistoryEvent> {
    let new_event = |event_name, from, to, reason| HistoryEvent {
        at: event.at,
        time: event.time,
        event: event_name,
        from,
        to,
        reason,
    };
    Some(match change {
        PlacementChange::Came {
            vendor,
            moved: Some((from, move_reason)),
            ..
        } => new_event("copied", Some(*from), Some(*vendor), move_reason.name()),
        PlacementChange::Came {
            vendor, moved: None, ..
        } => new_event("found", None, Some(*vendor), ""),
        PlacementChange::Turned { vendor, is, lost, .. } => {
            let label = match is {
                CopyState::Damaged if *lost => "lost",
                CopyState::Damaged => "damaged",
                CopyState::Deleting => "dropped",
                CopyState::Good | CopyState::Leaving => "found",
                // The vendor was removed.
                CopyState::Offline => return None,
            };
            new_event(label, Some(*vendor), None, "")
        }
        PlacementChange::Gone(copy) => {
            let label = match copy.state {
                CopyState::Deleting => "erased",
                // The copy was dropped without waiting for its vendor to confirm the deletion.
                _ => "dropped",
            };
            new_event(label, Some(copy.vendor), None, "")
        }
        PlacementChange::Recoded(_) => new_event("converted", None, None, ""),
        PlacementChange::Counts { was, is } => {
            let label = match (was, is) {
                (_, CopyState::Leaving) => "leaving",
                (CopyState::Leaving, CopyState::Good) => "staying",
                (_, CopyState::Good) => "back",
                _ => "given up",
            };
            new_event(label, None, None, "")
        }
    })
}

/// The period during which a vendor stored a copy that was not being deleted. `from` is exclusive and `to` is
/// inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Residency {
    vendor: VendorId,
    from: WallTime,
    to: WallTime,
}

/// Returns the periods during which vendors have held copies of a chunk since the object was stored.
fn residencies(history: &HistoryPage, stored: WallTime) -> Vec<Residency> {
    // A conversion's event lists only the copies that it replaced, so note the new ones while going back.
    let (mut copies, mut converted) = (history.copies.clone(), Vec::new());
    for event in &history.events {
        let is_conversion = |change: &&PlacementChange| matches!(change, PlacementChange::Recoded(_));
        converted.extend(event.changes.iter().filter(is_conversion).map(|_| copies.clone()));
        undo(&mut copies, event);
    }
    // The key includes the lease, because one copy can replace another on the same vendor.
    let held_since = |copies: Vec<CopyRow>, since| -> BTreeMap<(VendorId, LeaseId), WallTime> {
        let live = copies.iter().filter(|copy| copy.state != CopyState::Deleting);
        live.map(|copy| ((copy.vendor, copy.lease), since)).collect()
    };
    let mut open = held_since(copies, stored);
    let mut residencies = Vec::new();
    for event in history.events.iter().rev() {
        for change in &event.changes {
            match change {
                PlacementChange::Recoded(_) => {
                    let new = held_since(converted.pop().unwrap_or_default(), event.at);
                    let ended = std::mem::replace(&mut open, new).into_iter();
                    residencies.extend(ended.map(|((vendor, _), from)| Residency {
                        vendor,
                        from,
                        to: event.at,
                    }));
                }
                // The vendor may hold a new copy under the same lease.
                PlacementChange::Gone(copy) if copy.is_superseded() => {}
                PlacementChange::Came { vendor, lease, .. } => {
                    open.insert((*vendor, *lease), event.at);
                }
                PlacementChange::Turned {
                    vendor,
                    lease,
                    is: CopyState::Deleting,
                    ..
                }
                | PlacementChange::Gone(CopyRow { vendor, lease, .. }) => {
                    residencies.extend(open.remove(&(*vendor, *lease)).map(|from| Residency {
                        vendor: *vendor,
                        from,
                        to: event.at,
                    }))
                }
                PlacementChange::Turned { .. } | PlacementChange::Counts { .. } => {}
            }
        }
    }
    residencies.extend(open.into_iter().map(|((vendor, _), from)| Residency {
        vendor,
        from,
        to: WallTime(u64::MAX),
    }));
    residencies
}

/// Returns the events that affected each vendor while it stored a copy.
fn vendor_events(residencies: &[Residency], vendors: &BTreeMap<VendorId, HistoryPage>) -> Vec<HistoryEvent> {
    let mut entries = Vec::new();
    for residency in residencies {
        let events = vendors
            .get(&residency.vendor)
            .map(|history| history.events.as_slice());
        let during = events.unwrap_or_default().iter().rev();
        let during = during.filter(|event| event.at > residency.from && event.at <= residency.to);
        let described = during.flat_map(|event| {
            event
                .changes
                .iter()
                .filter_map(|change| describe_change(event, change))
        });
        entries.extend(described.map(|entries| HistoryEvent {
            from: Some(residency.vendor),
            ..entries
        }));
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::{Residency, residencies};
    use ullage_model::cluster_time::{ClusterTime, WallTime};
    use ullage_model::fat::history::HistoryPage;
    use ullage_model::fat::rows::{CopyKind, CopyRow, CopyState, EventRow, PlacementChange};
    use ullage_model::ids::{LeaseId, VendorId};

    #[test]
    fn replacing_copy_on_same_vendor_starts_new_residency() {
        let vendor = VendorId(1);
        let copy = |lease, state| CopyRow {
            vendor,
            device_class: "hdd".to_owned(),
            lease: LeaseId(lease),
            pieces: 1,
            score: 0,
            state,
            kind: CopyKind::Whole,
        };
        // Additions are recorded before removals.
        let changes = vec![
            PlacementChange::Came {
                vendor,
                lease: LeaseId(2),
                moved: None,
            },
            PlacementChange::Gone(copy(1, CopyState::Damaged)),
        ];
        let history = HistoryPage {
            copies: vec![copy(2, CopyState::Good)],
            moves: Vec::new(),
            counts_as: CopyState::Good,
            events: vec![EventRow {
                at: WallTime(20),
                time: ClusterTime(5),
                before: None,
                changes,
            }],
            next: None,
        };
        let residency = |from, to| Residency {
            vendor,
            from: WallTime(from),
            to: WallTime(to),
        };
        assert_eq!(
            residencies(&history, WallTime(10)),
            [residency(10, 20), residency(20, u64::MAX)]
        );
    }
}
