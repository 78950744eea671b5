//! Compares the choice of vendors with an exhaustive search, on random machines, zones, classes and outages.
//! `ULLAGE_TEST_SEED` replays a printed seed.

use super::tests::{class, view};
use super::{Candidates, CopiesNeeded, Leases, LoadWeights, Snapshot, select};
use crate::cluster::paths::{AvoidReason, Ranking};
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use ullage_model::fat::rows::{
    ClassRow, DeviceReport, DeviceState, DiskLocation, VendorState, default_write_quorum,
};
use ullage_model::ids::{DeviceId, VendorId};

const TOPOLOGIES: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Ready,
    /// It is online, but the leases have no space left at it.
    UsedUp,
    Unreachable,
    Dead,
}

#[derive(Clone, Copy, Debug)]
struct Disk {
    vendor: VendorId,
    machine: u32,
    zone: u32,
    condition: Condition,
}

#[derive(Debug)]
struct Topology {
    disks: Vec<Disk>,
    rule: ClassRow,
    is_reserved: bool,
}

#[test]
fn every_placement_keeps_the_zone_rules_and_avoids_unusable_disks() {
    for_each_topology(|topology, random| {
        let Some(chosen) = topology.place(&[], Leases::Final, random) else {
            return false;
        };
        let rule = &topology.rule;
        let distinct = BTreeSet::from_iter(chosen.iter().map(|disk| disk.vendor));
        assert_eq!(distinct.len(), chosen.len(), "{chosen:?}");
        assert!((rule.write_quorum as usize..=rule.copies as usize).contains(&chosen.len()));
        assert!(topology.keeps_zone_rules(&chosen), "{chosen:?}");
        let is_usable = |disk: &Disk| matches!(disk.condition, Condition::Ready | Condition::Unreachable);
        assert!(chosen.iter().all(is_usable), "{chosen:?}");
        true
    });
}

#[test]
fn chunk_is_complete_and_spread_over_machines_if_the_ready_disks_allow_it() {
    for_each_topology(|topology, random| {
        let Some(best) = topology.best_protection(&[], &[Condition::Ready]) else {
            return false;
        };
        let chosen = topology.place(&[], Leases::Final, random).unwrap();
        assert_eq!(chosen.len(), topology.rule.copies as usize, "{chosen:?}");
        assert!(
            chosen.iter().all(|disk| disk.condition == Condition::Ready),
            "{chosen:?}"
        );
        assert_eq!(topology.protection(&chosen), best, "{chosen:?}");
        true
    });
}

#[test]
fn chunk_waits_for_a_lease_if_more_space_would_protect_it_better() {
    for_each_topology(|topology, random| {
        // An unreachable disk is a last resort, whose failure the sender handles.
        if topology
            .disks
            .iter()
            .any(|disk| disk.condition == Condition::Unreachable)
        {
            return false;
        }
        let now = topology.best_protection(&[], &[Condition::Ready]);
        let later = topology.best_protection(&[], &[Condition::Ready, Condition::UsedUp]);
        if later.is_none() {
            return false;
        }
        let chosen = topology.place(&[], Leases::MayGrow, random);
        assert_eq!(chosen.is_none(), later > now, "{chosen:?}");
        later > now
    });
}

#[test]
fn replacement_for_a_failed_disk_keeps_the_zone_and_machine_rules() {
    for_each_topology(|topology, random| {
        let Some(mut held) = topology.place(&[], Leases::Final, random) else {
            return false;
        };
        let failed = held.swap_remove(random.random_range(0..held.len()));
        topology.disks.retain(|disk| disk.vendor != failed.vendor);
        let best = topology.best_protection(&held, &[Condition::Ready]);
        let Some(best) = best.filter(|_| held.len() + 1 == topology.rule.copies as usize) else {
            return false;
        };
        let added = topology.place(&held, Leases::Final, random).unwrap();
        held.extend(added);
        assert!(topology.keeps_zone_rules(&held), "{held:?}");
        assert_eq!(topology.protection(&held), best, "{held:?}");
        true
    });
}

