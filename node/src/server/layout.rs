//! The data directory of a node, and the conversion of a standalone store's directory into one.
//!
//! ```text
//! DIR/lock             held while the node runs
//! DIR/endpoint.toml    admin address, region and secret file of the last start, for `ullage admin --data`
//! DIR/gateway/         the gateway's id
//! DIR/metad/           the metadata node, if the node is one of the peers
//! DIR/metad-high-water how far its log was synced, which reveals an older copy of DIR/metad
//! DIR/root-keys-checked  empty; from now on, weak root keys are refused
//! DIR/vendor/          the vendor's key and index
//! DIR/vendor-name      the node's name, which it keeps when the address changes
//! DIR/device/          the default device
//! DIR/disks/ID/        the key and index of a disk's vendor
//! DIR/disk-paths       the disk that was last seen at each --disk path
//! DIR/preview-vendors/ the indexes of DIR/vendors during the preview of a restore
//! DIR/standalone.toml  only in a former standalone store: its store.toml
//! DIR/vendors/vN/      only in a former standalone store: its vendors
//! ```
//!
//! A standalone store is already a Raft group with one member, and its vendors are registered by their keys, so no data is
//! converted. Renaming `store.toml` is the only step. It stops every release of `ullage standalone` from opening the directory.

use super::address::{METAD, STANDALONE_VENDORS};
use super::disks::{INDEXES, Roster};
use super::settings::NodeConfig;
use crate::backups::local;
use crate::data_directory::{
    HIGH_WATER_FILE, create_directories, has_files, lock, may_have_files, reject_foreign_files, replace,
    sync_parent,
};
use crate::endpoint;
use crate::secrets::read_keks;
use crate::services::metad::new_store;
use crate::standalone::{StoreTopology, reject_lost_store};
use crate::{BadConfiguration, text_file};
use anyhow::{Context as _, bail};
use std::path::{Path, PathBuf};
use ullage_files::directory_lock::DirectoryLock;
use ullage_metad::backup::vendors::secret_keys;
use ullage_metad::config::Surroundings;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_vendor_agent::{Config as AgentConfig, DeviceConfig};

const STORE_FILE: &str = "store.toml";
const CONVERTED_STORE_FILE: &str = "standalone.toml";
const NAME_FILE: &str = "vendor-name";

/// Returns the name under which the vendor in `root` last started, if it has enrolled. A name that followed the address would collide
/// when two nodes swap addresses, and would change the default zone.
pub(super) fn vendor_name(root: &Path) -> anyhow::Result<Option<String>> {
    let file = root.join(NAME_FILE);
    if !file.exists() || !(root.join("vendor/credentials").exists() || has_files(&root.join(INDEXES))) {
        return Ok(None);
    }
    let name =
        text_file::read(&file).with_context(|| format!("cannot read {}; set --name", file.display()))?;
    Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty()))
}

pub(super) fn has_run_as_node(root: &Path) -> bool {
    has_files(&root.join("gateway"))
}

/// Returns whether the node has to create its secret file. The caller must also check that no disk has data.
pub(super) fn needs_new_secret(config: &NodeConfig) -> Result<bool, BadConfiguration> {
    let is_missing = config
        .secret_file
        .symlink_metadata()
        .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound);
    if !is_missing || config.has_peers || config.restores {
        return Ok(false);
    }
    let is_used = ["gateway", "metad", INDEXES, STORE_FILE, HIGH_WATER_FILE]
        .iter()
        .any(|name| has_files(&config.data.join(name)));
    match is_used
        .then(|| config.data.clone())
        .or_else(|| vendor_data(config))
    {
        Some(path) => Err(secret_is_missing(config, &path)),
        None => Ok(true),
    }
}

pub(super) fn secret_is_missing(config: &NodeConfig, evidence: &Path) -> BadConfiguration {
    let advice = match config.data.join(STORE_FILE).exists() {
        true => conversion_advice(&config.data),
        false => {
            "correct the path, or restore the file from your copy, because a new one cannot decrypt the data"
                .to_owned()
        }
    };
    let shares = super::lost_secret::advice(&config.secret_file, &config.disk_paths());
    BadConfiguration(format!(
        "--secret-file {}: the file does not exist, but {} has data of a store\nWhat to do: {advice}{shares}",
        ullage_model::parse_error::secret_path(&config.secret_file),
        evidence.display()
    ))
}

fn conversion_advice(standalone: &Path) -> String {
    format!(
        "to turn the standalone store into a cluster, copy its keys to a file that does not exist yet, with `ullage keygen --node FILE \
         --from-standalone {}`",
        ullage_model::shell::word(&standalone.to_string_lossy())
    )
}

