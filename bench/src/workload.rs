//! The parameters of a run: operation, sizes, connections and limits.

use std::time::Duration;

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// PUT new keys.
    Put,
    /// PUT random pre-loaded keys again.
    Overwrite,
    /// GET random pre-loaded keys.
    Get,
    /// HEAD random pre-loaded keys.
    Head,
    /// A random mix of 70% GETs of pre-loaded keys and 30% PUTs of new keys.
    Mixed,
    /// GET random ranges of random pre-loaded keys.
    Range,
    /// Page through all pre-loaded keys with ListObjectsV2. Each page counts as one operation.
    List,
    /// DELETE pre-loaded keys.
    Delete,
    /// Multipart uploads. Each whole upload counts as one operation.
    Multipart,
}

impl Workload {
    /// Returns the workload's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Overwrite => "overwrite",
            Self::Get => "get",
            Self::Head => "head",
            Self::Mixed => "mixed",
            Self::Range => "range",
            Self::List => "list",
            Self::Delete => "delete",
            Self::Multipart => "multipart",
        }
    }

    /// Returns whether objects must be uploaded before the run.
    #[must_use]
    pub fn needs_objects(self) -> bool {
        !matches!(self, Self::Put | Self::Multipart)
    }
}

/// A run ends when it reaches either limit. Both are always finite.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Limit {
    pub operations: u64,
    pub time: Duration,
}

#[derive(Clone, Debug, Serialize)]
pub struct Spec {
    pub workload: Workload,
    /// Object size in bytes.
    pub size: u64,
    /// Connections, each with one request in flight.
    pub connections: usize,
    /// Client threads that share the connections.
    pub threads: usize,
    pub limit: Limit,
    /// The number of objects uploaded before the run, if the workload needs them.
    pub keys: u64,
    /// Whether the objects are read in order instead of at random.
    pub in_order: bool,
    pub range_bytes: u64,
    pub part_bytes: u64,
    pub parts_in_flight: usize,
    /// Keys per page of a listing.
    pub page_keys: u32,
    /// Whether to verify every byte, length and ETag.
    pub verify: bool,
    /// Seeds all random choices and object contents.
    pub seed: u64,
}

impl Spec {
    /// Uses default values for the remaining parameters.
    #[must_use]
    pub fn new(workload: Workload, size: u64, connections: usize) -> Self {
        Self {
            workload,
            size,
            connections,
            threads: 2,
            limit: Limit {
                operations: u64::MAX,
                time: Duration::from_secs(5),
            },
            keys: 1_000,
            in_order: false,
            range_bytes: 64 << 10,
            part_bytes: 16 << 20,
            parts_in_flight: 4,
            page_keys: 1_000,
            verify: false,
            seed: 1,
        }
    }
}

/// Formats a size in the largest unit that divides it exactly.
#[must_use]
pub fn format_size(bytes: u64) -> String {
    match bytes {
        0 => "0 B".to_owned(),
        _ if bytes.is_multiple_of(1 << 30) => format!("{} GiB", bytes >> 30),
        _ if bytes.is_multiple_of(1 << 20) => format!("{} MiB", bytes >> 20),
        _ if bytes.is_multiple_of(1 << 10) => format!("{} KiB", bytes >> 10),
        _ => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_sizes_in_largest_exact_unit() {
        for (bytes, shown) in [
            (4096, "4 KiB"),
            (131_072, "128 KiB"),
            (1 << 20, "1 MiB"),
            (100, "100 B"),
        ] {
            assert_eq!(format_size(bytes), shown);
        }
    }
}
