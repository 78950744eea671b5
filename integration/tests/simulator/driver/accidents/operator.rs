//! The operator's requests. Each runs in a machine's gateway, while the driver advances the simulation.

use super::Round;
use crate::driver::PHASE_TIMEOUT_MS;
use crate::linearizability::{Action, Condition, Value};
use crate::machine::Job;
use crate::plan::{Event, Host};
use crate::system_clock;
use crate::traffic::{BUCKET, Client, ROOT, fresh_large_value};
use anyhow::{Context, bail, ensure};
use futures::TryStreamExt;
use tokio::sync::oneshot::{self, error::TryRecvError};
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::error::Error;
use ullage_integration::damage::accidents::plan::{Slot, Slots};
use ullage_model::cluster_time::WallTime;
use ullage_model::health::{Code, Finding};
use ullage_model::ids::VendorId;
use ullage_model::namespace::rows::{BucketAccess, Versioning};
use ullage_model::rejection::Rejection;
use ullage_protocol::backup::VendorBackupStatus;
use ullage_protocol::machine::{DiskState, DiskStatus};
use ullage_protocol::members::MembersRequest;

/// Every batch of lasting objects overwrites this key, so it shows which batch a store has.
pub(super) const LAST_BATCH_KEY: &str = "last-batch";
/// The objects of one batch. Every second one is large enough to be erasure-coded.
const LASTING_OBJECTS: usize = 4;
pub(super) const CALL_TIMEOUT_MS: u64 = 60_000;
pub(super) const RETRY_DELAY_MS: u64 = 500;

/// What `ullage admin` shows.
pub(super) struct Status {
    pub(super) findings: Vec<Finding>,
    pub(super) disks: Vec<DiskStatus>,
    voters: usize,
    backup: Option<VendorBackupStatus>,
}

impl Status {
    pub(super) fn find(&self, codes: &[Code]) -> Option<&Finding> {
        self.findings
            .iter()
            .find(|finding| codes.iter().any(|code| finding.is(*code)))
    }
}

impl Round<'_, '_> {
    /// Runs `job` in the gateway of `machine`. Fails if that has no session, or is killed meanwhile.
    pub(super) fn call<T: Send + 'static, F: Future<Output = anyhow::Result<T>> + Send + 'static>(
        &mut self,
        machine: usize,
        job: impl FnOnce(Client) -> F + Send + 'static,
    ) -> anyhow::Result<T> {
        let (sender, mut result) = oneshot::channel();
        let jobs = self.driver.scenario.machines[machine].state().jobs.clone();
        let is_sent = jobs.is_some_and(|jobs| {
            let run: Job =
                Box::new(move |client| Box::pin(async move { drop(sender.send(job(client).await)) }));
            jobs.send(run).is_ok()
        });
        ensure!(is_sent, "the gateway of machine-{machine} has no session");
        let deadline = self.driver.now() + CALL_TIMEOUT_MS;
        loop {
            match result.try_recv() {
                Ok(result) => return result.with_context(|| format!("through machine-{machine}")),
                Err(TryRecvError::Empty) if self.driver.now() < deadline => self.driver.step()?,
                Err(_) => bail!("the gateway of machine-{machine} has not responded"),
            }
        }
    }

