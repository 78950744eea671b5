//! Finds the current location of an object's bytes. The result is a paged list of spans of extents, each with
//! its chunk and that chunk's copies.

use crate::fat;
use crate::fat::rows::StoredChunk;
use crate::ids::ManifestId;
use crate::limits::{CHUNK_BYTES_MAX, LOCATE_PAGE_CHUNKS, PART_BYTES_MAX};
use crate::namespace::lookup::{ByteRange, LocateSource, LocatedPart, LocatedSpan, PageSize, SpanLocation};
use crate::namespace::rows::{BlobStorage, Content, Extent, ManifestPage, VersionRow};
use crate::namespace::{keys, parts};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError, number_at_end, stop_if};
use std::ops::{Bound, ControlFlow, Range};

/// Returns the first page of locations for `range` of a live version, and the part if `range` names one that
/// exists. The page is empty if the range is empty after it is clamped to the object. A version that stores
/// its bytes in its own row returns all of them.
///
/// # Errors
/// Fails if the store fails or the version's bytes cannot be located.
pub fn version(
    rows: &dyn Read,
    version: &VersionRow,
    range: ByteRange,
    page: PageSize,
) -> Result<(Vec<LocatedSpan>, Option<LocatedPart>), StoreError> {
    let (requested, part) = match range {
        ByteRange::Part(number) => {
            let part = parts::one(rows, version, number)?;
            let located = part.as_ref().map(|located| &located.part);
            let requested = located.map_or(0..0, |part| clamp_range(part.offset, part.bytes, version.bytes));
            (requested, part)
        }
        ByteRange::From { first, bytes } => (clamp_range(first, bytes, version.bytes), None),
        ByteRange::Last(bytes) => (version.bytes.saturating_sub(bytes)..version.bytes, None),
    };
    Ok((first_page(rows, version, requested, page)?, part))
}

fn first_page(
    rows: &dyn Read,
    version: &VersionRow,
    requested: Range<u64>,
    page: PageSize,
) -> Result<Vec<LocatedSpan>, StoreError> {
    let chunks = usize::try_from(page.0).map_or(LOCATE_PAGE_CHUNKS, |chunks| chunks.min(LOCATE_PAGE_CHUNKS));
    if chunks == 0 {
        return Ok(Vec::new());
    }
    if let Content::Held(extent, sealed) = &version.content {
        // Return all bytes regardless of the range: they are stored as one unit, and cannot be requested by
        // extent later.
        return Ok(vec![LocatedSpan {
            offset: 0,
            bytes: extent.bytes,
            extent: extent.clone(),
            place: SpanLocation::Inline(sealed.clone()),
        }]);
    }
    if requested.is_empty() {
        return Ok(Vec::new());
    }
    let mut spans = Spans::new(requested, chunks);
    match &version.content {
        Content::Empty | Content::Held(..) => {}
        Content::Single(extent) | Content::Shared(extent) => {
            let _ = spans.extent(rows, 0, extent)?;
        }
        Content::Manifest(manifest) => spans.manifest(rows, *manifest)?,
    }
    if spans.found.is_empty() {
        return Err(StoreError::Inconsistent(format!(
            "the extents of version {} do not cover the requested range",
            version.version
        )));
    }
    Ok(spans.found)
}

/// Returns further locations, starting at `offset`. The result is empty if the source has been deleted or has
/// no bytes in the range.
pub fn source(
    rows: &dyn Read,
    source: &LocateSource,
    offset: u64,
    bytes: u64,
) -> Result<Vec<LocatedSpan>, StoreError> {
    let mut spans = Spans::new(offset..offset.saturating_add(bytes), LOCATE_PAGE_CHUNKS);
    match source {
        LocateSource::Extent(extent) if is_well_formed(extent) => {
            let _ = spans.extent(rows, 0, extent)?;
        }
        LocateSource::Extent(_) => {}
        LocateSource::Manifest(manifest) => spans.manifest(rows, *manifest)?,
    }
    Ok(spans.found)
}

/// Returns whether an extent that a gateway supplied is well formed, so that offsets within it cannot
/// overflow.
fn is_well_formed(extent: &Extent) -> bool {
    let chunks = (1..=CHUNK_BYTES_MAX).contains(&extent.chunk_bytes);
    extent.blob_bytes <= PART_BYTES_MAX
        && extent
            .offset
            .checked_add(extent.bytes)
            .is_some_and(|end| end <= extent.blob_bytes)
        && (chunks || extent.storage == BlobStorage::Inline)
}

/// Clamps a range to an object of `object_bytes` bytes.
fn clamp_range(first: u64, bytes: u64, object_bytes: u64) -> Range<u64> {
    let first = first.min(object_bytes);
    first..first.saturating_add(bytes).min(object_bytes)
}

/// Collects the spans of one page.
struct Spans {
    /// The part of the requested range that has not been located yet.
    remaining: Range<u64>,
    /// How many more chunks fit in the page.
    chunks_left: usize,
    found: Vec<LocatedSpan>,
}

impl Spans {
    fn new(remaining: Range<u64>, chunks_left: usize) -> Self {
        Self {
            remaining,
            chunks_left,
            found: Vec::new(),
        }
    }

    fn is_done(&self) -> bool {
        self.remaining.is_empty() || self.chunks_left == 0
    }

