//! Work beside requests: notifications and replication.

use crate::api::context::ApiContext;
use futures::future::BoxFuture;
use prometheus::Registry;
use std::sync::Arc;

/// The work, which never ends by itself.
pub(crate) fn work(
    _shared: &Arc<ApiContext>,
    _registry: &Registry,
) -> prometheus::Result<BoxFuture<'static, ()>> {
    Ok(Box::pin(std::future::pending()))
}
