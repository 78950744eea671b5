//! Lets a node's gateway report why the metadata replica in the same process does not respond yet.
//!
//! To a caller, a replica that is starting looks like a lost quorum, whose remedies are dangerous during a boot. The replica therefore
//! announces each step of its start. A step that is expected to be short expires, so that a start that hangs is not excused for ever.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Opening the databases and an election take seconds. This allows for a slow machine.
const STEP_TTL: Duration = Duration::from_secs(30);

/// The current step of a replica's start. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Startup(Arc<Mutex<Option<(Step, Instant)>>>);

/// It is displayed as what the node does.
#[derive(Clone, Debug, derive_more::Display)]
pub enum Step {
    #[display("is opening its metadata")]
    Opening,
    /// `absent` names the disks and peers that may have newer metadata.
    #[display("waits at most {} s longer for {absent}", left.as_secs() + 1)]
    Waiting { absent: String, left: Duration },
    #[display("is rebuilding its metadata from the mirror")]
    RebuildingFromMirror,
    #[display("is restoring its metadata from a backup")]
    Restoring,
    /// A restore cannot continue without the operator. It repeats this step for as long as it waits.
    #[display("cannot restore its metadata yet, because {cause}")]
    RestoreBlocked { cause: String, advice: &'static str },
}

impl Step {
    /// Returns what the operator must do, if waiting is not enough.
    #[must_use]
    pub fn advice(&self) -> Option<&'static str> {
        match self {
            Self::RestoreBlocked { advice, .. } => Some(advice),
            _ => None,
        }
    }
}

impl Startup {
    pub fn set(&self, step: Step) {
        *self.0.lock() = Some((step, Instant::now()));
    }

    /// Records that the start no longer explains why there is no leader.
    pub fn end(&self) {
        *self.0.lock() = None;
    }

    #[must_use]
    pub fn step(&self) -> Option<Step> {
        let (step, since) = self.0.lock().clone()?;
        let grows_with_metadata = matches!(step, Step::RebuildingFromMirror | Step::Restoring);
        (grows_with_metadata || since.elapsed() < STEP_TTL).then_some(step)
    }
}
