//! Retries requests like a standard SDK: a few attempts with exponential backoff after transient errors. An
//! error that outlasts these retries would reach the SDK's user.

use std::time::Duration;

use anyhow::{Context as _, bail};

use crate::http1::Body;
use crate::s3::{Request, Response, S3};

/// The number of attempts in the legacy retry mode of the AWS SDKs.
pub const ATTEMPTS: u32 = 5;
/// The delay before the second attempt. It doubles for each later attempt.
pub(crate) const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
/// The timeout of one attempt. SDKs wait a minute for the next byte.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a request and retries transient errors as an SDK does. Returns the response and the number of
/// attempts.
///
/// # Errors
/// If the last attempt also failed.
pub async fn send(s3: &S3, request: &Request<'_>, body: Body<'_>) -> anyhow::Result<(Response, u32)> {
    let mut backoff = INITIAL_BACKOFF;
    let mut last = None;
    for attempt in 1..=ATTEMPTS {
        let sent = tokio::time::timeout(ATTEMPT_TIMEOUT, s3.send(request, body)).await;
        let response = sent
            .context("no response within a minute")
            .and_then(|response| response);
        match response {
            Ok(response) if !is_retryable(request, &response) => return Ok((response, attempt)),
            other => last = Some(other),
        }
        tokio::time::sleep(backoff).await;
        backoff *= 2;
    }
    match last {
        Some(Ok(response)) => bail!(
            "{} /{}/{}: {} after {ATTEMPTS} attempts: {}",
            request.method,
            request.bucket,
            request.key,
            response.status(),
            response.text()
        ),
        Some(Err(error)) => Err(error.context(format!("after {ATTEMPTS} attempts"))),
        None => bail!("no attempt was made"),
    }
}

/// Returns whether a response indicates that the same request may succeed later. The error is either in the
/// status or, for operations where S3 starts responding before it knows the outcome, in the body of a 200
/// response.
fn is_retryable(request: &Request<'_>, response: &Response) -> bool {
    match response.status() {
        500 | 502 | 503 | 504 => true,
        200 if request.method != "GET" => response
            .element("Code")
            .is_some_and(|code| ["InternalError", "ServiceUnavailable", "SlowDown"].contains(&code.as_str())),
        _ => false,
    }
}

/// Puts an object, retrying as an SDK does.
///
/// # Errors
/// If the object is not stored after all attempts.
pub async fn put(s3: &S3, bucket: &str, key: &str, body: Body<'_>) -> anyhow::Result<Response> {
    let (response, _) = send(s3, &Request::object("PUT", bucket, key), body).await?;
    response.expect(200)
}
