//! A simulated machine: one host that runs a gateway, a metadata replica and a vendor for each disk, as `ullage node --disk` does.
//!
//! The metadata service is `ullage_metad::server::run`, and the vendors run under the node's own supervisor. The node's code for
//! `--disk` paths needs real mounts, so [`slot`] stands in for it. A real node replaces its process when a preview ends. Here, the metadata
//! service starts again within the process, the slots restart their vendors, and the gateway opens a new session.

pub mod data_disk;
mod gateway;
mod settings;
mod slot;
pub mod system_disk;

pub use settings::{backup_file, create_secret_file};

use crate::history::History;
use crate::network::SimulatedNetwork;
use crate::plan::machines::{DiskFault, SPARE};
use crate::plan::{Defect, Host, Plan, sub_generator};
use crate::progress::Progress;
use crate::time::{HostClock, wall_clock};
use crate::traffic::Client;
use data_disk::{DataDisk, MachineFiles};
use futures::future::{BoxFuture, try_join_all};
use parking_lot::{Mutex, MutexGuard};
use prometheus::Registry;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use slot::DiskSlot;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use system_disk::SystemDisk;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use ullage_files_test_utils::Loss;
use ullage_metad::backup::vendors::{LocalVendor, secret_keys};
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_metad::server;
use ullage_metad::store::Budget;
use ullage_node::direct_agents::DirectAgents;
use ullage_node::supervisor::supervise;
use ullage_protocol::machine::{Drives, MachineReport, PathState};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_vendor_agent::storage::local_fat::IndexBackend;
use ullage_vendor_agent::{RunEnvironment, Workers};

/// A request of the operator, which runs in the gateway.
pub type Job = Box<dyn FnOnce(Client) -> BoxFuture<'static, ()> + Send>;

/// Everything that survives a crash. Clones refer to the same machine.
#[derive(Clone)]
pub struct Machine {
    pub number: usize,
    pub system: SystemDisk,
    files: MachineFiles,
    plan: Arc<Plan>,
    progress: Progress,
    history: History,
    scratch: PathBuf,
    state: Arc<Mutex<State>>,
}

pub struct State {
    /// The machines in `--peers`.
    pub peers: Vec<usize>,
    /// The flags that are added to the usual command.
    pub flags: Vec<String>,
    /// Why the node has exited. Only the driver clears it.
    pub exit: Option<String>,
    /// Set while the gateway has a session.
    pub jobs: Option<mpsc::UnboundedSender<Job>>,
    pub disks: Vec<DataDisk>,
    random: StdRng,
}

