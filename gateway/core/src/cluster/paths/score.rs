//! Scores a path relative to the paths of the other candidate vendors. This module is pure.

use super::averages::Averages;
use super::{Direction, OUTLIER_FACTOR, OUTLIER_MS, Path, SCORE_MAX, SLOW_BYTES_PER_S};
use ullage_model::cluster_time::MonotonicTime;

/// The best and median measurements among the vendors that are being compared.
pub(super) struct PeerBaseline {
    best_ms: f64,
    median_ms: f64,
    best_bytes_per_s: f64,
    best_round_trip_ms: f64,
}

impl PeerBaseline {
    pub(super) fn of<'a>(paths: impl Iterator<Item = &'a Path>, direction: Direction) -> Self {
        let mut ms = Vec::new();
        let mut best_bytes_per_s: f64 = 0.0;
        let mut best_round_trip_ms = f64::INFINITY;
        for path in paths {
            let averages = path.direction(direction);
            ms.extend(averages.ms.0);
            best_bytes_per_s = best_bytes_per_s.max(averages.bytes_per_s.0.unwrap_or_default());
            best_round_trip_ms = best_round_trip_ms.min(path.round_trip_ms.0.unwrap_or(f64::INFINITY));
        }
        ms.sort_by(f64::total_cmp);
        Self {
            best_ms: ms.first().copied().unwrap_or_default(),
            // Use the lower median, so that the slower of two vendors can be an outlier.
            median_ms: ms
                .get(ms.len().saturating_sub(1) / 2)
                .copied()
                .unwrap_or_default(),
            best_bytes_per_s,
            best_round_trip_ms,
        }
    }

    pub(super) fn is_outlier(&self, average: &Averages) -> bool {
        average
            .ms
            .0
            .is_some_and(|ms| ms > self.median_ms * OUTLIER_FACTOR && ms > self.median_ms + OUTLIER_MS)
    }

    pub(super) fn is_too_slow(&self, average: &Averages) -> bool {
        let speed = average.bytes_per_s.0;
        speed.is_some_and(|speed| speed < SLOW_BYTES_PER_S) && self.best_bytes_per_s >= SLOW_BYTES_PER_S
    }
}

/// Returns 1000 for a vendor without failures that is as near and as fast as the best of its peers. Missing
/// measurements count as good.
pub(super) fn score(path: &Path, direction: Direction, baseline: &PeerBaseline, now: MonotonicTime) -> u16 {
    let averages = path.direction(direction);
    let availability = path.available(now);
    // Add 1 ms to both sides (0.2 ms for probes), because smaller differences are noise.
    let latency = averages
        .ms
        .0
        .map_or(1.0, |ms| (baseline.best_ms + 1.0) / (ms + 1.0));
    let nearness = path
        .round_trip_ms
        .0
        .map_or(1.0, |ms| (baseline.best_round_trip_ms + 0.2) / (ms + 0.2));
    let speed = averages
        .bytes_per_s
        .0
        .map_or(1.0, |speed| speed / baseline.best_bytes_per_s.max(1.0));
    let load = 1.0 / (1.0 + f64::from(path.in_flight) / 16.0);
    let root = |part: f64| part.clamp(0.0, 1.0).sqrt();
    let quality = 0.25 * root(latency) + 0.2 * root(nearness) + 0.35 * root(speed) + 0.2 * load;
    to_score(f64::from(SCORE_MAX) * availability * availability * quality)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the score is clamped to the range first"
)]
fn to_score(score: f64) -> u16 {
    score.clamp(0.0, f64::from(SCORE_MAX)).round() as u16
}
