//! Waiting for a state that the cluster reaches by itself: looked at again and again up to a deadline,
//! never slept for.

use std::time::{Duration, Instant};

use crate::seed::number_from_env;

/// Shortest and longest pause between two looks. Most looks start a process, so a long wait looks less often.
const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
/// Between those, a pause is the time waited so far divided by this.
const PAUSE_DIVISOR: u32 = 16;

/// How long upkeep may take, lease deadlines included: `ULLAGE_TEST_SETTLE_SECONDS`, or three minutes.
#[must_use]
pub fn deadline() -> Duration {
    Duration::from_secs(number_from_env("ULLAGE_TEST_SETTLE_SECONDS", 180))
}

/// Waits until `look` is well.
///
/// # Errors
/// What `look` last found wrong, when the time is over.
pub async fn until<T>(
    limit: Duration,
    mut look: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let begun = Instant::now();
    loop {
        match look().await {
            Ok(value) => return Ok(value),
            Err(error) if begun.elapsed() >= limit => {
                return Err(error.context(format!("still so after {limit:?}")));
            }
            Err(_) => tokio::time::sleep((begun.elapsed() / PAUSE_DIVISOR).clamp(PAUSE.0, PAUSE.1)).await,
        }
    }
}