impl Machine {
    /// Creates a single server without data disks.
    pub fn new(
        number: usize,
        plan: &Arc<Plan>,
        progress: &Progress,
        history: &History,
        scratch: &Path,
    ) -> Self {
        let system = SystemDisk::new(number, plan, scratch);
        let state = State {
            peers: vec![number],
            flags: Vec::new(),
            exit: None,
            jobs: None,
            disks: Vec::new(),
            random: sub_generator(plan.seed, 200 + number as u64),
        };
        Self {
            number,
            files: MachineFiles::new(system.root()),
            system,
            plan: Arc::clone(plan),
            progress: progress.clone(),
            history: history.clone(),
            scratch: scratch.to_owned(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub fn name(&self) -> String {
        Host::Machine(self.number).to_string()
    }

    /// Adds a blank disk at a new `--disk` path, and returns its number.
    pub fn add_disk(&self) -> usize {
        let mut state = self.state();
        let number = state.disks.len();
        let disk = DataDisk::blank(&self.files, number, state.random.random());
        state.disks.push(disk);
        number
    }

    pub fn set_disk_fault(&self, disk: usize, fault: DiskFault, is_active: bool) {
        self.state().disks[disk].set_fault(fault, is_active);
    }

    pub fn on_crash(&self) {
        self.state().jobs = None;
        self.progress.operator().preview = None;
        self.system.crash_indexes();
    }

    /// Lets the data disks lose power after a few more calls, so that the power cut can interrupt a write.
    pub fn fail_power_supply(&self) {
        let memory = self.files.memory();
        memory.cut_power_at(memory.steps() + self.state().random.random_range(0..16));
    }

    pub fn on_power_cut(&self) {
        let seed = self.state().random.random();
        self.files.memory().power_cycle(Loss::Random { seed });
        self.system.cut_power();
    }

    fn new_random(&self) -> StdRng {
        StdRng::from_rng(&mut self.state().random)
    }

    fn new_clock(&self) -> Arc<HostClock> {
        let drift_permille = self.plan.drift_permille(Host::Machine(self.number));
        Arc::new(HostClock::starting(drift_permille))
    }

    /// Runs the node until it is killed. If it exits, it stays down until the driver restarts it.
    pub async fn run(self) -> turmoil::Result {
        if let Err(error) = Box::pin(self.run_services()).await {
            self.state().exit = Some(format!("{} exited: {error:#}", self.name()));
        }
        std::future::pending().await
    }

    async fn run_services(&self) -> anyhow::Result<()> {
        self.system.boot()?;
        let settings = self.metad_settings()?;
        let report = watch::Sender::new(self.first_report(&settings));
        let surroundings = self.surroundings(&settings, &report)?;
        let agents = DirectAgents::sharing_at_most(gateway::UPLOAD_MEMORY / 4);
        let host =
            ullage_vendor_agent::Host::bind(self.agent_settings(), self.agent_environment(&surroundings))
                .await?;
        let disks = self.state().disks.len();
        let stop = CancellationToken::new();
        let _stop_on_exit = stop.clone().drop_guard();
        let vendors = (0..disks).map(|number| {
            let slot = DiskSlot {
                machine: self.clone(),
                number,
                host: host.clone(),
                report: report.clone(),
                replica: surroundings.replica.clone(),
                may_preview: settings.restore_from.is_some(),
            };
            supervise(slot, agents.clone(), stop.clone())
        });
        tokio::try_join!(
            Box::pin(self.run_metad(&settings, &surroundings)),
            try_join_all(vendors),
            Box::pin(self.run_gateway(&settings, &surroundings, &agents, report.subscribe())),
        )?;
        Ok(())
    }

    async fn run_metad(&self, settings: &MetadFile, surroundings: &Surroundings) -> anyhow::Result<()> {
        let backup = settings::backup_source(settings)?;
        let environment = || {
            let mut random = self.new_random();
            Ok(server::Environment {
                standalone: None,
                network: Arc::new(SimulatedNetwork::default()),
                clock: self.new_clock(),
                wall: wall_clock(),
                raft_seed: Some(random.next_u64()),
                random: Box::new(random),
                budget: Some(Budget::new(1 << 20, 1 << 20)),
                data: None,
                databases: self.system.databases(),
                surroundings: surroundings.clone(),
                backup: backup.clone(),
                registry: Registry::new(),
            })
        };
        Ok(server::run(settings, &environment, CancellationToken::new()).await?)
    }

    fn first_report(&self, settings: &MetadFile) -> MachineReport {
        let state = self.state();
        let paths = state.disks.iter();
        MachineReport {
            machine: self.name(),
            metad: Some(settings.advertised().to_owned()),
            data_drives: Drives::single("system"),
            disks: paths
                .map(|disk| disk.report(self.system.vendor_at(&disk.path)))
                .collect(),
        }
    }

    fn surroundings(
        &self,
        settings: &MetadFile,
        report: &watch::Sender<MachineReport>,
    ) -> anyhow::Result<Surroundings> {
        let disks = self.defective_report(&report.borrow());
        let state = self.state();
        let used: Vec<_> = state
            .disks
            .iter()
            .enumerate()
            .filter(|(_, disk)| disk.works() && disk.has_joined())
            .collect();
        let has_vendors = report.borrow().disks.iter().any(|path| path.vendor.is_some());
        let reader = |(number, disk): &(usize, &DataDisk)| {
            Arc::new(slot::BackupReader::new(self, *number, disk)) as Arc<dyn LocalVendor>
        };
        let mut surroundings = Surroundings {
            high_water: Some(self.system.root().join("metad-high-water")),
            cluster_data: used.first().map(|(_, disk)| PathBuf::from(&disk.path)),
            disks: Some(disks.map_or_else(|| report.subscribe(), |fixed| watch::channel(fixed).1)),
            mirror_vfs: self.files.vfs(),
            mirror_keys: secret_keys(&ClusterCas::read(&settings.cluster_secret_file)?),
            local_vendors: used.iter().map(reader).collect(),
            ..Surroundings::default()
        };
        if has_vendors {
            surroundings
                .cluster_data
                .get_or_insert(self.system.root().join("disks"));
        }
        Ok(surroundings)
    }

    /// Returns the only disks that the metadata service considers, if the plan's defect hides the others.
    fn defective_report(&self, report: &MachineReport) -> Option<MachineReport> {
        let mut report = report.clone();
        match self.plan.defect? {
            Defect::CopyDiskWins => {
                let state = self.state();
                let stray = state.disks.iter().find(|disk| disk.is_stray)?;
                report.disks = vec![stray.report(stray.vendor())];
                // A mirror that was written under another machine's name would be ignored.
                report.machine = Host::Machine(SPARE).to_string();
            }
            Defect::IgnoresLateDisks if report.disks.iter().any(|path| path.state == PathState::Missing) => {
                report.disks.retain(|path| path.state != PathState::Missing);
            }
            _ => return None,
        }
        Some(report)
    }

    fn agent_environment(&self, surroundings: &Surroundings) -> RunEnvironment {
        let random = Mutex::new(self.new_random());
        RunEnvironment {
            network: Arc::new(SimulatedNetwork::default()),
            clock: self.new_clock(),
            wall: wall_clock(),
            random: Arc::new(move || random.lock().random()),
            registry: Registry::new(),
            node_metrics: None,
            // Each slot brings its own index and device.
            index: IndexBackend::InMemory(Default::default()),
            devices: None,
            workers: Workers::Tasks {
                flush: Duration::from_millis(self.plan.sync_ms.1),
            },
            new_devices: None,
            direct_metad: surroundings.direct.clone(),
        }
    }
}
