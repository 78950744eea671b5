//! Logs which S3 requests a call serves. Gateways batch their calls, so the header can have many IDs.

use http::{HeaderMap, HeaderValue, StatusCode};
use std::time::Duration;
use tokio::time::Instant;
use ullage_protocol::routes::REQUEST_ID;
use ullage_protocol::trace::REQUESTS;

/// A call that takes this long is logged at the same level as one that fails.
const SLOW_CALL: Duration = Duration::from_secs(1);

tokio::task_local! {
    static REQUEST_IDS: HeaderValue;
}

/// Runs a call, and logs it when it ends or is cancelled.
pub(super) async fn logged<B>(
    ids: HeaderValue,
    route: &str,
    call: impl Future<Output = http::Response<B>>,
) -> http::Response<B> {
    let line = LogLine::new(RequestIds::Header(ids.clone()), route);
    let response = REQUEST_IDS.scope(ids, call).await;
    line.finish(response.status());
    response
}

/// Passes the current call's IDs on to the leader.
pub(super) fn forward(headers: &mut HeaderMap) {
    if let Ok(ids) = REQUEST_IDS.try_with(HeaderValue::clone) {
        headers.insert(REQUEST_ID, ids);
    }
}

enum RequestIds {
    Header(HeaderValue),
    One(u64),
}

/// Logs a call when it is dropped.
pub(super) struct LogLine<'a> {
    ids: RequestIds,
    route: &'a str,
    started: Instant,
    status: Option<u16>,
}

impl<'a> LogLine<'a> {
    pub(super) fn of_request(id: u64, route: &'a str) -> Self {
        Self::new(RequestIds::One(id), route)
    }

    fn new(ids: RequestIds, route: &'a str) -> Self {
        Self {
            ids,
            route,
            started: Instant::now(),
            status: None,
        }
    }

    pub(super) fn finish(mut self, status: StatusCode) {
        self.status = Some(status.as_u16());
    }
}

impl Drop for LogLine<'_> {
    fn drop(&mut self) {
        let Self { route, status, .. } = *self;
        let ids = || match &self.ids {
            RequestIds::Header(ids) => ids.to_str().unwrap_or_default().to_owned(),
            RequestIds::One(id) => format!("{id:016X}"),
        };
        let elapsed = self.started.elapsed();
        if status == Some(200) && elapsed < SLOW_CALL {
            tracing::debug!(target: REQUESTS, request_id = ids(), route, ?elapsed, "metadata call served");
        } else {
            tracing::info!(target: REQUESTS, request_id = ids(), route, status, ?elapsed, "metadata call failed or was slow");
        }
    }
}
