//! Drives a run: advances simulated time, injects and clears faults on schedule, and enforces a timeout on
//! each phase. Only [`incidents`], [`disasters`] and [`accidents`] depend on the services.

mod accidents;
mod disasters;
mod incidents;
mod interruptions;

use crate::history::History;
use crate::plan::machines::DiskFault;
use crate::plan::{Event, FAULTS_MS, Fault, Host, Plan};
use crate::progress::{Phase, Progress};
use crate::{expected, monitor, system_clock};
use anyhow::{Context, bail};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};
use turmoil::Sim;

/// One step of simulated time.
pub const TICK: Duration = Duration::from_millis(5);
/// The timeout of a phase that waits for a condition, in ms.
const PHASE_TIMEOUT_MS: u64 = 180_000;
/// How long the cluster stays idle before the replicas are compared, in ms.
const QUIET_MS: u64 = 3_000;
/// The interval between calls of [`Scenario::check_safety`], in ms.
const SAFETY_INTERVAL_MS: u64 = 250;

/// The hosts that a run simulates, and the effect of faults on them. A scenario ignores the faults that its plans never have.
pub trait Hosts {
    /// Registers the hosts.
    fn start(&mut self, sim: &mut Sim<'_>);
    /// Called after a host has crashed, to discard the data that it had not made durable.
    fn on_crash(&mut self, host: Host);
    /// Describes the state of the hosts, for debugging a run that is stuck.
    fn describe(&self) -> String;
    /// Checks what must hold at every moment of a run.
    fn check_safety(&self) -> anyhow::Result<()> {
        Ok(())
    }
    /// Removes a device from a vendor that has crashed.
    fn on_device_loss(&mut self, _vendor: usize) {}
    /// Called when a vendor has failed permanently.
    fn on_death(&mut self, _vendor: usize) {}
    /// See [`Fault::FailingPower`].
    fn on_failing_power(&mut self, _host: Host) {}
    /// Called after [`Self::on_crash`], or for a machine that was already down.
    fn on_power_cut(&mut self, _host: Host) {}
    fn set_disk_fault(&mut self, _machine: usize, _disk: usize, _fault: DiskFault, _is_active: bool) {}
}

/// Hosts whose clients follow the [`Phase`]s on their own.
pub trait Scenario: Hosts {
    /// Returns whether the cluster has become operational, before any fault is injected.
    fn is_ready(&self) -> bool;
    /// Returns whether the cluster works again for every client.
    fn has_recovered(&self) -> bool;
    fn has_read_all_keys(&self) -> bool;
    /// Checks the replicas and vendors once the cluster is idle. Called while the simulated clock is in
    /// effect.
    fn verify(&mut self) -> anyhow::Result<()>;
    /// Checks that no rebuild or conversion is pending.
    fn check_idle(&self) -> anyhow::Result<()> {
        Ok(())
    }
    /// Returns whether a chunk waits for a rebuild or conversion.
    fn has_queued_job(&self) -> bool {
        false
    }
    /// Returns the metadata leader, if the scenario has interruptions and there is a leader.
    fn leader(&self) -> Option<Host> {
        None
    }
}

/// A run in progress.
pub struct Driver<'a, S> {
    sim: Sim<'a>,
    plan: Plan,
    progress: Progress,
    history: History,
    scenario: S,
    /// For each host, the number of active faults that keep it down.
    down: BTreeMap<Host, u32>,
    /// The active faults, each with its end time.
    active_faults: Vec<(u64, Fault)>,
    verbose: bool,
}

impl<S: Scenario> Driver<'_, S> {
    /// Runs the simulation to completion. An error states what failed and at which simulated time.
    pub fn run(&mut self) -> anyhow::Result<()> {
        let result = self.run_phases();
        self.with_state(result)
    }

    fn run_phases(&mut self) -> anyhow::Result<()> {
        self.run_until("the cluster is ready", S::is_ready)?;
        self.progress.enter(Phase::Faults);
        let faults_began = self.sim.elapsed();
        self.run_faults()?;
        self.heal();
        if let Some(plan) = self.plan.erasure.clone() {
            self.run_interruptions(&plan)?;
        }
        self.check_recovery(faults_began)
    }

    fn check_recovery(&mut self, faults_began: Duration) -> anyhow::Result<()> {
        self.progress.enter(Phase::Healed);
        self.run_until("the cluster has recovered", S::has_recovered)?;
        self.progress.enter(Phase::Reading);
        self.run_until("every key has been read", S::has_read_all_keys)?;
        // Up to this point, vendors may still have been reconnecting.
        monitor::discard_errors(|error| expected::is_unreachable_chunk(&self.plan, faults_began, error));
        self.check_history()?;
        self.progress.enter(Phase::Quiet);
        self.run_for(QUIET_MS)?;
        // Replicas may still be catching up.
        self.retry(S::verify)
    }
}

