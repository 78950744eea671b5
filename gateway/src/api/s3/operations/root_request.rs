//! The requests that an import sends to its own gateway as the root user, so that imported settings pass the same
//! validation as those of clients.

use super::internal_request::{self, InternalRequestContext};
use super::write::PUT_OBJECT;
use super::{encryption, perform};
use crate::api::io::request_body::{RequestBody, document_memory};
use crate::api::s3::call::Body;
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::{Request, route};
use bytes::Bytes;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::sse::RequestedEncryption;
use ullage_s3_protocol::{Authenticated, Endpoint, Head, Result};

pub(super) async fn send(context: InternalRequestContext<'_>, request: http::Request<Bytes>) -> Result<()> {
    let (parts, document) = request.into_parts();
    let head = Head::parse(&parts, &Endpoint::default())?;
    let request = Request::parse(&head, route(&head)?, &Authenticated::anonymous(&head)?)?;
    let call = context.call(
        request.operation.name,
        &head,
        Caller::root(),
        request.typed.needs(),
    );
    let body = Body {
        wire: &mut RequestBody::in_memory(document),
        plan: request.body,
        memory: &document_memory(),
    };
    perform(&call, body, &*request.typed).await.map(drop)
}

/// Chooses the keys of a new object.
pub(super) async fn sealing(
    context: InternalRequestContext<'_>,
    bucket: &Bucket,
    requested: &RequestedEncryption,
) -> Result<Sealing> {
    let parts = internal_request::for_object(http::Request::builder(), &bucket.name, "")?;
    let head = Head::parse(&parts, &Endpoint::default())?;
    let call = context.call(
        PUT_OBJECT.name,
        &head,
        Caller::root(),
        RequiredPermissions::ByHandler,
    );
    encryption::sealing(requested, &call, bucket).await
}
