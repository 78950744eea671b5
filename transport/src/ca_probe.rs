//! Checks a cluster secret against the certificates that other services present.
//!
//! A foreign certificate cannot be authenticated, so one alone proves nothing: that server may have the wrong secret itself. The
//! secret counts as wrong only if no server matches it, and a majority presents another CA.

use crate::certificate_authority::Fingerprint;
use crate::cluster_cas::{ClusterCas, WrongSecret};
use crate::credentials::{Credentials, WallClock};
use crate::identity::Expect;
use crate::network::Network;
use crate::tls;
use futures::future::join_all;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsConnector;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before an inconclusive check is repeated.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct CaProbe {
    pub network: Arc<dyn Network>,
    pub wall: WallClock,
    pub cas: Arc<ClusterCas>,
}

impl CaProbe {
    /// Returns a CA that this service shares with one of `servers`, or `None` if too few of them responded to decide.
    ///
    /// # Errors
    /// If no server matches, and more than half of `group_size` present another CA.
    pub async fn check(
        &self,
        servers: &[(String, Expect)],
        group_size: usize,
    ) -> Result<Option<Fingerprint>, WrongSecret> {
        let probes = servers
            .iter()
            .map(|(address, expect)| self.cas_at(address, *expect));
        let mut foreign = Vec::new();
        for ((address, _), found) in servers.iter().zip(join_all(probes).await) {
            match found {
                Ok(cas) => match cas.iter().find(|ca| self.cas.get(**ca).is_some()) {
                    Some(shared) => return Ok(Some(*shared)),
                    None => foreign.extend(cas.first().map(|ca| (address, *ca))),
                },
                Err(error) => tracing::debug!(address, %error, "cannot get a server's CA"),
            }
        }
        match foreign.first() {
            Some((address, expected)) if foreign.len() > group_size / 2 => Err(WrongSecret {
                witness: format!("the service at {address}"),
                expected: *expected,
                configured: self.cas.fingerprint(),
            }),
            _ => Ok(None),
        }
    }

    /// Repeats [`CaProbe::check`] on the metadata nodes at `addresses` until it is conclusive.
    pub async fn check_metad(&self, addresses: &[String], group_size: usize) -> Result<(), WrongSecret> {
        let servers: Vec<_> = addresses
            .iter()
            .map(|address| (address.clone(), Expect::AnyMetad))
            .collect();
        while !servers.is_empty() && self.check(&servers, group_size).await?.is_none() {
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        Ok(())
    }

    async fn cas_at(
        &self,
        address: &str,
        expect: Expect,
    ) -> Result<Vec<Fingerprint>, Box<dyn Error + Send + Sync>> {
        let credentials = Credentials::without_server_verification()?.with_wall_clock(Arc::clone(&self.wall));
        let connector = TlsConnector::from(credentials.current().client.clone());
        let name = tls::server_name(expect)?;
        let handshake = async {
            connector
                .connect(name, self.network.connect(address).await?)
                .await
        };
        let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake)).await??;
        let certificates = stream.get_ref().1.peer_certificates();
        match tls::peer_identity(certificates)? {
            Some(identity) if expect.admits(identity) => Ok(tls::peer_cas(certificates)),
            _ => Err(format!("the server is not {expect}").into()),
        }
    }
}
