//! The leader's record of the moves in flight between vendors.
//!
//! The moves task plans a move and takes space for it from a lease of the leader's session (`leases.rs`). The
//! order is repeated in every heartbeat response to the source vendor until that vendor reports the result.
//! The leader then verifies the target's receipt (`service/moves/`), and commits the new copy with
//! `Command::AddSelectedCopy`. A chunk has at most one move in
//! flight, or one for each shard that is rebuilt from the same read.
//!
//! A move that stalls is aborted (`progress.rs`), and after a failure that pair of vendors is avoided
//! for a while.
//!
//! A lost shard has no source to send it. Its target is ordered to rebuild it from other shards instead
//! (`order.rs`), and reports the progress and the result itself.
//!
//! None of this state is replicated. The old leader's session ends when the new leader opens its own for its
//! first move, or when it expires. Unfinished moves are then cleaned up like the unfinished writes of any
//! session. The FAT still shows which chunks need a move.

mod estimate;
mod leases;
mod links;
mod order;
mod progress;
mod rebuilders;
mod tally;

use estimate::RepairEstimate;
use links::Load;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Semaphore;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::{ChunkCounts, ChunkLocation, MoveReason, Selection};
use ullage_model::ids::{ChunkId, CopyId, SessionId, VendorId};
use ullage_model::units::stored_bytes;
use ullage_protocol::off_site::OffSiteObstacle;
use ullage_protocol::rebuild::RebuildOrder;
use ullage_protocol::repair::{MoveHints, MoveStatistics, SendOrder, SendResult};

pub(crate) use leases::{MoveLeases, MovePlacement};
pub(crate) use links::{Candidate, VendorLinks};
pub(crate) use order::Order;
pub(crate) use progress::Progress;
pub(crate) use rebuilders::Rebuilders;
pub(crate) use tally::Tally;

/// The limit on moves in flight in the cluster, which bounds the memory and the work of each planning step.
pub(crate) const IN_FLIGHT_MAX: usize = 4096;
/// The limit on moves in flight from a vendor without a window, and to it. A slow link gets fewer (`links.rs`).
const IN_FLIGHT_PER_VENDOR: usize = 16;
/// A vendor with a window remains the preferred source for this many bytes, so that it reads neighbouring records.
const RUN_BYTES: u64 = 32 * 1024 * 1024;
/// See [`Moves::commits`].
const COMMITS_MAX: usize = 256;
/// After a move between two vendors fails, that pair is avoided for this long.
const FAILURE_BACKOFF: Duration = Duration::from_secs(15);

/// A move in flight.
#[derive(Clone, Debug)]
pub(crate) struct InFlight {
    /// The key of the chunk's row.
    pub(crate) place: ChunkLocation,
    /// The id of the whole chunk when the move was planned. A conversion changes it.
    pub(crate) chunk: ChunkId,
    /// The shard that the new copy holds, or `None` for a whole chunk.
    pub(crate) shard: Option<u8>,
    /// The copy that is read, and its vendor. For a rebuild, the first of its sources.
    pub(crate) source: (CopyId, VendorId),
    /// The target, and the lease under which the copy is stored.
    pub(crate) placed: MovePlacement,
    pub(crate) order: Order,
    pub(crate) reason: MoveReason,
    /// The chunk is on its last copy.
    pub(crate) is_urgent: bool,
    /// The reason why this target was chosen over the others.
    pub(crate) selection: Selection,
    /// The vendor whose copy is deleted once the new copy is committed.
    pub(crate) instead_of: Option<VendorId>,
    /// When the move was planned.
    pub(crate) since: MonotonicTime,
    pub(crate) progress: Progress,
    /// The result has been reported, and is being committed to the FAT.
    pub(crate) is_committing: bool,
}

/// The part of a heartbeat response that concerns moves.
#[derive(Default)]
pub(crate) struct VendorOrders {
    pub(crate) send: Vec<SendOrder>,
    pub(crate) rebuild: Vec<RebuildOrder>,
    /// The chunks on their last copy that the vendor must send, receive or rebuild. The sources of a rebuild
    /// learn of its urgency from the access token.
    pub(crate) urgent: Vec<ChunkId>,
    pub(crate) hints: MoveHints,
}

/// All moves that the leader has in flight.
#[derive(Debug)]
pub(crate) struct Moves {
    inner: Mutex<Inner>,
    /// Limits the results that are committed at once, so that proposal slots remain for clients.
    pub(crate) commits: Semaphore,
}

