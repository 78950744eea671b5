//! Chunks and their copies, as recorded in the final FAT.
//!
//! A copy holds either the whole chunk or one shard of it. Code that needs a copy's id, length or digest must
//! use [`ChunkRow::contents`], because only for a whole copy are they those of the chunk.
//!
//! These rows are nested in many released commands and messages, so erasure coding extends their encoding in
//! place: the last field of a copy has further variants, and a stripe is one more entry in the list of
//! copies. A replicated chunk is encoded exactly as before format level 7.

use super::{CopyState, Stripe, StripeShape};
use crate::ids::{ChunkId, CopyId, Digest, LeaseId, VendorId};
use crate::levels::{ERASURE_LEVEL, OFF_SITE_LEVEL};
use crate::planted::{Defect, is_planted};
use crate::units::disk_space;
use serde::de::Error as _;
use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// What a vendor knows about the bytes of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    pub chunk: ChunkId,
    pub plaintext_bytes: u64,
    /// BLAKE3 of the stored bytes.
    pub digest: Digest,
}

/// The part of its chunk that a copy holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyKind {
    #[default]
    Whole,
    /// The shard with this number.
    Shard(u8),
    /// A copy or shard from before the chunk was converted to its present layout. It is being deleted.
    Superseded(Box<Contents>),
    /// The whole chunk at a friend, outside the chunk's layout: see [`crate::fat::off_site`].
    OffSite,
}

impl From<Option<u8>> for CopyKind {
    fn from(shard: Option<u8>) -> Self {
        shard.map_or(Self::Whole, Self::Shard)
    }
}

/// One copy in a chunk row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyRow {
    pub vendor: VendorId,
    /// The lease under which it was written. Together with the id of its contents, this forms the copy's id.
    pub lease: LeaseId,
    /// The device class whose space it occupies.
    pub device_class: String,
    /// The number of pieces, from the receipt.
    pub pieces: u32,
    /// The gateway's score for the vendor when it was chosen, from 0 to 1000.
    pub score: u16,
    pub state: CopyState,
    pub kind: CopyKind,
}

impl CopyRow {
    /// Returns its shard number in the chunk's present layout, if it has one.
    #[must_use]
    pub fn shard(&self) -> Option<u8> {
        match self.kind {
            CopyKind::Shard(shard) => Some(shard),
            CopyKind::Whole | CopyKind::Superseded(_) | CopyKind::OffSite => None,
        }
    }

    #[must_use]
    pub fn is_superseded(&self) -> bool {
        matches!(self.kind, CopyKind::Superseded(_))
    }

    /// Returns the lowest format level that can decode the row.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self.kind {
            CopyKind::Whole => 1,
            CopyKind::Shard(_) | CopyKind::Superseded(_) => ERASURE_LEVEL,
            CopyKind::OffSite => OFF_SITE_LEVEL,
        }
    }

    #[must_use]
    pub fn is_off_site(&self) -> bool {
        self.kind == CopyKind::OffSite
    }
}

/// A chunk of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkRow {
    /// The ids of its shards follow this one. A conversion gives the chunk a new id.
    pub chunk: ChunkId,
    pub plaintext_bytes: u64,
    /// BLAKE3 of its stored bytes.
    pub digest: Digest,
    pub copies: Vec<CopyRow>,
    /// `None` if the chunk is stored as whole copies.
    pub stripe: Option<Box<Stripe>>,
}

impl ChunkRow {
    #[must_use]
    pub fn shape(&self) -> Option<StripeShape> {
        self.stripe.as_ref().map(|stripe| stripe.shape)
    }

    /// Returns the id, length and digest of what `copy` holds.
    #[must_use]
    pub fn contents(&self, copy: &CopyRow) -> Contents {
        match &copy.kind {
            CopyKind::Superseded(contents) => **contents,
            CopyKind::OffSite => self.off_site_contents(),
            CopyKind::Whole | CopyKind::Shard(_) => self.contents_of(copy.shard()),
        }
    }

    /// Returns the id, length and digest of a shard, or of the whole chunk for `None`. The shard must be one
    /// of this chunk's, which is checked when a copy is committed.
    #[must_use]
    pub fn contents_of(&self, shard: Option<u8>) -> Contents {
        match self.stripe.as_deref().zip(shard) {
            Some((stripe, shard)) => Contents {
                chunk: ChunkId {
                    lease: self.chunk.lease,
                    counter: self.chunk.counter.wrapping_add(1 + u32::from(shard)),
                },
                plaintext_bytes: stripe.shape.shard_plaintext_bytes(self.plaintext_bytes, shard),
                digest: *stripe.digests.get(usize::from(shard)).unwrap_or(&self.digest),
            },
            None => Contents {
                chunk: self.chunk,
                plaintext_bytes: self.plaintext_bytes,
                digest: self.digest,
            },
        }
    }

