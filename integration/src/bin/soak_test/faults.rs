//! Injects faults in shuffled rounds that contain every kind. Two kinds combine a dead disk with another fault, and during half of the
//! faults the friend is cut off as well.
//!
//! The cluster must notice each fault, keep accepting writes, and heal. Requests may fail only if a node is down or partitioned.
//! One node, the survivor, is never killed, so that its leaks accumulate. It is the leader unless a fault needs another one.

use crate::load::Load;
use crate::store::{DISK, DISKS_PER_NODE, FRIEND, HEAL_TIMEOUT, HOME, NODES, Store};
use anyhow::{Context as _, ensure};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use ullage_integration::admin_json::Id;
use ullage_integration::cluster::Direction;
use ullage_integration::faults::{flip_bit, written_blocks};
use ullage_integration::process::visit_files;
use ullage_integration::seed::generator;
use ullage_integration::{layout, settle};

/// Longer than a gateway's session, and than the time after which a vendor counts as dead. A short run scales it down.
const FAULT_TIME_MAX: Duration = Duration::from_secs(70);
/// The time between two faults.
const QUIET_TIME_MAX: Duration = Duration::from_secs(20);
const FLIPS_PER_SEGMENT: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    KillLeader,
    KillFollower,
    PartitionLeader,
    PartitionFollower,
    PartitionVendor,
    DeadDisk,
    FlipChunks,
    FlipMetadata,
    /// A node is killed while it rebuilds a replaced disk.
    KillDuringRebuild,
    /// A disk dies and is replaced while the outbound-only vendor is cut off.
    DeadDiskDuringPartition,
}

const KINDS: [Kind; 10] = [
    Kind::KillLeader,
    Kind::KillFollower,
    Kind::PartitionLeader,
    Kind::PartitionFollower,
    Kind::PartitionVendor,
    Kind::DeadDisk,
    Kind::FlipChunks,
    Kind::FlipMetadata,
    Kind::KillDuringRebuild,
    Kind::DeadDiskDuringPartition,
];

pub struct Injector<'a> {
    pub survivor: usize,
    pub counts: BTreeMap<Kind, u32>,
    load: &'a Load,
    random: StdRng,
    round: Vec<Kind>,
}

#[derive(Debug, Deserialize)]
struct DiskRow {
    path: String,
    state: String,
    vendor: Option<Id>,
}

/// Kills all processes at once, and starts them again.
pub async fn kill_all(store: &mut Store, load: &Load) -> anyhow::Result<()> {
    load.log("killing all processes");
    load.begin_outage();
    store.machines.iter().try_for_each(|it| it.daemon.pause())?;
    store.machines.iter_mut().try_for_each(|it| it.daemon.kill())?;
    store.machines.iter_mut().try_for_each(|it| it.spawn())?;
    store.wait_until_healed(load).await?;
    store.check_logs(load, None)
}

impl<'a> Injector<'a> {
    pub fn new(load: &'a Load) -> Self {
        let mut random = generator(load.seed, 2);
        Self {
            survivor: random.random_range(0..NODES),
            counts: BTreeMap::new(),
            load,
            random,
            round: Vec::new(),
        }
    }

    pub fn has_injected_every_kind(&self) -> bool {
        self.counts.len() == KINDS.len()
    }

    pub async fn inject_next(&mut self, store: &mut Store) -> anyhow::Result<()> {
        if self.round.is_empty() {
            self.round.extend(KINDS);
            self.round.shuffle(&mut self.random);
        }
        let kind = self.round.remove(0);
        let target = match kind {
            Kind::PartitionVendor => HOME,
            Kind::PartitionLeader | Kind::DeadDisk | Kind::DeadDiskDuringPartition | Kind::FlipChunks => {
                self.random.random_range(0..NODES)
            }
            _ => (self.survivor + self.random.random_range(1..NODES)) % NODES,
        };
        store.make_leader(self.survivor).await?;
        tokio::time::sleep(QUIET_TIME_MAX.min(self.load.duration / 180)).await;
        store.check_logs(self.load, None)?;
        if matches!(kind, Kind::KillLeader | Kind::PartitionLeader) {
            store.make_leader(target).await?;
        }
        // Flipping chunks waits for a healthy store between its steps.
        let cuts_friend = self.random.random() && kind != Kind::FlipChunks;
        let friend = if cuts_friend { ", without the friend" } else { "" };
        let name = format!("{kind:?} on {}{friend}", store.machines[target].daemon.name());
        self.load.log(&name);
        if cuts_friend {
            cut_off(store, FRIEND, Direction::Both)?;
        }
        let result = match kind {
            Kind::KillLeader | Kind::KillFollower => self.kill(store, target).await,
            Kind::PartitionLeader | Kind::PartitionFollower | Kind::PartitionVendor => {
                self.partition(store, target).await
            }
            Kind::DeadDisk | Kind::KillDuringRebuild | Kind::DeadDiskDuringPartition => {
                self.replace_dead_disk(store, target, kind).await
            }
            Kind::FlipChunks => self.flip_chunks(store, target).await,
            Kind::FlipMetadata => self.flip_metadata(store, target).await,
        };
        result.context(name.clone())?;
        store.machines[FRIEND].host.heal()?;
        self.load.log("  the fault has ended");
        store
            .wait_until_healed(self.load)
            .await
            .with_context(|| format!("{name} did not heal"))?;
        self.load.log("  healed");
        if self.round.is_empty() {
            store.wait_until_off_site().await?;
        }
        *self.counts.entry(kind).or_default() += 1;
        let is_damage = matches!(
            kind,
            Kind::DeadDisk
                | Kind::FlipChunks
                | Kind::FlipMetadata
                | Kind::KillDuringRebuild
                | Kind::DeadDiskDuringPartition
        );
        store.check_logs(self.load, is_damage.then_some(target))
    }

