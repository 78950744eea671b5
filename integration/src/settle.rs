//! Waits for a state that the cluster reaches automatically, by polling until a deadline instead of sleeping
//! for a fixed time.

use std::time::{Duration, Instant};

use crate::seed::number_from_env;

/// The minimum and maximum poll interval. Most polls start a process, so a long wait polls less often.
const POLL_INTERVAL_RANGE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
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
/// On timeout, returns the last error of `check`.
pub async fn until<T>(
    limit: Duration,
    mut check: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        match check().await {
            Ok(value) => return Ok(value),
            Err(error) if started.elapsed() >= limit => {
                return Err(error.context(format!("timed out after {limit:?}")));
            }
            Err(_) => {
                tokio::time::sleep(
                    (started.elapsed() / POLL_INTERVAL_DIVISOR)
                        .clamp(POLL_INTERVAL_RANGE.0, POLL_INTERVAL_RANGE.1),
                )
                .await
            }
        }
    }
}
