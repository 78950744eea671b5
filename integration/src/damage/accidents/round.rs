//! Runs one round: fills a store, causes the accidents, and then acts as an operator who follows the store's advice.

use super::advice;
use super::expectation::Expectation;
use super::machines::{Machines, utc_time};
use super::observe::{Observer, State};
use super::plan::{Boot, Growth, Leftover, Plan, Rehearsal, Slot, Slots, Stray};
use super::restore::{Untouched, reported_ms};
use crate::damage::files;
use crate::damage::ledger::{BUCKET, Ledger, now_ms};
use crate::damage::outcome::{Outcome, Violation};
use crate::damage::store::check_no_panic;
use crate::friend::Friend;
use crate::retry::Fault;
use crate::{preview, settle};
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use ullage_admin_api::off_site::GetOffSite;

/// Inline objects, whole copies and a full stripe.
const LENGTHS: &[u64] = &[100, 3000, 9000, 40_000, 530_000];
/// Disks save their stamps within five seconds of a write. A rollback of newer writes may be undetectable.
const STAMP_TIME: Duration = Duration::from_secs(6);
/// A start waits 35 s for absent disks.
const MISSING_TIME: Duration = Duration::from_secs(45);
/// How long a client has been writing when the power fails.
const LOAD_TIME: Duration = Duration::from_millis(300);
/// A restore may stop again to have a loss confirmed.
const COMMANDS_MAX: usize = 3;
const FROM_VENDORS: &str = "--restore-from=vendors";

/// Runs a round. If it fails, the logs and the disks' files are copied to `keep`. An error without a [`Violation`] means that the
/// round could not be carried out.
pub async fn run(plan: &Plan, keep: &Path) -> anyhow::Result<Outcome> {
    let mut round = Round {
        plan,
        machines: Machines::new(plan.shape)?,
        ledger: Ledger::with_lengths(plan.seed, LENGTHS),
        snapshot: BTreeMap::new(),
        mirrors: Slots::new(),
        backed_up_ms: 0,
        friend: None,
        stray: None,
        leftover: Vec::new(),
    };
    let result = Box::pin(round.run()).await;
    round.machines.kill_all().await?;
    let result = check_no_panic(&round.machines.store.nodes).and(result);
    if result.is_err()
        && let Err(error) = files::copy_directory(round.machines.store.nodes.directory(), keep)
    {
        eprintln!("cannot keep the files of seed {}: {error:#}", plan.seed);
    }
    result
}

struct Round<'a> {
    plan: &'a Plan,
    machines: Machines,
    ledger: Ledger,
    snapshot: BTreeMap<Slot, PathBuf>,
    /// The disks that had a current mirror before the accidents.
    mirrors: Slots,
    /// The accidents leave a backup with every write that was acknowledged before this Unix time.
    backed_up_ms: u64,
    friend: Option<Friend>,
    /// Set while the stray disk is attached.
    stray: Option<Untouched>,
    /// The flags that the start after the accidents gets, until the operator removes them.
    leftover: Vec<String>,
}

