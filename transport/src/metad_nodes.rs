//! Calls to the metadata service, whose nodes may join, leave and change leadership. The node that responded
//! last is tried first, and the call soon fails over to another node if it does not respond. The pure policy
//! in `ullage_protocol::leader` decides which calls may be retried, and when.
//!
//! In a node, each call is first offered to the replica in the same process. It continues on the network only if the replica has
//! changed nothing, or if repeating the call is harmless.

use crate::client::{CallError, Client, SeenHistory, Target};
use crate::direct_metad::{DirectCaller, DirectMetad, DirectService};
use crate::identity::Expect;
use crate::metad_call::{AnyCall, AnyResult, Message, downcast, erase, leader_field};
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use parking_lot::{Mutex, MutexGuard};
use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use ullage_protocol::calls::{self, Call};
use ullage_protocol::cluster_ca::{CaReply, CaReport};
use ullage_protocol::leader::{Attempts, CallFailure, MetadAddresses, NextAttempt, RetryPolicy};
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
    seen_history: SeenHistory,
    direct: OnceLock<DirectMetad>,
}

impl MetadNodes {
    /// Creates a client for the nodes at `addresses` (`host:port`) that uses the connections of `channel`.
    #[must_use]
    pub fn new(client: Client, channel: u8, addresses: Vec<String>, random: Random) -> Self {
        let seen_history = SeenHistory::new(None);
        Self {
            client: client.recording(seen_history.clone()),
            channel,
            addresses: Mutex::new(MetadAddresses::new(addresses)),
            random,
            local_replica: OnceLock::new(),
            seen_history,
            direct: OnceLock::new(),
        }
    }

    /// Sends `claim` as the header [`routes::LOCAL_REPLICA`] of all later calls.
    pub fn claim_local_replica(&self, claim: watch::Receiver<Option<HeaderValue>>) {
        self.local_replica.get_or_init(|| claim);
    }

    /// Returns what a gateway without a local replica sends as the header [`routes::SEEN_HISTORY`].
    #[must_use]
    pub fn seen_history(&self) -> &SeenHistory {
        &self.seen_history
    }

