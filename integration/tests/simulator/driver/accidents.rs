//! Runs the shapes with whole machines. A run follows a round of `make test-damage`, and shares its accidents and its expectations.
//!
//! It fills a store, takes a snapshot of every disk, and writes more, all under brief faults. It then stops machines, rearranges their
//! disks, and starts them again while clients send requests. The operator follows the advice of a store that stops, and accepts the
//! preview that it gives. In the end, the store must survive a restart, and the permanent loss of as many disks as its layout tolerates.

mod observe;
mod operator;

use super::Driver;
use crate::machine::backup_file;
use crate::machine::data_disk::{DataDisk, DiskImage};
use crate::machine::system_disk::SystemImage;
use crate::machines::MachinesScenario;
use crate::plan::machines::{DiskFault, POWER_FAILURE_MS, SPARE};
use crate::plan::{Event, Fault, Host, sub_generator};
use crate::progress::{Phase, Requests};
use crate::{expected, monitor, system_clock};
use anyhow::{Context, bail, ensure};
use observe::{Outcome, State};
use rand::RngExt;
use rand::seq::SliceRandom;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use ullage_integration::damage::accidents::advice;
use ullage_integration::damage::accidents::expectation::Expectation;
use ullage_integration::damage::accidents::plan::{
    self as accidents, ADDED_DISKS, Growth, Leftover, Rehearsal, Slot, Slots,
};
use ullage_s3_protocol::time::UnixMs;

/// Disks save their stamps within five seconds of a write. A rollback of newer writes may be undetectable.
const STAMP_MS: u64 = 6_000;
/// A disk saves the backup's position every 10 s, after a heartbeat has brought it.
const MARK_MS: u64 = 15_000;
/// A start waits 35 s for absent disks.
const MISSING_MS: u64 = 45_000;
/// How long an accepted copy runs. It waits 35 s for the original's disks before it writes stamps and backups to its own.
const COPY_MS: Range<u64> = 20_000..45_000;
/// How long a rehearsal continues once it shows its preview. Vendors that followed it would have saved a stamp by then.
const REHEARSAL_MS: u64 = 8_000;
/// A preview notices an arriving disk within this time.
const ARRIVAL_MS: u64 = 2_000;
/// How long clients send requests in a step without faults.
const TRAFFIC_MS: u64 = 1_500;
/// A restore may stop again to have a loss confirmed.
const COMMANDS_MAX: usize = 3;
const FROM_VENDORS: &str = "--restore-from=vendors";

struct Round<'a, 'b> {
    driver: &'a mut Driver<'b, MachinesScenario>,
    plan: accidents::Plan,
    /// The number of each machine's data disks, by their number in the plan. The stray disk is not listed.
    order: Vec<Vec<usize>>,
    system_images: BTreeMap<usize, SystemImage>,
    disk_images: BTreeMap<Slot, DiskImage>,
    /// The backup in the snapshot has every write that was acknowledged before this instant of the history.
    confirmed_at_snapshot: u64,
    /// The disks that had a current mirror before the accidents.
    mirrors: Slots,
    /// A disk that is not rolled back holds the backup on the vendors.
    has_current_backup: bool,
    /// A voter was rolled back before all others had its last entries.
    may_lack_last_entries: bool,
    /// The machine that has the stray disk, and the disk's contents, while it is attached.
    stray: Option<(usize, DiskImage)>,
    /// The nodes have the plan's leftover flags.
    has_leftover: bool,
    /// Counts the calls of `store_lasting_objects`.
    batches: usize,
}

impl Driver<'_, MachinesScenario> {
    pub fn run_accidents(&mut self) -> anyhow::Result<()> {
        let mut round = Round {
            plan: self.plan.machines().accidents.clone(),
            driver: self,
            order: Vec::new(),
            system_images: BTreeMap::new(),
            disk_images: BTreeMap::new(),
            confirmed_at_snapshot: 0,
            mirrors: Slots::new(),
            has_current_backup: true,
            may_lack_last_entries: false,
            stray: None,
            has_leftover: false,
            batches: 0,
        };
        let result = round.run();
        // A wrong response is the worse failure, and often the cause of the other.
        let result = self.check_history().and(result);
        self.with_state(result)
    }
}

