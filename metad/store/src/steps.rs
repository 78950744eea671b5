//! The points at which a crash or a disk failure matters, so that tests can inject one. In production, each
//! step is a call to an empty hook.

use std::io;
use std::sync::Arc;

/// A point just before or after something becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Entries are about to be written to the log, unsynced.
    LogAppend,
    /// The log's WAL is about to be synced. An error here counts as a failed sync.
    LogSync,
    /// The vote is about to be written and synced.
    VoteWrite,
    /// The vote is durable.
    VoteWritten,
    /// The purge marker is about to be written.
    PurgeWrite,
    /// The purge marker is durable.
    PurgeWritten,
    /// The tail of the log is about to be deleted.
    TruncateWrite,
    /// The truncation is durable.
    TruncateWritten,
    /// A batch of changes is about to be written to the state.
    StateWrite,
    /// A checkpoint is about to be created.
    CheckpointMake,
    /// The checkpoint's files exist but are not synced yet.
    CheckpointMade,
    /// The checkpoint's files and directory are synced.
    CheckpointSynced,
    /// The first file of a snapshot has been linked into a new state directory.
    InstallLinking,
    /// All files are linked and synced.
    InstallSynced,
    /// The new state has been opened and checked.
    InstallOpened,
    /// The new pointer file has been written next to the old one.
    PointerWritten,
    /// The new pointer has replaced the old one, but its directory is not synced.
    PointerRenamed,
    /// The new pointer is durable.
    PointerSynced,
}

type Hook = dyn Fn(Step) -> io::Result<()> + Send + Sync;

/// A hook called at each [`Step`].
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Steps{}", if _0.is_some() { "(hooked)" } else { "" })]
pub struct Steps(Option<Arc<Hook>>);

impl Steps {
    /// Calls `hook` at each step. An error from it is treated as a disk error.
    pub fn hooked(hook: impl Fn(Step) -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(hook)))
    }

    /// Calls the hook for `step` and returns its result.
    pub fn at(&self, step: Step) -> io::Result<()> {
        self.0.as_ref().map_or(Ok(()), |hook| hook(step))
    }
}
