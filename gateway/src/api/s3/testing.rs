//! Test helpers that run the server's steps from a signed request to a typed request.

use super::protocol_testing::{authenticate, signed};
use super::request::Request;
use super::route::route;
use http::request::Parts;
use ullage_s3_protocol::{Endpoint, Head, Result};

/// Parses, routes and authenticates a request, as the server does.
pub(super) fn parse_request(parts: &Parts, endpoint: &Endpoint) -> Result<Request> {
    let head = Head::parse(parts, endpoint)?;
    let operation = route(&head)?;
    let authenticated = authenticate(&head)?;
    Request::parse(&head, operation, &authenticated)
}

/// Signs and parses a path-style request.
pub(super) fn request(method: &str, target: &str, headers: &[(&str, &str)]) -> Result<Request> {
    parse_request(&signed(method, target, headers, None), &Endpoint::default())
}
