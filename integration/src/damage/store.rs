//! Starts, stops and inspects the processes of a round: a standalone store or three nodes.

use super::copies::Copies;
use super::outcome::Violation;
use super::plan::{Plan, Stop, Topology};
use crate::daemon::{Daemon, NO_DELETION_DELAY, ready_deadline};
use crate::nodes::Nodes;
use crate::seed::generator;
use crate::standalone::read_credentials;
use crate::{layout, settle};
use anyhow::{Context as _, ensure};
use rand::RngExt as _;
use rustix::process::Signal;
use std::path::PathBuf;
use ullage_admin_api::members::ListMembers;
use ullage_admin_api::scrubs::StartScrub;
use ullage_admin_api::status::GetStatus;
use ullage_admin_api::vendors::ListVendors;
use ullage_model::ids::VendorId;

const VENDORS: usize = 3;

pub(super) struct Store {
    pub(super) nodes: Nodes,
}

impl Store {
    /// The stores have no deletion delay, so that the damaged files include tombstones, and a wrong erasure shows within a round.
    pub(super) fn plan(plan: &Plan) -> anyhow::Result<Self> {
        let mut random = generator(plan.seed, 4);
        if plan.topology == Topology::Standalone {
            let mut nodes = Nodes::plan(0, None)?;
            nodes.add(vec![
                "standalone".to_owned(),
                "--device-capacity=1GiB".to_owned(),
                NO_DELETION_DELAY.to_owned(),
                format!("--devices-per-vendor={}", random.random_range(1..=2)),
            ])?;
            return Ok(Self { nodes });
        }
        let mut nodes = Nodes::plan(3, None)?;
        // A round stops nodes that the cluster cannot spare, so they must not wait for its approval.
        let mut arguments = vec!["--shutdown-timeout-s=0", NO_DELETION_DELAY];
        if random.random() {
            arguments.extend(["--raft-snapshot-after-bytes=12KiB", "--raft-keep-log-bytes=4KiB"]);
        }
        for machine in &mut nodes.machines {
            machine
                .arguments
                .extend(arguments.iter().map(|it| (*it).to_owned()));
        }
        Ok(Self { nodes })
    }

    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.nodes.machines.len()).collect()
    }

    fn is_standalone(&self) -> bool {
        self.nodes.machines.len() == 1
    }

    /// Starts those of `machines` that are stopped, without waiting for them.
    pub(super) fn spawn(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        for index in machines {
            let machine = &mut self.nodes.machines[*index];
            if !machine.daemon.is_started() {
                machine.spawn()?;
            }
        }
        Ok(())
    }

    /// Starts an undamaged store, and waits until it is healthy.
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        self.spawn(&self.all())?;
        for machine in &mut self.nodes.machines {
            machine.daemon.wait_ready(ready_deadline()).await?;
        }
        self.reload_credentials()?;
        settle::until(ready_deadline(), async || {
            let vendors = self.vendors(0).await?;
            ensure!(vendors.len() == VENDORS, "only {vendors:?} have joined");
            check_voters(&self.nodes, 0).await?;
            let problems = self.problems(0).await?;
            ensure!(problems.is_empty(), "{problems:?}");
            Ok(())
        })
        .await
    }

    /// A standalone store's root keys are whatever its file says, and are regenerated if the file is missing.
    pub(super) fn reload_credentials(&mut self) -> anyhow::Result<()> {
        if self.is_standalone() {
            self.nodes.credentials = read_credentials(&layout::credentials(&self.nodes.machines[0].data))?;
        }
        Ok(())
    }

    pub(super) async fn stop(&mut self, machines: &[usize], how: Stop) -> anyhow::Result<()> {
        stop(&mut self.nodes, machines, how).await
    }

    /// Freezes a running machine during `action`, so that its files do not change meanwhile.
    pub(super) fn frozen<T>(
        &self,
        index: usize,
        action: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let daemon = &self.nodes.machines[index].daemon;
        if !daemon.is_started() {
            return action();
        }
        daemon.freeze()?;
        let result = action();
        daemon.resume()?;
        result
    }

    pub(super) fn copies(&self) -> anyhow::Result<Copies> {
        let vendors: Vec<PathBuf> = if self.is_standalone() {
            let all = layout::vendors(&self.nodes.machines[0].data);
            (1..=VENDORS)
                .map(|number| all.join(format!("v{number}")))
                .collect()
        } else {
            self.nodes.machines.iter().map(|it| it.data.clone()).collect()
        };
        Copies::count(&vendors)
    }

    /// Returns the codes of the findings that make the store unhealthy.
    pub(super) async fn problems(&self, gateway: usize) -> anyhow::Result<Vec<String>> {
        let status = self.nodes.admin(gateway).call(&GetStatus {}).await?;
        let overview = status.upkeep.context("the leader reports no health")?;
        let unhealthy = overview.findings.into_iter().filter(|it| it.unhealthy);
        Ok(unhealthy.map(|it| it.code).collect())
    }

    async fn vendors(&self, gateway: usize) -> anyhow::Result<Vec<VendorId>> {
        let request = ListVendors {
            device_paths: Some(false),
        };
        let vendors = self.nodes.admin(gateway).call(&request).await?.into_iter();
        let online = vendors.filter(|it| it.state == "alive" && !it.devices.is_empty());
        Ok(online.map(|it| VendorId(it.vendor)).collect())
    }

    /// Stands in for the periodic scrub, which finds damage in copies that no client reads.
    pub(super) async fn scrub(&self, gateway: usize) -> anyhow::Result<()> {
        for vendor in self.vendors(gateway).await? {
            self.nodes.admin(gateway).call(&StartScrub { vendor }).await?;
        }
        Ok(())
    }
}

/// Stops `machines` at the same time. A damaged process may have exited already, or exit with an error.
pub(super) async fn stop(nodes: &mut Nodes, machines: &[usize], stop: Stop) -> anyhow::Result<()> {
    let mut started = machines.to_vec();
    started.retain(|index| nodes.machines[*index].daemon.is_started());
    for index in &started {
        let daemon = &mut nodes.machines[*index].daemon;
        if !daemon.has_exited()? {
            daemon.signal(if stop == Stop::Kill {
                Signal::KILL
            } else {
                Signal::TERM
            })?;
        }
    }
    for index in started {
        nodes.machines[index].daemon.wait_exit(ready_deadline()).await?;
    }
    Ok(())
}

/// Checks that every machine votes and has the log up to now.
pub(super) async fn check_voters(nodes: &Nodes, gateway: usize) -> anyhow::Result<()> {
    if nodes.machines.len() == 1 {
        return Ok(());
    }
    let admin = nodes.admin(gateway);
    let applied = admin.call(&GetStatus {}).await?.applied_index;
    let members = admin.call(&ListMembers {}).await?.members;
    let are_current = members
        .iter()
        .all(|it| it.voter && (it.leads || it.matched_index >= Some(applied)));
    ensure!(
        members.len() == nodes.machines.len() && are_current,
        "{members:?}"
    );
    Ok(())
}

pub(super) fn check_no_panic(nodes: &Nodes) -> anyhow::Result<()> {
    for machine in &nodes.machines {
        ensure!(
            !machine.daemon.log()?.contains("panicked at"),
            Violation::Panicked.with(machine.daemon.name())
        );
    }
    Ok(())
}

pub(super) fn exit_message(daemon: &Daemon) -> String {
    let tail = daemon.log_tail();
    let message = tail
        .rsplit_once("\nullage: ")
        .map_or("no error was printed", |it| it.1);
    message.replace('\n', " ")
}
