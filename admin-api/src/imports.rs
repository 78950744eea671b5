//! Imports from other S3 stores. No response contains a secret.

use crate::format::timestamp;
use crate::route::{paged, routes};
use serde::{Deserialize, Serialize};
use ullage_model::namespace::import::{
    Import as StoredImport, JobState, Pass, PassKind, Progress, ReportEntry,
};

/// For estimates, copying a version takes as long as copying this many bytes.
const BYTES_PER_VERSION: u128 = 64 * 1024;

routes! {
    /// Lists all imports from other stores.
    ListImports = GET "/v1/imports", Read -> Vec<Import>;

    /// Returns the state of an import.
    GetImport = GET "/v1/imports/{}", Read, path(name: String) -> Import;

    /// Checks that a source can be read, and starts importing it.
    StartImport = PUT "/v1/imports/{}", Root, path(name: String), body(NewImport = json) -> Import;

    /// Deletes the record, report and source keys of an import that has ended.
    RemoveImport = DELETE "/v1/imports/{}", Root, path(name: String) -> Import;

    /// Pauses an import.
    PauseImport = POST "/v1/imports/{}/pause", Root, path(name: String) -> Import;

    /// Resumes an import, optionally with another rate limit or other keys.
    ResumeImport = POST "/v1/imports/{}/resume", Root, path(name: String), body(ImportChange = optional_json) -> Import;

    /// Starts a pass that compares an import's buckets with the source.
    VerifyImport = POST "/v1/imports/{}/verify", Root, path(name: String) -> Import;

    /// Starts the final pass of an import, after which its buckets accept writes.
    FinishImport = POST "/v1/imports/{}/finish", Root, path(name: String), query(
        /// Finishes despite the problems that the last copy or final pass has reported. A new problem still prevents it.
        accept_problems: bool = strict_flag,
        /// Deletes the versions that the source no longer has, even after a restore or if they are most of a bucket.
        allow_deletions: bool = strict_flag,
    ) -> Import;

    /// Ends an import without a final pass, and keeps what it has copied.
    CancelImport = POST "/v1/imports/{}/cancel", Root, path(name: String) -> Import;

    /// Lists what an import could not copy, the differences that it found, or its warnings.
    ListImportProblems = GET "/v1/imports/{}/problems", Read, path(name: String), query(
        /// The number of the import's `pass`, `last_copy` or `last_check`. The default is the last complete pass,
        /// or the current one if none is complete.
        pass: Option<u64> = number,
        /// Lists the versions that were imported with a warning instead.
        warnings: bool = strict_flag,
        /// The `next` field of the previous page.
        after: Option<String> = not_empty,
    ) -> ImportProblems;
}

paged!(ListImportProblems, problems: ImportProblem);

/// An import to start.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewImport {
    /// The source's S3 endpoint: `http://` or `https://`, without a path.
    pub url: String,
    /// The access key at the source.
    pub access_key: String,
    /// The secret key at the source.
    pub secret: String,
    /// The session token of temporary credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Whether data that does not match its ETag is imported with a warning, if two reads agree. The default is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opaque_etags: Option<bool>,
    /// The source's region. By default it is detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The CA certificates to trust instead of the system's, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The buckets to import. The default is all buckets, including those that are created later.
    #[serde(default)]
    pub buckets: Vec<String>,
    /// The rate limit, such as `50MiB/s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
}

/// Changes to an import. Omitted fields keep their values.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ImportChange {
    /// The rate limit, such as `50MiB/s`, or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// The access key at the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// The secret key at the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The session token of temporary credentials. A new `secret` without it removes the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Whether data that does not match its ETag is imported with a warning, if two reads agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opaque_etags: Option<bool>,
}

/// An import from another store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Import {
    /// The name that the operator chose.
    pub name: String,
    /// The source's S3 endpoint.
    pub url: String,
    /// The access key at the source.
    pub access_key: String,
    /// The selected buckets. Empty if all buckets are imported.
    pub buckets: Vec<String>,
    /// `copying` (the first pass), `following` (later passes), `paused`, `verifying`, `finishing`, `cancelling`,
    /// `finished` or `cancelled`.
    pub state: String,
    /// Whether its buckets reject writes, as they do until it is finished or cancelled.
    pub read_only: bool,
    /// Whether this store's metadata was restored after the import started. The source may have been emptied since.
    pub restored: bool,
    /// The rate limit, or null for no limit.
    pub limit_bytes_per_second: Option<u64>,
    /// The gateway that is working on it.
    pub gateway: Option<String>,
    /// Why it cannot proceed at the moment. It is retried automatically.
    pub error: Option<String>,
    /// The pass that is running or due.
    pub pass: Option<ImportPass>,
    /// The last complete `copy` or `final` pass.
    pub last_copy: Option<ImportPass>,
    /// The last complete `verify` or `final` pass.
    pub last_check: Option<ImportPass>,
    /// The number of versions that were imported with a warning.
    pub warnings: u64,
}

