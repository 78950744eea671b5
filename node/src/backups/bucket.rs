//! A prefix in a bucket of another S3 store, which the AWS environment variables configure.

use crate::environment::variable;
use crate::{BadConfiguration, http};
use anyhow::Context as _;
use bytes::Bytes;
use reqwest::{Method, StatusCode, Url};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use ullage_s3_client::{Client, Config, Error, Request, StreamingResponse};

const ATTEMPTS: u32 = 4;
/// Large enough for one page of a listing.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

pub struct Bucket {
    pub client: Client,
    /// The scheme, host and port of the store, without any credentials.
    pub origin: String,
    pub name: String,
    /// Empty, or ends with a slash.
    pub prefix: String,
}

impl Bucket {
    /// Returns `None` if `target` is not an `s3://` URL.
    pub fn from_target(target: &str, idle_timeout: Duration) -> anyhow::Result<Option<Self>> {
        let Some(location) = target.strip_prefix("s3://") else {
            return Ok(None);
        };
        let (name, prefix) = location.split_once('/').unwrap_or((location, ""));
        let bad_config = |message: String| anyhow::Error::from(BadConfiguration(message));
        if name.is_empty() {
            return Err(bad_config(format!(
                "{target} has no bucket name: expected s3://BUCKET/PREFIX"
            )));
        }
        let keys = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
        let (access_key, secret_key) = keys.ok_or_else(|| {
            bad_config("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the credentials of the store that holds the backups".to_owned())
        })?;
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let url = Url::parse(&endpoint)
            .map_err(|error| bad_config(format!("invalid AWS_ENDPOINT_URL {endpoint}: {error}")))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(bad_config(format!(
                "AWS_ENDPOINT_URL {endpoint} must start with http:// or https://"
            )));
        }
        let http = http::client(&url, None)?;
        let prefix = prefix.trim_end_matches('/');
        if prefix.split('/').any(|part| matches!(part, "." | "..")) {
            return Err(bad_config(format!(
                "{target}: the prefix must not contain . or .. segments, because URL normalization removes them"
            )));
        }
        let origin = url.origin().ascii_serialization();
        let config = Config {
            endpoint: url,
            region,
            access_key,
            secret_key: secret_key.into(),
            session_token: variable("AWS_SESSION_TOKEN"),
            idle_timeout,
            attempts: ATTEMPTS,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        Ok(Some(Self {
            client: Client::new(http, config).context("cannot create the HTTP client")?,
            origin,
            name: name.to_owned(),
            prefix: if prefix.is_empty() {
                String::new()
            } else {
                format!("{prefix}/")
            },
        }))
    }

    pub fn request(&self, method: Method, name: &str) -> Request {
        Request::new(method, &self.name, &format!("{}{name}", self.prefix))
    }

    pub async fn list(
        &self,
        after: Option<&str>,
        before: Option<&str>,
        filter: fn(&str) -> bool,
    ) -> Result<Vec<String>, Error> {
        let filter = |key: &str| key.strip_prefix(&self.prefix).is_some_and(filter);
        let [after, before] = [after, before].map(|name| name.map(|name| format!("{}{name}", self.prefix)));
        let keys = self
            .client
            .list_keys_between(&self.name, &self.prefix, after, before, filter)
            .await?;
        Ok(keys
            .into_iter()
            .map(|key| key[self.prefix.len()..].to_owned())
            .collect())
    }

    pub async fn contains(&self, name: &str) -> Result<bool, Error> {
        match self.client.call(&self.request(Method::HEAD, name)).await {
            Ok(_) => Ok(true),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Reads an object from one of the runtime's blocking threads. A download can take hours, so it resumes after a lost connection.
pub struct ObjectReader {
    bucket: Arc<Bucket>,
    name: String,
    response: Option<StreamingResponse>,
    received_bytes: u64,
    unread: Bytes,
}

impl ObjectReader {
    pub fn new(bucket: Arc<Bucket>, name: &str) -> Self {
        Self {
            bucket,
            name: name.to_owned(),
            response: None,
            received_bytes: 0,
            unread: Bytes::new(),
        }
    }

    async fn next_with_retries(&mut self) -> Result<Option<Bytes>, Error> {
        for attempt in 1..ATTEMPTS {
            match self.next().await {
                Err(error) if error.is_transient() => {
                    tokio::time::sleep(Duration::from_secs(attempt.into())).await
                }
                result => return result,
            }
        }
        self.next().await
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let mut response = match self.response.take() {
            Some(response) => response,
            None => {
                let rest = (self.received_bytes > 0)
                    .then(|| ("range".to_owned(), format!("bytes={}-", self.received_bytes)));
                let request = self.bucket.request(Method::GET, &self.name).headers(rest);
                self.bucket.client.stream(&request).await?
            }
        };
        let chunk = response.chunk().await?;
        self.received_bytes += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        self.response = Some(response);
        Ok(chunk)
    }
}

impl io::Read for ObjectReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            match Handle::current().block_on(self.next_with_retries()) {
                Ok(Some(bytes)) => self.unread = bytes,
                Ok(None) => return Ok(0),
                Err(error) => return Err(io::Error::other(crate::format_error_chain(&error.into()))),
            }
        }
        let length = into.len().min(self.unread.len());
        into[..length].copy_from_slice(&self.unread.split_to(length));
        Ok(length)
    }
}
