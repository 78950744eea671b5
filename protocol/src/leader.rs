//! Leader discovery and retries for clients of the metadata service: which address to call, what to do after
//! a failed call, and when to stop. This is pure code. Time and randomness are passed in as arguments, and
//! the caller makes the actual calls.
//!
//! Any node may be called. A follower serves queries itself and forwards everything else, so a client works
//! with any address, except that reads of objects are redirected to a sole voter. The leader's address is the fastest, and the client learns it through
//! [`MetadAddresses::learn`].
//!
//! After a failure, the client immediately tries the leader that the response named, or else the next
//! address. When every address has failed, it backs off exponentially with jitter, until its timeout expires.
//! The [`RetryPolicy`] of a route determines whether a call with an unknown outcome is retried. If any
//! attempt may have taken effect, the final error is always `MetadError::Unknown`, so that the caller never
//! assumes that nothing happened.
//!
//! ```text
//! let mut attempts = Attempts::new(spec.retry, timeout_ms);
//! let mut next = attempts.first(&addresses);
//! loop {
//!     match next {
//!         NextAttempt::Call { address, after_ms, within_ms } => {
//!             // sleep for after_ms, then call address with a timeout of within_ms
//!             next = match the result {
//!                 a response or a final error => { addresses.responded(&address); return it }
//!                 CallFailure => attempts.failed(&mut addresses, &address, failure, elapsed_ms, random),
//!             };
//!         }
//!         NextAttempt::Fail(error) => return Err(error.into()),
//!     }
//! }
//! ```

use crate::backoff::Backoff;
use crate::members::MembersReply;
use crate::metad::MetadError;
use std::time::Duration;
use ullage_model::rejection::Rejection;

/// The delay after all addresses have failed. An election takes about a second.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(50),
    max: Duration::from_millis(800),
};
/// The timeout of one attempt of a retryable call, in ms, after which another address is tried.
pub const ATTEMPT_MS: u64 = 3_000;
/// Like [`ATTEMPT_MS`], for calls that the leader itself may delay while it recalls leases or adds members.
/// Another node could not respond sooner.
pub const LONG_ATTEMPT_MS: u64 = 15_000;
/// The maximum number of addresses that a client stores.
pub const ADDRESSES_MAX: usize = 64;

/// Whether a call may be retried when its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryPolicy {
    /// The call changes nothing. It is retried, and is reported as unavailable if no attempt succeeds.
    ReadOnly,
    /// Repeating the call is harmless, so it is retried.
    Idempotent,
    /// Like [`RetryPolicy::Idempotent`], but the call may take a long time.
    Slow,
    /// The call is never retried. The caller must query its outcome.
    Never,
}

impl RetryPolicy {
    /// Returns the timeout of one attempt, after which another node is tried.
    #[must_use]
    pub fn attempt_ms(self) -> u64 {
        match self {
            Self::ReadOnly | Self::Idempotent => ATTEMPT_MS,
            Self::Slow => LONG_ATTEMPT_MS,
            Self::Never => u64::MAX,
        }
    }
}

/// Why a call got no response from the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallFailure {
    /// Definitely not executed: the connection failed, or the peer is not a metadata node.
    NotSent(String),
    /// An HTTP error status instead of a response, with its message.
    Status(u16, String),
    /// Definitely not executed: [`MetadError::Unavailable`].
    Unavailable(String),
    /// Definitely not executed: [`MetadError::NotLeader`].
    NotLeader(Option<String>),
    /// Definitely not executed: [`MetadError::Overloaded`].
    Overloaded,
    /// Possibly executed: the connection broke, the call timed out, or the service returned
    /// [`MetadError::Unknown`].
    Unknown(String),
}

impl CallFailure {
    /// Converts `error` to a failure of the call.
    ///
    /// # Errors
    /// Returns `error` unchanged if it is the service's final response.
    pub fn of(error: MetadError) -> Result<Self, MetadError> {
        match error {
            MetadError::Unavailable(reason) => Ok(Self::Unavailable(reason)),
            MetadError::Overloaded => Ok(Self::Overloaded),
            MetadError::Unknown(reason) => Ok(Self::Unknown(reason)),
            MetadError::NotLeader { leader } => Ok(Self::NotLeader(leader)),
            response @ (MetadError::Refused(_)
            | MetadError::NoSpace(_)
            | MetadError::VendorsOffline(_)
            | MetadError::VendorInUse(_)) => Err(response),
        }
    }
}

/// What the caller should do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextAttempt {
    /// Call an address.
    Call {
        address: String,
        /// The delay before the call, in ms.
        after_ms: u64,
        /// The timeout of the call in ms, excluding the delay.
        within_ms: u64,
    },
    /// Stop and return this error.
    Fail(MetadError),
}