    async fn kill(&mut self, store: &mut Store, node: usize) -> anyhow::Result<()> {
        self.load.begin_outage();
        store.machines[node].daemon.kill()?;
        wait_until_offline(store, node).await?;
        self.hold().await?;
        store.machines[node].spawn()
    }

    /// Clients can still reach the partitioned node, so it has the chance to serve stale data.
    async fn partition(&mut self, store: &Store, target: usize) -> anyhow::Result<()> {
        if target != HOME {
            self.load.begin_outage();
        }
        let direction = [Direction::In, Direction::Out, Direction::Both][self.random.random_range(0..3)];
        let host = &store.machines[target].host;
        cut_off(store, target, direction)?;
        wait_until_offline(store, target).await?;
        self.hold().await?;
        if target == HOME {
            host.nat()?.expire_mappings()?;
        }
        host.heal()
    }

    async fn replace_dead_disk(&mut self, store: &mut Store, node: usize, kind: Kind) -> anyhow::Result<()> {
        let disk = self.random.random_range(0..DISKS_PER_NODE);
        let old = wait_for_disk(store, node, disk, |row| row.state == "online").await?;
        if kind == Kind::DeadDiskDuringPartition {
            cut_off(store, HOME, Direction::Both)?;
        }
        store.machines[node].disks[disk].die()?;
        wait_for_disk(store, node, disk, |row| row.state != "online").await?;
        self.hold().await?;
        if kind == Kind::KillDuringRebuild {
            // The rebuild of so little data could otherwise end before the kill.
            store.run("repair limit 1MiB/s").await?;
        }
        store.machines[node].disks[disk].replace(DISK)?;
        store.machines[node].flipped_disks.remove(&disk);
        if kind == Kind::KillDuringRebuild {
            settle::until(HEAL_TIMEOUT, async || {
                let mut rows = disk_rows(store, node, disk)?.into_iter();
                let has_joined = rows.any(|row| row.state == "online" && row.vendor.as_ref() != Some(&old));
                ensure!(has_joined, "the new disk has not joined");
                Ok(())
            })
            .await?;
            let is_rebuilding = disk_rows(store, node, disk)?
                .iter()
                .any(|row| row.vendor.as_ref() == Some(&old));
            ensure!(is_rebuilding, "the rebuild has ended before the kill");
            self.kill(store, node).await?;
            store.machines[node].daemon.wait_ready(settle::deadline()).await?;
            store.run("repair limit none").await?;
        }
        if kind == Kind::DeadDiskDuringPartition {
            wait_until_offline(store, HOME).await?;
            self.hold().await?;
            store.machines[HOME].host.heal()?;
        }
        // The old disk's row disappears when its data has been rebuilt.
        wait_for_disk(store, node, disk, |row| {
            row.state == "online" && row.vendor.as_ref() != Some(&old)
        })
        .await?;
        Ok(())
    }

    async fn flip_chunks(&mut self, store: &mut Store, node: usize) -> anyhow::Result<()> {
        let disk = self.random.random_range(0..DISKS_PER_NODE);
        // The number of flips depends on the timing, and must not change the later faults.
        let mut random = StdRng::from_rng(&mut self.random);
        let vendor = wait_for_disk(store, node, disk, |row| row.state == "online").await?;
        store.machines[node].flipped_disks.insert(disk);
        let machine = &store.machines[node];
        let damaged = || machine.metric("ullage_agent_damaged_copies_total");
        let before = damaged().await?;
        // All flips of an attempt may hit deleted data.
        settle::until(settle::deadline(), async || {
            flip_segments(machine.disks[disk].path(), &mut random)?;
            store.scrub(&vendor).await?;
            ensure!(damaged().await? > before, "the scrub found no flipped bit");
            Ok(())
        })
        .await?;
        self.load
            .log(format!("  {} copies were damaged", damaged().await? - before));
        store.wait_until_healed(self.load).await?;
        settle::until(settle::deadline(), async || {
            // A flip may have hit the leftover of an interrupted write, which is kept for hours and never repaired.
            store.admin(node).release_leftovers()?;
            ensure!(store.scrub(&vendor).await? == 0, "damaged copies remain");
            Ok(())
        })
        .await
    }