impl Round<'_, '_> {
    fn run(&mut self) -> anyhow::Result<()> {
        self.driver.log(&self.plan.to_string());
        let accepted_flags = self.fill().context("before the snapshot")?;
        let leftover_flags = self.leftover_flags(accepted_flags);
        self.advance().context("after the snapshot")?;

        let accidents_began = self.driver.sim.elapsed();
        self.stop().context("before the accidents")?;
        self.rehearse().context("during the rehearsal")?;
        self.attach_stray().context("while the copy is restored")?;
        self.roll_back()?;
        self.set_flags(&leftover_flags);
        self.has_leftover = self.plan.leftover.is_some();
        self.boot().context("while disks are absent")?;
        let outcome = self.recover()?;
        println!("outcome: {outcome:?}");

        // Wrong evidence that this start has left behind takes effect only at the next.
        if self.requests_preview() {
            self.remove_leftover_flags();
        }
        self.restart_all();
        self.wait_until_serving(&Slots::new(), outcome)
            .context("at the restart after the accidents")?;
        if outcome == Outcome::Serving {
            self.lose_disks().context("after the permanent loss of disks")?;
        }
        self.detach_stray()?;
        monitor::discard_errors(|error| {
            expected::follows_machine_faults(self.driver.plan.machines(), accidents_began, error)
        });
        Ok(())
    }

    /// Returns the flags of the restore that the plan accepts before the first write, if any.
    fn fill(&mut self) -> anyhow::Result<Vec<String>> {
        let (machines, disks) = self.plan.shape;
        self.driver.crash(&self.driver.plan.shape.hosts());
        self.install(machines, disks);
        self.create_bucket()?;
        self.wait_until_healthy()?;
        let accepted_flags = match self.plan.leftover {
            Some(Leftover::AcceptedRestore) => self.restore_new_store()?,
            _ => Vec::new(),
        };
        self.driver.progress.enter(Phase::Faults);
        self.store_lasting_objects()?;
        if self.plan.growth == Some(Growth::BeforeSnapshot) {
            self.grow()?;
        }
        self.run_traffic(self.driver.plan.machines().before_snapshot.clone())?;
        if self.plan.needs_old_backup() {
            std::fs::write(backup_file(&self.driver.scenario.scratch), self.take_backup(0)?)?;
        }
        let mirrors = self.mirrors()?;
        self.order[0].sort_by_key(|disk| !mirrors.contains(&Slot::Data(0, *disk)));
        self.confirmed_at_snapshot = self.driver.history.instant();
        self.wait_for_backup()?;
        self.take_snapshot()?;
        Ok(accepted_flags)
    }

    /// Restores the store to a time before its first write, and returns the flags for that.
    fn restore_new_store(&mut self) -> anyhow::Result<Vec<String>> {
        // The requested time must follow the bucket's creation by a tick, and precede the end of the backup.
        self.wait_for_backup()?;
        self.driver.run_for(TRAFFIC_MS)?;
        let flags = self.until_now_flags();
        self.wait_for_backup()?;
        self.set_flags(&flags);
        self.restart_all();
        self.accept_preview(hosts(self.all()), Vec::new())?;
        self.wait_until_healthy()?;
        self.set_flags(&[]);
        Ok(flags)
    }

    fn advance(&mut self) -> anyhow::Result<()> {
        if self.plan.growth == Some(Growth::AfterSnapshot) {
            self.grow()?;
        }
        if self.plan.changes_leadership {
            self.restart_all();
            self.wait_until_healthy()?;
        }
        self.run_traffic(self.driver.plan.machines().after_snapshot.clone())?;
        self.store_lasting_objects()?;
        self.wait_until_healthy()?;
        self.mirrors = self.mirrors()?;
        Ok(())
    }

    /// Starts new machines with blank disks until there are `machines`, and makes all of them peers.
    fn install(&mut self, machines: usize, disks: usize) {
        let added = self.order.len()..machines;
        for machine in &self.driver.scenario.machines[added.clone()] {
            self.order.push((0..disks).map(|_| machine.add_disk()).collect());
        }
        for machine in &self.driver.scenario.machines[..machines] {
            machine.state().peers = (0..machines).collect();
        }
        self.driver.restart(&hosts(added));
    }

