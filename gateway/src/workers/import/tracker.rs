//! Collects the progress and problems of a pass, and commits them in checkpoints. The cursor is never committed
//! before the problems that precede it, so a crash may repeat a problem but cannot lose one.

use super::failure::Result;
use crate::data::store::Store;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::time::Instant;
use ullage_model::namespace::import::{ENTRIES_PER_PAGE, ImportCommand, Pass, Progress, ReportEntry, Run};

pub(super) struct Tracker {
    store: Arc<Store>,
    run: Run,
    started: Instant,
    state: Mutex<State>,
    /// The progress of the last checkpoint. The lock keeps checkpoints in order.
    committed: tokio::sync::Mutex<Progress>,
}

struct State {
    /// Its elapsed time excludes this run.
    pass: Pass,
    uncommitted: Vec<ReportEntry>,
    error: Option<String>,
}

impl Tracker {
    /// The previous run's `error` remains until this run makes progress.
    pub(super) fn new(store: Arc<Store>, run: Run, mut pass: Pass, error: Option<String>) -> Self {
        pass.progress.bytes_in_flight = 0;
        Self {
            store,
            run,
            started: Instant::now(),
            committed: pass.progress.clone().into(),
            state: Mutex::new(State {
                pass,
                uncommitted: Vec::new(),
                error,
            }),
        }
    }

    pub(super) fn pass(&self) -> Pass {
        self.state().pass.clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.state().pass.progress);
    }

    pub(super) fn set_error(&self, error: Option<String>) {
        self.state().error = error;
    }

    /// Records a step that is complete. `change` moves the cursor past it.
    pub(super) async fn advance(
        &self,
        problems: Vec<ReportEntry>,
        change: impl FnOnce(&mut Progress),
    ) -> Result<()> {
        let uncommitted = {
            let mut state = self.state();
            change(&mut state.pass.progress);
            state.pass.problems += problems.len() as u64;
            state.uncommitted.extend(problems);
            state.error = None;
            state.uncommitted.len()
        };
        if uncommitted >= ENTRIES_PER_PAGE {
            self.checkpoint().await?;
        }
        Ok(())
    }

    /// The run must end if this fails or is cancelled, because the problems that it took are gone.
    pub(super) async fn checkpoint(&self) -> Result<()> {
        let mut committed = self.committed.lock().await;
        let (mut progress, mut rest, error) = {
            let mut state = self.state();
            (
                state.pass.progress.clone(),
                std::mem::take(&mut state.uncommitted),
                state.error.clone(),
            )
        };
        progress.elapsed_ms += u64::try_from(self.started.elapsed().as_millis()).unwrap_or_default();
        loop {
            let problems = rest.drain(..rest.len().min(ENTRIES_PER_PAGE)).collect();
            if rest.is_empty() {
                committed.clone_from(&progress);
            }
            let command = ImportCommand::Checkpoint {
                run: self.run,
                progress: committed.clone(),
                problems,
                error: error.clone(),
            };
            self.store.change_import(command).await?;
            if rest.is_empty() {
                return Ok(());
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
