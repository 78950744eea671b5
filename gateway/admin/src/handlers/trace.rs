//! Live traces of the S3 requests of all gateways.

use crate::call::{Call, Handler, handler};
use crate::error::Result;
use ullage_admin_api::trace::{ReadTrace, TracePage};
use ullage_protocol::trace::{TraceFilter, TraceRequest};
use ullage_s3_protocol::names::check_bucket_name;

/// JavaScript represents integers exactly up to this.
const TRACE_ID_MAX: u64 = (1 << 53) - 1;

pub(super) const HANDLERS: &[Handler] = &[handler!(ReadTrace => read)];

async fn read(call: &Call, request: ReadTrace) -> Result<TracePage> {
    if let Some(bucket) = &request.bucket {
        check_bucket_name(bucket)?;
    }
    let request = TraceRequest {
        trace: request.trace,
        new_trace: call.shared.random.number() & TRACE_ID_MAX,
        filter: TraceFilter {
            errors: request.errors,
            bucket: request.bucket,
            slower_than_ms: request.slower_than_ms,
        },
    };
    let response = call.store.read_trace(request).await?;
    let records = response.batch.records.iter();
    Ok(TracePage {
        trace: response.trace,
        // The total includes a record that cannot be parsed, so it counts as dropped.
        records: records
            .filter_map(|json| serde_json::from_str(json).ok())
            .collect(),
        total: response.batch.total,
        covered: response.covered,
        uncovered: response.uncovered,
    })
}
