//! Request checks and response headers that keep other web pages from using the console, and keep users'
//! objects from running as code in its origin.
//!
//! `SameSite` is not enough. Browsers treat all ports of a host as one site, and the S3 port serves pages
//! that any user can write.

use crate::error::{AdminError, Result};
use crate::response::JSON;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use ullage_s3_protocol::Head;

const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; \
    media-src 'self' blob:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    frame-src 'self'; require-trusted-types-for 'script'; trusted-types 'none'";
const DATA_POLICY: &str = "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads";
/// Has no `sandbox`, which disables the PDF viewer in some browsers.
const PDF_POLICY: &str = "default-src 'none'; form-action 'none'; frame-ancestors 'self'";

/// Rejects requests that the browser marks as coming from another origin. Browsers only send this header over
/// HTTPS and to loopback addresses. Elsewhere, the token and [`guard_data`] are the only protection.
pub(super) fn require_same_origin(head: &Head<'_>) -> Result<()> {
    match head.header("sec-fetch-site")? {
        None | Some("same-origin" | "none") => Ok(()),
        Some(_) => Err(AdminError::new(
            StatusCode::FORBIDDEN,
            "AccessDenied",
            "cross-origin request rejected: only the console's own page may call this route",
        )),
    }
}

/// A sign-in request has no token yet. Other origins cannot send JSON without a CORS preflight, which is
/// never approved.
pub(super) fn require_json(head: &Head<'_>) -> Result<()> {
    let kind = head
        .header("content-type")?
        .and_then(|kind| kind.split(';').next());
    if kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case(JSON)) {
        Ok(())
    } else {
        Err(AdminError::invalid(
            "the sign-in request must have the content type application/json",
        ))
    }
}

/// Sets the security headers for the console's static files.
pub(super) fn guard_page(headers: &mut HeaderMap) {
    guard(headers, PAGE_POLICY, "no-cache");
}

/// Sets the security headers for all other responses. Whatever headers were stored with an object, it is
/// never executed, cached, or readable by another origin.
pub(super) fn guard_data(method: &Method, headers: &mut HeaderMap) {
    // The console sends a HEAD request to display the headers that were stored with an object.
    if let Some(stored) = headers.remove(header::CACHE_CONTROL) {
        headers.insert("x-ullage-cache-control", stored);
    }
    guard(headers, DATA_POLICY, "no-store");
    if method == Method::HEAD {
        return;
    }
    // A download must contain the stored bytes, not their decompressed form.
    headers.remove(header::CONTENT_ENCODING);
    let text = |name: &str| {
        let bytes = headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default();
        String::from_utf8_lossy(bytes).to_ascii_lowercase()
    };
    let (kind, disposition) = (text("content-type"), text("content-disposition"));
    // The page's Content Security Policy treats objects as same-origin. Every JavaScript type in the MIME
    // Sniffing standard contains "script".
    if kind.contains("script") || kind.contains("css") {
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        );
    }
    if !disposition.starts_with("attachment;") {
        headers.insert(
            header::CONTENT_DISPOSITION,
            HeaderValue::from_static("attachment"),
        );
    }
}

/// Sets the security headers for an object that the page shows in a frame. The fixed content type and `nosniff`
/// ensure that only the browser's PDF viewer interprets the bytes, even if they are HTML. The viewer has no
/// access to the console's origin.
pub(super) fn guard_pdf(headers: &mut HeaderMap) {
    guard(headers, PDF_POLICY, "no-store");
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/pdf"));
    headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("inline"));
}

fn guard(headers: &mut HeaderMap, policy: &'static str, caching: &'static str) {
    for (name, value) in [
        ("content-security-policy", policy),
        ("cache-control", caching),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
