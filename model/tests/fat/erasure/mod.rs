//! Erasure coding in the FAT: commits, health, repair and conversion. This module has the steps that the tests
//! share.

pub mod commits;
pub mod conversion;
mod forwarding;
mod machines;
pub mod repair;
mod salvage;
mod short_shards;

use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to};
use crate::support::stripes::laid_out_chunk;
use crate::support::{blob, class};
use ullage_model::admin::AdminCommand;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::moves::Need;
use ullage_model::fat::rows::{
    ChunkLocation, ChunkRow, ClassRow, CopyKind, CopyState, MoveReason, Selection, StripeShape, VendorState,
};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::levels::ERASURE_LEVEL;
use ullage_model::rejection::{ChunkReason, Reason};
use ullage_model::reply::Reply;

/// With four data shards, the last one is shorter than the others.
const BYTES: u64 = 1_000_000;
const EIGHT_VENDORS: [&str; 8] = [""; 8];

fn shape(data: u32, parity: u32) -> Option<StripeShape> {
    StripeShape::new(BYTES, data, parity)
}

fn refused(reason: ChunkReason) -> Reply {
    Reply::Refused(Reason::Chunk(reason).render())
}

impl ClusterFixture {
    fn at_erasure_level(rule: ClassRow, zones: &[&str]) -> Self {
        let mut cluster = Self::new(class(1, 0), zones);
        raise_to(&mut cluster.world, ERASURE_LEVEL);
        cluster.change_class(rule);
        cluster
    }

    fn change_class(&mut self, rule: ClassRow) {
        let command = SessionCommand::Admin(Box::new(AdminCommand::SetClass(Box::new(rule))));
        assert_eq!(self.world.submit(self.session, command), Reply::Done);
        self.run_scans();
    }

    /// Returns a chunk that the vendors with the numbers in `at` have stored under a new lease.
    fn sent_chunk(&mut self, shape: Option<StripeShape>, at: &[usize]) -> ChunkRow {
        let vendors: Vec<VendorId> = at.iter().map(|at| self.vendors[*at]).collect();
        let lease = self.world.lease(self.session, &vendors, LEASE_BYTES);
        laid_out_chunk((lease, 0), BYTES, shape, &vendors)
    }

    /// Commits `row` as the only chunk of a new blob.
    fn commit_row(&mut self, row: ChunkRow) -> (ChunkLocation, Reply) {
        let blob = blob(self.session, self.world.index);
        let slice = self.world.slice(blob, 0, vec![row]);
        (
            ChunkLocation { blob, index: 0 },
            self.world.submit(self.session, slice),
        )
    }

    fn store_as(&mut self, shape: Option<StripeShape>, at: &[usize]) -> ChunkLocation {
        let row = self.sent_chunk(shape, at);
        let (place, reply) = self.commit_row(row);
        assert_eq!(reply, Reply::Done);
        place
    }

    fn bring_back(&mut self, at: usize) {
        self.set_vendor_state(at, VendorState::Healthy);
        self.run_scans();
    }

    fn start_drain(&mut self, at: usize, forced: bool) {
        let command = Command::DrainVendor {
            vendor: self.vendors[at],
            drain: true,
            forced,
        };
        assert_eq!(self.world.decide(&command), Reply::Done);
        self.run_scans();
    }

    /// Returns the shard number and the vendor number of each copy that is not being deleted, sorted.
    fn shard_holders(&self, place: ChunkLocation) -> Vec<(u8, usize)> {
        let copies = self.chunk(place).row.copies.into_iter();
        let live = copies.filter(|copy| copy.state != CopyState::Deleting);
        let number = |vendor| self.vendors.iter().position(|it| *it == vendor).unwrap();
        let mut holders: Vec<_> = live
            .map(|copy| (copy.shard().unwrap(), number(copy.vendor)))
            .collect();
        holders.sort_unstable();
        holders
    }

    fn add_shard_command(
        &mut self,
        place: ChunkLocation,
        shard: u8,
        source: (CopyId, VendorId),
        to: VendorId,
    ) -> AddCopy {
        let mut add = self.add_copy_command(place, source, to, MoveReason::Repair);
        add.copy.kind = CopyKind::Shard(shard);
        add
    }

    /// Copies or rebuilds the shard that the leader would, and returns its number.
    fn repair_shard(&mut self, place: ChunkLocation) -> u8 {
        let (shard, command) = match self.need(place) {
            Need::Copy {
                sources,
                targets,
                shard: Some(shard),
                ..
            } => (
                shard,
                Command::AddCopy(self.add_shard_command(place, shard, sources[0], targets[0])),
            ),
            Need::Rebuild {
                shard,
                sources,
                targets,
            } => {
                let others = &sources[1..self.chunk(place).row.needed()];
                let command = Command::AddRebuiltShard {
                    add: self.add_shard_command(place, shard, sources[0], targets[0]),
                    selection: Selection::default(),
                    other_sources: others.iter().map(|(_, vendor)| *vendor).collect(),
                };
                (shard, command)
            }
            need => panic!("no shard can be repaired: {need:?}"),
        };
        assert_eq!(self.world.decide(&command), Reply::Done);
        shard
    }

    fn acknowledge_all_deletions(&mut self) {
        for vendor in self.vendors.clone() {
            self.world.acknowledge_deletions(vendor);
        }
    }

    /// Abandons the blob of the chunk at `place`, and collects it.
    fn release_blob(&mut self, place: ChunkLocation) {
        let abandon = SessionCommand::AbandonBlob { blob: place.blob };
        assert_eq!(self.world.submit(self.session, abandon), Reply::Done);
        self.world.collect_garbage();
    }

    /// Returns the bytes in use and the bytes being deleted, over all vendors.
    fn used_and_deleting(&self) -> (u64, u64) {
        let spaces = self.vendors.iter().map(|vendor| self.world.space(*vendor));
        spaces.fold((0, 0), |sum, space| (sum.0 + space.used, sum.1 + space.deleting))
    }
}
