//! Compares one page of a bucket's earlier versions with the live state. It changes nothing, and sizes the batch so that it fits
//! in one command.

use super::{Batch, Item, ManifestSlice, RecoveredBucket, content, destination, placement, staging, write};
use crate::cluster_time::WallTime;
use crate::codec::{encode, versioned};
use crate::fat::{self, chunks};
use crate::ids::{ManifestId, VersionName};
use crate::limits::{COMMAND_BYTES_MAX, EXTENTS_PER_PAGE};
use crate::namespace::lifecycle::schedule;
use crate::namespace::request::BucketRef;
use crate::namespace::rows::{BucketRow, Content, Extent, VersionEntry, VersionRow};
use crate::namespace::{bucket, import, keys, locate, outbox, parts, version};
use crate::recovery_outcome::{Outcome, Skip};
use crate::rejection::Rejection;
use crate::step::{LogPosition, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError, stop_if};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::{Bound, ControlFlow};

const PAGE_VERSIONS: usize = 256;
/// A page, and a slice of a manifest, ends with the extent that brings it to this many chunks.
const PAGE_CHUNKS: usize = 8192;
/// A page ends with the item that brings it to this size. One item has less than 256 KiB.
const PAGE_BYTES: usize = COMMAND_BYTES_MAX / 4;
/// Upper bounds of the rows that the command changes.
const ROWS_PER_VERSION: usize = 24 + outbox::ROWS_PER_RECORD;
const ROWS_PER_EXTENT: usize = 5;
const ROWS_PER_NONCURRENT_LIMIT: usize = 6;
/// Upper bounds of the encoded sizes, without the wrapped key.
const EXTENT_BYTES: usize = 96;
const PART_BYTES: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRequest {
    /// The name that the bucket had at that time.
    pub bucket: String,
    pub at: WallTime,
    pub prefix: String,
    /// The destination, if it has another name.
    pub to: Option<String>,
    pub dry_run: bool,
    pub overwrite: bool,
    pub cursor: Cursor,
}

versioned!(RecoveryRequest);

/// A position in the earlier state. It is valid for every leader. The default is the start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The row key of the last version that is finished.
    pub after: Bytes,
    /// How much of the next version a dry run has checked.
    pub checked_bytes: u64,
}

/// The state at the requested time.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    pub rows: &'a dyn Read,
    pub index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Plan {
    /// The destination must be created first.
    CreateBucket(Box<RecoveredBucket>),
    Page(Box<Page>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// Has no items in a dry run.
    pub batch: Batch,
    /// The outcomes of the versions that are not in the batch.
    pub report: Report,
    /// The next page, or `None` after the last.
    pub next: Option<Cursor>,
    /// Replaces `next` if the outcome of the last item is [`Outcome::Pending`].
    pub resume: Cursor,
}

/// The outcomes of some versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub recovered: Vec<(String, VersionName)>,
    pub recovered_bytes: u64,
    pub unchanged: u64,
    pub skipped: Vec<(String, VersionName, Skip)>,
}

impl Report {
    pub fn add(&mut self, item: &Item, outcome: Outcome) {
        match outcome {
            Outcome::Recovered => {
                self.recovered.push((item.key.clone(), item.row.name()));
                self.recovered_bytes = self.recovered_bytes.saturating_add(item.row.bytes);
            }
            Outcome::Unchanged => self.unchanged += 1,
            Outcome::Pending => {}
            Outcome::Skipped(skip) => self.skipped.push((item.key.clone(), item.row.name(), skip)),
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.recovered.extend(other.recovered);
        self.recovered_bytes = self.recovered_bytes.saturating_add(other.recovered_bytes);
        self.unchanged += other.unchanged;
        self.skipped.extend(other.skipped);
    }
}

impl Page {
    /// Adds the command's outcomes to the report, and returns it with the next cursor.
    #[must_use]
    pub fn finish(mut self, outcomes: Vec<Outcome>) -> (Report, Option<Cursor>) {
        if outcomes.last() == Some(&Outcome::Pending) {
            self.next = Some(self.resume);
        }
        for (item, outcome) in self.batch.items.iter().zip(outcomes) {
            self.report.add(item, outcome);
        }
        (self.report, self.next)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error(
        "bucket {0} did not exist; check the name, and choose a time after its creation and before its deletion"
    )]
    NoSuchBucket(String),
    #[error(
        "cannot recover into bucket {bucket}: {cause}, so the objects could become more widely readable than they were. Use --to with the name of a new bucket"
    )]
    WiderAccess { bucket: String, cause: &'static str },
    #[error(
        "the bucket's default storage class {0} has been deleted. Create it again with `ullage admin class set`, or use --to with the name of a new bucket"
    )]
    DeletedDefaultClass(String),
    #[error("cannot write to the destination bucket: {0}")]
    Rejected(Rejection),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<TransitionError> for PlanError {
    fn from(error: TransitionError) -> Self {
        match error {
            TransitionError::Rejected(rejection) => Self::Rejected(rejection),
            TransitionError::Store(error) => Self::Store(error),
        }
    }
}

