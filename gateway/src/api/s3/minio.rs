//! Requests that only MinIO serves, from its client `mc` and from probes that were written for it.
//!
//! MinIO reserves the bucket name `minio` for its own routes. Here that is an ordinary name, so a bucket
//! called `minio` takes precedence. Without such a bucket the health routes respond like the gateway's own,
//! and the admin routes return NotImplemented. Both happen before authentication: `mc admin` signs for an
//! empty region, and `mc watch` signs repeated parameters in another order than Amazon specifies, so either
//! would otherwise get a misleading signature error.

use crate::api::context::ApiContext;
use http::request::Parts;
use http::{Method, StatusCode, header};
use std::time::Duration;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::sigv4::signed_region;
use ullage_s3_protocol::{ErrorCode, Head, Reply, Result, S3Error};

const BUCKET: &str = "minio";
/// The admin, KMS and metrics routes begin with one of these.
const ADMIN_PATHS: [&str; 4] = [
    "/minio/admin/v",
    "/minio/kms/v",
    "/minio/metrics/v",
    "/minio/v2/metrics/",
];
/// Kubernetes gives a probe one second by default, and liveness must not depend on the metadata service.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// The response to one of MinIO's health routes, or `None` if the request is for S3.
pub(super) async fn health(shared: &ApiContext, parts: &Parts) -> Option<Reply> {
    let (status, text) = match parts.uri.path().strip_prefix("/minio/health/")? {
        "live" => shared.liveness(),
        "ready" if shared.is_ready() => (StatusCode::OK, "ready\n"),
        "ready" => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
        "cluster" | "cluster/read" => shared.cluster_health().await,
        _ => return None,
    };
    if !matches!(parts.method, Method::GET | Method::HEAD) || shared.websites.is_host_of(parts) {
        return None;
    }
    let head = Head::parse(parts, &shared.endpoint).ok()?;
    if head.is_virtual_host() {
        return None;
    }
    let exists = match shared.serving() {
        Some(store) => bucket_exists(store).await,
        None => None,
    };
    // While it is unknown whether the bucket exists, assume that a client with credentials wants an object.
    // It must not get a probe response.
    let has_credentials = parts.headers.contains_key(header::AUTHORIZATION)
        || head.has_parameter("X-Amz-Signature")
        || head.has_parameter("Signature");
    let was_seen = || {
        shared
            .store()
            .is_some_and(|store| store.settings_cache().bucket_last_seen(BUCKET).is_some())
    };
    if exists.unwrap_or_else(|| has_credentials || was_seen()) {
        return None;
    }
    let mut reply = Reply::empty(status);
    reply.set(header::CONTENT_TYPE, "text/plain; charset=utf-8");
    reply.body = text.into();
    Some(reply)
}

/// Rejects the requests of `mc admin` and `mc watch` with a NotImplemented error that names the alternative.
pub(super) async fn reject_extensions(store: &Store, head: &Head<'_>) -> Result<()> {
    if head.method() == Method::GET && head.key().is_none() && head.has_parameter("events") {
        let message = "MinIO's ListenBucketNotification is not implemented. Add a webhook or NATS target with \
                       `ullage admin target add`, and name it in the bucket's notification configuration.";
        // For the code NotImplemented, `mc watch` prints its own text instead of the message. This header
        // overrides the code for MinIO's clients only.
        return Err(S3Error::new(ErrorCode::NotImplemented, message)
            .with_header("x-minio-error-code", "XNotImplemented"));
    }
    let is_admin_path =
        !head.is_virtual_host() && ADMIN_PATHS.iter().any(|path| head.raw_path().starts_with(path));
    // No S3 request can be signed for an empty region, so it cannot be meant for the bucket.
    if is_admin_path && (signed_region(head) == Some("") || bucket_exists(store).await == Some(false)) {
        let message = "MinIO's admin API is not implemented. This is an Ullage store: use `ullage admin`.";
        return Err(S3Error::new(ErrorCode::NotImplemented, message));
    }
    Ok(())
}

/// Whether a bucket named `minio` exists; `None` if the metadata service does not respond in time.
async fn bucket_exists(store: &Store) -> Option<bool> {
    // On the heap, so that the lookup does not enlarge the future of every request.
    let lookup = Box::pin(store.settings_cache().bucket(BUCKET));
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
        Ok(Ok(_)) => Some(true),
        Ok(Err(Error::Rejected(Rejection::NoSuchBucket))) => Some(false),
        Ok(Err(_)) | Err(_) => None,
    }
}
