//! Exponential backoff as a pure schedule. The caller sleeps, and adds any jitter from its own source of
//! randomness, so that state machines and the simulator can use it.

use std::time::Duration;

/// A delay that starts at `first` and doubles up to `max`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub max: Duration,
}

impl Backoff {
    /// Returns the delay after `retries` earlier retries.
    #[must_use]
    pub fn delay(self, retries: u32) -> Duration {
        self.first
            .saturating_mul(2_u32.saturating_pow(retries))
            .min(self.max)
    }

    /// Returns the delay that follows `delay`.
    #[must_use]
    pub fn after(self, delay: Duration) -> Duration {
        delay.saturating_mul(2).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::{Backoff, Duration};

    #[test]
    fn doubles_up_to_maximum_without_overflow() {
        let backoff = Backoff {
            first: Duration::from_secs(1),
            max: Duration::from_secs(5),
        };
        let delays = [0, 1, 2, 3, u32::MAX].map(|retries| backoff.delay(retries));
        assert_eq!(delays.map(|delay| delay.as_secs()), [1, 2, 4, 5, 5]);
        assert_eq!(
            delays.map(|delay| backoff.after(delay).as_secs()),
            [2, 4, 5, 5, 5]
        );
    }
}
