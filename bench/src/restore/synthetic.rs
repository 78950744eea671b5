//! Multiplies the only object of a full backup, which is much faster than committing millions of objects. Rows are computed from
//! their position, so they need neither sorting nor memory. What is random in a real object is random here.
//!
//! The copies are attributed to vendors that do not exist, because real ones would report them missing. Counters are not updated.

use std::fs::File;
use std::io::Write as _;
use std::ops::Bound;
use std::path::Path;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use ullage_metad::backup::{self, Reader};
use ullage_model::checksum::Etag;
use ullage_model::codec::{decode, encode};
use ullage_model::fat::rows::{ChunkLocation, StoredChunk};
use ullage_model::ids::{BlobId, BucketId, CopyId, Digest, VendorId, VersionId};
use ullage_model::namespace::rows::{Content, Extent, LiveRow, NullRow, VersionRow};
use ullage_model::store::{Change, Column, Direction, KeyRange, Overlay, Read, StoreError, Visit};
use ullage_model::{fat, namespace};

/// Separates the synthetic IDs from those that the store has used.
const FIRST_ID: u32 = 1000;
/// A prime above any number of objects, so that multiplying by it permutes them.
const SHUFFLE: u64 = 2_654_435_761;

/// Writes the backup `template` to `output`, with `objects` more objects.
pub fn write(template: &[u8], objects: u64, output: &Path) -> anyhow::Result<()> {
    let mut reader = Reader::open(template)?;
    let mut real = Vec::new();
    while let Some(rows) = reader.rows()? {
        real.extend(rows);
    }
    let mut rows = Overlay::new(Synthetic::new(&real, objects)?);
    rows.apply(real);
    let mut file = File::create(output)?;
    Ok(backup::write(reader.header(), &rows, &mut |block| {
        file.write_all(&block)
    })?)
}

/// Returns the key at `position` of `objects` keys, which are sorted and look random.
pub fn key(position: u64, objects: u64) -> String {
    let step = u64::MAX / objects;
    format!(
        "{:016x}/an-object-of-ordinary-name",
        position * step + hash(position, 0) % step
    )
}

struct Synthetic {
    objects: u64,
    bucket: BucketId,
    live: LiveRow,
    version: VersionRow,
    extent: Extent,
    chunk: StoredChunk,
}

impl Synthetic {
    fn new(real: &[Change], objects: u64) -> anyhow::Result<Self> {
        let first = |column: Column| {
            let row = real.iter().find(|row| row.column == column);
            row.and_then(|row| Some((&row.key, row.value.as_ref()?)))
                .with_context(|| format!("the backup has no row in {}", column.name()))
        };
        let (key, live) = first(Column::Live)?;
        let NullRow::Here(version) = decode(first(Column::Versions)?.1)? else {
            bail!("the template is not an object")
        };
        let Content::Single(extent) = version.content.clone() else {
            bail!("the template is not a single blob")
        };
        let mut chunk: StoredChunk = decode(first(Column::Chunks)?.1)?;
        for (copy, vendor) in chunk.row.copies.iter_mut().zip(u64::from(FIRST_ID)..) {
            copy.vendor = VendorId(vendor);
        }
        Ok(Self {
            objects,
            bucket: BucketId(u64::from_be_bytes(
                *key.first_chunk().context("the key has no bucket")?,
            )),
            live: decode(live)?,
            version: *version,
            extent,
            chunk,
        })
    }

    /// Returns the row at `position`, or `None` after the column's last row.
    fn row(&self, column: Column, position: u64) -> Option<(Bytes, Bytes)> {
        match column {
            Column::Copies => self.copy_row(position),
            _ if position >= self.objects => None,
            Column::Live => {
                let key = namespace::keys::live(self.bucket, &key(position, self.objects));
                Some((key, encode(&self.live_row(position))))
            }
            Column::Versions => Some(self.version_row(position)),
            Column::Chunks => {
                let mut chunk = self.chunk.clone();
                chunk.row.chunk.counter = FIRST_ID + u32::try_from(position).ok()?;
                chunk.row.digest = Digest::of(&position.to_be_bytes());
                Some((fat::keys::chunk(self.blob(position), 0), encode(&chunk)))
            }
            _ => None,
        }
    }

    fn copy_row(&self, position: u64) -> Option<(Bytes, Bytes)> {
        let copy = self
            .chunk
            .row
            .copies
            .get(usize::try_from(position / self.objects).ok()?)?;
        let serial = position % self.objects;
        let mut id: CopyId = self.chunk.row.copy_id(copy);
        id.chunk.counter = FIRST_ID + u32::try_from(serial).ok()?;
        let location = ChunkLocation {
            blob: self.blob(serial),
            index: 0,
        };
        Some((fat::keys::copy(copy.vendor, id), encode(&location)))
    }

    fn live_row(&self, position: u64) -> LiveRow {
        let serial = self.serial(position);
        let md5 = (u128::from(hash(position, 1)) << 64) | u128::from(hash(position, 2));
        LiveRow {
            version: VersionId {
                order: self.live.version.order + serial,
                random: hash(position, 3),
            },
            etag: Etag::Md5(md5.to_be_bytes()),
            modified: self.live.modified.minus(serial),
            ..self.live.clone()
        }
    }

    fn version_row(&self, position: u64) -> (Bytes, Bytes) {
        let live = self.live_row(position);
        let mut extent = self.extent.clone();
        extent.blob = self.blob(self.serial(position));
        let random = (4..).flat_map(|stream| hash(position, stream).to_be_bytes());
        extent.key.bytes = random.take(extent.key.bytes.len()).collect();
        let key = namespace::keys::null_version(self.bucket, &key(position, self.objects));
        let row = VersionRow {
            version: live.version,
            etag: live.etag,
            modified: live.modified,
            content: Content::Single(extent),
            ..self.version.clone()
        };
        (key, encode(&NullRow::Here(Box::new(row))))
    }

    /// Returns the order in which the key at `position` would have been written.
    fn serial(&self, position: u64) -> u64 {
        position * SHUFFLE % self.objects
    }

    fn blob(&self, serial: u64) -> BlobId {
        BlobId {
            counter: u64::from(FIRST_ID) + serial,
            ..self.extent.blob
        }
    }

    /// Returns the position of the first row from `start` on.
    fn seek(&self, column: Column, start: Bound<&Bytes>) -> u64 {
        let mut candidates = 0..u64::MAX;
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            let is_before = |(key, _): (Bytes, Bytes)| match start {
                Bound::Included(start) => key < *start,
                Bound::Excluded(start) => key <= *start,
                Bound::Unbounded => false,
            };
            match self.row(column, middle).is_some_and(is_before) {
                true => candidates.start = middle + 1,
                false => candidates.end = middle,
            }
        }
        candidates.start
    }
}

impl Read for Synthetic {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = Bytes::copy_from_slice(key);
        let row = self.row(column, self.seek(column, Bound::Included(&key)));
        Ok(row.filter(|(found, _)| *found == key).map(|(_, value)| value))
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        if direction != Direction::Forward || range.end != Bound::Unbounded {
            return Err(StoreError::Failed {
                column: column.name(),
                reason: "synthetic rows support only forward scans to the end".to_owned(),
            });
        }
        let mut position = self.seek(column, range.start.as_ref());
        while let Some((key, value)) = self.row(column, position)
            && visit(&key, &value).is_continue()
        {
            position += 1;
        }
        Ok(())
    }
}

/// SplitMix64.
fn hash(position: u64, stream: u64) -> u64 {
    let state = (position | (stream << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
