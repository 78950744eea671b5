//! Fair shares of a listener's connections.
//!
//! A connection belongs to the caller of its latest request, because a proxy sends the requests of many
//! users over one connection. Callers together get seven eighths of the listener's limit. The rest holds the
//! reserve of [`Shares`], and lets the listener keep accepting, without which it could not find out who is
//! waiting. While connections are short, those of a user above its share are closed after their response,
//! and its slow transfers are aborted.

use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_gateway_core::tenant::Shares;
use ullage_model::ids::UserId;

#[derive(Clone, Debug)]
pub(crate) struct ConnectionShares {
    claimed: Arc<Mutex<Shares>>,
    /// The number of open connections, including those without a caller.
    open: Arc<AtomicU64>,
    capacity: u64,
}

struct Connection {
    shares: ConnectionShares,
    user: Cell<Option<UserId>>,
    must_close: Cell<bool>,
}

tokio::task_local! {
    static CONNECTION: Connection;
}

impl ConnectionShares {
    pub(crate) fn new(connections_max: usize) -> Self {
        let capacity = connections_max as u64 * 7 / 8;
        Self {
            claimed: Arc::new(Mutex::new(Shares::new(capacity))),
            open: Arc::default(),
            capacity,
        }
    }

    /// Runs `serve`, which serves the requests of one connection.
    pub(crate) fn scope<F: Future>(self, serve: F) -> impl Future<Output = F::Output> {
        self.open.fetch_add(1, Ordering::Relaxed);
        let connection = Connection {
            shares: self,
            user: Cell::new(None),
            must_close: Cell::new(false),
        };
        CONNECTION.scope(connection, serve)
    }
}

/// Assigns the current connection, if there is one, to `user`. Returns false if the request must be rejected.
pub(crate) fn claim(user: UserId) -> bool {
    CONNECTION.try_with(|it| it.claim(user)).unwrap_or(true)
}

/// Returns whether the current connection must be closed after its response.
pub(crate) fn must_close() -> bool {
    CONNECTION.try_with(|it| it.must_close.get()).unwrap_or(false)
}

/// Returns whether a slow transfer on the current connection must end: connections are short, and its caller is
/// unknown or has used its share.
pub(crate) fn must_yield() -> bool {
    CONNECTION.try_with(Connection::must_yield).unwrap_or(false)
}

impl Connection {
    fn must_yield(&self) -> bool {
        let shares = self.shares.claimed.lock();
        let has_its_share = |user| shares.held(user) >= shares.share(user);
        self.shares.open.load(Ordering::Relaxed) >= self.shares.capacity
            && self.user.get().is_none_or(has_its_share)
    }

    fn claim(&self, user: UserId) -> bool {
        let mut shares = self.shares.claimed.lock();
        if self.user.get() != Some(user) {
            if let Some(previous) = self.user.take() {
                shares.release(previous, 1);
            }
            if !shares.fits(user, 1) {
                self.must_close.set(true);
                return false;
            }
            shares.take(user, 1);
        }
        self.user.set(Some(user));
        self.must_close
            .set(shares.free() == 0 && shares.held(user) > shares.share(user));
        true
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shares.open.fetch_sub(1, Ordering::Relaxed);
        if let Some(user) = self.user.get() {
            self.shares.claimed.lock().release(user, 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn user_above_its_share_cannot_take_over_a_connection_of_the_reserve() {
        let (heavy, light) = (UserId(7), UserId(8));
        let shares = ConnectionShares::new(800);
        shares.claimed.lock().take(heavy, 700);
        let claims = shares.scope(async { (claim(light), claim(heavy), must_close()) });
        assert_eq!(claims.await, (true, false, true));
    }
}
