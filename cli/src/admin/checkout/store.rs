//! S3 as far as taking an object back needs it: looking at it, fetching it from any byte on, releasing it, and the receipts.

use super::place::Note;
use crate::BadConfiguration;
use crate::admin::signature::{Signer, set_key, set_query};
use crate::admin::xml::element;
use crate::admin::{client, http};
use anyhow::Context as _;
use reqwest::header::HeaderMap;
use reqwest::{Method, Response, StatusCode, Url};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// How long the store may say nothing.
const SILENCE: Duration = Duration::from_secs(60);
/// How often a short request is tried that the store does not answer …
const TRIES: u32 = 6;
/// … and how long is waited before the second time; twice as long before each next one.
const PAUSE: Duration = Duration::from_millis(250);
/// The greatest place that a receipt can have.
const BEHIND_ALL_RECEIPTS: &str = "18446744073709551615";

/// A client of S3 at one place.
#[derive(Debug)]
pub(super) struct Store {
    url: Url,
    signer: Signer,
    http: reqwest::Client,
}

/// What the store refuses, and why.
#[derive(Debug, thiserror::Error)]
#[error("{message} ({code}, {status})")]
pub(super) struct Refused {
    pub(super) status: StatusCode,
    pub(super) code: String,
    message: String,
}

/// An object in the store, with an offer to release it.
#[derive(Debug)]
pub(super) struct Offered {
    pub(super) note: Note,
    /// Its digest by the offered algorithm, as S3 writes it, if the store tells.
    pub(super) digest: Option<String>,
}

/// Which object.
#[derive(Clone, Copy, Debug)]
pub(super) struct Object<'a> {
    pub(super) bucket: &'a str,
    pub(super) key: &'a str,
    pub(super) version: Option<&'a str>,
}

impl Store {
    /// A client of `url`, which trusts the authority in the file `ca`, or those that the system does.
    pub(super) fn new(url: &str, ca: Option<&Path>, signer: &Signer) -> anyhow::Result<Self> {
        let parsed = client::url(url).map_err(|error| {
            BadConfiguration(format!(
                "--s3 {url}: {error}; give a URL like https://s3.example.com, or HOST:PORT"
            ))
        })?;
        let http = http::client(&parsed, ca)?
            .connect_timeout(SILENCE)
            .read_timeout(SILENCE)
            .no_proxy();
        Ok(Self {
            url: parsed,
            signer: Signer {
                service: "s3",
                ..signer.clone()
            },
            http: http.build().context("cannot set up HTTP")?,
        })
    }

