//! The limits that a vendor's owner has set on its network traffic, and how much of them is used.

use serde::{Deserialize, Serialize};

/// A vendor's traffic limits and usage. The default is a vendor without limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// Bytes per second that the vendor sends at most.
    pub upload_rate: Option<u64>,
    /// Bytes per second that the vendor receives at most.
    pub download_rate: Option<u64>,
    /// Bytes that the vendor sends and receives in a calendar month at most.
    pub monthly_limit: Option<u64>,
    /// Bytes sent in this calendar month.
    pub sent_bytes: u64,
    /// Bytes received in this calendar month.
    pub received_bytes: u64,
}