/// Checks that the directory suits the settings, without writing anything.
pub(super) fn check(config: &NodeConfig) -> anyhow::Result<()> {
    let (root, shown) = (&config.data, config.data.display());
    if !root.join("gateway").is_dir() && !root.join(HIGH_WATER_FILE).exists() {
        let mut configured: Vec<PathBuf> = config.disks.iter().map(|it| it.path.clone()).collect();
        let default_device = root.join("device");
        if config.restores {
            for name in ["device", "vendor", "vendors"] {
                configured.push(std::path::absolute(root.join(name))?);
            }
        } else if local::find(vec![default_device.clone()]).is_some() {
            bail!(local::only_backup_remains(root, &default_device));
        } else if !root.join(STORE_FILE).exists() {
            reject_lost_store(root)?;
        }
        if !configured.is_empty() {
            configured.push(std::path::absolute(&config.secret_file)?);
        }
        reject_foreign_files(root, &configured)?;
    }
    if root.join(STORE_FILE).exists() {
        let keks = read_keks(&config.secret_file)?;
        if !read_keks(&root.join("kek"))?.iter().all(|kek| keks.contains(kek)) {
            bail!(BadConfiguration(format!(
                "--data {shown} is a standalone store, and {} lacks its key-encryption key\nWhat to do: {}",
                config.secret_file.display(),
                conversion_advice(root)
            )));
        }
    }
    if config.metad.is_none() && has_files(&root.join("metad")) {
        bail!(BadConfiguration(format!(
            "--data {shown} contains metadata, but --peers does not list this node's address {}\nWhat to do: add the address to \
             --peers. Only if the node was removed with `ullage admin metad remove`, move {shown}/metad away instead",
            config.address.of(METAD)
        )));
    }
    Ok(())
}

/// Returns what forbids a new store: a `--disk` or another directory with data, or else the secret file. Fails if the node has no
/// reason to start then.
pub(super) fn cluster_data(
    config: &NodeConfig,
    disk_data: Option<PathBuf>,
) -> Result<Option<PathBuf>, BadConfiguration> {
    match (disk_data.or_else(|| vendor_data(config)), &config.metad) {
        (None, Some(metad)) => new_store::check(metad),
        (found, _) => Ok(found),
    }
}

/// Describes the node's other data to its metadata service.
pub(super) fn surroundings(
    config: &NodeConfig,
    cas: &ClusterCas,
    cluster_data: Option<PathBuf>,
    roster: Option<&Roster>,
    devices: Vec<PathBuf>,
) -> anyhow::Result<Surroundings> {
    Ok(Surroundings {
        high_water: Some(config.data.join(HIGH_WATER_FILE)),
        cluster_data,
        disks: roster.map(Roster::subscribe),
        kek_keys: local::keys(&read_keks(&config.secret_file)?),
        mirror_keys: secret_keys(cas),
        lacks_disks: roster.is_none() && devices == [config.data.join("device")],
        local_vendors: local::readers(devices),
        ..Surroundings::default()
    })
}

/// Returns a directory with data of a vendor that is not a disk. A vendor has credentials and opens its devices only after it has enrolled.
fn vendor_data(config: &NodeConfig) -> Option<PathBuf> {
    let devices = config
        .agent
        .device
        .iter()
        .map(|device| (&device.path, "ullage-device"));
    let mut evidence = [(&config.agent.data, "credentials"), (&config.data, "vendors")]
        .into_iter()
        .chain(devices);
    evidence.find_map(|(directory, name)| may_have_files(directory.join(name)).then(|| directory.clone()))
}

/// Creates or converts the directory, and returns its lock. Call [`check`] first.
pub(super) fn open(config: &NodeConfig) -> anyhow::Result<DirectoryLock> {
    let root = &config.data;
    crate::ownership::warn_root(root);
    create_directories(root)?;
    let lock = lock(root)?;
    create_directories(&root.join("gateway"))?;
    let store_file = root.join(STORE_FILE);
    if store_file.exists() {
        std::fs::rename(&store_file, root.join(CONVERTED_STORE_FILE))
            .with_context(|| format!("cannot rename {}", store_file.display()))?;
        sync_parent(&store_file)?;
        tracing::info!("converted the standalone store into a node of a cluster");
    }
    if config.restores
        && !root.join(CONVERTED_STORE_FILE).exists()
        && let Some(topology) = StoreTopology::discover(root)
    {
        topology.write(&root.join(CONVERTED_STORE_FILE))?;
    }
    endpoint::save(
        root,
        &config.gateway,
        config.gateway.admin_listen,
        Some(&config.secret_file),
    )?;
    replace(&root.join(NAME_FILE), &config.agent.name)?;
    Ok(lock)
}

/// Returns the vendors of a former standalone store. They share the node's zone, because they fail together with it.
pub(super) fn standalone_vendors(config: &NodeConfig) -> anyhow::Result<Vec<AgentConfig>> {
    let file = config.data.join(CONVERTED_STORE_FILE);
    // The operator deletes the directory once all of them are drained.
    let entries =
        std::fs::read_dir(&config.data).with_context(|| format!("cannot read {}", config.data.display()))?;
    if !file.exists() || entries.flatten().all(|it| it.file_name() != "vendors") {
        return Ok(Vec::new());
    }
    let unreadable = || format!("cannot read {}", file.display());
    let text = text_file::read(&file).with_context(unreadable)?;
    let topology: StoreTopology = toml::from_str(&text).with_context(unreadable)?;
    let vendor = |number: u8| {
        let data = config.data.join(format!("vendors/v{number}"));
        let device = |device| DeviceConfig {
            path: data.join(format!("d{device}")),
            capacity: topology.device_capacity,
            ..config.agent.device.first().cloned().unwrap_or_default()
        };
        let offset = STANDALONE_VENDORS + u16::from(number);
        AgentConfig {
            name: format!("v{number}"),
            is_former_standalone: true,
            listen: config.bound.of(offset),
            advertise: config.address.of(offset),
            // These vendors run only until they are drained, so their health checks get no fixed port.
            admin_listen: "127.0.0.1:0".to_owned(),
            device: (1..=topology.devices_per_vendor).map(device).collect(),
            data,
            ..config.agent.clone()
        }
    };
    let vendors = (1..=u8::try_from(topology.vendors).with_context(unreadable)?).map(vendor);
    Ok(vendors.collect())
}
