//! The services of one process, and the order in which they stop.
//!
//! Each [`Stage`] needs the later ones in order to finish, so they stop one after the other. If a service fails, all are stopped, so that a
//! service manager restarts the whole process.

use anyhow::Context as _;
use std::collections::BTreeMap;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The stages, in the order in which they stop.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Finishes its requests, and returns its leased space.
    Gateway,
    /// The leader backs up the gateway's last writes while the vendors still run.
    LastBackup,
    /// They need the metadata service to approve their shutdown.
    Vendors,
    Metadata,
}

pub(crate) struct Services {
    /// Cancelled by a signal or by a failure.
    stop: CancellationToken,
    stages: BTreeMap<Stage, Tasks>,
}

#[derive(Default)]
struct Tasks {
    stop: CancellationToken,
    running: JoinSet<anyhow::Result<()>>,
}

impl Services {
    pub(crate) fn new(stop: CancellationToken) -> Self {
        Self {
            stop,
            stages: BTreeMap::new(),
        }
    }

    /// Starts `service`, which must end once the token that it is given has been cancelled.
    pub(crate) fn start<F>(&mut self, stage: Stage, service: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        self.start_on(&Handle::current(), stage, service);
    }

    pub(crate) fn start_on<F>(
        &mut self,
        runtime: &Handle,
        stage: Stage,
        service: impl FnOnce(CancellationToken) -> F,
    ) where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        let tasks = self.stages.entry(stage).or_default();
        let service = Box::pin(service(tasks.stop.clone()));
        // The guard also covers a panic.
        let guard = self.stop.clone().drop_guard();
        let supervised = async move {
            service.await.inspect_err(|error| {
                tracing::error!("shutting down: {}", crate::format_error_chain(error))
            })?;
            guard.disarm();
            Ok(())
        };
        tasks.running.spawn_on(supervised, runtime);
    }

    /// Waits for a signal or a failure, and then stops all services. Returns the first error in the order of the stages.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        self.stop.cancelled().await;
        let mut result = Ok(());
        for mut tasks in self.stages.into_values() {
            tasks.stop.cancel();
            while let Some(ended) = tasks.running.join_next().await {
                result = result.and(ended.context("a service panicked").flatten());
            }
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::{CancellationToken, Services, Stage};
    use parking_lot::Mutex;
    use std::sync::Arc;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn a_failure_stops_each_stage_only_after_the_previous_one_has_ended() {
        let order = [Stage::Gateway, Stage::LastBackup, Stage::Vendors, Stage::Metadata];
        let ended = Arc::new(Mutex::new(Vec::new()));
        let mut services = Services::new(CancellationToken::new());
        // Later stages stop faster, so they would end first if all were stopped at once.
        for (stage, seconds) in order.into_iter().rev().zip(1..) {
            let ended = Arc::clone(&ended);
            services.start(stage, |stop| async move {
                stop.cancelled().await;
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                ended.lock().push(stage);
                Ok(())
            });
        }
        services.start(Stage::Vendors, |_| async { anyhow::bail!("the vendor failed") });
        let error = services.run().await.expect_err("the failure is returned");
        assert_eq!(error.to_string(), "the vendor failed");
        assert!(*ended.lock() == order);
    }
}