    async fn send(
        &self,
        method: Method,
        object: Object<'_>,
        query: &[(&str, &str)],
        headers: &[(&'static str, &str)],
    ) -> anyhow::Result<Response> {
        let mut url = self.url.clone();
        set_key(&mut url, &[object.bucket, object.key].join("/"));
        let version = object.version.map(|version| ("versionId", version));
        let query: Vec<(&str, &str)> = query.iter().copied().chain(version).collect();
        set_query(&mut url, &query);
        let mut request = self.http.request(method.clone(), url.clone());
        for (name, value) in self.signer.headers_with(&method, &url, headers, &[])? {
            request = request.header(name, value);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let answer = request.send().await;
        let answer = answer.with_context(|| format!("cannot reach the store at {}", self.url))?;
        if answer.status().is_success() {
            return Ok(answer);
        }
        let status = answer.status();
        let text = answer.text().await.unwrap_or_default();
        Err(refused(status, &text).into())
    }

    /// As [`Store::send`], again and again if the store does not answer or cannot now, and reads the answer.
    async fn ask(
        &self,
        method: Method,
        object: Object<'_>,
        query: &[(&str, &str)],
        headers: &[(&'static str, &str)],
    ) -> anyhow::Result<(HeaderMap, String)> {
        let mut tries = 0;
        loop {
            let answered = async {
                let answer = self.send(method.clone(), object, query, headers).await?;
                let head = answer.headers().clone();
                let text = answer.text().await.context("the answer broke off")?;
                // What takes long is answered with 200 before it is known what comes of it.
                match element(&text, "Code").filter(|_| text.contains("<Error>")) {
                    Some(_) => Err(refused(StatusCode::OK, &text).into()),
                    None => Ok((head, text)),
                }
            };
            let answered: anyhow::Result<(HeaderMap, String)> = answered.await;
            tries += 1;
            match answered {
                Err(error) if tries < TRIES && may_try_again(&error) => {
                    tokio::time::sleep(PAUSE * 2_u32.pow(tries)).await;
                }
                answered => return answered,
            }
        }
    }

    /// Looks at an object and has its release offered.
    pub(super) async fn offer(&self, object: Object<'_>) -> anyhow::Result<Offered> {
        let wishes = [("x-ullage-release", "offer"), ("x-amz-checksum-mode", "ENABLED")];
        let (head, _) = self.ask(Method::HEAD, object, &[], &wishes).await?;
        let field = |name: &str| {
            head.get(name)
                .and_then(|value| value.to_str().ok())
                .map(str::to_owned)
        };
        let needed = |name: &str| {
            field(name).with_context(|| {
                format!("the store does not tell {name}: is it an Ullage that can release objects?")
            })
        };
        let (etag, algorithm) = (needed("etag")?, needed("x-ullage-release-digest")?);
        let digest = match algorithm.as_str() {
            "MD5" => Some(etag.trim_matches('"').to_owned()),
            other => field(&format!("x-amz-checksum-{}", other.to_ascii_lowercase())),
        };
        let note = Note {
            bucket: object.bucket.to_owned(),
            key: object.key.to_owned(),
            version: object.version.map(str::to_owned),
            bytes: needed("content-length")?
                .parse()
                .context("the store tells no length")?,
            token: needed("x-ullage-release-token")?,
            etag,
            algorithm,
        };
        Ok(Offered { note, digest })
    }

    /// The object's bytes from `first` on, if it is still the same.
    pub(super) async fn fetch(&self, note: &Note, first: u64) -> anyhow::Result<Response> {
        let range = format!("bytes={first}-");
        let headers = [("if-match", note.etag.as_str()), ("range", range.as_str())];
        self.send(Method::GET, Object::of(note), &[], &headers).await
    }

    /// Releases the object.
    pub(super) async fn release(&self, note: &Note, digest: &str) -> anyhow::Result<()> {
        let headers = [
            ("x-ullage-release-token", note.token.as_str()),
            ("x-ullage-release-digest", digest),
        ];
        let query = [("ullage-release", "")];
        self.ask(Method::POST, Object::of(note), &query, &headers).await?;
        Ok(())
    }

    /// How far a release is, without its receipts: no vendor is asked again. Nothing if there was no such release.
    pub(super) async fn state(&self, bucket: &str, key: &str, id: &str) -> anyhow::Result<Option<Value>> {
        self.page((bucket, key, id), Some(BEHIND_ALL_RECEIPTS)).await
    }

    /// The document with all receipts for a release that have come; nothing if there was no such release.
    pub(super) async fn receipts(&self, bucket: &str, key: &str, id: &str) -> anyhow::Result<Option<Value>> {
        let mut whole: Option<Value> = None;
        let mut after: Option<String> = None;
        loop {
            let Some(mut page) = self.page((bucket, key, id), after.as_deref()).await? else {
                return Ok(None);
            };
            after = page["next"].as_str().map(str::to_owned);
            page["next"] = Value::Null;
            whole = Some(match whole.take() {
                Some(before) => joined(before, page),
                None => page,
            });
            if after.is_none() {
                return Ok(whole);
            }
        }
    }

    /// The receipts behind `after`, as many as one answer holds.
    async fn page(
        &self,
        (bucket, key, id): (&str, &str, &str),
        after: Option<&str>,
    ) -> anyhow::Result<Option<Value>> {
        let object = Object {
            bucket,
            key,
            version: None,
        };
        let mut query = vec![("ullage-release", id)];
        query.extend(after.map(|after| ("after", after)));
        match self.ask(Method::GET, object, &query, &[]).await {
            Ok((_, text)) => serde_json::from_str(&text).context("the receipts are no JSON document"),
            Err(error) if is(&error, "NoSuchKey") => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl<'a> Object<'a> {
    /// The object that a note is about.
    pub(super) fn of(note: &'a Note) -> Self {
        Self {
            bucket: &note.bucket,
            key: &note.key,
            version: note.version.as_deref(),
        }
    }
}

/// The receipts of two pages of a document; what was asked again on either.
fn joined(before: Value, mut page: Value) -> Value {
    let list = |value: &Value, name: &str| value[name].as_array().cloned().unwrap_or_default();
    let mut receipts = list(&before, "receipts");
    receipts.extend(list(&page, "receipts"));
    page["receipts"] = Value::Array(receipts);
    let earlier = list(&before, "vendors");
    for vendor in page["vendors"].as_array_mut().into_iter().flatten() {
        let same = earlier.iter().find(|it| it["vendor"] == vendor["vendor"]);
        let said = same.map_or(&Value::Null, |it| &it["asked_again"]);
        if said == "still there" || vendor["asked_again"].is_null() {
            vendor["asked_again"] = said.clone();
        }
    }
    page
}

fn refused(status: StatusCode, text: &str) -> Refused {
    let code = element(text, "Code").unwrap_or_else(|| match status {
        // A HEAD is answered without a document.
        StatusCode::NOT_FOUND => "NoSuchKey".to_owned(),
        StatusCode::FORBIDDEN => "AccessDenied".to_owned(),
        StatusCode::BAD_REQUEST => "BadRequest".to_owned(),
        _ => String::new(),
    });
    let message = element(text, "Message").unwrap_or_else(|| match status {
        StatusCode::NOT_FOUND => "there is no such object: check the name and --version".to_owned(),
        StatusCode::FORBIDDEN => {
            "these keys are refused, or may not both read and delete the object (GetObject and DeleteObject, or \
             GetObjectVersion and DeleteObjectVersion where old versions are kept)"
                .to_owned()
        }
        StatusCode::BAD_REQUEST => {
            "the store refuses: check --version and --region. An object with a customer's key (SSE-C) needs an S3 client \
             that sends the key"
                .to_owned()
        }
        _ => "the store refuses".to_owned(),
    });
    Refused {
        status,
        code,
        message,
    }
}

/// Whether the store refused with this code.
pub(super) fn is(error: &anyhow::Error, code: &str) -> bool {
    error
        .downcast_ref::<Refused>()
        .is_some_and(|refused| refused.code == code)
}

/// Whether it may be another answer next time.
pub(super) fn may_try_again(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<Refused>() {
        Some(refused) => {
            refused.status.is_server_error() && refused.status != StatusCode::NOT_IMPLEMENTED
                || [
                    "InternalError",
                    "SlowDown",
                    "ServiceUnavailable",
                    "OperationAborted",
                ]
                .contains(&refused.code.as_str())
        }
        None => error.chain().any(|cause| cause.is::<reqwest::Error>()),
    }
}
