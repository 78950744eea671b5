//! The API server of Kubernetes, as a Pod finds it, and the one call that is made to it: creating a Secret, for real or as a
//! dry run.

use crate::{BadConfiguration, text_file};
use anyhow::{Context as _, anyhow};
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use ullage_model::text::trimmed;

/// How long one call may take.
const PATIENCE: Duration = Duration::from_secs(15);
/// Before the next try.
const PAUSE: Duration = Duration::from_secs(1);
/// Most characters of the server's words that are repeated.
const WORDS: usize = 500;

/// The API server.
pub(super) struct ApiServer {
    http: Client,
    url: Url,
    /// Directory of the service account.
    account: PathBuf,
    wait: Duration,
}

/// Whether a Secret was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Made {
    /// By this call.
    Now,
    /// It was there.
    Before,
}

/// Why a call has not done it.
enum Failure {
    /// It may help to try again.
    Passing(anyhow::Error),
    Lasting(anyhow::Error),
}

/// What the server answers when it does not do something (`Status` of Kubernetes).
#[derive(Default, Deserialize)]
#[serde(default)]
struct Refusal {
    message: String,
    reason: String,
}

impl ApiServer {
    /// The server that Kubernetes tells every Pod of, with the service account in the directory `account`. A server that
    /// does not answer is waited for, for as long as `wait`.
    pub(super) fn of_pod(account: &Path, wait: Duration) -> anyhow::Result<Self> {
        let told = |name: &str| {
            let value = std::env::var(name).ok();
            let value = value
                .map(|value| trimmed(&value).to_owned())
                .filter(|value| !value.is_empty());
            value.ok_or_else(|| {
                BadConfiguration(format!(
                    "{name} is not set: `ullage keygen --kubernetes` runs in a Pod, where Kubernetes sets it"
                ))
            })
        };
        let url = url(
            &told("KUBERNETES_SERVICE_HOST")?,
            &told("KUBERNETES_SERVICE_PORT")?,
        )?;
        let authorities = account.join("ca.crt");
        let pem = read(&authorities)?;
        let certificates = Certificate::from_pem_bundle(pem.as_bytes()).ok();
        let certificates = certificates.filter(|certificates| !certificates.is_empty());
        let certificates = certificates.ok_or_else(|| {
            BadConfiguration(format!(
                "{}: there is no certificate in it",
                authorities.display()
            ))
        })?;
        let http = Client::builder()
            .tls_certs_only(certificates)
            .https_only(true)
            .no_proxy()
            // The token is for nobody else.
            .redirect(Policy::none())
            .timeout(PATIENCE)
            .user_agent(concat!("ullage/", env!("CARGO_PKG_VERSION")))
            .build();
        Ok(Self {
            http: http.context("cannot set up HTTP")?,
            url,
            account: account.to_owned(),
            wait,
        })
    }

    /// The Pod's namespace.
    pub(super) fn namespace(&self) -> anyhow::Result<String> {
        let path = self.account.join("namespace");
        Ok(trimmed(&read(&path)?).to_owned())
    }

    /// Makes `secret`, whose name is `name`, in `namespace`, unless there is one of that name.
    pub(super) async fn create_secret(
        &self,
        namespace: &str,
        name: &str,
        secret: &Value,
    ) -> anyhow::Result<Made> {
        self.post(namespace, name, secret, None).await
    }

    /// Returns whether a Secret exists. A dry run of creating it needs no permission to read Secrets.
    pub(super) async fn has_secret(&self, namespace: &str, name: &str) -> anyhow::Result<bool> {
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name } });
        Ok(self.post(namespace, name, &secret, Some("dryRun=All")).await? == Made::Before)
    }

    async fn post(
        &self,
        namespace: &str,
        name: &str,
        secret: &Value,
        query: Option<&str>,
    ) -> anyhow::Result<Made> {
        let deadline = Instant::now() + self.wait;
        let mut said = None;
        loop {
            match self.attempt(namespace, name, secret, query).await {
                Ok(made) => return Ok(made),
                Err(Failure::Passing(error)) if Instant::now() + PAUSE < deadline => {
                    let words = crate::told(&error);
                    if said.as_ref() != Some(&words) {
                        eprintln!("Trying again: {words}");
                        said = Some(words);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
                Err(Failure::Passing(error) | Failure::Lasting(error)) => return Err(error),
            }
        }
    }

    async fn attempt(
        &self,
        namespace: &str,
        name: &str,
        secret: &Value,
        query: Option<&str>,
    ) -> Result<Made, Failure> {
        let mut url = self.url.clone();
        url.set_query(query);
        let mut path = url
            .path_segments_mut()
            .map_err(|()| Failure::Lasting(anyhow!("no address")))?;
        path.extend(["api", "v1", "namespaces", namespace, "secrets"]);
        drop(path);
        // It is replaced before it expires.
        let token = read(&self.account.join("token")).map_err(Failure::Lasting)?;
        let request = self.http.post(url).bearer_auth(trimmed(&token));
        let request = request
            .header(CONTENT_TYPE, "application/json")
            .body(secret.to_string());
        let answer = match request.send().await {
            Ok(answer) => answer,
            Err(error) => {
                let error = anyhow::Error::from(error.without_url());
                let context = format!("cannot reach the API server at {}", self.url);
                return Err(Failure::Passing(error.context(context)));
            }
        };
        let status = answer.status();
        if status.is_success() {
            return Ok(Made::Now);
        }
        // A proxy in between answers in words of its own.
        let body = answer.text().await.unwrap_or_default();
        let refusal: Refusal = serde_json::from_str(&body).unwrap_or_default();
        // Other conflicts pass, such as two who change a quota at once.
        if status == StatusCode::CONFLICT && matches!(refusal.reason.as_str(), "AlreadyExists" | "") {
            return Ok(Made::Before);
        }
        let error = self.refused(status, namespace, name, &refusal.message);
        let passes = status.is_server_error()
            || matches!(
                status,
                StatusCode::CONFLICT | StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT
            );
        Err(if passes {
            Failure::Passing(error)
        } else {
            Failure::Lasting(error)
        })
    }

    /// What went wrong, with what, and what to do.
    fn refused(&self, status: StatusCode, namespace: &str, name: &str, words: &str) -> anyhow::Error {
        let plain = |letter: char| if letter.is_control() { ' ' } else { letter };
        let words: String = words.chars().take(WORDS).map(plain).collect();
        let advice = match status {
            StatusCode::UNAUTHORIZED => format!(
                "; it does not take the token in {}: is it of this cluster, and still good?",
                self.account.join("token").display()
            ),
            StatusCode::FORBIDDEN => format!(
                "; the service account needs a Role in {namespace} with the verb \"create\" for \"secrets\", and a RoleBinding to it"
            ),
            StatusCode::NOT_FOUND => format!("; is there a namespace {namespace}?"),
            _ => String::new(),
        };
        let separator = if words.is_empty() { "" } else { ": " };
        anyhow!(
            "the API server has not made the Secret {namespace}/{name} ({status}){separator}{words}{advice}"
        )
    }
}

/// Where `host` and `port` are; an IPv6 address has no brackets yet.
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
            "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are no address: {text}"
        ))
    })
}

/// A file of the service account.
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
    fn addresses_of_either_family_and_names_are_taken() {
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
