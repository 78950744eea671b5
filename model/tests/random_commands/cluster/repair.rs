//! The leader's repair and rebalancing. Chunks are processed one at a time until none can be improved.

use super::{Cluster, pick};
use crate::support::chunk;
use std::collections::BTreeSet;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::moves::{self, Need, Vendors};
use ullage_model::fat::rows::{
    ChunkLocation, DiskLocation, Health, MoveReason, Selection, StoredChunk, VendorState,
};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::fat::{chunks, query};
use ullage_model::ids::{CopyId, SessionId, VendorId};
use ullage_model::levels::REPAIR_LEVEL;
use ullage_model::limits::{LEASE_MS, MOVER_INSTANCE};
use ullage_model::reply::Reply;
use ullage_model::units::{disk_space, frames};

/// Repair must converge within this many steps.
const STEPS_MAX: usize = 5000;

impl Cluster {
    /// Returns whether the format level is high enough for repair.
    pub(super) fn is_repair_enabled(&self) -> bool {
        let row = query::cluster(&self.world.rows).unwrap();
        row.is_some_and(|row| row.format_level >= REPAIR_LEVEL)
    }

    pub(super) fn raise_format(&mut self) {
        self.membership.member(&mut self.world, 0, false);
        let command = Command::RaiseFormat { to: FORMAT_LEVEL };
        assert_eq!(self.world.decide(&command), Reply::Done);
    }

    /// The machines are named after the first vendors, which share them until they become disks too.
    pub(super) fn move_disk(&mut self, vendor: u8, machine: u8) {
        let vendor = self.agents[pick(&self.agents, vendor).unwrap()].vendor;
        let mut row = query::vendor(&self.world.rows, vendor).unwrap().unwrap();
        let machine = self.agents[usize::from(machine % 3)].offer.name;
        row.characteristics.location = DiskLocation {
            machine,
            path: "/mnt",
        }
        .in_rack("");
        let command = Command::RegisterVendor(RegisterRequest {
            public_key: row.public_key,
            name: row.name,
            characteristics: row.characteristics,
            devices: row.devices,
        });
        assert_eq!(self.world.decide(&command), Reply::Vendor(vendor));
    }

    pub(super) fn plan(&mut self, vendor: u8, choice: u8) {
        if !self.is_repair_enabled() {
            return;
        }
        let vendor = self.agents[pick(&self.agents, vendor).unwrap()].vendor;
        let command = match choice % 5 {
            0 | 1 => Command::DrainVendor {
                vendor,
                drain: true,
                forced: choice.is_multiple_of(2),
            },
            2 => Command::DrainVendor {
                vendor,
                drain: false,
                forced: false,
            },
            3 => Command::MaintainVendor {
                vendor,
                ttl_ms: u64::from(choice) * 1000,
            },
            _ => Command::DeclareVendorLost { vendor },
        };
        self.world.decide(&command);
    }

    /// Runs one step of a pending vendor scan or placement scan. Returns whether one was pending.
    pub(super) fn scan_step(&mut self) -> bool {
        let plans = query::vendor_plans(&self.world.rows).unwrap();
        let scanning = plans.iter().find(|(_, plan)| plan.scan.is_some());
        let command = match scanning {
            Some((vendor, _)) => Command::ScanVendor { vendor: *vendor },
            None if query::placement_scan(&self.world.rows).unwrap().is_some() => Command::ScanPlacement,
            None => return false,
        };
        assert!(matches!(self.world.decide(&command), Reply::Progress { .. }));
        true
    }

    /// Takes the next repair step for the selected chunk. Returns whether it made progress.
    pub(super) fn repair_one(&mut self, number: u8, crashes: bool) -> bool {
        let mut queued = Vec::new();
        for health in Health::UNHEALTHY.into_iter().chain([Health::RetainedUnhealthy]) {
            queued.extend(query::unhealthy(&self.world.rows, health, None, usize::MAX).unwrap());
        }
        pick(&queued, number).is_some_and(|at| self.repair_chunk(queued[at].0, crashes))
    }

    /// Takes the next repair step for a chunk, and checks that the chunk keeps its readable shards or copies.
    /// Only a forced drain may drop one.
    fn repair_chunk(&mut self, place: ChunkLocation, crashes: bool) -> bool {
        let vendors = Vendors::read(&self.world.rows).unwrap();
        let stored = chunks::get(&self.world.rows, place).unwrap().unwrap();
        let need = moves::next_step(&self.world.rows, &vendors, &stored).unwrap();
        let made_progress = self.take_step(place, &stored, need.clone(), crashes);
        if let Some(class) = query::class(&self.world.rows, &stored.class).unwrap() {
            let rule = class.rule_for(stored.row.shape());
            let protected = match need {
                Need::DropCopy { .. } => rule.write_quorum,
                _ => rule.copies,
            };
            let readable = |chunk: &StoredChunk| chunk.row.count_distinct(|copy| copy.state.is_readable());
            let after = chunks::get(&self.world.rows, place).unwrap().unwrap();
            assert!(
                readable(&after) >= readable(&stored).min(protected as usize),
                "{need:?} turned {stored:?} into {after:?}"
            );
        }
        made_progress
    }

