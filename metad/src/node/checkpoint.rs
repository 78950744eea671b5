//! Saves the cluster time that an idle leader has reached in memory.
//!
//! A checkpoint is normally a tick. A node with a metadata mirror writes a file in its data directory instead, because every
//! log entry would wake the mirrors' disks.

use super::Metad;
use crate::error::Error;
use crate::recovery::mirror::SavedTime;
use std::time::Duration;
use tokio::time::timeout;
use ullage_model::fat::query;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The other voters may be shutting down too.
const LEAVING_TIMEOUT: Duration = Duration::from_secs(1);

impl Metad {
    pub(crate) async fn save_time(&self) -> Result<(), Error> {
        let Some(reached) = self.proposer.time_to_commit() else {
            return Ok(());
        };
        if self.recovery.mirror_status().current.is_empty() {
            return self.proposer.propose_tick(reached).await;
        }
        let committed = query::committed_time(&**self.stale())?;
        let data = self.data().to_owned();
        let vfs = self.config().surroundings.mirror_vfs.clone();
        let write = self.run_blocking(move || SavedTime { committed, reached }.write(&vfs, &data));
        let timed_out = |_| Error::io("write to", self.data())(std::io::ErrorKind::TimedOut.into());
        timeout(WRITE_TIMEOUT, write).await.map_err(timed_out)??
    }

    /// Saves the time before a shutdown or a hand-over, which a failure does not prevent.
    pub(crate) async fn save_time_before_leaving(&self) {
        let result = timeout(LEAVING_TIMEOUT, Box::pin(self.save_time())).await;
        if !matches!(result, Ok(Ok(()))) {
            tracing::info!(
                ?result,
                "cannot save the cluster time; the next leader may continue from the last checkpoint"
            );
        }
    }

    /// Continues from the time in the file, unless a tick has been committed since it was written.
    pub(super) async fn load_saved_time(&self) -> Result<(), Error> {
        let data = self.data().to_owned();
        let vfs = self.config().surroundings.mirror_vfs.clone();
        let saved = self.run_blocking(move || SavedTime::read(&vfs, &data)).await?;
        let state = self.stale();
        if let Some(saved) = saved
            && saved.committed == query::committed_time(&**state)?
        {
            state.advance_time(saved.reached);
        }
        Ok(())
    }
}
