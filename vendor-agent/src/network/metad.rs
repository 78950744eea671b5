//! The network client for the metadata service. It uses any node that responds.

use crate::environment::{MetadClient, MetadError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use ullage_model::codec::Versioned;
use ullage_model::fat::query::{CompareReply, CompareRequest};
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::rejection::Rejection;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::enrol::VendorCertificates;
use ullage_protocol::members::{Member, MembersReply};
use ullage_protocol::registration::{AgentInstance, Registration};
use ullage_protocol::repair::{OfferReply, OfferRequest};
use ullage_protocol::vendor_backup::{BackupPoll, BackupPollReply};
use ullage_protocol::{metad, routes};
use ullage_transport::client::{Client, Target};
use ullage_transport::identity::Expect;
use ullage_transport::metad_nodes::MetadNodes;

/// The timeout for a call on a local network, including retries. It is slightly shorter than the agent's own
/// timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(9);
/// The size of a heartbeat that carries an audit response and a batch of deleted copies.
const HEARTBEAT_BYTES: usize = 32 * 1024;
/// These calls do not share their connections with other traffic.
const METAD_CHANNEL: u8 = 1;
/// Keeps the transfers of backups from delaying heartbeats.
const BACKUP_CHANNEL: u8 = 2;
/// It allows for a large order on a slow link. Pings detect a dead connection much sooner.
const BACKUP_POLL_TIMEOUT: Duration = Duration::from_secs(120);

pub struct NetworkMetad {
    nodes: MetadNodes,
    /// The allowance for a slow link at the last successful heartbeat. It is used until the link to a
    /// different node has been measured.
    last_allowance: Mutex<Duration>,
    instance: Option<AgentInstance>,
    /// The leader last requested polls. Other vendors open no extra connections to search for a restoring node.
    stores_backups: AtomicBool,
}

impl NetworkMetad {
    /// Creates a client for the nodes at `addresses`. `random` seeds the retry jitter and must differ between
    /// agents.
    #[must_use]
    pub fn new(client: Client, addresses: Vec<String>, random: u64) -> Self {
        let random = splitmix64(random);
        Self {
            nodes: MetadNodes::new(
                client.for_slow_links(),
                METAD_CHANNEL,
                addresses,
                Box::new(random),
            ),
            last_allowance: Mutex::default(),
            instance: None,
            stores_backups: AtomicBool::new(false),
        }
    }

    /// Adds `instance` to registrations and heartbeats.
    pub(crate) fn with_instance(self, instance: Option<AgentInstance>) -> Self {
        Self { instance, ..self }
    }

    /// Returns the currently known addresses of the metadata nodes.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.addresses().known().to_vec()
    }

    pub(crate) fn nodes(&self) -> &MetadNodes {
        &self.nodes
    }

    /// Requests an extension of `certificates` from the node at `address`.
    pub(crate) fn extend_certificate<'a>(
        &'a self,
        address: String,
        certificates: &'a VendorCertificates,
    ) -> BoxFuture<'a, Result<VendorCertificates, String>> {
        Box::pin(async move {
            let target = Target {
                address,
                expect: Expect::AnyMetad,
                channel: METAD_CHANNEL,
            };
            let call = self.nodes.client().call::<_, _, metad::MetadError>(
                &target,
                routes::EXTEND_CERTIFICATE,
                certificates,
                CALL_TIMEOUT,
            );
            call.await.map_err(|error| error.to_string())
        })
    }

    /// Calls the route `path`.
    ///
    /// # Errors
    /// Returns the service's error, or the reason why there was no response.
    pub(crate) async fn call<Req, Resp>(
        &self,
        path: &str,
        request: &Req,
        timeout: Duration,
    ) -> Result<Resp, metad::MetadError>
    where
        Req: Versioned + Sync,
        Resp: Versioned,
    {
        self.nodes.call(path, request, timeout).await
    }
}