    fn grow(&mut self) -> anyhow::Result<()> {
        self.driver.log("growing to three machines");
        self.restart_all();
        self.install(self.plan.machines(), ADDED_DISKS);
        self.wait_until_healthy()
    }

    /// Lets the clients send requests during `events`, and waits until the store has repaired their effects.
    fn run_traffic(&mut self, events: Vec<Event>) -> anyhow::Result<()> {
        self.driver.progress.allow_requests(Some(Requests::All));
        self.run_events(events)?;
        self.driver.run_for(TRAFFIC_MS)?;
        self.stop_clients()?;
        self.wait_until_healthy()
    }

    fn run_events(&mut self, mut events: Vec<Event>) -> anyhow::Result<()> {
        events.sort_by_key(|event| event.at_ms);
        let end_ms = events.iter().map(|event| event.at_ms + event.duration_ms).max();
        self.driver.run_events(events, end_ms.unwrap_or(0))
    }

    fn stop_clients(&mut self) -> anyhow::Result<()> {
        let in_progress = self.driver.progress.allow_requests(None);
        self.driver
            .run_until("the clients have stopped", |_| in_progress.strong_count() == 0)
    }

    fn take_snapshot(&mut self) -> anyhow::Result<()> {
        self.driver.log("taking the snapshot");
        for (number, disks) in self.order.iter().enumerate() {
            let machine = &self.driver.scenario.machines[number];
            self.system_images.insert(number, machine.system.snapshot()?);
            for (index, disk) in disks.iter().enumerate() {
                let image = machine.state().disks[*disk].snapshot()?;
                self.disk_images.insert(Slot::Data(number, index), image);
            }
        }
        Ok(())
    }

    /// Stops the machines in the middle of requests, unless the accidents could destroy every trace of a write.
    fn stop(&mut self) -> anyhow::Result<()> {
        let rewinds_voter = self.plan.machines() > 1 && self.plan.rolled_back.iter().any(|it| it.is_system());
        if rewinds_voter || !self.expectation(&Slots::new()).must_serve {
            self.driver.run_for(STAMP_MS)?;
            self.has_current_backup = !self.wait_for_backup()?.is_subset(&self.plan.stale());
            if !self.has_current_backup {
                self.driver.run_for(MARK_MS)?;
            }
        } else {
            self.driver.progress.allow_requests(Some(Requests::All));
            self.driver.run_for(TRAFFIC_MS)?;
        }
        let stopping = hosts(self.plan.restarting());
        if self.plan.cuts_power {
            let failing_since = self.driver.history.instant();
            self.driver.inject(&Fault::FailingPower(stopping.clone()));
            self.driver.run_for(POWER_FAILURE_MS)?;
            self.driver.inject(&Fault::PowerCut(stopping.clone()));
            // A server whose data disks have all failed still serves reads. They can return a write that it has refused to acknowledge,
            // because only its system disk has it.
            if self.plan.machines() == 1 && self.plan.stale().contains(&Slot::System(0)) {
                self.driver.check_history().context("before the power cut")?;
                self.driver.history.discard_reads_since(failing_since);
            }
        } else {
            self.driver.inject(&Fault::Crash(stopping.clone()));
        }
        self.driver.progress.allow_requests(None);
        let machines = &self.driver.scenario.machines[..self.order.len()];
        let ends: Vec<_> = machines.iter().map(|it| it.system.last_log_index()).collect();
        self.may_lack_last_entries =
            rewinds_voter && stopping.len() > 1 && ends.iter().any(|end| *end != ends[0]);
        Ok(())
    }

