//! Opens an agent's data directory, obtains its credentials and opens its devices.
//!
//! A stop cancels the steps that wait for the network, but a disk waits for those that access files. If its start fails or is
//! stopped, it has therefore released its lock and its files when it returns, except for those that a hung call holds.

use super::host::{HostState, Media};
use super::local_peers::LocalPeers;
use crate::agent::{Agent, OpenFiles};
use crate::config::Config;
use crate::environment::{Environment, Randomness, random_u64, send_typed};
use crate::error::AgentError;
use crate::membership::ca_rotation::CaFollower;
use crate::membership::enrol::{Enroller, EnrolmentResult, EnrolmentState};
use crate::membership::extension::wait_for_restore;
use crate::metrics::NetworkMetrics;
use crate::network::probe::Cookies;
use crate::network::{NetworkMetad, NetworkPeers};
use crate::storage::device::clone_marker;
use crate::storage::device::data_dir::DataDir;
use crate::storage::device::mounts::Mounts;
use crate::storage::{disk_opening, opening};
use crate::workers::Workers;
use prometheus::Registry;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_protocol::calls;
use ullage_protocol::registration::AgentInstance;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::expiry;
use ullage_transport::identity::Identity;
use ullage_transport::reverse::DialerParts;

const INDEXING_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// An opened agent that is enrolled in the cluster.
pub(super) struct EnrolledAgent {
    pub(super) agent: Arc<Agent>,
    pub(super) credentials: Credentials,
    pub(super) enroller: Enroller,
    pub(super) dialer: DialerParts,
    pub(super) ca_follower: CaFollower,
    pub(super) cookies: Arc<Cookies>,
}

