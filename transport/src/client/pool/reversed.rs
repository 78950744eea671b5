//! Connections that the peer has opened ([`crate::reverse`]). The pool cannot reopen them, so it keeps them
//! while they are idle, and a call that finds none waits briefly for one to arrive.

use super::{CONNECTION_AGE_MAX, Pool, StreamSlot};
use crate::client::{Client, Target};
use crate::network::BoxStream;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use ullage_model::fat::rows::OUTBOUND_ONLY_ADDRESS;

/// How long a call waits for a vendor to connect.
const RECONNECT_WAIT: Duration = Duration::from_secs(2);
/// Calls wait at least until the port has been open for this long: vendors must first learn of it from the
/// leader.
const STARTUP_WAIT: Duration = Duration::from_secs(8);

impl Target {
    /// Whether calls use a connection that the peer has opened.
    #[must_use]
    pub fn is_reversed(&self) -> bool {
        self.address == OUTBOUND_ONLY_ADDRESS
    }
}

impl Client {
    /// Records that a port for reversed connections has just been opened.
    pub(crate) fn expect_reversed_connections(&self) {
        self.pool.port_opened.get_or_init(Instant::now);
    }

    /// Performs the handshakes on `stream`. If they prove the identity that `target` expects, the connection
    /// replaces the previous one, which may be dead because the vendor's address has changed. Calls on the
    /// previous one continue.
    pub(crate) async fn adopt(&self, target: Target, stream: BoxStream) -> Result<(), String> {
        // Any client can claim any ID, so nothing is stored for the ID until the handshake has succeeded.
        let link = self.pool.links.get(&target).unwrap_or_default();
        let connected = self.pool.handshake(&target, stream, Arc::clone(&link)).await?;
        self.pool.links.insert(&target, link);
        let added = self.pool.add_connection(target, Ok(connected), true);
        self.pool.freed.notify_waiters();
        added.map_err(|reason| reason.to_string())
    }

    /// Counts the peers that have a reversed connection on `channel`.
    #[must_use]
    pub fn count_reversed(&self, channel: u8) -> usize {
        let targets = self.pool.targets.lock();
        let reversed = targets
            .iter()
            .filter(|(target, _)| target.is_reversed() && target.channel == channel);
        reversed
            .filter(|(_, entry)| {
                entry
                    .open
                    .iter()
                    .any(|connection| !connection.usage.state.lock().closed)
            })
            .count()
    }

    /// Closes the connections to `target` as soon as their calls have ended.
    pub fn disconnect(&self, target: &Target) {
        self.pool.targets.lock().remove(target);
    }
}

impl Pool {
    /// Like [`Pool::acquire_slot`], for a target that cannot be dialled.
    pub(super) async fn acquire_reversed_slot(
        self: &Arc<Self>,
        target: &Target,
    ) -> Result<StreamSlot, String> {
        let mut deadline = None;
        loop {
            let mut changed = pin!(self.freed.notified());
            changed.as_mut().enable();
            match self.find_reversed_slot(target) {
                Some(Some(slot)) => return Ok(slot),
                Some(None) => changed.await,
                None => {
                    let deadline = *deadline.get_or_insert_with(|| self.reconnect_deadline());
                    if Instant::now() >= deadline || timeout_at(deadline, changed).await.is_err() {
                        return Err("the vendor has no connection to this gateway".to_owned());
                    }
                }
            }
        }
    }

    /// Returns `None` if there is no connection, and `Some(None)` if the connection has no free stream.
    #[expect(clippy::option_option, reason = "used in one place")]
    fn find_reversed_slot(self: &Arc<Self>, target: &Target) -> Option<Option<StreamSlot>> {
        let mut targets = self.targets.lock();
        let open = &mut targets.get_mut(target)?.open;
        open.retain(|connection| {
            !connection.usage.state.lock().closed && connection.since.elapsed() < CONNECTION_AGE_MAX
        });
        let connection = open.last()?;
        let has_free_stream = connection.usage.streams() < self.limits.streams_per_connection;
        Some(has_free_stream.then(|| StreamSlot::on(connection, self)))
    }

    fn reconnect_deadline(&self) -> Instant {
        let now = Instant::now();
        let opened = self.port_opened.get();
        opened.map_or(now, |opened| (now + RECONNECT_WAIT).max(*opened + STARTUP_WAIT))
    }
}
