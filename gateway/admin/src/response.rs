//! The HTTP responses of the admin listener.

use super::error::{AdminError, Result};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, header};
use ullage_gateway::api::io::request_body::RequestBody;
use ullage_gateway::api::io::response_body::ResponseBody;

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";

/// Discards the unread part of the request body and returns `response`, ready to be sent.
pub(super) async fn finish_response(
    parts: &Parts,
    body: RequestBody,
    mut response: Response<ResponseBody>,
) -> Response<ResponseBody> {
    body.discard_unread().await.apply(parts, &mut response);
    if parts.method == Method::HEAD {
        *response.body_mut() = ResponseBody::Whole(None);
    }
    response
}

pub(super) fn into_response(result: Result<Response<ResponseBody>>) -> Response<ResponseBody> {
    result.unwrap_or_else(|error| buffered_response(error.status, JSON, error.into_body().encode().into()))
}

/// Returns a 200 response with a serialized document.
pub(super) fn json(encoded: serde_json::Result<Vec<u8>>) -> Result<Response<ResponseBody>> {
    let document = encoded.map_err(|error| {
        tracing::error!(%error, "failed to serialize an admin API response as JSON");
        AdminError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "InternalError",
            "failed to serialize the response",
        )
    })?;
    Ok(buffered_response(StatusCode::OK, JSON, document.into()))
}

pub(super) fn text(status: StatusCode, content_type: &'static str, text: String) -> Response<ResponseBody> {
    buffered_response(status, content_type, text.into())
}

pub(super) fn buffered_response(
    status: StatusCode,
    content_type: &'static str,
    bytes: Bytes,
) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::whole(bytes));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