    /// Returns the id, length and digest of an off-site copy. The id follows from the digest, so a conversion keeps it.
    #[must_use]
    pub fn off_site_contents(&self) -> Contents {
        Contents {
            chunk: crate::fat::salvage::off_site_id(&self.digest),
            ..self.contents_of(None)
        }
    }

    /// Returns all copies except the off-site ones.
    pub fn local_copies(&self) -> impl Iterator<Item = &CopyRow> + Clone {
        self.copies.iter().filter(|copy| !copy.is_off_site())
    }

    /// Returns the copies whose deletion has not been ordered.
    pub(crate) fn live_copies(&self) -> impl Iterator<Item = &CopyRow> {
        self.copies
            .iter()
            .filter(|copy| copy.state != CopyState::Deleting)
    }

    pub fn off_site_copies(&self) -> impl Iterator<Item = &CopyRow> {
        self.copies.iter().filter(|copy| copy.is_off_site())
    }

    /// Whether it has a readable off-site copy.
    #[must_use]
    pub fn has_off_site_copy(&self) -> bool {
        self.off_site_copies().any(|copy| copy.state.is_readable())
    }

    /// Whether it can be read without an off-site copy.
    #[must_use]
    pub fn is_locally_readable(&self) -> bool {
        self.count_distinct(|copy| copy.state.is_readable()) >= self.needed()
    }

    /// Whether the copies that `keep` accepts suffice for a read, including an off-site one.
    pub fn is_readable_from(&self, keep: impl Fn(&CopyRow) -> bool) -> bool {
        self.count_distinct(&keep) >= self.needed() || self.off_site_copies().any(keep)
    }

    /// Returns the chunk as if it were replicated, and its readable off-site copies were its only ones.
    #[must_use]
    pub fn off_site_view(&self) -> Self {
        let readable = self.off_site_copies().filter(|copy| copy.state.is_readable());
        let as_whole = |copy: &CopyRow| CopyRow {
            kind: CopyKind::Whole,
            ..copy.clone()
        };
        Self {
            chunk: self.off_site_contents().chunk,
            copies: readable.map(as_whole).collect(),
            stripe: None,
            ..*self
        }
    }

    /// Returns the id of one of this chunk's copies.
    #[must_use]
    pub fn copy_id(&self, copy: &CopyRow) -> CopyId {
        CopyId {
            chunk: self.contents(copy).chunk,
            lease: copy.lease,
        }
    }

    /// Returns the bytes that `copy` occupies on its vendor.
    #[must_use]
    pub fn copy_space(&self, copy: &CopyRow) -> u64 {
        disk_space(self.contents(copy).plaintext_bytes, copy.pieces)
    }

    /// Returns the index in `copies` of the copy with this id on `vendor`.
    #[must_use]
    pub fn position(&self, vendor: VendorId, copy: CopyId) -> Option<usize> {
        let is_match = |row: &CopyRow| row.vendor == vendor && self.copy_id(row) == copy;
        self.copies.iter().position(is_match)
    }

    #[must_use]
    pub fn find(&self, vendor: VendorId, copy: CopyId) -> Option<&CopyRow> {
        self.position(vendor, copy).map(|at| &self.copies[at])
    }

    /// Returns whether `id` is that of the chunk or of one of its shards, in the present layout.
    #[must_use]
    pub fn has_id(&self, id: ChunkId) -> bool {
        let shards = self.shape().map_or(0, StripeShape::shards);
        id.lease == self.chunk.lease && id.counter.wrapping_sub(self.chunk.counter) <= shards.into()
    }

    /// Returns whether a new copy of this kind belongs to the chunk's present layout.
    #[must_use]
    pub fn accepts(&self, kind: &CopyKind) -> bool {
        match (kind, self.shape()) {
            (CopyKind::Whole, None) => true,
            (CopyKind::Shard(shard), Some(shape)) => *shard < shape.shards(),
            _ => false,
        }
    }

    /// Returns the number of distinct shards, or of whole copies, that a read needs.
    #[must_use]
    pub fn needed(&self) -> usize {
        self.shape().map_or(1, |shape| shape.data_shards.into())
    }

