//! The store that is imported. It only ever receives GET and HEAD requests.

use super::acl;
use super::failure::{Failure, Result, invalid_response};
use crate::workers::outbound;
use http::Method;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::environment::Clock;
use ullage_model::cluster_time::WallTime;
use ullage_model::limits::BUCKETS_PER_USER;
use ullage_model::namespace::import::ImportRow;
use ullage_model::namespace::rows::Versioning;
use ullage_s3_client::{Client, Config, Error, Request, Response, required_text, text};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::Element;

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Enough for a page of 1,000 of the longest keys with their metadata.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The root elements of the settings that Google Cloud Storage returns in formats of its own.
const GOOGLE_ROOTS: [&str; 3] = ["CorsConfig", "EncryptionConfiguration", "Logging"];

pub(super) struct Source {
    pub(super) client: Client,
    /// Whether the operator has stated that the source's ETags need not be digests of the data.
    pub(super) has_opaque_etags: bool,
}

/// Checks that the source accepts the keys in `row`, and returns the names of the buckets to import. If the source
/// expects another region, this updates `row`.
pub async fn check_access(
    row: &mut ImportRow,
    store: &Store,
    clock: &Arc<dyn Clock>,
) -> std::result::Result<Vec<String>, String> {
    let mut may_redirect = true;
    loop {
        let source = Source::new(row, store, clock).map_err(|failure| failure.to_string())?;
        let mut subject = "the buckets".to_owned();
        let check = async {
            for bucket in &row.buckets {
                subject = format!("bucket {bucket}");
                source.check_bucket(bucket).await?;
            }
            source.buckets(&row.buckets).await
        };
        match check.await {
            Ok(buckets) => return Ok(buckets.into_keys().collect()),
            Err(Failure::Source(Error::Service(error)))
                if may_redirect && !error.region.is_empty() && error.region != row.region =>
            {
                (row.region, may_redirect) = (error.region, false);
            }
            Err(failure) => {
                return Err(format!(
                    "cannot list {subject} at {}: {failure}. {}",
                    row.url,
                    advice(&failure)
                ));
            }
        }
    }
}

fn advice(failure: &Failure) -> &'static str {
    match failure.status() {
        Some(403) => {
            "Check the source's access key, its secret and its permissions. A key that may not list all buckets needs --bucket, and temporary credentials need --source-session-token-file"
        }
        Some(301 | 404) => "Check the bucket's name and the URL",
        _ => {
            "Check http:// or https://, the CA, and that the gateways can reach the source's S3 port at this URL"
        }
    }
}

