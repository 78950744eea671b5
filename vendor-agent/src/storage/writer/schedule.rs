//! Decides in which order a device's jobs are written, and which of them share a sync. It does no I/O.
//!
//! The queue consists of *runs*, whose jobs are written contiguously and in one group. A chunk joins the queued
//! run of its upload, so a busy device keeps concurrent uploads apart without ever being idle.
//!
//! On a slow device, a chunk is also *held* outside the queue while its sender promises another one, because a
//! sync and a later seek cost as much as writing the chunk. Nothing waits for a held chunk except its own
//! upload. A device is slow by measurement, because virtual disks claim to be rotational.

use super::{WriteJob, job_bytes};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::ids::SessionId;
use ullage_protocol::sequence::{Sequence, WaitFor};

/// A run of this size takes no more chunks, which limits how far an upload can overtake other jobs.
const RUN_BYTES: usize = 16 * 1024 * 1024;
/// A group of this size, or with this many jobs, takes no more runs.
const GROUP_BYTES: usize = 32 * 1024 * 1024;
const GROUP_JOBS: usize = 1024;
/// A slow device gets groups of twice that size if it writes at this rate, so that they take at most a second.
const LARGE_GROUP_BYTES_PER_MICROSECOND: u64 = 64;
/// How long chunks are held for the next one while other uploads would be written between them.
const HOLD_CONTENDED: Duration = Duration::from_millis(400);
/// The same for a lone upload, which saves only a sync, and for chunks that should already have arrived.
const HOLD_BRIEF: Duration = Duration::from_millis(60);
/// The maximum number of uploads whose progress is remembered.
const UPLOADS_MAX: usize = 256;
/// No spinning disk writes a group within this time plus that of its bytes at this rate.
const FAST_SYNC: Duration = Duration::from_millis(4);
const FAST_BYTES_PER_MICROSECOND: u64 = 300;
/// A device counts as fast for this many groups after a fast one, so that a busy processor does not change that.
const FAST_GROUPS: u32 = 64;

/// The session and the request ID.
type UploadId = (SessionId, u64);

/// Identifies a chunk of an upload that has several.
#[derive(Clone, Copy, Debug)]
pub struct UploadChunk {
    pub upload: UploadId,
    pub sequence: Sequence,
}

#[derive(Default)]
pub(super) struct Schedule {
    runs: VecDeque<Run>,
    uploads: BTreeMap<UploadId, Upload>,
    /// `None` before the first group.
    fast_groups_left: Option<u32>,
    has_large_groups: bool,
}

#[derive(Default)]
struct Run {
    upload: Option<UploadId>,
    /// Each job with the index of its chunk.
    jobs: Vec<(u32, WriteJob)>,
    bytes: usize,
}

struct Upload {
    held: Run,
    /// The chunk with the highest index so far.
    newest: Sequence,
    /// The number of chunks that have arrived or are no longer waited for.
    arrived: u32,
    arrived_at: Instant,
}

impl Schedule {
    /// Adds `jobs`, which must be of one kind.
    pub(super) fn push(&mut self, jobs: Vec<WriteJob>, chunk: Option<UploadChunk>) {
        let index = chunk.map_or(0, |chunk| chunk.sequence.index);
        let run = Run {
            upload: chunk.map(|chunk| chunk.upload),
            bytes: jobs.iter().map(job_bytes).sum(),
            jobs: jobs.into_iter().map(|job| (index, job)).collect(),
        };
        match chunk {
            Some(chunk) if self.fast_groups_left == Some(0) => self.hold(run, chunk),
            _ => enqueue(&mut self.runs, run),
        }
    }

    /// Queues the chunks that have been held for too long. Returns when that is next necessary.
    pub(super) fn release_overdue(&mut self, now: Instant) -> Option<Instant> {
        let is_active = |upload: &&Upload| upload.expects_more(now);
        let is_contended = self.uploads.values().filter(is_active).count() > 1;
        let mut next: Option<Instant> = None;
        for upload in self.uploads.values_mut().filter(|it| !it.held.jobs.is_empty()) {
            let due = match is_contended && upload.expects_more(now) {
                true => upload.arrived_at + HOLD_CONTENDED,
                false => upload.arrived_at + HOLD_BRIEF,
            };
            if due <= now {
                enqueue(&mut self.runs, upload.release());
            } else {
                next = Some(next.map_or(due, |next| next.min(due)));
            }
        }
        next
    }

