//! Information about other services from the metadata service: the revoked vendors, the addresses of the
//! metadata nodes, and the revision of the service directory that this agent has. The clients that call those
//! services keep their own copies of the addresses.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_model::ids::VendorId;
use ullage_protocol::agent::Directory;

/// The latest information about the other services.
#[derive(Default)]
pub(crate) struct KnownServices {
    revision: AtomicU64,
    metad: Mutex<Vec<String>>,
    revoked: Mutex<BTreeSet<VendorId>>,
}

impl KnownServices {
    /// Records the directory that was passed to the clients.
    pub(crate) fn set_directory(&self, directory: Directory) {
        *self.metad.lock() = directory.metad;
        self.revision.store(directory.revision, Ordering::Relaxed);
    }

    /// Returns the last known addresses of the metadata nodes. The list is empty until a directory has been
    /// received.
    pub(crate) fn metad(&self) -> Vec<String> {
        self.metad.lock().clone()
    }

    /// Returns the revision of the last directory that was passed to the clients, or 0 before the first.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    pub(crate) fn set_revoked(&self, revoked: Vec<VendorId>) {
        *self.revoked.lock() = revoked.into_iter().collect();
    }

    pub(crate) fn is_revoked(&self, vendor: VendorId) -> bool {
        self.revoked.lock().contains(&vendor)
    }
}
