//! Fair shares of a listener's connections.
//!
//! A connection belongs to the caller of its latest S3 request, because a proxy sends the requests of many
//! users over one connection. Callers together get seven eighths of the listener's limit. The rest holds the
//! reserve of [`Shares`], and lets the listener keep accepting, without which it could not find out who is
//! waiting. While connections are short, those of a user above its share are closed after their response.

use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::Arc;
use ullage_gateway_core::tenant::Shares;
use ullage_model::ids::UserId;

#[derive(Clone, Debug)]
pub(crate) struct ConnectionShares(Arc<Mutex<Shares>>);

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
        Self(Arc::new(Mutex::new(Shares::new(connections_max as u64 * 7 / 8))))
    }

    /// Runs `serve`, which serves the requests of one connection.
    pub(crate) fn scope<F: Future>(self, serve: F) -> impl Future<Output = F::Output> {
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

impl Connection {
    fn claim(&self, user: UserId) -> bool {
        let mut shares = self.shares.0.lock();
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
        if let Some(user) = self.user.get() {
            self.shares.0.lock().release(user, 1);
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
        shares.0.lock().take(heavy, 700);
        let claims = shares.scope(async { (claim(light), claim(heavy), must_close()) });
        assert_eq!(claims.await, (true, false, true));
    }
}
