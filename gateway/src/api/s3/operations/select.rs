//! SelectObjectContent: authorizes the request and opens the object. [`ullage_s3_select`] runs the SQL
//! statement.

mod events;
mod request;
mod worker;

use super::encryption;
use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, document, respond};
use super::read::WHOLE_OBJECT;
use super::versioning::found;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, OperationResponse};
use crate::api::s3::route::Verb::Post;
use crate::s3_errors::s3_error;
use http::StatusCode;
use ullage_gateway_core::data::get::Object;
use ullage_s3_protocol::requests::ObjectRequest;
use ullage_s3_protocol::requests::needs::{READ, RequiredPermissions};
use ullage_s3_protocol::sse::{self, CustomerKey};
use ullage_s3_protocol::versioning::version_name;
use ullage_s3_protocol::{Reply, Result, S3Error};
use ullage_s3_select::limits::EXPRESSION_BYTES_MAX;

/// The only POST request that changes nothing.
pub(crate) const NAME: &str = "SelectObjectContent";

pub(super) const OPERATIONS: &[Operation] = &[Operation {
    support: Yes(
        "see [select.md](../using-s3/select.md); CSV, JSON and Parquet, `ScanRange`, SSE-C, and also `versionId`",
    ),
    parameters: &["select-type", "versionId"],
    headers: &[sse::CUSTOMER_ALGORITHM],
    body: document(BODY_BYTES_MAX),
    work: Work::Handler(&Handler {
        read: |head| Ok((ObjectRequest::read(head)?, sse::customer_key(head)?)),
        needs: |(it, _)| RequiredPermissions::of_version(READ, it),
        perform: |call, body, (it, key)| respond(perform(call, body, it, key.as_ref())),
    }),
    ..Operation::new(NAME, Post.object(&["select"]))
}];

/// Enough for the longest statement with every second character escaped as an XML entity.
const BODY_BYTES_MAX: u64 = 4 * EXPRESSION_BYTES_MAX as u64;

async fn perform(
    call: &Call<'_>,
    body: Body<'_>,
    named: &ObjectRequest,
    key: Option<&CustomerKey>,
) -> Result<OperationResponse> {
    // Held until the select is admitted, so that queued requests count against the memory budget for
    // documents.
    let document = body.document().await?;
    let (request, reports_progress) = request::read(&document)?;
    let mut object = open(call, named).await?;
    encryption::unlock(call, &mut object, key)?;
    let slot = call
        .shared
        .selects
        .admit(call.caller.account())
        .await
        .map_err(s3_error)?;
    drop(document);
    let running = worker::start(call.shared, request, object, slot);
    let events = events::stream(running, call.shared.keep_alive_interval, reports_progress).await?;
    let reply =
        Reply::empty(StatusCode::OK).with_headers([("content-type", "application/octet-stream".to_owned())]);
    Ok(OperationResponse::Events(reply, events))
}

async fn open(call: &Call<'_>, named: &ObjectRequest) -> Result<Object> {
    let version_id = named.version_id.as_deref();
    let version = version_name(version_id)?;
    let object = call.run_authorized_read(&named.bucket, |bucket, permission| async move {
        let name = call.object_name(&bucket, &named.key, version);
        let object = call.store.open(&bucket, name, WHOLE_OBJECT).await?;
        permission.check_found(object, |object| &object.version)
    });
    let object = object.await.map_err(operation_error)?;
    found(object, "POST", &named.key, version_id)
}

/// Converts an error in the statement, its options or the object's content to an S3 error. All of them have
/// status 400.
fn select_error(error: ullage_s3_select::Error) -> S3Error {
    S3Error::invalid_request(error.message).with_code_name(error.code.as_str())
}
