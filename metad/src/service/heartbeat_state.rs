//! Provides the confirmed state for heartbeat responses.
//!
//! A large cluster cannot afford a quorum round and several scans for each heartbeat, so its heartbeats share
//! them. A response from a shared state is equivalent to one that the network has delayed by [`SHARED_FOR`].

use crate::leader::heartbeat_state::HeartbeatState;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::query;
use ullage_protocol::metad::MetadError;

const SHARED_FOR: Duration = Duration::from_millis(250);

impl Metad {
    /// Returns the state that heartbeats share, or `None` in a small cluster.
    pub(super) async fn shared_heartbeat_state(
        &self,
        leadership: &Leadership,
    ) -> Result<Option<Arc<HeartbeatState>>, MetadError> {
        if leadership.roster().is_none() {
            return Ok(None);
        }
        let arrived = self.clock().now();
        // A vendor may be calling because it needs the addresses for a lease that was just granted.
        let next_lease = query::counters(&**self.stale())?.map_or(0, |next| next.lease);
        let mut shared = leadership.heartbeat_state.lock().await;
        if let Some((confirmed, state)) = &*shared
            && arrived < *confirmed + SHARED_FOR
            && state.closed.mark.0 >= state.incarnation.epoch.id(next_lease)
        {
            return Ok(Some(Arc::clone(state)));
        }
        let (confirmed, index) = (self.clock().now(), self.group.applied_index());
        let rows = self.confirmed(leadership).await?;
        let mut state = HeartbeatState::read(&rows.snapshot(), leadership)?;
        // The permit is applied to later rows, whose garbage may have readers in sessions that it does not know.
        state.permit.below_index = state.permit.below_index.min(index);
        Ok(Some(Arc::clone(&shared.insert((confirmed, Arc::new(state))).1)))
    }
}
