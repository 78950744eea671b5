//! The setups that are compared, and the workloads of each.

use crate::workload::Workload::{self, Get, Head, List, Mixed, Put, Range};
use crate::workload::{Spec, format_size};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Setup {
    /// One node with six disks and default settings, which give four data and two parity shards.
    SixDisks,
    /// Three nodes with four disks each and default settings, which give eight data and four parity shards.
    ThreeNodes,
    /// A standalone store with one copy.
    Single,
    /// The same, with one client and an object of 1 GiB.
    OneClient,
    /// Three nodes with three copies.
    Replicated,
    /// The same, through a gateway that stores nothing.
    Remote,
    /// Six nodes with four data and two parity shards.
    Erasure,
    /// One node, and MinIO encrypts stored data (SSE-S3).
    SingleEncrypted,
    /// Six nodes at 4+2, and MinIO uses SSE-S3 and TLS. Its nodes and clients share a port, so both stores serve HTTPS.
    ErasureEncrypted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Objects that the workload reads have been read before.
    Warm,
    /// The store's files are evicted from the page cache, and each object is read at most once.
    Cold,
    AwsCli,
}

#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub workload: Workload,
    pub size: u64,
    pub connections: usize,
    pub method: Method,
}

impl Row {
    pub fn name(&self) -> String {
        let (verb, size) = (self.workload.name().to_uppercase(), format_size(self.size));
        match (self.workload, self.method) {
            (Head, _) => verb,
            (List, _) => "List 1,000 keys".to_owned(),
            (Mixed, _) => format!("70 % GET, 30 % PUT, {size}"),
            (Range, _) => "GET a range of 64 KiB".to_owned(),
            (_, Method::Cold) => format!("{verb} {size}, cold"),
            (_, Method::AwsCli) => format!("{verb} {size}, aws s3 cp"),
            _ if self.connections == 1 => format!("{verb} {size}, one connection"),
            _ => format!("{verb} {size}"),
        }
    }

    /// Rows with the same size use the same objects.
    pub fn spec(&self, seconds: u64) -> Spec {
        let mut spec = Spec::new(self.workload, self.size, self.connections);
        spec.keys = (512 * MIB / self.size).clamp(1, 5_000);
        spec.limit.time = Duration::from_secs(seconds);
        if self.method == Method::Cold || self.size == GIB {
            (spec.in_order, spec.limit.operations) = (true, spec.keys);
        }
        spec
    }

    pub fn is_in_bytes(&self) -> bool {
        matches!(self.workload, Put | Get) && self.size >= MIB
    }
}

impl Setup {
    pub fn title(self) -> &'static str {
        match self {
            Self::SixDisks => "One node with six disks, 4+2",
            Self::ThreeNodes => "Three nodes with four disks each, 8+4",
            Self::Single => "A standalone store with one copy",
            Self::OneClient => "A standalone store, one client",
            Self::Replicated => "Three nodes, three copies",
            Self::Remote => "Three copies, through a gateway that stores nothing",
            Self::Erasure => "Six nodes, erasure coding 4+2",
            Self::SingleEncrypted => "A standalone store, MinIO with SSE-S3",
            Self::ErasureEncrypted => "Six nodes, 4+2, HTTPS, MinIO with SSE-S3",
        }
    }

    pub fn nodes(self) -> u8 {
        match self {
            Self::Single | Self::SingleEncrypted | Self::OneClient | Self::SixDisks => 1,
            Self::ThreeNodes | Self::Replicated | Self::Remote => 3,
            Self::Erasure | Self::ErasureEncrypted => 6,
        }
    }

    /// Returns the number of disks on all nodes together.
    pub fn disks(self) -> u8 {
        match self {
            Self::SixDisks => 6,
            Self::ThreeNodes => 12,
            _ => self.nodes(),
        }
    }

    /// Returns the number of parity shards, for the setups that use erasure coding.
    pub fn parity(self) -> u8 {
        self.disks() / 3
    }

    /// Whether this is `ullage node --disk` with default settings.
    pub fn is_recommended(self) -> bool {
        matches!(self, Self::SixDisks | Self::ThreeNodes)
    }

    pub fn encrypts_peer(self) -> bool {
        matches!(self, Self::SingleEncrypted | Self::ErasureEncrypted)
    }

    /// Reads come first, so that they meet the same number of objects in every store.
    pub fn rows(self) -> Vec<Row> {
        let row = |method, workload, size, connections| Row {
            workload,
            size,
            connections,
            method,
        };
        let warm = |workload, size, connections| row(Method::Warm, workload, size, connections);
        let cold = |size, connections| row(Method::Cold, Get, size, connections);
        match self {
            Self::Single => vec![
                warm(Head, 4 * KIB, 64),
                warm(List, 4 * KIB, 1),
                warm(Get, 4 * KIB, 64),
                warm(Get, 128 * KIB, 32),
                warm(Get, MIB, 16),
                warm(Get, 16 * MIB, 8),
                warm(Range, 16 * MIB, 16),
                cold(128 * KIB, 32),
                cold(MIB, 16),
                cold(16 * MIB, 8),
                warm(Put, 4 * KIB, 1),
                warm(Put, 4 * KIB, 64),
                warm(Put, 128 * KIB, 32),
                warm(Put, MIB, 16),
                warm(Put, 16 * MIB, 8),
            ],
            Self::OneClient => vec![
                warm(Get, GIB, 1),
                cold(GIB, 1),
                row(Method::AwsCli, Get, GIB, 10),
                warm(Put, GIB, 1),
                row(Method::AwsCli, Put, GIB, 10),
            ],
            Self::SixDisks | Self::ThreeNodes => vec![
                warm(Head, 4 * KIB, 64),
                warm(List, 4 * KIB, 1),
                warm(Get, 4 * KIB, 1),
                warm(Get, 4 * KIB, 64),
                warm(Get, 128 * KIB, 32),
                warm(Get, MIB, 16),
                warm(Get, 16 * MIB, 8),
                warm(Range, 16 * MIB, 16),
                cold(16 * MIB, 8),
                warm(Get, GIB, 1),
                row(Method::AwsCli, Get, GIB, 10),
                warm(Put, 4 * KIB, 1),
                warm(Put, 4 * KIB, 64),
                warm(Put, 128 * KIB, 32),
                warm(Put, MIB, 16),
                warm(Put, 16 * MIB, 8),
                warm(Put, GIB, 1),
                row(Method::AwsCli, Put, GIB, 10),
                warm(Mixed, 128 * KIB, 32),
            ],
            Self::Replicated => vec![
                warm(Get, 4 * KIB, 64),
                warm(Get, MIB, 16),
                warm(Get, 16 * MIB, 8),
                cold(16 * MIB, 8),
                warm(Put, 4 * KIB, 64),
                warm(Put, MIB, 16),
                warm(Put, 16 * MIB, 8),
            ],
            Self::Remote => vec![warm(Get, MIB, 16), warm(Get, 16 * MIB, 8)],
            Self::SingleEncrypted | Self::ErasureEncrypted => {
                vec![warm(Get, 16 * MIB, 8), warm(Put, 16 * MIB, 8)]
            }
            Self::Erasure => vec![warm(Get, 16 * MIB, 8), cold(16 * MIB, 8), warm(Put, 16 * MIB, 8)],
        }
    }
}
