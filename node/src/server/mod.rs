//! `ullage node`: a gateway, vendor agents and, optionally, a metadata node in one process.
//!
//! The services keep their own ports and certificates, so the rest of a cluster cannot distinguish them from separate
//! processes. Only calls within the process bypass the network. The admin port serves the metrics of all services.
//!
//! A start has three steps. [`Checked::new`] compares the settings with the secret file, the data directory and the disks.
//! [`Checked::open`] locks and prepares the data directory. [`Node::run`] starts all services at once, because each waits for the others
//! anyway. A damaged metadata replica does not stop the node: it is rebuilt while the other services keep running.
//!
//! A standalone store is a [`preset`] of the node, and shares the last step.

pub(crate) mod address;
mod cluster_ca;
mod disk_setting;
mod disks;
mod layout;
mod lost_secret;
mod main_vendor;
pub mod preset;
mod preview;
mod protection;
mod restore;
mod root_keys;
pub mod settings;
mod start;
mod vendor_directory;
mod vendor_port;

use crate::BadConfiguration;
use crate::secrets::{create_for_node, read_keks};
use crate::services::signals;
use anyhow::bail;
use disks::{Roster, Survey};
use settings::NodeConfig;
use start::{Parts, serve};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_files::directory_lock::DirectoryLock;
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_model::health::HealthReport;
use ullage_protocol::protection::ProtectionReport;
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::secret_file;
use ullage_vendor_agent::{Config as AgentConfig, DeviceConfig};

/// What the operator should see during a start.
pub enum Notice<'a> {
    /// This is reported at once, because the file remains even if the start fails later.
    SecretCreated(&'a Path),
    Starting {
        config: &'a NodeConfig,
        /// The vendors of a former standalone store.
        former: &'a [AgentConfig],
    },
    /// The layout of a node with disks is known.
    Protection(ProtectionReport, HealthReport),
}

pub type Notify = fn(Notice<'_>);
/// Reads the `--device` settings again.
pub type LoadDevices = Arc<dyn Fn() -> anyhow::Result<Vec<DeviceConfig>> + Send + Sync>;

/// What the operator wants instead of a normal start. Neither initialises a disk or waits for one.
#[derive(Clone, Copy, Debug)]
pub struct Intent {
    pub checks_only: bool,
    pub recovers: bool,
}

/// Settings that agree with what is on the machine.
pub struct Checked {
    config: NodeConfig,
    /// `None` if the secret file has to be created.
    cas: Option<ClusterCas>,
    survey: Option<Survey>,
    /// Evidence of an existing store, beside which no new one may be created.
    cluster_data: Option<PathBuf>,
}

impl Checked {
    /// Returns `None` if a signal ends the wait for the first disk.
    pub fn new(mut config: NodeConfig, intent: Intent) -> anyhow::Result<Option<Self>> {
        if config.secret_file.starts_with(&config.data) && !intent.checks_only {
            crate::data_directory::revoke_group_access(&config.secret_file)?;
        }
        if !intent.checks_only {
            lost_secret::recover(&config.secret_file, &config.data, &config.disk_paths())?;
        }
        let cas =
            match layout::needs_new_secret(&config)? && !intent.recovers {
                true => None,
                false => Some(load_secrets(&mut config).map_err(|error| {
                    lost_secret::explain(&config.secret_file, &config.disk_paths(), error)
                })?),
            };
        if cas.is_none() {
            root_keys::chosen()?;
        }
        config
            .gateway
            .check_files()
            .map_err(|error| BadConfiguration(error.to_string()))?;
        layout::check(&config)?;
        let survey = if config.disks.is_empty() {
            None
        } else if intent.checks_only || intent.recovers {
            Some(Survey::read(&config, cas.as_ref())?)
        } else {
            let Some(survey) = Survey::prepare(&config, cas.as_ref())? else {
                return Ok(None);
            };
            Some(survey)
        };
        if let Some(name) = survey.as_ref().and_then(|it| it.previous_name(&config)) {
            config.set_default_name(name);
        }
        if config.restores {
            restore::recover_vendor(&mut config)?;
        }
        let disk_data = survey.as_ref().and_then(|it| it.evidence(&config));
        if let Some(cas) = &cas {
            cluster_ca::configure_vendor(&mut config, cas)?;
        }
        let cluster_data = layout::cluster_data(&config, disk_data)?;
        Ok(Some(Self {
            config,
            cas,
            survey,
            cluster_data,
        }))
    }

    pub fn open(self, notify: Notify) -> anyhow::Result<Node> {
        let Self {
            mut config,
            cas,
            survey,
            cluster_data,
        } = self;
        let lock = layout::open(&config)?;
        let cas = match cas {
            Some(cas) => cas,
            None => {
                create_for_node(&config.secret_file, root_keys::chosen()?)?;
                notify(Notice::SecretCreated(&config.secret_file));
                load_secrets(&mut config)?
            }
        };
        root_keys::record_check(&config)?;
        let devices = restore::devices(&config, survey.as_ref())?;
        restore::report_backups(&config, &devices);
        let roster = survey
            .map(|survey| Roster::open(&config, &cas, &survey))
            .transpose()?;
        let surroundings = layout::surroundings(&config, &cas, cluster_data, roster.as_ref(), devices)?;
        let parts = Parts {
            config,
            surroundings,
            roster,
            store: None,
        };
        Ok(Node { parts, _lock: lock })
    }
}

/// A node whose data directory is locked and ready.
pub struct Node {
    parts: Parts,
    _lock: DirectoryLock,
}

impl Node {
    /// Describes the node's metadata replica, if it is one of the peers.
    pub fn replica(&self) -> Option<(&MetadFile, &Surroundings)> {
        Some((self.parts.config.metad.as_ref()?, &self.parts.surroundings))
    }

    /// Serves until a signal arrives or a service fails.
    pub fn run(self, load_devices: LoadDevices, notify: Notify) -> anyhow::Result<()> {
        // Raft has its own threads, so that its heartbeats do not queue behind encryption and hashing.
        let metad_runtime = crate::runtime::start()?;
        let result =
            signals::serve(|stop| serve(self.parts, load_devices, notify, metad_runtime.handle(), stop));
        metad_runtime.shutdown_timeout(crate::runtime::EXIT_TIMEOUT);
        result
    }
}

fn load_secrets(config: &mut NodeConfig) -> anyhow::Result<ClusterCas> {
    let cas = check_secrets(&config.secret_file)?;
    let root = root_keys::load(config)?;
    config.gateway.root_access_key = Some(root.access_key);
    config.gateway.root_secret_key = Some(root.secret_key.into());
    Ok(cas)
}

/// Validates the keys before the data directory is changed.
fn check_secrets(file: &Path) -> anyhow::Result<ClusterCas> {
    let invalid = |reason: String| BadConfiguration(format!("--secret-file {reason}"));
    if !file.is_dir() && !secret_file::is_combined(&secret_file::read(file).map_err(invalid)?) {
        bail!(invalid(format!(
            "{}: the secret file of a node has lines of the form NAME = VALUE with the lower-case names {}, but this file has \
             none. {}",
            file.display(),
            secret_file::NAMES.join(", "),
            secret_file::REPAIR_ADVICE
        )));
    }
    let cas = ClusterCas::read(file).map_err(|TrustError::Unusable { reason, .. }| {
        invalid(format!("{reason} (while reading cluster_secret)"))
    })?;
    secret_file::read_key(file, "join_key")
        .map_err(|reason| invalid(format!("{reason} (while reading join_key)")))?;
    read_keks(file)?;
    Ok(cas)
}
