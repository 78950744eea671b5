//! The part of a plan that concerns whole machines with disks. The accidents are drawn as for `make test-damage`. Around them, brief faults
//! occur while clients are active.

use super::{Defect, Event, Fault, Host, Plan, sub_generator};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use ullage_integration::damage::accidents::plan::{self as accidents, ADDED_DISKS, Growth, Stray};

/// The machine on which a restored copy of the store runs.
pub const SPARE: usize = 3;
/// A series of brief faults ends after this time. A start waits 35 seconds for essential disks and peers.
const SERIES_MS: u64 = 10_000;
/// How long the data disks may lack power before their machine does.
pub const POWER_FAILURE_MS: u64 = 100;
/// One run in this many purges its Raft log.
const SMALL_LOG_ONE_IN: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Every call fails.
    Dead,
    /// Every call times out. The writes to its files take effect when the fault ends.
    Hung,
    /// The path is empty. After a restart, this is a late disk.
    Unmounted,
}

#[derive(Clone, Debug)]
pub struct MachinesPlan {
    pub accidents: accidents::Plan,
    pub before_snapshot: Vec<Event>,
    pub after_snapshot: Vec<Event>,
    /// These interrupt the start after the accidents, each preview and each acceptance.
    pub during_recovery: Vec<Event>,
    /// The bytes of log that trigger a snapshot, and that are retained after one. `None` uses the defaults.
    pub log_bytes: Option<(u64, u64)>,
}

impl Plan {
    pub fn machines(&self) -> &MachinesPlan {
        self.machines.as_ref().expect("the shape has machines")
    }

    /// `machines` is their number before any growth.
    pub(super) fn add_machines(&mut self, machines: usize) {
        let is_simulated = |plan: &accidents::Plan| {
            plan.shape.0 == machines
                && !plan.stops_cleanly()
                && plan.cloned.is_none()
                && plan.wrong_clock.is_none()
                && plan.stray.is_none_or(|(origin, _)| origin == Stray::AcceptedCopy)
                && !plan.has_stale_friend
                && !plan.looks_new()
        };
        let accidents = accidents::Plan::matching(self.seed, is_simulated);
        let random = &mut sub_generator(self.seed, 7);
        let first = vec![accidents.shape.1; machines];
        let mut last = first.clone();
        last.resize(accidents.machines(), ADDED_DISKS);
        let at_snapshot = if accidents.growth == Some(Growth::BeforeSnapshot) {
            &last
        } else {
            &first
        };
        self.events.clear();
        // Power cuts are separate faults.
        self.silent_crashes = false;
        self.machines = Some(MachinesPlan {
            before_snapshot: series(random, 0.3, |random| any_fault(at_snapshot, random)),
            after_snapshot: series(random, 0.7, |random| any_fault(&last, random)),
            during_recovery: series(random, 0.3, |random| machine_fault(last.len(), random)),
            log_bytes: random
                .random_ratio(1, SMALL_LOG_ONE_IN)
                .then_some((64 << 10, 32 << 10)),
            accidents,
        });
    }
}

impl Defect {
    /// Whether disks keep no stamp, so that only mirrors and peers can reveal a rollback.
    pub fn removes_device_stamps(self) -> bool {
        matches!(
            self,
            Self::IgnoresLateDisks | Self::NoDeviceStamps | Self::IgnoresPeers
        )
    }
}

/// Returns the events of a power cut that can interrupt a write.
fn power_cut(hosts: Vec<Host>, at_ms: u64, duration_ms: u64) -> [Event; 2] {
    let failing = Event {
        at_ms,
        duration_ms: 0,
        fault: Fault::FailingPower(hosts.clone()),
    };
    let cut = Event {
        at_ms: at_ms + POWER_FAILURE_MS,
        duration_ms,
        fault: Fault::PowerCut(hosts),
    };
    [failing, cut]
}

/// Returns one to four overlapping faults with the given probability, and otherwise none.
fn series(random: &mut StdRng, probability: f64, fault: impl Fn(&mut StdRng) -> Fault) -> Vec<Event> {
    let count = if random.random_bool(probability) {
        random.random_range(1..=4)
    } else {
        0
    };
    let mut events = Vec::new();
    for _ in 0..count {
        let at_ms = random.random_range(0..SERIES_MS / 2);
        let duration_ms = random.random_range(100..SERIES_MS - POWER_FAILURE_MS - at_ms);
        match fault(random) {
            Fault::PowerCut(hosts) => events.extend(power_cut(hosts, at_ms, duration_ms)),
            fault => events.push(Event {
                at_ms,
                duration_ms,
                fault,
            }),
        }
    }
    events.sort_by_key(|event| event.at_ms);
    events
}

/// `disks` has the number of data disks in each machine.
fn any_fault(disks: &[usize], random: &mut StdRng) -> Fault {
    if random.random_bool(0.5) {
        return machine_fault(disks.len(), random);
    }
    let machine = random.random_range(0..disks.len());
    let faults = [DiskFault::Dead, DiskFault::Hung, DiskFault::Unmounted];
    Fault::Disk {
        machine,
        disk: random.random_range(0..disks[machine]),
        fault: *faults.choose(random).expect("the list is not empty"),
    }
}

fn machine_fault(machines: usize, random: &mut StdRng) -> Fault {
    let mut others: Vec<Host> = (0..machines).map(Host::Machine).collect();
    let all = others.clone();
    let one = vec![others.remove(random.random_range(0..machines))];
    let victims = if random.random_ratio(1, 3) {
        all
    } else {
        one.clone()
    };
    match random.random_range(0..if machines == 1 { 2 } else { 4 }) {
        0 => Fault::Crash(victims),
        1 => Fault::PowerCut(victims),
        _ => {
            others.truncate(random.random_range(1..=others.len()));
            match random.random_range(0..4) {
                0 => Fault::OneWay(one, others),
                1 => Fault::Hold(one, others),
                _ => Fault::Partition(one, others),
            }
        }
    }
}
