//! The plan of a run: which faults occur and when. Everything is derived from the seed.

pub mod erasure;
pub mod machines;
pub mod recovery;
pub mod storage;

use erasure::{ErasurePlan, Layout};
use machines::{DiskFault, MachinesPlan, SPARE};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::fmt;
use storage::StoragePlan;

pub const METADS: usize = 3;
pub const GATEWAYS: usize = 2;
/// The duration of the fault phase.
pub const FAULTS_MS: u64 = 20_000;

/// A simulated host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Host {
    Metad(usize),
    Vendor(usize),
    /// A gateway and its clients.
    Gateway(usize),
    /// A node with all services, and its clients.
    Machine(usize),
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Metad(number) => write!(f, "metad-{number}"),
            Self::Vendor(number) => write!(f, "vendor-{number}"),
            Self::Gateway(number) => write!(f, "gateway-{number}"),
            Self::Machine(number) => write!(f, "machine-{number}"),
        }
    }
}

/// The part of the system that a run simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Only a Raft group: log, state machine, snapshots, elections and reads.
    Raft,
    /// All services.
    Cluster,
    /// All services, with more vendors and a class that changes between erasure coding and copies.
    Erasure,
    /// All services, with storage that is corrupted, truncated or rolled back.
    Storage,
    /// All services, with a disaster that the backup on vendors must undo.
    Recovery,
    /// All services and two friends, with the loss of everything except the friends.
    OffSite,
    /// One node with disks, which may grow to three.
    OneMachine,
    /// Three nodes with disks.
    ThreeMachines,
}

impl Shape {
    pub fn vendors(self) -> usize {
        match self {
            Self::Raft | Self::OneMachine | Self::ThreeMachines => 0,
            Self::Cluster | Self::Storage | Self::Recovery => 4,
            Self::Erasure => 7,
            Self::OffSite => recovery::REPLACEMENTS.end,
        }
    }

    pub fn hosts(self) -> Vec<Host> {
        let metads = (0..METADS).map(Host::Metad);
        let vendors = (0..self.vendors()).map(Host::Vendor);
        let gateways = (0..GATEWAYS).map(Host::Gateway);
        match self {
            Self::Raft => metads.collect(),
            Self::OneMachine | Self::ThreeMachines => (0..=SPARE).map(Host::Machine).collect(),
            Self::Cluster | Self::Erasure | Self::Storage | Self::Recovery | Self::OffSite => {
                metads.chain(vendors).chain(gateways).collect()
            }
        }
    }

    /// Returns the name used in `ULLAGE_SIM_SHAPE`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Cluster => "cluster",
            Self::Erasure => "erasure",
            Self::Storage => "storage",
            Self::Recovery => "recovery",
            Self::OffSite => "off-site",
            Self::OneMachine => "one-machine",
            Self::ThreeMachines => "three-machines",
        }
    }

    /// Parses the value of `ULLAGE_SIM_SHAPE`.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "raft" => Some(Self::Raft),
            "cluster" => Some(Self::Cluster),
            "erasure" => Some(Self::Erasure),
            "storage" => Some(Self::Storage),
            "recovery" => Some(Self::Recovery),
            "off-site" => Some(Self::OffSite),
            "one-machine" => Some(Self::OneMachine),
            "three-machines" => Some(Self::ThreeMachines),
            _ => None,
        }
    }
}

/// An injected fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// These hosts crash and lose the data that they had not made durable. They restart when the fault ends.
    Crash(Vec<Host>),
    /// All messages between the two groups are dropped.
    Partition(Vec<Host>, Vec<Host>),
    /// All messages from the first group to the second are dropped.
    OneWay(Vec<Host>, Vec<Host>),
    /// Messages between the two groups are held until the fault ends.
    Hold(Vec<Host>, Vec<Host>),
    /// Messages take up to this many ms.
    Slow(u64),
    /// Links fail at random: one in this many messages breaks its link for a while.
    Loss(u32),
    /// This vendor fails permanently, so its chunks must be re-replicated to other vendors.
    Death(usize),
    /// This vendor restarts without one of its devices.
    DeviceLoss(usize),
    /// The operator changes the class, so that all chunks must be converted.
    ClassChange(Layout),
    /// The data disks of these machines lose power after a few more calls. A power cut must follow.
    FailingPower(Vec<Host>),
    /// These machines stop without closing their connections, and lose what they have not synced.
    PowerCut(Vec<Host>),
    /// A data disk of a machine is unusable.
    Disk {
        machine: usize,
        disk: usize,
        fault: DiskFault,
    },
}