    /// Counts the whole copies, or the distinct shards, among the local copies that `keep` accepts.
    pub fn count_distinct(&self, mut keep: impl FnMut(&CopyRow) -> bool) -> usize {
        let (mut whole, mut shards) = (0, 0_u64);
        for copy in self.copies.iter().filter(|copy| keep(copy)) {
            match copy.kind {
                CopyKind::Whole => whole += 1,
                CopyKind::Shard(_) if is_planted(Defect::DuplicateShardCounted) => whole += 1,
                CopyKind::Shard(shard) => shards |= 1_u64.checked_shl(shard.into()).unwrap_or(0),
                CopyKind::Superseded(_) | CopyKind::OffSite => {}
            }
        }
        whole + shards.count_ones() as usize
    }

    /// Returns the lowest format level that can decode the row.
    #[must_use]
    pub fn level(&self) -> u32 {
        let own = if self.stripe.is_some() { ERASURE_LEVEL } else { 1 };
        self.copies.iter().map(CopyRow::level).fold(own, u32::max)
    }
}

/// The encoded form of an entry's last field. Its first variants match those of [`CopyState`].
#[derive(Serialize, Deserialize)]
enum LastField<K, S> {
    Good,
    Damaged,
    Deleting,
    Leaving,
    Offline,
    WithKind(CopyState, K),
    /// The entry is not a copy, and its other fields are zero.
    Stripe(S),
}

/// The encoded form of an entry in a chunk's list of copies: the fields of [`CopyRow`], in order.
type Entry = (
    VendorId,
    LeaseId,
    String,
    u32,
    u16,
    LastField<CopyKind, Box<Stripe>>,
);

/// Returns the copy in `entry`, or else the stripe that it holds.
fn decode_entry(entry: Entry) -> Result<CopyRow, Box<Stripe>> {
    let (vendor, lease, device_class, pieces, score, last) = entry;
    let (state, kind) = match last {
        LastField::Good => (CopyState::Good, CopyKind::Whole),
        LastField::Damaged => (CopyState::Damaged, CopyKind::Whole),
        LastField::Deleting => (CopyState::Deleting, CopyKind::Whole),
        LastField::Leaving => (CopyState::Leaving, CopyKind::Whole),
        LastField::Offline => (CopyState::Offline, CopyKind::Whole),
        LastField::WithKind(state, kind) => (state, kind),
        LastField::Stripe(stripe) => return Err(stripe),
    };
    Ok(CopyRow {
        vendor,
        lease,
        device_class,
        pieces,
        score,
        state,
        kind,
    })
}

impl Serialize for CopyRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut row = serializer.serialize_struct("CopyRow", 6)?;
        row.serialize_field("vendor", &self.vendor)?;
        row.serialize_field("lease", &self.lease)?;
        row.serialize_field("device_class", &self.device_class)?;
        row.serialize_field("pieces", &self.pieces)?;
        row.serialize_field("score", &self.score)?;
        match &self.kind {
            CopyKind::Whole => row.serialize_field("state", &self.state)?,
            kind => row.serialize_field("state", &LastField::<_, ()>::WithKind(self.state, kind))?,
        }
        row.end()
    }
}

impl<'de> Deserialize<'de> for CopyRow {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        decode_entry(Entry::deserialize(deserializer)?)
            .map_err(|_| D::Error::custom("expected a copy, but found a stripe"))
    }
}

/// The copies of an erasure-coded chunk, followed by its stripe.
struct CodedEntries<'a>(&'a [CopyRow], &'a Stripe);

impl Serialize for CodedEntries<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeSeq as _;
        let mut entries = serializer.serialize_seq(Some(self.0.len() + 1))?;
        for copy in self.0 {
            entries.serialize_element(copy)?;
        }
        let last = LastField::<(), _>::Stripe(self.1);
        entries.serialize_element(&(VendorId(0), LeaseId(0), "", 0_u32, 0_u16, last))?;
        entries.end()
    }
}

impl Serialize for ChunkRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut row = serializer.serialize_struct("ChunkRow", 4)?;
        row.serialize_field("chunk", &self.chunk)?;
        row.serialize_field("plaintext_bytes", &self.plaintext_bytes)?;
        row.serialize_field("digest", &self.digest)?;
        match &self.stripe {
            None => row.serialize_field("copies", &self.copies)?,
            Some(stripe) => row.serialize_field("copies", &CodedEntries(&self.copies, stripe))?,
        }
        row.end()
    }
}

impl<'de> Deserialize<'de> for ChunkRow {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (chunk, plaintext_bytes, digest, entries): (_, _, _, Vec<Entry>) =
            Deserialize::deserialize(deserializer)?;
        let mut stripe = None;
        let copy = |entry| decode_entry(entry).map_err(|found| stripe = Some(found)).ok();
        let copies = entries.into_iter().filter_map(copy).collect();
        Ok(Self {
            chunk,
            plaintext_bytes,
            digest,
            copies,
            stripe,
        })
    }
}
