//! The port at which vendors connect to this gateway. Outbound-only vendors make reversed connections to it
//! (`ullage_transport::reverse`), and any vendor may use it as a relay to another (`relay.rs`).
//!
//! The port may be open to the internet. A connection that has not proved a vendor's identity is closed after
//! [`HANDSHAKE_TIMEOUT`], or three times that if it has begun an ordinary TLS handshake. At most
//! [`HANDSHAKES_MAX`] of them exist.

use super::relay::Relay;
use super::{CHANNEL_CALLS, NetworkAgents};
use crate::error::Error;
use crate::metrics::VendorPortMetrics;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use prometheus::{IntGauge, Registry};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_protocol::metad::VendorInfo;
use ullage_protocol::outbound::CONNECTIONS_PER_GATEWAY;
use ullage_protocol::routes;
use ullage_transport::api::{Api, Route};
use ullage_transport::client::Client;
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Callers;
use ullage_transport::network::{Listener, Network};
use ullage_transport::reverse::{self, Adopter, serve_port};
use ullage_transport::server::ServerLimits;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const HANDSHAKES_MAX: usize = 512;
/// Bytes of one relayed chunk that may arrive before the target takes them.
const RELAY_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// How long relayed chunks may continue when the gateway stops. The leader orders an interrupted copy again.
const DRAIN: Duration = Duration::from_secs(1);
const REVOCATION_POLL_INTERVAL: Duration = Duration::from_secs(1);

const RELAY: Route = Route {
    path: routes::CHUNK_PUT,
    callers: Callers::VENDOR,
    body_bytes: 0,
};
const SHARD_RELAY: Route = Route {
    path: routes::SHARD_READ,
    ..RELAY
};
/// The routes that a gateway's vendor port serves.
pub const VENDOR_PORT_ROUTES: &[Route] = &[RELAY, SHARD_RELAY];

/// State that is shared by the vendor port and the vendor client.
#[derive(Debug, Default)]
pub(super) struct PortState {
    /// Set when the port is opened: the announced address, and the gauge of connected vendors.
    open: OnceLock<(String, IntGauge)>,
    /// Whether each known vendor is revoked.
    revoked: RwLock<BTreeMap<VendorId, bool>>,
}

impl PortState {
    pub(super) fn address(&self) -> Option<&str> {
        self.open.get().map(|(address, _)| address.as_str())
    }

    /// `None` for a vendor that this gateway has not learned of yet.
    pub(super) fn is_revoked(&self, vendor: VendorId) -> Option<bool> {
        let revoked = self.revoked.read();
        revoked.get(&vendor).copied()
    }

    /// Returns once `vendor` is revoked.
    pub(super) async fn revocation_of(&self, vendor: VendorId) {
        while self.is_revoked(vendor) != Some(true) {
            tokio::time::sleep(REVOCATION_POLL_INTERVAL).await;
        }
    }

    /// Records which vendors are revoked, and closes their connections.
    pub(super) fn update_vendors(&self, vendors: &[VendorInfo], client: &Client) {
        let Some((_, connected)) = self.open.get() else {
            return;
        };
        *self.revoked.write() = disconnect_revoked(vendors, &[], client);
        connected.set(i64::try_from(client.count_reversed(CHANNEL_CALLS)).unwrap_or(i64::MAX));
    }

    /// Like [`PortState::update_vendors`], but keeps the vendors that are already known.
    pub(super) fn add_vendors(&self, vendors: &[VendorInfo], revoked: &[VendorId], client: &Client) {
        if self.open.get().is_some() {
            let mut known = self.revoked.write();
            known.extend(disconnect_revoked(vendors, revoked, client));
        }
    }
}

/// Closes the connections of revoked vendors, and returns whether each vendor is revoked.
fn disconnect_revoked(
    vendors: &[VendorInfo],
    revoked: &[VendorId],
    client: &Client,
) -> BTreeMap<VendorId, bool> {
    let listed = vendors
        .iter()
        .map(|info| (info.row.vendor, info.row.state == VendorState::Revoked));
    let all: BTreeMap<_, _> = listed
        .chain(revoked.iter().map(|vendor| (*vendor, true)))
        .collect();
    for (vendor, _) in all.iter().filter(|(_, is_revoked)| **is_revoked) {
        for channel in 0..CONNECTIONS_PER_GATEWAY {
            client.disconnect(&reverse::target(*vendor, channel));
        }
    }
    all
}

/// A vendor port that is bound but not served yet.
#[derive(derive_more::Debug)]
#[debug("VendorPort({listener:?})")]
pub struct VendorPort {
    listener: Box<dyn Listener>,
    agents: NetworkAgents,
    relay: Arc<Relay>,
}

impl VendorPort {
    /// Binds `listen`. From now on `agents` announces `advertise`, or the bound address if that is empty.
    pub async fn open(
        agents: NetworkAgents,
        network: &dyn Network,
        listen: &str,
        advertise: &str,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let cannot_listen = |error| {
            Error::Config(format!(
                "vendor_listen = {listen}: cannot listen on this address: {error}"
            ))
        };
        let listener = network.listen(listen).await.map_err(cannot_listen)?;
        let advertise = match advertise {
            "" => listener.local_address().map_err(cannot_listen)?.to_string(),
            advertise => advertise.to_owned(),
        };
        let metrics =
            VendorPortMetrics::register(registry).map_err(|error| Error::Config(error.to_string()))?;
        let relay = Relay::new(agents.clone(), metrics.relayed_bytes);
        tracing::info!(listen, advertise, "the gateway accepts connections from vendors");
        agents.port.open.get_or_init(|| (advertise, metrics.connected));
        Ok(Self {
            listener,
            agents,
            relay: Arc::new(relay),
        })
    }

    /// Serves until `stop`.
    pub fn serve(self, credentials: Credentials, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let api = Api::new(self.relay)
            .stream(RELAY, |relay: Arc<Relay>, peer, request| {
                relay.put(peer, request).boxed()
            })
            .stream(SHARD_RELAY, |relay: Arc<Relay>, peer, request| {
                relay.read_shard(peer, request).boxed()
            });
        let limits = ServerLimits {
            handshakes: HANDSHAKES_MAX,
            handshake: HANDSHAKE_TIMEOUT,
            anonymous: 0,
            stream_window_bytes: RELAY_WINDOW_BYTES,
            drain: DRAIN,
            ..ServerLimits::default()
        };
        let port = self.agents.port;
        let adopter = Adopter {
            client: self.agents.client,
            // A vendor that has just joined may connect before this gateway knows it.
            admits: Box::new(move |vendor| port.is_revoked(vendor) != Some(true)),
        };
        serve_port(
            self.listener,
            credentials,
            api.into_router(),
            limits,
            adopter,
            stop,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{PortState, REVOCATION_POLL_INTERVAL};
    use std::collections::BTreeMap;
    use tokio::time::timeout;
    use ullage_model::ids::VendorId;

    #[tokio::test(start_paused = true)]
    async fn notices_the_revocation_of_a_vendor_while_waiting() {
        let (port, vendor) = (PortState::default(), VendorId(1));
        let wait = 3 * REVOCATION_POLL_INTERVAL;
        *port.revoked.write() = BTreeMap::from([(vendor, false), (VendorId(2), true)]);
        let mut revocation = std::pin::pin!(port.revocation_of(vendor));
        assert!(timeout(wait, &mut revocation).await.is_err());
        port.revoked.write().insert(vendor, true);
        assert!(timeout(wait, revocation).await.is_ok());
    }
}
