//! The context of one authenticated S3 request: its caller, its authorization, and the helpers that all
//! operations use to build their responses.

pub(super) mod access_records;
pub mod authorize;
pub(crate) mod errors;
pub(crate) mod owners;
pub(super) mod progress;
pub(crate) mod quota;
mod reservation;
mod tenant;

use crate::api::audit::{AUDIT, AuditLine};
use crate::api::context::ApiContext;
use crate::api::io::request_body::RequestBody;
use crate::api::io::response_body::ObjectBytes;
use authorize::{Admission, Caller, RequestFacts};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use progress::Progress;
use std::sync::OnceLock;
use tracing::info;
use ullage_gateway_core::data::get::ObjectName;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::memory::{Budget, MemoryPermit};
use ullage_model::ids::VersionName;
use ullage_model::namespace::rows::BucketRow;
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::{BodyPlan, ErrorCode, Reply, Result, S3Error};

/// One authenticated request, without its typed parameters and its body.
#[derive(Debug)]
pub(crate) struct Call<'a> {
    /// The operation's name in the S3 API reference.
    pub(crate) operation: &'static str,
    pub(crate) shared: &'a ApiContext,
    /// The data path.
    pub(crate) store: &'a Store,
    pub(crate) caller: Caller,
    /// `None` for an anonymous caller.
    pub(crate) access_key: Option<&'a str>,
    /// The permissions that the operation requires.
    pub(crate) needs: RequiredPermissions,
    /// The result of the authorization check that ran before the body was read.
    pub(crate) admitted: OnceLock<Admission>,
    /// The parts of the request that policy conditions can test.
    pub(crate) request: RequestFacts<'a>,
    /// Identifies the request in calls to the other services.
    pub(crate) request_id: u64,
    /// This gateway's region.
    pub(crate) region: &'a str,
    /// The client's scheme, the Host header including its port, and the path as received. Used only to build
    /// responses.
    pub(crate) url: (&'a str, &'a str, &'a str),
    /// The request's progress, shared with the code that sends the response.
    pub(crate) progress: &'a Progress,
    /// The value of `x-amz-expected-bucket-owner`.
    pub(crate) expected_owner: Option<String>,
}

impl Call<'_> {
    /// Names an object, or a version of it, in a lookup for this request.
    pub(crate) fn object_name(
        &self,
        bucket: &BucketRow,
        key: &str,
        version: Option<VersionName>,
    ) -> ObjectName {
        ObjectName {
            bucket: bucket.bucket,
            key: key.to_owned(),
            version,
            request_id: self.request_id,
        }
    }
}

/// A request body that has not been read yet.
#[derive(Debug)]
pub(crate) struct Body<'a> {
    /// The raw body. Reading it sends `100 Continue` if the client is waiting for it.
    pub(crate) wire: &'a mut RequestBody,
    /// What the headers declare about the body.
    pub(crate) plan: BodyPlan,
    /// The memory budget that the body counts against if it is read as a document.
    pub(crate) memory: &'a Budget,
}

impl Body<'_> {
    /// Reads and verifies the whole body.
    pub(crate) async fn document(self) -> Result<Bytes> {
        self.wire.document(self.plan, self.memory).await
    }

    /// Reads and verifies the whole body, and reserves memory for the response. `response_bytes` computes the
    /// maximum response size from the body's length.
    pub(crate) async fn document_with_response_memory(
        self,
        response_bytes: impl Fn(u64) -> u64,
    ) -> Result<(Bytes, MemoryPermit)> {
        self.wire
            .document_with_response_memory(self.plan, self.memory, response_bytes)
            .await
    }

    /// Requires that the body is empty, as the headers declared.
    pub(crate) async fn none(self) -> Result<()> {
        self.document().await.map(drop)
    }
}

impl From<Reply> for OperationResponse {
    fn from(reply: Reply) -> Self {
        Self::Whole(reply)
    }
}

/// The result of an S3 operation.
pub(crate) enum OperationResponse {
    /// A complete response.
    Whole(Reply),
    /// Headers followed by the messages of an event stream.
    Events(Reply, BoxStream<'static, Bytes>),
    /// Headers followed by an object's bytes.
    Object {
        reply: Reply,
        /// The first bytes, which have already been read and verified.
        first: Bytes,
        rest: ObjectBytes,
        /// The total length of the body.
        bytes: u64,
    },
}

impl OperationResponse {
    /// Returns the status and headers, including the body if the response is complete.
    pub(crate) fn reply_mut(&mut self) -> &mut Reply {
        let (Self::Whole(reply) | Self::Events(reply, _) | Self::Object { reply, .. }) = self;
        reply
    }
}

/// Runs a change to a bucket and writes an audit record with the caller, the bucket and the outcome. The
/// future is boxed because few requests change a bucket.
pub(crate) async fn audited<T>(call: &Call<'_>, bucket: &str, change: BoxFuture<'_, Result<T>>) -> Result<T> {
    let line = AuditLine::new(|outcome| {
        info!(
            target: AUDIT,
            request_id = %format_args!("{:016X}", call.request_id),
            access_key = call.access_key.unwrap_or_default(),
            operation = call.operation,
            bucket,
            outcome,
            "bucket change"
        );
    });
    line.during(change, |error| error.code().as_str()).await
}

pub(crate) fn no_such_bucket(name: &str) -> S3Error {
    S3Error::from(ErrorCode::NoSuchBucket).with("BucketName", name)
}
