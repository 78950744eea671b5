//! Routes about this gateway. They do not query the metadata service.

use crate::call::{Call, Handler, PendingResponse, handler};
use crate::error::{AdminError, Result};
use crate::response::{JSON, buffered_response};
use http::StatusCode;
use ullage_admin_api::gateway::{GetOpenApi, GetRates, ListPaths, RequestTotals, SendTestAlert, VendorPath};
use ullage_admin_api::{ReceivedRequest, Request as _, targets::TestedTarget};
use ullage_gateway_core::cluster::paths::PathView;

const OPENAPI: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json"));

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListPaths => paths),
    handler!(GetRates => rates),
    handler!(SendTestAlert => test_alert),
    Handler {
        route: GetOpenApi::ROUTE.name,
        run: openapi,
    },
];

async fn paths(call: &Call, _: ListPaths) -> Result<Vec<VendorPath>> {
    Ok(call.store.paths().into_iter().map(path).collect())
}

async fn rates(call: &Call, request: GetRates) -> Result<RequestTotals> {
    let history = if request.history {
        call.counters.history()
    } else {
        Vec::new()
    };
    Ok(call.counters.totals(history))
}

async fn test_alert(call: &Call, _: SendTestAlert) -> Result<TestedTarget> {
    let missing = || {
        AdminError::conflict(
            "this gateway sends no alerts: set alert_url in its settings file, or pass --alert-url URL, and restart it",
        )
    };
    let url = call.shared.config.alert_url.as_ref().ok_or_else(missing)?;
    let result = call.shared.send_alert(url, "this is a test alert", &[]).await;
    result.map_err(|message| AdminError::new(StatusCode::BAD_GATEWAY, "AlertNotSent", message))?;
    Ok(TestedTarget {
        name: "alert_url".to_owned(),
        test: "passed".to_owned(),
    })
}

fn openapi<'a>(_: &'a Call, _: ReceivedRequest<'a>) -> PendingResponse<'a> {
    Box::pin(async { Ok(buffered_response(StatusCode::OK, JSON, OPENAPI.into())) })
}

fn path(view: PathView) -> VendorPath {
    VendorPath {
        vendor: view.vendor.0,
        score: view.score,
        rtt_us: view.round_trip_ms.map(|ms| (ms * 1000.0).round()),
        hops: view.hops,
        loss: view.loss,
        latency_us: (view.write_ms * 1000.0).round(),
        read_latency_us: (view.read_ms * 1000.0).round(),
        bytes_per_second: view.write_bytes_per_s.round(),
        read_bytes_per_second: view.read_bytes_per_s.round(),
        failure_rate: view.failures,
        in_flight: view.in_flight,
        direct: view.direct,
        discarded: view.avoided.map(|reason| reason.to_string()),
    }
}
