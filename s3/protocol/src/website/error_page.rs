//! Error pages for website visitors. They use HTML instead of XML, with the same layout as Amazon S3.

use crate::error::S3Error;
use crate::percent::{self, Slash};
use crate::responses::{Reply, RequestIds};

/// The header that carries the error code, whether the default or a custom error page is served.
pub const ERROR_CODE: &str = "x-amz-error-code";
/// The error details that are shown on the page.
const DETAILS: [&str; 6] = [
    "BucketName",
    "Key",
    "Method",
    "Condition",
    "RangeRequested",
    "ActualObjectSize",
];
/// The details that explain why the custom error document could not be served.
const DOCUMENT_CODE: &str = "ErrorDocumentCode";
const DOCUMENT_MESSAGE: &str = "ErrorDocumentMessage";

/// Adds details to `error` reporting that the website's error document could not be read because of
/// `failure`.
pub fn with_failed_document(error: S3Error, failure: &S3Error) -> S3Error {
    error
        .with(DOCUMENT_CODE, failure.code().as_str())
        .with(DOCUMENT_MESSAGE, failure.message())
}

/// Returns the response headers that describe an error.
pub fn error_headers(error: &S3Error) -> Vec<(&'static str, String)> {
    let mut headers = vec![
        (ERROR_CODE, error.code().as_str().to_owned()),
        ("x-amz-error-message", error.message().to_owned()),
    ];
    let key = error.detail("Key").map(|key| percent::encode(key, Slash::Keep));
    headers.extend(key.map(|key| ("x-amz-error-detail-key", key)));
    headers
}

/// Builds the gateway's default error page.
pub fn error_page(error: &S3Error, ids: &RequestIds) -> Reply {
    let status = error.status();
    let mut page = format!("<html>\n<head><title>{status}</title></head>\n<body>\n<h1>{status}</h1>\n");
    let mut facts = vec![("Code", error.code().as_str()), ("Message", error.message())];
    facts.extend(
        DETAILS
            .into_iter()
            .filter_map(|name| Some((name, error.detail(name)?))),
    );
    facts.extend([
        ("RequestId", ids.request_id.as_str()),
        ("HostId", ids.host_id.as_str()),
    ]);
    push_list(&mut page, &facts);
    if let (Some(code), Some(message)) = (error.detail(DOCUMENT_CODE), error.detail(DOCUMENT_MESSAGE)) {
        page.push_str("<h3>An Error Occurred While Attempting to Retrieve a Custom Error Document</h3>\n");
        push_list(&mut page, &[("Code", code), ("Message", message)]);
    }
    page.push_str("<hr/>\n</body>\n</html>\n");
    let reply = Reply {
        body: page.into(),
        ..Reply::error(error, "", ids)
    };
    reply
        .with_headers(error_headers(error))
        .with_headers([("content-type", "text/html; charset=utf-8".to_owned())])
}

fn push_list(page: &mut String, facts: &[(&str, &str)]) {
    page.push_str("<ul>\n");
    for &(name, text) in facts {
        page.extend(["<li>", name, ": ", &*quick_xml::escape::escape(text), "</li>\n"]);
    }
    page.push_str("</ul>\n");
}
