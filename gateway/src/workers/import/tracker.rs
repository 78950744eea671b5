//! Collects the progress and problems of a pass, and commits them in checkpoints. The cursor is never committed
//! before the problems that precede it, so a crash may repeat a problem but cannot lose one.

use super::failure::Result;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;
use ullage_gateway_core::data::store::Store;
use ullage_model::namespace::import::{
    ENTRIES_PER_PAGE, ImportCommand, Pass, Progress, ReportEntry, ReportList, Run,
};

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
    /// The fingerprints of the problems that the operator has accepted, if the pass accepts any.
    accepted: Option<BTreeSet<u128>>,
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
                accepted: None,
                error,
            }),
        }
    }

    /// Accepts the problems of these passes. Finishing cannot be undone, so a fault during the final pass must not
    /// be accepted along with them.
    pub(super) async fn accept_problems_of(&self, passes: &BTreeSet<u64>) -> Result<()> {
        let mut accepted = BTreeSet::new();
        for list in passes.iter().copied().map(ReportList::Problems) {
            for from in (0..).step_by(ENTRIES_PER_PAGE) {
                let (entries, _) = self.store.import_report(self.run.import, list, from).await?;
                accepted.extend(entries.iter().map(fingerprint));
                if entries.len() < ENTRIES_PER_PAGE {
                    break;
                }
            }
        }
        self.state.lock().accepted = Some(accepted);
        Ok(())
    }

    pub(super) fn pass(&self) -> Pass {
        self.state.lock().pass.clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.state.lock().pass.progress);
    }

    pub(super) fn set_error(&self, error: Option<String>) {
        self.state.lock().error = error;
    }

    /// Records a step that is complete. `change` moves the cursor past it.
    pub(super) async fn advance(
        &self,
        problems: Vec<ReportEntry>,
        change: impl FnOnce(&mut Progress),
    ) -> Result<()> {
        let uncommitted = {
            let mut state = self.state.lock();
            change(&mut state.pass.progress);
            state.pass.problems += problems.len() as u64;
            let has_new =
                |accepted: &BTreeSet<u128>| problems.iter().any(|it| !accepted.contains(&fingerprint(it)));
            state.pass.progress.has_new_problems |= state.accepted.as_ref().is_some_and(has_new);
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
            let mut state = self.state.lock();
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
}

/// Identifies a problem by its subject and the start of its reason. The rest may quote the source, and vary.
fn fingerprint(entry: &ReportEntry) -> u128 {
    let kind = entry.reason.split(':').next().unwrap_or_default();
    let text = [&entry.bucket, &entry.key, &entry.version_id, kind].join("\0");
    twox_hash::XxHash3_128::oneshot(text.as_bytes())
}
