//! Builds a replica in a subdirectory of the data directory, and then puts it in the place of the old one. The old marker is moved
//! first and the new one is written last, so an interrupted replacement leaves a directory that is rebuilt again.

use super::directory::lock;
use super::files::{list, make_directory, remove_tree, sync_directory};
use super::marker::{Identity, Marker, check_format, write_marker};
use super::{high_water, quarantine};
use crate::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

const TOKEN_KEY: &str = "grant-key";

/// The subdirectory, which is deleted on drop.
#[derive(Debug)]
pub struct Replacement {
    data: PathBuf,
    path: PathBuf,
}

impl Replacement {
    pub fn begin(data: &Path) -> Result<Self, Error> {
        check_format(data)?;
        make_directory(data)?;
        Ok(Self {
            data: data.to_owned(),
            path: data.join("rebuilding"),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn clear(&self) -> Result<(), Error> {
        remove_tree(&self.path)?;
        make_directory(&self.path)
    }

    /// Returns the last index that the old replica of `node` is known to have synced.
    pub fn synced_index(&self, node: u64, high_water_copy: Option<&Path>) -> Result<Option<u64>, Error> {
        let mut index = None;
        for path in high_water_copy
            .into_iter()
            .chain([&*self.data.join(high_water::FILE)])
        {
            let own = high_water::read(path)?.filter(|(owner, _)| *owner == node);
            index = index.max(own.and_then(|(_, mark)| Some(mark.last?.index)));
        }
        Ok(index)
    }

    /// Returns the directory that keeps the old replica, if there was one. The first ones and the latest one are kept.
    pub fn install(
        &self,
        identity: Identity,
        format: u32,
        reason: &str,
        high_water_copy: Option<&Path>,
    ) -> Result<Option<PathBuf>, Error> {
        let data = &self.data;
        let _lock = lock(data)?;
        // The access tokens that running gateways hold stay valid.
        let key = data.join(TOKEN_KEY);
        if fs::read(&key).is_ok_and(|key| key.len() == 32) {
            fs::hard_link(&key, self.path.join(TOKEN_KEY)).map_err(Error::io("link", &key))?;
        }
        let mut kept = None;
        if !quarantine::entries(data).is_empty() {
            quarantine::begin(data, reason)?;
            let slot = |number| data.join(format!("before-rebuild-{number}"));
            let move_replica = || {
                quarantine::move_replica(
                    data,
                    &quarantine::entries(data),
                    (1..=quarantine::KEPT_MAX).map(slot),
                )
            };
            kept = move_replica()?;
            if kept.is_none() {
                remove_tree(&slot(quarantine::KEPT_MAX))?;
                kept = move_replica()?;
            }
        }
        // An older copy may have run, and marked entries that the new log does not have.
        if let Some(mark) = high_water_copy.filter(|mark| mark.exists()) {
            fs::remove_file(mark).map_err(Error::io("remove", mark))?;
        }
        for entry in list(&self.path)? {
            fs::rename(&entry, data.join(entry.file_name().unwrap_or_default()))
                .map_err(Error::io("move", &entry))?;
        }
        sync_directory(data)?;
        write_marker(data, Marker { format, identity })?;
        Ok(kept)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if let Err(error) = remove_tree(&self.path) {
            tracing::warn!(%error, "cannot remove the scratch directory of the rebuild");
        }
    }
}
