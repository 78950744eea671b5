//! The progress of moves in flight. A move has no deadline: it is aborted when it stops making progress.

use super::links::{Load, MEASURED_BYTES_MIN};
use super::{IN_FLIGHT_PER_VENDOR, InFlight, Inner};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::{ChunkId, VendorId};
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::link::{MOVE_STALL_TIMEOUT, MOVE_STEP_BYTES};

/// Replaces [`MOVE_STALL_TIMEOUT`] while the source or the target is not online.
const OFFLINE_STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress that has been reported for one move.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    is_started: bool,
    bytes: u64,
    /// The value of `bytes` at the last full step, and the time of that step.
    step: Option<(u64, MonotonicTime)>,
}

impl InFlight {
    fn remaining_bytes(&self) -> u64 {
        self.order.transfer_bytes().saturating_sub(self.progress.bytes)
    }
}

impl Inner {
    /// Records a heartbeat's report on the vendor's link and on the moves that it is carrying out.
    pub(crate) fn heartbeat(&mut self, heartbeat: &Heartbeat, now: MonotonicTime) {
        self.links.heartbeat(heartbeat);
        for report in &heartbeat.line.sending {
            let copy = self.in_flight.get(&report.copy.chunk);
            if copy.is_some_and(|it| it.is_send((report.copy, heartbeat.vendor), (report.to, report.lease))) {
                self.advance(report.copy.chunk, report.received_bytes, now);
            }
        }
        for report in heartbeat.rebuilds.iter().flat_map(|rebuilds| &rebuilds.running) {
            let copy = self.in_flight.get(&report.copy.chunk);
            if copy.is_some_and(|it| it.is_decoded_by(heartbeat.vendor, report.copy)) {
                self.advance(report.copy.chunk, report.received_bytes, now);
            }
        }
    }

    /// Records that `bytes` of the move `id` have arrived in total. Bytes beyond its length do not
    /// count.
    pub(crate) fn advance(&mut self, id: ChunkId, bytes: u64, now: MonotonicTime) {
        let Some(copy) = self.in_flight.get_mut(&id) else {
            return;
        };
        let length = copy.order.transfer_bytes_max();
        let progress = &mut copy.progress;
        let more = bytes.min(length).saturating_sub(progress.bytes);
        progress.bytes += more;
        let last_step = progress.step.map_or(0, |(bytes, _)| bytes);
        if !progress.is_started || progress.bytes >= last_step + MOVE_STEP_BYTES {
            progress.step = Some((progress.bytes, now));
        }
        progress.is_started = true;
        if more == 0 || length < MEASURED_BYTES_MIN {
            return;
        }
        if copy.is_rebuild() {
            self.links.received(copy.placed.vendor, more, copy.since, now);
        } else {
            let ends = (copy.source.1, copy.placed.vendor);
            self.links.arrived(ends, more, copy.since, now);
        }
    }

    /// Whether `vendor` may be given another move to send.
    pub(crate) fn can_send(&self, vendor: VendorId, now: MonotonicTime) -> bool {
        if let Some(window) = self.links.window(vendor) {
            return self.sending(vendor).fits_window(window)
                && self.paced(vendor).filter(|it| !it.is_rebuild()).count() < IN_FLIGHT_PER_VENDOR;
        }
        let mut load = Load::default();
        for copy in self.involving(vendor).filter(|it| it.is_sent_by(vendor)) {
            load.moves += 1;
            load.bytes += copy.remaining_bytes() / copy.order.reads() as u64;
        }
        load.moves < IN_FLIGHT_PER_VENDOR && self.links.can_send(vendor, load, now)
    }

    /// Whether `vendor` may be given another move to receive.
    pub(crate) fn can_receive(&self, vendor: VendorId, now: MonotonicTime) -> bool {
        if let Some(window) = self.links.window(vendor) {
            return self.receiving(vendor).fits_window(window)
                && self.paced(vendor).filter(|it| it.is_rebuild()).count() < IN_FLIGHT_PER_VENDOR;
        }
        let (mut load, mut sources) = (Load::default(), BTreeMap::new());
        for copy in self.involving(vendor).filter(|it| it.placed.vendor == vendor) {
            load.moves += 1;
            load.bytes += copy.remaining_bytes();
            sources.extend(
                copy.senders()
                    .map(|(_, from)| (from, self.links.send_rate(from, now))),
            );
        }
        load.moves < IN_FLIGHT_PER_VENDOR && self.links.can_receive(vendor, load, sources.values().sum(), now)
    }

    /// Aborts the moves that have made no progress for too long.
    pub(crate) fn abort_stalled(&mut self, now: MonotonicTime, is_online: impl Fn(VendorId) -> bool) {
        // A forwarded shard cannot make progress before the rebuild that decodes it has read its sources.
        let rebuild_step = |it: &InFlight| self.in_flight.get(&it.source.0.chunk)?.progress.step;
        let forwards = self.in_flight.values().filter(|it| it.is_forward());
        for (id, (_, at)) in Vec::from_iter(forwards.filter_map(|it| Some((it.id(), rebuild_step(it)?)))) {
            if let Some(forward) = self.in_flight.get_mut(&id) {
                let (_, step_at) = forward.progress.step.get_or_insert((0, at));
                *step_at = at.max(*step_at);
            }
        }
        let is_overdue = |it: &&InFlight| {
            let timeout = match is_online(it.executor()) && is_online(it.placed.vendor) {
                true => MOVE_STALL_TIMEOUT,
                false => OFFLINE_STALL_TIMEOUT,
            };
            now.since(it.progress.step.map_or(it.since, |(_, at)| at)) >= timeout
        };
        let overdue = self.in_flight.values().filter(is_overdue);
        let overdue: Vec<ChunkId> = overdue.map(InFlight::id).collect();
        if overdue.is_empty() {
            return;
        }
        let progressing = self
            .in_flight
            .values()
            .filter(|it| it.progress.is_started && !is_overdue(it));
        let busy: BTreeSet<VendorId> = progressing.map(InFlight::executor).collect();
        for id in overdue {
            let Some(aborted) = self.remove(id) else {
                continue;
            };
            // A move that was only queued behind others has not failed. It is planned again, preferably from
            // another source.
            let has_failed = aborted.progress.is_started || !busy.contains(&aborted.executor());
            if has_failed {
                tracing::warn!(copy = %aborted.source.0, from = %aborted.source.1, to = %aborted.placed.vendor,
                    "aborting a move that has made no progress");
                self.tally.failed(aborted.reason);
            }
            self.leases.finish(&aborted.placed);
            if has_failed || !(aborted.is_rebuild() || aborted.is_forward()) {
                self.fail(&aborted, now);
            }
        }
    }
}
