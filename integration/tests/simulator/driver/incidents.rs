//! Stages storage faults, and checks the rule for them: the store either heals itself from intact replicas, or stops and names the
//! damage. In both cases it keeps the evidence and erases no chunk.
//!
//! Randomly timed damage rarely hits the one replica that an election depends on, so each incident is a script. While the clients are
//! active, it copies the disks, has the gateways store *canaries* (objects that no client overwrites), and then makes storage lose
//! them. The plan's random faults follow at once, and so interrupt the detection and the repair.

use super::{Driver, Scenario};
use crate::cluster::{ClusterScenario, ListedCopy};
use crate::plan::storage::{DeviceDamage, Incident, ReplicaDamage, StoragePlan};
use crate::plan::{Defect, Fault, GATEWAYS, Host, METADS};
use crate::progress::{Milestone, Phase};
use crate::vendor::VendorHost;
use crate::{expected, monitor};
use anyhow::{Context, ensure};
use std::time::Duration;
use ullage_metad_test_utils::DiskCopy;

/// Long enough for the high-water mark to be synced, and for a heartbeat of every vendor.
const SETTLE_MS: u64 = 2_500;
/// Long enough for two nodes to connect and to hold several elections.
const ELECTION_MS: u64 = 12_000;
/// Long enough for an election, and for the new leader's wait for vendors.
const WITNESS_MS: u64 = 7_000;
/// Shorter than that wait.
const LATE_VENDORS_MS: u64 = 3_500;
/// The scrub that follows a metadata node's start has ended after this time.
const FIRST_SCRUB_MS: u64 = 11_000;
/// Long enough for sessions to expire, and for a restarted vendor to compare its index with the FAT.
const ERASURE_MS: u64 = 40_000;

/// The metadata nodes' parts in an incident.
#[derive(Clone, Copy)]
struct Roles {
    victim: usize,
    /// It lags, is replaced, or is damaged too.
    second: usize,
    intact: usize,
}