/// The addresses of the metadata nodes that a client knows. All its calls share them.
#[derive(Clone, Debug)]
pub struct MetadAddresses {
    configured: Vec<String>,
    /// The configured and learned addresses, without duplicates. `first` is the index of the one to call
    /// first.
    known: Vec<String>,
    first: usize,
    /// The addresses that have failed since they last responded, or since the membership was last learned.
    failing: Vec<String>,
}

impl MetadAddresses {
    /// Starts with the configured addresses, ignoring duplicates and any beyond [`ADDRESSES_MAX`].
    #[must_use]
    pub fn new(configured: impl IntoIterator<Item = String>) -> Self {
        let mut known = Vec::new();
        add(&mut known, configured);
        Self {
            configured: known.clone(),
            known,
            first: 0,
            failing: Vec::new(),
        }
    }

    /// Returns the address to call first, or `None` if none is known.
    #[must_use]
    pub fn first(&self) -> Option<&str> {
        self.known.get(self.first).map(String::as_str)
    }

    #[must_use]
    pub fn known(&self) -> &[String] {
        &self.known
    }

    /// Records that `address` responded. It replaces a first address only if that has failed, so that a follower's late response does
    /// not displace the leader.
    pub fn responded(&mut self, address: &str) {
        self.failing.retain(|failing| failing != address);
        if self
            .failing
            .iter()
            .any(|failing| Some(failing.as_str()) == self.first())
        {
            self.prefer(address);
        }
    }

    /// Records that a node forwarded the call to `leader`. The leader is called first from now on, unless
    /// this client has already tried it and failed.
    pub fn forwarded_to(&mut self, leader: &str) {
        if !self.failing.iter().any(|failing| failing == leader) {
            self.set_leader(leader);
        }
    }

    fn prefer(&mut self, address: &str) {
        if let Some(at) = self.known.iter().position(|known| known == address) {
            self.first = at;
        }
    }

    /// Replaces the known addresses with those of the members, and prefers the leader's. The configured
    /// addresses are kept after them, in case the members move back to those.
    pub fn learn(&mut self, members: &MembersReply) {
        if members.members.iter().all(|member| member.address.is_empty()) {
            return;
        }
        let before = self.first().map(str::to_owned);
        let leader = members.members.iter().find(|member| member.leads);
        let mut known = Vec::new();
        add(
            &mut known,
            members.members.iter().map(|member| member.address.clone()),
        );
        add(&mut known, self.configured.iter().cloned());
        self.known = known;
        self.first = 0;
        self.failing.clear();
        if let Some(first) = leader.map(|leader| leader.address.clone()).or(before) {
            self.prefer(&first);
        }
    }

    /// Records that `address` is reported to be the leader.
    fn set_leader(&mut self, address: &str) {
        if self.known.len() < ADDRESSES_MAX || self.known.iter().any(|known| known == address) {
            add(&mut self.known, [address.to_owned()]);
            self.prefer(address);
        }
    }

    /// Records that `address` failed, so that another address is called first from now on.
    pub fn failed(&mut self, address: &str) {
        add(&mut self.failing, [address.to_owned()]);
        if self.first() == Some(address) {
            self.first = (self.first + 1) % self.known.len();
        }
    }
}

fn add(known: &mut Vec<String>, addresses: impl IntoIterator<Item = String>) {
    for address in addresses {
        if !address.is_empty() && known.len() < ADDRESSES_MAX && !known.contains(&address) {
            known.push(address);
        }
    }
}

/// The retry state of one call.
#[derive(Clone, Debug)]
pub struct Attempts {
    policy: RetryPolicy,
    timeout_ms: u64,
    /// The addresses that have failed since the last backoff.
    tried: Vec<String>,
    backoffs: u32,
    /// Set if an attempt may have taken effect, with the reason why its outcome is unknown.
    unknown_outcome: Option<String>,
    /// The last reason that a node has given for being unavailable. It explains more than a node that is down or is not the leader.
    stated_reason: Option<String>,
}

impl Attempts {
    /// Starts a call with an overall timeout of `timeout_ms`.
    #[must_use]
    pub fn new(policy: RetryPolicy, timeout_ms: u64) -> Self {
        Self {
            policy,
            timeout_ms,
            tried: Vec::new(),
            backoffs: 0,
            unknown_outcome: None,
            stated_reason: None,
        }
    }

    /// Returns the first attempt.
    #[must_use]
    pub fn first(&self, addresses: &MetadAddresses) -> NextAttempt {
        match addresses.first() {
            Some(address) => self.call(address.to_owned(), 0, 0),
            None => self.fail(MetadError::Unavailable(
                "no address of a metadata node is known".to_owned(),
            )),
        }
    }

