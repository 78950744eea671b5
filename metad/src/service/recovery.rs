//! The leader's part of `bucket recover`: it replays the vendors' backup into a scratch database, and plans pages from it.
//!
//! Requests only name the time that they need. One background task loads that state, holds the expiry of deleted data while it
//! is in use, and deletes it when it is idle, the disk gets full or the leadership ends. The next leader simply loads it again.
//!
//! On a nearly full disk, the database holds only the rows that differ from the live state, and may use space that writes may not.

use super::unavailable;
use crate::backup::format_time;
use crate::node::Metad;
use crate::node::scratch::{Scratch, ScratchState, Wanted};
use crate::recovery::restore::Replayed;
use crate::store::Seed;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::retained::RetainedCommand;
use ullage_model::fat::{query, vendor_backup};
use ullage_model::limits::CHECKOUT_KEPT_MS;
use ullage_model::namespace::query::usage;
use ullage_model::namespace::recovery::{self, Past, Plan, PlanError};
use ullage_protocol::metad::MetadError;
use ullage_protocol::recovery::{Preparation, RecoveryRequest, RecoveryResponse};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A recovery that has sent no request for this long was interrupted, and another one may take the database.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// The database is kept this long after the last request, so that the run after a dry run does not load it again.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const HOLD_INTERVAL: Duration = Duration::from_secs(10);
/// Long enough to span an election.
const HOLD_TTL_MS: u64 = 60_000;
pub(super) const NOT_STARTED: Preparation = Preparation::Loading {
    bytes: 0,
    segments: 0,
};
const NO_SPACE: &str = "the leader's metadata disk has too little free space for the metadata that has changed since that time; free some space there, and run the command again";

