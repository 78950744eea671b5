//! A vendor in `DIR/vendors`, in a standalone store or in a node that used to be one. It runs while its directory has files, because an
//! empty one may be an unmounted mount point. A vendor whose key was copied in waits for the next start, because the copy may be incomplete.

use super::preview;
use crate::data_directory::is_vendor_present;
use crate::services::vendor_agent;
use crate::standalone::agents::{Agents, Opened};
use crate::supervisor::{FailureLog, Running, Slot, Starting, Vendor};
use anyhow::Context as _;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use ullage_files::detached::{self, TICK, unless_hung};
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::{AgentError, Config as AgentConfig, Service};

pub(super) struct DirectorySlot {
    config: AgentConfig,
    home: Home,
    log: FailureLog,
    /// [`key_changed_at`] after the last attempt that failed, or the time of that attempt if there was no key.
    key_at_failure: Option<i128>,
    /// The agent for the first attempt, if the start of a standalone store has opened it.
    pub(super) opened: Option<Opened>,
    /// Cancelled when the process continues without that agent.
    pub(super) dropped_out: CancellationToken,
}

/// What the vendor belongs to.
pub(super) enum Home {
    Cluster {
        direct: DirectMetad,
        metrics: NodeMetrics,
    },
    Standalone(Agents),
}

impl DirectorySlot {
    pub(super) fn new(config: AgentConfig, home: Home) -> Self {
        Self {
            config,
            home,
            log: FailureLog::default(),
            key_at_failure: None,
            opened: None,
            dropped_out: CancellationToken::new(),
        }
    }

    async fn until_present(&mut self) {
        self.dropped_out.cancel();
        let directory = &self.config.data;
        let (mut newest_key, mut is_logged) = (self.key_at_failure.take(), false);
        loop {
            let now = file_time_now();
            if !matches!(is_present(directory.clone()).await, Ok(true)) {
                newest_key = Some(now);
            } else if let Some(newest) = newest_key
                && key_changed_at(directory.clone())
                    .await
                    .is_none_or(|time| time > newest)
            {
                if !std::mem::replace(&mut is_logged, true) {
                    let directory = directory.display();
                    tracing::warn!(
                        "the key in {directory} is missing or has changed, as during a copy; restart the store when the copy is complete"
                    );
                }
            } else {
                return;
            }
            sleep(TICK).await;
        }
    }
}

impl Slot for DirectorySlot {
    type Contents = AgentConfig;

    async fn until_ready(&mut self, _retries: u32) -> AgentConfig {
        let mut config = self.config.clone();
        if config.is_read_only {
            config.data = preview::data_directory(&config.data);
            config.device = preview::until_any_exists(&config.device, || self.dropped_out.cancel()).await;
        } else if self.opened.is_none() {
            self.until_present().await;
        }
        config
    }

    fn start(&mut self, config: &AgentConfig, shutdown: CancellationToken) -> anyhow::Result<Starting> {
        let config = config.clone();
        Ok(match &self.home {
            Home::Cluster { direct, metrics } => {
                let mut environment = vendor_agent::environment_in_node(direct.clone(), metrics)?;
                environment.registry = vendor_agent::named_registry(&config.name)?;
                Running::service(Service::start(config, environment, shutdown))
            }
            Home::Standalone(agents) => agents.clone().start(config, self.opened.take(), shutdown),
        })
    }

    async fn until_lost(&self, _: &AgentConfig, vendor: Option<&Vendor>) {
        let directory = &self.config.data;
        let mut check = Box::pin(is_present(directory.clone()));
        loop {
            match unless_hung(&mut check).await {
                Some(Ok(false)) => break,
                None if vendor.is_some_and(|vendor| !vendor.can_serve()) => break,
                None => continue,
                // The agent detects I/O errors itself, and closes the files of its devices.
                Some(_) => sleep(TICK).await,
            }
            check = Box::pin(is_present(directory.clone()));
        }
        if vendor.is_some() {
            tracing::error!(
                "{} is empty, missing or hung; stopping its vendor until it returns",
                directory.display()
            );
        }
    }

    async fn report(&mut self, _: &AgentConfig, error: AgentError, _retries: u32) -> anyhow::Result<()> {
        if self.config.is_read_only {
            self.log.write(&self.config.data, &error);
            self.dropped_out.cancel();
            return Ok(());
        }
        let directory = self.config.data.display();
        match (&self.home, &error) {
            (Home::Standalone(_), AgentError::Removed { .. }) => tracing::warn!(
                %directory,
                "a vendor was removed or revoked; the store runs without it and keeps its files. To use the \
                 space again, stop the store, delete this directory and start the store: a new, empty vendor \
                 replaces it"
            ),
            (Home::Standalone(agents), _) if agents.may_hide_rollback(&error)? => {
                return Err(error).context(format!(
                    "the vendor in {directory} failed; check that this directory is mounted and complete"
                ));
            }
            _ => self.log.write(&self.config.data, &error),
        }
        if let Home::Standalone(agents) = &self.home {
            agents.mark_stopped_offline().await;
        }
        self.dropped_out.cancel();
        let key = unless_hung(key_changed_at(self.config.data.clone())).await;
        self.key_at_failure = Some(key.flatten().unwrap_or_else(file_time_now));
        Ok(())
    }
}

async fn is_present(directory: PathBuf) -> io::Result<bool> {
    detached::run(directory, |directory| Ok(is_vendor_present(directory.to_owned()))).await
}

/// Returns the change time of the vendor's key, in nanoseconds. A mount or a rename of the directory keeps it, whereas no copy can.
async fn key_changed_at(directory: PathBuf) -> Option<i128> {
    let key = detached::run(directory, |directory| directory.join("key").metadata());
    let key = key.await.ok()?;
    Some(i128::from(key.ctime()) * 1_000_000_000 + i128::from(key.ctime_nsec()))
}

/// File times come from a clock that lags by up to a scheduler tick.
fn file_time_now() -> i128 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(Duration::from_millis(20))
        .as_nanos()
        .cast_signed()
}