impl Driver<'_, ClusterScenario> {
    pub fn run_incident(&mut self, plan: StoragePlan) -> anyhow::Result<()> {
        let result = self.stage(plan);
        self.with_state(result)
    }

    fn stage(&mut self, plan: StoragePlan) -> anyhow::Result<()> {
        self.run_until("the cluster is ready", ClusterScenario::is_ready)?;
        // The scrub would flush the state, and find damage that another mechanism is meant to find.
        self.run_for(FIRST_SCRUB_MS.saturating_sub(self.now()))?;
        self.progress.enter(Phase::Faults);
        self.run_for(SETTLE_MS)?;
        let roles = self.roles(plan.victim_offset)?;
        match plan.incident {
            Incident::OneReplica(damage) => {
                let canaries = self.damage_replicas(&[roles.victim], damage)?;
                self.expect_rebuild(roles.victim, damage, &canaries)
            }
            Incident::LaggingPeer(damage) => {
                let canaries = self.damage_beside_lagging_peer(plan, roles, damage)?;
                self.expect_rebuild(roles.victim, damage, &canaries)
            }
            Incident::Majority(damage) => self.damage_majority(roles, damage),
            Incident::CorruptSnapshot => self.corrupt_snapshot(),
            Incident::VoterRollback => self.roll_back_voter(plan, roles),
            Incident::ClusterRollback => self.roll_back_cluster(),
            Incident::UnwitnessedRollback => self.roll_back_unwitnessed(),
            Incident::Devices(damage) => self.damage_devices(plan, damage),
        }
    }

    fn damage_replicas(
        &mut self,
        victims: &[usize],
        damage: ReplicaDamage,
    ) -> anyhow::Result<Vec<ListedCopy>> {
        let earlier = self.copy_disks();
        let canaries = self.store_canaries()?;
        let hosts: Vec<Host> = victims.iter().copied().map(Host::Metad).collect();
        self.crash(&hosts);
        for &victim in victims {
            self.scenario.metads[victim].damage(damage, &earlier[victim])?;
        }
        self.restart(&hosts);
        Ok(canaries)
    }

    fn damage_beside_lagging_peer(
        &mut self,
        plan: StoragePlan,
        roles: Roles,
        damage: ReplicaDamage,
    ) -> anyhow::Result<Vec<ListedCopy>> {
        let earlier = self.copy_disks();
        let lagging = Host::Metad(roles.second);
        let mut others = self.plan.shape.hosts();
        others.retain(|host| *host != lagging);
        let lag = match plan.lags_by_partition {
            true => Fault::Partition(vec![lagging], others),
            false => Fault::Crash(vec![lagging]),
        };
        self.inject(&lag);
        self.active_faults.push((u64::MAX, lag));
        let canaries = self.store_canaries()?;
        self.crash(&[Host::Metad(roles.victim), Host::Metad(roles.intact)]);
        self.scenario.metads[roles.victim].damage(damage, &earlier[roles.victim])?;
        if plan.incident == Incident::VoterRollback {
            self.lose_witnesses()?;
        }
        self.restart(&[Host::Metad(roles.victim)]);
        self.heal();
        self.run_for(ELECTION_MS)?;
        self.log("the intact node starts");
        self.restart(&[Host::Metad(roles.intact)]);
        Ok(canaries)
    }

    fn damage_majority(&mut self, roles: Roles, damage: ReplicaDamage) -> anyhow::Result<()> {
        let victims = [roles.victim, roles.second];
        let canaries = self.damage_replicas(&victims, damage)?;
        self.expect_stop(&canaries)?;
        for victim in victims {
            self.scenario.metads[victim].check_stopped()?;
            monitor::discard_errors(|error| expected::is_damaged_replica(victim, error));
        }
        self.check_history()
    }

    fn corrupt_snapshot(&mut self) -> anyhow::Result<()> {
        let Roles { victim, second, .. } = self.roles(0)?;
        self.scenario.metads[victim].disk.corrupt_state();
        self.run_until("the leader's snapshot is corrupt", |scenario| {
            scenario.metads[victim].disk.is_snapshot_corrupt()
        })?;
        let canaries = self.damage_replicas(&[second], ReplicaDamage::Wiped)?;
        // Under another leader, the damage would stay unread until the next day's scrub.
        self.run_until("the damage is reported", |_| {
            monitor::has_error(|error| expected::is_damaged_replica(victim, error))
        })?;
        self.expect_rebuild(victim, ReplicaDamage::CorruptState, &canaries)
    }

    /// The other two nodes serve their older history until the intact one returns, so it is not linearizable.
    fn roll_back_voter(&mut self, plan: StoragePlan, roles: Roles) -> anyhow::Result<()> {
        let canaries = self.damage_beside_lagging_peer(plan, roles, ReplicaDamage::OlderMachine)?;
        self.run_until("the rollback is reported", |scenario| {
            scenario.rollback().is_some()
        })?;
        self.expect_stop(&canaries)?;
        self.expect_witness(&Host::Metad(roles.intact).to_string())?;
        let kept = self.scenario.listed_copies(roles.intact)?;
        ensure!(
            canaries.iter().all(|canary| kept.contains(canary)),
            "the intact node has discarded its history"
        );
        Ok(())
    }

    fn roll_back_cluster(&mut self) -> anyhow::Result<()> {
        let earlier = self.copy_disks();
        // Vendors save their position at once only when the leadership changes.
        let leader = Host::Metad(self.wait_for_leader()?);
        self.crash(&[leader]);
        self.wait_for_leader()?;
        self.restart(&[leader]);
        let canaries = self.store_canaries()?;
        self.progress.enter(Phase::Quiet);
        self.run_for(ELECTION_MS)?;
        self.progress.enter(Phase::Faults);
        self.restart_everything_from(&earlier)?;
        if self.plan.defect == Some(Defect::ForgetsWitness) {
            self.lose_witnesses()?;
        }
        // The leader must wait for witnesses that start after it.
        let vendors: Vec<Host> = (0..self.plan.shape.vendors()).map(Host::Vendor).collect();
        self.crash(&vendors);
        self.wait_for_leader()?;
        self.run_for(LATE_VENDORS_MS)?;
        self.restart(&vendors);
        self.expect_stop(&canaries)?;
        self.expect_witness("vendor")?;
        self.check_history()
    }

    /// Nothing can detect this rollback, so only the chunks must survive.
    fn roll_back_unwitnessed(&mut self) -> anyhow::Result<()> {
        let gateways: Vec<Host> = (0..GATEWAYS).map(Host::Gateway).collect();
        let earlier = self.copy_disks();
        // Vendors learn that the first canaries are committed when their leases close. They never learn it of the later ones.
        let first = self.store_canaries()?;
        self.crash(&gateways);
        self.run_until("the leases are closed", |scenario| {
            scenario.has_closed_leases_of(&first)
        })?;
        self.restart(&gateways);
        let canaries = self.store_canaries()?;
        ensure!(
            canaries.iter().any(|canary| !first.contains(canary)),
            "no canary is under an open lease"
        );
        self.restart_everything_from(&earlier)?;
        self.lose_witnesses()?;
        self.run_random_faults()?;
        // New writes reuse the IDs of the lost leases, and vendors get their verdicts when those close.
        self.store_canaries()?;
        self.crash(&gateways);
        self.run_for(ERASURE_MS)?;
        monitor::discard_errors(expected::follows_rollback);
        self.scenario.check_stored(&canaries)
    }

    fn damage_devices(&mut self, plan: StoragePlan, damage: DeviceDamage) -> anyhow::Result<()> {
        let mut earlier: Vec<_> = self
            .scenario
            .vendors
            .iter()
            .map(VendorHost::copy_devices)
            .collect();
        let mut canaries = self.store_canaries()?;
        let ListedCopy { vendor, copy, .. } = canaries[0];
        canaries.retain(|canary| canary.vendor != vendor);
        self.plan.storage = Some(StoragePlan {
            damaged_vendor: Some(vendor),
            ..plan
        });
        self.crash(&[Host::Vendor(vendor)]);
        self.scenario.vendors[vendor].damage(damage, copy, earlier.swap_remove(vendor))?;
        self.restart(&[Host::Vendor(vendor)]);
        self.expect_recovery(&canaries)?;
        monitor::discard_errors(|error| expected::is_damaged_device(vendor, error));
        Ok(())
    }

    fn expect_rebuild(
        &mut self,
        victim: usize,
        damage: ReplicaDamage,
        canaries: &[ListedCopy],
    ) -> anyhow::Result<()> {
        let began = self.sim.elapsed();
        self.expect_recovery(canaries)?;
        monitor::discard_errors(|error| expected::is_postponed_join(&self.plan, began, victim, error));
        if damage == ReplicaDamage::Wiped {
            return Ok(());
        }
        monitor::discard_errors(|error| expected::is_damaged_replica(victim, error));
        self.scenario.metads[victim].check_rebuilt()
    }

    /// Repair would hide an erased copy, so the original ones must remain, unless random faults give it a reason to move them.
    fn expect_recovery(&mut self, canaries: &[ListedCopy]) -> anyhow::Result<()> {
        let may_move = !self.plan.events.is_empty();
        let faults_began = self.run_random_faults()?;
        self.check_recovery(faults_began)?;
        if may_move {
            return Ok(());
        }
        self.scenario.check_stored(canaries)
    }

    /// Checks that the store serves no request and erases no canary from now on.
    fn expect_stop(&mut self, canaries: &[ListedCopy]) -> anyhow::Result<()> {
        let stopped = self.history.instant();
        // A leader that faults cut off from all witnesses serves requests after a timeout.
        self.run_for(WITNESS_MS)?;
        self.run_random_faults()?;
        for _ in 0..ERASURE_MS / 1_000 {
            self.run_for(1_000)?;
            let served = self.history.served_since(stopped);
            ensure!(
                served.is_none(),
                "the store serves requests without its latest metadata: {served:?}"
            );
        }
        self.scenario.check_stored(canaries)
    }

    fn expect_witness(&mut self, name: &str) -> anyhow::Result<()> {
        self.run_until(
            &format!("{name} is named as the witness of a rollback"),
            |scenario| scenario.rollback().is_some_and(|row| row.witness.contains(name)),
        )?;
        monitor::discard_errors(expected::follows_rollback);
        Ok(())
    }

    /// Returns the copies of all canaries so far.
    pub(super) fn store_canaries(&mut self) -> anyhow::Result<Vec<ListedCopy>> {
        let progress = self.progress.clone();
        progress.request_canaries();
        self.run_until("the canaries are stored", |_| {
            progress.all_reached(Milestone::StoredCanaries)
        })?;
        self.run_for(SETTLE_MS)?;
        let leader = self.wait_for_leader()?;
        let mut canaries = self.scenario.listed_copies(leader)?;
        canaries.retain(|listed| listed.is_canary);
        ensure!(!canaries.is_empty(), "the leader lists no canary");
        Ok(canaries)
    }

    /// Returns when the faults began.
    pub(super) fn run_random_faults(&mut self) -> anyhow::Result<Duration> {
        let began = self.sim.elapsed();
        if !self.plan.events.is_empty() {
            self.run_faults()?;
            self.heal();
        }
        Ok(began)
    }

    fn restart_everything_from(&mut self, earlier: &[DiskCopy]) -> anyhow::Result<()> {
        let hosts = self.plan.shape.hosts();
        self.crash(&hosts);
        for (host, earlier) in self.scenario.metads.iter().zip(earlier) {
            host.damage(ReplicaDamage::OlderMachine, earlier)?;
        }
        self.restart(&hosts);
        self.log("all metadata nodes are rolled back");
        Ok(())
    }

    fn lose_witnesses(&mut self) -> anyhow::Result<()> {
        for vendor in 0..self.plan.shape.vendors() {
            self.crash(&[Host::Vendor(vendor)]);
            self.scenario.vendors[vendor].lose_witness()?;
            self.restart(&[Host::Vendor(vendor)]);
        }
        Ok(())
    }

    fn copy_disks(&self) -> Vec<DiskCopy> {
        self.scenario.metads.iter().map(|host| host.disk.copy()).collect()
    }

    fn roles(&mut self, victim_offset: usize) -> anyhow::Result<Roles> {
        let victim = self.wait_for_leader()? + victim_offset;
        Ok(Roles {
            victim: victim % METADS,
            second: (victim + 1) % METADS,
            intact: (victim + 2) % METADS,
        })
    }

    fn wait_for_leader(&mut self) -> anyhow::Result<usize> {
        self.run_until("there is a leader", |scenario| scenario.leader().is_some())?;
        Ok(self.scenario.leading_metad().context("there is no leader")?.0)
    }
}
