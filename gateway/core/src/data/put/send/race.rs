//! Races a copy whose vendor has stopped responding against a spare vendor. The first receipt wins.
//!
//! A late receipt alone starts no race, because more copies would only add to the load of busy disks. The vendor
//! must also miss a ping, which needs no disk. Even that may be just a pause, so without an equally good spare the
//! copy waits for its stall timeout. A raced vendor is not tried again for this chunk. If another vendor then fails
//! too, the chunk may be stored with only its write quorum, and repair completes it.
//!
//! The spare takes the original's place among the pending copies, so all placement rules apply to it. The original
//! can take its place back only until another vendor is chosen, because that choice did not consider it. The
//! loser's space stays leased, and its data is deleted when the lease closes.

use super::{ChunkSender, PendingCopy};
use crate::cluster::leases::Placement;
use crate::data::put::choose::place_now;
use crate::data::put::select::CopiesNeeded;
use crate::limits::RESENDS_PER_CHUNK;
use ullage_model::fat::machines::{count_beside, share, spread};
use ullage_model::ids::VendorId;

pub(super) struct Race {
    pub(super) original: PendingCopy,
    spare: VendorId,
    /// The chunk's target number of copies when the race began.
    copies: usize,
}

impl ChunkSender<'_> {
    /// Handles the result of pinging the hops of a transfer.
    pub(super) fn pinged(&mut self, number: usize, unresponsive: Option<VendorId>) {
        let Some(transfer) = self.transfers.iter_mut().find(|it| it.number == number) else {
            return;
        };
        transfer.schedule_ping();
        let Some(vendor) = unresponsive.filter(|vendor| !transfer.is_moving(*vendor)) else {
            return;
        };
        let behind = transfer.hops_behind(vendor);
        let was_sent = !transfer.is_queued();
        if let Some(at) = self.position_in(number, vendor) {
            let Some(placement) = self.place_spare(vendor) else {
                return;
            };
            let original = self.pending.remove(at);
            let spare = placement.vendor;
            tracing::debug!(%vendor, %spare, chunk = %self.row.chunk, "the vendor does not respond; sending its copy to a spare vendor");
            let context = &self.engine.context;
            context
                .metrics
                .copies_resent
                .with_label_values(&["unresponsive"])
                .inc();
            context.paths.write_overtaken(vendor, self.now());
            self.last_fault = format!("{vendor} does not respond");
            self.races_started += 1;
            self.start_shard_transfer(vec![placement], original.shard);
            self.race = was_sent.then_some(Race {
                original,
                spare,
                copies: self.copies,
            });
        }
        for hop in behind {
            if let Some(at) = self.position_in(number, hop) {
                let pending = self.pending.remove(at);
                self.resend_directly(pending, &"an earlier hop does not respond");
            }
        }
    }

    /// Lets the original copy at `vendor` win its race, if it is in one and can still win.
    pub(super) fn cancel_spare_of(&mut self, vendor: VendorId) {
        self.update_race();
        if let Some(race) = self.race.take_if(|race| race.original.placement.vendor == vendor) {
            self.pending.retain(|it| it.placement.vendor != race.spare);
            self.tried.pop();
            self.pending.push(race.original);
        }
    }

    /// Ends the race if either side has an outcome, or if the chunk's other copies have changed.
    pub(super) fn update_race(&mut self) {
        let Some(race) = self.race.take() else { return };
        let mut holders = self.holders();
        let is_spare_lost = holders.len() < self.copies && !holders.contains(&race.spare);
        holders.retain(|vendor| *vendor != race.spare);
        holders.push(race.original.placement.vendor);
        let can_win = self.tried.last() == Some(&race.spare)
            && holders.len() == race.copies
            && self
                .transfers
                .iter()
                .any(|it| it.number == race.original.transfer);
        if can_win && is_spare_lost {
            self.pending.push(race.original);
        } else if can_win && self.pending.iter().any(|it| it.placement.vendor == race.spare) {
            self.race = Some(race);
        }
    }

    /// Takes space at a vendor that protects the chunk as well as `unresponsive` would.
    fn place_spare(&self, unresponsive: VendorId) -> Option<Placement> {
        if self.races_started >= RESENDS_PER_CHUNK {
            return None;
        }
        let view = self.plan.session.view();
        let machines = |holders: &[VendorId]| spread(&view.sites(holders), share(&self.plan.class));
        let mut holders = self.holders();
        let machines_before = machines(&holders);
        holders.retain(|vendor| *vendor != unresponsive);
        // The other disks of its node are served by the same process.
        let frozen = view.sites([&unresponsive]);
        let rows = view.vendors.values().map(|info| &info.row);
        let beside = rows.filter(|row| count_beside(&frozen, view.trust.site(row)) > 0);
        let excluded: Vec<VendorId> = beside
            .map(|row| row.vendor)
            .chain(self.tried.iter().copied())
            .collect();
        let needed = CopiesNeeded {
            copies: 1,
            write_quorum: 1,
            tried: &excluded,
            failed: &self.broken_vendors(),
            holders: &holders,
        };
        let placement = place_now(self.engine, self.plan, self.chunk.copy_plaintext_bytes(), needed)?;
        let spare = placement.vendor;
        holders.push(spare);
        let is_as_good = machines(&holders) >= machines_before
            && self.too_few_domains(&holders).is_none()
            && holders
                .iter()
                .any(|vendor| !view.trust.on_probation.contains(vendor))
            && !self
                .engine
                .context
                .paths
                .seems_offline(spare, view.state(spare), self.now());
        is_as_good.then_some(placement)
    }

    pub(super) fn position_in(&self, transfer: usize, vendor: VendorId) -> Option<usize> {
        self.pending
            .iter()
            .position(|it| it.transfer == transfer && it.placement.vendor == vendor)
    }
}
