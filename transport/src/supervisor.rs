//! Supervision of a service's background tasks.
//!
//! tokio catches a task's panic and keeps the process running, so a service could lose its session renewal or
//! its chunk server and still pass its liveness check. A [`Supervisor`] records the first panic, and the
//! service fails its liveness check or shuts down. The task is not restarted, because it may have left shared
//! state half updated. A task that returns or is aborted has not failed.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::SetOnce;
use tokio::task::JoinSet;

/// The panic of a supervised task.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the background task \"{task}\" panicked: {message}")]
pub struct TaskFailure {
    task: String,
    message: String,
}

/// Owns tasks that stop together. Dropping it aborts them.
#[derive(Debug, Default)]
pub struct Supervisor {
    failure: Arc<SetOnce<TaskFailure>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Supervisor {
    /// Returns a supervisor for tasks that stop at another time. Each of the two reports the failures of both.
    #[must_use]
    pub fn sibling(&self) -> Self {
        Self {
            failure: Arc::clone(&self.failure),
            tasks: Mutex::default(),
        }
    }

    /// Starts `work` on the current runtime.
    pub fn spawn(&self, name: &str, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(name, Box::pin(work));
    }

    fn spawn_boxed(&self, name: &str, work: BoxFuture<'static, ()>) {
        self.tasks.lock().spawn(self.supervise(name, work));
    }

    /// Starts `work` without owning it, so it is neither aborted nor joined. Use this for tasks that start on
    /// demand, because [`Supervisor::spawn`] keeps each finished task in memory until it is joined.
    pub fn spawn_detached(&self, name: &str, work: BoxFuture<'static, ()>) {
        tokio::spawn(self.supervise(name, work));
    }

    /// Wraps work that the caller runs itself, for example on a thread of its own.
    pub fn supervise(&self, name: &str, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let task = name.to_owned();
        let first_failure = Arc::clone(&self.failure);
        Box::pin(async move {
            let Err(panic) = AssertUnwindSafe(work).catch_unwind().await else {
                return;
            };
            let formatted = panic.downcast_ref::<String>().map(String::as_str);
            let message = formatted.or(panic.downcast_ref::<&str>().copied());
            let message = message.unwrap_or("no message").to_owned();
            let failure = TaskFailure { task, message };
            tracing::error!("{failure}; restart the service, and report this bug");
            // Later failures are only logged, because they often follow from the first.
            let _ = first_failure.set(failure);
        })
    }

    /// Returns the first failure, if a task has failed.
    #[must_use]
    pub fn failure(&self) -> Option<&TaskFailure> {
        self.failure.get()
    }

    /// Waits for the first failure.
    pub async fn failed(&self) -> TaskFailure {
        self.failure.wait().await.clone()
    }

    /// Cancels the tasks without waiting for them.
    pub fn abort(&self) {
        self.tasks.lock().abort_all();
    }

    /// Waits until the tasks have ended and dropped everything that they hold.
    pub async fn join(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        while tasks.join_next().await.is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::Supervisor;

    #[tokio::test]
    async fn reports_first_panic_of_sibling_but_no_return_or_abort() {
        let tasks = Supervisor::default();
        tasks.spawn("returns", async {});
        tasks.join().await;
        tasks.spawn("is aborted", std::future::pending());
        tasks.abort();
        tasks.join().await;
        assert_eq!(tasks.failure(), None);

        let sibling = tasks.sibling();
        for name in ["first", "second"] {
            sibling.spawn(name, async move { panic!("{name} bug") });
            sibling.join().await;
        }
        let failure = tasks.failure().unwrap().to_string();
        assert_eq!(failure, "the background task \"first\" panicked: first bug");
    }
}
