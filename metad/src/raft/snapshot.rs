//! Builds snapshots. A checkpoint is created while apply is paused, and made durable afterwards. A snapshot's
//! metadata is read from the checkpoint itself.

use super::metrics::Metrics;
use super::state_machine::Position;
use super::types::{StoredMembership, TypeConfig, decode, fatal};
use crate::error::Error;
use crate::store::{SnapshotDirectory, States, offload};
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::RaftSnapshotBuilder;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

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

/// A checkpoint that is about to become the current snapshot.
#[derive(Debug)]
pub struct Builder {
    states: Arc<States>,
    checkpoint: Option<Result<Arc<SnapshotDirectory>, Error>>,
    /// How long apply was paused to create it.
    took: Duration,
    metrics: Metrics,
}

impl Builder {
    pub(super) async fn checkpoint(states: Arc<States>, metrics: Metrics) -> Self {
        let (created, started) = (Arc::clone(&states), Instant::now());
        let created = offload(states.blocks(), move || created.checkpoint()).await;
        let created = created.and_then(|created| created);
        Self {
            states,
            checkpoint: Some(created),
            took: started.elapsed(),
            metrics,
        }
    }

    /// Makes the checkpoint durable, and makes it the current snapshot unless a newer one exists.
    pub(super) async fn publish(&mut self) -> Result<(SnapshotMeta, Arc<SnapshotDirectory>), Error> {
        let (created, started) = (self.checkpoint.take(), Instant::now());
        let created = created.unwrap_or_else(|| {
            Err(Error::Stopped {
                reason: "the snapshot was already built".to_owned(),
            })
        })?;
        let meta = meta_of(&created).map_err(|error| Error::damaged(created.path(), error.to_string()))?;
        let (states, snapshot, own_log_id) =
            (Arc::clone(&self.states), Arc::clone(&created), meta.last_log_id);
        let publish = move || {
            states.publish(&snapshot, |current, _| {
                meta_of(current).is_ok_and(|current| current.last_log_id > own_log_id)
            })
        };
        if offload(self.states.blocks(), publish).await?? {
            let took = self.took + started.elapsed();
            self.metrics.snapshot_seconds.observe(took.as_secs_f64());
            self.metrics.snapshots.inc();
        } else {
            tracing::info!("a snapshot was superseded by a newer one while it was being built");
        }
        Ok((meta, created))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Arc<SnapshotDirectory>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, Arc<SnapshotDirectory>>> {
        let (meta, snapshot) = self.publish().await.map_err(fatal)?;
        Ok(SnapshotOf::<TypeConfig, _> { meta, snapshot })
    }
}