pub(super) async fn enrol_and_open(
    host: &HostState,
    media: Media,
    config: Config,
    registry: Registry,
    stop: &CancellationToken,
) -> Result<EnrolledAgent, AgentError> {
    let environment = &host.environment;
    let workers = environment.workers;
    let mut files = host
        .open_files
        .lock()
        .entry(config.data.clone())
        .or_default()
        .clone();
    files.mounts = files.mounts.until(stop.clone());
    let opening = {
        let config = config.clone();
        let files = files.clone();
        let random = Arc::clone(&environment.random);
        move || open_data_dir(&config, &files, &random)
    };
    let mut data_dir = workers.blocking(opening).await??;
    if config.is_read_only && data_dir.credentials()?.is_none() {
        tracing::warn!(
            vendor = config.name,
            "this vendor has no certificate yet, so its copies cannot be read until the restore is accepted"
        );
        stop.cancelled().await;
        return Err(AgentError::Stopped);
    }
    let network = Arc::clone(&environment.network);
    let reading = Box::pin(EnrolmentState::read(
        &config,
        &data_dir,
        Arc::clone(&network),
        &environment.wall,
    ));
    let entry = stop
        .run_until_cancelled(reading)
        .await
        .ok_or(AgentError::Stopped)??;
    let key = data_dir.key().clone();
    let enroller = entry.enroller(&config, key, network, &environment.wall, &environment.random)?;
    let mut addresses = entry.addresses.clone();
    let enrolling = Box::pin(async {
        if !config.is_read_only {
            return entry.credentials(&enroller, &environment.wall).await;
        }
        match entry.valid_credentials(&environment.wall) {
            Some(valid) => Ok((valid, None)),
            None => std::future::pending().await,
        }
    });
    let extending = Box::pin(wait_for_restore(&enroller, data_dir.credentials()?));
    let (credentials, new) = tokio::select! {
        biased;
        () = stop.cancelled() => return Err(AgentError::Stopped),
        enrolled = enrolling => enrolled?,
        extended = extending => (extended, None),
    };
    if let Some(enrolled) = new {
        if config.cluster_address.is_none() {
            addresses.extend(enrolled.reply.metad.iter().cloned());
        }
        data_dir = workers
            .blocking(move || persist_enrolment(data_dir, &enrolled))
            .await??;
    }
    let credentials = credentials.with_wall_clock(Arc::clone(&environment.wall));
    enroller.trust_cas_of(&credentials)?;
    expiry::register_credentials_expiry(&registry, "agent", &credentials)?;
    let client = Client::new(
        Arc::clone(&environment.network),
        credentials.clone(),
        ClientLimits::default(),
    );
    let cookies = Arc::new(Cookies::new(
        (environment.random)(),
        Arc::clone(&environment.clock),
    ));
    let random = random_u64(&environment.random);
    let instance = AgentInstance {
        lock_id: data_dir.lock_id()?,
        address: config.characteristics().address,
    };
    // Inode numbers would make a simulation irreproducible.
    let instance = (workers == Workers::Threads).then_some(instance);
    let metad = Arc::new(NetworkMetad::new(client.clone(), addresses, random).with_instance(instance));
    metad.nodes().prefer_direct(environment.direct_metad.clone());
    let enroller = enroller.with_certificate(Arc::clone(&metad));
    let peers = NetworkPeers::new(client);
    let jitter = Arc::clone(&environment.random);
    let dialer = DialerParts {
        network: Arc::clone(&environment.network),
        credentials: credentials.clone(),
        gateways: peers.gateways(),
        random: Box::new(move || random_u64(&jitter)),
        open: NetworkMetrics::register(&registry)?.gateway_connections,
    };
    let parts = Environment {
        clock: Arc::clone(&environment.clock),
        wall: Arc::clone(&environment.wall),
        key_seed: Arc::clone(&environment.random),
        metad: Arc::clone(&metad) as _,
        peers: Arc::new(LocalPeers {
            roster: host.roster.clone(),
            credentials: credentials.clone(),
            network: peers,
        }),
        index: media.index,
        registry,
        devices: media.devices,
        certified_vendor: match credentials.identity() {
            Some(Identity::Vendor(vendor)) => Some(vendor),
            _ => None,
        },
        workers,
    };
    let memory = host.memory.clone();
    // A node reports the progress of its disks itself.
    let is_reported = config.disk.is_none() && !config.is_read_only;
    let reporting = Box::pin(report_indexing(&metad, files.clone()));
    let random = Arc::clone(&environment.random);
    let opening = move || {
        if let Some(device) = config.disk_device() {
            let new = (!config.is_read_only).then(|| random());
            disk_opening::start_generation(&data_dir, device, &files.mounts, new)?;
        }
        Agent::open_in(config, data_dir, parts, memory, files)
    };
    let agent = tokio::select! {
        biased;
        opened = workers.blocking(opening) => opened??,
        never = reporting, if is_reported => match never {},
    };
    let ca_follower = CaFollower {
        name: agent.config.name.clone(),
        metad,
        enroller: enroller.clone(),
        credentials: credentials.clone(),
        storage: Arc::clone(&agent.storage),
        mounts: Mounts::default().until(stop.clone()),
    };
    Ok(EnrolledAgent {
        ca_follower,
        agent,
        credentials,
        enroller,
        dialer,
        cookies,
    })
}

/// An agent sends no heartbeats until its index is complete, which can take longer than the leader waits for it.
async fn report_indexing(metad: &NetworkMetad, files: OpenFiles) -> Infallible {
    loop {
        tokio::time::sleep(INDEXING_REPORT_INTERVAL).await;
        if let Some(indexing) = files.indexing()
            && let Err(error) = send_typed(metad, calls::INDEXING, indexing).await
        {
            tracing::debug!(%error, "cannot report the progress of the indexing; retrying");
        }
    }
}

fn open_data_dir(config: &Config, files: &OpenFiles, random: &Randomness) -> Result<DataDir, AgentError> {
    match config.disk_device() {
        Some(device) if files.is_index_open() => Err(AgentError::Unresponsive(device.to_owned())),
        Some(device) => disk_opening::open_data_dir(config, device, &files.mounts, random()),
        None => {
            clone_marker::check(&config.data)?;
            DataDir::open(&config.data, |known| {
                opening::choose_identity(config, known, || random())
            })
        }
    }
}

/// Persists the result of an enrolment. The cluster and vendor ids are bound first, so that a data directory
/// of another cluster never receives credentials for this one.
fn persist_enrolment(mut data_dir: DataDir, enrolled: &EnrolmentResult) -> Result<DataDir, AgentError> {
    let registered = &enrolled.reply.registered;
    data_dir.bind(registered.cluster, registered.vendor)?;
    data_dir.update_credentials(enrolled.stored.clone())?;
    tracing::info!(vendor = %registered.vendor, cluster = %registered.cluster, "enrolled");
    Ok(data_dir)
}