/// Returns a splitmix64 generator (Steele, Lea, Flood 2014) seeded with `state`. It is good enough for retry
/// jitter.
fn splitmix64(state: u64) -> impl Fn() -> u64 + Send + Sync {
    let state = AtomicU64::new(state);
    move || {
        let mut z = state.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

fn to_agent_error(error: metad::MetadError) -> MetadError {
    match error {
        metad::MetadError::Refused(Rejection::VendorRevoked(vendor)) => MetadError::Removed(vendor),
        metad::MetadError::Refused(Rejection::NoSuchVendor(vendor)) => MetadError::Unknown(vendor),
        metad::MetadError::Refused(rejection) => MetadError::Refused(rejection.to_string()),
        metad::MetadError::VendorInUse(reason) => MetadError::InUse(reason),
        other => MetadError::Unavailable(other.to_string()),
    }
}

impl MetadClient for NetworkMetad {
    fn register(&self, request: RegisterRequest) -> BoxFuture<'_, Result<RegisterReply, MetadError>> {
        async move {
            let instance = self.instance.clone();
            let request = Registration { request, instance };
            let result = self.call(routes::REGISTER, &request, CALL_TIMEOUT).await;
            result.map_err(to_agent_error)
        }
        .boxed()
    }

    fn heartbeat(&self, mut heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply, MetadError>> {
        async move {
            heartbeat.instance.clone_from(&self.instance);
            let result: Result<HeartbeatReply, _> =
                self.call(routes::HEARTBEAT, &heartbeat, CALL_TIMEOUT).await;
            if let Ok(HeartbeatReply { backup, .. }) = &result {
                self.stores_backups.store(backup.should_poll, Ordering::Relaxed);
                *self.last_allowance.lock() = self.nodes.allowance(HEARTBEAT_BYTES);
            }
            result.map_err(to_agent_error)
        }
        .boxed()
    }

    fn evaluate_copies(
        &self,
        request: CopyVerdictRequest,
    ) -> BoxFuture<'_, Result<CopyVerdictReply, MetadError>> {
        async move {
            let result = self.call(routes::EVALUATE_COPIES, &request, CALL_TIMEOUT).await;
            result.map_err(to_agent_error)
        }
        .boxed()
    }

    fn compare(&self, request: CompareRequest) -> BoxFuture<'_, Result<CompareReply, MetadError>> {
        async move {
            let result = self.call(routes::COMPARE, &request, CALL_TIMEOUT).await;
            result.map_err(to_agent_error)
        }
        .boxed()
    }

    fn offer(&self, request: OfferRequest) -> BoxFuture<'_, Result<OfferReply, MetadError>> {
        async move {
            let result = self.call(routes::OFFER, &request, CALL_TIMEOUT).await;
            result.map_err(to_agent_error)
        }
        .boxed()
    }

    fn poll_backup<'a>(
        &'a self,
        node: &'a str,
        poll: BackupPoll,
    ) -> BoxFuture<'a, Result<BackupPollReply, MetadError>> {
        let target = Target {
            address: node.to_owned(),
            expect: Expect::AnyMetad,
            channel: if self.stores_backups.load(Ordering::Relaxed) {
                BACKUP_CHANNEL
            } else {
                METAD_CHANNEL
            },
        };
        Box::pin(async move {
            let call = self.nodes.client().call::<_, _, metad::MetadError>(
                &target,
                routes::BACKUP_POLL,
                &poll,
                BACKUP_POLL_TIMEOUT,
            );
            call.await
                .map_err(|error| MetadError::Unavailable(error.to_string()))
        })
    }

    fn backup_nodes(&self) -> Vec<String> {
        self.addresses()
    }

    fn allowance(&self) -> Duration {
        let last = *self.last_allowance.lock();
        self.nodes.allowance(HEARTBEAT_BYTES).max(last)
    }

    fn set_addresses(&self, addresses: &[String]) {
        if addresses.is_empty() {
            return;
        }
        let member = |address: &String| Member {
            node: 0,
            address: address.clone(),
            voter: true,
            leads: false,
            matched_index: None,
            silent_ms: None,
            ..Member::default()
        };
        self.nodes.addresses().learn(&MembersReply {
            members: addresses.iter().map(member).collect(),
            ..MembersReply::default()
        });
    }
}
