//! A minimal in-cluster client of the Kubernetes API server. It makes only one kind of request: creating a
//! Secret, optionally as a dry run.

use crate::{BadConfiguration, text_file};
use anyhow::{Context as _, anyhow};
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use ullage_model::text::trimmed;
use ullage_transport::trusted_cas::TrustedCas;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of characters of the server's error message that are quoted.
const MESSAGE_CHARS_MAX: usize = 500;

pub(super) struct ApiServer {
    http: Client,
    url: Url,
    /// The directory with the service account's credentials.
    account: PathBuf,
    wait: Duration,
}

/// The outcome of creating a Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecretCreation {
    Created,
    AlreadyExisted,
}

/// A failed request.
enum RequestFailure {
    /// A retry may succeed.
    Transient(anyhow::Error),
    Permanent(anyhow::Error),
}

/// The Kubernetes `Status` object in an error response.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorStatus {
    message: String,
    reason: String,
}

impl ApiServer {
    /// Configures a client from the variables that Kubernetes sets in every Pod and from the service account
    /// directory `account`. Transient failures are retried for up to `wait`.
    pub(super) fn in_cluster(account: &Path, wait: Duration) -> anyhow::Result<Self> {
        let required_variable = |name: &str| {
            let value = std::env::var(name).ok();
            let value = value
                .map(|value| trimmed(&value).to_owned())
                .filter(|value| !value.is_empty());
            value.ok_or_else(|| {
                BadConfiguration(format!(
                    "{name} is not set: `ullage keygen --kubernetes` must run in a Pod, where Kubernetes sets this variable"
                ))
            })
        };
        let url = url(
            &required_variable("KUBERNETES_SERVICE_HOST")?,
            &required_variable("KUBERNETES_SERVICE_PORT")?,
        )?;
        let ca_path = account.join("ca.crt");
        let pem = read(&ca_path)?;
        let trusted = TrustedCas::parse(&pem)
            .map_err(|cause| BadConfiguration(format!("{}: {cause}", ca_path.display())))?;
        let http = Client::builder()
            .tls_backend_preconfigured(trusted.client_config()?)
            .https_only(true)
            .no_proxy()
            // Never follow redirects, so that the token is not sent to another server.
            .redirect(Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .user_agent(concat!("ullage/", env!("CARGO_PKG_VERSION")))
            .build();
        Ok(Self {
            http: http.context("cannot create the HTTP client")?,
            url,
            account: account.to_owned(),
            wait,
        })
    }

    /// Returns the Pod's namespace.
    pub(super) fn namespace(&self) -> anyhow::Result<String> {
        let path = self.account.join("namespace");
        Ok(trimmed(&read(&path)?).to_owned())
    }

    /// Creates `secret` in `namespace`, unless a Secret called `name` already exists there.
    pub(super) async fn create_secret(
        &self,
        namespace: &str,
        name: &str,
        secret: &Value,
    ) -> anyhow::Result<SecretCreation> {
        self.post(namespace, name, secret, None).await
    }

    /// Returns whether a Secret exists. A dry run of creating it needs no permission to read Secrets.
    pub(super) async fn has_secret(&self, namespace: &str, name: &str) -> anyhow::Result<bool> {
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name } });
        Ok(self.post(namespace, name, &secret, Some("dryRun=All")).await? == SecretCreation::AlreadyExisted)
    }

    async fn post(
        &self,
        namespace: &str,
        name: &str,
        secret: &Value,
        query: Option<&str>,
    ) -> anyhow::Result<SecretCreation> {
        let deadline = Instant::now() + self.wait;
        let mut last_message = None;
        loop {
            match self.attempt(namespace, name, secret, query).await {
                Ok(outcome) => return Ok(outcome),
                Err(RequestFailure::Transient(error)) if Instant::now() + RETRY_INTERVAL < deadline => {
                    let message = crate::format_error_chain(&error);
                    if last_message.as_ref() != Some(&message) {
                        eprintln!("Retrying: {message}");
                        last_message = Some(message);
                    }
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                Err(RequestFailure::Transient(error) | RequestFailure::Permanent(error)) => {
                    return Err(error);
                }
            }
        }
    }

    async fn attempt(
        &self,
        namespace: &str,
        name: &str,
        secret: &Value,
        query: Option<&str>,
    ) -> Result<SecretCreation, RequestFailure> {
        let mut url = self.url.clone();
        url.set_query(query);
        let mut path = url
            .path_segments_mut()
            .map_err(|()| RequestFailure::Permanent(anyhow!("the API server's URL is invalid")))?;
        path.extend(["api", "v1", "namespaces", namespace, "secrets"]);
        drop(path);
        // Read the token for each attempt, because Kubernetes rotates it before it expires.
        let token = read(&self.account.join("token")).map_err(RequestFailure::Permanent)?;
        let request = self.http.post(url).bearer_auth(trimmed(&token));
        let request = request
            .header(CONTENT_TYPE, "application/json")
            .body(secret.to_string());
        let response = match request.send().await {
            Ok(response) => response,
            Err(error) => {
                let error = anyhow::Error::from(error.without_url());
                let context = format!("cannot reach the API server at {}", self.url);
                return Err(RequestFailure::Transient(error.context(context)));
            }
        };
        let status = response.status();
        if status.is_success() {
            return Ok(SecretCreation::Created);
        }
        // An error from an intermediate proxy is not a `Status` object.
        let body = response.text().await.unwrap_or_default();
        let error_status: ErrorStatus = serde_json::from_str(&body).unwrap_or_default();
        // Other conflicts, such as concurrent updates of a quota, are transient.
        if status == StatusCode::CONFLICT && matches!(error_status.reason.as_str(), "AlreadyExists" | "") {
            return Ok(SecretCreation::AlreadyExisted);
        }
        let error = self.describe_failure(status, namespace, name, &error_status.message);
        let is_transient = status.is_server_error()
            || matches!(
                status,
                StatusCode::CONFLICT | StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT
            );
        Err(if is_transient {
            RequestFailure::Transient(error)
        } else {
            RequestFailure::Permanent(error)
        })
    }

    /// Builds an error that names the Secret, the cause and the next step.
    fn describe_failure(
        &self,
        status: StatusCode,
        namespace: &str,
        name: &str,
        message: &str,
    ) -> anyhow::Error {
        let plain = |letter: char| if letter.is_control() { ' ' } else { letter };
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).map(plain).collect();
        let advice = match status {
            StatusCode::UNAUTHORIZED => format!(
                "; the token in {} was rejected: check that it belongs to this cluster and has not expired",
                self.account.join("token").display()
            ),
            StatusCode::FORBIDDEN => format!(
                "; the service account needs a Role in {namespace} with the verb \"create\" for \"secrets\", and a RoleBinding to it"
            ),
            StatusCode::NOT_FOUND => format!("; check that the namespace {namespace} exists"),
            _ => String::new(),
        };
        let separator = if message.is_empty() { "" } else { ": " };
        anyhow!(
            "the API server did not create the Secret {namespace}/{name} ({status}){separator}{message}{advice}"
        )
    }
}