    /// Runs a preview on the stopped machines with an empty `--data`, and throws it away. No disk may change.
    fn rehearse(&mut self) -> anyhow::Result<()> {
        let (omitted, flags) = match self.plan.rehearsal.clone() {
            None => return Ok(()),
            Some(Rehearsal::OldBackup { omitted }) => (omitted, vec![self.restore_from_file()]),
            // Without a time, an empty node would rebuild the store from its mirror.
            Some(Rehearsal::Vendors) => (Slots::new(), self.until_now_flags()),
            Some(Rehearsal::Friend) => bail!("these shapes have no friends"),
        };
        let machines = self.driver.scenario.machines[..self.order.len()].to_vec();
        let mut images = Vec::new();
        for machine in &machines {
            let disks: io::Result<Vec<_>> = machine.state().disks.iter().map(DataDisk::snapshot).collect();
            images.push((machine.system.take_contents()?, disks?));
        }
        let absences = Vec::from_iter(
            omitted
                .iter()
                .map(|slot| self.absence(*slot, DiskFault::Unmounted)),
        );
        absences.iter().for_each(|fault| self.driver.inject(fault));
        self.set_flags(&flags);
        self.driver.restart(&hosts(self.all()));
        self.repeat("the preview is complete", |round| {
            let report = round.driver.progress.operator().preview.clone();
            ensure!(
                report.as_ref().is_some_and(|it| it.objects.is_some()),
                "{report:?}"
            );
            Ok(())
        })?;
        self.driver.run_for(REHEARSAL_MS)?;
        self.driver.crash(&hosts(self.all()));
        absences.iter().for_each(|fault| self.driver.clear(fault));
        for (machine, (system, disks)) in machines.iter().zip(&images) {
            machine.system.roll_back(system)?;
            for (disk, image) in machine.state().disks.iter().zip(disks) {
                ensure!(disk.matches(image)?, "{} has changed", disk.path);
            }
        }
        Ok(())
    }

    /// Accepts a restore of the backup on the spare machine, and moves its disk to the store.
    fn attach_stray(&mut self) -> anyhow::Result<()> {
        let Some((_, number)) = self.plan.stray else {
            return Ok(());
        };
        let spare = self.driver.scenario.machines[SPARE].clone();
        spare.add_disk();
        spare.state().flags = vec![self.restore_from_file()];
        self.driver.restart(&hosts([SPARE]));
        self.accept_preview(Vec::new(), Vec::new())?;
        self.repeat("the spare disk has a mirror", |round| {
            let disks = round.status(SPARE)?.disks;
            ensure!(disks.iter().any(|disk| disk.has_mirror), "{disks:?}");
            Ok(())
        })?;
        let copy_ms = sub_generator(self.driver.plan.seed, 9).random_range(COPY_MS);
        self.driver.run_for(copy_ms)?;
        self.driver.crash(&hosts([SPARE]));
        let image = spare.state().disks[0].snapshot()?;
        let machine = &self.driver.scenario.machines[number];
        let disk = machine.add_disk();
        machine.state().disks[disk].is_stray = true;
        machine.state().disks[disk].restore(&image)?;
        self.stray = Some((number, image));
        Ok(())
    }

    /// Removes the stray disk, and checks that it is unchanged. Its machine must not take another step without a restart.
    fn detach_stray(&mut self) -> anyhow::Result<()> {
        let Some((machine, image)) = self.stray.take() else {
            return Ok(());
        };
        let disk = self.driver.scenario.machines[machine].state().disks.pop();
        let is_untouched = disk.context("the stray disk is gone")?.matches(&image)?;
        ensure!(is_untouched, "the stray disk has changed");
        Ok(())
    }

    fn roll_back(&mut self) -> anyhow::Result<()> {
        for slot in &self.plan.rolled_back {
            let machine = &self.driver.scenario.machines[slot.machine()];
            match *slot {
                Slot::System(number) => machine.system.roll_back(&self.system_images[&number])?,
                Slot::Data(number, index) => {
                    machine.state().disks[self.order[number][index]].restore(&self.disk_images[slot])?
                }
            }
        }
        if let Some(slot) = self.plan.emptied {
            self.driver.scenario.machines[slot.machine()].system.erase()?;
        }
        Ok(())
    }