impl Metad {
    /// Returns the next step of a bucket's recovery. It changes no object.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or the backup to the vendors is disabled or cannot be brought up to date.
    pub fn recovery_page(
        &self,
        request: RecoveryRequest,
    ) -> BoxFuture<'_, Result<RecoveryResponse, MetadError>> {
        Box::pin(async move {
            self.leading().await?;
            self.check_history().await?;
            let at = request.at;
            if let Some(reason) = self.unrecoverable_time(at)? {
                return Ok(RecoveryResponse::Failed(reason));
            }
            let (seed, index) = match self.use_scratch(Wanted::At(at)) {
                ScratchState::Requested | ScratchState::Checked(..) => {
                    return Ok(RecoveryResponse::NotReady(NOT_STARTED));
                }
                ScratchState::Loading(progress) => return Ok(RecoveryResponse::NotReady(progress)),
                ScratchState::Failed(result) => return result.map(RecoveryResponse::Failed),
                ScratchState::Ready { seed, index } => (seed, index),
            };
            let live = self.reads.linearizable().await?;
            let permit = self.long_query()?;
            let now = self.clock().wall();
            let work = move || {
                let past = Past {
                    rows: seed.rows(),
                    index,
                };
                let plan = recovery::plan(past, &live.snapshot(), &request, now)?;
                drop(permit);
                let is_last = matches!(&plan, Plan::Page(page) if page.next.is_none());
                let response = match plan {
                    Plan::Page(page) => RecoveryResponse::CountedPage {
                        bucket_versions: usage(seed.rows(), &[page.batch.source])?
                            .iter()
                            .map(|usage| usage.versions)
                            .sum(),
                        page,
                    },
                    plan => RecoveryResponse::Plan(plan),
                };
                Ok::<_, PlanError>((response, is_last))
            };
            let planned = self.run_blocking(work).await?;
            if !matches!(planned, Ok((_, false))) {
                self.update_scratch(Wanted::At(at), |scratch| scratch.is_finished = true);
            }
            match planned {
                Ok((response, _)) => Ok(response),
                Err(error @ PlanError::NoSuchBucket(_)) => Ok(RecoveryResponse::Failed(format!(
                    "at {}, {error}",
                    format_time(at)
                ))),
                Err(PlanError::Store(error)) => Err(unavailable(error)),
                Err(error) => Ok(RecoveryResponse::Failed(error.to_string())),
            }
        })
    }

    /// Returns why the store cannot go back to `at`.
    fn unrecoverable_time(&self, at: WallTime) -> Result<Option<String>, MetadError> {
        let founded = query::incarnation(&**self.stale())?.founded;
        let files = vendor_backup::files(&**self.stale())?;
        let oldest = files.iter().map(|file| file.created).min();
        let now = self.clock().wall();
        // After a clock was ahead, only the dates inside the log show how far it reaches. The planner reads those.
        let has_wrong_date = files.iter().any(|file| {
            file.founded == founded
                && file
                    .created
                    .max(WallTime(founded))
                    .is_far_after(file.until.min(now))
        });
        // In the first and last cases the store cannot know which objects were checked out since.
        let cause = match oldest {
            _ if at.0 < founded && !has_wrong_date => format!(
                "before the store was restored at {}",
                format_time(WallTime(founded))
            ),
            Some(oldest) if at < oldest && !has_wrong_date => format!(
                "before the oldest metadata backup, which is from {}",
                format_time(oldest)
            ),
            _ if at.0.saturating_add(CHECKOUT_KEPT_MS) < now.0 => "more than 30 days ago".to_owned(),
            _ => return Ok(None),
        };
        Ok(Some(format!(
            "{} is {cause}; choose a later time",
            format_time(at)
        )))
    }

    /// Returns the state of the database for `wanted`, and requests it if the node has no other in use.
    pub(super) fn use_scratch(&self, wanted: Wanted) -> ScratchState {
        let mut slot = self.scratch.lock();
        let state = match slot.as_ref() {
            Some(scratch) if scratch.wanted == wanted => scratch.state.clone(),
            Some(other) if is_active(other) => return ScratchState::Loading(Preparation::Waiting),
            _ => {
                self.scratch_requested.notify_one();
                ScratchState::Requested
            }
        };
        *slot = (!matches!(state, ScratchState::Failed(_))).then(|| Scratch {
            wanted,
            used: Instant::now(),
            is_finished: false,
            state: state.clone(),
        });
        state
    }

    /// Does nothing if another request has replaced the one that the background task is working on.
    pub(super) fn update_scratch<T>(
        &self,
        wanted: Wanted,
        update: impl FnOnce(&mut Scratch) -> T,
    ) -> Option<T> {
        self.scratch
            .lock()
            .as_mut()
            .filter(|scratch| is_taken(scratch, wanted))
            .map(update)
    }

    /// The background task. It returns when the node stops.
    pub(super) async fn keep_scratch(self: Arc<Self>) {
        let mut stop = self.stop.subscribe();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => {}
            () = Box::pin(self.serve_scratch_requests()) => {}
        }
        self.scratch.lock().take();
    }

    async fn serve_scratch_requests(&self) {
        loop {
            self.scratch_requested.notified().await;
            let requested = self.scratch.lock().as_mut().map(|scratch| {
                scratch.state = ScratchState::Loading(NOT_STARTED);
                scratch.wanted
            });
            let Some(wanted) = requested else { continue };
            // This handle outlives the one in the slot, so that a request never waits for the files to be deleted.
            let mut seed = None;
            let load = async {
                let state = self.load_scratch(wanted, &mut seed).await;
                self.update_scratch(wanted, |scratch| scratch.state = state);
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = self.watch_scratch(wanted) => {}
                () = self.hold_expiry(wanted) => {}
                () = load => {}
            }
            if let Err(error) = self.run_blocking(move || drop(seed)).await {
                tracing::warn!(%error, "cannot delete the scratch database of a bucket recovery");
            }
        }
    }

    async fn load_scratch(&self, wanted: Wanted, owner: &mut Option<Arc<Seed>>) -> ScratchState {
        let mut progress = |done: &Replayed| {
            let bytes = done.full.bytes;
            let segments = done.segments;
            let loading = match done.time_left {
                Some(left) => Preparation::Estimated {
                    bytes,
                    segments,
                    left_s: left.as_secs(),
                },
                None => Preparation::Loading { bytes, segments },
            };
            self.update_scratch(wanted, |scratch| scratch.state = ScratchState::Loading(loading));
        };
        let at = match wanted {
            Wanted::At(at) => at,
            Wanted::OffSite { seed, samples } => {
                let checked = self.load_off_site(seed, samples, &mut progress).await;
                return checked.unwrap_or_else(|error| ScratchState::Failed(Err(error)));
            }
        };
        let pin = match self.pin_vendor_backup(at).await {
            Ok(pin) => pin,
            Err(error) => return ScratchState::Failed(Err(error)),
        };
        match self
            .replay_vendor_backup(&pin.holders, Some(at), "recover", &mut progress)
            .await
        {
            Ok((seed, replayed)) => ScratchState::Ready {
                seed: Arc::clone(owner.insert(Arc::new(seed))),
                index: replayed.header.log_index,
            },
            Err(reason) => failed(format!(
                "cannot read the metadata backup of that time: {}",
                reason.to_string().replace("restore_until", "--at")
            )),
        }
    }

    /// Returns when the database is to be deleted.
    async fn watch_scratch(&self, wanted: Wanted) {
        while let Some(idle) = self.update_scratch(wanted, |scratch| {
            // An operator who has fixed the cause must not get the failure of an interrupted run.
            let has_failed = matches!(scratch.state, ScratchState::Failed(_));
            scratch.used.elapsed() > if has_failed { ACTIVE_TIMEOUT } else { IDLE_TIMEOUT }
        }) {
            let is_in_use = self.update_scratch(wanted, |scratch| is_active(scratch)) == Some(true);
            if is_in_use && !self.space().allows_recovery() {
                self.update_scratch(wanted, |scratch| scratch.state = failed(NO_SPACE.to_owned()));
                return;
            }
            if idle || (!is_in_use && self.space().is_tight()) || self.active_leadership().is_none() {
                self.scratch.lock().take_if(|scratch| is_taken(scratch, wanted));
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Never returns.
    async fn hold_expiry(&self, wanted: Wanted) {
        let hold = Command::Retained(RetainedCommand::Hold { ttl_ms: HOLD_TTL_MS });
        loop {
            if self.update_scratch(wanted, |scratch| is_active(scratch)) != Some(true) {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            if let Err(error) = self.propose(&hold).await {
                tracing::warn!(%error, "cannot pause the expiry of deleted data for a bucket recovery; retrying");
            }
            sleep(HOLD_INTERVAL).await;
        }
    }
}

fn is_active(scratch: &Scratch) -> bool {
    !scratch.is_finished && scratch.used.elapsed() < ACTIVE_TIMEOUT
}

fn is_taken(scratch: &Scratch, wanted: Wanted) -> bool {
    scratch.wanted == wanted && !matches!(scratch.state, ScratchState::Requested)
}

pub(super) fn failed(message: String) -> ScratchState {
    ScratchState::Failed(Ok(message))
}
