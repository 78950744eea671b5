//! The limits that a vendor's owner has set on its network traffic, and how much of them is used.

use serde::{Deserialize, Serialize};

/// A vendor's traffic limits and usage. The default is a vendor without limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// The maximum bytes per second that the vendor sends.
    pub upload_rate: Option<u64>,
    /// The maximum bytes per second that the vendor receives.
    pub download_rate: Option<u64>,
    /// The maximum bytes that the vendor sends and receives in a calendar month.
    pub monthly_limit: Option<u64>,
    /// Bytes sent in this calendar month.
    pub sent_bytes: u64,
    /// Bytes received in this calendar month.
    pub received_bytes: u64,
}

/// The share of the monthly limit from which a vendor is [`TrafficState::NearLimit`], in percent.
pub const NEAR_LIMIT_PERCENT: u64 = 80;
/// The share of the monthly limit from which a vendor is [`TrafficState::AtLimit`], in percent.
pub const AT_LIMIT_PERCENT: u64 = 95;

/// How much of its monthly traffic a vendor has used. Each state has the restrictions of those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficState {
    /// It has no monthly limit, or is well below it.
    #[default]
    Normal,
    /// It takes no new data, and is the last choice for reads and as a source of repair.
    NearLimit,
    /// It rejects client reads. The rest of its traffic is reserved for audits and urgent repair.
    AtLimit,
    /// The reserve is used too. Only heartbeats, audits and proofs continue.
    Exhausted,
}

impl TrafficState {
    /// Its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::NearLimit => "near_limit",
            Self::AtLimit => "at_limit",
            Self::Exhausted => "exhausted",
        }
    }
}

impl TrafficReport {
    /// Whether the owner has set any limit.
    #[must_use]
    pub fn has_limits(&self) -> bool {
        self.upload_rate.is_some() || self.download_rate.is_some() || self.monthly_limit.is_some()
    }

    /// Bytes that count against the monthly limit.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.sent_bytes.saturating_add(self.received_bytes)
    }

    /// How much of the monthly limit is used.
    #[must_use]
    pub fn state(&self) -> TrafficState {
        let Some(limit) = self.monthly_limit else {
            return TrafficState::Normal;
        };
        let has_used =
            |percent: u64| u128::from(self.used_bytes()) * 100 >= u128::from(limit) * u128::from(percent);
        if has_used(100) {
            TrafficState::Exhausted
        } else if has_used(AT_LIMIT_PERCENT) {
            TrafficState::AtLimit
        } else if has_used(NEAR_LIMIT_PERCENT) {
            TrafficState::NearLimit
        } else {
            TrafficState::Normal
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{TrafficReport, TrafficState};

    #[test]
    fn both_directions_count_against_the_monthly_limit() {
        let state = |monthly_limit, sent_bytes, received_bytes| {
            let report = TrafficReport {
                monthly_limit,
                sent_bytes,
                received_bytes,
                ..TrafficReport::default()
            };
            report.state()
        };
        assert_eq!(state(None, u64::MAX, u64::MAX), TrafficState::Normal);
        assert_eq!(state(Some(100), 40, 39), TrafficState::Normal);
        assert_eq!(state(Some(100), 40, 40), TrafficState::NearLimit);
        assert_eq!(state(Some(100), 0, 95), TrafficState::AtLimit);
        assert_eq!(state(Some(100), 100, 0), TrafficState::Exhausted);
        assert_eq!(state(Some(u64::MAX), u64::MAX, 1), TrafficState::Exhausted);
    }
}
