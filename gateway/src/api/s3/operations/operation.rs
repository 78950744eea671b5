//! The declaration of an S3 operation: which requests select it, the parameters and headers that it accepts,
//! the permissions that it needs, its handler, and its entry in `docs/reference/s3.md`. Each family's file
//! has one such row per operation.

use super::headers::RejectedHeader;
use crate::api::s3::call::{Body, Call, OperationResponse};
use crate::api::s3::route::Route;
use futures::future::BoxFuture;
use std::fmt;
use std::future::Future;
use ullage_s3_policy::Action;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::{BodyUse, Head, Result};

/// The declaration of one S3 operation.
pub struct Operation {
    /// The name in the S3 API reference. Also used as the label in metrics, logs and the audit log.
    pub name: &'static str,
    /// The support level and notes shown in `docs/reference/s3.md`.
    pub support: Support,
    /// Which requests select the operation.
    pub(crate) route: Route,
    /// Query parameters that the operation reads, in addition to those of its route.
    pub(crate) parameters: &'static [&'static str],
    /// Headers that the operation reads and that a policy condition can test. A header that is ignored must
    /// not grant access.
    pub(crate) headers: &'static [&'static str],
    /// Headers that S3 defines for the operation but this gateway does not implement. Supported headers are
    /// read by the request parser, and all others are ignored.
    pub rejects: &'static [&'static [RejectedHeader]],
    /// Whether the operation supports conditional writes. Other write operations reject conditional headers.
    pub(crate) conditional: bool,
    /// How the operation uses the request body.
    pub(crate) body: BodyUse,
    /// Whether S3 requires a Content-MD5 or a checksum of the body.
    pub(crate) digest_required: bool,
    /// The operation's role in region discovery.
    pub(crate) discovery: Discovery,
    pub(crate) work: Work,
}

/// How completely an operation is supported, with notes for the compatibility table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Yes(&'static str),
    Partly(&'static str),
    /// Returns 501 NotImplemented.
    No,
}

/// How an operation helps a client that does not know the region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Discovery {
    None,
    /// It may be signed for `us-east-1`, as at Amazon's global endpoint.
    Global,
    /// Its responses have `x-amz-bucket-region`, errors included.
    RegionHeader,
}

/// How the requests of an operation are dispatched.
pub(crate) enum Work {
    /// Requests get 501.
    Unsupported,
    /// A CORS preflight request, which is not authenticated.
    Preflight,
    /// A POST form upload, which carries its credentials in form fields.
    Form,
    /// A handler, which runs after authentication.
    Handler(&'static dyn AnyHandler),
}

/// The functions that parse, authorize and execute an operation's requests.
pub(crate) struct Handler<R: 'static> {
    /// Parses the request from its head.
    pub(crate) read: fn(&Head<'_>) -> Result<R>,
    /// Returns the permissions that the caller needs.
    pub(crate) needs: fn(&R) -> RequiredPermissions,
    pub(crate) perform: Perform<R>,
}

/// The handler of an operation whose requests name only a bucket, and need this action on it.
pub(super) struct OnBucket(pub(super) Action, pub(super) Perform<BucketRequest>);

/// Executes a request by calling [`respond`] or [`respond_without_body`].
type Perform<R> = for<'a> fn(&'a Call<'a>, Body<'a>, &'a R) -> ResponseFuture<'a>;

/// Boxed, because a future that contained the states of all operations would be too large for every request
/// to carry.
pub(crate) type ResponseFuture<'a> = BoxFuture<'a, Result<OperationResponse>>;

/// Boxes `work` and converts its result to a response.
pub(super) fn respond<'a, T: Into<OperationResponse>>(
    work: impl Future<Output = Result<T>> + Send + 'a,
) -> ResponseFuture<'a> {
    // An async block would reserve space for `work` twice.
    Box::pin(futures::TryFutureExt::ok_into(work))
}

/// Like [`respond`], but first verifies that the request has no body.
pub(super) fn respond_without_body<'a, T: Into<OperationResponse>>(
    body: Body<'a>,
    work: impl Future<Output = Result<T>> + Send + 'a,
) -> ResponseFuture<'a> {
    after_empty_body(body, respond(work))
}

