//! Rejects the calls on the network that the preview of a restore does not serve.

use crate::node::Metad;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use std::sync::Arc;
use ullage_transport::api::{error_response, level_of};

pub(super) async fn restrict(State(metad): State<Arc<Metad>>, request: Request, next: Next) -> Response {
    match metad.admit_call(request.uri().path()) {
        Ok(()) => next.run(request).await,
        Err(error) => error_response(&error, level_of(request.headers())),
    }
}
