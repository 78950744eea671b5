//! The life cycle of an import.
//!
//! ```text
//!   Start ──▶ Copy ◀──▶ Verify            Final without problems ──▶ Finished ◀──▶ Verify
//!              ▲ └────▶ Final             Cancel ──▶ Cancelled
//!              └─problems─┘
//! ```

use super::report::{self, ENTRIES_PER_PAGE, ReportEntry};
use super::rows::{ImportRow, JobRow, JobState, Pass, PassKind, Progress, Run};
use super::{buckets, keys};
use crate::cluster_time::WallTime;
use crate::codec::{Versioned, encode};
use crate::fat;
use crate::ids::{Epoch, ImportId, SessionId};
use crate::limits::ROWS_PER_COMMAND;
use crate::rejection::ImportProblem;
use crate::reply::Reply;
use crate::step::{LogPosition, ReadRows, Step, TransitionError};
use crate::store::{Change, Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};

/// Every gateway polls all imports, which these limits keep cheap.
const IMPORTS_MAX: usize = 32;
const ROW_BYTES_MAX: usize = 16 * 1024;
const NAME_BYTES_MAX: usize = 63;
const ROWS_PER_REMOVAL_STEP: usize = ROWS_PER_COMMAND / 4;

/// An import and its current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    pub row: ImportRow,
    pub job: JobRow,
    /// The name of the gateway that has claimed the import, if its session is live.
    pub gateway: Option<String>,
}

/// An action of the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// Also abandons a verification or final pass.
    Pause,
    /// Takes the credentials and the rate limit from this row.
    Resume(Box<ImportRow>),
    /// Replaces the current pass, even one of the same kind, because the source may have changed behind its cursor.
    StartPass(PassKind),
}

/// Returns all imports, oldest first.
pub fn all(rows: &dyn Read) -> Result<Vec<Import>, StoreError> {
    let mut imports = Vec::new();
    for (key, row) in rows.rows(Column::System, &KeyRange::prefix(keys::IMPORTS), IMPORTS_MAX)? {
        let id = ImportId(key.last_chunk().map_or(0, |id| u64::from_be_bytes(*id)));
        let job =
            get(rows, id)?.ok_or_else(|| StoreError::Inconsistent("an import has no state".to_owned()))?;
        let gateway = fat::session::claim_holder(rows, job.claimed_by)?.map(|session| session.gateway);
        imports.push(Import { row, job, gateway });
    }
    Ok(imports)
}

pub(super) fn start(step: &mut Step<'_>, row: &ImportRow) -> Result<(), TransitionError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let name = &row.name;
    if name.len() > NAME_BYTES_MAX || !name.starts_with(char::is_alphanumeric) || !name.bytes().all(is_plain)
    {
        return Err(ImportProblem::InvalidName.into());
    }
    let imports = all(step)?;
    if imports.iter().any(|other| other.row.name == *name) {
        return Err(ImportProblem::Exists(name.clone()).into());
    }
    if imports.len() >= IMPORTS_MAX {
        return Err(ImportProblem::TooMany(IMPORTS_MAX).into());
    }
    let import = ImportId(fat::epoch::id_of_command(step)?);
    let mut job = JobRow {
        run: Run { import, number: 0 },
        claimed_by: None,
        state: JobState::Active,
        paused: false,
        passes: 0,
        pass: None,
        last_copy: None,
        last_check: None,
        warnings: 0,
        error: None,
    };
    begin_pass(&mut job, PassKind::Copy);
    step.put(Column::System, keys::import(import), bounded(row)?);
    put(step, &job)
}