impl Source {
    pub(super) fn new(row: &ImportRow, store: &Store, clock: &Arc<dyn Clock>) -> Result<Self> {
        let endpoint = outbound::store_url(&row.url).map_err(Failure::Interrupted)?;
        let http = outbound::builder(&endpoint, row.ca.as_deref())
            .map_err(|error| Failure::Interrupted(error.to_string()))?;
        let secret = store.import_secret(row)?;
        let config = Config {
            endpoint,
            region: row.region.clone(),
            access_key: row.access_key.clone(),
            secret_key: secret.key,
            session_token: secret.session_token.as_deref().cloned(),
            idle_timeout: IDLE_TIMEOUT,
            attempts: 1,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        let clock = Arc::clone(clock);
        // With HTTP/2, all transfers would share one connection and its flow-control window.
        let client = Client::new(http.http1_only(), config).map_err(Error::Transport)?;
        Ok(Self {
            has_opaque_etags: secret.opaque_etags,
            client: client.with_clock(move || UnixMs(clock.wall().0)),
        })
    }

    /// Returns the `selected` buckets, or all if none is selected, with their creation dates where those are known.
    pub(super) async fn buckets(&self, selected: &[String]) -> Result<BTreeMap<String, Option<WallTime>>> {
        let all = match self.all_buckets().await {
            all if selected.is_empty() => return all,
            // The keys may be limited to the selected buckets.
            Err(Failure::Source(error)) if !error.is_transient() => BTreeMap::new(),
            all => all?,
        };
        Ok(selected
            .iter()
            .map(|name| (name.clone(), all.get(name).copied().flatten()))
            .collect())
    }

    async fn all_buckets(&self) -> Result<BTreeMap<String, Option<WallTime>>> {
        let (mut buckets, mut token) = (BTreeMap::new(), None::<String>);
        for _ in 0..BUCKETS_PER_USER {
            let request =
                Request::new(Method::GET, "", "").optional_query("continuation-token", token.as_deref());
            let page = self
                .client
                .call(&request)
                .await?
                .document("ListAllMyBucketsResult")?;
            for bucket in page.all("Buckets").flat_map(|list| list.all("Bucket")) {
                let created = text(bucket, "CreationDate").and_then(UnixMs::parse_iso8601);
                buckets.insert(
                    required_text(bucket, "Name")?.to_owned(),
                    created.map(|it| WallTime(it.0)),
                );
            }
            let Ok(next) = required_text(&page, "ContinuationToken") else {
                return Ok(buckets);
            };
            if token.as_deref() == Some(next) || buckets.len() as u64 > BUCKETS_PER_USER {
                break;
            }
            token = Some(next.to_owned());
        }
        Err(invalid_response(
            "the list of buckets does not end; select buckets with --bucket",
        ))
    }

    /// Checks that the bucket can be listed, and returns a page with at most one key.
    pub(super) async fn check_bucket(&self, bucket: &str) -> std::result::Result<Response, Error> {
        let request = Request::new(Method::GET, bucket, "")
            .query("list-type", "2")
            .query("encoding-type", "url");
        let response = self.client.call(&request.query("max-keys", "1")).await?;
        response.document("ListBucketResult")?;
        Ok(response)
    }

    /// Returns a bucket's setting, or `None` if it is not set or the source does not have that feature.
    pub(super) async fn setting(&self, bucket: &str, subresource: &str) -> Result<Option<Response>> {
        match self
            .client
            .call(&Request::new(Method::GET, bucket, "").query(subresource, ""))
            .await
        {
            // Some stores ignore a subresource that they do not know, and list the bucket.
            Ok(response) if response.body().is_empty() || response.document("ListBucketResult").is_ok() => {
                Ok(None)
            }
            Ok(response) => Ok(Some(response)),
            Err(error) if lacks_subresource(&error) => Ok(None),
            // Garage sends no error code for these two. A proxy in front of a store that is down may do the same.
            Err(Error::Service(error))
                if error.status == 404
                    && error.code.is_empty()
                    && matches!(subresource, "cors" | "lifecycle") =>
            {
                self.check_bucket(bucket).await?;
                Ok(None)
            }
            Err(Error::Service(error))
                if error.status == 404 && !matches!(&*error.code, "" | "NoSuchBucket") =>
            {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Like [`Source::setting`], for an XML document. A document without values counts as not set.
    pub(super) async fn document(
        &self,
        bucket: &str,
        subresource: &str,
        root: &str,
    ) -> Result<Option<Element>> {
        let Some(response) = self.setting(bucket, subresource).await? else {
            return Ok(None);
        };
        let is_blank_as = |root: &&str| response.document(root).is_ok_and(|it| is_blank(&it));
        match response.document(root) {
            Err(_) if GOOGLE_ROOTS.iter().any(is_blank_as) => Ok(None),
            document => Ok(Some(document?).filter(|it| !is_blank(it))),
        }
    }

    /// Recognises MinIO by its lack of ACLs, which Garage shares, because a proxy may replace the `Server` header.
    pub(super) async fn may_be_minio(&self, bucket: &str) -> Result<bool> {
        let document = self.document(bucket, "acl", acl::ROOT).await?;
        Ok(document.is_some_and(|it| acl::owner(&it).is_none()))
    }

    /// Also returns whether MinIO's extension exempts some keys from versioning.
    pub(super) async fn versioning(&self, bucket: &str) -> Result<(Versioning, bool)> {
        let document = self
            .document(bucket, "versioning", "VersioningConfiguration")
            .await?
            .unwrap_or_default();
        let versioning = match text(&document, "Status") {
            Some("Enabled") => Versioning::Enabled,
            Some("Suspended") => Versioning::Suspended,
            _ => Versioning::Off,
        };
        Ok((
            versioning,
            text(&document, "ExcludedPrefixes").is_some()
                || text(&document, "ExcludeFolders") == Some("true"),
        ))
    }
}

/// SeaweedFS and Ceph describe a missing setting with nested empty elements. Only one element has a meaning when it is empty.
fn is_blank(element: &Element) -> bool {
    element.name != "EventBridgeConfiguration"
        && element.text.trim().is_empty()
        && element.children.iter().all(is_blank)
}

/// Whether the source does not have the subresource that was requested. Google Cloud Storage calls an unknown one an
/// invalid argument, and also the ACLs of a bucket with uniform access.
pub(super) fn lacks_subresource(error: &Error) -> bool {
    error
        .status()
        .is_some_and(|status| matches!(status.as_u16(), 405 | 501))
        || matches!(
            error.code(),
            Some("NotImplemented" | "InvalidArgument" | "AccessControlListNotSupported")
        )
        || matches!(error, Error::Service(it) if it.status == 400 && it.message.contains("uniform bucket-level access"))
}
