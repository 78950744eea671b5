//! The tenant that the current task works for: the user whose [`Shares`] it takes, and the [`Throttle`] that
//! limits its rate. It is task-local, so the code between a request's head and the memory budgets need not
//! pass it along. Work outside a [`scope`], such as imports and replication, counts as the root user's.

mod shares;
mod throttle;

pub use shares::Shares;
pub use throttle::Throttle;

use std::cell::RefCell;
use std::sync::Arc;
use ullage_model::ids::UserId;
use ullage_model::namespace::rows::ROOT_USER;

#[derive(Clone, Debug)]
pub struct Tenant {
    pub user: UserId,
    /// `None` if no rate limit applies.
    pub throttle: Option<Arc<Throttle>>,
}

tokio::task_local! {
    static TENANT: RefCell<Tenant>;
}

/// Runs `work` for `user`, without a rate limit, until it calls [`set`].
pub fn scope<F: Future>(user: UserId, work: F) -> impl Future<Output = F::Output> {
    TENANT.scope(RefCell::new(Tenant { user, throttle: None }), work)
}

/// Replaces the tenant of the enclosing [`scope`], if there is one.
pub fn set(tenant: Tenant) {
    TENANT
        .try_with(|it| *it.borrow_mut() = tenant)
        .unwrap_or_default();
}

pub(crate) fn current() -> Tenant {
    TENANT.try_with(|it| it.borrow().clone()).unwrap_or(Tenant {
        user: ROOT_USER,
        throttle: None,
    })
}
