//! The order that carries out a move: a source sends its copy, or the target rebuilds a shard from several
//! sources.

use super::InFlight;
use ullage_model::ids::{ChunkId, CopyId, Digest, LeaseId, VendorId};
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::ChunkHeader;
use ullage_protocol::rebuild::{RebuildOrder, RebuildSource};
use ullage_protocol::repair::{MoveHints, SendOrder};

#[derive(Clone, Debug)]
pub(crate) enum Order {
    /// Sent to the source.
    Send(SendOrder),
    /// Sent to the target.
    Rebuild(RebuildOrder),
    /// Sent to the rebuilder of another shard of the chunk, which decodes this one from the same read. From then
    /// on it is a send, whose source is the rebuilder's new shard.
    Forward(RebuildOrder),
}

impl Order {
    /// The header of the new copy.
    pub(crate) fn header(&self) -> &ChunkHeader {
        match self {
            Self::Send(order) => &order.header,
            Self::Rebuild(order) | Self::Forward(order) => &order.header,
        }
    }

    /// The digest of the new copy, according to the FAT.
    pub(crate) fn digest(&self) -> Digest {
        match self {
            Self::Send(order) => order.digest,
            Self::Rebuild(order) | Self::Forward(order) => order.digest,
        }
    }

    /// The sources of a rebuild, including the spares. Empty for a send order.
    pub(crate) fn rebuild_sources(&self) -> &[RebuildSource] {
        match self {
            Self::Send(_) | Self::Forward(_) => &[],
            Self::Rebuild(order) => &order.sources,
        }
    }

    /// The number of copies that are read if none fails.
    pub(crate) fn reads(&self) -> usize {
        match self {
            Self::Send(_) | Self::Forward(_) => 1,
            Self::Rebuild(order) => usize::from(order.shape.data_shards),
        }
    }

    /// The bytes that cross the network if no source fails.
    pub(crate) fn transfer_bytes(&self) -> u64 {
        self.bytes_of_sources(self.reads())
    }

    /// The bytes that cross the network if every spare is read as well.
    pub(super) fn transfer_bytes_max(&self) -> u64 {
        self.bytes_of_sources(usize::MAX)
    }

    fn bytes_of_sources(&self, count: usize) -> u64 {
        match self {
            Self::Send(_) | Self::Forward(_) => stored_bytes(self.header().plaintext_bytes),
            Self::Rebuild(order) => {
                let sources = order.sources.iter().take(count);
                sources.map(|source| stored_bytes(source.plaintext_bytes)).sum()
            }
        }
    }
}

impl InFlight {
    /// Returns the senders, the target, and the vendor whose copy is replaced.
    pub(super) fn vendors(&self) -> impl Iterator<Item = VendorId> {
        self.senders()
            .map(|(_, vendor)| vendor)
            .chain([self.placed.vendor])
            .chain(self.instead_of)
    }

    pub(crate) fn is_rebuild(&self) -> bool {
        matches!(self.order, Order::Rebuild(_))
    }

    pub(crate) fn is_forward(&self) -> bool {
        matches!(self.order, Order::Forward(_))
    }

    /// Identifies the move: the chunk or shard that gets a new copy.
    pub(crate) fn id(&self) -> ChunkId {
        self.order.header().chunk
    }

    /// Whether this is the send of `source` to the vendor and lease of `target`.
    pub(super) fn is_send(&self, source: (CopyId, VendorId), target: (VendorId, LeaseId)) -> bool {
        matches!(self.order, Order::Send(_))
            && self.source == source
            && (self.placed.vendor, self.placed.lease) == target
    }

    /// Whether `vendor` was ordered to decode the new copy `copy` in this move.
    pub(super) fn is_decoded_by(&self, vendor: VendorId, copy: CopyId) -> bool {
        (self.is_rebuild() || self.is_forward()) && self.executor() == vendor && self.new_copy() == copy
    }

    /// The id of the new copy.
    pub(crate) fn new_copy(&self) -> CopyId {
        CopyId {
            chunk: self.order.header().chunk,
            lease: self.placed.lease,
        }
    }

    /// The vendor that receives the order and reports its progress and result.
    pub(super) fn executor(&self) -> VendorId {
        match self.order {
            Order::Send(_) | Order::Forward(_) => self.source.1,
            Order::Rebuild(_) => self.placed.vendor,
        }
    }

    /// The copies that are read if none fails, with their vendors.
    pub(super) fn senders(&self) -> impl Iterator<Item = (CopyId, VendorId)> {
        let others = self
            .order
            .rebuild_sources()
            .iter()
            .take(self.order.reads())
            .skip(1);
        std::iter::once(self.source).chain(others.map(|source| (source.copy, source.vendor)))
    }

    /// Adds the part of `vendor` in this move, which must be batched.
    pub(super) fn add_hints(&self, vendor: VendorId, hints: &mut MoveHints) {
        if self.executor() == vendor {
            hints.batched.push(self.id());
        }
        if self.is_rebuild() {
            let own = self.senders().filter(|(_, from)| *from == vendor);
            hints.source_shards.extend(own.map(|(copy, _)| copy));
        } else if self.placed.vendor == vendor {
            hints.incoming_bytes += self.order.transfer_bytes();
        }
    }

    pub(super) fn is_sent_by(&self, vendor: VendorId) -> bool {
        self.senders().any(|(_, from)| from == vendor)
    }
}
