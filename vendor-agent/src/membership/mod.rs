//! The vendor's membership in the cluster: how it joins and leaves, its identity, whether it may serve
//! requests, and which incarnation of the metadata it follows. Heartbeats update this state; the data path
//! and the background tasks read it.

pub(crate) mod ca_rotation;
mod clock;
mod device_stamps;
pub(crate) mod enrol;
pub(crate) mod extension;
mod findings;
mod joining;
pub(crate) mod known_services;
mod preview;
pub(crate) mod readmission;
mod removal;
pub(crate) mod renewal;
mod shutdown_approval;
mod witness;

use crate::config::Config;
use crate::environment::MonotonicClock;
use crate::error::AgentError;
use crate::storage::Storage;
use clock::ClusterClock;
use findings::Findings;
use known_services::KnownServices;
use parking_lot::Mutex;
use preview::Preview;
use readmission::RegistrationStatus;
use removal::Removal;
use shutdown_approval::ApprovalState;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use ullage_model::ids::{ClusterId, ClusterIncarnation, Epoch, VendorId};
use ullage_protocol::chunk::ChunkRejection;
use witness::Witness;

pub(crate) struct Membership {
    storage: Arc<Storage>,
    name: String,
    identity: Mutex<Option<(ClusterId, VendorId)>>,
    /// The incarnation of the metadata that this vendor follows, as recorded in the data directory.
    incarnation: Mutex<ClusterIncarnation>,
    preview: Mutex<Option<Preview>>,
    ready: AtomicBool,
    active: AtomicBool,
    stopping: AtomicBool,
    pub(crate) time: ClusterClock,
    pub(crate) registration: RegistrationStatus,
    pub(crate) removal: Removal,
    pub(crate) shutdown_approval: ApprovalState,
    pub(crate) findings: Findings,
    pub(crate) services: KnownServices,
    pub(crate) witness: Witness,
}

impl Membership {
    /// Loads the state from the data directory. The vendor is not ready yet.
    pub(crate) fn load(
        storage: Arc<Storage>,
        config: &Config,
        clock: Arc<dyn MonotonicClock>,
    ) -> Result<Self, AgentError> {
        let identity = storage.data_dir.lock().identity()?;
        let incarnation = storage.data_dir.lock().incarnation();
        Ok(Self {
            witness: Witness::load(
                Arc::clone(&storage),
                identity.map(|(cluster, _)| cluster),
                config.disk.is_some(),
            ),
            storage,
            name: config.name.clone(),
            identity: Mutex::new(identity),
            incarnation: Mutex::new(incarnation),
            preview: Mutex::default(),
            ready: AtomicBool::new(false),
            active: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            time: ClusterClock::new(clock),
            registration: RegistrationStatus::default(),
            removal: Removal::default(),
            shutdown_approval: ApprovalState::default(),
            findings: Findings::default(),
            services: KnownServices::default(),
        })
    }

    /// Returns the vendor's id, or `None` before it is registered.
    pub(crate) fn vendor(&self) -> Option<VendorId> {
        self.identity.lock().map(|(_, vendor)| vendor)
    }

    pub(crate) fn identity(&self) -> Result<(ClusterId, VendorId), ChunkRejection> {
        self.identity.lock().ok_or(ChunkRejection::NotReady)
    }

    /// Adopts an identity that is already recorded in the data directory.
    pub(crate) fn set_identity(&self, cluster: ClusterId, vendor: VendorId) {
        self.storage.signer.set_identity(cluster, vendor);
        ullage_transport::vendor_names::record(vendor, &self.name);
        *self.identity.lock() = Some((cluster, vendor));
    }

    /// Returns whether this agent has registered, and no clone is known to have registered since.
    pub(crate) fn is_active(&self) -> bool {
        self.active.load(Ordering::Acquire)
    }

    pub(crate) fn set_active(&self, is_active: bool) {
        self.active.store(is_active, Ordering::Release);
    }

    /// Returns whether the agent accepts chunks and reads.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire) && self.is_active() && self.registration.is_known()
    }

    /// Starts accepting chunks and reads, unless the agent is shutting down. Returns whether the state
    /// changed.
    pub(crate) fn become_ready(&self) -> bool {
        !self.stopping.load(Ordering::Acquire) && !self.ready.swap(true, Ordering::AcqRel)
    }

    /// Permanently stops accepting chunks and reads.
    pub(crate) fn stop_serving(&self) {
        self.stopping.store(true, Ordering::Release);
        self.ready.store(false, Ordering::Release);
    }

    /// Returns the newest known epoch.
    pub(crate) fn epoch(&self) -> Epoch {
        Epoch(self.storage.epoch.load(Ordering::Relaxed))
    }

    /// Returns the incarnation of the metadata that this vendor follows.
    pub(crate) fn incarnation(&self) -> ClusterIncarnation {
        *self.incarnation.lock()
    }

    /// Switches to a later incarnation. It is persisted first, so that a restart cannot revert to an earlier
    /// one.
    pub(crate) async fn set_incarnation(&self, incarnation: ClusterIncarnation) -> Result<(), AgentError> {
        self.storage
            .save(move |data_dir| data_dir.save_incarnation(incarnation))
            .await?;
        *self.incarnation.lock() = incarnation;
        self.storage.epoch.store(incarnation.epoch.0, Ordering::Relaxed);
        Ok(())
    }
}
