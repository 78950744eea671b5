//! Runs an agent as a network service on a [`Host`], with its credentials and background tasks. The file covers
//! startup, normal operation and shutdown, in that order.

mod host;
mod local_peers;
mod roster;
mod startup;

pub use host::{Host, Media};

use crate::agent::Agent;
use crate::config::{Config, DeviceConfig};
use crate::data_path::SharedMemory;
use crate::data_path::traffic::record_usage;
use crate::environment::RunEnvironment;
use crate::error::AgentError;
use crate::http;
use crate::membership::extension::extend_when_expiring;
use crate::membership::readmission::rejoin_when_unknown;
use crate::membership::renewal::{persist_metad_addresses, renew_certificate_forever};
use crate::show::serve_listing_socket;
use crate::workers::Workers;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use host::HostState;
use prometheus::Registry;
use roster::RosterEntry;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;
use ullage_transport::reverse::Dialer;
use ullage_transport::server::{Endpoint, ServerLimits, serve};
use ullage_transport::supervisor::Supervisor;

/// How long in-flight chunks may take to finish during shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the agent until `stop` is cancelled. The agent then keeps serving while it waits for the leader to
/// approve the shutdown. After that it rejects new chunks, finishes those in flight and flushes everything to
/// disk.
///
/// # Errors
/// Fails if the configuration is invalid, an address or the data directory cannot be used, or the cluster
/// rejects this vendor.
pub fn run(
    config: Config,
    environment: RunEnvironment,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), AgentError>> {
    Box::pin(async move {
        match Service::start(config, environment, stop).await {
            Ok(service) => service.wait().await,
            Err(AgentError::Stopped) => Ok(()),
            Err(error) => Err(error),
        }
    })
}

/// A running agent.
pub struct Service {
    agent: Arc<Agent>,
    host: Arc<HostState>,
    listed: RosterEntry,
    serving: Supervisor,
    running: Supervisor,
    /// The errors with which tasks of `running` have ended.
    errors: mpsc::UnboundedReceiver<AgentError>,
    /// Cancelled by the caller to request a graceful shutdown.
    shutdown: CancellationToken,
    /// Cancelled to stop the servers immediately.
    stop: CancellationToken,
    stop_agent: watch::Sender<bool>,
}

impl Service {
    /// Binds the listeners, opens the data directory, enrols if necessary, opens the devices and starts
    /// serving. Chunks are rejected until the metadata service has responded.
    ///
    /// # Errors
    /// The same as [`run`], or [`AgentError::Stopped`] if `shutdown` is cancelled during startup.
    pub fn start(
        config: Config,
        mut environment: RunEnvironment,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self, AgentError>> {
        Box::pin(async move {
            let new_devices = environment.new_devices.take();
            let (host, inbound) = HostState::bind(
                &config,
                environment,
                SharedMemory::default(),
                Agent::accepts_reads,
            )
            .await?;
            let media = Media::of(&host.environment);
            let mut service = Self::start_on(host, media, config, new_devices, shutdown).await?;
            service.host.accept(inbound);
            // The host stops with its only agent.
            service.stop = service.host.stop.clone();
            Ok(service)
        })
    }

    fn start_on(
        host: Arc<HostState>,
        media: Media,
        mut config: Config,
        new_devices: Option<watch::Receiver<Vec<DeviceConfig>>>,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self, AgentError>> {
        Box::pin(async move {
            config.outbound_only = host.advertise.is_none();
            config.advertise = host.advertise.clone().unwrap_or_default();
            let is_default = config.disk.is_none();
            let stop = host.stop.child_token();
            let registry = Registry::new();
            let listed = host.roster.add(config.disk.clone(), registry.clone());
            let mut opening = startup::enrol_and_open(&host, media, config, registry, &stop).boxed();
            let Some(enrolled) = shutdown.run_until_cancelled(&mut opening).await else {
                stop.cancel();
                // Only a disk is started again in this process. For other agents, a hung file system would delay the exit.
                if is_default {
                    return Err(AgentError::Stopped);
                }
                match opening.await.map(|enrolled| enrolled.agent) {
                    Ok(agent) => agent.release().await,
                    Err(error) => tracing::debug!(%error, "the vendor was stopped during its start"),
                }
                return Err(AgentError::Stopped);
            };
            drop(opening);
            let enrolled = enrolled?;
            let agent = enrolled.agent;
            listed.set_opened(Arc::clone(&agent), Arc::clone(&enrolled.cookies));
            let running = Supervisor::default();
            let wall = Arc::clone(&host.environment.wall);
            let traffic = &agent.data_path.traffic;
            // The traffic of a shared port cannot be attributed to its disks.
            if is_default && !agent.config.is_read_only {
                let storage = Arc::clone(&agent.storage);
                let meter = Arc::clone(&host.meter);
                let recording = record_usage(
                    Arc::clone(traffic),
                    storage,
                    meter,
                    Arc::clone(&wall),
                    stop.clone(),
                );
                running.spawn("traffic meter", recording);
            }
            let router = http::api(Arc::clone(&agent), enrolled.cookies).into_router();
            let mut limits = server_limits();
            limits.stream_window_bytes = traffic.receive_window(limits.stream_window_bytes);
            let credentials = enrolled.credentials.clone();
            let server = if agent.config.outbound_only {
                let dialer = Box::new(Dialer::start(enrolled.dialer));
                serve(dialer, credentials, router, limits, stop.clone())
            } else {
                let endpoint = Endpoint::new(credentials, router, limits, stop.child_token());
                host.port.serve(endpoint, is_default)
            };
            let serving = running.sibling();
            serving.spawn("chunk server", server);
            let extending = extend_when_expiring(
                enrolled.credentials.clone(),
                enrolled.enroller.clone(),
                Arc::clone(&agent.storage),
                Arc::clone(&wall),
            );
            let spawn = |name: &str, work: BoxFuture<'static, ()>| {
                running.spawn(name, run_until(stop.clone(), work));
            };
            spawn("certificate extension", extending.boxed());
            if !agent.config.is_read_only {
                let known = rejoin_when_unknown(
                    Arc::clone(&agent.membership),
                    enrolled.enroller.clone(),
                    enrolled.credentials.clone(),
                );
                let renewing = renew_certificate_forever(
                    enrolled.credentials,
                    enrolled.enroller,
                    Arc::clone(&agent.storage),
                    wall,
                    stop.clone(),
                );
                running.spawn("certificate renewal", renewing);
                spawn("CA rotation", enrolled.ca_follower.run().boxed());
                spawn("readmission", known.boxed());
                if let Some(new_devices) = new_devices {
                    let applying = apply_device_settings(Arc::clone(&agent), new_devices);
                    spawn("device settings", applying.boxed());
                }
                let saving = persist_metad_addresses(Arc::clone(&agent.membership));
                spawn("metadata addresses", saving.boxed());
                if agent.storage.workers == Workers::Threads {
                    spawn("listing socket", serve_listing_socket(Arc::clone(&agent)).boxed());
                }
            }
            let (failed, errors) = mpsc::unbounded_channel();
            let report = move |result: Result<(), AgentError>| {
                if let Err(error) = result {
                    // The receiver is gone only if the service has been dropped.
                    let _ = failed.send(error);
                }
            };
            running.spawn(
                "removal watch",
                Arc::clone(&agent).watch_removal(stop.clone()).map(report.clone()),
            );
            let (stop_agent, ending) = watch::channel(false);
            running.spawn(
                "heartbeats and maintenance",
                Arc::clone(&agent).run(ending).map(report).in_current_span(),
            );
            Ok(Self {
                agent,
                host,
                listed,
                serving,
                running,
                errors,
                shutdown,
                stop,
                stop_agent,
            })
        })
    }

    #[must_use]
    pub fn agent(&self) -> &Arc<Agent> {
        &self.agent
    }

    /// Returns the address at which other services reach the agent. It is unspecified for an outbound-only
    /// agent.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.host.address
    }