    /// Offers all later calls to the replica in this process first.
    pub fn prefer_direct(&self, direct: DirectMetad) {
        self.direct.get_or_init(|| direct);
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

    /// Reports this service's CAs to the node that is tried first. A failure is only logged, and one on the network does not affect
    /// which node other calls use, because reports are periodic.
    pub async fn report_cas(&self, report: &CaReport) -> Option<CaReply> {
        let result = self.call_once(None, self.channel, calls::CA_REPORT, report).await;
        result
            .inspect_err(|error| tracing::debug!(%error, "cannot report this service's CAs"))
            .ok()
    }

    /// Like [`Self::send`], with the call's types.
    ///
    /// # Errors
    /// The service's application error, or the reason why no node responded.
    pub async fn call<Req: Message + Clone, Resp: Message>(
        &self,
        call: Call<Req, Resp>,
        request: &Req,
    ) -> Result<Resp, MetadError> {
        downcast(self.send(&erase(call, request), None).await?)
    }

    /// Makes a call directly if possible, and otherwise over the network. `request_id` names the S3 request that it serves.
    pub fn send<'a>(&'a self, call: &'a dyn AnyCall, request_id: Option<u64>) -> BoxFuture<'a, AnyResult> {
        Box::pin(async move {
            let began = Instant::now();
            match self.send_direct(call, request_id, None).await {
                // Repeating the call is harmless, but no later attempt can show that the first had no effect.
                ControlFlow::Break(Err(unknown @ MetadError::Unknown(_)))
                    if call.spec().retry != RetryPolicy::Never =>
                {
                    let Some(left) = call.spec().timeout.checked_sub(began.elapsed()) else {
                        return Err(unknown);
                    };
                    match self.send_over_network(call, &[request_id], left).await {
                        Err(MetadError::Unavailable(_) | MetadError::Overloaded) => Err(unknown),
                        result => result,
                    }
                }
                ControlFlow::Break(result) => result,
                ControlFlow::Continue(timeout) => self.send_over_network(call, &[request_id], timeout).await,
            }
        })
    }

    /// Calls only the node at `address`, or else the one that is tried first. A failure on the network does not make other calls fail over.
    ///
    /// # Errors
    /// As for [`Client::call`].
    pub async fn call_once<Req: Message + Clone, Resp: Message>(
        &self,
        address: Option<&str>,
        channel: u8,
        call: Call<Req, Resp>,
        request: &Req,
    ) -> Result<Resp, CallError<MetadError>> {
        let call = erase(call, request);
        let result = match self.send_direct(&call, None, address).await {
            ControlFlow::Break(result) => result,
            ControlFlow::Continue(timeout) => {
                let address = address
                    .or(self.addresses().first())
                    .unwrap_or_default()
                    .to_owned();
                let target = Target {
                    channel,
                    ..self.target(address)
                };
                Ok(call
                    .send_to(&self.client, &target, HeaderMap::new(), timeout)
                    .await?)
            }
        };
        result.and_then(downcast).map_err(CallError::Application)
    }

    /// Offers a call to the replica in this process, if that is the node at `address` or any node will do. Returns the call's
    /// result, or the time that is left to make it over the network.
    pub async fn send_direct(
        &self,
        call: &dyn AnyCall,
        request_id: Option<u64>,
        address: Option<&str>,
    ) -> ControlFlow<AnyResult, Duration> {
        let spec = call.spec();
        let began = Instant::now();
        let caller = DirectCaller {
            credentials: self.client.credentials(),
            request_id,
            address,
        };
        let Some(running) = self
            .direct_service()
            .and_then(|service| service.start(call, caller))
        else {
            return ControlFlow::Continue(spec.timeout);
        };
        let result = running.await;
        let may_repeat = match &result {
            Err(MetadError::Unavailable(_) | MetadError::NotLeader { .. }) => true,
            Err(MetadError::Unknown(_)) => spec.retry == RetryPolicy::ReadOnly,
            _ => return ControlFlow::Break(result),
        };
        // A leader that is cut off is still the first address, where a second attempt would use up the rest of the timeout.
        if let Some(service) = self.direct_service() {
            self.addresses().failed(service.address());
        }
        match spec.timeout.checked_sub(began.elapsed()) {
            Some(left) if may_repeat => ControlFlow::Continue(left),
            _ => ControlFlow::Break(result),
        }
    }

    fn direct_service(&self) -> Option<Arc<dyn DirectService>> {
        self.direct.get()?.service()
    }

    /// Sends a call to one node after another, as its retry policy directs, for at most `timeout`.
    pub fn send_over_network<'a>(
        &'a self,
        call: &'a dyn AnyCall,
        request_ids: &'a [Option<u64>],
        timeout: Duration,
    ) -> BoxFuture<'a, AnyResult> {
        Box::pin(async move {
            let path = call.spec().route.path;
            let began = Instant::now();
            let mut attempts = Attempts::new(call.spec().retry, millis(timeout));
            let mut next = attempts.first(&self.addresses());
            loop {
                let (target, timeout) = self.await_attempt(next).await?;
                let address = target.address.as_str();
                let error = match call
                    .send_to(&self.client, &target, self.headers(request_ids), timeout)
                    .await
                {
                    Ok(mut response) => {
                        let mut addresses = self.addresses();
                        addresses.responded(address);
                        if let Some(Some(leader)) = leader_field(&mut response) {
                            addresses.forwarded_to(leader);
                        }
                        return Ok(response);
                    }
                    Err(error) => error,
                };
                let failure = classify_failure(error).inspect_err(|_| self.addresses().responded(address))?;
                let random = (self.random)();
                tracing::debug!(path, address, ?failure, "request to a metadata node failed");
                let elapsed = millis(began.elapsed());
                next = attempts.failed(&mut self.addresses(), address, failure, elapsed, random);
            }
        })
    }

    /// Waits until `attempt` is due, and returns its node and its timeout, or the final error.
    async fn await_attempt(&self, attempt: NextAttempt) -> Result<(Target, Duration), MetadError> {
        match attempt {
            NextAttempt::Call {
                address,
                after_ms,
                within_ms,
            } => {
                if after_ms > 0 {
                    tokio::time::sleep(Duration::from_millis(after_ms)).await;
                }
                Ok((self.target(address), Duration::from_millis(within_ms)))
            }
            NextAttempt::Fail(error) => Err(error),
        }
    }

    /// The request IDs of a full batch take 4.3 KiB, which every release accepts.
    fn headers(&self, request_ids: &[Option<u64>]) -> HeaderMap {
        let mut text = String::new();
        for id in request_ids.iter().flatten() {
            // Writing to a string cannot fail.
            let _ = write!(text, "{id:016X},");
        }
        let mut headers = HeaderMap::new();
        if let Some(Ok(mut value)) = text.strip_suffix(',').map(HeaderValue::from_str) {
            // Keeps a value that never repeats out of the connection's header compression table.
            value.set_sensitive(true);
            headers.insert(routes::REQUEST_ID, value);
        }
        let (name, claim) = match self.local_replica.get() {
            Some(claim) => (routes::LOCAL_REPLICA, claim.borrow().clone()),
            None => (routes::SEEN_HISTORY, self.seen_history.borrow().clone()),
        };
        if let Some(claim) = claim {
            headers.insert(name, claim);
        }
        headers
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