impl Default for Moves {
    fn default() -> Self {
        Self {
            inner: Mutex::default(),
            commits: Semaphore::new(COMMITS_MAX),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Inner {
    /// The session that holds the leases.
    pub(crate) session: Option<SessionId>,
    pub(crate) leases: MoveLeases,
    /// By [`InFlight::id`].
    in_flight: BTreeMap<ChunkId, InFlight>,
    /// The number of moves of each chunk.
    by_place: BTreeMap<ChunkLocation, usize>,
    by_vendor: BTreeMap<VendorId, VendorMoves>,
    /// When a move last failed, by source and target. A rebuilder that failed is both.
    failed: BTreeMap<(VendorId, VendorId), MonotonicTime>,
    /// The vendors' transfer rates.
    pub(crate) links: VendorLinks,
    pub(crate) rebuilders: Rebuilders,
    /// Statistics of finished moves.
    pub(crate) tally: Tally,
    pub(crate) estimate: RepairEstimate,
    /// The number of chunks that the last complete pass skipped, by reason.
    pub(crate) waiting: BTreeMap<String, u64>,
    /// The number of chunks whose repair is postponed because vendors are expected back, from the same pass.
    pub(crate) postponed: u64,
    /// How many of the moves in flight are off-site copies.
    off_site_moves: usize,
    /// Why the last pass over the off-site queue skipped a chunk.
    pub(crate) off_site_obstacle: Option<OffSiteObstacle>,
}

#[derive(Debug, Default)]
struct VendorMoves {
    /// The moves that have the vendor among their [`InFlight::vendors`].
    ids: BTreeSet<ChunkId>,
    /// The moves that it carries out and that were not batched when they began. It runs only a few at once.
    paced: BTreeSet<ChunkId>,
    sending: Load,
    receiving: Load,
    /// When one of the moves that it carries out was last committed.
    finished_at: Option<MonotonicTime>,
    /// When a batched move in which it had any part was last committed.
    involved_at: Option<MonotonicTime>,
}

impl Inner {
    /// Whether the chunk at `place` has a move in flight.
    pub(crate) fn is_moving(&self, place: ChunkLocation) -> bool {
        self.by_place.contains_key(&place)
    }

    pub(crate) fn len(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the number of moves other than off-site copies, which may take long on their slow links.
    pub(crate) fn local_len(&self) -> usize {
        self.len() - self.off_site_moves
    }

    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &InFlight> {
        self.in_flight.values()
    }

    /// Returns the moves that `vendor` sends or receives, or that replace its copy.
    pub(crate) fn involving(&self, vendor: VendorId) -> impl Iterator<Item = &InFlight> {
        let ids = self
            .by_vendor
            .get(&vendor)
            .into_iter()
            .flat_map(|moves| &moves.ids);
        ids.filter_map(|id| self.in_flight.get(id))
    }

    /// Returns the moves in flight from `vendor`.
    pub(crate) fn sending(&self, vendor: VendorId) -> Load {
        self.by_vendor
            .get(&vendor)
            .map(|moves| moves.sending)
            .unwrap_or_default()
    }

    fn receiving(&self, vendor: VendorId) -> Load {
        self.by_vendor
            .get(&vendor)
            .map(|moves| moves.receiving)
            .unwrap_or_default()
    }

    fn paced(&self, vendor: VendorId) -> impl Iterator<Item = &InFlight> {
        let ids = self
            .by_vendor
            .get(&vendor)
            .into_iter()
            .flat_map(|moves| &moves.paced);
        ids.filter_map(|id| self.in_flight.get(id))
    }

    fn is_batched(&self, copy: &InFlight) -> bool {
        copy.vendors().all(|vendor| self.links.window(vendor).is_some())
    }

    /// Ranks equally good sources, least busy first. Alternating between disks would make each skip records, so
    /// their load counts in whole runs, and ties are always broken in the same way.
    pub(crate) fn source_rank(&self, vendor: VendorId) -> (u64, Option<VendorId>) {
        let load = self.sending(vendor);
        match self.links.window(vendor) {
            Some(_) => (
                load.bytes / RUN_BYTES + self.paced(vendor).count() as u64,
                Some(vendor),
            ),
            None => (load.moves as u64, None),
        }
    }

    /// Whether `vendor` has a window and completed a move within `period`, so that more orders are likely.
    pub(crate) fn expects_orders(&self, vendor: VendorId, period: Duration, now: MonotonicTime) -> bool {
        let finished_at = self.by_vendor.get(&vendor).and_then(|moves| moves.finished_at);
        self.links.window(vendor).is_some() && finished_at.is_some_and(|at| now.since(at) < period)
    }

    /// Whether `vendor` had a part in a batched move within `period`, so that its hints are likely to change.
    pub(crate) fn expects_hints(&self, vendor: VendorId, period: Duration, now: MonotonicTime) -> bool {
        let involved_at = self.by_vendor.get(&vendor).and_then(|moves| moves.involved_at);
        involved_at.is_some_and(|at| now.since(at) < period)
    }

    /// Estimates the time to repair the chunks that are neither blocked nor postponed.
    pub(crate) fn time_left_ms(&self, counts: &ChunkCounts, now: MonotonicTime) -> Option<u64> {
        self.estimate
            .time_left_ms(counts, self.postponed + self.waiting.values().sum::<u64>(), now)
    }

    /// Records a committed move.
    pub(crate) fn succeed(&mut self, copy: &InFlight, now: MonotonicTime) {
        self.tally.moved(
            copy.reason,
            copy.source.1,
            copy.order.header().plaintext_bytes,
            now,
        );
        self.by_vendor.entry(copy.executor()).or_default().finished_at = Some(now);
        if self.is_batched(copy) {
            for vendor in copy.vendors() {
                self.by_vendor.entry(vendor).or_default().involved_at = Some(now);
            }
        }
        if copy.reason == MoveReason::Repair {
            self.estimate.record_copy(copy.since, now);
        }
    }

    /// Whether a move between these vendors failed recently.
    pub(crate) fn has_failed(&self, from: VendorId, to: VendorId, now: MonotonicTime) -> bool {
        let at = self.failed.get(&(from, to));
        at.is_some_and(|at| now.since(*at) < FAILURE_BACKOFF)
    }

    /// Records a failure whose cause may also affect other moves between the same vendors.
    pub(crate) fn fail(&mut self, copy: &InFlight, now: MonotonicTime) {
        if copy.is_rebuild() {
            self.rebuilders.failed(copy.placed.vendor, copy.place, now);
        }
        self.fail_between(copy.executor(), copy.placed.vendor, now);
    }

    /// Records that a transfer between these vendors failed.
    pub(crate) fn fail_between(&mut self, from: VendorId, to: VendorId, now: MonotonicTime) {
        self.failed.retain(|_, at| now.since(*at) < FAILURE_BACKOFF);
        self.failed.insert((from, to), now);
    }

    /// Starts a move.
    pub(crate) fn begin(&mut self, copy: InFlight) {
        self.remove(copy.id());
        for vendor in copy.vendors() {
            self.by_vendor.entry(vendor).or_default().ids.insert(copy.id());
        }
        self.change_loads(&copy, |load, bytes| {
            load.moves += 1;
            load.bytes += bytes;
        });
        if !self.is_batched(&copy) {
            self.by_vendor
                .entry(copy.executor())
                .or_default()
                .paced
                .insert(copy.id());
        }
        *self.by_place.entry(copy.place).or_default() += 1;
        self.off_site_moves += usize::from(copy.reason == MoveReason::OffSite);
        self.in_flight.insert(copy.id(), copy);
    }

    fn remove(&mut self, id: ChunkId) -> Option<InFlight> {
        let copy = self.in_flight.remove(&id)?;
        self.off_site_moves -= usize::from(copy.reason == MoveReason::OffSite);
        for vendor in copy.vendors() {
            let moves = self.by_vendor.entry(vendor).or_default();
            moves.ids.remove(&id);
            moves.paced.remove(&id);
        }
        self.change_loads(&copy, |load, bytes| {
            load.moves -= 1;
            load.bytes -= bytes;
        });
        if let Some(moves) = self.by_place.remove(&copy.place).filter(|moves| *moves > 1) {
            self.by_place.insert(copy.place, moves - 1);
        }
        Some(copy)
    }

    /// Calls `change` for the load of each sender and of the target, with the bytes that it transfers.
    fn change_loads(&mut self, copy: &InFlight, change: fn(&mut Load, u64)) {
        let bytes = stored_bytes(copy.order.header().plaintext_bytes);
        for (_, from) in copy.senders() {
            let share = if copy.reason == MoveReason::OffSite {
                copy.order.reads() as u64
            } else {
                1
            };
            change(
                &mut self.by_vendor.entry(from).or_default().sending,
                bytes / share,
            );
        }
        let target = self.by_vendor.entry(copy.placed.vendor).or_default();
        // A rebuilder needs orders beyond those that fill its memory, so not all sources count.
        change(&mut target.receiving, copy.order.transfer_bytes().min(2 * bytes));
    }
}

impl Moves {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Returns the orders for `vendor`. They are read under one lock, so that the hints cover all of them.
    pub(crate) fn orders(&self, vendor: VendorId) -> VendorOrders {
        let inner = self.lock();
        let mut orders = VendorOrders::default();
        let is_repair = inner
            .involving(vendor)
            .map(|it| it.reason == MoveReason::Repair)
            .max();
        orders.hints.is_routine = is_repair == Some(false);
        for copy in inner.involving(vendor) {
            if copy.is_urgent && (copy.executor() == vendor || copy.placed.vendor == vendor) {
                orders.urgent.push(copy.id());
            }
            if copy.is_committing {
                continue;
            }
            if inner.is_batched(copy) {
                copy.add_hints(vendor, &mut orders.hints);
            }
            if copy.executor() != vendor {
                continue;
            }
            match &copy.order {
                Order::Send(order) => orders.send.push(order.clone()),
                Order::Rebuild(order) | Order::Forward(order) => orders.rebuild.push(order.clone()),
            }
        }
        orders
    }

    /// Returns the counts of finished and in-flight moves, by reason.
    pub(crate) fn done(&self) -> Vec<MoveStatistics> {
        let inner = self.lock();
        let count_in_flight =
            |reason| inner.in_flight.values().filter(|it| it.reason == reason).count() as u64;
        let done = MoveReason::ALL.into_iter().map(|reason| {
            let (copies, bytes, failed) = inner.tally.of(reason);
            MoveStatistics {
                reason,
                copies,
                bytes,
                failed,
                in_flight: count_in_flight(reason),
            }
        });
        done.collect()
    }

    /// Finds the move for the result `sent` that `vendor` reported. Returns `None` if the move was aborted or
    /// is already being committed. The move stays in flight until the returned guard is dropped, so that no
    /// second move starts for the chunk in the meantime.
    pub(crate) fn begin_commit(&self, vendor: VendorId, sent: &SendResult) -> Option<MoveCommitGuard<'_>> {
        self.begin_commit_of(sent.copy.chunk, |it| {
            it.is_send((sent.copy, vendor), (sent.to, sent.lease))
        })
    }

    /// Like [`Moves::begin_commit`], for the rebuild of the new copy `copy` by `vendor`.
    pub(crate) fn begin_rebuild_commit(&self, vendor: VendorId, copy: CopyId) -> Option<MoveCommitGuard<'_>> {
        self.begin_commit_of(copy.chunk, |it| it.is_decoded_by(vendor, copy))
    }

    fn begin_commit_of(
        &self,
        id: ChunkId,
        is_reported: impl Fn(&InFlight) -> bool,
    ) -> Option<MoveCommitGuard<'_>> {
        let mut inner = self.lock();
        let copy = inner
            .in_flight
            .get_mut(&id)
            .filter(|it| !it.is_committing && is_reported(it))?;
        copy.is_committing = true;
        let copy = copy.clone();
        Some(MoveCommitGuard { moves: self, copy })
    }
}

/// A guard for a move whose result is being committed to the FAT. Dropping it ends the move, even if the
/// vendor disconnects in the middle of the call.
pub(crate) struct MoveCommitGuard<'a> {
    moves: &'a Moves,
    pub(crate) copy: InFlight,
}