    fn take_step(&mut self, place: ChunkLocation, stored: &StoredChunk, need: Need, crashes: bool) -> bool {
        let (sources, to, reason, shard) = match need {
            Need::Nothing | Need::Blocked(_) => return false,
            Need::TrimSurplus => {
                return self.world.decide(&Command::RemoveSurplusCopies(vec![place])) == Reply::Done;
            }
            Need::DropCopy { copy, vendor } => {
                let command = Command::DropCopy { place, copy, vendor };
                assert_eq!(self.world.decide(&command), Reply::Done);
                return true;
            }
            Need::Copy {
                sources,
                targets,
                reason,
                shard,
            } => (sources[..1].to_vec(), targets[0], reason, shard),
            Need::Rebuild {
                shard,
                sources,
                targets,
            } => {
                let sources = sources[..stored.row.needed()].to_vec();
                let distinct: BTreeSet<_> = sources.iter().map(|(copy, _)| copy.chunk).collect();
                assert_eq!(distinct.len(), sources.len(), "a rebuild reads one shard twice");
                (sources, targets[0], MoveReason::Repair, Some(shard))
            }
        };
        let Some(copy) = self.send_copy(stored, shard, to, crashes) else {
            return false;
        };
        let add = AddCopy {
            session: self.repair_session.unwrap(),
            place,
            source: sources[0],
            copy,
            reason,
            instead_of: None,
        };
        let command = match &sources[1..] {
            [] => Command::AddCopy(add),
            others => {
                self.coverage.rebuilds += 1;
                Command::AddRebuiltShard {
                    add,
                    selection: Selection::default(),
                    other_sources: others.iter().map(|(_, vendor)| *vendor).collect(),
                }
            }
        };
        assert_eq!(self.world.decide(&command), Reply::Done);
        let again = self.world.decide(&command);
        assert!(
            matches!(again, Reply::Refused(_)),
            "the same copy was added twice"
        );
        true
    }

    /// Stores a copy at a vendor under a lease of the leader's session. Returns `None` if the leader crashes
    /// afterwards.
    fn send_copy(
        &mut self,
        StoredChunk { row, class, .. }: &StoredChunk,
        shard: Option<u8>,
        to: VendorId,
        crashes: bool,
    ) -> Option<ullage_model::fat::rows::CopyRow> {
        let class = query::class(&self.world.rows, class)
            .unwrap()
            .unwrap_or_else(|| self.class());
        let session = self.repair_session();
        let contents = row.contents_of(shard);
        let pieces = class
            .pieces
            .min(u32::try_from(frames(contents.plaintext_bytes)).unwrap());
        let bytes = disk_space(contents.plaintext_bytes, class.pieces);
        let device_class = self.agent(to).offer.device_class.to_owned();
        let space = self.space_of(self.agent(to));
        // The leader would wait until retained space is reclaimed.
        if space.retained > 0 && space.writable() < bytes {
            return None;
        }
        let allocate = SessionCommand::Allocate {
            class: class.name,
            rows: vec![(to, device_class.clone(), bytes)],
            duration_ms: LEASE_MS,
        };
        let Reply::Lease { lease, .. } = self.world.submit(session, allocate) else {
            panic!("{to} was chosen as a target but has no space")
        };
        let mut copy = chunk(lease, 0, 1, &[to]).copies.remove(0);
        (copy.pieces, copy.device_class, copy.kind) = (pieces, device_class, shard.into());
        let name = CopyId {
            chunk: contents.chunk,
            lease,
        };
        let agent = self.agents.iter_mut().find(|agent| agent.vendor == to).unwrap();
        assert!(agent.store(name, disk_space(contents.plaintext_bytes, pieces)));
        if crashes {
            self.repair_session = None;
            return None;
        }
        Some(copy)
    }

    fn repair_session(&mut self) -> SessionId {
        if let Some(session) = self.repair_session
            && ullage_model::fat::session::is_live(&self.world.rows, session).unwrap()
        {
            return session;
        }
        let open = Command::OpenSession {
            gateway: "leader".to_owned(),
            instance: MOVER_INSTANCE,
        };
        let Reply::Session(session) = self.world.decide(&open) else {
            panic!("the leader's session was not opened")
        };
        self.repair_session = Some(session);
        session
    }

    /// Checks that, once faults have stopped, repair does everything it can for every chunk in a bounded
    /// number of steps.
    pub(super) fn repair_all(&mut self) {
        if !self.is_repair_enabled() {
            return;
        }
        for agent in 0..self.agents.len() {
            let (vendor, state) = (self.agents[agent].vendor, VendorState::Healthy);
            assert_eq!(
                self.world.decide(&Command::SetVendorState { vendor, state }),
                Reply::Done
            );
        }
        let mut steps = 0;
        loop {
            while self.scan_step() {}
            self.check_complete_chunks();
            let mut made_progress = false;
            for health in Health::UNHEALTHY.into_iter().chain([Health::RetainedUnhealthy]) {
                for (place, _) in query::unhealthy(&self.world.rows, health, None, usize::MAX).unwrap() {
                    made_progress |= self.repair_chunk(place, false);
                    steps += 1;
                }
            }
            self.end_repair_session();
            self.quiesce();
            if !made_progress {
                return;
            }
            assert!(steps < STEPS_MAX, "repair does not converge");
        }
    }

    fn end_repair_session(&mut self) {
        if let Some(session) = self.repair_session.take() {
            assert_eq!(self.world.decide(&Command::EndSession { session }), Reply::Done);
            self.world.abandon(session);
        }
    }
}