/// `check` returns whether the topology was one that its rule applies to.
fn for_each_topology(check: impl Fn(&mut Topology, &mut StdRng) -> bool) {
    let run = |seed: &u64| {
        let mut random = StdRng::seed_from_u64(*seed);
        let mut topology = Topology::draw(&mut random);
        let _printer = PrintOnFailure(format!("ULLAGE_TEST_SEED={seed} replays {topology:?}"));
        check(&mut topology, &mut random)
    };
    if let Ok(seed) = std::env::var("ULLAGE_TEST_SEED") {
        run(&seed.parse().unwrap());
        return;
    }
    let first = u64::from(rand::random::<u32>());
    // The limit fails a test whose rule hardly ever applies.
    let checked = (first..)
        .take(100 * TOPOLOGIES)
        .filter(run)
        .take(TOPOLOGIES)
        .count();
    println!("checked {checked} topologies from seed {first}");
    assert_eq!(checked, TOPOLOGIES);
}

struct PrintOnFailure(String);

impl Drop for PrintOnFailure {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.0);
        }
    }
}

impl Topology {
    fn draw(random: &mut StdRng) -> Self {
        let (mut disks, zones) = (Vec::new(), random.random_range(1..=4_u32));
        for machine in 0..random.random_range(1..=4_u32) {
            let of_machine = Condition::draw(random);
            for _ in 0..random.random_range(1..=3) {
                disks.push(Disk {
                    vendor: VendorId(disks.len() as u64 + 1),
                    machine,
                    zone: machine % zones,
                    condition: match of_machine {
                        Condition::Ready => Condition::draw(random),
                        condition => condition,
                    },
                });
            }
        }
        let (data, parity) = (random.random_range(1..=4_u32), random.random_range(1..=3_u32));
        // One data shard is the rule for the whole copies of an erasure-coded class.
        let data_shards = Some(data).filter(|data| *data > 1 || random.random());
        let rule = ClassRow {
            data_shards,
            write_quorum: default_write_quorum(data + parity, data_shards),
            ..class(data + parity, random.random_range(0..=2))
        };
        let is_reserved = random.random_ratio(1, 4);
        Self {
            disks,
            rule,
            is_reserved,
        }
    }

    /// Returns the disks that are chosen for the copies that `held` lacks.
    fn place(&self, held: &[Disk], leases: Leases, random: &mut StdRng) -> Option<Vec<Disk>> {
        let holders = Vec::from_iter(held.iter().map(|disk| disk.vendor));
        let mut candidates = Candidates {
            with_space: Vec::new(),
            ranking: Ranking::default(),
            readiness: LoadWeights::default(),
        };
        for disk in self.disks.iter().filter(|disk| !holders.contains(&disk.vendor)) {
            let (ranking, vendor) = (&mut candidates.ranking, disk.vendor);
            match disk.condition {
                Condition::UsedUp => continue,
                Condition::Ready => ranking.chosen.push((vendor, random.random_range(1..=1000))),
                Condition::Unreachable => ranking.avoided.push((vendor, 1, AvoidReason::Failing)),
                Condition::Dead => ranking
                    .avoided
                    .push((vendor, 1, AvoidReason::State(VendorState::Dead))),
            }
            candidates
                .with_space
                .push((vendor, random.random_range(1..1 << 30)));
        }
        let copies = self.rule.copies as usize - held.len();
        let needed = CopiesNeeded {
            copies,
            write_quorum: copies.min(self.rule.write_quorum as usize),
            tried: &holders,
            failed: &[],
            holders: &holders,
        };
        let chosen = select(&self.snapshot(), &self.rule, &candidates, needed, leases, |_| {
            random.next_u64()
        })?;
        let disk =
            |(vendor, _): (VendorId, u16)| *self.disks.iter().find(|disk| disk.vendor == vendor).unwrap();
        Some(chosen.into_iter().map(disk).collect())
    }

