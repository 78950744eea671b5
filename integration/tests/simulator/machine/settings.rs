//! The settings that a node derives for its services. Only addresses, paths and the operator's flags differ from the defaults, and in
//! some runs the size of the Raft log, which would otherwise never be purged.

use super::Machine;
use crate::plan::{Defect, Host};
use crate::raft::PORT;
use anyhow::bail;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_metad::backup::vendors::FromVendors;
use ullage_metad::backup::{BackupSource, Chain};
use ullage_metad::config::MetadFile;
use ullage_vendor_agent::Config;

const VENDOR_PORT: u16 = 9320;

/// Returns the path of the external backup that the operator takes together with the snapshot.
pub fn backup_file(scratch: &Path) -> PathBuf {
    scratch.join("backup")
}

impl Machine {
    pub(super) fn peer_addresses(&self) -> Vec<String> {
        self.state().peers.iter().copied().map(metad_address).collect()
    }

    pub(super) fn metad_settings(&self) -> anyhow::Result<MetadFile> {
        create_secret_file(&self.secret_file())?;
        let mut settings = MetadFile {
            data: self.system.root().join("metad"),
            advertise: Some(metad_address(self.number)),
            listen: format!("0.0.0.0:{PORT}"),
            peers: self.peer_addresses(),
            cluster_secret_file: self.secret_file(),
            join_key_file: Some(self.secret_file()),
            ..MetadFile::default()
        };
        if let Some((snapshot_after_bytes, keep_bytes)) = self.plan.machines().log_bytes {
            settings.raft.snapshot_after_bytes = Some(snapshot_after_bytes);
            settings.raft.keep_log_bytes = Some(keep_bytes);
        }
        if self.plan.defect == Some(Defect::IgnoresPeers) && self.system.was_rolled_back() {
            settings.peers = vec![metad_address(self.number)];
        }
        for flag in &self.state().flags {
            match flag.split_once('=').unwrap_or((flag.as_str(), "")) {
                ("--restore-from", source) => settings.restore_from = Some(source.into()),
                ("--restore-until", time) => settings.restore_until = Some(time.to_owned()),
                ("--metadata-mirror", "false") => settings.metadata_mirror = Some(false),
                _ => bail!("the flag {flag} is not simulated"),
            }
        }
        settings.check()?;
        Ok(settings)
    }

    /// Returns the settings that all vendors of the machine share.
    pub(super) fn agent_settings(&self) -> Config {
        Config {
            listen: format!("0.0.0.0:{VENDOR_PORT}"),
            advertise: format!("{}:{VENDOR_PORT}", self.name()),
            admin_listen: format!("0.0.0.0:{}", VENDOR_PORT + 1),
            metad: self.peer_addresses(),
            join_key_file: Some(self.secret_file()),
            zone: self.name(),
            // The default depends on the memory of the real machine.
            intake_memory: 256 << 20,
            ..Config::new(self.system.root().join("vendor"), self.name(), Vec::new())
        }
    }

    fn secret_file(&self) -> PathBuf {
        self.scratch.join("node.secret")
    }
}

/// Writes the secrets of the simulated cluster to `path`, unless that exists.
pub fn create_secret_file(path: &Path) -> std::io::Result<()> {
    if path.exists() {
        return Ok(());
    }
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    writeln!(
        file,
        "cluster_secret = {}\njoin_key = {}",
        "5e".repeat(32),
        "7a".repeat(32)
    )
}

fn metad_address(machine: usize) -> String {
    format!("{}:{PORT}", Host::Machine(machine))
}

pub(super) fn backup_source(settings: &MetadFile) -> anyhow::Result<Option<Arc<dyn BackupSource>>> {
    Ok(match &settings.restore_from {
        Some(file) if file.as_os_str() != FromVendors::NAME => Some(Arc::new(BackupFile(file.clone()))),
        _ => ullage_node::backups::source::from_settings(settings)?,
    })
}

/// Unlike the node's own source, this reads a backup without threads.
#[derive(Debug)]
struct BackupFile(PathBuf);

/// The path is random, and must not enter a preview's ID or the metadata.
impl std::fmt::Display for BackupFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the backup file")
    }
}

impl BackupSource for BackupFile {
    fn open(&self) -> Result<Option<Chain>, String> {
        let file = File::open(&self.0).map_err(|error| error.to_string())?;
        let chain = Chain::open(self.to_string(), Box::new(file));
        chain.map(Some).map_err(|error| error.to_string())
    }

    fn newest(&self) -> Arc<dyn BackupSource> {
        Arc::new(Self(self.0.clone()))
    }
}
