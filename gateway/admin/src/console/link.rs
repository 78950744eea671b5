//! Presigned URLs for objects. The web page cannot create them because it does not keep the secret key. A
//! link has the permissions that its creator has when the link is used.

use crate::error::{AdminError, Result};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use ullage_s3_client::signing::{self, Signer};
use ullage_s3_protocol::limits::PRESIGNED_SECONDS_MAX;
use ullage_s3_protocol::percent::{Slash, encode};

/// The request body of `POST /console/api/link`.
#[derive(Debug, Deserialize)]
pub(super) struct LinkRequest {
    bucket: String,
    key: String,
    version_id: Option<String>,
    /// How long the link is valid: 1 to [`PRESIGNED_SECONDS_MAX`].
    seconds: u64,
    /// The S3 endpoint that the link's recipient uses, if it differs from the gateway's listen address. It is
    /// only written into the link, never contacted.
    endpoint: Option<String>,
}

impl LinkRequest {
    /// Rejects a link that would stop working early because the temporary keys that sign it expire in `ttl_ms`.
    pub(super) fn require_expiry_within(&self, ttl_ms: u64) -> Result<()> {
        if self.seconds <= ttl_ms / 1000 {
            return Ok(());
        }
        Err(AdminError::invalid(format!(
            "a link cannot outlast your role's session, which ends in {} min: choose a shorter time",
            ttl_ms / 60_000
        )))
    }
}

/// The response body of `POST /console/api/link`.
#[derive(Serialize)]
pub(super) struct Link {
    url: String,
}

/// Creates a presigned URL. Fails with 400 if the request is invalid.
pub(super) fn create(request: LinkRequest, s3_url: Option<String>, signer: &Signer) -> Result<Link> {
    if !(1..=PRESIGNED_SECONDS_MAX).contains(&request.seconds) {
        return Err(AdminError::invalid(
            "a link must be valid for between 1 second and 7 days",
        ));
    }
    if request.bucket.is_empty() || request.key.is_empty() {
        return Err(AdminError::invalid("a link requires a bucket and a key"));
    }
    let slash = signing::slash_encoding(&request.key).ok_or_else(|| {
        AdminError::invalid(
            "the keys \".\" and \"..\" cannot be used in a link: copy the object to another key",
        )
    })?;
    let endpoint = request.endpoint.filter(|text| !text.trim().is_empty()).or(s3_url);
    let origin = origin(&endpoint.unwrap_or_default())?;
    let version = request.version_id.as_deref().map(|id| ("versionId", id));
    let query = signing::query(version.into_iter());
    let url = |slash| {
        format!(
            "{origin}/{}/{}?{query}",
            encode(&request.bucket, Slash::Encode),
            encode(&request.key, slash)
        )
    };
    let signature = signer.presign(&url(Slash::Keep), Duration::from_secs(request.seconds))?;
    let separator = if query.is_empty() { "" } else { "&" };
    Ok(Link {
        url: format!("{}{separator}{signature}", url(slash)),
    })
}

/// Returns the scheme, host and port, normalized as a browser would.
fn origin(endpoint: &str) -> Result<String> {
    match Url::parse(endpoint.trim()) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && url.path() == "/" => {
            Ok(url.origin().ascii_serialization())
        }
        _ => Err(AdminError::invalid(format!(
            "{endpoint:?} is not a valid S3 endpoint: expected a URL without a path, such as https://s3.example.com"
        ))),
    }
}
