//! The client for the metadata service of a cluster. It uses the replica in this process, or any node that responds.

use crate::environment::{MetadClient, MetadError, send_typed};
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::rejection::Rejection;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply, RegisterReply};
use ullage_protocol::enrol::VendorCertificates;
use ullage_protocol::members::{Member, MembersReply};
use ullage_protocol::registration::{AgentInstance, Registration};
use ullage_protocol::vendor_backup::{BackupPoll, BackupPollReply};
use ullage_protocol::{calls, metad};
use ullage_transport::client::Client;
use ullage_transport::metad_call::{AnyCall, AnyMessage};
use ullage_transport::metad_nodes::MetadNodes;

/// The size of a heartbeat that carries an audit response and a batch of deleted copies.
const HEARTBEAT_BYTES: usize = 32 * 1024;
/// These calls do not share their connections with other traffic.
const METAD_CHANNEL: u8 = 1;
/// Keeps the transfers of backups from delaying heartbeats.
const BACKUP_CHANNEL: u8 = 2;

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
            let call = self.nodes.call_once(
                Some(&address),
                METAD_CHANNEL,
                calls::EXTEND_CERTIFICATE,
                certificates,
            );
            call.await.map_err(|error| error.to_string())
        })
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
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> BoxFuture<'a, Result<AnyMessage, MetadError>> {
        self.nodes.send(call, None).map_err(to_agent_error).boxed()
    }

    fn register(&self, request: RegisterRequest) -> BoxFuture<'_, Result<RegisterReply, MetadError>> {
        let instance = self.instance.clone();
        send_typed(self, calls::REGISTER, Registration { request, instance })
    }

    fn heartbeat(&self, mut heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply, MetadError>> {
        async move {
            heartbeat.instance.clone_from(&self.instance);
            let reply = send_typed(self, calls::HEARTBEAT, heartbeat).await?;
            self.stores_backups
                .store(reply.backup.should_poll, Ordering::Relaxed);
            *self.last_allowance.lock() = self.nodes.allowance(HEARTBEAT_BYTES);
            Ok(reply)
        }
        .boxed()
    }

    fn poll_backup<'a>(
        &'a self,
        node: &'a str,
        poll: BackupPoll,
    ) -> BoxFuture<'a, Result<BackupPollReply, MetadError>> {
        let channel = if self.stores_backups.load(Ordering::Relaxed) {
            BACKUP_CHANNEL
        } else {
            METAD_CHANNEL
        };
        Box::pin(async move {
            let call = self
                .nodes
                .call_once(Some(node), channel, calls::BACKUP_POLL, &poll);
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
