//! Access logs and inventories: what the gateway writes into buckets by itself.

use crate::api::context::ApiContext;
use futures::future::BoxFuture;
use prometheus::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// What requests and the work beside them share.
#[derive(Debug)]
pub(crate) struct Reports;

impl Reports {
    pub(crate) fn new(_registry: &Registry, _log_interval: Duration) -> prometheus::Result<Self> {
        Ok(Self)
    }
}

/// Works until requests have `ended`.
pub(crate) fn work(_shared: Arc<ApiContext>, ended: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move { ended.cancelled().await })
}
