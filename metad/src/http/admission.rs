//! Admission control. The number of concurrent calls and the total size of their requests are limited before
//! a body is read. Enrolments are unauthenticated, so they are also rate limited and have a timeout.

use super::{CallMetrics, request_ids};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::StatusCode;
use http::header::CONTENT_LENGTH;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use ullage_model::cluster_time::MonotonicTime;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes::REQUEST_ID;
use ullage_transport::api::{error_response, level_of, text_response};
use ullage_transport::identity::{Identity, Peer};
use ullage_transport::rate_limiter::RateLimiter;

/// The limit on concurrent calls from gateways and from nodes that forward calls.
const GATEWAY_CALLS: usize = 4096;
/// The limit on concurrent direct queries and commands. Each serves one S3 request, so they must not use up the permits of session renewals.
const DIRECT_REQUESTS: usize = 16 * 1024;
/// The limit on concurrent calls from vendors.
const VENDOR_CALLS: usize = 1024;
/// The limit on concurrent enrolments.
const ENROLMENTS: usize = 16;
/// The limit on the total size of the requests in flight.
const BYTES: usize = 256 * 1024 * 1024;
/// The size that is assumed for a request without `Content-Length`.
const UNKNOWN_LENGTH_BYTES: usize = 16 * 1024 * 1024;
/// The number of enrolments that are allowed in a burst.
const ENROLMENT_BURST: u32 = 64;
/// The rate that is allowed after a burst.
const ENROLMENTS_PER_SECOND: u64 = 20;
const ENROLMENT_INTERVAL: Duration = Duration::from_millis(1000 / ENROLMENTS_PER_SECOND);

/// The timeout of an enrolment, including the time to receive its body.
const ENROLMENT_TIMEOUT: Duration = Duration::from_secs(15);

/// Tracks and limits the calls in flight.
pub(super) struct Admission {
    gateways: Arc<Semaphore>,
    direct_requests: Arc<Semaphore>,
    vendors: Arc<Semaphore>,
    anonymous: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    enrolments: Mutex<RateLimiter>,
    /// Join key attempts have their own bucket, so that wrong keys cannot block enrolments.
    joins: Mutex<RateLimiter>,
    metrics: CallMetrics,
}

/// The permits that a call holds while it is in flight.
pub(super) struct AdmissionPermit {
    anonymous: bool,
    _call: OwnedSemaphorePermit,
    bytes: OwnedSemaphorePermit,
    metrics: CallMetrics,
}

impl Admission {
    pub(super) fn new(metrics: CallMetrics) -> Self {
        let burst = ENROLMENT_INTERVAL * ENROLMENT_BURST;
        Self {
            gateways: Arc::new(Semaphore::new(GATEWAY_CALLS)),
            direct_requests: Arc::new(Semaphore::new(DIRECT_REQUESTS)),
            vendors: Arc::new(Semaphore::new(VENDOR_CALLS)),
            anonymous: Arc::new(Semaphore::new(ENROLMENTS)),
            bytes: Arc::new(Semaphore::new(BYTES)),
            enrolments: Mutex::new(RateLimiter::full(ENROLMENTS_PER_SECOND, burst)),
            joins: Mutex::new(RateLimiter::full(ENROLMENTS_PER_SECOND, burst)),
            metrics,
        }
    }

    /// Returns the permit for a call of `bytes`, or counts the call as not admitted.
    pub(super) fn admit(&self, peer: Peer, bytes: usize) -> Option<AdmissionPermit> {
        let calls = match peer {
            Peer::Authenticated(Identity::Vendor(_)) => &self.vendors,
            Peer::Authenticated(Identity::Gateway(_) | Identity::Metad(_)) => &self.gateways,
            Peer::Anonymous => &self.anonymous,
        };
        self.admit_among(calls, peer, bytes)
    }

    /// Like [`Self::admit`], for a direct query or command.
    pub(super) fn admit_direct_request(&self, peer: Peer) -> Option<AdmissionPermit> {
        self.admit_among(&self.direct_requests, peer, 0)
    }

    fn admit_among(&self, calls: &Arc<Semaphore>, peer: Peer, bytes: usize) -> Option<AdmissionPermit> {
        let permit = self.try_admit(calls, peer, bytes);
        if permit.is_none() {
            self.metrics.not_admitted.inc();
        }
        permit
    }

    fn try_admit(&self, calls: &Arc<Semaphore>, peer: Peer, bytes: usize) -> Option<AdmissionPermit> {
        let call = Arc::clone(calls).try_acquire_owned().ok()?;
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let bytes = Arc::clone(&self.bytes).try_acquire_many_owned(permits).ok()?;
        self.metrics.in_flight.inc();
        self.metrics.in_flight_bytes.add(i64::from(permits));
        Some(AdmissionPermit {
            anonymous: peer == Peer::Anonymous,
            _call: call,
            bytes,
            metrics: self.metrics.clone(),
        })
    }

    /// Takes a token for one enrolment, if one is available. `now` is monotonic time.
    pub(super) fn may_enrol(&self, now: MonotonicTime) -> bool {
        self.take_token(&self.enrolments, now)
    }

    /// Returns the token of an enrolment that used up an invitation, so that many vendors can join at once.
    pub(super) fn refund_enrolment(&self) {
        self.enrolments.lock().refund(1);
    }

