//! Draws the hardware and the accidents of a round from its seed.

use super::wear::Wear;
use crate::damage::plan::{Stop, weighted};
use crate::seed::generator;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The number of data disks in each machine that growth adds.
pub const ADDED_DISKS: usize = 1;
/// A node needs about this long to save an accepted state, restart and found the new incarnation.
const ACCEPTANCE_MS: u64 = 2_500;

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
    /// A restore that was accepted on another machine.
    AcceptedCopy,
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
    /// The flags of a restore to an earlier time, which was accepted before the first write.
    AcceptedRestore,
    RestoreFromOldBackup,
    /// The flags of a preview that was never accepted.
    RestoreUntilSnapshot,
    MirrorDisabled,
}

/// A preview that runs on the stopped machines with another `--data`, and is thrown away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rehearsal {
    /// Of the external backup, without these disks. Each machine keeps at least one.
    OldBackup { omitted: Slots },
    /// Of the newest backup on the vendors, with all disks.
    Vendors,
    /// Of the stale friend's off-site copy, without any disk.
    Friend,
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
    Rehearsal,
    StaleFriend,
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
    pub rehearsal: Option<Rehearsal>,
    /// A friend has the off-site copy, and is offline from the snapshot until the other accidents.
    pub has_stale_friend: bool,
    pub cuts_power: bool,
    /// If the round accepts a preview, the power fails this long after the request.
    pub(super) acceptance_cut: Option<Duration>,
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
            if plan.is_detectable() && plan.is_consistent() && is_wanted(&plan) {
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
            rehearsal: None,
            has_stale_friend: false,
            cuts_power: false,
            acceptance_cut: random
                .random_bool(0.5)
                .then(|| Duration::from_millis(random.random_range(0..ACCEPTANCE_MS))),
            wear: None,
        };
        let weights = [
            (Kind::Growth, if shape.0 == 1 { 2 } else { 0 }),
            (Kind::Rollback, 10),
            (Kind::Emptied, 2),
            (Kind::Late, 3),
            (Kind::Missing, 2),
            (Kind::Stray, 2),
            (Kind::Cloned, 2),
            (Kind::WrongClock, 2),
            (Kind::Leftover, 3),
            (Kind::Rehearsal, 2),
            (Kind::StaleFriend, if shape.0 == 1 { 2 } else { 0 }),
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
                    weighted(random, &[(Stray::AcceptedCopy, 3), (Stray::OtherStore, 1)]),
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
                    (Leftover::AcceptedRestore, 1),
                    (Leftover::RestoreFromOldBackup, 1),
                    (Leftover::RestoreUntilSnapshot, 1),
                    (Leftover::MirrorDisabled, 1),
                ];
                self.leftover = Some(weighted(random, &flags));
            }
            Kind::Rehearsal => {
                let rehearsal = self.draw_rehearsal(random);
                self.has_stale_friend = rehearsal == Rehearsal::Friend;
                self.rehearsal = Some(rehearsal);
            }
            Kind::StaleFriend => self.has_stale_friend = true,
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

    fn draw_rehearsal(&self, random: &mut StdRng) -> Rehearsal {
        match random.random_range(0..4) {
            0 => Rehearsal::Vendors,
            1 if self.machines() == 1 => Rehearsal::Friend,
            _ => {
                let mut omitted = self.slots();
                omitted.retain(|it| !it.is_system());
                for machine in 0..self.machines() {
                    let disks = omitted.iter().copied().filter(|it| it.machine() == machine);
                    let attached = subset(disks.collect(), random);
                    omitted.retain(|it| !attached.contains(it));
                }
                Rehearsal::OldBackup { omitted }
            }
        }
    }

    /// Nothing can reveal a rollback of every disk.
    fn is_detectable(&self) -> bool {
        self.stale() != self.slots()
    }

    /// Rejects contradictory plans. After a wrong clock, a requested time is ambiguous, and a friend's certificate may have expired.
    fn is_consistent(&self) -> bool {
        let needs_right_clock = self.has_stale_friend
            || self.rehearsal == Some(Rehearsal::Vendors)
            || self.leftover == Some(Leftover::AcceptedRestore);
        self.late.is_disjoint(&self.missing)
            && self.emptied.is_none_or(|it| !self.rolled_back.contains(&it))
            && (!needs_right_clock || self.wrong_clock.is_none())
            && (!self.has_stale_friend || self.machines() == 1)
    }

    /// Whether a single server starts without metadata, disks or restore flags. Only its secret file then shows that it had a store.
    #[must_use]
    pub fn looks_new(&self) -> bool {
        let present = &(&self.slots() - &self.late) - &self.missing;
        self.machines() == 1
            && self.emptied.is_some()
            && present.iter().all(|it| it.is_system())
            && self.leftover.is_none_or(|it| it == Leftover::MirrorDisabled)
    }

    #[must_use]
    pub fn stops_cleanly(&self) -> bool {
        self.stop == Stop::Clean
    }

    /// Whether the leftover flags request a preview even of an intact store.
    #[must_use]
    pub fn requests_preview(&self) -> bool {
        match self.leftover {
            Some(Leftover::RestoreUntilSnapshot) => true,
            Some(Leftover::RestoreFromOldBackup) => self.emptied.is_some(),
            _ => false,
        }
    }

    /// Whether the round needs an external backup from the time of the snapshot.
    #[must_use]
    pub fn needs_old_backup(&self) -> bool {
        self.stray.is_some()
            || self.leftover == Some(Leftover::RestoreFromOldBackup)
            || matches!(self.rehearsal, Some(Rehearsal::OldBackup { .. }))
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

    /// Returns the machines that are stopped for the accidents. A copy must not reach a running original, and a rehearsal needs its disks.
    pub fn restarting(&self) -> Vec<usize> {
        let mut slots = &(&self.stale() | &self.late) | &self.missing;
        slots.extend(self.cloned.map(|it| it.original));
        let all = self.restarts_all
            || slots.is_empty()
            || self.stray.is_some()
            || self.rehearsal.is_some()
            || self.wrong_clock.is_some();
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
            self.rehearsal.as_ref().map(|it| format!("rehearsal {it:?}")),
            self.has_stale_friend.then(|| "stale friend".to_owned()),
            self.acceptance_cut
                .map(|it| format!("power cut {it:?} after any acceptance")),
            self.wear.as_ref().map(|it| format!("{it:?}")),
        ];
        formatter.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }
}
