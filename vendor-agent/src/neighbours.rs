//! Describes what else may share a device's file system.

use std::path::PathBuf;

/// What a process stores, on any file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Neighbours {
    /// The path and the configured capacity of each device, including the one that has these neighbours.
    pub devices: Vec<(PathBuf, u64)>,
    pub metadata: Option<PathBuf>,
}
