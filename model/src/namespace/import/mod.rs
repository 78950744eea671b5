//! Imports: durable jobs that copy buckets from another S3 store.
//!
//! A gateway claims an import under its session and makes *passes* over the source. It reports its cursor and the
//! problems that it finds, so that another gateway can continue. This module holds that state; it knows nothing
//! about the source's protocol.
//!
//! An import owns its buckets, which reject all other writes until it ends. It changes them with the ordinary
//! commands, wrapped in [`ImportCommand::Write`]. The wrapper replaces a new version's ID and date with those of
//! the source, and suppresses notifications and replication.
//!
//! Every claim and every action of the operator starts a new *run*. Commands of earlier runs are rejected, so a
//! delayed write cannot take effect after its successor has compared the two stores.

mod buckets;
pub mod index;
mod job;
pub mod keys;
mod report;
mod rows;
mod write;

pub use buckets::ImportedBucket;
pub(crate) use buckets::forget_bucket;
pub use job::{Control, Import, all, is_restored, pause_all};
pub use report::{ENTRIES_PER_PAGE, ReportEntry, ReportList};
pub use rows::{Amount, Cursor, ImportRow, JobRow, JobState, Pass, PassKind, Progress, Run};
pub use write::ImportWrite;
pub(crate) use write::{admit, apply_source_version};

use crate::cluster_time::WallTime;
use crate::ids::{BucketId, ImportId, SessionId, VersionName};
use crate::levels::{CONFIRMED_DELETIONS_LEVEL, IMPORT_LEVEL};
use crate::namespace::rows::Metadata;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Read, StoreError};
use serde::{Deserialize, Serialize};

/// The commands of the operator and of the gateway that runs an import. They return `Reply::Done` unless noted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportCommand {
    Start(ImportRow),
    Control(ImportId, Control),
    /// Deletes some rows of an import that has ended. Returns `Reply::Progress`.
    Remove(ImportId),
    /// Starts the run that follows this one, under the submitting session.
    Claim(Run),
    /// Creates a bucket for the import, or takes over an empty one.
    AdoptBucket {
        run: Run,
        name: String,
        region: String,
        created: WallTime,
    },
    /// Records which of the source's documents a bucket setting was copied from.
    RecordSetting {
        run: Run,
        bucket: BucketId,
        name: String,
        digest: Option<[u8; 32]>,
    },
    /// Returns the reply of the wrapped command.
    Write(ImportWrite),
    /// Replaces everything in a version's metadata except its encryption, regardless of object lock.
    SetMetadata {
        run: Run,
        bucket: BucketId,
        key: String,
        version: VersionName,
        metadata: Metadata,
        now: WallTime,
    },
    /// Records the progress of the current pass, and at most [`ENTRIES_PER_PAGE`] further problems.
    Checkpoint {
        run: Run,
        progress: Progress,
        problems: Vec<ReportEntry>,
        /// What the pass is waiting for, if it cannot proceed.
        error: Option<String>,
    },
    /// Ends the run, and records why the pass cannot proceed.
    Fail {
        run: Run,
        error: String,
    },
    /// Completes the current pass.
    EndPass {
        run: Run,
        now: WallTime,
    },
    /// Makes an existing version or delete marker the newest of its key.
    MakeNewest {
        run: Run,
        bucket: BucketId,
        key: String,
        version: VersionName,
    },
}

impl ImportCommand {
    /// Returns the format level from which the command may be proposed.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Control(_, Control::StartPass(PassKind::FinalWithDeletions { .. })) => {
                CONFIRMED_DELETIONS_LEVEL
            }
            _ => IMPORT_LEVEL,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportQuery {
    All,
    Buckets(ImportId),
    /// At most [`ENTRIES_PER_PAGE`] entries of a list, starting at number `from`.
    Report {
        import: ImportId,
        list: ReportList,
        from: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportResponse {
    All(Vec<Import>),
    Buckets(Vec<ImportedBucket>),
    /// The entries, and the length of the whole list.
    Report(Vec<ReportEntry>, u64),
}

/// `decide_write` decides the command inside [`ImportCommand::Write`], which belongs to a higher layer.
pub(crate) fn decide(
    step: &mut Step<'_>,
    session: SessionId,
    command: &ImportCommand,
    decide_write: impl FnOnce(&mut Step<'_>, &ImportWrite) -> Result<Reply, TransitionError>,
) -> Result<Reply, TransitionError> {
    match command {
        ImportCommand::Start(row) => job::start(step, row)?,
        ImportCommand::Control(import, control) => job::control(step, *import, control)?,
        ImportCommand::Remove(import) => return job::remove(step, *import),
        ImportCommand::Claim(previous) => job::claim(step, session, *previous)?,
        ImportCommand::AdoptBucket {
            run,
            name,
            region,
            created,
        } => {
            job::claimed(step, session, *run)?;
            buckets::adopt(step, run.import, name, region, *created)?;
        }
        ImportCommand::RecordSetting {
            run,
            bucket,
            name,
            digest,
        } => {
            job::claimed(step, session, *run)?;
            buckets::record_setting(step, run.import, *bucket, name, *digest)?;
        }
        ImportCommand::Write(write) => {
            write::begin(step, session, write)?;
            return decide_write(step, write);
        }
        ImportCommand::SetMetadata {
            run,
            bucket,
            key,
            version,
            metadata,
            now,
        } => {
            job::claimed(step, session, *run)?;
            buckets::owned(step, run.import, *bucket)?;
            write::set_metadata(step, (*bucket, key, *version), metadata, *now)?;
        }
        ImportCommand::Checkpoint {
            run,
            progress,
            problems,
            error,
        } => {
            job::checkpoint(step, session, *run, progress, problems, error.as_deref())?;
        }
        ImportCommand::MakeNewest {
            run,
            bucket,
            key,
            version,
        } => {
            job::claimed(step, session, *run)?;
            buckets::owned(step, run.import, *bucket)?;
            write::make_newest(step, *bucket, key, *version)?;
        }
        ImportCommand::Fail { run, error } => job::fail(step, session, *run, error)?,
        ImportCommand::EndPass { run, now } => job::end_pass(step, session, *run, *now)?,
    }
    Ok(Reply::Done)
}

pub(crate) fn respond(rows: &dyn Read, query: &ImportQuery) -> Result<ImportResponse, StoreError> {
    Ok(match *query {
        ImportQuery::All => ImportResponse::All(all(rows)?),
        ImportQuery::Buckets(import) => ImportResponse::Buckets(buckets::of_import(rows, import)?),
        ImportQuery::Report { import, list, from } => {
            let (entries, length) = report::page(rows, import, list, from)?;
            ImportResponse::Report(entries, length)
        }
    })
}
