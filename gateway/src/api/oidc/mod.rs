//! Fetches and caches the public keys of OpenID Connect issuers. Only servers that the operator has listed
//! are ever contacted, whatever URLs appear in tokens, providers or discovery documents. Redirects are not
//! followed. `code_flow.rs` obtains ID tokens for the console under the same rules.

mod claims;
mod code_flow;
mod jwk;
mod user_info;

pub use claims::ClaimSet;
pub use code_flow::{CodeFlow, FlowError, IdToken};

use crate::oidc_files::{BearerToken, OidcFiles};
use code_flow::Endpoints;
use jsonwebtoken::DecodingKey;
use jwk::{Key, signing_key};
use reqwest::Url;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tracing::warn;
use ullage_model::cluster_time::MonotonicTime;
use ullage_transport::trusted_cas::TrustedCas;

/// How long keys are cached. A key that its issuer withdraws is still accepted for up to this long.
const KEY_CACHE_TTL: Duration = Duration::from_secs(600);
/// Minimum time between two fetches from an issuer. Unauthenticated clients can trigger a fetch by naming an
/// unknown key.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout for each request to an issuer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of an issuer's response.
const DOCUMENT_BYTES_MAX: usize = 512 * 1024;
/// Maximum number of keys per issuer. Amazon's limit is also 100.
const KEYS_MAX: usize = 100;

type FetchResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Why an issuer's keys are not available. The messages are returned to the client.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeysError {
    #[error("The issuer {0:.255} is not listed in this store's oidc_issuers setting. Contact the operator.")]
    NotAllowed(String),
    #[error("The signing keys of {0} could not be fetched. See the gateway's log for the cause.")]
    Unreachable(String),
}

/// The issuers that the operator allows.
#[derive(Debug)]
pub struct Issuers {
    /// Keyed by URL, without a trailing slash.
    caches: Vec<(String, Arc<Mutex<IssuerKeyCache>>)>,
    files: OidcFiles,
}

/// The cached keys of one issuer. Times are from the monotonic clock.
#[derive(Debug, Default)]
struct IssuerKeyCache {
    keys: Vec<Key>,
    endpoints: Option<Endpoints>,
    expires: MonotonicTime,
    next_fetch: MonotonicTime,
}

impl Issuers {
    pub(crate) fn new(urls: &[String], files: OidcFiles) -> Self {
        let caches = urls
            .iter()
            .map(|url| url.trim())
            .filter(|url| !url.is_empty())
            .map(|url| (url.trim_end_matches('/').to_owned(), Arc::default()))
            .collect();
        Self { caches, files }
    }

    /// Returns the issuer's keys with this ID, or all of its keys if the token has no key ID.
    pub(super) async fn keys(
        &self,
        issuer: &str,
        id: Option<&str>,
        now: MonotonicTime,
    ) -> Result<Vec<DecodingKey>, KeysError> {
        let cache = self.current(issuer, id, now).await?;
        let matching = cache.keys.iter().filter(|key| has_id(key, id));
        Ok(matching.map(|(_, key)| key.clone()).collect())
    }

    /// Returns the issuer's cache, after refreshing it if it has expired or lacks the key `id`.
    async fn current(
        &self,
        issuer: &str,
        id: Option<&str>,
        now: MonotonicTime,
    ) -> Result<OwnedMutexGuard<IssuerKeyCache>, KeysError> {
        let Some((url, cache)) = self
            .caches
            .iter()
            .find(|(url, _)| url == issuer.trim_end_matches('/'))
        else {
            return Err(KeysError::NotAllowed(issuer.to_owned()));
        };
        let unreachable = || KeysError::Unreachable(url.clone());
        let matches_id = |key: &Key| has_id(key, id);
        let mut cache = Arc::clone(cache).lock_owned().await;
        if (now >= cache.expires || !cache.keys.iter().any(matches_id)) && now >= cache.next_fetch {
            cache.next_fetch = now + MIN_FETCH_INTERVAL;
            let (url, listed, files) = (url.clone(), self.listed(), self.files.clone());
            // Fetch in a separate task. Otherwise a client that disconnects would cancel the fetch, and all
            // others would have to wait for the next one.
            let fetch = tokio::spawn(async move {
                match fetch_keys(&url, &listed, files).await {
                    Ok(fetched) => {
                        (cache.keys, cache.endpoints) = fetched;
                        cache.expires = now + KEY_CACHE_TTL;
                    }
                    Err(error) => warn!(
                        issuer = url,
                        ?error,
                        "failed to fetch the signing keys of an OpenID Connect issuer"
                    ),
                }
                cache
            });
            cache = fetch.await.map_err(|_| unreachable())?;
        }
        if now >= cache.expires {
            return Err(unreachable());
        }
        Ok(cache)
    }

