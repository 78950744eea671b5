//! Routes about the gateway that serves the request, rather than about the cluster.

use crate::route::routes;
use serde::{Deserialize, Serialize};

/// The data directory in packaging/units/ullage-node.service, where `sudo ullage admin` finds the store without any flag.
pub const SERVICE_DATA: &str = "/var/lib/ullage-node";

routes! {
    /// Lists this gateway's measurements of the network path to each vendor.
    ListPaths = GET "/v1/paths", Read -> Vec<VendorPath>;

    /// Returns this gateway's S3 request counters. The difference between two responses gives the rates.
    GetRates = GET "/v1/rates", Read, query(
        /// Also returns the counters' values during the last hour.
        history: bool = flag,
    ) -> RequestTotals;

    /// Sends a test message to this gateway's alert URL.
    SendTestAlert = POST "/v1/alerts/test", Root -> crate::targets::TestedTarget;

    /// Returns the OpenAPI document of this gateway's release.
    GetOpenApi = GET "/v1/openapi.json", User -> serde_json::Value;
}

/// A gateway's measurements of its network path to one vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorPath {
    /// The vendor's ID.
    pub vendor: u64,
    /// The score by which vendors are selected. Higher is better.
    pub score: u16,
    /// The mean round-trip time of probes in microseconds, if it was measured.
    pub rtt_us: Option<f64>,
    /// The number of network hops, if the last probe reported it.
    pub hops: Option<u8>,
    /// The recent fraction of probes that were lost, from 0 to 1.
    pub loss: f64,
    /// The mean time from the first byte of a write to its receipt, in microseconds.
    pub latency_us: f64,
    /// The mean duration of a read in microseconds.
    pub read_latency_us: f64,
    /// The write throughput in bytes per second.
    pub bytes_per_second: f64,
    /// The read throughput in bytes per second.
    pub read_bytes_per_second: f64,
    /// The recent fraction of transfers that failed, from 0 to 1.
    pub failure_rate: f64,
    /// The number of transfers in progress.
    pub in_flight: u32,
    /// Whether chunks are sent to the vendor directly instead of through other vendors.
    pub direct: bool,
    /// Why writes avoid the vendor while others are available, or null if they do not.
    pub discarded: Option<String>,
}

/// The counters of a gateway's S3 listener since the process started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RequestTotals {
    /// A random ID that distinguishes this process from other gateways and from earlier runs.
    pub gateway: String,
    /// The time since the process started, in milliseconds.
    pub uptime_ms: u64,
    /// The number of requests.
    pub requests: u64,
    /// Responses with a status of 500 or above, except 501.
    pub errors: u64,
    /// Bytes received from clients.
    pub received_bytes: u64,
    /// Bytes sent to clients.
    pub sent_bytes: u64,
    /// The counters at intervals of 10 seconds during the last hour, oldest first. Empty unless it was requested.
    pub history: Vec<RequestSample>,
}

/// The counters of a gateway's S3 listener at an earlier time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RequestSample {
    /// When the sample was taken, in milliseconds since the process started.
    pub uptime_ms: u64,
    /// The number of requests.
    pub requests: u64,
    /// Responses with a status of 500 or above, except 501.
    pub errors: u64,
    /// Bytes received from clients.
    pub received_bytes: u64,
    /// Bytes sent to clients.
    pub sent_bytes: u64,
}
