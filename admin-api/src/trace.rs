//! Live traces of S3 requests, and the record that they share with the request log.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_protocol::trace::TraceFilter;

routes! {
    /// Returns the S3 requests that all gateways have finished since the previous call. Call it a few times per second, at
    /// any gateway. A trace ends 15 seconds after its last call.
    ReadTrace = GET "/v1/trace", Read, query(
        /// The ID from the previous response. Without it, a new trace starts.
        trace: Option<u64> = number,
        /// Selects requests that failed or ended early.
        errors: bool = strict_flag,
        /// Selects requests to this bucket.
        bucket: Option<String> = not_empty,
        /// Selects requests that took longer than this.
        slower_than_ms: Option<u64> = milliseconds,
    ) -> TracePage;
}

/// The next records of a trace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TracePage {
    /// The trace's ID. It changes if the trace had to start again, as after a change of the metadata leader.
    pub trace: u64,
    /// The records. Those of one gateway are in the order in which their requests ended.
    pub records: Vec<RequestRecord>,
    /// The number of selected requests so far. Those that the caller has not received were dropped.
    pub total: u64,
    /// The gateways that record for this trace.
    pub covered: Vec<String>,
    /// The gateways that do not: they have not learned of the trace yet, or are unreachable.
    pub uncovered: Vec<String>,
}

/// One request to the S3 port.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RequestRecord {
    /// When the request arrived, in ISO 8601 format.
    pub time: String,
    /// The response's `x-amz-request-id`.
    pub request_id: String,
    /// The gateway's name, or empty while it is starting.
    pub gateway: String,
    /// The client's IP address.
    pub client: String,
    /// The `User-Agent` header.
    pub user_agent: Option<String>,
    /// An ARN, `root` or `anonymous`, or null if the request was not authenticated.
    pub caller: Option<String>,
    /// The access key, if it exists. The signature may still be wrong.
    pub access_key: Option<String>,
    /// The HTTP method.
    pub method: String,
    /// The S3, IAM or STS operation, if it was recognized.
    pub operation: Option<String>,
    /// The bucket's name.
    pub bucket: Option<String>,
    /// The object's key.
    pub key: Option<String>,
    /// The HTTP status, or null if the connection closed before the response.
    pub status: Option<u16>,
    /// The error code, also if the request failed after status 200 was sent. `ConnectionClosed` means that the connection
    /// closed before the response was complete, and `ResponseAborted` that the gateway could not complete it.
    pub error: Option<String>,
    /// Why the request was denied, or failed on the server's side.
    pub reason: Option<String>,
    /// The bytes of the request body that the operation read.
    pub received_bytes: u64,
    /// The bytes of the response body that were passed to the connection.
    pub sent_bytes: u64,
    /// The time until the end of the response, in microseconds.
    pub duration_us: u64,
    /// The part of that time in which the request waited for the metadata service.
    pub metadata_us: u64,
    /// The part of that time in which it sent chunks to vendors, or waited for chunks from them.
    pub vendors_us: u64,
}

impl RequestRecord {
    #[must_use]
    pub fn matches(&self, filter: &TraceFilter) -> bool {
        let has_failed = self.error.is_some() || self.status.is_none_or(|status| status >= 400);
        (has_failed || !filter.errors)
            && (filter.bucket.is_none() || filter.bucket == self.bucket)
            && filter
                .slower_than_ms
                .is_none_or(|ms| self.duration_us > ms.saturating_mul(1000))
    }

    /// Returns one line of JSON without control characters.
    pub fn to_json(&self) -> serde_json::Result<String> {
        serde_json::to_string(self).map(|json| ullage_model::escape::line(&json))
    }
}
