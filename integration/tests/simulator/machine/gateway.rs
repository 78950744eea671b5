//! The gateway of a machine, with its clients. As in the other shapes, the S3 API over HTTP is not simulated.

use super::Machine;
use crate::network::SimulatedNetwork;
use crate::time::SeededRandomness;
use crate::traffic::{Client, operator};
use prometheus::Registry;
use rand::{Rng, RngExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use ullage_gateway::{Environment, connect};
use ullage_gateway_core::cluster::instance::Instance;
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_gateway_core::data::store::{Store, StoreParts};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::Kek;
use ullage_gateway_core::limits::READ_MEMORY;
use ullage_gateway_core::metrics::Metrics;
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_metad::server::gateway_claim;
use ullage_model::limits::INLINE_BYTES_MAX;
use ullage_node::direct_agents::DirectAgents;
use ullage_protocol::calls;
use ullage_protocol::machine::MachineReport;
use ullage_transport::cluster_cas::ClusterCas;

pub(super) const UPLOAD_MEMORY: u64 = 64 << 20;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The number of clients of the whole store.
const CLIENTS: usize = 3;
/// The longest pause of a client between two requests.
const PAUSE_MS_MAX: u64 = 400;

impl Machine {
    pub(super) async fn run_gateway(
        &self,
        settings: &MetadFile,
        surroundings: &Surroundings,
        agents: &DirectAgents,
        reports: watch::Receiver<MachineReport>,
    ) -> anyhow::Result<()> {
        let environment = Environment {
            connections_per_target: 2,
            network: Arc::new(SimulatedNetwork::default()),
            clock: self.new_clock(),
            random: Arc::new(SeededRandomness::new(self.new_random().next_u64())),
            registry: Registry::new(),
            root_keys: None,
            startup: Default::default(),
            local_agents: Some(Arc::new(agents.clone())),
            machine: None,
            local_replica: None,
            direct_metad: surroundings.direct.clone(),
            ready: Default::default(),
            machine_name: None,
            default_vendor_port: None,
            links: None,
        };
        let instance = Instance::ephemeral(&*environment.random);
        let cas = ClusterCas::read(&settings.cluster_secret_file)?;
        let peers = self.peer_addresses();
        let connected = connect(cas, &peers, instance.number(), &environment)?;
        connected
            .metad
            .claim_local_replica(gateway_claim(settings, surroundings));
        let metad = Arc::clone(&connected.metad) as Arc<dyn MetadClient>;
        tokio::spawn(connected.run_background(CancellationToken::new()));
        tokio::spawn(report_disks(Arc::clone(&metad), reports));
        if settings.restore_from.is_some() {
            tokio::spawn(operator::watch_preview(Arc::clone(&metad), self.progress.clone()));
        }
        let parts = StoreParts {
            name: self.name(),
            metad,
            agents: Arc::new(connected.agents.clone()),
            clock: Arc::clone(&environment.clock),
            random: Arc::clone(&environment.random),
            kek: Kek::new(&[7; 32]),
            metrics: Metrics::register(&environment.registry)?,
            inline_bytes: INLINE_BYTES_MAX,
            upload_memory: UPLOAD_MEMORY,
            read_memory: READ_MEMORY,
        };
        let store = self.open_store(parts).await?;
        for _ in 0..CLIENTS / peers.len() {
            tokio::spawn(self.clone().run_client(self.client(&store)));
        }
        let (sender, mut jobs) = mpsc::unbounded_channel();
        self.state().jobs = Some(sender);
        while let Some(job) = jobs.recv().await {
            tokio::spawn(job(self.client(&store)));
        }
        Ok(())
    }

    async fn open_store(&self, parts: StoreParts) -> Result<Store, Error> {
        loop {
            match Store::start(parts.clone()).await {
                Err(error @ (Error::WrongKek(_) | Error::Config(_))) => return Err(error),
                Err(error) => {
                    let now = self.history.now_ms();
                    self.progress
                        .record_failure(format!("{now} {}: cannot open a session: {error}", self.name()));
                }
                store => return store,
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn client(&self, store: &Store) -> Client {
        Client {
            number: self.progress.next_client(),
            store: store.clone(),
            history: self.history.clone(),
            random: self.new_random(),
            writes_stripes: true,
        }
    }

    async fn run_client(self, mut client: Client) {
        loop {
            sleep(Duration::from_millis(client.random.random_range(1..PAUSE_MS_MAX))).await;
            if let Some(requests) = self.progress.allowed_requests() {
                Box::pin(client.step(*requests)).await;
            }
        }
    }
}

async fn report_disks(metad: Arc<dyn MetadClient>, mut reports: watch::Receiver<MachineReport>) {
    loop {
        let report = reports.borrow_and_update().clone();
        if let Err(error) = metad.call(calls::MACHINE_REPORT, report).await {
            tracing::debug!(%error, "cannot report the disks; retrying");
        }
        tokio::select! {
            biased;
            Ok(()) = reports.changed() => {}
            () = sleep(REPORT_INTERVAL) => {}
        }
    }
}