/// A scheduled fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The start time, in ms after the client traffic begins.
    pub at_ms: u64,
    pub duration_ms: u64,
    pub fault: Fault,
}

/// A deliberate bug, which is used to check that the simulation detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// The metadata nodes' disks acknowledge a sync without making the data durable.
    DisksLie,
    /// There is no high-water mark, so a shortened log is taken for the result of a power cut.
    SilentTruncation,
    /// A damaged replica is emptied, but keeps its node ID and therefore its vote.
    RejoinsWithOldId,
    /// The verification of a snapshot finds no damage.
    UnverifiedSnapshots,
    /// A restarted vendor has forgotten which metadata it has seen.
    ForgetsWitness,
    /// Copies that the FAT does not list are erased without the operator's approval.
    ErasesUnlistedCopies,
    /// A restore from vendors omits writes that the backup has confirmed.
    RestoresOlderState,
    /// The off-site copy announces the present time, instead of that of its last round.
    AnnouncesUnsentData,
    /// A node considers only the disk of the most recently founded incarnation.
    CopyDiskWins,
    /// A start does not wait for absent disks, and only a mirror can reveal a rollback.
    IgnoresLateDisks,
    /// Only the system disks record how far the metadata has come.
    NoDeviceStamps,
    /// A rolled-back node that was once a single server consults neither its disks' stamps nor its peers.
    IgnoresPeers,
}

impl Defect {
    /// Parses the value of `ULLAGE_SIM_DEFECT`.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "disks-lie" => Some(Self::DisksLie),
            "silent-truncation" => Some(Self::SilentTruncation),
            "rejoins-with-old-id" => Some(Self::RejoinsWithOldId),
            "unverified-snapshots" => Some(Self::UnverifiedSnapshots),
            "forgets-witness" => Some(Self::ForgetsWitness),
            "erases-unlisted-copies" => Some(Self::ErasesUnlistedCopies),
            "restores-older-state" => Some(Self::RestoresOlderState),
            "announces-unsent-data" => Some(Self::AnnouncesUnsentData),
            "copy-disk-wins" => Some(Self::CopyDiskWins),
            "ignores-late-disks" => Some(Self::IgnoresLateDisks),
            "no-device-stamps" => Some(Self::NoDeviceStamps),
            "ignores-peers" => Some(Self::IgnoresPeers),
            _ => None,
        }
    }
}

/// The network link of a slow vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowLink {
    /// The vendor's downlink.
    pub to_vendor_bits_per_s: u64,
    /// The vendor's uplink.
    pub from_vendor_bits_per_s: u64,
    /// The round-trip time to every other host, excluding queueing.
    pub round_trip_ms: u64,
}

/// How a vendor is connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connectivity {
    /// The vendor's link, if it is slow.
    pub slow: Option<SlowLink>,
    /// Whether the vendor accepts no connections and connects to the gateways instead.
    pub outbound_only: bool,
}