    fn listed(&self) -> Vec<Url> {
        self.caches
            .iter()
            .filter_map(|(url, _)| Url::parse(url).ok())
            .collect()
    }
}

fn has_id(key: &Key, id: Option<&str>) -> bool {
    id.is_none() || key.0.as_deref() == id
}

/// Fetches the keys and endpoints using OpenID Connect Discovery 1.0, section 4.
async fn fetch_keys(
    issuer: &str,
    listed: &[Url],
    files: OidcFiles,
) -> FetchResult<(Vec<Key>, Option<Endpoints>)> {
    let read = tokio::task::spawn_blocking(move || (files.certificates(), files.bearer_token()));
    let (certificates, token) = read.await?;
    // The token belongs to at most one issuer, so failing to read it must not affect the others.
    let token = token.unwrap_or_else(|error| {
        warn!(
            issuer,
            error, "fetching OpenID Connect keys without a bearer token"
        );
        None
    });
    let (certificates, token) = (certificates?, token.filter(|token| token.issuer == issuer));
    let discovery = Url::parse(&format!("{issuer}/.well-known/openid-configuration"))?;
    let discovery = fetch(discovery, &certificates, token.as_ref()).await?;
    if discovery["issuer"].as_str().map(|it| it.trim_end_matches('/')) != Some(issuer) {
        return Err("the discovery document names a different issuer".into());
    }
    let jwks_url = Url::parse(
        discovery["jwks_uri"]
            .as_str()
            .ok_or("the discovery document has no jwks_uri")?,
    )?;
    if !listed.iter().any(|url| url.origin() == jwks_url.origin()) {
        let origin = jwks_url.origin().ascii_serialization();
        return Err(format!(
            "the issuer's keys are hosted at {origin}: add it to oidc_issuers to allow fetching them"
        )
        .into());
    }
    let set = fetch(jwks_url, &certificates, token.as_ref()).await?;
    let keys = set["keys"]
        .as_array()
        .ok_or("the response from jwks_uri has no \"keys\" array")?;
    let keys = keys.iter().filter_map(signing_key).take(KEYS_MAX).collect();
    Ok((keys, Endpoints::of(&discovery)))
}

async fn fetch(url: Url, certificates: &TrustedCas, token: Option<&BearerToken>) -> FetchResult<Value> {
    let is_plain = url.scheme() == "http";
    let mut request = client_for(&url, certificates)?.get(url);
    if let Some(token) = token.filter(|_| !is_plain) {
        request = request.bearer_auth(token.text.as_str());
    }
    let response = request.send().await?;
    if !response.status().is_success() {
        let advice = match response.status().as_u16() {
            401 | 403 => "; if it requires a bearer token, check the setting oidc_token_file",
            _ => "",
        };
        return Err(format!("{} returned {}{advice}", response.url(), response.status()).into());
    }
    Ok(serde_json::from_slice(&read_document(response).await?)?)
}

fn client_for(url: &Url, certificates: &TrustedCas) -> std::io::Result<reqwest::Client> {
    let client = reqwest::Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(FETCH_TIMEOUT);
    let client = if url.scheme() == "http" {
        // Minimal systems have no CA certificates, and a proxy could tamper with keys that are fetched
        // without TLS.
        client.tls_certs_only([]).no_proxy()
    } else {
        client.tls_backend_preconfigured(certificates.client_config()?)
    };
    client.build().map_err(std::io::Error::other)
}

async fn read_document(mut response: reqwest::Response) -> FetchResult<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if bytes.len() + chunk.len() > DOCUMENT_BYTES_MAX {
            return Err(format!("{} returned more than {DOCUMENT_BYTES_MAX} bytes", response.url()).into());
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}
