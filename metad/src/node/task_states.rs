//! The progress of the leader's background tasks. The tasks write it, and the metrics collector reads it.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The progress of one background task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TaskState {
    /// The number of commands that the task has proposed since this node started.
    pub(crate) steps: u64,
    /// Whether the task had more work than fitted into its last round.
    pub(crate) busy: bool,
}

/// The states of all tasks, by name.
#[derive(Debug, Default)]
pub(crate) struct TaskStates(Mutex<BTreeMap<&'static str, TaskState>>);

impl TaskStates {
    /// Returns a snapshot of the states.
    #[must_use]
    pub(crate) fn all(&self) -> BTreeMap<&'static str, TaskState> {
        self.0.lock().clone()
    }

    pub(crate) fn change(&self, task: &'static str, change: impl FnOnce(&mut TaskState)) {
        let mut states = self.0.lock();
        change(states.entry(task).or_default());
    }
}