impl Round<'_> {
    async fn run(&mut self) -> anyhow::Result<Outcome> {
        self.fill().await.context("before the snapshot")?;
        self.advance().await.context("after the snapshot")?;
        self.stop().await.context("stop the store")?;
        if let Some(friend) = &mut self.friend {
            friend.run(&[])?;
        }
        self.rehearse().await.context("during the rehearsal")?;
        self.attach_stray().await.context("prepare the stray disk")?;
        self.rearrange_disks()?;
        if let Some(wear) = &self.plan.wear {
            wear.apply(&mut self.machines, self.plan.seed)?;
        }
        self.machines.flags.clone_from(&self.leftover);
        self.boot().await.context("while disks are absent")?;
        let outcome = self.recover().await?;

        // Wrong evidence that this start has left behind takes effect only at the next.
        self.machines.kill_all().await?;
        if self.requests_preview() {
            self.remove_leftover_flags();
        }
        self.machines.spawn()?;
        let mut observer = self.observer(&Slots::new());
        observer.expected.must_serve = true;
        observer.expected.may_detect_late = false;
        observer
            .wait("restarted")
            .await
            .with_context(|| format!("at the restart after {outcome:?}"))?;
        self.detach_stray().await?;
        Ok(outcome)
    }

    async fn fill(&mut self) -> anyhow::Result<()> {
        self.boot_with_wrong_clock(Boot::First).await?;
        self.start_intact().await?;
        if self.plan.leftover == Some(Leftover::AcceptedRestore) {
            self.restore_new_store().await.context("restore the new store")?;
        }
        self.machines.number_mirrors_first()?;
        if self.plan.has_stale_friend {
            self.invite_friend().await?;
        }
        let s3 = self.machines.store.s3(0);
        s3.create_bucket(BUCKET).await?;
        self.ledger.write_batch(&s3, None).await?;
        if self.plan.growth == Some(Growth::BeforeSnapshot) {
            self.machines.grow().await?;
        }
        if self.plan.needs_old_backup() {
            std::fs::create_dir(self.backup())?;
            self.machines.store.admin(0).run(&["backup", &self.backup()])?;
        }
        self.backed_up_ms = now_ms()?;
        self.machines.wait_for_backup()?;
        self.stop_friend().await?;
        self.snapshot = self.machines.snapshot()?;
        match self.plan.leftover {
            Some(Leftover::RestoreFromVendors) => self.leftover = vec![FROM_VENDORS.to_owned()],
            Some(Leftover::RestoreFromOldBackup) => self.leftover = self.old_backup_flags(),
            Some(Leftover::RestoreUntilSnapshot) => self.leftover = until_now_flags()?,
            Some(Leftover::MirrorDisabled) => self.leftover = vec!["--metadata-mirror=false".to_owned()],
            Some(Leftover::AcceptedRestore) | None => {}
        }
        Ok(())
    }

    /// Restores the store before it has objects, so that it records the leftover flags as accepted.
    async fn restore_new_store(&mut self) -> anyhow::Result<()> {
        // The requested time must be between the first full backup and the end of the log.
        self.machines.wait_for_backup()?;
        self.leftover = until_now_flags()?;
        self.machines.wait_for_backup()?;
        self.machines.kill_all().await?;
        self.machines.flags.clone_from(&self.leftover);
        self.machines.spawn()?;
        self.accept().await?;
        self.machines.flags.clear();
        self.start_intact().await
    }

    async fn invite_friend(&mut self) -> anyhow::Result<()> {
        let admin = self.machines.store.admin(0);
        let token = admin.run(&["invite", "vendor", "--owner", "anna", "--off-site"])?;
        let ip = self.machines.store.nodes.ip(11);
        self.friend = Some(Friend::join("anna", ip, token.trim(), &["--capacity", "1GiB"]).await?);
        admin
            .run(&["class", "update", "STANDARD", "--off-site"])
            .map(drop)
    }

    /// Stops the friend once it has all writes so far.
    async fn stop_friend(&mut self) -> anyhow::Result<()> {
        let Some(friend) = &mut self.friend else {
            return Ok(());
        };
        let admin = self.machines.store.admin(0);
        let written_ms = self.backed_up_ms;
        settle::until(settle::deadline(), async || {
            let status = admin.call(&GetOffSite {}).await?;
            ensure!(status.safe_until_ms > Some(written_ms), "{status:?}");
            Ok(())
        })
        .await?;
        friend.daemon.kill()
    }

    async fn advance(&mut self) -> anyhow::Result<()> {
        if self.plan.growth == Some(Growth::AfterSnapshot) {
            self.machines.grow().await?;
        }
        self.boot_with_wrong_clock(Boot::AfterSnapshot).await?;
        if self.plan.changes_leadership {
            self.machines.kill_all().await?;
        }
        self.start_intact().await?;
        self.ledger
            .write_batch(&self.machines.store.s3(0), Some(Fault::Pause))
            .await?;
        self.machines
            .store
            .admin(0)
            .wait_until_healthy(settle::deadline())
            .await?;
        self.mirrors = self.machines.mirrors()?;
        Ok(())
    }

    async fn start_intact(&mut self) -> anyhow::Result<()> {
        self.machines
            .start()
            .await
            .map_err(|error| Violation::NotHealed.with(error))
    }

    async fn boot_with_wrong_clock(&mut self, boot: Boot) -> anyhow::Result<()> {
        match self.plan.wrong_clock {
            Some(clock) if clock.boot == boot => self.machines.boot_with(clock).await,
            _ => Ok(()),
        }
    }

    /// Stops immediately after a write, unless the accidents could destroy every trace of it.
    async fn stop(&mut self) -> anyhow::Result<()> {
        let plan = self.plan;
        let rewinds_voter = plan.machines() > 1 && plan.rolled_back.iter().any(|it| it.is_system());
        if rewinds_voter || !Expectation::new(plan, &self.mirrors, &Slots::new()).must_serve {
            sleep(STAMP_TIME).await;
            self.backed_up_ms = self
                .machines
                .backed_up_ms(&plan.stale())?
                .unwrap_or(self.backed_up_ms);
        } else if plan.cuts_power {
            let s3 = self.machines.store.s3(0);
            timeout(LOAD_TIME, self.ledger.write_batch(&s3, None))
                .await
                .unwrap_or(Ok(()))?;
        }
        if plan.cuts_power {
            self.machines.cut_power(&plan.restarting()).await
        } else {
            self.machines.stop(&plan.restarting(), plan.stop).await
        }
    }

    async fn rehearse(&mut self) -> anyhow::Result<()> {
        let (omitted, flags) = match &self.plan.rehearsal {
            None => return Ok(()),
            Some(Rehearsal::OldBackup { omitted }) => (omitted.clone(), self.old_backup_flags()),
            // Without a time, an empty node would rebuild the store from its mirror.
            Some(Rehearsal::Vendors) => (Slots::new(), until_now_flags()?),
            Some(Rehearsal::Friend) => {
                let disks = self.plan.slots().into_iter().filter(|it| !it.is_system());
                (disks.collect(), vec!["--restore-from=off-site".to_owned()])
            }
        };
        self.machines.rehearse(&omitted, &flags, &self.ledger).await
    }

    /// Runs another server until its only disk has a mirror and a stamp, and adds that disk to the store.
    async fn attach_stray(&mut self) -> anyhow::Result<()> {
        let Some((origin, machine)) = self.plan.stray else {
            return Ok(());
        };
        let mut spare = Machines::new((1, 1))?;
        let nodes = &self.machines.store.nodes;
        spare
            .store
            .set_flag(0, "--secret-file", nodes.secret_file.display());
        spare.store.set_flag(0, "--name", "spare");
        spare.store.nodes.credentials = nodes.credentials.clone();
        match origin {
            Stray::AcceptedCopy => {
                spare.flags = self.old_backup_flags();
                spare.spawn()?;
                preview::accept(&spare.store.admin(0)).await?;
            }
            Stray::OtherStore => {
                spare.store.set_flag(0, "--create-store-at", utc_time(0)?);
                spare.store.start_machine(0).await?;
            }
        }
        settle::until(settle::deadline(), async || {
            ensure!(!spare.mirrors()?.is_empty(), "the spare disk has no mirror");
            Ok(())
        })
        .await?;
        sleep(STAMP_TIME).await;
        spare.kill_all().await?;
        let image = spare.disk(Slot::Data(0, 0)).snapshot()?;
        self.stray = Some(Untouched::read(self.machines.attach(machine, &image)?)?);
        Ok(())
    }

    /// Stops all machines, and checks that the stray disk is unchanged. Only a later incarnation's disk is rejected, so the operator
    /// removes it before founding one.
    async fn detach_stray(&mut self) -> anyhow::Result<()> {
        self.machines.kill_all().await?;
        let Some(stray) = self.stray.take() else {
            return Ok(());
        };
        self.machines.detach(&stray.path);
        stray.check().context("the stray disk")
    }

    fn rearrange_disks(&mut self) -> anyhow::Result<()> {
        for slot in &self.plan.rolled_back {
            self.machines.disk(*slot).restore(&self.snapshot[slot])?;
        }
        if let Some(slot) = self.plan.emptied {
            let disk = self.machines.disk(slot);
            disk.replace(disk.medium())?;
        }
        if let Some(cloned) = self.plan.cloned {
            let image = if cloned.from_snapshot {
                self.snapshot[&cloned.original].clone()
            } else {
                self.machines.disk(cloned.original).snapshot()?
            };
            self.machines.attach(cloned.original.machine(), &image)?;
        }
        self.plan
            .late
            .union(&self.plan.missing)
            .try_for_each(|it| self.machines.disk(*it).unmount())
    }

    /// Starts the machines, and brings back first the late and then the missing disks.
    async fn boot(&mut self) -> anyhow::Result<()> {
        let plan = self.plan;
        self.boot_with_wrong_clock(Boot::AfterAccidents).await?;
        self.machines.spawn()?;
        if !plan.late.is_empty() {
            self.observer(&plan.missing)
                .watch(Duration::from_secs(plan.late_seconds))
                .await?;
            self.mount(&plan.late).await?;
        }
        if plan.missing.is_empty() {
            return Ok(());
        }
        let mut observer = self.observer(&plan.missing);
        if observer.expected.must_serve {
            observer.wait("degraded").await?;
        } else {
            observer.watch(MISSING_TIME).await?;
        }
        // A node that has exited for lack of its disks is started again with them.
        for machine in self.machines.all() {
            let daemon = self.machines.daemon(machine);
            if daemon.is_started() && daemon.has_exited()? {
                daemon.kill()?;
            }
        }
        self.mount(&plan.missing).await
    }

    async fn mount(&mut self, slots: &Slots) -> anyhow::Result<()> {
        // Such a server refuses to create a store, and may be about to exit.
        if self.plan.looks_new() {
            self.machines.kill_all().await?;
        }
        slots.iter().try_for_each(|it| self.machines.disk(*it).mount())?;
        self.machines.spawn()
    }

    /// Waits until the store serves. If it does not, the operator first removes any leftover flags. After each further stop, the operator
    /// restarts all nodes with the flags that it names, and accepts the preview that those give.
    async fn recover(&mut self) -> anyhow::Result<Outcome> {
        let mut messages = Vec::new();
        let mut advised: Vec<String> = Vec::new();
        let mut may_accept = false;
        let mut has_loss = false;
        loop {
            let mut observer = self.observer(&Slots::new());
            observer.expected.may_detect_late &= messages.is_empty();
            let state = observer.wait("after").await;
            match state.with_context(|| format!("with all disks, after the stops {messages:?}"))? {
                State::Serving if messages.is_empty() => return Ok(Outcome::Healthy),
                State::LacksChunks if messages.is_empty() => return Ok(Outcome::Reported),
                State::Serving | State::LacksChunks if has_loss => return Ok(Outcome::LossAccepted),
                State::Serving | State::LacksChunks => return Ok(Outcome::Restored),
                _ if !self.leftover.is_empty() => {
                    self.machines.kill_all().await?;
                    self.remove_leftover_flags();
                }
                State::Preview if self.stray.is_some() => self.detach_stray().await?,
                State::Preview => {
                    ensure!(
                        std::mem::take(&mut may_accept),
                        Violation::AdviceFailed
                            .with(format!("{advised:?} gave another preview after its acceptance"))
                    );
                    let reported_ms = self.accept().await?;
                    has_loss |= self.ledger.accept_loss_since(self.kept_until_ms(reported_ms));
                }
                State::Stopped(message) => {
                    advice::follow(&mut advised, &message);
                    messages.push(message);
                    if messages.len() > COMMANDS_MAX {
                        messages.dedup();
                        bail!(
                            Violation::AdviceFailed
                                .with(format!("{advised:?} did not end the stops {messages:?}"))
                        );
                    }
                    println!(
                        "seed {} has stopped, and restarts with {advised:?}",
                        self.plan.seed
                    );
                    self.machines.kill_all().await?;
                    if advised.pop_if(|it| it == "--recover-alone").is_some() {
                        self.detach_stray().await?;
                        self.machines.recover_alone()?;
                        has_loss |= self.ledger.accept_loss_since(self.backed_up_ms);
                    }
                    self.machines.flags.clone_from(&advised);
                    may_accept = true;
                }
            }
            self.machines.spawn()?;
        }
    }

    /// Returns the Unix time before which the report promises every acknowledged write.
    async fn accept(&mut self) -> anyhow::Result<u64> {
        let report = self.machines.accept(self.plan).await;
        let report = report.map_err(|error| Violation::AdviceFailed.with(error))?;
        println!("seed {} has accepted {report:?}", self.plan.seed);
        reported_ms(&report)
    }

    /// Returns the time before which a restore must keep every acknowledged write. The report's time is no such promise if it comes from
    /// a wrong clock, or from a snapshot that has served for a while.
    fn kept_until_ms(&self, reported_ms: u64) -> u64 {
        let may_have_forked = Expectation::new(self.plan, &self.mirrors, &Slots::new()).may_detect_late;
        match may_have_forked || self.plan.wrong_clock.is_some() {
            true => self.backed_up_ms,
            false => self.backed_up_ms.max(reported_ms),
        }
    }

    fn requests_preview(&self) -> bool {
        !self.leftover.is_empty() && self.plan.requests_preview()
    }

    fn remove_leftover_flags(&mut self) {
        self.leftover.clear();
        self.machines.flags.clear();
    }

    fn observer(&mut self, absent: &Slots) -> Observer<'_> {
        let mut expected = Expectation::new(self.plan, &self.mirrors, absent);
        expected.must_serve &= !self.requests_preview();
        Observer {
            expected,
            is_complete: absent.is_empty(),
            machines: &mut self.machines,
            ledger: &mut self.ledger,
        }
    }

    fn old_backup_flags(&self) -> Vec<String> {
        vec![format!("--restore-from={}", self.backup())]
    }

    /// Returns the directory of an external backup from the time of the snapshot.
    fn backup(&self) -> String {
        format!("{}/backup", self.machines.store.nodes.directory().display())
    }
}

fn until_now_flags() -> anyhow::Result<Vec<String>> {
    Ok(vec![
        FROM_VENDORS.to_owned(),
        format!("--restore-until={}", utc_time(0)?),
    ])
}
