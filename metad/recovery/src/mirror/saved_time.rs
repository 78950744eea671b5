//! The file in which a node with mirrors saves the cluster time while its log is idle.

use super::format::{encode_record, read_file};
use super::view::overwrite;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use ullage_files::vfs::Vfs;
use ullage_metad_store::Error;
use ullage_model::cluster_time::ClusterTime;

const FILE: &str = "cluster-time";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SavedTime {
    /// The time of the last tick, which ties the file to one state of the metadata.
    pub committed: ClusterTime,
    pub reached: ClusterTime,
}

impl SavedTime {
    /// Returns `None` if the file is missing or damaged. Durations then end later, never earlier.
    pub fn read(vfs: &Vfs, data: &Path) -> Option<Self> {
        let path = data.join(FILE);
        match read_file(vfs, &path) {
            Ok(saved) => Some(saved),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(%error, file = %path.display(), "cannot read the saved cluster time; continuing from the last tick in the log");
                None
            }
        }
    }

    pub fn write(self, vfs: &Vfs, data: &Path) -> Result<(), Error> {
        let path = data.join(FILE);
        encode_record(&self)
            .and_then(|record| overwrite(vfs, &path, &record))
            .map_err(Error::io("write", &path))
    }
}
