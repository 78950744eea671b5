//! Where a node keeps the copies of its replica.

use crate::backup::vendors::SecretKeys;
use std::path::PathBuf;
use tokio::sync::watch;
use ullage_files::vfs::Vfs;
use ullage_protocol::machine::MachineReport;

#[derive(Clone, Debug, Default)]
pub struct MirrorSite {
    /// The second copy of the high-water mark.
    pub high_water: Option<PathBuf>,
    /// The node's `--disk` paths, which hold the mirrors. Every value lists all of them.
    pub disks: Option<watch::Receiver<MachineReport>>,
    /// The file system of the mirrors, and of their records in the metadata directory.
    pub mirror_vfs: Vfs,
    /// The keys of the cluster secrets, which encrypt the mirrors.
    pub mirror_keys: SecretKeys,
}