/// The parameters and faults of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub shape: Shape,
    /// The faults, sorted by start time.
    pub events: Vec<Event>,
    /// The maximum message latency in the absence of faults, in ms.
    pub latency_ms: u64,
    /// The minimum and maximum duration of a sync, in ms.
    pub sync_ms: (u64, u64),
    /// One in this many writes to a metadata node's state is followed by a spontaneous flush.
    pub flush_one_in: u64,
    /// The bytes of log that trigger a snapshot, and the bytes of log that are retained after one.
    pub log_bytes: (u64, u64),
    /// Whether a crash takes down the whole machine, without notifying its peers, or only the process.
    pub silent_crashes: bool,
    /// Whether objects of up to 4 KiB are stored inline in the FAT.
    pub inline: bool,
    /// Whether the bucket has versioning enabled.
    pub versioned: bool,
    /// The drift of each host's clock, in parts per thousand.
    pub drifts_permille: Vec<i32>,
    /// A vendor with so little capacity that it fills up.
    pub small_vendor: Option<usize>,
    /// One entry for each vendor.
    pub connectivity: Vec<Connectivity>,
    pub erasure: Option<ErasurePlan>,
    pub storage: Option<StoragePlan>,
    pub machines: Option<MachinesPlan>,
    pub defect: Option<Defect>,
}

impl Plan {
    /// Derives the plan from `seed`.
    pub fn generate(shape: Shape, seed: u64, defect: Option<Defect>) -> Self {
        let mut random = sub_generator(seed, 1);
        let hosts = shape.hosts();
        let count = random.random_range(2..=7);
        let mut events: Vec<Event> = (0..count).map(|_| event(&hosts, &mut random)).collect();
        if defect == Some(Defect::DisksLie) {
            events.push(Event {
                at_ms: FAULTS_MS - 2_000,
                duration_ms: 500,
                fault: Fault::Crash((0..METADS).map(Host::Metad).collect()),
            });
        }
        let slowest = random.random_range(1..=8);
        let mut plan = Self {
            seed,
            shape,
            events,
            latency_ms: random.random_range(1..=20),
            sync_ms: (random.random_range(0..=slowest), slowest),
            flush_one_in: *[5, 20, 100].choose(&mut random).unwrap_or(&20),
            log_bytes: *[(8 << 10, 4 << 10), (64 << 10, 16 << 10), (1 << 30, 1 << 30)]
                .choose(&mut random)
                .unwrap_or(&(64 << 10, 16 << 10)),
            silent_crashes: random.random_bool(0.5),
            inline: random.random_bool(0.5),
            drifts_permille: hosts.iter().map(|_| random.random_range(-5..=5)).collect(),
            versioned: random.random_bool(0.4),
            small_vendor: None,
            connectivity: connectivity(shape, &mut sub_generator(seed, 2)),
            erasure: None,
            storage: None,
            machines: None,
            defect,
        };
        if shape == Shape::Cluster {
            plan.events.extend(permanent_loss(&mut random));
            plan.small_vendor = random
                .random_bool(0.3)
                .then(|| random.random_range(0..shape.vendors()));
        }
        if shape == Shape::Erasure {
            let (erasure, class_changes) = ErasurePlan::generate(seed, plan.latency_ms);
            plan.events.extend(class_changes);
            plan.erasure = Some(erasure);
            // Every version would be converted four times, which makes a run much longer.
            plan.versioned = false;
        }
        if shape == Shape::Storage {
            plan.add_incident();
        }
        match shape {
            Shape::OneMachine => plan.add_machines(1),
            Shape::ThreeMachines => plan.add_machines(3),
            _ => {}
        }
        plan.adapt_to_disaster();
        plan.events.sort_by_key(|event| event.at_ms);
        plan
    }
}

/// Four seeds in ten have slow vendors, and independently four in ten have outbound-only ones: either about half of the
/// vendors or all of them.
fn connectivity(shape: Shape, random: &mut StdRng) -> Vec<Connectivity> {
    let mut share = || match random.random_range(0..10) {
        0..6 => 0.0,
        6..9 => 0.5,
        _ => 1.0,
    };
    let (slow, outbound_only) = (share(), share());
    // Runs with erasure coding store larger objects, and transfer each of them several times.
    let slowest_uplink: u64 = if shape == Shape::Erasure {
        4_000_000
    } else {
        500_000
    };
    let vendor = |_| {
        let uplink = slowest_uplink << random.random_range(0..5_u32);
        let link = SlowLink {
            to_vendor_bits_per_s: uplink * random.random_range(1..=10_u64),
            from_vendor_bits_per_s: uplink,
            round_trip_ms: random.random_range(30..=300),
        };
        Connectivity {
            slow: random.random_bool(slow).then_some(link),
            outbound_only: random.random_bool(outbound_only),
        }
    };
    (0..shape.vendors()).map(vendor).collect()
}