/// Returns the next step of a recovery.
pub fn plan(
    past: Past<'_>,
    live: &dyn Read,
    request: &RecoveryRequest,
    now: WallTime,
) -> Result<Plan, PlanError> {
    let source = bucket::by_name(past.rows, &request.bucket)?;
    let source = source.ok_or_else(|| PlanError::NoSuchBucket(request.bucket.clone()))?;
    let position = LogPosition {
        index: past.index,
        cluster_time: fat::query::cluster_time(live)?,
    };
    // The changes of this step are discarded. They let a dry run see the bucket that a real run would create.
    let mut step = Step::new(live, position, fat::member::supported_level(live)?);
    let name = request.to.as_ref().unwrap_or(&request.bucket);
    let bucket = match bucket::by_name(live, name)? {
        Some(bucket) => import::admit(&step, bucket)?,
        // The earlier pages were deleted with the bucket.
        None if !request.dry_run && !request.cursor.after.is_empty() => {
            return Err(PlanError::Rejected(Rejection::NoSuchBucket));
        }
        None => {
            let new = destination::describe(past.rows, live, &source, name)?;
            if !request.dry_run {
                return Ok(Plan::CreateBucket(Box::new(new)));
            }
            destination::create(&mut step, &new)?
        }
    };
    destination::check(past.rows, &step, &source, &bucket)?;
    let batch = Batch {
        source: source.bucket,
        source_name: source.name,
        source_index: past.index,
        destination: BucketRef {
            bucket: bucket.bucket,
            settings_version: bucket.settings_version,
        },
        overwrite: request.overwrite,
        now,
        items: Vec::new(),
    };
    let page = Page {
        batch,
        report: Report::default(),
        next: None,
        resume: request.cursor.clone(),
    };
    let planner = Planner {
        past: past.rows,
        live: &step,
        request,
        bucket,
        page,
        rows: 0,
        bytes: 0,
        chunks: 0,
    };
    Ok(Plan::Page(Box::new(planner.run()?)))
}

struct Planner<'a> {
    past: &'a dyn Read,
    live: &'a Step<'a>,
    request: &'a RecoveryRequest,
    bucket: BucketRow,
    page: Page,
    /// The cost of the page so far.
    rows: usize,
    bytes: usize,
    chunks: usize,
}

/// How a version ended up in the page.
enum Added {
    Completely,
    /// The batch has a slice of it, but not the last one.
    Partly,
    /// The next page starts with this version.
    Postponed,
}

