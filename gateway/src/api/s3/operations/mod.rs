//! The S3 operations, with one file per family. Each file has one row ([`Operation`]) that fully describes
//! each of its operations, followed by the handlers. Only these files use both the S3 protocol's types and
//! the store's.
//!
//! To add an operation, move its row from `unsupported.rs` to the file of its family. To add a family, create
//! a file and list it in `FAMILIES`.

mod acl;
mod append;
pub(super) mod attributes;
mod bucket_documents;
mod bucket_policy;
pub(super) mod buckets;
mod configurations;
mod copy;
mod copy_part;
mod copy_source;
mod cors;
pub mod default_class;
mod delete;
pub(crate) mod delivery;
pub(crate) mod encryption;
pub(super) mod headers;
pub(super) mod internal_request;
pub(crate) mod inventory;
pub(crate) mod lifecycle;
pub(super) mod listing;
pub(crate) mod logging;
pub(super) mod multipart;
pub(crate) mod notification;
pub(crate) mod object_lock;
mod object_options;
pub(crate) mod operation;
mod post;
mod public_access;
pub(super) mod read;
mod release;
pub(crate) mod rename;
pub(crate) mod replication;
pub(crate) mod request_payment;
mod requested_acl;
mod reservations;
mod resource_tags;
mod root_request;
pub(crate) mod select;
mod stored_only;
mod tagging;
mod unsupported;
pub(super) mod uploads;
pub(super) mod versioning;
pub(crate) mod website;
pub(super) mod website_endpoint;
pub(super) mod write;

pub use bucket_policy::BucketPolicy;
pub(crate) use cors::{add_headers as add_cors_headers, preflight};
pub(crate) use delivery::WorkerHost;
pub use headers::RejectedHeader;
pub use operation::{Operation, Support};
pub(crate) use post::{FormUpload, post_object};

use super::call::{Body, Call, OperationResponse};
use operation::TypedRequest;
use ullage_s3_protocol::replication::STATUS;
use ullage_s3_protocol::{ErrorCode, Head, Result, S3Error};

/// One entry per family. The order does not matter.
const FAMILIES: &[&[Operation]] = &[
    acl::OPERATIONS,
    attributes::OPERATIONS,
    bucket_policy::OPERATIONS,
    buckets::OPERATIONS,
    copy::OPERATIONS,
    copy_part::OPERATIONS,
    cors::OPERATIONS,
    default_class::OPERATIONS,
    delete::OPERATIONS,
    encryption::OPERATIONS,
    inventory::OPERATIONS,
    stored_only::ACCELERATE_OPERATIONS,
    stored_only::ANALYTICS_OPERATIONS,
    stored_only::METRICS_OPERATIONS,
    stored_only::TIERING_OPERATIONS,
    lifecycle::OPERATIONS,
    listing::OPERATIONS,
    logging::OPERATIONS,
    multipart::OPERATIONS,
    unsupported::OPERATIONS,
    notification::OPERATIONS,
    object_lock::OPERATIONS,
    post::OPERATIONS,
    public_access::OPERATIONS,
    read::OPERATIONS,
    release::OPERATIONS,
    rename::OPERATIONS,
    replication::OPERATIONS,
    request_payment::OPERATIONS,
    reservations::OPERATIONS,
    resource_tags::OPERATIONS,
    select::OPERATIONS,
    tagging::OPERATIONS,
    uploads::OPERATIONS,
    versioning::OPERATIONS,
    website::OPERATIONS,
    write::OPERATIONS,
];

/// Returns all operations of the S3 API, including unsupported ones.
pub fn operations() -> impl Iterator<Item = &'static Operation> {
    FAMILIES.iter().copied().flatten()
}

/// Authorizes the request and runs its handler.
pub(crate) async fn perform(
    call: &Call<'_>,
    body: Body<'_>,
    request: &dyn TypedRequest,
) -> Result<OperationResponse> {
    call.admit_tenant().await?;
    if call.request.head.headers().contains_key(STATUS) {
        Box::pin(replication::admit_replica(call)).await?;
    }
    match request.perform(call, body).await {
        Err(error) => Err(with_missing_key(
            call.hide_not_found(error).await,
            call.request.head,
        )),
        result => result,
    }
}

/// Adds the request's key to a NoSuchKey error, unless the handler has already named the missing key.
fn with_missing_key(error: S3Error, head: &Head<'_>) -> S3Error {
    match head.key() {
        Some(key) if error.code() == ErrorCode::NoSuchKey && error.detail("Key").is_none() => {
            error.with("Key", key)
        }
        _ => error,
    }
}
