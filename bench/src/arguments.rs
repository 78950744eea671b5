//! Command-line arguments of the benchmark.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, Parser, Subcommand};
use ullage_model::units::parse_bytes;

use crate::target::Target;
use crate::workload::{Spec, Workload, format_size};

/// Generate load on S3 endpoints, and measure and compare their performance.
///
/// An endpoint is URL[,label=L][,credentials=FILE][,region=R][,bucket=B][,pid=N]...[,data=DIR]. Without a
/// credentials file, the keys are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#[derive(Parser)]
#[command(name = "bench")]
pub struct Cli {
    #[command(subcommand)]
    pub command: Commands,
}

#[derive(Subcommand)]
pub enum Commands {
    /// Run one workload against one endpoint.
    Run {
        /// The endpoint to measure.
        #[arg(long = "target", value_parser = Target::parse)]
        target: Target,
        #[command(flatten)]
        load: Load,
        #[command(flatten)]
        output: Output,
    },
    /// Run one workload against two endpoints in interleaved rounds, and print the ratios.
    Compare {
        #[command(flatten)]
        endpoints: Endpoints,
        #[command(flatten)]
        load: Load,
        #[command(flatten)]
        output: Output,
    },
    /// Run the workloads of the published results table.
    Table {
        #[command(flatten)]
        endpoints: Endpoints,
        /// Run only the rows with these names [default: all rows].
        #[arg(long, value_delimiter = ',')]
        rows: Vec<String>,
        /// Duration of each run, in seconds.
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// Number of client threads.
        #[arg(long, default_value_t = 2)]
        threads: usize,
        /// Verify every byte, length and ETag.
        #[arg(long)]
        verify: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Run rows of the table against a multi-process cluster (three metadata nodes, three vendors with one
    /// device each, one gateway, three copies), and compare with a three-node Garage cluster with replication
    /// factor 3.
    Cluster {
        /// Data directory for both clusters.
        #[arg(long)]
        directory: PathBuf,
        /// Path of the Garage binary [default: none, and only Ullage is measured].
        #[arg(long)]
        garage: Option<PathBuf>,
        /// Enable fsync in Garage. Ullage always uses fsync.
        #[arg(long)]
        garage_fsync: bool,
        /// Names of the rows to run.
        #[arg(
            long,
            value_delimiter = ',',
            default_value = "put-4k,get-4k,put-1m,get-1m,put-16m,get-16m"
        )]
        rows: Vec<String>,
        /// Number of rounds.
        #[arg(long, default_value_t = 3)]
        rounds: u32,
        /// Duration of each run, in seconds.
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// Number of client threads.
        #[arg(long, default_value_t = 2)]
        threads: usize,
        #[command(flatten)]
        output: Output,
    },
    /// Start Ullage, MinIO, SeaweedFS and Garage on loopback, and compare them in single-node, replicated and erasure-coded setups.
    Peers(crate::peers::Options),
    /// Count the seeks, flushes and busy time of Ullage and other stores on modelled spinning disks. Needs root.
    Spinning(crate::spinning::Options),
    /// Mount one modelled spinning disk for experiments, until Ctrl-C. Needs root.
    SpinningDisk(crate::modelled_disk::server::Options),
    /// Compare a node with six disks with a standalone store: a lone HEAD, idle CPU time and slow metadata reads.
    Node(crate::node::Options),
    /// Fill a node with millions of tiny objects, and measure its memory, a full backup, starts, a rebuild and a recovery.
    Load(crate::load::Options),
    /// Measure the cost of the metadata mirror on one machine with six disks.
    Mirror {
        #[command(flatten)]
        options: crate::peers::mirror::Options,
        #[command(flatten)]
        output: Output,
    },
    /// Compare PUT rates with and without the metadata backup on vendors.
    Backup {
        #[command(flatten)]
        options: crate::peers::backup::Options,
        #[command(flatten)]
        output: Output,
    },
    /// Compare the rates of constant overwrites with the default deletion delay and without one.
    Overwrite {
        #[command(flatten)]
        options: crate::peers::overwrite::Options,
        #[command(flatten)]
        output: Output,
    },
    /// Measure the time and memory of a restore from vendors.
    Restore(crate::restore::Options),
    /// Compare an import from MinIO with `rclone sync`, or measure the memory of a large import.
    Import(crate::peers::import::Options),
    /// Measure commits and linearizable reads on three metadata nodes, and compare with three etcd nodes.
    Commits {
        /// Data directory for both clusters.
        #[arg(long)]
        directory: PathBuf,
        /// Path of the etcd binary.
        #[arg(long, default_value = "/usr/bin/etcd")]
        etcd: PathBuf,
        /// Measure only one of the two services [default: both].
        #[arg(long, value_enum)]
        only: Option<Only>,
        /// Duration of each run, in seconds.
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// Number of rounds per row.
        #[arg(long, default_value_t = 3)]
        rounds: u32,
        /// Number of client threads.
        #[arg(long, default_value_t = 2)]
        threads: usize,
        /// Run only the rows with these client counts [default: all rows].
        #[arg(long, value_delimiter = ',')]
        clients: Vec<usize>,
        /// Use strace to delay every fsync on every node by this many milliseconds. Runs a single row, with
        /// 64 clients [default: no delay].
        #[arg(long)]
        slow_sync: Option<u64>,
        /// Print JSON instead of a table.
        #[arg(long)]
        json: bool,
    },
    /// Fill a metadata node with objects, measure how its costs grow, and add a replica under write load.
    Objects(crate::objects::Options),
    /// Measure the cost of building a snapshot on three metadata nodes and transferring it to a fourth, empty
    /// node.
    Snapshot {
        /// Data directory for the nodes.
        #[arg(long)]
        directory: PathBuf,
        /// Number of 300-byte objects to store inline in the FAT.
        #[arg(long, default_value_t = 2_000_000)]
        keys: u64,
        /// Number of client threads.
        #[arg(long, default_value_t = 2)]
        threads: usize,
        /// Print JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Measure client latency while a lost vendor's chunks are re-replicated, and the repair rate without
    /// client load. Uses a cluster of five vendors and kills two of them.
    Repair {
        /// Data directory for the cluster.
        #[arg(long)]
        directory: PathBuf,
        /// Amount of data to store first, as 16 MiB objects with two copies each.
        #[arg(long, default_value = "4GiB", value_parser = parse_bytes)]
        size: u64,
        /// Duration of the baseline measurement, with no repair running, in seconds.
        #[arg(long, default_value_t = 15)]
        seconds: u64,
        /// Print JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Compare a 4+2 erasure-coded class with three copies, on two clusters of eight vendors: disk usage,
    /// throughput, repair, conversion and the gateway's memory.
    Erasure(Erasure),
    /// Measure the leader and a gateway with up to 10,000 simulated vendors, and fail if a goal is missed.
    Vendors(crate::vendors::Options),
    /// Measure writes and reads with vendors on emulated Internet links, and fail if a goal is missed.
    /// Requires root. Measures the binary at ULLAGE_BIN, or the one in this program's directory.
    Links(Links),
    /// Measure raw disk performance: append and fdatasync at the table's object sizes.
    Disk {
        /// A directory on the disk to measure.
        #[arg(long)]
        directory: PathBuf,
        #[command(flatten)]
        output: Output,
    },
    /// Run a plain in-memory HTTP server until interrupted, as an upper bound for comparison.
    Baseline {
        /// Address to listen on.
        #[arg(long, default_value = "127.0.0.1:9999")]
        listen: SocketAddr,
        /// Seed for the object contents, as in `run --seed`.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Measure the time from starting a server to its first response. The server is stopped after each round.
    Start {
        /// Address on which the server listens.
        #[arg(long)]
        address: SocketAddr,
        /// Number of rounds.
        #[arg(long, default_value_t = 5)]
        rounds: u32,
        /// The command that starts the server, after `--`.
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Upload many objects and measure disk usage per byte of user data. The objects are not deleted
    /// afterwards.
    DiskRatio {
        /// The endpoint to measure. Must include data=DIR.
        #[arg(long = "target", value_parser = Target::parse)]
        target: Target,
        /// Number of objects.
        #[arg(long, default_value_t = 1_000_000)]
        objects: u64,
        /// Size of each object.
        #[arg(long, default_value = "4KiB", value_parser = parse_bytes)]
        size: u64,
        /// Number of connections.
        #[arg(long, default_value_t = 64)]
        connections: usize,
    },
}

/// The metadata service to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Only {
    /// Ullage's metadata service.
    Ullage,
    /// etcd.
    Etcd,
}

#[derive(Args)]
pub struct Endpoints {
    /// The first endpoint.
    #[arg(long, value_parser = Target::parse)]
    pub a: Target,
    /// The second endpoint [default: none].
    #[arg(long, value_parser = Target::parse)]
    pub b: Option<Target>,
    /// Number of rounds.
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,
    /// Do not delete the objects afterwards.
    #[arg(long)]
    pub keep: bool,
}

#[derive(Args)]
pub struct Erasure {
    /// Data directory for the clusters. It needs about 12 times `--size` of free space.
    #[arg(long)]
    pub directory: PathBuf,
    /// Amount of data to store in each cluster as 16 MiB objects, and to write in each round of PUTs.
    #[arg(long, default_value = "512MiB", value_parser = parse_bytes)]
    pub size: u64,
    /// Number of interleaved rounds of each workload.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Maximum duration of a round, in seconds.
    #[arg(long, default_value_t = 3)]
    pub seconds: u64,
    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct Links {
    /// Run only these scenarios: 100-20, 100-10, 50-5, 20-2, 10-1 (Mbit/s to and from each vendor), unequal,
    /// nat, gigabit [default: all scenarios].
    #[arg(long, value_delimiter = ',')]
    pub scenarios: Vec<String>,
    /// Number of rounds per scenario. Each round starts a new cluster.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// The size of each object [default: 8MiB; 1GiB for gigabit].
    #[arg(long, value_parser = parse_bytes)]
    pub size: Option<u64>,
    /// Measure the scenarios' network links with plain TCP instead of Ullage.
    #[arg(long)]
    pub plain_tcp: bool,
}

#[derive(Args)]
pub struct Output {
    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,
    /// A directory on the disk whose raw performance is measured [default: the first endpoint's data
    /// directory].
    #[arg(long)]
    pub disk_directory: Option<PathBuf>,
}

#[derive(Args)]
pub struct Load {
    /// The type of operation to run.
    #[arg(long, value_enum)]
    workload: Workload,
    /// Object size.
    #[arg(long, default_value = "4KiB", value_parser = parse_bytes)]
    size: u64,
    /// Number of connections, each with one request in flight.
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Number of client threads.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Maximum duration, in seconds.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Maximum number of operations [default: no limit].
    #[arg(long)]
    count: Option<u64>,
    /// Number of objects to upload beforehand for get, head, mixed, range, list and delete.
    #[arg(long, default_value_t = 1_000)]
    keys: u64,
    /// Size of each range read.
    #[arg(long, default_value = "64KiB", value_parser = parse_bytes)]
    range: u64,
    /// Size of each part of a multipart upload.
    #[arg(long, default_value = "16MiB", value_parser = parse_bytes)]
    part: u64,
    /// Number of parts in flight per upload.
    #[arg(long, default_value_t = 4)]
    parts_in_flight: usize,
    /// Number of keys per listing page.
    #[arg(long, default_value_t = 1_000)]
    page: u32,
    /// Verify every byte, length and ETag.
    #[arg(long)]
    verify: bool,
    /// Seed for all random choices and object contents.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Load {
    pub fn spec(&self) -> anyhow::Result<Spec> {
        ensure!(
            self.connections > 0 && self.parts_in_flight > 0 && self.part > 0,
            "--connections, --parts-in-flight and --part must be greater than 0"
        );
        let mut spec = Spec::new(self.workload, self.size, self.connections);
        spec.threads = self.threads;
        spec.limit.time = Duration::from_secs(self.seconds);
        spec.limit.operations = self.count.unwrap_or(u64::MAX);
        spec.keys = self.keys;
        spec.range_bytes = self.range;
        spec.part_bytes = self.part;
        spec.parts_in_flight = self.parts_in_flight;
        spec.page_keys = self.page;
        spec.verify = self.verify;
        spec.seed = self.seed;
        Ok(spec)
    }

    pub fn name(&self) -> String {
        format!(
            "{}-{}",
            self.workload.name(),
            format_size(self.size).replace(' ', "")
        )
    }
}
