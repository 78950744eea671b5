//! Recovery of chunks that were converted after the backup from which the FAT was restored.
//!
//! The restored row of such a chunk lists only copies that the conversion has deleted, and the new copies are
//! in quarantine. So that they can be found, a conversion derives their ids from the chunk's digest, and
//! encodes the layout in them ([`converted_id`]). Vendors offer such copies of lost chunks like any others.
//!
//! The FAT cannot adopt them, because it knows no digests for the new shards and must not take a vendor's word.
//! It only notes the offers in the chunk's row, and queues the chunk for [`super::conversion`] once they could
//! be enough. A gateway then decodes the chunk, checks it against the chunk's digest, and stores it in the layout
//! of its class. The offered copies stay in quarantine, so a false offer destroys nothing.

use crate::fat::adopt::OfferedCopy;
use crate::fat::chunks;
use crate::fat::rows::{ChunkRow, Health, SalvageSource, StoredChunk, StripeShape};
use crate::ids::{ChunkId, Digest, LeaseId, VendorId};
use crate::levels::{ERASURE_LEVEL, SHORT_SHARDS_LEVEL};
use crate::limits::{COPIES_MAX, SALVAGE_SOURCES_MAX, SALVAGE_SOURCES_PER_VENDOR};
use crate::step::Step;
use crate::store::StoreError;
use std::collections::{BTreeMap, BTreeSet};

/// Set in the lease field of a converted chunk's id. Real leases would reach it only after 32,768 restores.
const CONVERTED_BIT: u64 = 1 << 63;
/// The lowest bits of the counter: 0 for a whole copy, or else 1 plus the shard's number.
const SLOT_BITS: u32 = 5;
/// The next bits of the counter: the number of data shards, which is 1 for whole copies.
const DATA_SHARD_BITS: u32 = 4;
const LAYOUT_BITS: u32 = SLOT_BITS + DATA_SHARD_BITS;
/// Added to the number of data shards if they are short, because a chunk may have as many longer ones. No chunk that can
/// have short shards is long enough for this many others.
const SHORT_SHARDS_OFFSET: u32 = 8;

const _: () = assert!(COPIES_MAX < 1 << SLOT_BITS && COPIES_MAX <= 1 << DATA_SHARD_BITS);

/// Returns the id under which a conversion stores the chunk with `digest` in `shape`. The low 23 bits of `attempt`
/// must not repeat for a chunk during a lease, so that no copy id is reused.
#[must_use]
pub fn converted_id(digest: &Digest, shape: Option<StripeShape>, attempt: u32) -> ChunkId {
    let layout = shape.map_or(1, layout_number);
    ChunkId {
        counter: attempt << LAYOUT_BITS | layout << SLOT_BITS,
        ..wildcard_id(digest)
    }
}

/// Returns the id that stands for all converted copies of a chunk. They share its lease field.
#[must_use]
pub fn wildcard_id(digest: &Digest) -> ChunkId {
    let prefix = u64::from_be_bytes(std::array::from_fn(|at| digest.0[at]));
    ChunkId {
        lease: LeaseId(CONVERTED_BIT | prefix),
        counter: 0,
    }
}

/// Returns the id of the chunk's off-site copy. It has no layout, so no conversion uses it.
#[must_use]
pub fn off_site_id(digest: &Digest) -> ChunkId {
    ChunkId {
        counter: 1,
        ..wildcard_id(digest)
    }
}

#[must_use]
pub fn is_wildcard(id: ChunkId) -> bool {
    id.lease.0 & CONVERTED_BIT != 0 && id.counter == 0
}

/// Returns a value that two converted copies of a chunk share exactly if they hold the same bytes.
#[must_use]
pub fn contents_key(id: ChunkId) -> u32 {
    id.counter % (1 << LAYOUT_BITS)
}

/// A layout of which enough copies were offered to restore the chunk, unless some of them are wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferedLayout {
    /// `None` for whole copies. A parity shard does not depend on how many others there are, so the shape has
    /// as many as are possible.
    pub shape: Option<StripeShape>,
    /// Each copy with its shard number, which is 0 for a whole copy.
    pub sources: Vec<(u8, SalvageSource)>,
}

