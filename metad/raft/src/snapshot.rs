//! Builds snapshots while the log continues to be applied. A snapshot is a checkpoint of the state as of its
//! last flush. Its position is not known in advance, so its metadata is read from the checkpoint itself.

use super::metrics::Metrics;
use super::state_machine::Position;
use super::types::{StoredMembership, TypeConfig, decode, fatal};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::RaftSnapshotBuilder;
use std::io;
use std::sync::Arc;
use std::time::Instant;
use ullage_metad_store::{Error, OpenState, SnapshotDirectory, States, run_blocking};

pub(super) type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// Returns the last log id and the membership of `snapshot`, from its own rows (see `RAFT_ROWS`).
pub(super) fn meta_of(snapshot: &SnapshotDirectory) -> io::Result<SnapshotMeta> {
    let row = |at: usize| snapshot.raft_rows().get(at).and_then(Option::as_ref);
    let position = row(0).map(|row| decode::<Position>(row)).transpose()?;
    let membership = row(1).map(|row| decode::<StoredMembership>(row)).transpose()?;
    Ok(SnapshotMeta {
        last_log_id: position.map(|position| position.log_id),
        last_membership: membership.unwrap_or_default(),
    })
}

/// Builds one snapshot.
#[derive(Debug)]
pub struct Builder {
    /// The state when the snapshot was requested, even if another one has been installed since. It is dropped
    /// before `states`, for whose release a shutdown waits.
    state: Arc<OpenState>,
    states: Arc<States>,
    metrics: Metrics,
}

impl Builder {
    pub(super) fn new(states: Arc<States>, metrics: Metrics) -> Self {
        Self {
            state: states.current(),
            states,
            metrics,
        }
    }

    /// Creates a durable checkpoint, and makes it the current snapshot unless that is as recent.
    pub(super) async fn build(&self) -> Result<(SnapshotMeta, Arc<SnapshotDirectory>), Error> {
        let (states, state, started) = (Arc::clone(&self.states), Arc::clone(&self.state), Instant::now());
        let created = run_blocking(states.blocks(), move || states.checkpoint(&state)).await??;
        let meta = meta_of(&created).map_err(|error| Error::damaged(created.path(), error.to_string()))?;
        let (states, snapshot, own_log_id) =
            (Arc::clone(&self.states), Arc::clone(&created), meta.last_log_id);
        let publish = move || {
            states.publish(&snapshot, |current, _| {
                meta_of(current).is_ok_and(|current| current.last_log_id >= own_log_id)
            })
        };
        if run_blocking(self.states.blocks(), publish).await?? {
            self.metrics
                .snapshot_seconds
                .observe(started.elapsed().as_secs_f64());
            self.metrics.snapshots.inc();
        } else {
            tracing::info!("discarding a new snapshot, because the current one is at least as recent");
        }
        Ok((meta, created))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Arc<SnapshotDirectory>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, Arc<SnapshotDirectory>>> {
        let (meta, snapshot) = self.build().await.map_err(fatal)?;
        Ok(SnapshotOf::<TypeConfig, _> { meta, snapshot })
    }
}
