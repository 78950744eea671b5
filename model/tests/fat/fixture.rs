//! A cluster fixture for tests of repair, moves and other changes to stored copies.

use crate::support::{HDD, World, blob, chunk};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::moves::{self, Need, Vendors};
use ullage_model::fat::rows::{
    ChunkCounts, ChunkLocation, ClassRow, Health, MoveReason, StoredChunk, VendorState,
};
use ullage_model::fat::{chunks, query};
use ullage_model::ids::{CopyId, SessionId, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MIN, LEASE_MS, MOVER_INSTANCE};
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;

pub const LEASE_BYTES: u64 = 4 * CHUNK_BYTES_MIN;

/// A cluster at a format level that supports repair, its vendors, and a session for storing chunks.
pub struct ClusterFixture {
    pub world: World,
    pub vendors: Vec<VendorId>,
    pub session: SessionId,
    stored: u32,
}

pub fn raise_to_repair_level(world: &mut World) {
    raise_to(world, 3);
}

/// Finalizes the upgrade to format level `level`.
pub fn raise_to(world: &mut World, level: u32) {
    let member = Command::SetMember {
        node: 1,
        address: String::new(),
        issuer: PublicKey([1; 32]),
        format_level: level,
    };
    assert_eq!(world.decide(&member), Reply::Done);
    assert_eq!(world.decide(&Command::RaiseFormat { to: level }), Reply::Done);
}

impl ClusterFixture {
    pub fn new(class: ClassRow, zones: &[&str]) -> Self {
        let mut world = World::with_class(class);
        raise_to_repair_level(&mut world);
        let vendor = |(at, zone): (usize, &&str)| world.vendor(&format!("v{at}"), zone, 64 << 20);
        let vendors = zones.iter().enumerate().map(vendor).collect();
        let session = world.session();
        let mut fixture = Self {
            world,
            vendors,
            session,
            stored: 0,
        };
        fixture.run_scans();
        fixture
    }

    /// Stores a chunk on the vendors with the numbers in `at`.
    pub fn store(&mut self, at: &[usize]) -> ChunkLocation {
        let vendors: Vec<VendorId> = at.iter().map(|at| self.vendors[*at]).collect();
        let lease = self.world.lease(self.session, &vendors, LEASE_BYTES);
        let blob = blob(self.session, self.stored.into());
        let slice = self.world.slice(blob, 0, vec![chunk(lease, 0, 1000, &vendors)]);
        assert_eq!(self.world.submit(self.session, slice), Reply::Done);
        self.stored += 1;
        ChunkLocation { blob, index: 0 }
    }

    pub fn run_scans(&mut self) {
        loop {
            let plans = query::vendor_plans(&self.world.rows).unwrap();
            let command = match plans.iter().find(|(_, plan)| plan.scan.is_some()) {
                Some((vendor, _)) => Command::ScanVendor { vendor: *vendor },
                None if query::placement_scan(&self.world.rows).unwrap().is_some() => Command::ScanPlacement,
                None => return,
            };
            assert!(matches!(self.world.decide(&command), Reply::Progress { .. }));
        }
    }

    pub fn chunk(&self, place: ChunkLocation) -> StoredChunk {
        chunks::get(&self.world.rows, place).unwrap().unwrap()
    }

    pub fn health(&self, place: ChunkLocation) -> Health {
        self.chunk(place).health
    }

    pub fn need(&self, place: ChunkLocation) -> Need {
        let vendors = Vendors::read(&self.world.rows).unwrap();
        moves::next_step(&self.world.rows, &vendors, &self.chunk(place)).unwrap()
    }

    pub fn copy(&self, place: ChunkLocation, at: usize) -> CopyId {
        let chunk = self.chunk(place).row;
        let copy = chunk
            .copies
            .iter()
            .find(|copy| copy.vendor == self.vendors[at])
            .unwrap();
        chunk.copy_id(copy)
    }

    pub fn damage(&mut self, place: ChunkLocation, at: usize) {
        let copies = vec![DamagedCopy {
            copy: self.copy(place, at),
            lost: false,
        }];
        let vendor = self.vendors[at];
        assert_eq!(
            self.world.decide(&Command::ReportDamaged { vendor, copies }),
            Reply::Done
        );
    }

    pub fn set_vendor_state(&mut self, at: usize, state: VendorState) {
        let vendor = self.vendors[at];
        assert_eq!(
            self.world.decide(&Command::SetVendorState { vendor, state }),
            Reply::Done
        );
    }

    pub fn declare_lost(&mut self, at: usize) {
        self.set_vendor_state(at, VendorState::Dead);
        let vendor = self.vendors[at];
        assert_eq!(
            self.world.decide(&Command::DeclareVendorLost { vendor }),
            Reply::Done
        );
        self.run_scans();
    }

    /// Adds a copy as the leader would, if the chunk needs one. Returns the number of the vendor that
    /// received it.
    pub fn replicate(&mut self, place: ChunkLocation) -> Option<usize> {
        let Need::Copy {
            sources,
            targets,
            reason: why,
            ..
        } = self.need(place)
        else {
            return None;
        };
        let add = self.add_copy_command(place, sources[0], targets[0], why);
        assert_eq!(self.world.decide(&Command::AddCopy(add)), Reply::Done);
        self.vendors.iter().position(|vendor| *vendor == targets[0])
    }

    /// Returns the command that adds a copy, which `to` has stored under one of the leader's leases.
    pub fn add_copy_command(
        &mut self,
        place: ChunkLocation,
        source: (CopyId, VendorId),
        to: VendorId,
        reason: MoveReason,
    ) -> AddCopy {
        let open = Command::OpenSession {
            gateway: "leader".to_owned(),
            instance: MOVER_INSTANCE,
        };
        let Reply::Session(session) = self.world.decide(&open) else {
            panic!("the session was not opened")
        };
        let allocate = SessionCommand::Allocate {
            class: self.chunk(place).class,
            rows: vec![(to, HDD.to_owned(), LEASE_BYTES)],
            duration_ms: LEASE_MS,
        };
        let Reply::Lease { lease, .. } = self.world.submit(session, allocate) else {
            panic!("the lease was not allocated")
        };
        AddCopy {
            session,
            place,
            source,
            copy: chunk(lease, 0, 1000, &[to]).copies.remove(0),
            reason,
            instead_of: None,
        }
    }

    pub fn counts(&self) -> ChunkCounts {
        query::chunk_counts(&self.world.rows).unwrap()
    }
}