    /// The node is restarted, because it would otherwise scrub its tables only the next day.
    async fn flip_metadata(&mut self, store: &mut Store, node: usize) -> anyhow::Result<()> {
        let old = settle::until(settle::deadline(), async || store.member(node))
            .await?
            .node;
        self.load.begin_outage();
        store.machines[node].daemon.kill()?;
        let metad = layout::metad(&store.machines[node].data);
        let mut tables = Vec::new();
        visit_files(&metad.join("state"), &mut |path| tables.push(path.to_owned()));
        tables.retain(|path| path.extension().is_some_and(|it| it == "sst"));
        ensure!(!tables.is_empty(), "{} has no table files", metad.display());
        let bit = self.random.random();
        // A snapshot has hard links to the same tables, and a second flip would undo the first.
        let mut inodes = BTreeSet::new();
        for table in tables {
            let metadata = table.metadata()?;
            // A kill during a flush or compaction can leave an empty table.
            if metadata.len() > 0 && inodes.insert(metadata.ino()) {
                flip_bit(&table, metadata.len() / 4, bit)?;
            }
        }
        store.machines[node].spawn()?;
        settle::until(HEAL_TIMEOUT, async || {
            ensure!(
                store.member(node)?.node != old,
                "the damaged replica was not replaced"
            );
            Ok(())
        })
        .await?;
        // As the finding `metadata_node_rebuilt` advises.
        std::fs::remove_dir_all(metad.join("replaced-1")).context("delete the damaged replica")
    }

    /// Lets the fault last, usually briefly, and checks that the cluster accepts writes meanwhile.
    async fn hold(&mut self) -> anyhow::Result<()> {
        let longest = FAULT_TIME_MAX.min(self.load.duration / 50);
        tokio::time::sleep(longest.mul_f64(self.random.random::<f64>().powi(2))).await;
        self.load.wait_for_writes().await
    }
}

/// Drops the traffic between a machine and the nodes.
fn cut_off(store: &Store, target: usize, direction: Direction) -> anyhow::Result<()> {
    let mut others = (0..NODES).filter(|it| *it != target);
    others.try_for_each(|other| {
        store.machines[target]
            .host
            .cut(&store.machines[other].host, direction)
    })
}

/// Waits until another node reports that all of the machine's vendors are unresponsive.
async fn wait_until_offline(store: &Store, target: usize) -> anyhow::Result<()> {
    let name = store.machines[target].daemon.name();
    settle::until(settle::deadline(), async || {
        let mut vendors = store.admin((target + 1) % NODES).vendors_without_paths()?;
        vendors.retain(|it| it.name.starts_with(name) && it.plan != "removed");
        ensure!(
            !vendors.is_empty() && vendors.iter().all(|it| it.state != "alive"),
            "the fault was not noticed: {vendors:?}"
        );
        Ok(())
    })
    .await
}

/// Waits until all rows of the disk's path are as expected, and returns its vendor.
async fn wait_for_disk(
    store: &Store,
    node: usize,
    disk: usize,
    is_expected: impl Fn(&DiskRow) -> bool,
) -> anyhow::Result<Id> {
    settle::until(HEAL_TIMEOUT, async || {
        let rows = disk_rows(store, node, disk)?;
        ensure!(rows.iter().all(&is_expected), "{rows:?}");
        rows.into_iter()
            .find_map(|it| it.vendor)
            .context("the disk has no vendor")
    })
    .await
}

fn disk_rows(store: &Store, node: usize, disk: usize) -> anyhow::Result<Vec<DiskRow>> {
    let mut rows: Vec<DiskRow> = store.admin(node).get("/v1/disks")?;
    rows.retain(|it| Path::new(&it.path) == store.machines[node].disks[disk].path());
    Ok(rows)
}

fn flip_segments(disk: &Path, random: &mut StdRng) -> anyhow::Result<()> {
    for segment in layout::segment_files(disk) {
        for block in written_blocks(&segment)?.sample(random, FLIPS_PER_SEGMENT) {
            let end = segment.metadata()?.len().clamp(block + 1, block + 4096);
            flip_bit(&segment, random.random_range(*block..end), random.random())?;
        }
    }
    Ok(())
}