impl OfferedLayout {
    /// Returns the number of distinct shards, or of whole copies, that restore the chunk.
    #[must_use]
    pub fn needed(&self) -> usize {
        self.shape.map_or(1, |shape| shape.data_shards.into())
    }
}

/// Groups the `sources` of `chunk` by layout, and returns the layouts that have enough of them.
#[must_use]
pub fn offered_layouts(chunk: &ChunkRow, sources: &[SalvageSource]) -> Vec<OfferedLayout> {
    let mut layouts = BTreeMap::new();
    for source in sources {
        if let Some((shape, shard)) = parse(chunk, source.copy.chunk) {
            let layout = layouts.entry(shape.map(layout_number));
            let sources = Vec::new();
            layout
                .or_insert(OfferedLayout { shape, sources })
                .sources
                .push((shard, source.clone()));
        }
    }
    let is_enough = |layout: &OfferedLayout| {
        let shards: BTreeSet<u8> = layout.sources.iter().map(|(shard, _)| *shard).collect();
        shards.len() >= layout.needed()
    };
    layouts.into_values().filter(is_enough).collect()
}

/// Notes a quarantined copy in the row of its chunk, if the chunk is lost and a conversion wrote the copy.
pub(super) fn note_offer(
    step: &mut Step<'_>,
    vendor: VendorId,
    offer: &OfferedCopy,
) -> Result<(), StoreError> {
    if step.level < ERASURE_LEVEL {
        return Ok(());
    }
    let id = offer.copy.chunk;
    // Replicas of earlier releases do not recognise the ids of short shards.
    let is_known = |(shape, _): (Option<StripeShape>, u8)| {
        step.level >= SHORT_SHARDS_LEVEL || !shape.is_some_and(StripeShape::has_short_shards)
    };
    let is_wanted = |chunk: &StoredChunk| {
        let own = || chunk.salvage.iter().filter(|source| source.vendor == vendor);
        chunk.health == Health::Lost
            && parse(&chunk.row, id).is_some_and(is_known)
            && chunk.salvage.len() < SALVAGE_SOURCES_MAX
            && own().count() < SALVAGE_SOURCES_PER_VENDOR
            && own().all(|source| contents_key(source.copy.chunk) != contents_key(id))
    };
    let Some(mut chunk) = chunks::get(step, offer.place)?.filter(is_wanted) else {
        return Ok(());
    };
    chunk.salvage.push(SalvageSource {
        vendor,
        copy: offer.copy,
        digest: offer.digest,
        device_class: offer.device_class.clone(),
    });
    chunks::write(step, offer.place, chunk)
}

/// Returns the layout and the shard number in `id`, unless no conversion of `chunk` can have used that id.
fn parse(chunk: &ChunkRow, id: ChunkId) -> Option<(Option<StripeShape>, u8)> {
    if id.lease != wildcard_id(&chunk.digest).lease {
        return None;
    }
    let (layout, slot) = (contents_key(id) >> SLOT_BITS, id.counter % (1 << SLOT_BITS));
    if (layout, slot) == (1, 0) {
        return Some((None, 0));
    }
    let shape_at = |level, data_shards| {
        StripeShape::at_level(
            level,
            chunk.plaintext_bytes,
            data_shards,
            COPIES_MAX - data_shards,
        )
        .filter(|shape| layout_number(*shape) == layout)
    };
    let shape = shape_at(ERASURE_LEVEL, layout)
        .or_else(|| shape_at(SHORT_SHARDS_LEVEL, layout.checked_sub(SHORT_SHARDS_OFFSET)?))?;
    let shard = u8::try_from(slot.checked_sub(1)?).ok()?;
    (shard < shape.shards()).then_some((Some(shape), shard))
}

/// Returns the number that stands for `shape` in an id. Together with the chunk's length, it determines the data shards.
fn layout_number(shape: StripeShape) -> u32 {
    u32::from(shape.data_shards)
        + if shape.has_short_shards() {
            SHORT_SHARDS_OFFSET
        } else {
            0
        }
}
