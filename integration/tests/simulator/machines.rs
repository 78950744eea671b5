//! The scenario of the recommended layouts: one or three machines with disks, and a spare one for a restored copy.

use crate::driver::Hosts;
use crate::history::History;
use crate::machine::Machine;
use crate::monitor;
use crate::plan::machines::{DiskFault, SPARE};
use crate::plan::{Host, Plan};
use crate::progress::Progress;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use turmoil::Sim;

/// Describes a machine that has found, as the leader, that the metadata was rolled back.
pub const STOPPED_AS_LEADER: &str = "has stopped the store as its leader";
/// What such a leader logs.
const ROLLBACK_REPORT: &str = "the metadata was rolled back: it lacks a committed log entry";

pub struct MachinesScenario {
    pub machines: Vec<Machine>,
    pub scratch: PathBuf,
}

impl MachinesScenario {
    /// Creates the machines without data disks. Their files are stored in `scratch`.
    pub fn new(plan: &Plan, progress: &Progress, history: &History, scratch: &Path) -> Self {
        let plan = Arc::new(plan.clone());
        let machines = (0..=SPARE).map(|number| Machine::new(number, &plan, progress, history, scratch));
        Self {
            machines: machines.collect(),
            scratch: scratch.to_owned(),
        }
    }

    fn machine(&self, host: Host) -> &Machine {
        let Host::Machine(number) = host else {
            panic!("{host} is not a machine");
        };
        &self.machines[number]
    }
}

impl Hosts for MachinesScenario {
    fn start(&mut self, sim: &mut Sim<'_>) {
        for machine in self.machines.clone() {
            sim.host(machine.name(), move || machine.clone().run());
        }
    }

    fn on_crash(&mut self, host: Host) {
        self.machine(host).on_crash();
    }

    fn on_failing_power(&mut self, host: Host) {
        self.machine(host).fail_power_supply();
    }

    fn on_power_cut(&mut self, host: Host) {
        self.machine(host).on_power_cut();
    }

    fn set_disk_fault(&mut self, machine: usize, disk: usize, fault: DiskFault, is_active: bool) {
        self.machines[machine].set_disk_fault(disk, fault, is_active);
    }

    fn describe(&self) -> String {
        let describe = |machine: &Machine| {
            let name = machine.name();
            let state = machine.state();
            let mut text = format!("{name}: flags {:?}, exit {:?}\n", state.flags, state.exit);
            if monitor::has_error(|error| error.host == name && error.text.contains(ROLLBACK_REPORT)) {
                text.push_str(&format!("{name}: {STOPPED_AS_LEADER}\n"));
            }
            text
        };
        self.machines.iter().map(describe).collect()
    }
}