/// Builds the API server's URL. `host` may be an IPv6 address without brackets.
fn url(host: &str, port: &str) -> Result<Url, BadConfiguration> {
    let host = match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]"),
        false => host.to_owned(),
    };
    let text = format!("https://{host}:{port}/");
    let parsed = Url::parse(&text)
        .ok()
        .filter(|url| url.path() == "/" && url.username().is_empty());
    parsed.ok_or_else(|| {
        BadConfiguration(format!(
            "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT do not form a valid address: {text}"
        ))
    })
}

/// Reads one of the service account's files.
fn read(path: &Path) -> anyhow::Result<String> {
    text_file::read(path).map_err(|error| {
        let advice = "the Pod needs its service account's token (`automountServiceAccountToken: true`)";
        BadConfiguration(format!("{}: {error}; {advice}", path.display())).into()
    })
}

#[cfg(test)]
mod tests {
    use super::url;

    #[test]
    fn accepts_ipv4_ipv6_and_host_names() {
        for (host, expected) in [
            ("10.0.0.1", Some("https://10.0.0.1:6443/")),
            ("fd00::1", Some("https://[fd00::1]:6443/")),
            ("[fd00::1]", Some("https://[fd00::1]:6443/")),
            (
                "kubernetes.default.svc",
                Some("https://kubernetes.default.svc:6443/"),
            ),
            ("a/b", None),
            ("me@host", None),
            ("", None),
        ] {
            assert_eq!(
                url(host, "6443").ok().map(String::from).as_deref(),
                expected,
                "{host}"
            );
        }
        assert!(url("10.0.0.1", "tcp://10.0.0.1:443").is_err());
    }
}
