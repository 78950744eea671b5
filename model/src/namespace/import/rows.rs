//! The rows of an import: what the operator configured, and how far the work has come.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::{ImportId, SessionId};
use crate::namespace::rows::WrappedKey;
use serde::{Deserialize, Serialize};

/// An import as the operator configured it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportRow {
    pub name: String,
    pub url: String,
    /// The region that requests are signed for.
    pub region: String,
    pub access_key: String,
    /// Encrypted with the key-encryption key.
    pub secret: WrappedKey,
    /// CA certificates in PEM format that are trusted instead of the system's.
    pub ca: Option<String>,
    /// Empty selects every bucket that the source lists.
    pub buckets: Vec<String>,
    pub limit_bytes_per_second: Option<u64>,
}

impl ImportRow {
    /// Returns the name that an import's secret is bound to. It cannot collide with an access key, which has no spaces.
    #[must_use]
    pub fn secret_name(name: &str, url: &str) -> String {
        format!("import {name} {url}")
    }
}

/// One gateway's uninterrupted work on an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub import: ImportId,
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRow {
    pub run: Run,
    pub claimed_by: Option<SessionId>,
    pub state: JobState,
    /// Suspends copy passes. The passes that the operator requests still run.
    pub paused: bool,
    /// The number of the latest pass.
    pub passes: u64,
    /// The pass that is running or due.
    pub pass: Option<Pass>,
    /// The last complete copy or final pass.
    pub last_copy: Option<Pass>,
    /// The last complete verification or final pass.
    pub last_check: Option<Pass>,
    /// The length of the list of warnings.
    pub warnings: u64,
    /// Why the current pass cannot proceed.
    pub error: Option<String>,
}

versioned!(ImportRow, JobRow as "ImportJobRow");

impl JobRow {
    /// Returns the pass that a gateway should be working on.
    #[must_use]
    pub fn due_pass(&self) -> Option<&Pass> {
        self.pass
            .as_ref()
            .filter(|pass| !(self.paused && pass.kind == PassKind::Copy))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobState {
    /// The import's buckets are read-only.
    Active,
    Finished,
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    pub number: u64,
    pub kind: PassKind,
    pub progress: Progress,
    /// Where its problems are stored. See [`super::report`].
    pub slot: u8,
    pub problems: u64,
    pub ended: Option<WallTime>,
}

impl Pass {
    /// Returns whether the import is finished if this pass ends now.
    #[must_use]
    pub fn finishes_import(&self) -> bool {
        if self.kind.accepts_problems() {
            !self.progress.has_new_problems
        } else {
            self.kind.is_final() && self.problems == 0
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PassKind {
    /// Copies and deletes versions until the listings agree.
    Copy,
    /// Reports differences, and changes nothing.
    Verify,
    /// Like `Copy`, but also updates tags, locks and ACLs, and then enables lifecycle rules.
    Final { accept_problems: bool },
    /// Aborts the import's incomplete uploads.
    Cancel,
    /// Like `Final`, but also makes the deletions that need the operator's confirmation. From format level 8 on.
    FinalWithDeletions { accept_problems: bool },
}

impl PassKind {
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Final { .. } | Self::FinalWithDeletions { .. })
    }

    #[must_use]
    pub fn accepts_problems(self) -> bool {
        match self {
            Self::Final { accept_problems } | Self::FinalWithDeletions { accept_problems } => accept_problems,
            Self::Copy | Self::Verify | Self::Cancel => false,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// `None` until the pass has started its first bucket.
    pub cursor: Option<Cursor>,
    /// An estimate of the source's size, once it is known.
    pub total: Option<Amount>,
    /// The source's versions up to the cursor.
    pub checked: Amount,
    /// The bytes that were read from versions beyond the cursor.
    pub bytes_in_flight: u64,
    pub copied: Amount,
    /// Versions that were deleted because the source no longer has them.
    pub deleted: u64,
    /// The time that gateways have spent on the pass.
    pub elapsed_ms: u64,
    /// Whether a pass that accepts problems has found one that was not reported before it started.
    pub has_new_problems: bool,
}

/// Earlier buckets, this bucket's settings, and its keys up to and including `key` are done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub bucket: String,
    pub key: Option<String>,
}

/// A number of versions and delete markers, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub versions: u64,
    pub bytes: u64,
}

impl std::ops::AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.versions = self.versions.saturating_add(other.versions);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}