impl Drop for MoveCommitGuard<'_> {
    fn drop(&mut self) {
        let mut inner = self.moves.lock();
        let same = |it: &InFlight| it.placed == self.copy.placed && it.since == self.copy.since;
        if inner.in_flight.get(&self.copy.id()).is_some_and(same) {
            inner.remove(self.copy.id());
            inner.leases.finish(&self.copy.placed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        ChunkLocation, InFlight, MovePlacement, MoveReason, Moves, Selection, SendOrder, SendResult, VendorId,
    };
    use ullage_model::cluster_time::MonotonicTime;
    use ullage_model::ids::{BlobId, ChunkId, CopyId, Digest, LeaseId, SessionId};
    use ullage_protocol::agent::Heartbeat;
    use ullage_protocol::chunk::{ChunkHeader, ChunkRejection};
    use ullage_protocol::link::SendProgress;

    const FROM: VendorId = VendorId(1);
    const TO: VendorId = VendorId(2);
    const PLACE: ChunkLocation = ChunkLocation {
        blob: BlobId {
            session: SessionId(1),
            counter: 1,
        },
        index: 0,
    };

    fn start_move(at: MonotonicTime) -> (Moves, SendResult) {
        let (moves, lease) = (Moves::default(), LeaseId(7));
        let chunk = ChunkId { lease, counter: 1 };
        let copy = CopyId { chunk, lease };
        let header = ChunkHeader {
            owner: SessionId(1),
            chunk,
            route: Vec::new(),
            pieces: 1,
            plaintext_bytes: 4 << 20,
            request_id: 0,
            sequence: None,
        };
        moves.lock().begin(InFlight {
            place: PLACE,
            chunk,
            shard: None,
            source: (copy, FROM),
            placed: MovePlacement {
                vendor: TO,
                lease,
                device_class: "hdd".to_owned(),
            },
            order: super::Order::Send(SendOrder {
                copy,
                header,
                digest: Digest::of(b"chunk"),
            }),
            reason: MoveReason::Repair,
            is_urgent: false,
            selection: Selection::default(),
            instead_of: None,
            since: at,
            progress: super::Progress::default(),
            is_committing: false,
        });
        let result = Err(ChunkRejection::Overloaded);
        let sent = SendResult {
            copy,
            to: TO,
            lease,
            result,
        };
        (moves, sent)
    }

    #[test]
    fn move_ends_if_vendor_disconnects_while_its_result_is_committed() {
        let (moves, sent) = start_move(MonotonicTime::ORIGIN);
        let guard = moves.begin_commit(FROM, &sent);
        assert!(guard.is_some() && moves.lock().is_moving(PLACE));
        assert!(
            moves.begin_commit(FROM, &sent).is_none(),
            "the result is already being committed"
        );
        assert!(moves.orders(FROM).send.is_empty());
        drop(guard);
        assert!(!moves.lock().is_moving(PLACE));
    }

    #[test]
    fn target_learns_of_incoming_bytes_only_for_batched_moves() {
        let (moves, _) = start_move(MonotonicTime::ORIGIN);
        for vendor in [TO, FROM] {
            assert_eq!(moves.orders(TO).hints.incoming_bytes, 0);
            let mut heartbeat = Heartbeat::new(vendor, Vec::new());
            heartbeat.move_window = Some(1 << 27);
            moves.lock().heartbeat(&heartbeat, MonotonicTime::ORIGIN);
        }
        assert_eq!(
            moves.orders(TO).hints.incoming_bytes,
            super::stored_bytes(4 << 20)
        );
        assert_eq!(moves.orders(FROM).hints.incoming_bytes, 0);
    }

    /// Returns the second at which a move is aborted if `reporter` reports `bytes_per_s` and the move never
    /// finishes.
    fn aborted_at(reporter: VendorId, bytes_per_s: u64) -> Option<u64> {
        let (moves, sent) = start_move(MonotonicTime::ORIGIN);
        (1..3600).find(|second| {
            let mut heartbeat = Heartbeat::new(reporter, Vec::new());
            heartbeat.line.sending.push(SendProgress {
                copy: sent.copy,
                to: sent.to,
                lease: sent.lease,
                received_bytes: second * bytes_per_s,
            });
            let (mut inner, now) = (moves.lock(), MonotonicTime::from_secs(*second));
            inner.heartbeat(&heartbeat, now);
            inner.abort_stalled(now, |_| true);
            !inner.is_moving(PLACE)
        })
    }

    #[test]
    fn move_continues_only_while_it_makes_real_progress() {
        assert_eq!(
            aborted_at(FROM, 4096),
            Some(993 + 120),
            "two minutes after the last step"
        );
        assert_eq!(aborted_at(FROM, 100), Some(121), "a trickle");
        assert_eq!(
            aborted_at(FROM, 1 << 30),
            Some(121),
            "more bytes than the chunk has"
        );
        assert_eq!(aborted_at(TO, 4096), Some(120), "only the source's reports count");
    }

    #[test]
    fn moves_of_offline_vendors_time_out_sooner() {
        let at = MonotonicTime::from_secs;
        let is_still_moving = |is_online: bool, now| {
            let (moves, _) = start_move(at(1));
            moves.lock().abort_stalled(now, |_| is_online);
            let moving = moves.lock().is_moving(PLACE);
            let avoided = moves.lock().has_failed(FROM, TO, now);
            assert_ne!(moving, avoided);
            moving
        };
        assert!(is_still_moving(true, at(60)) && !is_still_moving(true, at(121)));
        assert!(is_still_moving(false, at(10)) && !is_still_moving(false, at(11)));
    }
}
