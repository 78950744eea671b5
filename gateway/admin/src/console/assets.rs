//! The console's static files, built from `console/` and compiled into the binary. They are public and reveal
//! nothing about the store.

use super::browser;
use crate::response::{TEXT, buffered_response};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, header};
use std::sync::LazyLock;
use ullage_gateway::api::io::response_body::ResponseBody;

macro_rules! built {
    ($name:literal) => {
        include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../console/dist/", $name))
    };
}

/// Path, content type and bytes.
static FILES: [(&str, &str, &[u8]); 4] = [
    ("/console/", "text/html; charset=utf-8", built!("index.html")),
    (
        "/console/app.js",
        "text/javascript; charset=utf-8",
        built!("app.js"),
    ),
    ("/console/app.css", "text/css; charset=utf-8", built!("app.css")),
    ("/console/icon.svg", "image/svg+xml", built!("icon.svg")),
];

/// A single ETag shared by all of the files.
static ETAG: LazyLock<String> = LazyLock::new(|| {
    let mut digest = blake3::Hasher::new();
    for (_, _, bytes) in &FILES {
        digest.update(bytes);
    }
    format!("\"{}\"", digest.finalize().to_hex())
});

/// Returns the requested file, or a redirect to the console if a browser requests just the port. Returns
/// `None` for any other request.
pub(super) fn serve(parts: &Parts) -> Option<Response<ResponseBody>> {
    if !matches!(parts.method, Method::GET | Method::HEAD) {
        return None;
    }
    let has = |name, part: &str| {
        let value = parts
            .headers
            .get::<header::HeaderName>(name)
            .and_then(|value| value.to_str().ok());
        value.is_some_and(|value| value.contains(part))
    };
    let path = parts.uri.path();
    if path == "/console" || (path == "/" && has(header::ACCEPT, "text/html")) {
        let mut response = buffered_response(StatusCode::FOUND, TEXT, Bytes::new());
        // The redirect is relative, so that a proxy can add a path prefix.
        response
            .headers_mut()
            .insert(header::LOCATION, HeaderValue::from_static("console/"));
        return Some(response);
    }
    let (_, kind, bytes) = FILES.iter().find(|(known, ..)| *known == path)?;
    let mut response = if has(header::IF_NONE_MATCH, &ETAG) {
        buffered_response(StatusCode::NOT_MODIFIED, kind, Bytes::new())
    } else {
        buffered_response(StatusCode::OK, kind, Bytes::from_static(bytes))
    };
    response
        .headers_mut()
        .insert(header::ETAG, HeaderValue::from_static(ETAG.as_str()));
    browser::guard_page(response.headers_mut());
    Some(response)
}