/// Not generic, so that it is compiled once instead of once per operation.
fn after_empty_body<'a>(body: Body<'a>, work: ResponseFuture<'a>) -> ResponseFuture<'a> {
    if body.wire.is_empty() && body.plan.accepts_empty_unchecked() {
        return work;
    }
    Box::pin(async move {
        body.none().await?;
        work.await
    })
}

/// A [`Handler`] with its request type erased.
pub(crate) trait AnyHandler: Sync {
    /// Parses the request from its head.
    fn read(&'static self, head: &Head<'_>) -> Result<Box<dyn TypedRequest>>;
}

/// A parsed request, paired with the handler that knows its type.
pub(crate) trait TypedRequest: fmt::Debug + Send + Sync {
    /// Returns the permissions that the caller needs.
    fn needs(&self) -> RequiredPermissions;

    fn perform<'a>(&'a self, call: &'a Call<'a>, body: Body<'a>) -> ResponseFuture<'a>;

    #[cfg(test)]
    fn as_any(&self) -> &dyn std::any::Any;
}

struct ParsedRequest<R, Needs> {
    request: R,
    needs: Needs,
    perform: Perform<R>,
}

impl<R: fmt::Debug + Send + Sync> AnyHandler for Handler<R> {
    fn read(&'static self, head: &Head<'_>) -> Result<Box<dyn TypedRequest>> {
        Ok(Box::new(ParsedRequest {
            request: (self.read)(head)?,
            needs: self.needs,
            perform: self.perform,
        }))
    }
}

impl AnyHandler for OnBucket {
    fn read(&'static self, head: &Head<'_>) -> Result<Box<dyn TypedRequest>> {
        Ok(Box::new(ParsedRequest {
            request: BucketRequest::read(head)?,
            needs: move |it: &BucketRequest| RequiredPermissions::of_bucket(self.0, &it.bucket),
            perform: self.1,
        }))
    }
}

impl<R, Needs> TypedRequest for ParsedRequest<R, Needs>
where
    R: fmt::Debug + Send + Sync + 'static,
    Needs: Fn(&R) -> RequiredPermissions + Send + Sync,
{
    fn needs(&self) -> RequiredPermissions {
        (self.needs)(&self.request)
    }

    fn perform<'a>(&'a self, call: &'a Call<'a>, body: Body<'a>) -> ResponseFuture<'a> {
        (self.perform)(call, body, &self.request)
    }

    #[cfg(test)]
    fn as_any(&self) -> &dyn std::any::Any {
        &self.request
    }
}

impl<R: fmt::Debug, Needs> fmt::Debug for ParsedRequest<R, Needs> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.request.fmt(f)
    }
}

impl Operation {
    /// Declares an unsupported operation. The rows of supported operations override the remaining fields.
    pub(crate) const fn new(name: &'static str, route: Route) -> Self {
        Self {
            name,
            support: Support::No,
            route,
            parameters: &[],
            headers: &[],
            rejects: &[],
            conditional: false,
            body: BodyUse::None,
            digest_required: false,
            discovery: Discovery::None,
            work: Work::Unsupported,
        }
    }

    pub fn is_supported(&self) -> bool {
        !matches!(self.work, Work::Unsupported)
    }

    /// Returns whether the operation uses this query parameter.
    pub(crate) fn reads_parameter(&self, name: &str) -> bool {
        self.route.is_selected_by(name) || self.parameters.contains(&name)
    }

    /// Returns the operation's row in the table in `docs/reference/s3.md`.
    pub fn documentation(&self) -> String {
        let (level, notes) = match self.support {
            Support::Yes(notes) => ("yes", notes),
            Support::Partly(notes) => ("partly", notes),
            Support::No => ("501", ""),
        };
        format!("| {} | {level} | {notes} |", self.name)
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// A document body of at most `bytes_max` bytes that is verified against the digests in the headers.
pub(crate) const fn document(bytes_max: u64) -> BodyUse {
    BodyUse::Document {
        bytes_max,
        checksummed: true,
    }
}
