//! The background tasks of every member. They track the leader and the other members' addresses, finish
//! interrupted membership changes on the leader, record the format level in the data directory, and
//! quarantine the directory if its content is found to be wrong.

use super::core::Core;
use super::status::Leadership;
use super::types::TypeConfig;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use ullage_metad_store::{Error, InlineCompaction, run_blocking};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::query;

/// How often the tasks check for an unfinished membership change or a new format level.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The high-water mark can be this far behind after a power cut.
const HIGH_WATER_SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum time between two removals of tombstones. Each one writes an SST file for every column that has changed.
const TOMBSTONE_REMOVAL_INTERVAL: Duration = Duration::from_secs(2);
const TOMBSTONE_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Publishes and counts leader changes, and keeps the members' addresses up to date.
pub(super) async fn watch_leader(core: Arc<Core>, sender: watch::Sender<Leadership>) {
    let mut server = core.server.clone();
    let mut last_leader = None;
    loop {
        let seen = without_contact_time(&server.borrow_and_update());
        if let Some(leads) = core.term_and_leader()
            && last_leader.replace(leads).is_some_and(|before| before != leads)
        {
            core.metrics.leader_changes.inc();
        }
        let (newest, committed) = core.memberships();
        // openraft's heartbeat timer would wake an idle leader that has no followers.
        let is_alone = newest.nodes().count() == 1 && committed.nodes().count() == 1;
        core.raft.runtime_config().tick(!(is_alone && core.leads()));
        if let Some(link) = &core.link {
            link.update_membership(&newest, &committed);
        }
        let now = core.leadership();
        sender.send_if_modified(|published| {
            let changed = *published != now;
            if changed {
                *published = now;
            }
            changed
        });
        while without_contact_time(&server.borrow_and_update()) == seen {
            if server.changed().await.is_err() {
                sender.send_modify(|published| {
                    published.leader = None;
                    published.leads = false;
                });
                return;
            }
        }
    }
}

/// Removes the one field that changes with every message from the leader.
fn without_contact_time(server: &RaftServerMetrics<TypeConfig>) -> RaftServerMetrics<TypeConfig> {
    let mut server = server.clone();
    server.last_leader_contact = None;
    server
}

/// Finishes interrupted membership changes while this node is the leader.
pub(super) async fn finish_membership_changes(core: Arc<Core>) {
    let mut server = core.server.clone();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        drop(server.borrow_and_update());
        if !core.leads() || core.membership().get_joint_config().len() < 2 {
            if server.changed().await.is_err() {
                return;
            }
            continue;
        }
        if let Err(error) = core.finish_change().await {
            tracing::info!(%error, "cannot finish an interrupted membership change yet; retrying");
        }
    }
}

/// Records a raised format level in the data directory, so that a release that does not support it rejects
/// the directory before writing to it.
pub(super) async fn mark_format(core: Arc<Core>) {
    let mut marked = 0;
    while marked < FORMAT_LEVEL {
        let row = query::cluster(&**core.states.current());
        let level = row.ok().flatten().map_or(0, |row| row.format_level);
        if level > marked {
            let data = Arc::clone(&core.data);
            let result = run_blocking(data.blocks(), move || data.raise_format(level)).await;
            match result.and_then(|result| result) {
                Ok(()) => marked = level,
                Err(error) => {
                    tracing::warn!(%error, "cannot record the format level in the data directory; retrying")
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Stops this replica permanently and quarantines its data directory once its state is found to be diverged
/// or corrupt.
pub(super) async fn quarantine_on_failure(core: Arc<Core>) {
    let reason = core.health.wait_untrusted().await;
    tracing::error!(
        reason,
        node = format!("{:016x}", core.me.node),
        "this replica's data cannot be trusted; stopping it and quarantining its data directory"
    );
    core.quarantine(&reason).await;
    if let Err(error) = core.raft.shutdown().await {
        tracing::error!(%error, "the Raft task did not shut down cleanly");
    }
}

/// Keeps the high-water mark durable.
pub(super) async fn sync_high_water(core: Arc<Core>) {
    loop {
        core.data.high_water().changed().await;
        tokio::time::sleep(HIGH_WATER_SYNC_INTERVAL).await;
        let high_water = Arc::clone(core.data.high_water());
        if let Err(error) = run_blocking(core.data.blocks(), move || high_water.sync())
            .await
            .flatten()
        {
            // An older mark is still valid, and the next commit rewrites the whole record.
            tracing::error!(%error, "cannot sync the high-water mark of the Raft log; check the disk");
        }
    }
}

/// Keeps scans of the state fast after deletions, and frees the space of deleted inline objects.
pub(super) async fn remove_tombstones(core: Arc<Core>) {
    let mut inline = InlineCompaction::default();
    let mut space = core.config.space.clone();
    loop {
        let due = core.states.current().tombstone_check_due();
        // The timeout covers a state that a snapshot has replaced. With less free space, a compaction can become due.
        tokio::select! {
            biased;
            _ = tokio::time::timeout(TOMBSTONE_CHECK_INTERVAL_MAX, due) => (),
            Ok(()) = space.changed() => (),
        }
        // A shutdown waits for this reference.
        let states = Arc::clone(&core.states);
        let space = *space.borrow_and_update();
        let remove = move || {
            let state = states.current();
            let has_removed = state.remove_tombstones_if_needed()?;
            let has_compacted = inline.run_if_due(&state, space)?;
            Ok::<_, Error>((has_removed || has_compacted).then_some(inline))
        };
        match run_blocking(core.states.blocks(), remove).await.flatten() {
            Ok(None) => continue,
            Ok(Some(compaction)) => inline = compaction,
            Err(error) => {
                tracing::error!(%error, "cannot remove tombstones from the state database; check the disk")
            }
        }
        tokio::time::sleep(TOMBSTONE_REMOVAL_INTERVAL).await;
    }
}

impl Core {
    /// Durably marks the data directory as quarantined.
    pub(super) async fn quarantine(&self, reason: &str) {
        let (data, reason) = (Arc::clone(&self.data), reason.to_owned());
        let result = run_blocking(self.data.blocks(), move || data.quarantine(&reason)).await;
        if let Err(error) = result.and_then(|result| result) {
            tracing::error!(%error, "cannot quarantine the data directory");
        }
    }
}