impl Planner<'_> {
    fn run(mut self) -> Result<Page, StoreError> {
        let source = self.page.batch.source;
        let prefix = keys::versions_with_prefix(source, &self.request.prefix);
        let mut range = KeyRange::prefix(&prefix);
        if self.request.cursor.after.starts_with(&prefix) {
            range.start = Bound::Excluded(self.request.cursor.after.clone());
        }
        let mut entries = Vec::new();
        version::scan(self.past, &range, |key, entry| {
            entries.push((key, entry));
            Ok(stop_if(entries.len() >= PAGE_VERSIONS))
        })?;
        let mut has_more = entries.len() == PAGE_VERSIONS;
        for (key, entry) in entries {
            let after = match key.version {
                Some(version) => keys::version(source, &key.key, version),
                None => keys::null_version(source, &key.key),
            };
            let cursor = Cursor {
                after,
                checked_bytes: 0,
            };
            let added = match entry {
                VersionEntry::Object(row) => self.add(self.item(key.key, *row)?)?,
                VersionEntry::DeleteMarker(_) => Added::Completely,
            };
            match added {
                Added::Completely => self.page.resume = cursor,
                Added::Partly => {
                    return Ok(Page {
                        next: Some(cursor),
                        ..self.page
                    });
                }
                Added::Postponed => {
                    has_more = true;
                    break;
                }
            }
        }
        self.page.next = has_more.then(|| self.page.resume.clone());
        Ok(self.page)
    }

    fn item(&self, key: String, mut row: VersionRow) -> Result<Item, StoreError> {
        let source = self.page.batch.source;
        // If the version still exists, its owner may have restricted its ACL or changed its lock since.
        if let Some(VersionEntry::Object(present)) = version::of_id(self.live, source, &key, row.version)? {
            row.metadata = present.metadata;
        }
        row.metadata
            .change_extras(|it| (it.replication, it.renamed_by) = (None, None));
        let was_current = version::live(self.past, source, &key)?.is_some_and(|it| it.version == row.version);
        Ok(Item {
            key,
            row,
            was_current,
            inline: None,
            slice: None,
        })
    }

    fn add(&mut self, mut item: Item) -> Result<Added, StoreError> {
        if self.bytes >= PAGE_BYTES || self.chunks >= PAGE_CHUNKS {
            return Ok(Added::Postponed);
        }
        let placement = match placement::evaluate(self.live, &self.page.batch, &self.bucket, &item)? {
            ControlFlow::Continue(placement) => placement,
            ControlFlow::Break(outcome) => return Ok(self.report(&item, outcome)),
        };
        if let Content::Manifest(manifest) = item.row.content {
            item.slice = Some(self.slice(&item, manifest)?);
        }
        let extents = item.extents_mut().to_vec();
        for extent in &extents {
            self.chunks += extent.chunks().len();
            if let Some(skip) = content::find_loss(self.live, &self.page.batch, &item, extent)? {
                return Ok(self.report(&item, Outcome::Skipped(skip)));
            }
        }
        if !self.request.dry_run {
            return self.add_to_batch(item, &extents);
        }
        let bytes: u64 = extents.iter().map(|extent| extent.bytes).sum();
        self.page.resume.checked_bytes = self.page.resume.checked_bytes.saturating_add(bytes);
        if !extents.is_empty() && self.page.resume.checked_bytes < item.row.bytes {
            return Ok(Added::Postponed);
        }
        Ok(self.report(&item, placement.outcome()))
    }

    fn report(&mut self, item: &Item, outcome: Outcome) -> Added {
        self.page.report.add(item, outcome);
        Added::Completely
    }

    fn add_to_batch(&mut self, mut item: Item, extents: &[Extent]) -> Result<Added, StoreError> {
        let limits = schedule::noncurrent_limits(self.live, self.bucket.bucket, &item.key)?;
        self.rows += ROWS_PER_VERSION + extents.len() * ROWS_PER_EXTENT + limits * ROWS_PER_NONCURRENT_LIMIT;
        if self.rows > write::ROWS_MAX {
            return Ok(Added::Postponed);
        }
        if let Some(extent) = extents.first() {
            if item.row.content.is_inlined() {
                item.inline = self.past.get(Column::Inline, &fat::keys::blob(extent.blob))?;
            } else if let Some(class) = self.changed_class(extent)? {
                item.row.class = class;
            }
        }
        self.bytes += item.key.len()
            + encode(&VersionEntry::Object(Box::new(item.row.clone()))).len()
            + item.inline.as_ref().map_or(0, Bytes::len)
            + item
                .slice
                .as_ref()
                .map_or(0, |slice| slice.parts.len() * PART_BYTES)
            + extents
                .iter()
                .map(|it| EXTENT_BYTES + it.key.bytes.len())
                .sum::<usize>();
        let is_complete = item.slice.as_ref().is_none_or(|slice| slice.is_last);
        self.page.batch.items.push(item);
        Ok(if is_complete {
            Added::Completely
        } else {
            Added::Partly
        })
    }

    /// Returns the class of the extent's data, if a transition has changed it since.
    fn changed_class(&self, extent: &Extent) -> Result<Option<String>, StoreError> {
        let Some(place) = extent.chunks().next() else {
            return Ok(None);
        };
        let old = chunks::get(self.past, place)?.map(|chunk| chunk.class);
        let new = chunks::get(self.live, place)?.map(|chunk| chunk.class);
        Ok(new.filter(|class| Some(class) != old.as_ref()))
    }

    fn slice(&self, item: &Item, manifest: ManifestId) -> Result<ManifestSlice, StoreError> {
        let (_, staged) = staging::progress(self.live, &self.page.batch, item)?;
        let offset = if self.request.dry_run {
            self.page.resume.checked_bytes
        } else {
            staged.bytes
        };
        let mut extents = Vec::new();
        let mut end = offset;
        let mut chunks = 0;
        locate::manifest_extents(self.past, manifest, offset, |start, extent| {
            if start >= offset {
                end = start + extent.bytes;
                chunks += extent.chunks().len();
                extents.push(extent.clone());
            }
            let is_full = extents.len() == EXTENTS_PER_PAGE || chunks >= PAGE_CHUNKS;
            Ok(stop_if(is_full))
        })?;
        let (parts, total) = parts::page(self.past, manifest, staged.parts, EXTENTS_PER_PAGE)?;
        Ok(ManifestSlice {
            is_last: end == item.row.bytes && staged.parts as usize + parts.len() == total as usize,
            offset,
            extents,
            parts_before: staged.parts,
            parts,
        })
    }
}
