//! Calls to the metadata service, whose nodes may join, leave and change leadership. The node that responded
//! last is tried first, and the call soon fails over to another node if it does not respond. The pure policy
//! in `ullage_protocol::leader` decides which calls may be retried, and when.

use crate::client::{CallError, Client, Target};
use crate::identity::Expect;
use http::{HeaderMap, HeaderValue};
use parking_lot::{Mutex, MutexGuard};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use ullage_model::codec::Versioned;
use ullage_protocol::cluster_ca::{CaReply, CaReport};
use ullage_protocol::leader::{ATTEMPT_MS, Attempts, CallFailure, MetadAddresses, NextAttempt, RetryPolicy};
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;

/// Returns random numbers for retry jitter.
pub type Random = Box<dyn Fn() -> u64 + Send + Sync>;

/// A client for the known nodes of the metadata service.
pub struct MetadNodes {
    client: Client,
    channel: u8,
    addresses: Mutex<MetadAddresses>,
    random: Random,
    local_replica: OnceLock<watch::Receiver<Option<HeaderValue>>>,
}

impl std::fmt::Debug for MetadNodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("MetadNodes")
            .field(&self.addresses().known())
            .finish()
    }
}

impl MetadNodes {
    /// Creates a client for the nodes at `addresses` (`host:port`) that uses the connections of `channel`.
    #[must_use]
    pub fn new(client: Client, channel: u8, addresses: Vec<String>, random: Random) -> Self {
        Self {
            client,
            channel,
            addresses: Mutex::new(MetadAddresses::new(addresses)),
            random,
            local_replica: OnceLock::new(),
        }
    }

    /// Sends `claim` as the header [`routes::LOCAL_REPLICA`] of all later calls.
    pub fn claim_local_replica(&self, claim: watch::Receiver<Option<HeaderValue>>) {
        self.local_replica.get_or_init(|| claim);
    }

    fn with_claim(&self, mut headers: HeaderMap) -> HeaderMap {
        if let Some(claim) = self.local_replica.get().and_then(|claim| claim.borrow().clone()) {
            headers.insert(routes::LOCAL_REPLICA, claim);
        }
        headers
    }

    /// Returns the underlying client, for streaming calls.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn addresses(&self) -> MutexGuard<'_, MetadAddresses> {
        self.addresses.lock()
    }

    /// Returns how much longer than on a local network a request of `bytes` may take at the node that is
    /// tried first.
    #[must_use]
    pub fn allowance(&self, bytes: usize) -> Duration {
        let first = self.addresses().first().map(str::to_owned);
        first.map_or(Duration::ZERO, |address| {
            self.client.allowance_for(&self.target(address), bytes)
        })
    }

    /// Changes `interval` by up to a half in either direction, so that services that started together do not call together.
    #[must_use]
    pub fn with_jitter(&self, interval: Duration) -> Duration {
        let [low, high, ..] = (self.random)().to_le_bytes();
        interval / 2 + interval * u32::from(u16::from_le_bytes([low, high])) / (1 << 16)
    }

    fn target(&self, address: String) -> Target {
        Target {
            address,
            expect: Expect::AnyMetad,
            channel: self.channel,
        }
    }

    /// Reports this service's CAs to the node that is tried first. A failure is only logged, and does not affect which node other
    /// calls use, because reports are periodic and older releases lack the route.
    pub async fn report_cas(&self, report: &CaReport) -> Option<CaReply> {
        let address = self.addresses().first()?.to_owned();
        let (target, timeout) = (self.target(address), Duration::from_millis(ATTEMPT_MS));
        let call = self
            .client
            .call::<_, _, MetadError>(&target, routes::CA_REPORT, report, timeout);
        call.await
            .inspect_err(|error| tracing::debug!(%error, "cannot report this service's CAs"))
            .ok()
    }

    /// Sends the request to one node after another, as the retry policy directs, for at most `total_timeout`.
    ///
    /// # Errors
    /// The service's application error, or the reason why no node responded.
    pub async fn call<Req, Resp>(
        &self,
        path: &str,
        request: &Req,
        total_timeout: Duration,
    ) -> Result<Resp, MetadError>
    where
        Req: Versioned + Sync,
        Resp: Versioned,
    {
        self.call_with(path, &HeaderMap::new(), request, total_timeout)
            .await
    }

    /// Like [`Self::call`], with additional headers.
    ///
    /// # Errors
    /// The same as [`Self::call`].
    pub async fn call_with<Req, Resp>(
        &self,
        path: &str,
        headers: &HeaderMap,
        request: &Req,
        total_timeout: Duration,
    ) -> Result<Resp, MetadError>
    where
        Req: Versioned + Sync,
        Resp: Versioned,
    {
        let mut retries = Retries::new(self, path, total_timeout);
        loop {
            let (target, pause, timeout) = retries.next_attempt()?;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            match self
                .client
                .call_with(&target, path, self.with_claim(headers.clone()), request, timeout)
                .await
            {
                Ok(response) => {
                    self.addresses().responded(&target.address);
                    return Ok(response);
                }
                Err(error) => retries.record_failure(&target.address, error)?,
            }
        }
    }
}

/// The part of [`MetadNodes::call`] that does not depend on the message types, so that it is compiled once.
struct Retries<'a> {
    nodes: &'a MetadNodes,
    path: &'a str,
    began: Instant,
    attempts: Attempts,
    next: NextAttempt,
}

impl<'a> Retries<'a> {
    fn new(nodes: &'a MetadNodes, path: &'a str, timeout: Duration) -> Self {
        let attempts = Attempts::new(RetryPolicy::of(path), millis(timeout));
        let next = attempts.first(&nodes.addresses());
        Self {
            nodes,
            path,
            began: Instant::now(),
            attempts,
            next,
        }
    }

    /// Returns the node to call, the pause before the call and its timeout, or the final error.
    fn next_attempt(&self) -> Result<(Target, Duration, Duration), MetadError> {
        match &self.next {
            NextAttempt::Call {
                address,
                after_ms,
                within_ms,
            } => Ok((
                self.nodes.target(address.clone()),
                Duration::from_millis(*after_ms),
                Duration::from_millis(*within_ms),
            )),
            NextAttempt::Fail(error) => Err(error.clone()),
        }
    }

    /// Plans the next attempt. Returns the error instead if it is the service's response, which a retry would
    /// repeat.
    fn record_failure(&mut self, address: &str, error: CallError<MetadError>) -> Result<(), MetadError> {
        let nodes = self.nodes;
        let failure = classify_failure(error).inspect_err(|_| nodes.addresses().responded(address))?;
        let random = (nodes.random)();
        tracing::debug!(
            path = self.path,
            address,
            ?failure,
            "request to a metadata node failed"
        );
        let elapsed = millis(self.began.elapsed());
        self.next = self
            .attempts
            .failed(&mut nodes.addresses(), address, failure, elapsed, random);
        Ok(())
    }
}

/// Converts a call error to a retryable failure. An error that is the service's final response is returned as
/// `Err`.
fn classify_failure(error: CallError<MetadError>) -> Result<CallFailure, MetadError> {
    match error {
        CallError::NotSent { address, reason } => Ok(CallFailure::NotSent(format!("{address}: {reason}"))),
        CallError::Unknown { address, reason } => Ok(CallFailure::Unknown(format!("{address}: {reason}"))),
        CallError::Status { status, text, .. } => Ok(CallFailure::Status(status, text)),
        CallError::Application(error) => CallFailure::of(error),
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
