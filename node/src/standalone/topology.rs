//! How many vendors and devices a standalone store has. A restore derives that from `DIR/vendors` if `store.toml` is lost.

use super::settings::{DEVICES_MAX, VENDORS_MAX};
use crate::data_directory::replace;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use ullage_files::detached;

/// The contents of `store.toml`, which the first start records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreTopology {
    pub vendors: u32,
    pub devices_per_vendor: u32,
    /// In bytes. With 0, the devices may use their whole file system, except for `keep_free`.
    pub device_capacity: u64,
}

impl StoreTopology {
    /// Derives the topology from the directories in `root`. Returns `None` if no device can be found. Blocks.
    pub fn discover(root: &Path) -> Option<Self> {
        let vendors = highest_number(&root.join("vendors"), 'v', VENDORS_MAX)?;
        let directories = (1..=vendors).map(|number| root.join(format!("vendors/v{number}")));
        let devices = detached::run_all(directories.collect(), |vendor| {
            highest_number(&vendor, 'd', DEVICES_MAX)
        });
        Some(Self {
            vendors,
            devices_per_vendor: devices.ok()?.into_iter().flatten().flatten().max()?,
            // A share of the free space, as in a new store, could be less than the devices already hold.
            device_capacity: 0,
        })
    }

    /// Returns the directories of all devices of the store in `root`.
    pub fn devices(&self, root: &Path) -> Vec<PathBuf> {
        let of_vendor = |vendor| {
            (1..=self.devices_per_vendor).map(move |device| root.join(format!("vendors/v{vendor}/d{device}")))
        };
        (1..=self.vendors).flat_map(of_vendor).collect()
    }

    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        let text = toml::to_string(self).context("cannot serialize the store's settings as TOML")?;
        replace(file, &text)
    }
}

fn highest_number(directory: &Path, prefix: char, max: u32) -> Option<u32> {
    let entries = std::fs::read_dir(directory).ok()?.flatten();
    let numbers = entries.filter_map(|entry| {
        entry
            .file_name()
            .to_str()?
            .strip_prefix(prefix)?
            .parse::<u32>()
            .ok()
    });
    numbers.filter(|number| (1..=max).contains(number)).max()
}