    /// Starts the machines, and brings back first the late and then the missing disks.
    fn boot(&mut self) -> anyhow::Result<()> {
        let missing: Vec<_> = self
            .plan
            .missing
            .iter()
            .map(|slot| self.absence(*slot, DiskFault::Unmounted))
            .collect();
        missing.iter().for_each(|fault| self.driver.inject(fault));
        self.driver.restart(&hosts(self.plan.restarting()));
        let expected = self.expectation(&self.plan.missing);
        self.driver.progress.allow_requests(match expected {
            _ if expected.may_detect_late => None,
            _ if expected.must_serve => Some(Requests::All),
            _ => Some(Requests::Reads),
        });
        let late = self.plan.late.iter().map(|slot| Event {
            at_ms: 0,
            duration_ms: 1000 * self.plan.late_seconds,
            fault: self.absence(*slot, DiskFault::Unmounted),
        });
        self.run_events(
            late.chain(self.driver.plan.machines().during_recovery.clone())
                .collect(),
        )?;
        if missing.is_empty() {
            return Ok(());
        }
        if expected.must_serve {
            self.observe(&self.plan.missing.clone(), expected)?;
        } else {
            self.driver.run_for(MISSING_MS)?;
        }
        missing.iter().for_each(|fault| self.driver.clear(fault));
        if self.has_leftover {
            self.driver.run_for(ARRIVAL_MS)?;
        }
        // A node that has exited for lack of its disks is started again with them.
        for machine in self.all() {
            if self.driver.scenario.machines[machine].state().exit.is_some() {
                self.restart(&[machine]);
            }
        }
        Ok(())
    }

    /// Waits until the store serves. If it does not, the operator first removes any leftover flags. After each further stop, the operator
    /// restarts all nodes with the flags that it names, and accepts the preview that those give.
    fn recover(&mut self) -> anyhow::Result<Outcome> {
        let mut messages = Vec::new();
        let mut advised: Vec<String> = Vec::new();
        let mut may_accept = false;
        loop {
            let mut expected = self.expectation(&Slots::new());
            expected.may_detect_late &= messages.is_empty();
            let state = self.observe(&Slots::new(), expected);
            let message =
                match state.with_context(|| format!("with all disks, after the stops {messages:?}"))? {
                    State::Running(outcome) => return Ok(outcome),
                    _ if self.has_leftover => {
                        self.remove_leftover_flags();
                        self.restart_all();
                        continue;
                    }
                    // Only a later incarnation's disk is rejected, so the operator removes it before founding one.
                    State::Preview if self.stray.is_some() => {
                        self.restart_all();
                        self.detach_stray()?;
                        continue;
                    }
                    State::Preview => {
                        ensure!(
                            std::mem::take(&mut may_accept),
                            "{advised:?} gave another preview after its acceptance"
                        );
                        let events = self.driver.plan.machines().during_recovery.clone();
                        self.accept_preview(hosts(self.all()), events)?;
                        continue;
                    }
                    State::Stopped(message) => message,
                };
            may_accept = true;
            advice::follow(&mut advised, &message);
            println!("the store has stopped, and restarts with {advised:?}: {message}");
            messages.push(message);
            ensure!(
                messages.len() <= COMMANDS_MAX,
                "{advised:?} did not end the stops {messages:?}"
            );
            self.restart_all();
            if !self.has_current_backup {
                // The allowance below also discards reads, but only a restore may lose writes.
                if messages.len() == 1 {
                    self.driver.check_history().context("before the first restore")?;
                }
                let history = &self.driver.history;
                history.allow_loss(self.confirmed_at_snapshot, history.instant());
            }
            // A recovery reads RocksDB's files. The same advice offers a restore instead, for which all nodes must be empty.
            if advised.pop_if(|it| it == "--recover-alone").is_some() {
                let machines = &self.driver.scenario.machines[..self.order.len()];
                machines.iter().try_for_each(|it| it.system.erase_metadata())?;
                advised = vec![FROM_VENDORS.to_owned()];
            }
            self.set_flags(&advised);
            self.driver.progress.allow_requests(Some(Requests::Reads));
            self.run_events(self.driver.plan.machines().during_recovery.clone())?;
        }
    }

