//! The destination of access logs and inventory reports, and the PutObject request that stores them there.

use crate::error::{ErrorCode, S3Error};
use http::request::Builder;
use http::{Method, Request};

/// Where the files are delivered.
#[derive(Debug)]
pub struct Destination {
    /// The service principal that writes the files.
    pub service: &'static str,
    /// The bucket that files are stored in.
    pub bucket: String,
    /// The account that must own the bucket.
    pub account: Option<String>,
    /// The grant and encryption headers.
    pub headers: Vec<(&'static str, String)>,
}

impl Destination {
    /// Returns whether files are stored with `x-amz-grant-*` headers.
    pub fn has_grants(&self) -> bool {
        self.headers
            .iter()
            .any(|(name, _)| name.starts_with("x-amz-grant-"))
    }

    /// Returns the method and headers of the PutObject that stores a file.
    pub fn request(&self) -> Builder {
        let mut request = Request::builder().method(Method::PUT);
        for (name, value) in &self.headers {
            request = request.header(*name, value.as_bytes());
        }
        if self.has_grants() {
            return request;
        }
        // The example policies in Amazon's documentation require this ACL.
        request.header("x-amz-acl", "bucket-owner-full-control")
    }

    /// Rewrites an AccessDenied error to explain which permission `writer` needs. Other errors are returned
    /// unchanged.
    pub fn explain(&self, writer: &str, error: S3Error) -> S3Error {
        if error.code() != ErrorCode::AccessDenied {
            return error;
        }
        let grants = if self.has_grants() {
            ", with the specified grants"
        } else {
            ""
        };
        let owner = self
            .account
            .as_ref()
            .map(|account| format!(", and account {account} must own the bucket"));
        let (bucket, owner) = (&self.bucket, owner.unwrap_or_default());
        let message = format!(
            "Access Denied: {writer} must have the s3:PutObject permission on bucket {bucket}{grants}{owner}."
        );
        S3Error::new(ErrorCode::AccessDenied, message)
    }
}