    /// Repeats `attempt` until it succeeds. No node may exit meanwhile.
    pub(super) fn repeat<T>(
        &mut self,
        goal: &str,
        attempt: impl Fn(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let deadline = self.driver.now() + PHASE_TIMEOUT_MS;
        loop {
            let result = attempt(self);
            let mut machines = self.driver.scenario.machines.iter();
            if let Some(exit) = machines.find_map(|it| it.state().exit.clone()) {
                bail!(exit);
            }
            if result.is_ok() || self.driver.now() >= deadline {
                self.driver.log(goal);
                return result.with_context(|| format!("timed out waiting until {goal}"));
            }
            self.driver.run_for(RETRY_DELAY_MS)?;
        }
    }

    /// Lets the operator accept the preview during `events`, once none of the `awaited` hosts is absent. Returns when the store serves or a
    /// node has exited.
    pub(super) fn accept_preview(&mut self, awaited: Vec<Host>, events: Vec<Event>) -> anyhow::Result<()> {
        let progress = self.driver.progress.clone();
        progress.operator().awaited = Some(awaited);
        self.run_events(events)?;
        self.driver.run_until("the preview is accepted", |scenario| {
            let has_exited = scenario.machines.iter().any(|it| it.state().exit.is_some());
            has_exited || progress.operator().awaited.is_none()
        })?;
        progress.operator().awaited = None;
        Ok(())
    }

    pub(super) fn create_bucket(&mut self) -> anyhow::Result<()> {
        let is_versioned = self.driver.plan.versioned;
        let create = move |Client { store, .. }| async move {
            match store
                .create_bucket(ROOT, BUCKET, "us-east-1", BucketAccess::default())
                .await
            {
                Ok(_) | Err(Error::Rejected(Rejection::BucketExists { .. })) => {}
                Err(error) => return Err(error.into()),
            }
            if is_versioned {
                let bucket = store.settings_cache().bucket(BUCKET).await?;
                store
                    .set_versioning(ROOT, bucket_ref(&bucket), Versioning::Enabled)
                    .await?;
            }
            anyhow::Ok(())
        };
        self.repeat("the bucket exists", |round| round.call(0, create))
    }

    /// Stores objects that no client overwrites, so that every step of a run leaves chunks to protect.
    pub(super) fn store_lasting_objects(&mut self) -> anyhow::Result<()> {
        self.batches += 1;
        let keys = (0..LASTING_OBJECTS).map(|number| format!("lasting-{}-{number}", self.batches));
        let keys: Vec<_> = keys.chain([LAST_BATCH_KEY.to_owned()]).collect();
        for (number, key) in keys.iter().enumerate() {
            self.repeat(&format!("{key} is stored"), |round| {
                let history = &round.driver.history;
                let value = if number % 2 == 1 {
                    fresh_large_value(history)
                } else {
                    history.fresh_value()
                };
                round.write(number % round.order.len(), key.clone(), value)
            })?;
        }
        Ok(())
    }

    pub(super) fn write(&mut self, machine: usize, key: String, value: Value) -> anyhow::Result<()> {
        self.call(machine, move |client| async move {
            let bucket = client.store.settings_cache().bucket(BUCKET).await?;
            let write = |done| Action::Write {
                value,
                condition: Condition::Always,
                done,
            };
            let pending = client.history.begin(client.number, &key, write(None));
            client.try_put(&bucket, &key, value, Condition::Always).await?;
            client.history.end(&pending, write(Some(true)));
            Ok(())
        })
    }

    pub(super) fn take_backup(&mut self, machine: usize) -> anyhow::Result<Vec<u8>> {
        self.call(machine, |client| async move {
            let blocks: Vec<bytes::Bytes> = client.store.backup().await?.try_collect().await?;
            Ok(blocks.concat())
        })
    }

    pub(super) fn status(&mut self, machine: usize) -> anyhow::Result<Status> {
        self.call(machine, |Client { store, .. }| async move {
            let status = store.repair_status().await?;
            let members = store.members(MembersRequest::List).await?.members;
            Ok(Status {
                findings: status.health.context("the status has no health report")?.findings,
                disks: store.disks().await?,
                voters: members.iter().filter(|member| member.voter).count(),
                backup: status.vendor_backup,
            })
        })
    }

    pub(super) fn wait_until_healthy(&mut self) -> anyhow::Result<()> {
        self.repeat("the store is healthy", |round| {
            for machine in round.all() {
                let status = round.status(machine)?;
                round.check_complete(&status)?;
                let finding = status.findings.iter().find(|finding| finding.unhealthy);
                ensure!(finding.is_none(), "{finding:?}");
            }
            Ok(())
        })
    }

    /// Checks that every machine votes and every disk is online.
    pub(super) fn check_complete(&self, status: &Status) -> anyhow::Result<()> {
        ensure!(status.voters == self.order.len(), "{} nodes vote", status.voters);
        // The old replica of an emptied machine is listed as a voter until the new one has replaced it.
        let offline = status.find(&[Code::MetadataNodeOffline]);
        ensure!(offline.is_none(), "{offline:?}");
        let online = status.disks.iter().filter(|disk| disk.state == DiskState::Online);
        ensure!(
            online.count() == self.order.iter().flatten().count(),
            "not all disks are online: {:?}",
            status.disks
        );
        Ok(())
    }

    /// Waits until the backup on the vendors has every acknowledged write, and returns the disks that hold it.
    pub(super) fn wait_for_backup(&mut self) -> anyhow::Result<Slots> {
        let now = WallTime(system_clock::EPOCH.as_secs() * 1000 + self.driver.now());
        self.repeat("the backup has caught up", |round| {
            let Status { backup, disks, .. } = round.status(0)?;
            let backup = backup.context("there is no backup")?;
            let is_current = backup.time > Some(now) && backup.domains >= backup.domains_wanted;
            ensure!(
                is_current && backup.holders.iter().all(|holder| holder.is_current),
                "{backup:?}"
            );
            let holds = |vendor: VendorId| backup.holders.iter().any(|holder| holder.vendor == vendor);
            Ok(round.slots_of(&disks, |disk| disk.vendor.is_some_and(holds)))
        })
    }

    /// Returns the disks with a current mirror.
    pub(super) fn mirrors(&mut self) -> anyhow::Result<Slots> {
        let disks = self
            .repeat("the disks are listed", |round| round.status(0))?
            .disks;
        Ok(self.slots_of(&disks, |disk| self.order.len() == 1 && disk.has_mirror))
    }

    fn slots_of(&self, rows: &[DiskStatus], matches: impl Fn(&DiskStatus) -> bool) -> Slots {
        let mut slots = Slots::new();
        for (machine, disks) in self.driver.scenario.machines.iter().zip(&self.order) {
            for (index, disk) in disks.iter().enumerate() {
                let path = machine.state().disks[*disk].path.clone();
                if rows
                    .iter()
                    .any(|row| row.machine == machine.name() && row.path == path && matches(row))
                {
                    slots.insert(Slot::Data(machine.number, index));
                }
            }
        }
        slots
    }
}