    /// Destroys as many disks as the layout tolerates, or one of three machines, while clients are active. On a single server, one of the
    /// disks may be the system disk.
    fn lose_disks(&mut self) -> anyhow::Result<()> {
        let random = &mut sub_generator(self.driver.plan.seed, 8);
        self.set_flags(&[]);
        self.driver.progress.allow_requests(Some(Requests::All));
        self.driver.run_for(TRAFFIC_MS)?;
        let mut lost: Vec<Slot> = self
            .plan
            .slots()
            .into_iter()
            .filter(|it| !it.is_system())
            .collect();
        lost.shuffle(random);
        lost.truncate(self.plan.parity);
        let loses_system = random.random();
        if loses_system && self.plan.shape.0 > 1 {
            let machine = lost[0].machine();
            lost = self
                .plan
                .slots()
                .into_iter()
                .filter(|it| it.machine() == machine)
                .collect();
        } else if loses_system && self.plan.machines() == 1 && !self.mirrors()?.is_empty() {
            lost.pop();
            self.driver.inject(&Fault::PowerCut(hosts([0])));
            self.driver.log("the system disk is replaced");
            self.driver.scenario.machines[0].system.erase()?;
            self.driver.restart(&hosts([0]));
        }
        for slot in &lost {
            self.driver.inject(&self.absence(*slot, DiskFault::Dead));
        }
        self.wait_until_serving(&lost.into_iter().collect(), Outcome::Serving)
    }

    /// Waits until a store that was intact serves again, with the same `outcome` as before or a better one.
    fn wait_until_serving(&mut self, absent: &Slots, outcome: Outcome) -> anyhow::Result<()> {
        let expected = Expectation {
            must_serve: true,
            may_detect_late: false,
            may_lack_chunks: outcome == Outcome::LacksChunks,
        };
        self.observe(absent, expected).map(drop)
    }

    fn expectation(&self, absent: &Slots) -> Expectation {
        let mut expected = Expectation::new(&self.plan, &self.mirrors, absent);
        expected.must_serve &= !self.may_lack_last_entries && !self.requests_preview();
        expected
    }

    fn requests_preview(&self) -> bool {
        self.has_leftover && self.plan.requests_preview()
    }

    fn remove_leftover_flags(&mut self) {
        self.driver.log("removing the leftover flags");
        self.has_leftover = false;
        self.set_flags(&[]);
    }

    /// A machine is down while its system disk is absent.
    fn absence(&self, slot: Slot, fault: DiskFault) -> Fault {
        match slot {
            Slot::System(machine) => Fault::Crash(hosts([machine])),
            Slot::Data(machine, index) => Fault::Disk {
                machine,
                disk: self.order[machine][index],
                fault,
            },
        }
    }

    fn all(&self) -> Vec<usize> {
        (0..self.order.len()).collect()
    }

    fn restart_all(&mut self) {
        self.restart(&self.all());
    }

    /// The nodes read their flags in the next step of the simulation.
    fn restart(&mut self, machines: &[usize]) {
        let crash = Fault::Crash(hosts(machines.iter().copied()));
        self.driver.inject(&crash);
        for machine in machines {
            self.driver.scenario.machines[*machine].state().exit = None;
        }
        self.driver.clear(&crash);
    }

    fn set_flags(&self, flags: &[String]) {
        for machine in self.all() {
            self.driver.scenario.machines[machine].state().flags = flags.to_vec();
        }
    }

    /// Returns the flags that a restore to the present moment could have left in the command.
    fn leftover_flags(&self, accepted: Vec<String>) -> Vec<String> {
        match self.plan.leftover {
            None => Vec::new(),
            Some(Leftover::RestoreFromVendors) => vec![FROM_VENDORS.to_owned()],
            Some(Leftover::AcceptedRestore) => accepted,
            Some(Leftover::RestoreFromOldBackup) => vec![self.restore_from_file()],
            Some(Leftover::RestoreUntilSnapshot) => self.until_now_flags(),
            Some(Leftover::MirrorDisabled) => vec!["--metadata-mirror=false".to_owned()],
        }
    }

    fn until_now_flags(&self) -> Vec<String> {
        let now = UnixMs(system_clock::EPOCH.as_secs() * 1000 + self.driver.now());
        vec![
            FROM_VENDORS.to_owned(),
            format!("--restore-until={}", now.iso8601()),
        ]
    }

    fn restore_from_file(&self) -> String {
        format!(
            "--restore-from={}",
            backup_file(&self.driver.scenario.scratch).display()
        )
    }
}

fn hosts(machines: impl IntoIterator<Item = usize>) -> Vec<Host> {
    machines.into_iter().map(Host::Machine).collect()
}