pub(super) fn control(
    step: &mut Step<'_>,
    import: ImportId,
    control: &Control,
) -> Result<(), TransitionError> {
    let mut job = get(step, import)?.ok_or(ImportProblem::NoSuchImport)?;
    let current = job.pass.as_ref().map(|pass| pass.kind);
    let has_ended = job.state != JobState::Active || current == Some(PassKind::Cancel);
    match control {
        Control::StartPass(PassKind::Cancel) if current == Some(PassKind::Cancel) => return Ok(()),
        Control::StartPass(PassKind::Verify) if job.state == JobState::Finished => {
            begin_pass(&mut job, PassKind::Verify)
        }
        Control::Pause if has_ended && current == Some(PassKind::Verify) => job.pass = None,
        _ if has_ended => return Err(ImportProblem::Ended.into()),
        Control::StartPass(PassKind::Verify) if current.is_some_and(PassKind::is_final) => {
            return Err(ImportProblem::Finishing.into());
        }
        Control::StartPass(kind) => begin_pass(&mut job, *kind),
        Control::Pause => pause(&mut job),
        Control::Resume(new) => {
            job.paused = false;
            let stored = step.row(Column::System, &keys::import(import))?;
            let row = ImportRow {
                access_key: new.access_key.clone(),
                secret: new.secret.clone(),
                limit_bytes_per_second: new.limit_bytes_per_second,
                ..stored.ok_or(ImportProblem::NoSuchImport)?
            };
            step.put(Column::System, keys::import(import), bounded(&row)?);
        }
    }
    job.error = None;
    next_run(step, job, None)
}

/// Whether the metadata, which is now in `epoch`, was restored or recovered after `import` had started.
#[must_use]
pub fn is_restored(import: ImportId, epoch: Epoch) -> bool {
    Epoch::of(import.0) < epoch
}

/// Returns the changes that pause every active import in `rows`, which were restored at log `index`.
///
/// An import may have ended after the backup, and its source may have been emptied since. Another pass would then delete
/// the only remaining copies. An import that is being cancelled does not read its source, and continues.
pub fn pause_all(rows: &dyn Read, index: u64) -> Result<Vec<Change>, StoreError> {
    let cluster_time = fat::query::cluster_time(rows)?;
    let level = fat::member::supported_level(rows)?;
    let mut step = Step::new(rows, LogPosition { index, cluster_time }, level);
    for Import { mut job, .. } in all(rows)? {
        let is_cancelling = job
            .pass
            .as_ref()
            .is_some_and(|pass| pass.kind == PassKind::Cancel);
        if job.state == JobState::Active && !is_cancelling {
            pause(&mut job);
            job.run.number += 1;
            (job.claimed_by, job.error) = (None, None);
            step.put(Column::System, keys::job(job.run.import), &job);
        }
    }
    Ok(step.into_changes())
}

fn pause(job: &mut JobRow) {
    job.paused = true;
    if job.pass.as_ref().is_none_or(|pass| pass.kind != PassKind::Copy) {
        begin_pass(job, PassKind::Copy);
    }
}

pub(super) fn remove(step: &mut Step<'_>, import: ImportId) -> Result<Reply, TransitionError> {
    let job = get(step, import)?.ok_or(ImportProblem::NoSuchImport)?;
    if job.state == JobState::Active {
        return Err(ImportProblem::NotEnded.into());
    }
    let report = KeyRange::prefix(&keys::report(import));
    let entries = step.rows::<ReportEntry>(Column::Uploads, &report, ROWS_PER_REMOVAL_STEP)?;
    let buckets = buckets::of_import(step, import)?;
    let more = entries.len().max(buckets.len()) >= ROWS_PER_REMOVAL_STEP;
    for (key, _) in entries {
        step.delete(Column::Uploads, key);
    }
    for row in buckets.iter().take(ROWS_PER_REMOVAL_STEP) {
        step.delete(Column::Buckets, keys::bucket(row.bucket));
    }
    if !more {
        step.delete(Column::System, keys::import(import));
        step.delete(Column::System, keys::job(import));
    }
    Ok(Reply::Progress { more })
}

pub(super) fn claim(step: &mut Step<'_>, session: SessionId, previous: Run) -> Result<(), TransitionError> {
    let job = get(step, previous.import)?.ok_or(ImportProblem::NoSuchImport)?;
    let holder = fat::session::claim_holder(step, job.claimed_by)?;
    if job.run != previous || job.due_pass().is_none() || holder.is_some_and(|it| it.session != session) {
        return Err(ImportProblem::NotClaimed.into());
    }
    next_run(step, job, Some(session))
}

