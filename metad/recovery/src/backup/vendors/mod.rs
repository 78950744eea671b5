//! The metadata backups that a store keeps on its own vendors.
//!
//! Vendors are not trusted. Every file is encrypted and authenticated record by record, so a reader can take each record from
//! any vendor that has it. Authentication cannot reveal that the end of a backup was withheld. For that, all vendors keep a
//! *mark*, the leader's authenticated statement of how far the backup has come, and the [`Catalog`] compares the two.

mod catalog;
mod exchange;
mod fork;
mod inventory;
mod keys;
mod log_reader;
mod reader;
mod records;
#[cfg(test)]
mod tests;

pub use catalog::{Catalog, LaterBackup, VendorPlan};
pub use exchange::{CallError, Exchange, LocalVendor};
pub use inventory::LocalMarks;
pub use inventory::{INVENTORY_TIMEOUT, Inventories, Inventory};
pub use keys::{BackupKeys, SecretKeys, WrappingKey, secret_keys};
pub use log_reader::LogReader;
pub use reader::{FileReader, ReadError};
pub use records::{FileKey, FileSealer, RECORD_BYTES_MAX, Record};
pub use records::{RECORD_PLAINTEXT_BYTES, decrypt, encrypt};

use super::{BackupSource, Chain};
use std::fmt;
use ullage_model::cluster_time::WallTime;

/// The source that `restore_from = "vendors"` or `"off-site"` selects.
#[derive(Clone, Copy, Debug, Default)]
pub struct FromVendors {
    /// `None` restores the newest state.
    pub until: Option<WallTime>,
    /// Restores the off-site point instead, and takes all vendors except the friends for lost.
    pub is_off_site: bool,
}

impl FromVendors {
    /// The value of `restore_from`.
    pub const NAME: &str = "vendors";
    pub const OFF_SITE_NAME: &str = "off-site";
}

impl fmt::Display for FromVendors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_off_site {
            "at the friends"
        } else {
            "on the vendors"
        })
    }
}

impl BackupSource for FromVendors {
    fn open(&self) -> Result<Option<Chain>, String> {
        Err("only a metadata node can read the backup on the vendors".to_owned())
    }

    fn newest(&self) -> std::sync::Arc<dyn BackupSource> {
        std::sync::Arc::new(Self { until: None, ..*self })
    }

    fn vendors(&self) -> Option<FromVendors> {
        Some(*self)
    }
}
