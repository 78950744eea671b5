//! Streams metadata backups and log segments to a gateway. Any node can serve them from its own state.

use super::State;
use super::handlers::without_empty_redirect;
use futures::future::FutureExt;
use futures::stream::{self, StreamExt as _};
use std::sync::Arc;
use ullage_protocol::backup::BackupLogRequest;
use ullage_protocol::calls;
use ullage_protocol::metad::EmptyMessage;
use ullage_transport::api::{Api, error_response, level_of, read_message, streaming_response};

pub(super) fn add(api: Api<State>) -> Api<State> {
    let route = calls::BACKUP.spec.route;
    add_log(api).stream(route, move |state: State, _peer, request| {
        async move {
            let level = level_of(request.headers());
            if let Err(refused) = read_message::<EmptyMessage>(request.into_body(), route.body_bytes).await {
                return *refused;
            }
            let metad = Arc::clone(&state.metad);
            let result = metad.backup().await.map_err(without_empty_redirect);
            state.metrics.record_result(route.path, &result);
            match result {
                Ok(bytes) => streaming_response(bytes),
                Err(error) => error_response(&error, level),
            }
        }
        .boxed()
    })
}

fn add_log(api: Api<State>) -> Api<State> {
    let route = calls::BACKUP_LOG.spec.route;
    api.stream(route, move |state: State, _peer, request| {
        async move {
            let level = level_of(request.headers());
            let after = match read_message::<BackupLogRequest>(request.into_body(), route.body_bytes).await {
                Ok(request) => request.after,
                Err(refused) => return *refused,
            };
            let result = state
                .metad
                .backup_log(after)
                .await
                .map_err(without_empty_redirect);
            state.metrics.record_result(route.path, &result);
            match result {
                Ok(segment) => streaming_response(stream::iter(segment.map(std::io::Result::Ok)).boxed()),
                Err(error) => error_response(&error, level),
            }
        }
        .boxed()
    })
}