pub(super) fn checkpoint(
    step: &mut Step<'_>,
    session: SessionId,
    run: Run,
    progress: &Progress,
    problems: &[ReportEntry],
    error: Option<&str>,
) -> Result<(), TransitionError> {
    let mut job = claimed(step, session, run)?;
    let pass = job.pass.as_mut().ok_or(ImportProblem::NotClaimed)?;
    if problems.len() > ENTRIES_PER_PAGE {
        return Err(ImportProblem::TooLarge(ROW_BYTES_MAX).into());
    }
    for problem in problems {
        report::append(step, run.import, pass.slot, &mut pass.problems, problem);
    }
    job.error = error.map(report::truncated);
    pass.progress = progress.clone();
    put(step, &job)
}

pub(super) fn fail(
    step: &mut Step<'_>,
    session: SessionId,
    run: Run,
    error: &str,
) -> Result<(), TransitionError> {
    let mut job = claimed(step, session, run)?;
    job.error = Some(report::truncated(error));
    // Another gateway may be able to reach the source.
    next_run(step, job, None)
}

pub(super) fn end_pass(
    step: &mut Step<'_>,
    session: SessionId,
    run: Run,
    now: WallTime,
) -> Result<(), TransitionError> {
    let mut job = claimed(step, session, run)?;
    let mut pass = job.pass.take().ok_or(ImportProblem::NotClaimed)?;
    (pass.ended, pass.progress.cursor, job.error) = (Some(now), None, None);
    pass.progress.total = Some(pass.progress.checked);
    if pass.finishes_import() {
        job.state = JobState::Finished;
    }
    match pass.kind {
        PassKind::Copy => job.last_copy = Some(pass),
        PassKind::Verify => job.last_check = Some(pass),
        PassKind::Final { .. } | PassKind::FinalWithDeletions { .. } => {
            (job.last_copy, job.last_check) = (Some(pass.clone()), Some(pass));
        }
        PassKind::Cancel => job.state = JobState::Cancelled,
    }
    if job.state == JobState::Active {
        begin_pass(&mut job, PassKind::Copy);
    }
    next_run(step, job, None)
}

/// Returns the import's state if `run` is its current run and belongs to `session`.
pub(super) fn claimed(rows: &dyn Read, session: SessionId, run: Run) -> Result<JobRow, TransitionError> {
    let job = get(rows, run.import)?.filter(|job| job.run == run && job.claimed_by == Some(session));
    Ok(job.ok_or(ImportProblem::NotClaimed)?)
}

pub(super) fn get(rows: &dyn Read, import: ImportId) -> Result<Option<JobRow>, StoreError> {
    rows.row(Column::System, &keys::job(import))
}

pub(super) fn put(step: &mut Step<'_>, job: &JobRow) -> Result<(), TransitionError> {
    step.put(Column::System, keys::job(job.run.import), bounded(job)?);
    Ok(())
}

fn begin_pass(job: &mut JobRow, kind: PassKind) {
    job.passes = job.passes.saturating_add(1);
    job.pass = Some(Pass {
        number: job.passes,
        kind,
        progress: Progress {
            total: job.last_copy.as_ref().map(|last| last.progress.checked),
            ..Progress::default()
        },
        slot: report::free_slot(job),
        problems: 0,
        ended: None,
    });
}

fn next_run(step: &mut Step<'_>, mut job: JobRow, session: Option<SessionId>) -> Result<(), TransitionError> {
    job.run.number = job.run.number.saturating_add(1);
    job.claimed_by = session;
    put(step, &job)
}

pub(super) fn bounded<T: Versioned>(row: &T) -> Result<&T, ImportProblem> {
    if encode(row).len() <= ROW_BYTES_MAX {
        Ok(row)
    } else {
        Err(ImportProblem::TooLarge(ROW_BYTES_MAX))
    }
}
