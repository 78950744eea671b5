//! Checks whether gateways can connect to this machine, before the agent starts and registers an address.
//!
//! The probe listens on the agent's port with the vendor's certificate and responds to every request with
//! 503, which is enough for the gateways' check. There are two candidate addresses: the one from which the
//! metadata service sees this machine, which works with port forwarding, and the listener's own address if it
//! is bound to a specific interface.

use super::OwnerClient;
use crate::environment::{RunEnvironment, random_u64};
use crate::error::AgentError;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::StatusCode;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use ullage_protocol::address_check::{AddressCheck, AddressCheckResult, ObservedAddress, ReachedBy};
use ullage_protocol::calls;
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_transport::api::{Api, text_response};
use ullage_transport::network::Listener;
use ullage_transport::server::{ServerLimits, serve};

/// Longer than the leader waits for an unresponsive gateway.
const RESULT_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Each candidate address with the gateways that reached it, in order of preference. `None` if the gateways
/// did not report.
pub type ProbeResult = Option<Vec<(String, ReachedBy)>>;

/// The agent's port, bound for one check.
pub struct AddressProbe {
    listener: Box<dyn Listener>,
    address: SocketAddr,
    id: u64,
}

impl AddressProbe {
    /// Binds `listen`.
    ///
    /// # Errors
    /// Fails if the agent could not use the address. It needs the port for both TCP and UDP.
    pub fn bind(listen: String, environment: RunEnvironment) -> BoxFuture<'static, Result<Self, AgentError>> {
        let (network, id) = (environment.network, random_u64(&environment.random));
        Box::pin(async move {
            let failed = |source| AgentError::Listen {
                address: listen.clone(),
                source,
            };
            let listener = network.listen(&listen).await.map_err(failed)?;
            let address = listener.local_address().map_err(failed)?;
            network.datagrams(&address.to_string()).await.map_err(failed)?;
            Ok(Self {
                listener,
                address,
                id,
            })
        })
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Requests that the gateways check `advertise`, or the likely addresses of this machine if it is `None`,
    /// and then releases the port.
    ///
    /// # Errors
    /// Fails if the metadata service rejects the request or does not respond.
    pub fn run(
        self,
        client: &OwnerClient,
        advertise: Option<String>,
    ) -> BoxFuture<'_, Result<ProbeResult, MetadError>> {
        Box::pin(async move {
            let Self {
                listener,
                address,
                id,
            } = self;
            let addresses = match advertise {
                Some(advertise) => vec![advertise],
                None => {
                    let observed: ObservedAddress =
                        client.call(calls::OBSERVED_ADDRESS, &EmptyMessage).await?;
                    candidates(address, observed.ip.parse().ok())
                }
            };
            let api = calls::AGENT_ROUTES.iter().fold(Api::new(()), |api, route| {
                api.stream(*route, |(), _, _| {
                    std::future::ready(text_response(
                        StatusCode::SERVICE_UNAVAILABLE,
                        "the agent is starting",
                    ))
                    .boxed()
                })
            });
            let limits = ServerLimits {
                drain: Duration::from_secs(1),
                ..ServerLimits::default()
            };
            let stop = CancellationToken::new();
            let server = serve(
                listener,
                client.credentials.clone(),
                api.into_router(),
                limits,
                stop.clone(),
            );
            let check = async {
                let result = poll(client, AddressCheck { id, addresses }).await;
                stop.cancel();
                result
            };
            futures::future::join(server, check).await.1
        })
    }
}

fn candidates(bound: SocketAddr, observed: Option<IpAddr>) -> Vec<String> {
    let own = Some(bound.ip()).filter(|ip| !ip.is_unspecified());
    // No router forwards to a loopback address.
    let public = observed.filter(|ip| Some(*ip) != own && !bound.ip().is_loopback());
    let ips = public.into_iter().chain(own);
    ips.map(|ip| SocketAddr::new(ip, bound.port()).to_string())
        .collect()
}

async fn poll(client: &OwnerClient, check: AddressCheck) -> Result<ProbeResult, MetadError> {
    let deadline = Instant::now() + RESULT_TIMEOUT;
    while Instant::now() < deadline {
        let result: AddressCheckResult = client.call(calls::CHECK_ADDRESSES, &check).await?;
        if let Some(reached) = result.reached {
            return Ok(Some(check.addresses.into_iter().zip(reached).collect()));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::candidates;

    #[test]
    fn candidates_are_observed_address_and_bound_interface() {
        let of = |bound: &str, observed: &str| candidates(bound.parse().unwrap(), observed.parse().ok());
        assert_eq!(of("[::]:7", "203.0.113.5"), ["203.0.113.5:7"]);
        assert_eq!(of("[::]:7", "2001:db8::1"), ["[2001:db8::1]:7"]);
        assert_eq!(of("10.0.0.2:7", "203.0.113.5"), ["203.0.113.5:7", "10.0.0.2:7"]);
        assert_eq!(of("10.0.0.2:7", "10.0.0.2"), ["10.0.0.2:7"]);
        assert_eq!(of("127.0.0.2:7", "127.0.0.1"), ["127.0.0.2:7"]);
    }
}