impl<S: Hosts> Driver<'_, S> {
    pub fn new(plan: Plan, progress: Progress, history: History, mut scenario: S, verbose: bool) -> Self {
        let mut sim = turmoil::Builder::new()
            .rng_seed(plan.seed)
            .epoch(SystemTime::UNIX_EPOCH + system_clock::EPOCH)
            .simulation_duration(Duration::from_secs(24 * 3600))
            .tick_duration(TICK)
            .min_message_latency(Duration::ZERO)
            .max_message_latency(Duration::from_millis(plan.latency_ms))
            .tcp_capacity(4096)
            .udp_capacity(64)
            .enable_random_order()
            .build();
        scenario.start(&mut sim);
        delay_slow_vendors(&sim, &plan);
        Self {
            sim,
            plan,
            progress,
            history,
            scenario,
            down: BTreeMap::new(),
            active_faults: Vec::new(),
            verbose,
        }
    }

    fn with_state(&self, result: anyhow::Result<()>) -> anyhow::Result<()> {
        result.with_context(|| {
            format!(
                "at {:.3} s, {:?}\n{}recent failures:\n  {}",
                self.sim.elapsed().as_secs_f64(),
                self.progress.phase(),
                self.scenario.describe(),
                self.progress.recent_failures().join("\n  ")
            )
        })
    }

    fn check_history(&self) -> anyhow::Result<()> {
        if let Err((key, violation)) = self.history.check() {
            bail!("{key} is not linearizable: {violation}");
        }
        Ok(())
    }

    /// Repeats `check` every second until it succeeds or the phase times out.
    fn retry(&mut self, check: impl Fn(&mut S) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let deadline = self.now() + PHASE_TIMEOUT_MS;
        loop {
            match check(&mut self.scenario) {
                Ok(()) => return Ok(()),
                Err(error) if self.now() >= deadline => return Err(error),
                Err(_) => self.run_for(1_000)?,
            }
        }
    }

    fn run_for(&mut self, ms: u64) -> anyhow::Result<()> {
        let end = self.now() + ms;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    fn now(&self) -> u64 {
        u64::try_from(self.sim.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn step(&mut self) -> anyhow::Result<()> {
        self.history.set_now(self.now());
        system_clock::set(self.sim.elapsed());
        if let Err(error) = self.sim.step() {
            bail!("a host exited: {error}");
        }
        if self.now().is_multiple_of(SAFETY_INTERVAL_MS) {
            self.scenario.check_safety()?;
        }
        Ok(())
    }

    fn run_until(&mut self, description: &str, reached: impl Fn(&S) -> bool) -> anyhow::Result<()> {
        let deadline = self.now() + PHASE_TIMEOUT_MS;
        while !reached(&self.scenario) {
            if self.now() >= deadline {
                bail!(
                    "timed out after {} s waiting until {description}",
                    PHASE_TIMEOUT_MS / 1000
                );
            }
            self.step()?;
        }
        self.log(description);
        Ok(())
    }

    fn run_faults(&mut self) -> anyhow::Result<()> {
        self.run_events(self.plan.events.clone(), FAULTS_MS)
    }

    /// `events` must be sorted by their start, which counts from now.
    fn run_events(&mut self, mut events: Vec<Event>, duration_ms: u64) -> anyhow::Result<()> {
        let begin = self.now();
        events.reverse();
        loop {
            let now = self.now() - begin;
            while let Some(event) = events.pop_if(|event| event.at_ms <= now) {
                self.inject(&event.fault);
                self.active_faults
                    .push((begin + event.at_ms + event.duration_ms, event.fault));
            }
            let due: Vec<Fault> = {
                let now = self.now();
                let (due, left) = std::mem::take(&mut self.active_faults)
                    .into_iter()
                    .partition(|(end, _)| *end <= now);
                self.active_faults = left;
                Vec::from_iter::<Vec<(u64, Fault)>>(due)
                    .into_iter()
                    .map(|(_, fault)| fault)
                    .collect()
            };
            for fault in due {
                self.clear(&fault);
            }
            if now >= duration_ms {
                return Ok(());
            }
            self.step()?;
        }
    }

    fn heal(&mut self) {
        for (_, fault) in std::mem::take(&mut self.active_faults) {
            self.clear(&fault);
        }
        self.repair_links();
        self.log("all faults cleared");
    }

    fn inject(&mut self, fault: &Fault) {
        self.log(&format!("{fault:?}"));
        match fault {
            Fault::Crash(hosts) => self.crash(hosts),
            Fault::FailingPower(hosts) => hosts
                .iter()
                .for_each(|host| self.scenario.on_failing_power(*host)),
            Fault::PowerCut(hosts) => {
                self.stop(hosts, true);
                hosts.iter().for_each(|host| self.scenario.on_power_cut(*host));
            }
            Fault::Disk { machine, disk, fault } => {
                self.scenario.set_disk_fault(*machine, *disk, *fault, true)
            }
            Fault::Partition(one, other) => {
                for_each_pair(one, other, |one, other| self.sim.partition(one, other))
            }
            Fault::OneWay(from, to) => {
                for_each_pair(from, to, |from, to| self.sim.partition_oneway(from, to))
            }
            Fault::Hold(one, other) => for_each_pair(one, other, |one, other| self.sim.hold(one, other)),
            Fault::Slow(ms) => self.sim.set_max_message_latency(Duration::from_millis(*ms)),
            Fault::Loss(one_in) => self.sim.set_fail_rate(1.0 / f64::from(*one_in)),
            Fault::Death(vendor) => {
                self.crash(&[Host::Vendor(*vendor)]);
                self.scenario.on_death(*vendor);
            }
            Fault::ClassChange(layout) => self.progress.want_layout(*layout),
            Fault::DeviceLoss(vendor) => {
                self.crash(&[Host::Vendor(*vendor)]);
                self.scenario.on_device_loss(*vendor);
            }
        }
    }

    fn clear(&mut self, fault: &Fault) {
        self.log(&format!("cleared: {fault:?}"));
        match fault {
            Fault::Crash(hosts) | Fault::PowerCut(hosts) => self.restart(hosts),
            Fault::Disk { machine, disk, fault } => {
                self.scenario.set_disk_fault(*machine, *disk, *fault, false)
            }
            Fault::DeviceLoss(vendor) => self.restart(&[Host::Vendor(*vendor)]),
            Fault::Death(_) | Fault::ClassChange(_) | Fault::FailingPower(_) => {}
            Fault::Partition(..) | Fault::OneWay(..) | Fault::Hold(..) => {
                self.reapply_link_faults();
            }
            Fault::Slow(_) => {
                let usual = Duration::from_millis(self.plan.latency_ms);
                self.sim.set_max_message_latency(usual);
            }
            Fault::Loss(_) => self.sim.set_fail_rate(0.0),
        }
    }

    /// Restarts those of `hosts` that no other fault keeps down.
    fn restart(&mut self, hosts: &[Host]) {
        for &host in hosts {
            let fault_count = self.down.entry(host).or_default();
            *fault_count = fault_count.saturating_sub(1);
            if *fault_count == 0 {
                self.sim.bounce(host.to_string());
            }
        }
    }

    fn crash(&mut self, hosts: &[Host]) {
        self.stop(hosts, self.plan.silent_crashes);
    }

    /// When a process is killed, the kernel still closes its connections. When a machine loses power (a
    /// silent crash), its peers get no notification.
    fn stop(&mut self, hosts: &[Host], silent: bool) {
        for &host in hosts {
            let fault_count = self.down.entry(host).or_default();
            *fault_count += 1;
            if *fault_count > 1 {
                continue;
            }
            if silent {
                for other in self.plan.shape.hosts() {
                    if other != host {
                        self.sim.partition(host.to_string(), other.to_string());
                    }
                }
            }
            self.sim.crash(host.to_string());
            self.scenario.on_crash(host);
        }
        if silent {
            self.reapply_link_faults();
        }
    }

    /// A link can be in only one state, so this repairs all links and then reapplies the network faults that
    /// are still active.
    fn reapply_link_faults(&mut self) {
        self.repair_links();
        for (_, other) in self.active_faults.clone() {
            if matches!(other, Fault::Partition(..) | Fault::OneWay(..) | Fault::Hold(..)) {
                self.inject(&other);
            }
        }
    }

    /// Repairs every link and delivers the messages that were held.
    fn repair_links(&mut self) {
        let hosts = self.plan.shape.hosts();
        for (at, one) in hosts.iter().enumerate() {
            for other in &hosts[at + 1..] {
                self.sim.release(one.to_string(), other.to_string());
                self.sim.repair(one.to_string(), other.to_string());
            }
        }
    }

    fn log(&self, message: &str) {
        if self.verbose {
            println!("{:>9.3} ---- {message}", self.sim.elapsed().as_secs_f64());
        }
    }
}

/// Fixes the latency of every link that has a slow vendor at one end or both. [`Fault::Slow`] does not change these links.
fn delay_slow_vendors(sim: &Sim<'_>, plan: &Plan) {
    let one_way_ms = |host: Host| match host {
        Host::Vendor(number) => plan.connectivity[number]
            .slow
            .map_or(0, |link| link.round_trip_ms / 2),
        Host::Metad(_) | Host::Gateway(_) | Host::Machine(_) => 0,
    };
    let hosts = plan.shape.hosts();
    for (at, &one) in hosts.iter().enumerate() {
        for &other in &hosts[at + 1..] {
            let ms = one_way_ms(one) + one_way_ms(other);
            if ms > 0 {
                sim.set_link_latency(one.to_string(), other.to_string(), Duration::from_millis(ms));
            }
        }
    }
}

fn for_each_pair(one: &[Host], other: &[Host], mut act: impl FnMut(String, String)) {
    for one in one {
        for other in other {
            act(one.to_string(), other.to_string());
        }
    }
}
