//! The number of connections that a node accepts. Every vendor holds one, and each needs a file descriptor.

use rustix::process::{Resource, getrlimit};
use ullage_model::limits::VENDORS_MAX;

/// The descriptors that are left for the log and for handshakes. The state database may take a quarter of all.
const RESERVED_FILES: u64 = 2048;

pub(crate) fn limit() -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let reserved = (files / 4 + RESERVED_FILES).min(files / 2);
    let connections = (files - reserved).min(2 * VENDORS_MAX);
    usize::try_from(connections).unwrap_or(usize::MAX)
}
