//! Faults of the drives themselves, which some rounds add to their accidents. They never change what a store owes its clients.

use super::machines::Machines;
use super::plan::{Plan, Slot, Slots};
use crate::damage::plan::weighted;
use crate::faults::written_blocks;
use crate::process::visit_files;
use crate::seed::generator;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use std::time::Duration;

#[derive(Clone, Debug)]
pub enum Wear {
    /// Each disk gets a bad sector in a segment, and with `in_any_file` another one in a file of a different kind.
    BadSectors {
        disks: Slots,
        error_seconds: u64,
        in_any_file: bool,
    },
    /// The disks are asleep when their machines start.
    SpinUp { disks: Slots, seconds: u64 },
}

impl Wear {
    /// Uses its own generator, so that a seed has the same accidents here as in the simulator.
    pub(super) fn draw(plan: &Plan) -> Option<Self> {
        let random = &mut generator(plan.seed, 8);
        let restarting = plan.restarting();
        let mut disks = Vec::from_iter(&(&plan.slots() - &plan.late) - &plan.missing);
        disks.retain(|it| !it.is_system() && restarting.contains(&it.machine()));
        if disks.is_empty() {
            return None;
        }
        let stale = plan.stale();
        let has_all_chunks = plan.missing.is_empty() && stale.iter().all(|it| it.is_system());
        if has_all_chunks && random.random() {
            disks.shuffle(random);
            disks.truncate(random.random_range(1..=plan.parity));
            return Some(Self::BadSectors {
                disks: disks.into_iter().collect(),
                error_seconds: weighted(random, &[(0, 2), (2, 2), (7, 1)]),
                // Otherwise the store may need every mirror, view and stamp.
                in_any_file: stale.is_empty(),
            });
        }
        random.random_ratio(1, 6).then(|| Self::SpinUp {
            disks: disks.into_iter().collect(),
            seconds: weighted(random, &[(8, 2), (18, 1), (30, 1)]),
        })
    }

    /// The disks' machines must be stopped.
    pub(super) fn apply(&self, machines: &mut Machines, seed: u64) -> anyhow::Result<()> {
        let (Self::BadSectors { disks, .. } | Self::SpinUp { disks, .. }) = self;
        for (slot, part) in disks.iter().zip(100..) {
            machines.disk(*slot).attach_drive()?;
            match *self {
                Self::SpinUp { seconds, .. } => machines
                    .disk(*slot)
                    .drive()?
                    .spin_down(Duration::from_secs(seconds))?,
                Self::BadSectors {
                    error_seconds,
                    in_any_file,
                    ..
                } => {
                    let random = &mut generator(seed, part);
                    let delay = Duration::from_secs(error_seconds);
                    break_random_sector(machines, *slot, FileKind::Segment, delay, random)?;
                    if in_any_file {
                        break_random_sector(machines, *slot, FileKind::Other, delay, random)?;
                    }
                }
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileKind {
    Segment,
    Other,
}

fn break_random_sector(
    machines: &mut Machines,
    slot: Slot,
    kind: FileKind,
    delay: Duration,
    random: &mut rand::rngs::StdRng,
) -> anyhow::Result<()> {
    let disk = machines.disk(slot);
    let mut files = Vec::new();
    visit_files(disk.path(), &mut |path| {
        if path.extension().is_some_and(|it| it == "seg") == (kind == FileKind::Segment) {
            files.push(path.to_owned());
        }
    });
    files.shuffle(random);
    for file in files {
        if let Some(offset) = written_blocks(&file)?.choose(random) {
            println!("{slot:?} has a bad sector at {offset} of {}", file.display());
            return disk.drive()?.break_sector(&file, *offset, delay);
        }
    }
    Ok(())
}