    /// Returns the next action after `address` failed, `elapsed_ms` after the first attempt started. `random`
    /// adds jitter to the backoff, so that clients do not all retry at once.
    pub fn failed(
        &mut self,
        addresses: &mut MetadAddresses,
        address: &str,
        failure: CallFailure,
        elapsed_ms: u64,
        random: u64,
    ) -> NextAttempt {
        addresses.failed(address);
        self.tried.push(address.to_owned());
        let mut leader = None;
        let reason = match failure {
            CallFailure::Overloaded => return self.fail(MetadError::Overloaded),
            CallFailure::Status(status, message) => match status {
                // The request or the caller is at fault, so every node would return the same error.
                400 | 401 | 403 | 413 => {
                    let message = format!("{address} returned HTTP {status}: {message}");
                    return self.fail(MetadError::Refused(Rejection::Invalid(message)));
                }
                // The request was not accepted: the previous release lacks the route, or the node is too busy.
                404 | 429 | 503 => format!("{address} returned HTTP {status}: {message}"),
                // The service failed while it was processing the request.
                _ => {
                    let reason = format!("{address} returned HTTP {status}: {message}");
                    if let Some(last_action) = self.record_unknown_outcome(&reason) {
                        return last_action;
                    }
                    reason
                }
            },
            CallFailure::Unknown(reason) => {
                if let Some(last_action) = self.record_unknown_outcome(&reason) {
                    return last_action;
                }
                // The last attempt may have had too little time for a response.
                self.stated_reason.clone().unwrap_or(reason)
            }
            CallFailure::NotLeader(named) => {
                leader = named.filter(|named| !self.tried.contains(named));
                let stated = self.stated_reason.clone();
                stated.unwrap_or_else(|| format!("{address} is not the leader"))
            }
            CallFailure::NotSent(reason) => self.stated_reason.clone().unwrap_or(reason),
            CallFailure::Unavailable(reason) => self.stated_reason.insert(reason).clone(),
        };
        if let Some(leader) = leader {
            addresses.set_leader(&leader);
            return self.call_or_time_out(leader, 0, elapsed_ms, reason);
        }
        // Try the remaining addresses of this round without delay, and then back off.
        let known = addresses.known();
        let from = known
            .iter()
            .position(|known| Some(known.as_str()) == addresses.first());
        let order = known.iter().cycle().skip(from.unwrap_or(0)).take(known.len());
        if let Some(other) = order.into_iter().find(|other| !self.tried.contains(other)) {
            return self.call_or_time_out(other.clone(), 0, elapsed_ms, reason);
        }
        self.tried.clear();
        let backoff = u64::try_from(BACKOFF.delay(self.backoffs).as_millis()).unwrap_or(u64::MAX);
        self.backoffs += 1;
        let first = addresses.first().unwrap_or(address).to_owned();
        self.call_or_time_out(
            first,
            backoff / 2 + random % (backoff / 2 + 1),
            elapsed_ms,
            reason,
        )
    }

    /// Records that an attempt may have taken effect. Returns the final action if the call must not be
    /// retried.
    fn record_unknown_outcome(&mut self, reason: &str) -> Option<NextAttempt> {
        match self.policy {
            RetryPolicy::ReadOnly => {}
            RetryPolicy::Idempotent | RetryPolicy::Slow => self.unknown_outcome = Some(reason.to_owned()),
            RetryPolicy::Never => return Some(NextAttempt::Fail(MetadError::Unknown(reason.to_owned()))),
        }
        None
    }

    fn call_or_time_out(
        &self,
        address: String,
        after_ms: u64,
        elapsed_ms: u64,
        reason: String,
    ) -> NextAttempt {
        if elapsed_ms.saturating_add(after_ms) >= self.timeout_ms {
            return self.fail(MetadError::Unavailable(reason));
        }
        self.call(address, after_ms, elapsed_ms)
    }

    fn call(&self, address: String, after_ms: u64, elapsed_ms: u64) -> NextAttempt {
        let left = self
            .timeout_ms
            .saturating_sub(elapsed_ms.saturating_add(after_ms));
        NextAttempt::Call {
            address,
            after_ms,
            within_ms: left.min(self.policy.attempt_ms()),
        }
    }

    /// Ends the call with `error`. If an attempt may have taken effect, the unknown outcome takes precedence.
    fn fail(&self, error: MetadError) -> NextAttempt {
        NextAttempt::Fail(match &self.unknown_outcome {
            Some(reason) => MetadError::Unknown(reason.clone()),
            None => error,
        })
    }
}

#[cfg(test)]
mod tests;
