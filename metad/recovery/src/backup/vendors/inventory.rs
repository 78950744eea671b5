//! Collects what one vendor has: its marks, and the name, length and preamble of each file.
//!
//! Each vendor must supply the preambles of the files that it lists, within its own limits of time and memory. One that invents
//! names or stalls therefore cannot crowd out the files of the others.

use super::records::PREAMBLE_BYTES_MAX;
use super::{BackupKeys, CallError, Exchange, FileKey};
use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::ids::VendorId;
use ullage_protocol::vendor_backup::{BackupFile, BackupMark, BackupRejection};

pub const INVENTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// The most files of one vendor that no key opens. They are kept, because another vendor's files may pass on their key.
const UNOPENED_FILES_MAX: usize = 512;

pub type Inventories = BTreeMap<VendorId, Inventory>;

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// Each file with its first bytes, newest first.
    pub(super) files: Vec<(BackupFile, Bytes)>,
    /// Only the authentic marks.
    pub(super) marks: Vec<BackupMark>,
    pub(super) has_unauthentic_mark: bool,
    /// Why the vendor may have more than this.
    pub failure: Option<String>,
}

impl Inventory {
    pub async fn collect(exchange: &Exchange, keys: &BackupKeys, vendor: VendorId) -> Self {
        let mut inventory = Self::default();
        let result =
            tokio::time::timeout(INVENTORY_TIMEOUT, inventory.fill(exchange, keys.clone(), vendor)).await;
        inventory.failure = result
            .unwrap_or_else(|_| Err(CallError::Timeout.to_string()))
            .err();
        inventory
    }

    pub fn file_count(&self) -> usize {
        self.files.len()
    }

    async fn fill(
        &mut self,
        exchange: &Exchange,
        mut keys: BackupKeys,
        vendor: VendorId,
    ) -> Result<(), String> {
        let mut listing = exchange.list(vendor).await.map_err(|error| error.to_string())?;
        self.marks = listing
            .marks
            .extract_if(.., |mark| keys.is_authentic(mark))
            .collect();
        self.has_unauthentic_mark = !listing.marks.is_empty();
        listing
            .files
            .sort_by_key(|file| Reverse((file.name.time, file.name)));
        listing.files.dedup_by_key(|file| file.name);
        let mut result = match listing.unreadable_devices {
            0 => Ok(()),
            count => Err(format!("{count} of its devices cannot be read")),
        };
        let mut unopened = 0;
        for file in listing.files {
            let start = match exchange.read(vendor, file.name, 0, PREAMBLE_BYTES_MAX).await {
                Ok(start) => start,
                Err(CallError::Rejected(BackupRejection::NotFound)) => Bytes::new(),
                Err(CallError::Rejected(rejection)) => {
                    result = Err(rejection.to_string());
                    Bytes::new()
                }
                Err(error) => return Err(error.to_string()),
            };
            match FileKey::open(&keys, &file.name, &start) {
                Some(key) => keys.inherit(&key),
                None if unopened < UNOPENED_FILES_MAX => unopened += 1,
                None => {
                    return Err(
                        "it lists too many files that are damaged or belong to another secret".to_owned(),
                    );
                }
            }
            self.files.push((file, start));
        }
        result
    }
}

/// Reads the marks on this machine's own disks, so that a new incarnation gets a higher number than theirs.
#[derive(Clone, Debug)]
pub struct LocalMarks {
    pub exchange: Arc<Exchange>,
    pub keys: BackupKeys,
}

impl LocalMarks {
    pub async fn read(&self) -> Vec<BackupMark> {
        let mut marks = Vec::new();
        for disk in self.exchange.local_disks() {
            match self.exchange.list(disk).await {
                Ok(listing) => marks.extend(listing.marks),
                Err(error) => {
                    tracing::info!(%error, disk = self.exchange.describe(disk), "cannot check a disk for earlier restores")
                }
            }
        }
        marks.retain(|mark| self.keys.is_authentic(mark));
        marks
    }
}
