//! Serves the requests of gateways and other vendors: stores chunks (`ingest`), reads them (`read`) and signs
//! storage receipts (`proving`). Each request passes the access check first; writes and reads also pass the
//! owner's traffic limits.

mod access;
mod access_tokens;
pub(crate) mod clients;
pub(crate) mod downloads;
pub(crate) mod ingest;
pub(crate) mod leases;
mod proving;
pub(crate) mod read;
mod request_ids;
pub(crate) mod traffic;

use crate::config::Config;
use crate::environment::Environment;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use access::Access;
use access_tokens::TokenValidator;
use clients::ClientActivity;
use downloads::Downloads;
use ingest::{Ingest, Intake, SharedIntake};
use leases::Leases;
use proving::Prover;
use read::{Buffers, Reader};
use std::sync::Arc;
use tokio::sync::Notify;
use traffic::Traffic;

/// The memory that the agents of a node share. The default is for an agent that runs alone.
#[derive(Clone, Default)]
pub(crate) struct SharedMemory {
    intake: Option<SharedIntake>,
    read_buffers: Arc<Buffers>,
}

impl SharedMemory {
    pub(crate) fn new(intake_bytes: u64) -> Self {
        Self {
            intake: Some(SharedIntake::new(intake_bytes)),
            read_buffers: Arc::default(),
        }
    }
}

/// The parts of the data path.
pub(crate) struct DataPath {
    pub(crate) ingest: Arc<Ingest>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) prover: Prover,
    pub(crate) access: Arc<Access>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) intake: Arc<Intake>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) downloads: Arc<Downloads>,
    pub(crate) clients: Arc<ClientActivity>,
}

impl DataPath {
    pub(crate) fn new(
        config: &Config,
        environment: &Environment,
        storage: &Arc<Storage>,
        membership: &Arc<Membership>,
        memory: SharedMemory,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Result<Self, AgentError> {
        let traffic = Arc::new(Traffic::load(config, &storage.data_dir.lock(), metrics));
        let leases = Arc::new(Leases::new(storage.fat.closed()?));
        let in_flight = metrics.in_flight_bytes.clone();
        let intake = Arc::new(match memory.intake {
            Some(shared) => shared.part(in_flight),
            None => Intake::new(config.intake_memory, in_flight),
        });
        let clients = Arc::new(ClientActivity::default());
        let access = Arc::new(Access {
            tokens: TokenValidator::default(),
            membership: Arc::clone(membership),
            report: Arc::clone(report),
        });
        let ingest = Arc::new(Ingest {
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            access: Arc::clone(&access),
            leases: Arc::clone(&leases),
            intake: Arc::clone(&intake),
            traffic: Arc::clone(&traffic),
            clients: Arc::clone(&clients),
            peers: Arc::clone(&environment.peers),
            metrics: Arc::clone(metrics),
        });
        let downloads = Arc::new(Downloads::load(
            &config.data,
            Arc::clone(storage),
            Arc::clone(&environment.wall),
            metrics,
        ));
        let reader = Arc::new(Reader {
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            access: Arc::clone(&access),
            traffic: Arc::clone(&traffic),
            clients: Arc::clone(&clients),
            metrics: Arc::clone(metrics),
            downloads: Arc::clone(&downloads),
            buffers: memory.read_buffers,
        });
        let prover = Prover {
            access: Arc::clone(&access),
            reader: Arc::clone(&reader),
            storage: Arc::clone(storage),
            wall: Arc::clone(&environment.wall),
            request_lock: tokio::sync::Mutex::default(),
        };
        Ok(Self {
            ingest,
            reader,
            prover,
            access,
            leases,
            intake,
            traffic,
            downloads,
            clients,
        })
    }
}
