//! Draws the hardware and the accidents of a round from its seed.

use super::wear::Wear;
use crate::damage::plan::{Stop, weighted};
use crate::seed::generator;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use std::collections::BTreeSet;
use std::fmt;

/// The number of data disks in each machine that growth adds.
pub const ADDED_DISKS: usize = 1;

/// A disk, by its machine and number. A single server's data disks are numbered with those that hold a mirror first, so that a
/// seed affects the same roles in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// The disk of `--data`. Its machine is down while it is absent.
    System(usize),
    Data(usize, usize),
}

pub type Slots = BTreeSet<Slot>;

impl Slot {
    pub fn machine(self) -> usize {
        let (Self::System(machine) | Self::Data(machine, _)) = self;
        machine
    }

    pub fn is_system(self) -> bool {
        matches!(self, Self::System(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    BeforeSnapshot,
    AfterSnapshot,
}

/// The origin of a disk that is added without being erased. Both kinds have the store's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stray {
    TrialRestore,
    OtherStore,
}

/// A copy of a data disk, at an additional path of the same machine.
#[derive(Clone, Copy, Debug)]
pub struct ClonedDisk {
    pub original: Slot,
    pub from_snapshot: bool,
}

/// One short boot with a wrong clock.
#[derive(Clone, Copy, Debug)]
pub struct WrongClock {
    pub days: i64,
    /// `None` means all machines.
    pub machine: Option<usize>,
    pub boot: Boot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boot {
    First,
    AfterSnapshot,
    AfterAccidents,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leftover {
    RestoreFromVendors,
    RestoreWithoutPeers,
    RestoreFromOldBackup,
    RestoreUntilSnapshot,
    MirrorDisabled,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    // Growth is drawn first, because it determines which disks exist.
    Growth,
    Rollback,
    Emptied,
    Late,
    Missing,
    Stray,
    Cloned,
    WrongClock,
    Leftover,
    PowerCut,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// The number of machines before any growth, and of data disks in each.
    pub shape: (usize, usize),
    /// The number of data disks that the default layout for this shape can lose.
    pub parity: usize,
    pub(super) stop: Stop,
    /// The store restarts after the snapshot, so that the later writes belong to a leadership that the snapshot lacks.
    pub changes_leadership: bool,
    /// Machines without an accident restart too.
    restarts_all: bool,
    pub growth: Option<Growth>,
    pub rolled_back: Slots,
    /// A system disk that is replaced with an empty one.
    pub emptied: Option<Slot>,
    pub late: Slots,
    pub late_seconds: u64,
    /// These disks return only after the store has had to continue without them.
    pub missing: Slots,
    /// The disk's origin, and the machine that gets it.
    pub stray: Option<(Stray, usize)>,
    pub cloned: Option<ClonedDisk>,
    pub wrong_clock: Option<WrongClock>,
    pub leftover: Option<Leftover>,
    pub cuts_power: bool,
    /// Only rounds with real disks have it.
    pub(super) wear: Option<Wear>,
}

impl Plan {
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let plan = Self::matching(seed, |_| true);
        Self {
            wear: Wear::draw(&plan),
            ..plan
        }
    }

    /// Draws plans from `seed` until one `is_wanted`.
    pub fn matching(seed: u64, is_wanted: impl Fn(&Self) -> bool) -> Self {
        let random = &mut generator(seed, 6);
        loop {
            let plan = Self::draw(seed, random);
            if plan.is_detectable() && plan.is_accident() && is_wanted(&plan) {
                return plan;
            }
        }
    }

    fn draw(seed: u64, random: &mut StdRng) -> Self {
        let layouts = [
            (((1, 2), 1), 2),
            (((1, 4), 1), 6),
            (((1, 6), 2), 1),
            (((3, 1), 1), 2),
            (((3, 2), 2), 3),
        ];
        let (shape, parity) = weighted(random, &layouts);
        let mut plan = Self {
            seed,
            shape,
            parity,
            stop: weighted(random, &[(Stop::Kill, 2), (Stop::Clean, 1)]),
            changes_leadership: random.random_ratio(1, 3),
            restarts_all: random.random(),
            growth: None,
            rolled_back: Slots::new(),
            emptied: None,
            late: Slots::new(),
            late_seconds: weighted(random, &[(2, 2), (10, 1)]),
            missing: Slots::new(),
            stray: None,
            cloned: None,
            wrong_clock: None,
            leftover: None,
            cuts_power: false,
            wear: None,
        };
        let weights = [
            (Kind::Growth, if shape.0 == 1 { 2 } else { 0 }),
            (Kind::Rollback, 10),
            (Kind::Emptied, 1),
            (Kind::Late, 3),
            (Kind::Missing, 2),
            (Kind::Stray, 2),
            (Kind::Cloned, 2),
            (Kind::WrongClock, 2),
            (Kind::Leftover, 2),
            (Kind::PowerCut, 2),
        ];
        let (count, mut kinds) = (random.random_range(2..=3), BTreeSet::new());
        while kinds.len() < count {
            kinds.insert(weighted(random, &weights));
        }
        for kind in kinds {
            plan.add(kind, random);
        }
        plan
    }

    fn add(&mut self, kind: Kind, random: &mut StdRng) {
        let machine = random.random_range(0..self.machines());
        match kind {
            Kind::Growth => {
                self.growth = Some(weighted(
                    random,
                    &[(Growth::BeforeSnapshot, 1), (Growth::AfterSnapshot, 3)],
                ));
            }
            Kind::Rollback => self.rolled_back = self.draw_rollback(random),
            Kind::Emptied => {
                self.emptied = Some(Slot::System(machine));
                if self.machines() > 1 && self.rolled_back.len() > 1 {
                    self.rolled_back.remove(&Slot::System(machine));
                }
            }
            Kind::Late => self.late = self.draw_absent(random),
            Kind::Missing => self.missing = self.draw_absent(random),
            Kind::Stray => {
                self.stray = Some((
                    weighted(random, &[(Stray::TrialRestore, 3), (Stray::OtherStore, 1)]),
                    machine,
                ));
            }
            Kind::Cloned => {
                self.cloned = Some(ClonedDisk {
                    original: Slot::Data(machine % self.shape.0, random.random_range(0..self.shape.1)),
                    from_snapshot: random.random(),
                });
            }
            Kind::WrongClock => {
                let boot = weighted(
                    random,
                    &[
                        (Boot::First, 1),
                        (Boot::AfterSnapshot, 2),
                        (Boot::AfterAccidents, 2),
                    ],
                );
                self.wrong_clock = Some(WrongClock {
                    days: weighted(random, &[(30, 3), (-30, 2), (4000, 1), (-4000, 1)]),
                    // A store that is founded without one of its machines would choose another layout.
                    machine: (boot != Boot::First && random.random()).then_some(machine),
                    boot,
                });
            }
            Kind::Leftover => {
                let flags = [
                    (Leftover::RestoreFromVendors, 3),
                    (Leftover::RestoreWithoutPeers, 1),
                    (Leftover::RestoreFromOldBackup, 1),
                    (Leftover::RestoreUntilSnapshot, 1),
                    (Leftover::MirrorDisabled, 1),
                ];
                self.leftover = Some(weighted(random, &flags));
            }
            Kind::PowerCut => (self.cuts_power, self.stop) = (true, Stop::Kill),
        }
    }

    /// Any set is possible, but those that share a snapshot in practice are more likely.
    fn draw_rollback(&self, random: &mut StdRng) -> Slots {
        let machines = if self.growth == Some(Growth::AfterSnapshot) {
            1
        } else {
            self.machines()
        };
        let machine = random.random_range(0..machines);
        let slots = self.slots().into_iter().filter(|it| it.machine() < machines);
        match random.random_range(0..6) {
            0 | 1 => slots.filter(|it| it.is_system()).collect(),
            2 => slots
                .filter(|it| it.is_system() || random.random_ratio(1, 3))
                .collect(),
            3 => slots.filter(|it| it.machine() == machine).collect(),
            _ => subset(slots.collect(), random),
        }
    }

    fn draw_absent(&self, random: &mut StdRng) -> Slots {
        let slots = self.slots().into_iter();
        let slots: Vec<_> = slots
            .filter(|it| !it.is_system() || self.machines() > 1)
            .collect();
        match random.random_range(0..3) {
            0 => [Slot::Data(0, 0)].into(),
            1 => [slots[random.random_range(0..slots.len())]].into(),
            _ => subset(slots, random),
        }
    }

    /// Nothing can reveal a rollback of every disk.
    fn is_detectable(&self) -> bool {
        self.stale() != self.slots()
    }

    /// Rejects contradictory plans, and those in which an empty `--data` is the documented way to request a new or older store.
    fn is_accident(&self) -> bool {
        let is_valid = |emptied: Slot| {
            let present = &(&self.slots() - &self.late) - &self.missing;
            let is_new_store = present.iter().all(|it| it.is_system());
            // Only a usable mirror shows that the flags of a rewind are left over.
            let may_lack_mirror = self.stale().len() > 1 || !self.missing.is_empty();
            let is_request = is_new_store || (self.requests_rewind() && may_lack_mirror);
            !self.rolled_back.contains(&emptied) && (self.machines() > 1 || !is_request)
        };
        self.late.is_disjoint(&self.missing) && self.emptied.is_none_or(is_valid)
    }

    #[must_use]
    pub fn stops_cleanly(&self) -> bool {
        self.stop == Stop::Clean
    }

    /// Whether an empty node has the flags that restore an older state.
    pub fn requests_rewind(&self) -> bool {
        self.emptied.is_some()
            && matches!(
                self.leftover,
                Some(Leftover::RestoreFromOldBackup | Leftover::RestoreUntilSnapshot)
            )
    }

    /// Returns the number of machines after any growth.
    #[must_use]
    pub fn machines(&self) -> usize {
        if self.growth.is_some() { 3 } else { self.shape.0 }
    }

    pub fn slots(&self) -> Slots {
        let of_machine = |machine| {
            let disks = if machine < self.shape.0 {
                self.shape.1
            } else {
                ADDED_DISKS
            };
            (0..disks)
                .map(move |disk| Slot::Data(machine, disk))
                .chain([Slot::System(machine)])
        };
        (0..self.machines()).flat_map(of_machine).collect()
    }

    /// Returns the disks that lack the writes since the snapshot. An old clone takes its original's place if that is absent, or if
    /// the node no longer knows its path.
    pub fn stale(&self) -> Slots {
        let cloned = self.cloned.filter(|it| it.from_snapshot).map(|it| it.original);
        let displaced = cloned.filter(|it| {
            self.late.contains(it)
                || self.missing.contains(it)
                || self.emptied == Some(Slot::System(it.machine()))
        });
        self.rolled_back
            .iter()
            .copied()
            .chain(self.emptied)
            .chain(displaced)
            .collect()
    }

    /// Returns the machines that are stopped for the accidents. A trial restore must not reach a running original.
    pub fn restarting(&self) -> Vec<usize> {
        let mut slots = &(&self.stale() | &self.late) | &self.missing;
        slots.extend(self.cloned.map(|it| it.original));
        let all = self.restarts_all || slots.is_empty() || self.stray.is_some() || self.wrong_clock.is_some();
        (0..self.machines())
            .filter(|machine| all || slots.iter().any(|it| it.machine() == *machine))
            .collect()
    }
}

/// Returns a set that is not empty. All sizes are equally likely.
fn subset(mut slots: Vec<Slot>, random: &mut StdRng) -> Slots {
    slots.shuffle(random);
    slots.truncate(random.random_range(1..=slots.len()));
    slots.into_iter().collect()
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = |name: &str, slots: &Slots| (!slots.is_empty()).then(|| format!("{name} {slots:?}"));
        let stop = if self.cuts_power {
            "power cut".to_owned()
        } else {
            format!("{:?} stop", self.stop)
        };
        let parts = [
            Some(format!("{}x{} disks", self.shape.0, self.shape.1)),
            self.growth.map(|it| format!("growth {it:?}")),
            self.changes_leadership.then(|| "new leadership".to_owned()),
            Some(format!("{stop} of {:?}", self.restarting())),
            set("rolled back", &self.rolled_back),
            self.emptied.map(|it| format!("emptied {it:?}")),
            set(&format!("{} s late", self.late_seconds), &self.late),
            set("missing", &self.missing),
            self.stray
                .map(|(origin, machine)| format!("stray {origin:?} in {machine}")),
            self.cloned.map(|it| format!("{it:?}")),
            self.wrong_clock.map(|it| format!("{it:?}")),
            self.leftover.map(|it| format!("leftover {it:?}")),
            self.wear.as_ref().map(|it| format!("{it:?}")),
        ];
        formatter.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }
}
