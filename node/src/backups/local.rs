//! Reads the metadata backups on this machine's own devices, without their vendors. A vendor cannot start without the metadata if it
//! belongs to a standalone store, and has to rebuild its index first if it has lost its data directory.

use crate::BadConfiguration;
use futures::future::BoxFuture;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use ullage_files::detached;
use ullage_metad::backup::vendors::{LocalVendor, WrappingKey};
use ullage_protocol::vendor_backup::{BackupOrder, BackupOutcome, BackupRejection, BackupResult};
use ullage_vendor_agent::backup::read_device;
use ullage_vendor_agent::vendor_name_on;

/// Returns a reader for each device directory. Only a restore uses them.
pub fn readers(devices: Vec<PathBuf>) -> Vec<Arc<dyn LocalVendor>> {
    let reader = |path| {
        Arc::new(LocalDevice {
            path,
            vendor_name: OnceLock::new(),
        }) as Arc<dyn LocalVendor>
    };
    devices.into_iter().map(reader).collect()
}

/// Derives the keys of a standalone store's backups from the KEKs of a file, in lower-case hexadecimal. Returns the newest
/// first. A rotation appends the new KEK.
pub fn keys(keks: &[String]) -> Vec<WrappingKey> {
    let derive = |kek: &String| WrappingKey::derive(kek.as_bytes());
    keks.iter().rev().map(derive).collect()
}

/// Returns the first of the `devices` that has backup files, skipping those that fail or hang. Blocks.
pub fn find(devices: Vec<PathBuf>) -> Option<PathBuf> {
    let found = detached::run_all(devices, |device| {
        (has_backups(&device) == Some(true)).then_some(device)
    });
    found.ok()?.into_iter().flatten().flatten().next()
}

/// Returns the error for a start without metadata, although `device` holds a backup.
pub fn only_backup_remains(root: &Path, device: &Path) -> BadConfiguration {
    BadConfiguration(format!(
        "the metadata in {} is missing, but {} holds a backup of an existing store; refusing to create an empty one\nWhat to do: mount the metadata's \
         disk. If it is lost, add --restore-from vendors to this command",
        root.join("metad").display(),
        device.display()
    ))
}

/// Returns `None` if the device cannot be listed. Blocks.
pub fn has_backups(device: &Path) -> Option<bool> {
    match read_device(device, &BackupOrder::List { after: None }) {
        Ok(BackupOutcome::Listed(listing)) if listing.unreadable_devices == 0 => {
            Some(!listing.files.is_empty())
        }
        _ => None,
    }
}

#[derive(Debug, derive_more::Display)]
#[display("{}", path.display())]
struct LocalDevice {
    path: PathBuf,
    vendor_name: OnceLock<String>,
}

impl LocalVendor for LocalDevice {
    fn vendor_name(&self) -> Option<&str> {
        self.vendor_name.get().map(String::as_str)
    }

    fn call(&self, order: BackupOrder) -> BoxFuture<'_, BackupResult> {
        let path = self.path.clone();
        let needs_name = self.vendor_name.get().is_none();
        let read = move |path: &Path| {
            Ok((
                read_device(path, &order),
                needs_name.then(|| vendor_name_on(path)),
            ))
        };
        // The caller limits the wait.
        Box::pin(async move {
            let (result, name) = detached::run(path, read)
                .await
                .map_err(|error| BackupRejection::Device(format!("{self}: {error}")))?;
            if let Some(name) = name.flatten() {
                self.vendor_name.get_or_init(|| name);
            }
            result
        })
    }
}