    /// Returns the address of the health and metrics endpoints.
    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        self.host.admin_address
    }

    /// Waits until a shutdown is requested or the agent fails, and then shuts everything down in order.
    ///
    /// # Errors
    /// Returns the error that stopped the agent or prevented it from flushing its data.
    pub fn wait(mut self) -> BoxFuture<'static, Result<(), AgentError>> {
        Box::pin(async move {
            let failed = tokio::select! {
                biased;
                () = self.shutdown.cancelled() => {
                    tokio::select! {
                        biased;
                        () = self.agent.heartbeats.request_shutdown_approval() => Ok(()),
                        error = first_error(&self.host, &self.running, &mut self.errors) => Err(error),
                    }
                }
                error = first_error(&self.host, &self.running, &mut self.errors) => Err(error),
            };
            self.agent.stop_accepting();
            self.stop.cancel();
            self.serving.join().await;
            self.agent.wait_idle(DRAIN_TIMEOUT).await;
            self.stop_agent.send_replace(true);
            self.running.join().await;
            // Without this, the block would not capture the entry, and the agent would be unlisted while it runs.
            drop(self.listed);
            if self.host.stop.is_cancelled() {
                self.host.tasks.join().await;
            }
            let panicked = self.running.failure().cloned().map(AgentError::from);
            failed.and(self.errors.try_recv().ok().or(panicked).map_or(Ok(()), Err))
        })
    }
}

fn server_limits() -> ServerLimits {
    ServerLimits {
        drain: DRAIN_TIMEOUT,
        ..ServerLimits::default()
    }
}

/// Applies the device settings whenever the configuration is reloaded.
async fn apply_device_settings(agent: Arc<Agent>, mut new_devices: watch::Receiver<Vec<DeviceConfig>>) {
    while new_devices.changed().await.is_ok() {
        let devices = new_devices.borrow_and_update().clone();
        match agent.set_devices(devices).await {
            Ok(()) => tracing::info!("applied the reloaded device settings"),
            Err(error) => tracing::error!(%error, "cannot apply the reloaded device settings"),
        }
    }
}

async fn run_until(stop: CancellationToken, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = work => {}
        () = stop.cancelled() => {}
    }
}

/// Waits until a task returns an error or panics.
async fn first_error(
    host: &HostState,
    tasks: &Supervisor,
    errors: &mut mpsc::UnboundedReceiver<AgentError>,
) -> AgentError {
    tokio::select! {
        biased;
        Some(error) = errors.recv() => error,
        failure = tasks.failed() => failure.into(),
        failure = host.tasks.failed() => failure.into(),
    }
}
