//! A routed request, parsed by its operation's handler. Parsing needs an [`Authenticated`], so no operation
//! runs without a verified signature or an explicit anonymous caller.

use super::accepted;
use super::operations::Operation;
use super::operations::operation::{TypedRequest, Work};
use std::borrow::Cow;
use ullage_s3_protocol::head::Level;
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_protocol::{Authenticated, BodyPlan, Head, Result, S3Error};

/// A parsed S3 request.
#[derive(Debug)]
pub struct Request {
    pub operation: &'static Operation,
    /// The request, parsed into the operation's own type.
    pub(crate) typed: Box<dyn TypedRequest>,
    /// `x-amz-expected-bucket-owner`: the request fails with AccessDenied if the bucket has a different
    /// owner.
    pub expected_bucket_owner: Option<String>,
    /// How to decode and verify the body, as specified by the head.
    pub body: BodyPlan,
}

impl Request {
    /// Parses the request for a supported operation.
    ///
    /// # Errors
    /// NotImplemented for unsupported operations, headers and parameters; InvalidArgument or a similar code
    /// for malformed values; InvalidBucketName; the errors of [`BodyPlan::new`].
    pub fn parse(
        head: &Head<'_>,
        operation: &'static Operation,
        authenticated: &Authenticated,
    ) -> Result<Self> {
        let Work::Handler(handler) = operation.work else {
            return Err(S3Error::unsupported_operation(operation.name));
        };
        accepted::check(head, operation)?;
        if head.level() != Level::Service {
            check_bucket_name(head.bucket().unwrap_or(""))?;
        }
        let body = BodyPlan::new(head, authenticated, operation.body)?;
        if operation.digest_required && !body.has_integrity_check() {
            return Err(S3Error::invalid_request(
                "Missing required header for this request: Content-MD5 OR x-amz-checksum-*",
            ));
        }
        let typed = handler.read(head)?;
        let overrides = |(name, _): &(Cow<'_, str>, Cow<'_, str>)| {
            name.starts_with("response-") && operation.reads_parameter(name)
        };
        if authenticated.access_key().is_none() && head.query().iter().any(overrides) {
            return Err(S3Error::invalid_request(
                "Request specific response headers cannot be used for anonymous GET requests.",
            ));
        }
        Ok(Self {
            operation,
            typed,
            expected_bucket_owner: head.amz("x-amz-expected-bucket-owner")?.map(str::to_owned),
            body,
        })
    }

    /// Downcasts the typed request to `R`.
    #[cfg(test)]
    pub(super) fn typed<R: Clone + 'static>(&self) -> R {
        let typed = self.typed.as_any().downcast_ref::<R>();
        typed.expect("the request should have the expected type").clone()
    }
}

#[cfg(test)]
mod tests;
