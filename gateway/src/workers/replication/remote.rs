//! The bucket of a replication target, and what its errors mean for the queue.
//!
//! An error can concern the whole target (an outage, wrong credentials) or one object, and the status alone
//! does not tell which: SignatureDoesNotMatch is returned both for a wrong secret and for a header that the
//! store canonicalizes differently. So a request that involves no object, GetBucketVersioning, serves as a
//! health check. An object is blamed only if that check passes both before and after the failed transfer.

use crate::workers::failure::Failure;
use http::Method;
use reqwest::{ClientBuilder, Url};
use std::sync::Arc;
use std::time::Duration;
use ullage_gateway_core::environment::Clock;
use ullage_s3_client::{Client, Error, Request, ServiceError};
use ullage_s3_protocol::time::UnixMs;
use zeroize::Zeroizing;

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Replication reads only short documents.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// The error codes with status 400 that concern the whole target.
const TARGET_CODES: &[&str] = &[
    "AuthorizationHeaderMalformed",
    "IllegalLocationConstraintException",
    "XMinioAdminBucketQuotaExceeded",
];

/// Whether an error code means that a body was damaged or delayed in transit.
pub(super) fn is_transit_error(code: &str) -> bool {
    matches!(
        code,
        "BadDigest" | "IncompleteBody" | "RequestTimeout" | "XAmzContentSHA256Mismatch"
    )
}

pub(crate) struct Remote {
    pub(super) client: Client,
    pub(super) bucket: String,
    pub(super) clock: Arc<dyn Clock>,
}

impl Remote {
    pub(crate) fn new(
        http: ClientBuilder,
        (endpoint, bucket, region): (Url, String, String),
        (access_key, secret_key): (String, Zeroizing<String>),
        clock: &Arc<dyn Clock>,
    ) -> reqwest::Result<Self> {
        let config = ullage_s3_client::Config {
            endpoint,
            region,
            access_key,
            secret_key,
            session_token: None,
            idle_timeout: IDLE_TIMEOUT,
            // The queue's worker retries.
            attempts: 1,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        let signing_clock = Arc::clone(clock);
        Ok(Self {
            client: Client::new(http, config)?.with_clock(move || UnixMs(signing_clock.wall().0)),
            bucket,
            clock: Arc::clone(clock),
        })
    }

    pub(super) fn request(&self, method: Method, key: &str) -> Request {
        Request::new(method, &self.bucket, key)
    }

    /// Checked before each write, because without versioning a write destroys the previous replica.
    pub(crate) async fn require_versioning(&self) -> Result<(), Failure> {
        match self.client.is_versioned(&self.bucket).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Failure::Temporary(format!(
                "versioning is not enabled on the target bucket {}; replication is paused until it is enabled",
                self.bucket
            ))),
            Err(error) => Err(Failure::Temporary(format!(
                "GetBucketVersioning: {}",
                Failure::temporary(error)
            ))),
        }
    }

    /// Returns `failure` if the target is healthy, and otherwise the target's own failure.
    pub(crate) async fn confirm(&self, failure: Failure) -> Failure {
        match failure {
            Failure::Temporary(_) => failure,
            _ => self.require_versioning().await.err().unwrap_or(failure),
        }
    }
}

/// Classifies the error of an object's request, assuming that the target is healthy. See [`Remote::confirm`].
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let kind: fn(String) -> Self = match &error {
            Error::InvalidRequest(_) => Self::Permanent,
            Error::Transport(_) | Error::Stalled(_) | Error::InvalidResponse(_) => Self::Entry,
            Error::Service(ServiceError { status, code, .. }) => match (status.as_u16(), code.as_str()) {
                (429 | 502..=504 | 507, _) => Self::Temporary,
                (400, code) if TARGET_CODES.contains(&code) => Self::Temporary,
                (400, code) if is_transit_error(code) => Self::Entry,
                (400 | 405 | 413 | 414 | 431 | 501, _)
                | (_, "AccessDenied" | "NoSuchKey" | "NoSuchVersion" | "SignatureDoesNotMatch") => {
                    Self::Permanent
                }
                _ => Self::Entry,
            },
        };
        kind(Self::temporary(error).to_string())
    }
}