/// Picks a permanent loss, if any. It affects only one vendor, so that the other copy of each chunk survives.
fn permanent_loss(random: &mut StdRng) -> Option<Event> {
    let vendor = random.random_range(0..Shape::Cluster.vendors());
    let fault = match random.random_range(0..10) {
        0..4 => Fault::Death(vendor),
        4..7 => Fault::DeviceLoss(vendor),
        _ => return None,
    };
    Some(Event {
        at_ms: random.random_range(0..FAULTS_MS - 1_000),
        duration_ms: random.random_range(100..12_000),
        fault,
    })
}

impl Plan {
    /// Returns the dishonest vendor, if there is one.
    pub fn liar(&self) -> Option<usize> {
        self.erasure.as_ref()?.liar
    }

    /// Returns the drift of a host's clock.
    pub fn drift_permille(&self, host: Host) -> i32 {
        let hosts = self.shape.hosts();
        let index = hosts.iter().position(|other| *other == host);
        index
            .and_then(|index| self.drifts_permille.get(index).copied())
            .unwrap_or(0)
    }
}

/// Returns an independent generator for one part of a run, so that one part's use of random numbers does not
/// affect the others.
pub fn sub_generator(seed: u64, stream: u64) -> StdRng {
    StdRng::seed_from_u64(seed ^ stream.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn event(hosts: &[Host], random: &mut StdRng) -> Event {
    let at_ms = random.random_range(0..FAULTS_MS - 1_000);
    let longest = (FAULTS_MS - at_ms).min(12_000);
    Event {
        at_ms,
        duration_ms: random.random_range(100..=longest),
        fault: fault(hosts, random),
    }
}

fn fault(hosts: &[Host], random: &mut StdRng) -> Fault {
    match random.random_range(0..100) {
        0..30 => Fault::Crash(vec![random_host(hosts, random)]),
        30..38 => Fault::Crash((0..METADS).map(Host::Metad).collect()),
        38..43 => Fault::Crash(hosts.to_vec()),
        43..60 => {
            let (one, other) = random_sides(hosts, random);
            Fault::Partition(one, other)
        }
        60..72 => {
            let (one, other) = random_sides(hosts, random);
            Fault::OneWay(one, other)
        }
        72..82 => {
            let (one, other) = random_sides(hosts, random);
            Fault::Hold(one, other)
        }
        82..91 => Fault::Slow(random.random_range(50..=400)),
        _ => Fault::Loss(random.random_range(200..=2_000)),
    }
}

/// Picks a random host, with a bias towards metadata nodes.
fn random_host(hosts: &[Host], random: &mut StdRng) -> Host {
    let metads_only = random.random_bool(0.4);
    let candidates: Vec<Host> = hosts
        .iter()
        .copied()
        .filter(|host| !metads_only || matches!(host, Host::Metad(_)))
        .collect();
    candidates.choose(random).copied().unwrap_or(Host::Metad(0))
}

/// Picks the two sides of a network fault: one or more hosts, and all or some of the other hosts.
fn random_sides(hosts: &[Host], random: &mut StdRng) -> (Vec<Host>, Vec<Host>) {
    let one = if random.random_bool(0.6) {
        vec![random_host(hosts, random)]
    } else {
        hosts
            .iter()
            .copied()
            .filter(|_| random.random_bool(0.4))
            .collect()
    };
    let all_others = random.random_bool(0.7);
    let other = hosts
        .iter()
        .copied()
        .filter(|host| !one.contains(host) && (all_others || random.random_bool(0.5)))
        .collect();
    (one, other)
}
