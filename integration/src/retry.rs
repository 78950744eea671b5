//! The faults during which a test may retry a request.
//!
//! A retry on a healthy cluster would hide an error that users see. So every way to retry names the injected
//! fault: [`S3::retrying`] makes a few attempts like an SDK, [`crate::settle::during`] waits for a longer
//! recovery, and [`crate::traffic::Traffic::expect_fault`] lets background writes fail.

use std::time::Duration;

use anyhow::Context as _;

use crate::http1::Body;
use crate::s3::{Request, Response, S3};

/// The number of attempts in the legacy retry mode of the AWS SDKs.
pub const ATTEMPTS: u32 = 5;
/// The delay before the second attempt. It doubles for each later attempt.
pub(crate) const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
/// The timeout of one attempt. SDKs wait a minute for the next byte.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);

/// A fault that the test has injected, and from which the cluster may still be recovering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Restart,
    Pause,
    Partition,
    ClockSkew,
    FullDisk,
    FailedDisk,
    /// The test has exhausted a service's queue or its connections.
    Overload,
    /// The metadata was lost or rolled back, and has been restored or recovered.
    Restore,
    /// A vendor that is in use was stopped, removed, revoked or made unusable.
    VendorOutage,
}

/// Sends a request, and retries transient errors as an SDK does. Returns the result of the last attempt.
pub(crate) async fn send(
    fault: Fault,
    s3: &S3,
    request: &Request<'_>,
    body: Body<'_>,
) -> anyhow::Result<Response> {
    let attempt = || async move {
        let sent = tokio::time::timeout(ATTEMPT_TIMEOUT, s3.send_once(request, body)).await;
        let response = sent.context("no response within a minute")??;
        // S3 starts to respond to a copy or a completion before it knows the outcome.
        if response.status() == 200 && request.method != "GET" {
            let code = response.element("Code");
            let has_failed = matches!(
                code.as_deref(),
                Some("InternalError" | "ServiceUnavailable" | "SlowDown")
            );
            anyhow::ensure!(!has_failed, "failed after status 200: {}", response.text());
        }
        anyhow::Ok(response)
    };
    let mut backoff = INITIAL_BACKOFF;
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Ok(response) if response.ensure_served().is_ok() => return Ok(response),
            Ok(_) | Err(_) => tokio::time::sleep(backoff).await,
        }
        backoff *= 2;
    }
    attempt()
        .await
        .with_context(|| format!("after {ATTEMPTS} attempts during the fault {fault:?}"))
}