    /// Takes a token for one join key attempt, if one is available. `now` is monotonic time.
    pub(super) fn may_join(&self, now: MonotonicTime) -> bool {
        self.take_token(&self.joins, now)
    }

    fn take_token(&self, bucket: &Mutex<RateLimiter>, now: MonotonicTime) -> bool {
        let mut bucket = bucket.lock();
        bucket.refill(now);
        let take_token = bucket.try_charge(1);
        if !take_token {
            self.metrics.not_admitted.inc();
        }
        take_token
    }
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.metrics.in_flight.dec();
        let bytes = i64::try_from(self.bytes.num_permits()).unwrap_or(i64::MAX);
        self.metrics.in_flight_bytes.sub(bytes);
    }
}

/// Admits a call, or rejects it before its body is read.
pub(super) async fn admit(
    State(admission): State<Arc<Admission>>,
    request: Request<Body>,
    next: Next,
) -> Response {
    let peer = request.extensions().get::<Peer>().copied();
    let length = request.headers().get(CONTENT_LENGTH);
    let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
    let bytes = length.unwrap_or(UNKNOWN_LENGTH_BYTES);
    let Some(permit) = admission.admit(peer.unwrap_or(Peer::Anonymous), bytes) else {
        return error_response(&MetadError::Overloaded, level_of(request.headers()));
    };
    let (started, path) = (Instant::now(), request.uri().path().to_owned());
    let is_trusted = matches!(
        peer,
        Some(Peer::Authenticated(Identity::Gateway(_) | Identity::Metad(_)))
    );
    let ids = request.headers().get(REQUEST_ID).filter(|_| is_trusted).cloned();
    let running = next.run(request);
    let response = if permit.anonymous {
        // An unauthenticated client must not be able to occupy a slot by being slow.
        match tokio::time::timeout(ENROLMENT_TIMEOUT, running).await {
            Ok(response) => response,
            Err(_) => text_response(StatusCode::REQUEST_TIMEOUT, "the request timed out"),
        }
    } else if let Some(ids) = ids {
        request_ids::logged(ids, &path, running).await
    } else {
        running.await
    };
    drop(permit);
    admission.metrics.record_duration(&path, started.elapsed());
    response
}

#[cfg(test)]
mod tests {
    use super::{
        Admission, BYTES, CallMetrics, ENROLMENT_BURST, ENROLMENT_INTERVAL, ENROLMENTS, GATEWAY_CALLS,
        Identity, Peer,
    };
    use prometheus::Registry;
    use ullage_model::cluster_time::MonotonicTime;

    fn admission() -> Admission {
        Admission::new(CallMetrics::register(&Registry::new()).unwrap())
    }

    #[test]
    fn limits_calls_and_bytes_and_releases_permits() {
        let admission = admission();
        let gateway = Peer::Authenticated(Identity::Gateway(1));
        let permits: Vec<_> = (0..GATEWAY_CALLS)
            .map(|_| admission.admit(gateway, 1).unwrap())
            .collect();
        assert!(admission.admit(gateway, 1).is_none());
        assert!(
            admission
                .admit(Peer::Authenticated(Identity::Metad(1)), 1)
                .is_none(),
            "forwarded calls share the gateways' limit"
        );
        let vendor = Peer::Authenticated(Identity::Vendor(ullage_model::ids::VendorId(1)));
        assert!(
            admission.admit(vendor, 1).is_some(),
            "vendors have their own limit"
        );
        assert!(
            admission.admit_direct_request(gateway).is_some(),
            "direct queries and commands have their own limit"
        );
        drop(permits);
        let largest = admission.admit(gateway, BYTES).unwrap();
        assert!(admission.admit(gateway, 1).is_none());
        drop(largest);
        assert!(admission.admit(gateway, BYTES + 1).is_none());
        assert_eq!(admission.metrics.in_flight.get(), 0);
        assert_eq!(admission.metrics.in_flight_bytes.get(), 0);
        let anonymous: Vec<_> = (0..ENROLMENTS)
            .map(|_| admission.admit(Peer::Anonymous, 1))
            .collect();
        assert!(anonymous.iter().all(Option::is_some));
        assert!(admission.admit(Peer::Anonymous, 1).is_none());
    }

    #[test]
    fn enrolments_are_rate_limited_after_a_burst() {
        let admission = admission();
        let at = |number: u32| MonotonicTime::from_secs(100) + ENROLMENT_INTERVAL * number;
        for _ in 0..ENROLMENT_BURST {
            assert!(admission.may_enrol(at(0)));
        }
        assert!(!admission.may_enrol(at(0)));
        for _ in 0..ENROLMENT_BURST {
            assert!(
                admission.may_join(at(0)),
                "join key attempts have their own bucket"
            );
        }
        assert!(!admission.may_join(at(0)));
        assert!(admission.may_enrol(at(1)));
        assert!(!admission.may_enrol(at(1)));
        assert!(admission.may_enrol(at(3)) && admission.may_enrol(at(3)) && !admission.may_enrol(at(3)));
        for _ in 0..ENROLMENT_BURST {
            assert!(admission.may_enrol(at(1000)), "the bucket has refilled");
        }
        assert!(!admission.may_enrol(at(1000)));
    }
}
