//! The trait through which the admin API reads the vendors' local FATs. The clients of the vendor agents
//! implement it.

use futures::future::BoxFuture;
use std::fmt;
use ullage_model::ids::{CopyId, DeviceId, VendorId};
use ullage_protocol::chunk::LocalFatCopy;

/// One page of a vendor's local FAT.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalCopies {
    /// Deleted copies are omitted.
    pub copies: Vec<LocalFatCopy>,
    /// The cursor for the next page, if there may be one.
    pub next: Option<CopyId>,
}

/// Why a vendor's local FAT could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocalFatError {
    /// This gateway cannot reach the vendor, or the vendor does not exist.
    #[error("vendor {0} is unknown or cannot be reached from this gateway")]
    Unreachable(VendorId),
    /// The request to the vendor failed.
    #[error("{0}")]
    Failed(String),
}

pub trait LocalFats: Send + Sync + fmt::Debug {
    /// Lists a vendor's copies in id order, starting after `after` and scanning at most `limit` entries.
    fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> BoxFuture<'_, Result<LocalCopies, LocalFatError>>;

    /// Returns the directories of a vendor's devices, as far as they are known.
    fn device_paths(&self, vendor: VendorId) -> BoxFuture<'_, Vec<(DeviceId, String)>>;
}
