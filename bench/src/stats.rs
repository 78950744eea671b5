//! Operation counts and latencies of a run.

use std::time::Duration;

use serde::Serialize;
use ullage_integration::latencies::Latencies;

/// The counters of one worker.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Operations that succeeded.
    pub operations: u64,
    /// Body bytes of the successful operations.
    pub bytes: u64,
    /// The number of 503 responses.
    pub refused: u64,
    /// All other failures.
    pub errors: u64,
    pub first_error: Option<String>,
    /// Latencies of the successful operations.
    pub latencies: Latencies,
}

impl Counts {
    /// Adds another worker's counts to these.
    pub fn merge(&mut self, other: Self) {
        self.operations += other.operations;
        self.bytes += other.bytes;
        self.refused += other.refused;
        self.errors += other.errors;
        self.first_error = self.first_error.take().or(other.first_error);
        self.latencies.merge(&other.latencies);
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    /// The endpoint's label.
    pub target: String,
    /// Operations that succeeded.
    pub operations: u64,
    /// The number of 503 responses.
    pub refused: u64,
    /// All other failures.
    pub errors: u64,
    pub first_error: Option<String>,
    /// The time from the first request to the last response.
    pub seconds: f64,
    pub operations_per_second: f64,
    pub bytes_per_second: f64,
    pub p50_seconds: f64,
    pub p99_seconds: f64,
    /// The server's CPU time per operation, if its process IDs are known.
    pub server_seconds_per_operation: Option<f64>,
    /// The client's CPU time per operation.
    pub client_seconds_per_operation: f64,
}

impl Summary {
    #[must_use]
    pub fn new(
        target: &str,
        counts: &Counts,
        elapsed: Duration,
        server: Option<Duration>,
        client: Duration,
    ) -> Self {
        let seconds = elapsed.as_secs_f64().max(1e-9);
        let each = |time: Duration| time.as_secs_f64() / (counts.operations.max(1) as f64);
        Self {
            target: target.to_owned(),
            operations: counts.operations,
            refused: counts.refused,
            errors: counts.errors,
            first_error: counts.first_error.clone(),
            seconds,
            operations_per_second: counts.operations as f64 / seconds,
            bytes_per_second: counts.bytes as f64 / seconds,
            p50_seconds: counts.latencies.quantile(0.5).as_secs_f64(),
            p99_seconds: counts.latencies.quantile(0.99).as_secs_f64(),
            server_seconds_per_operation: server.map(each),
            client_seconds_per_operation: each(client),
        }
    }
}

/// Returns the median: the mean of the middle two values for an even count, and zero for an empty slice.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        count if count % 2 == 1 => sorted[count / 2],
        count => f64::midpoint(sorted[count / 2 - 1], sorted[count / 2]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_handles_odd_even_and_empty_input() {
        assert!((median(&[3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!((median(&[4.0, 1.0]) - 2.5).abs() < 1e-9);
        assert!(median(&[]).abs() < 1e-9);
    }
}
