//! Live traces of S3 requests.
//!
//! Gateways cannot reach each other, and an operator may reach a different one with every call, so the metadata leader
//! relays the records. Each gateway polls it for the open traces, and sends the matching records with the next poll. The
//! records are JSON text that the leader does not parse.
//!
//! Nothing is retransmitted. Every batch has a running total instead, from which the receiver computes how many records it
//! missed, whether a queue was full or a message was lost.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The log target of the lines with which metadata nodes and vendors report their part of an S3 request.
pub const REQUESTS: &str = "ullage_requests";
/// The maximum number of open traces in a cluster.
pub const TRACES_MAX: usize = 8;
/// The size limit of the records that a gateway sends for one trace in one report.
pub const BATCH_BYTES_MAX: usize = 256 * 1024;
/// The size limit of a [`TraceQueue`].
pub const QUEUE_BYTES_MAX: usize = 1024 * 1024;
/// A trace ends when it has not been read for this long.
pub const TRACE_TTL_MS: u64 = 15_000;

/// Selects the requests that meet all of the conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceFilter {
    pub errors: bool,
    pub bucket: Option<String>,
    pub slower_than_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceBatch {
    pub records: Vec<String>,
    /// The number of records that the sender has sent or dropped so far, including these.
    pub total: u64,
}

/// A gateway's poll.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceReport {
    /// One for each trace that the gateway records for, even if it has no records.
    pub batches: Vec<GatewayBatch>,
    /// Why the gateway's request log has recently lost records.
    pub log_problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayBatch {
    pub trace: u64,
    /// A random number that changes when the total starts from zero again, as after a restart.
    pub subscription: u64,
    pub batch: TraceBatch,
}

/// The filter of each open trace, by its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTraces(pub Vec<(u64, TraceFilter)>);

/// Takes the queued records of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceRequest {
    pub trace: Option<u64>,
    /// If the leader does not know `trace`, it opens one with this ID and `filter`.
    pub new_trace: u64,
    pub filter: TraceFilter,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceResponse {
    pub trace: u64,
    pub batch: TraceBatch,
    /// The names of the gateways that record for the trace.
    pub covered: Vec<String>,
    /// The names of the other gateways that have a session.
    pub uncovered: Vec<String>,
}

ullage_model::codec::versioned!(TraceReport, OpenTraces, TraceRequest, TraceResponse);

/// Records that wait for their receiver. A full queue drops new records, and counts them.
#[derive(Debug, Default)]
pub struct TraceQueue {
    records: VecDeque<String>,
    bytes: usize,
    total: u64,
}

impl TraceQueue {
    pub fn push(&mut self, record: String) {
        if self.bytes + record.len() > QUEUE_BYTES_MAX {
            return self.count_dropped(1);
        }
        self.bytes += record.len();
        self.records.push_back(record);
    }

    pub fn count_dropped(&mut self, records: u64) {
        self.total = self.total.saturating_add(records);
    }

    /// Removes the oldest records, up to `bytes_max`.
    pub fn take(&mut self, bytes_max: usize) -> TraceBatch {
        let mut bytes = 0;
        let fitting = self.records.iter().take_while(|record| {
            bytes += record.len();
            bytes <= bytes_max
        });
        let count = fitting.count();
        let records: Vec<String> = self.records.drain(..count).collect();
        self.bytes -= records.iter().map(String::len).sum::<usize>();
        self.total = self.total.saturating_add(count as u64);
        TraceBatch {
            records,
            total: self.total,
        }
    }
}