    pub(super) fn release_all(&mut self) {
        for upload in std::mem::take(&mut self.uploads).into_values() {
            enqueue(&mut self.runs, upload.held);
        }
    }

    /// Takes the jobs at the head of the queue that can be written together. Pieces are grouped only with pieces,
    /// and control records only with control records.
    pub(super) fn take_group(&mut self) -> Option<Vec<WriteJob>> {
        let mut group = Vec::new();
        let mut bytes = 0;
        let bytes_max = GROUP_BYTES * if self.has_large_groups { 2 } else { 1 };
        while bytes < bytes_max
            && group.len() < GROUP_JOBS
            && let Some(mut run) = self.runs.pop_front_if(|run| run.may_follow(group.first()))
        {
            bytes += run.bytes;
            run.jobs.sort_by_key(|(index, _)| *index);
            group.extend(run.jobs.into_iter().map(|(_, job)| job));
        }
        (!group.is_empty()).then_some(group)
    }

    /// Records how long the device took to write and sync a group.
    pub(super) fn group_written(&mut self, bytes: u64, took: Duration) {
        let is_fast = took < FAST_SYNC + Duration::from_micros(bytes / FAST_BYTES_PER_MICROSECOND);
        self.fast_groups_left = Some(match self.fast_groups_left {
            _ if is_fast => FAST_GROUPS,
            // The first group also creates a segment, so it is slow on any device.
            None => 1,
            Some(left) => left.saturating_sub(1),
        });
        self.has_large_groups = self.fast_groups_left == Some(0)
            && took < Duration::from_micros(bytes / LARGE_GROUP_BYTES_PER_MICROSECOND);
    }

    fn hold(&mut self, run: Run, UploadChunk { upload, sequence }: UploadChunk) {
        let now = Instant::now();
        if self.uploads.len() >= UPLOADS_MAX
            && let Some((&oldest, _)) = self.uploads.iter().min_by_key(|(_, it)| it.arrived_at)
            && let Some(oldest) = self.uploads.remove(&oldest)
        {
            enqueue(&mut self.runs, oldest.held);
        }
        let upload = self.uploads.entry(upload).or_insert_with(|| Upload {
            held: Run::default(),
            newest: sequence,
            arrived: 0,
            arrived_at: now,
        });
        upload.held.append(run);
        upload.arrived = upload.arrived.saturating_add(1);
        upload.arrived_at = now;
        if sequence.index > upload.newest.index {
            upload.newest = sequence;
        }
        let is_complete = upload.newest.wait_for != WaitFor::Next && upload.arrived > upload.newest.index;
        if is_complete || sequence.wait_for == WaitFor::Nothing || upload.held.bytes >= RUN_BYTES {
            enqueue(&mut self.runs, upload.release());
        }
    }
}

fn enqueue(runs: &mut VecDeque<Run>, run: Run) {
    let same_upload = run
        .upload
        .and_then(|upload| runs.iter_mut().rfind(|it| it.upload == Some(upload)));
    match same_upload {
        Some(queued) if queued.bytes < RUN_BYTES => queued.append(run),
        _ if run.jobs.is_empty() => {}
        _ => runs.push_back(run),
    }
}

impl Run {
    fn append(&mut self, other: Self) {
        self.upload = other.upload;
        self.bytes += other.bytes;
        self.jobs.extend(other.jobs);
    }

    fn may_follow(&self, job: Option<&WriteJob>) -> bool {
        matches!(
            (job, self.jobs.first()),
            (None, _)
                | (Some(WriteJob::Put { .. }), Some((_, WriteJob::Put { .. })))
                | (
                    Some(WriteJob::Control { .. }),
                    Some((_, WriteJob::Control { .. }))
                )
        )
    }
}

impl Upload {
    fn expects_more(&self, now: Instant) -> bool {
        self.newest.wait_for == WaitFor::Next && now < self.arrived_at + HOLD_CONTENDED
    }

    /// Returns the held chunks. Earlier ones that are still missing may have gone to another vendor.
    fn release(&mut self) -> Run {
        self.arrived = self.newest.index.saturating_add(1);
        std::mem::take(&mut self.held)
    }
}