/// One pass over the source's buckets. Counts of versions include delete markers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ImportPass {
    /// Passes are numbered from 1.
    pub number: u64,
    /// `copy`, `verify`, `final` or `cancel`.
    pub kind: String,
    /// The bucket in progress. Null before the pass has started and after it has ended.
    pub bucket: Option<String>,
    /// The estimated number of versions at the source, or null while they are being counted.
    pub total_versions: Option<u64>,
    /// The estimated size of those versions.
    pub total_bytes: Option<u64>,
    /// The source's versions that are done, whether or not they had to be copied.
    pub checked_versions: u64,
    /// Their size, plus the bytes that were read from the versions in progress.
    pub checked_bytes: u64,
    /// The versions that this pass has copied.
    pub copied_versions: u64,
    /// Their size.
    pub copied_bytes: u64,
    /// The versions that this pass has deleted, because the source no longer has them.
    pub deleted_versions: u64,
    /// The versions and settings that could not be imported or, in a `verify` pass, that differ.
    pub problems: u64,
    /// The time spent on the pass.
    pub elapsed_ms: u64,
    /// The estimated time left, or null if it is unknown.
    pub remaining_s: Option<u64>,
    /// When the pass ended, in RFC 3339 format.
    pub ended: Option<String>,
}

/// A page of an import's problems or warnings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ImportProblems {
    /// The entries of this page.
    pub problems: Vec<ImportProblem>,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
}

/// A version or bucket that differs from the source.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ImportProblem {
    /// The bucket's name.
    pub bucket: String,
    /// The object's key, or null if the entry concerns the bucket.
    pub key: Option<String>,
    /// The version ID, if the entry concerns one version.
    pub version_id: Option<String>,
    /// What differs, and why.
    pub reason: String,
}

impl From<ReportEntry> for ImportProblem {
    fn from(entry: ReportEntry) -> Self {
        Self {
            bucket: entry.bucket,
            key: Some(entry.key).filter(|key| !key.is_empty()),
            version_id: Some(entry.version_id).filter(|id| !id.is_empty()),
            reason: entry.reason,
        }
    }
}

impl Import {
    #[must_use]
    pub fn new(StoredImport { row, job, gateway }: StoredImport, restored: bool) -> Self {
        let state = match (job.due_pass().map(|pass| pass.kind), job.state) {
            (Some(PassKind::Copy), _) if job.last_copy.is_none() => "copying",
            (Some(PassKind::Copy), _) => "following",
            (Some(PassKind::Verify), _) => "verifying",
            (Some(PassKind::Final { .. } | PassKind::FinalWithDeletions { .. }), _) => "finishing",
            (Some(PassKind::Cancel), _) => "cancelling",
            (None, JobState::Active) => "paused",
            (None, JobState::Finished) => "finished",
            (None, JobState::Cancelled) => "cancelled",
        };
        let is_advancing = job.due_pass().is_some() && job.error.is_none();
        let pass = job.pass.map(|pass| ImportPass {
            remaining_s: remaining_s(&pass.progress, job.last_copy.is_none()).filter(|_| is_advancing),
            ..pass.into()
        });
        Self {
            name: row.name,
            url: row.url,
            access_key: row.access_key,
            buckets: row.buckets,
            state: state.to_owned(),
            read_only: job.state == JobState::Active,
            restored,
            limit_bytes_per_second: row.limit_bytes_per_second,
            gateway,
            error: job.error,
            pass,
            last_copy: job.last_copy.map(ImportPass::from),
            last_check: job.last_check.map(ImportPass::from),
            warnings: job.warnings,
        }
    }
}

impl From<Pass> for ImportPass {
    fn from(pass: Pass) -> Self {
        let kind = match pass.kind {
            PassKind::Copy => "copy",
            PassKind::Verify => "verify",
            PassKind::Final { .. } | PassKind::FinalWithDeletions { .. } => "final",
            PassKind::Cancel => "cancel",
        };
        let progress = pass.progress;
        let checked_bytes = progress.checked.bytes.saturating_add(progress.bytes_in_flight);
        Self {
            number: pass.number,
            kind: kind.to_owned(),
            bucket: progress
                .cursor
                .map(|cursor| cursor.bucket.trim_end_matches('\0').to_owned()),
            total_versions: progress
                .total
                .map(|total| total.versions.max(progress.checked.versions)),
            total_bytes: progress.total.map(|total| total.bytes.max(checked_bytes)),
            checked_versions: progress.checked.versions,
            checked_bytes,
            copied_versions: progress.copied.versions,
            copied_bytes: progress.copied.bytes,
            deleted_versions: progress.deleted,
            problems: pass.problems,
            elapsed_ms: progress.elapsed_ms,
            remaining_s: None,
            ended: pass.ended.map(timestamp),
        }
    }
}

/// Extrapolates the pass's average rate. Later passes mostly compare listings, so sizes count only in the first.
fn remaining_s(progress: &Progress, is_first: bool) -> Option<u64> {
    let work = |versions: u64, bytes: u64| {
        u128::from(versions) * BYTES_PER_VERSION + u128::from(if is_first { bytes } else { 0 })
    };
    let (total, checked) = (progress.total?, progress.checked);
    let done = work(
        checked.versions,
        checked.bytes.saturating_add(progress.bytes_in_flight),
    );
    let left = work(total.versions, total.bytes).checked_sub(done)?;
    let left_ms = left.checked_mul(progress.elapsed_ms.into())?.checked_div(done)?;
    left_ms.div_ceil(1000).try_into().ok()
}
