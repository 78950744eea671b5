//! The leader's part of `off-site check`: it replays the friends' metadata into the scratch database of [`super::recovery`], as a
//! restore would, and returns one sample for each request. The friends only serve reads, and stay in this incarnation.

use super::recovery::{NOT_STARTED, failed};
use crate::health;
use crate::node::Metad;
use crate::node::scratch::{ScratchState, Wanted};
use crate::recovery::restore::Replayed;
use futures::future::BoxFuture;
use std::sync::Arc;
use ullage_model::namespace::off_site_check::{self, SAMPLES_MAX};
use ullage_protocol::metad::MetadError;
use ullage_protocol::off_site::{CheckRequest, CheckResponse};

impl Metad {
    /// Returns the next step of a check.
    ///
    /// # Errors
    /// Fails if this node is not the leader.
    pub fn check_off_site(&self, request: CheckRequest) -> BoxFuture<'_, Result<CheckResponse, MetadError>> {
        Box::pin(async move {
            self.leading().await?;
            let wanted = Wanted::OffSite {
                seed: request.seed,
                samples: request.samples.min(SAMPLES_MAX),
            };
            Ok(match self.use_scratch(wanted) {
                ScratchState::Requested | ScratchState::Ready { .. } => CheckResponse::NotReady(NOT_STARTED),
                ScratchState::Loading(progress) => CheckResponse::NotReady(progress),
                ScratchState::Failed(result) => CheckResponse::Failed(result?),
                ScratchState::Checked(time, checked) => {
                    let (totals, samples) = &*checked;
                    let next = request.next as usize;
                    self.update_scratch(wanted, |scratch| scratch.is_finished = next + 1 >= samples.len());
                    CheckResponse::Checked {
                        time,
                        totals: totals.clone(),
                        samples: samples.len().try_into().unwrap_or(SAMPLES_MAX),
                        sample: samples.get(next).cloned().map(Box::new),
                    }
                }
            })
        })
    }

    pub(super) async fn load_off_site(
        &self,
        seed: u64,
        samples: u32,
        progress: &mut (dyn FnMut(&Replayed) + Send),
    ) -> Result<ScratchState, MetadError> {
        let leadership = self.leading().await?;
        let _pin = Arc::clone(&leadership.backup.pins);
        let status = health::off_site::status(&leadership, &self.stale().snapshot())?;
        let Some((point, status)) = status.and_then(|it| Some((it.row.valid_point()?, it))) else {
            return Ok(failed(
                "there is no complete off-site copy to check; `ullage admin off-site status` shows what it is waiting for".to_owned(),
            ));
        };
        if let Some(friend) = status
            .friends
            .iter()
            .find(|it| !it.is_online && it.stored_bytes > 0)
        {
            return Ok(failed(format!(
                "{} holds part of the off-site copy, but is offline; run the check when it is back",
                friend.name
            )));
        }
        let friends = Vec::from_iter(
            status
                .friends
                .iter()
                .filter(|it| it.is_online)
                .map(|it| it.vendor),
        );
        let (restored, replayed) = match self
            .replay_vendor_backup(&friends, None, "recover", progress)
            .await
        {
            Ok(replayed) => replayed,
            Err(reason) => {
                // This also finds and repairs the damage, if that is the cause.
                leadership.backup.update(|state| state.needs_verification = true);
                return Ok(failed(format!(
                    "cannot restore the metadata from the friends: {reason}"
                )));
            }
        };
        let index = replayed.header.log_index;
        let live = self.reads.linearizable().await?;
        let work = move || off_site_check::run((restored.rows(), index), &live.snapshot(), seed, samples);
        let checked = self.run_blocking(work).await??;
        if index < point.at.index {
            leadership.backup.update(|state| state.needs_verification = true);
            return Ok(failed(
                "the friends returned older metadata than the announced time; it is sent again, so repeat the check in a few minutes"
                    .to_owned(),
            ));
        }
        let announced = status.safe_until.unwrap_or(point.at.date);
        let time = if index == point.at.index {
            announced
        } else {
            replayed.header.time_ms.max(announced)
        };
        Ok(ScratchState::Checked(time, Arc::new(checked)))
    }
}
