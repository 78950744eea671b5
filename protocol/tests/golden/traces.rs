//! The messages of live traces.

use crate::check;
use ullage_protocol::trace::{
    GatewayBatch, OpenTraces, TraceBatch, TraceFilter, TraceReport, TraceRequest, TraceResponse,
};

#[test]
fn trace_messages() {
    let filter = TraceFilter {
        errors: true,
        bucket: Some("b".to_owned()),
        slower_than_ms: Some(5),
    };
    let batch = TraceBatch {
        records: vec!["{}".to_owned()],
        total: 3,
    };
    check("sample", &OpenTraces(vec![(7, filter.clone())]));
    check(
        "sample",
        &TraceRequest {
            trace: Some(7),
            new_trace: 8,
            filter,
        },
    );
    let report = TraceReport {
        batches: vec![GatewayBatch {
            trace: 7,
            subscription: 9,
            batch: batch.clone(),
        }],
        log_problem: Some("p".to_owned()),
    };
    check("sample", &report);
    let response = TraceResponse {
        trace: 7,
        batch,
        covered: vec!["c".to_owned()],
        uncovered: vec!["u".to_owned()],
    };
    check("sample", &response);
}