    fn snapshot(&self) -> Snapshot {
        let mut view = view(&[""]);
        let (_, template) = view.vendors.pop_first().unwrap();
        for disk in &self.disks {
            let mut info = (*template).clone();
            let location = DiskLocation {
                machine: &format!("machine-{}", disk.machine),
                path: "/disk",
            };
            info.row.vendor = disk.vendor;
            info.row.characteristics.location = location.in_rack("");
            info.row.characteristics.zone = format!("zone-{}", disk.zone);
            info.row.devices.push(DeviceReport {
                device: DeviceId(1),
                class: "hdd".to_owned(),
                capacity: 1 << 40,
                free: 1 << 40,
                state: DeviceState::Healthy,
            });
            if disk.condition == Condition::Dead {
                info.row.state = VendorState::Dead;
            }
            view.vendors.insert(disk.vendor, Arc::new(info));
        }
        let unreachable = self
            .disks
            .iter()
            .filter(|disk| disk.condition == Condition::Unreachable);
        Snapshot {
            leased: view.vendors.keys().copied().collect(),
            view: Arc::new(view),
            is_lease_recent: true,
            is_reserved: self.is_reserved,
            unreachable: unreachable.map(|disk| disk.vendor).collect(),
            distant: Vec::new(),
        }
    }

    /// Returns the best protection of any complete chunk that adds disks in one of `conditions` to `held`.
    fn best_protection(&self, held: &[Disk], conditions: &[Condition]) -> Option<usize> {
        let mut free = self.disks.clone();
        free.retain(|disk| {
            conditions.contains(&disk.condition) && held.iter().all(|other| other.vendor != disk.vendor)
        });
        let is_complete = |mask: &u32| held.len() + mask.count_ones() as usize == self.rule.copies as usize;
        let placement = |mask: u32| {
            let added = free.iter().enumerate().filter(|(at, _)| (mask >> at) & 1 == 1);
            Vec::from_iter(held.iter().chain(added.map(|(_, disk)| disk)).copied())
        };
        let placements = (0..1_u32 << free.len()).filter(is_complete).map(placement);
        let allowed = placements.filter(|disks| self.keeps_zone_rules(disks));
        allowed.map(|disks| self.protection(&disks)).max()
    }

    /// A chunk may lack one zone for each copy that it lacks.
    fn keeps_zone_rules(&self, disks: &[Disk]) -> bool {
        let (rule, per_zone) = (&self.rule, count_by(disks, |disk| disk.zone));
        let is_limited = rule.data_shards.is_some() && rule.zones != 1;
        per_zone.len() + rule.copies as usize - disks.len() >= rule.zones as usize
            && (!is_limited || per_zone.iter().all(|shards| *shards <= rule.parity_shards()))
    }

    /// Returns the machines that whole copies cover, or 1 for a stripe that survives the loss of any machine.
    fn protection(&self, disks: &[Disk]) -> usize {
        let per_machine = count_by(disks, |disk| disk.machine);
        match self.rule.is_stripe() {
            true => usize::from(
                per_machine
                    .iter()
                    .all(|shards| *shards <= self.rule.parity_shards()),
            ),
            false => per_machine.len(),
        }
    }
}

impl Condition {
    fn draw(random: &mut StdRng) -> Self {
        match random.random_range(0..16) {
            0 | 1 => Self::UsedUp,
            2 => Self::Unreachable,
            3 => Self::Dead,
            _ => Self::Ready,
        }
    }
}

fn count_by(disks: &[Disk], domain: fn(&Disk) -> u32) -> Vec<u32> {
    let mut counts = BTreeMap::new();
    for disk in disks {
        *counts.entry(domain(disk)).or_insert(0) += 1;
    }
    counts.into_values().collect()
}
