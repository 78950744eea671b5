//! Values of gauges, and bounds of histogram buckets.

use prometheus::IntGaugeVec;

/// Converts a count to a gauge's value. It saturates, so that a huge count never appears negative.
#[must_use]
pub fn to_i64(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// Updates the series with the given label values, and creates it if necessary. The values saturate.
pub trait GaugeSeries {
    fn set(&self, labels: &[&str], value: u64);
    fn add(&self, labels: &[&str], value: u64);
}

impl GaugeSeries for IntGaugeVec {
    fn set(&self, labels: &[&str], value: u64) {
        self.with_label_values(labels).set(to_i64(value));
    }

    /// It is not atomic, so it suits only metrics that one scrape fills.
    fn add(&self, labels: &[&str], value: u64) {
        let gauge = self.with_label_values(labels);
        gauge.set(gauge.get().saturating_add(to_i64(value)));
    }
}

/// Returns `N` bucket bounds, of which each is twice the previous one.
#[must_use]
pub const fn doubling<const N: usize>(first: f64) -> [f64; N] {
    let mut bounds = [first; N];
    let mut index = 1;
    while index < N {
        bounds[index] = bounds[index - 1] * 2.0;
        index += 1;
    }
    bounds
}
