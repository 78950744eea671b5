//! Waits for a state that the cluster reaches automatically, by polling until a deadline instead of sleeping
//! for a fixed time.

use std::time::{Duration, Instant};

use crate::retry::Fault;
use crate::s3::Failure;
use crate::seed::number_from_env;

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// Polls cost CPU time, so a long wait polls less often.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// Within those limits, the poll interval is the elapsed time divided by this value.
const POLL_INTERVAL_DIVISOR: u32 = 16;

/// Returns the timeout for background work, including lease expiry: `ULLAGE_TEST_SETTLE_SECONDS`, or three
/// minutes by default.
#[must_use]
pub fn deadline() -> Duration {
    Duration::from_secs(number_from_env("ULLAGE_TEST_SETTLE_SECONDS", 180))
}

/// Polls until `check` succeeds.
///
/// # Errors
/// On timeout, returns the last error of `check`. Fails at once if an S3 request gets a server error, no
/// response or wrong data.
pub fn until<T>(
    limit: Duration,
    check: impl AsyncFnMut() -> anyhow::Result<T>,
) -> impl Future<Output = anyhow::Result<T>> {
    during(None, limit, check)
}

/// As [`until`], but if there is a `fault`, S3 requests may fail until the cluster has recovered from it.
pub async fn during<T>(
    fault: impl Into<Option<Fault>>,
    limit: Duration,
    mut check: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let fault = fault.into();
    let started = Instant::now();
    loop {
        match check().await {
            Ok(value) => return Ok(value),
            Err(error) => tokio::time::sleep(next_delay(error, fault, started.elapsed(), limit)?).await,
        }
    }
}

/// Returns the delay before the next poll, or `error` if it ends the wait.
fn next_delay(
    error: anyhow::Error,
    fault: Option<Fault>,
    elapsed: Duration,
    limit: Duration,
) -> anyhow::Result<Duration> {
    match error.downcast_ref() {
        Some(Failure::WrongData(_)) => Err(error),
        Some(Failure::NotServed(_)) if fault.is_none() => {
            Err(error.context("a request failed although no fault was injected"))
        }
        _ if elapsed >= limit => Err(error.context(format!("timed out after {limit:?}"))),
        _ => Ok((elapsed / POLL_INTERVAL_DIVISOR).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn only_a_fault_excuses_a_server_error_and_nothing_excuses_wrong_data() {
        let polls_again = |error: anyhow::Error, fault| {
            next_delay(error.context("outer"), fault, Duration::ZERO, Duration::MAX).is_ok()
        };
        let not_served = || Failure::NotServed(String::new());
        assert!(polls_again(anyhow!("not yet"), None));
        assert!(polls_again(anyhow!(not_served()), Some(Fault::Kill)));
        assert!(!polls_again(anyhow!(not_served()), None));
        assert!(!polls_again(anyhow!("reset").context(not_served()), None));
        assert!(!polls_again(
            anyhow!(Failure::WrongData(String::new())),
            Some(Fault::Kill)
        ));
    }
}
