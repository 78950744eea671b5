//! Notes the vendors whose release is too old, so that a finding can name them. The transport refuses their calls.

use crate::node::Metad;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use std::sync::Arc;
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_transport::api::level_of;
use ullage_transport::identity::{Identity, Peer};

/// A refused agent tries every metadata node in turn, so it reaches the leader.
pub(super) async fn note(State(metad): State<Arc<Metad>>, request: Request, next: Next) -> Response {
    if let Some(Peer::Authenticated(vendor @ Identity::Vendor(_))) = request.extensions().get()
        && let level @ ..OLDEST_SERVED_LEVEL = level_of(request.headers())
        && let Some(leadership) = metad.active_leadership()
    {
        leadership
            .service_levels
            .record(*vendor, level, metad.clock().now());
    }
    next.run(request).await
}
