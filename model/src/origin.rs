//! The client request behind a command, which notifications and replication need.

use crate::cluster_time::WallTime;
use crate::ids::{ImportId, ImportedVersionId};
use serde::{Deserialize, Serialize};

/// The request that a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The client's address in IPv6 form.
    pub address: [u8; 16],
    /// Its `x-amz-request-id`.
    pub request_id: u64,
    /// When the command was created.
    pub time: WallTime,
    /// Whether the request's method is POST.
    pub is_post: bool,
    /// Whether the request is another store's replication, whose result is not replicated further.
    pub is_replica: bool,
}

/// The import that is behind a command instead of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Importing {
    pub(crate) import: ImportId,
    pub(crate) version: Option<SourceVersion>,
}

/// The identity of a version or delete marker in the store that it is imported from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceVersion {
    /// `None` for the `null` version.
    pub id: Option<ImportedVersionId>,
    pub modified: WallTime,
}
