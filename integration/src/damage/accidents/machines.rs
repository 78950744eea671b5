//! Starts and stops the machines of a round, and handles their disks. Every disk is an ext4 image, so a snapshot is a copy of its blocks.

use super::plan::{ADDED_DISKS, Boot, Slot, Slots, WrongClock};
use crate::daemon::{Daemon, output_within, ready_deadline};
use crate::damage::plan::Stop;
use crate::damage::store::{check_voters, stop};
use crate::disks::{Disk, DiskStore, Drive, Medium};
use crate::faults::{build_clock_skew_library, clock_skew_environment};
use crate::{settle, vendor_backup};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SYSTEM_DISK: Medium = Medium::Ext4 { mib: 4096 };
/// How long a boot with a wrong clock lasts. Waiting for the node to become ready would not do, because it may never be.
const WRONG_CLOCK_TIME: Duration = Duration::from_secs(15);
const SECONDS_PER_DAY: i64 = 86_400;

/// Returns the reason why the rounds cannot run on this machine, if any.
#[must_use]
pub fn unavailable() -> Option<String> {
    Drive::unavailable()
}

/// Returns the time in `days` from now, as the flags accept it.
pub(super) fn utc_time(days: i64) -> anyhow::Result<String> {
    let offset = format!("--date={days:+} days");
    let output = Command::new("date")
        .args(["-u", &offset, "+%FT%T.%3NZ"])
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

pub(super) struct Machines {
    pub(super) store: DiskStore,
    /// Flags that every start adds to the usual command.
    pub(super) flags: Vec<String>,
    /// The index in `store` of each machine's data disks, by their number in the plan. Stray and cloned disks are not listed.
    order: Vec<Vec<usize>>,
}

impl Machines {
    pub(super) fn new((machines, disks): (usize, usize)) -> anyhow::Result<Self> {
        let mut store =
            DiskStore::plan(machines, &vec![Medium::MOUNT; disks])?.context("cannot mount disks")?;
        for machine in 0..machines {
            store.data(machine).replace(SYSTEM_DISK)?;
        }
        Ok(Self {
            store,
            flags: Vec::new(),
            order: vec![(0..disks).collect(); machines],
        })
    }

    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.order.len()).collect()
    }

    pub(super) fn daemon(&mut self, machine: usize) -> &mut Daemon {
        &mut self.store.machine(machine).daemon
    }

    pub(super) fn disk(&mut self, slot: Slot) -> &mut Disk {
        match slot {
            Slot::System(machine) => self.store.data(machine),
            Slot::Data(machine, disk) => self.store.disk(machine, self.order[machine][disk]),
        }
    }

    pub(super) fn slots(&self, machines: &[usize]) -> Slots {
        let of_machine = |&machine: &usize| {
            let disks = (0..self.order[machine].len()).map(move |disk| Slot::Data(machine, disk));
            disks.chain([Slot::System(machine)])
        };
        machines.iter().flat_map(of_machine).collect()
    }

    /// Starts the stopped machines whose system disk is mounted, without waiting for them.
    pub(super) fn spawn(&mut self) -> anyhow::Result<()> {
        self.spawn_with(&self.all(), &[])
    }

    fn spawn_with(&mut self, machines: &[usize], environment: &[(String, String)]) -> anyhow::Result<()> {
        for &machine in machines {
            if !self.daemon(machine).is_started() && self.store.data(machine).works() {
                let mut command = self.store.machine(machine).command()?;
                command.args(&self.flags).envs(environment.iter().cloned());
                self.daemon(machine).spawn(command)?;
            }
        }
        Ok(())
    }

    /// Starts all machines with an empty `--data` and `flags`, and without the `omitted` disks. Later starts use the usual command.
    pub(super) fn spawn_elsewhere(&mut self, omitted: &Slots, flags: &[String]) -> anyhow::Result<()> {
        let paths = omitted
            .iter()
            .map(|it| format!("--disk={}", self.disk(*it).path().display()));
        let omitted = Vec::from_iter(paths);
        for machine in &mut self.store.nodes.machines {
            let data = machine.data.with_extension("rehearsal");
            std::fs::create_dir(&data)?;
            let usual_data = std::mem::replace(&mut machine.data, data);
            let usual_arguments = machine.arguments.clone();
            machine.arguments.retain(|it| !omitted.contains(it));
            machine.arguments.extend_from_slice(flags);
            machine.spawn()?;
            machine.data = usual_data;
            machine.arguments = usual_arguments;
        }
        Ok(())
    }

    /// Starts an intact store, and waits until it is healthy.
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        self.spawn()?;
        self.store.start().await?;
        settle::until(settle::deadline(), async || self.check_complete().await).await?;
        self.store.admin(0).wait_until_healthy(settle::deadline()).await
    }

    /// Checks that every machine votes and every disk is online.
    pub(super) async fn check_complete(&self) -> anyhow::Result<()> {
        check_voters(&self.store.nodes, 0).await?;
        let disks: Vec<Value> = self.store.admin(0).get("/v1/disks")?;
        let online = disks.iter().filter(|it| it["state"] == "online").count();
        ensure!(
            online >= self.order.iter().flatten().count(),
            "only {online} disks are online: {}",
            Value::from(disks)
        );
        Ok(())
    }

    pub(super) async fn stop(&mut self, machines: &[usize], how: Stop) -> anyhow::Result<()> {
        stop(&mut self.store.nodes, machines, how).await
    }

    pub(super) async fn kill_all(&mut self) -> anyhow::Result<()> {
        self.stop(&self.all(), Stop::Kill).await
    }

    /// Kills `machines`, and discards what they have not synced.
    pub(super) async fn cut_power(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        machines.iter().try_for_each(|it| self.daemon(*it).pause())?;
        let slots = self.slots(machines);
        slots.iter().try_for_each(|it| self.disk(*it).die())?;
        self.stop(machines, Stop::Kill).await?;
        slots.iter().try_for_each(|it| self.disk(*it).mount())
    }

    /// Leaves all machines stopped. Only the clocks of their processes are wrong.
    pub(super) async fn boot_with(&mut self, clock: WrongClock) -> anyhow::Result<()> {
        let library = build_clock_skew_library(self.store.nodes.directory())?
            .context("a wrong clock needs a C compiler")?;
        let environment = clock_skew_environment(&library, &(clock.days * SECONDS_PER_DAY).to_string());
        let machines = clock.machine.map_or(self.all(), |it| vec![it]);
        self.stop(&machines, Stop::Kill).await?;
        let flags = self.flags.clone();
        // With this clock, the new secret may look old.
        if clock.boot == Boot::First {
            self.flags
                .push(format!("--create-store-at={}", utc_time(clock.days)?));
        }
        self.spawn_with(&machines, &environment)?;
        self.flags = flags;
        self.spawn()?;
        tokio::time::sleep(WRONG_CLOCK_TIME).await;
        self.kill_all().await
    }

    /// Follows "Recover from lost quorum" in docs/operating/restore.md. All machines must be stopped.
    pub(super) fn recover_alone(&mut self) -> anyhow::Result<()> {
        let mut longest = None;
        let mut reports = String::new();
        for machine in self.all() {
            let output = output_within(
                self.store.machine(machine).command()?.arg("--recover-alone"),
                ready_deadline(),
            )?;
            let report = String::from_utf8(output.stdout)?;
            longest = longest.max(super::advice::last_index(&report).map(|index| (index, machine)));
            reports += &report;
        }
        let peers = self.store.nodes.peers();
        let named = peers
            .split(',')
            .position(|peer| reports.contains(&format!("metadata node {peer} has seen")));
        let survivor = named
            .or(longest.map(|(_, machine)| machine))
            .context("no node has a log")?;
        let mut command = self.store.machine(survivor).command()?;
        let output = output_within(
            command.args(["--recover-alone", "--accept-loss"]),
            ready_deadline(),
        )?;
        ensure!(output.status.success(), "{output:?}");
        for machine in self.all().into_iter().filter(|it| *it != survivor) {
            std::fs::remove_dir_all(self.store.machine(machine).data.join("metad"))?;
        }
        Ok(())
    }

    pub(super) async fn grow(&mut self) -> anyhow::Result<()> {
        self.store.stop(0).await?;
        self.store.set_flag(0, "--peers", self.store.nodes.peers());
        for _ in 0..2 {
            let machine = self.store.add_machine(&[Medium::MOUNT; ADDED_DISKS])?;
            self.store.data(machine).replace(SYSTEM_DISK)?;
            self.order.push((0..ADDED_DISKS).collect());
        }
        self.start().await
    }

    /// Returns images of all disks of the running store, taken at one instant.
    pub(super) fn snapshot(&mut self) -> anyhow::Result<BTreeMap<Slot, PathBuf>> {
        let all = self.all();
        all.iter().try_for_each(|it| self.daemon(*it).freeze())?;
        let images = self
            .slots(&all)
            .into_iter()
            .map(|it| Ok((it, self.disk(it).snapshot()?)))
            .collect();
        all.iter().try_for_each(|it| self.daemon(*it).resume())?;
        images
    }

    /// Mounts a copy of `image` at an additional `--disk` path, and returns that path.
    pub(super) fn attach(&mut self, machine: usize, image: &Path) -> anyhow::Result<PathBuf> {
        let disk = self.store.add_disk(machine, Medium::MOUNT)?;
        self.store.disk(machine, disk).restore(image)?;
        Ok(self.store.path(machine, disk))
    }

    /// Removes a path that [`Self::attach`] has returned from the command.
    pub(super) fn detach(&mut self, path: &Path) {
        let flag = format!("--disk={}", path.display());
        for machine in &mut self.store.nodes.machines {
            machine.arguments.retain(|it| *it != flag);
        }
    }

    pub(super) fn number_mirrors_first(&mut self) -> anyhow::Result<()> {
        let mirrors = self.mirrors()?;
        self.order[0].sort_by_key(|disk| !mirrors.contains(&Slot::Data(0, *disk)));
        Ok(())
    }

    pub(super) fn mirrors(&self) -> anyhow::Result<Slots> {
        self.listed_disks(|disk| self.order.len() == 1 && disk["metadata_mirror"] == true)
    }

    /// Waits until the backup on the vendors has every acknowledged write.
    pub(super) fn wait_for_backup(&self) -> anyhow::Result<()> {
        vendor_backup::wait_for_backup(&self.store.admin(0)).map(drop)
    }

    /// Returns the Unix time that the backup on the vendors has reached, unless only `stale` disks have all of it.
    pub(super) fn backed_up_ms(&self, stale: &Slots) -> anyhow::Result<Option<u64>> {
        let status: Value = self.store.admin(0).get("/v1/upkeep")?;
        let backup = &status["vendor_backup"];
        let holders = backup["holders"]
            .as_array()
            .context("the backup has no holders")?;
        let current = self.listed_disks(|disk| {
            holders
                .iter()
                .any(|it| it["vendor"] == disk["vendor"] && it["current"] == true)
        })?;
        Ok(backup["time_ms"].as_u64().filter(|_| !current.is_subset(stale)))
    }

    /// Returns the disks whose row in `disk list` matches.
    fn listed_disks(&self, matches: impl Fn(&Value) -> bool) -> anyhow::Result<Slots> {
        let rows: Vec<Value> = self.store.admin(0).get("/v1/disks")?;
        let mut slots = self.slots(&self.all());
        slots.retain(|slot| {
            let Slot::Data(machine, disk) = *slot else {
                return false;
            };
            let path = self.store.path(machine, self.order[machine][disk]);
            rows.iter()
                .any(|it| it["path"].as_str() == path.to_str() && matches(it))
        });
        Ok(slots)
    }
}