    /// Adds the spans of a manifest's extents, starting with the page that contains the first remaining byte.
    fn manifest(&mut self, rows: &dyn Read, manifest: ManifestId) -> Result<(), StoreError> {
        if self.is_done() {
            return Ok(());
        }
        manifest_extents(rows, manifest, self.remaining.start, |start, extent| {
            self.extent(rows, start, extent)
        })
    }

    /// Adds the spans for the requested bytes of an extent that begins at offset `start` of the source.
    fn extent(
        &mut self,
        rows: &dyn Read,
        start: u64,
        extent: &Extent,
    ) -> Result<ControlFlow<()>, StoreError> {
        if self.is_done() {
            return Ok(ControlFlow::Break(()));
        }
        let end = start + extent.bytes;
        if self.remaining.start >= end {
            return Ok(ControlFlow::Continue(()));
        }
        if self.remaining.start < start {
            // An earlier page has been deleted: the source is being garbage-collected.
            return Ok(ControlFlow::Break(()));
        }
        match extent.storage {
            BlobStorage::Inline => self.inline(rows, end, extent),
            BlobStorage::Chunks(_) => self.chunks(rows, start, extent),
        }
    }

    fn inline(&mut self, rows: &dyn Read, end: u64, extent: &Extent) -> Result<ControlFlow<()>, StoreError> {
        let Some(sealed) = rows.get(Column::Inline, &fat::keys::blob(extent.blob))? else {
            return Ok(ControlFlow::Break(()));
        };
        let bytes = self.remaining.end.min(end) - self.remaining.start;
        self.push(bytes, extent, SpanLocation::Inline(sealed));
        Ok(ControlFlow::Continue(()))
    }

    fn chunks(
        &mut self,
        rows: &dyn Read,
        start: u64,
        extent: &Extent,
    ) -> Result<ControlFlow<()>, StoreError> {
        let end = start + extent.bytes;
        // These offsets are relative to the blob.
        let first = self.remaining.start - start + extent.offset;
        let stop = self.remaining.end.min(end) - start + extent.offset;
        let range = chunk_range(extent, first, stop)?;
        for (key, StoredChunk { row, .. }) in
            rows.rows::<StoredChunk>(Column::Chunks, &range, self.chunks_left)?
        {
            let index = fat::placement_scan::parse_chunk_key(&key)?.index;
            let chunk_start = u64::from(index) * extent.chunk_bytes;
            let at = self.remaining.start - start + extent.offset;
            let chunk_end = chunk_start + row.plaintext_bytes;
            if at < chunk_start || at >= chunk_end {
                // An earlier chunk row has been deleted: the blob is being garbage-collected.
                return Ok(ControlFlow::Break(()));
            }
            let place = SpanLocation::Chunk {
                index,
                offset: at - chunk_start,
                row,
            };
            self.push(stop.min(chunk_end) - at, extent, place);
        }
        Ok(stop_if(self.remaining.start != end))
    }

    /// Adds a span of `bytes` bytes at the start of the remaining range.
    fn push(&mut self, bytes: u64, extent: &Extent, place: SpanLocation) {
        self.found.push(LocatedSpan {
            offset: self.remaining.start,
            bytes,
            extent: extent.clone(),
            place,
        });
        self.remaining.start += bytes;
        self.chunks_left -= 1;
    }
}

/// Visits the extents of a manifest in order, with their start offsets. Begins with the page that contains
/// `offset` and continues until `visit` breaks.
pub(crate) fn manifest_extents(
    rows: &dyn Read,
    manifest: ManifestId,
    offset: u64,
    mut visit: impl FnMut(u64, &Extent) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    let Some((mut start, mut page)) = page_containing(rows, manifest, offset)? else {
        return Ok(());
    };
    loop {
        for extent in &page.extents {
            if visit(start, extent)?.is_break() {
                return Ok(());
            }
            start += extent.bytes;
        }
        // Pages are contiguous, so the next page's key is the end offset of this one.
        match rows.row(Column::Manifests, &keys::manifest_page(manifest, start))? {
            Some(next) => page = next,
            None => return Ok(()),
        }
    }
}

/// Returns the start offset and the contents of the page of `manifest` that contains `offset`.
fn page_containing(
    rows: &dyn Read,
    manifest: ManifestId,
    offset: u64,
) -> Result<Option<(u64, ManifestPage)>, StoreError> {
    let range = KeyRange {
        start: Bound::Included(keys::manifest_page(manifest, 0)),
        end: Bound::Included(keys::manifest_page(manifest, offset)),
    };
    let Some((key, page)) = rows.last_row(Column::Manifests, &range)? else {
        return Ok(None);
    };
    Ok(Some((number_at_end(&key, "a manifest page's key")?, page)))
}

/// Returns the key range of the chunk rows that contain bytes `first..stop` of the extent's blob.
fn chunk_range(extent: &Extent, first: u64, stop: u64) -> Result<KeyRange, StoreError> {
    let index = |byte: u64| {
        byte.checked_div(extent.chunk_bytes)
            .and_then(|index| u32::try_from(index).ok())
            .ok_or_else(|| {
                StoreError::Inconsistent(format!("{} has no chunk that contains byte {byte}", extent.blob))
            })
    };
    Ok(KeyRange {
        start: Bound::Included(fat::keys::chunk(extent.blob, index(first)?)),
        end: Bound::Included(fat::keys::chunk(extent.blob, index(stop - 1)?)),
    })
}
