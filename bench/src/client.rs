//! A minimal S3 client: one connection with one request in flight. It signs requests and checks responses as
//! cheaply as possible.

use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use ullage_integration::content::Content;
use ullage_integration::http1::{Body, Connection, Head};
use ullage_s3_client::signing::{Signer, ToSign, UNSIGNED_PAYLOAD, canonical_query};

use crate::target::Target;
use crate::workload::Spec;

/// State shared by all clients on one thread.
pub struct Context {
    target: Target,
    signer: Signer,
    pub spec: Spec,
    /// The prefix of every key in this run. It contains only unreserved characters and slashes.
    pub prefix: String,
}

impl Context {
    #[must_use]
    pub fn new(target: &Target, spec: &Spec, prefix: &str) -> Arc<Self> {
        let signer = target.credentials.signer(&target.region, "s3");
        Arc::new(Self {
            target: target.clone(),
            signer,
            spec: spec.clone(),
            prefix: prefix.to_owned(),
        })
    }

    /// Returns the key of an object that is uploaded before the run.
    #[must_use]
    pub fn prepared_key(&self, index: u64) -> String {
        format!("{}/prepared/{index:08}", self.prefix)
    }

    /// Returns the key of an object that is written during the run.
    #[must_use]
    pub fn new_key(&self, index: u64) -> String {
        format!("{}/new/{index:010}", self.prefix)
    }

    /// Returns the generated content for a key.
    #[must_use]
    pub fn content(&self, key: &str) -> Content {
        Content::new(self.spec.seed, key, self.spec.size)
    }
}

#[derive(Debug)]
pub enum Failure {
    /// The server returned 503.
    Throttled,
    Error(anyhow::Error),
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Error(error)
    }
}

/// A client with one connection, which is opened on first use and reopened after a failure.
pub struct BenchClient {
    pub context: Arc<Context>,
    connection: Option<Connection>,
}

/// An HTTP request before signing.
struct Call<'a> {
    method: &'a str,
    key: &'a str,
    query: &'a str,
    /// Unsigned headers, each terminated by CRLF.
    unsigned: &'a str,
    body: Body<'a>,
}

impl BenchClient {
    #[must_use]
    pub fn new(context: &Arc<Context>) -> Self {
        Self {
            context: Arc::clone(context),
            connection: None,
        }
    }

    /// Connects in advance, so that connection setup is not part of the measurement.
    pub async fn connect(&mut self) -> anyhow::Result<()> {
        if self.connection.is_none() {
            self.connection = Some(self.context.target.connect().await?);
        }
        Ok(())
    }

    async fn call(&mut self, call: &Call<'_>) -> anyhow::Result<(Connection, Head)> {
        self.connect().await?;
        let mut connection = self.connection.take().context("not connected")?;
        let context = &self.context;
        let slash = if call.key.is_empty() { "" } else { "/" };
        let path = format!("/{}{slash}{}", context.target.bucket, call.key);
        let to_sign = ToSign {
            method: call.method,
            path: &path,
            query: call.query,
            host: &context.target.host,
            headers: &[],
            payload_hash: UNSIGNED_PAYLOAD,
        };
        let (stamp, authorization) = context.signer.sign(&to_sign);
        let mark = if call.query.is_empty() { "" } else { "?" };
        let head = format!(
            "{} {path}{mark}{} HTTP/1.1\r\nhost: {}\r\ncontent-length: {}\r\nx-amz-content-sha256: {UNSIGNED_PAYLOAD}\r\n\
             x-amz-date: {stamp}\r\nauthorization: {authorization}\r\n{}\r\n",
            call.method,
            call.query,
            context.target.host,
            call.body.length(),
            call.unsigned,
        );
        connection.send(head.into_bytes(), call.body).await?;
        let head = connection.read_head(call.method == "HEAD").await?;
        Ok((connection, head))
    }

    fn reuse_connection(&mut self, connection: Connection, head: &Head) {
        if !head.close {
            self.connection = Some(connection);
        }
    }

    /// Sends a request and buffers its small response, regardless of the status.
    async fn exchange(&mut self, call: &Call<'_>) -> anyhow::Result<(Head, Vec<u8>)> {
        let (mut connection, mut head) = self.call(call).await?;
        let body = connection.read_body(&mut head).await?;
        self.reuse_connection(connection, &head);
        Ok((head, body))
    }

    async fn expect(&mut self, call: &Call<'_>, status: u16) -> Result<(Head, Vec<u8>), Failure> {
        let (head, body) = self.exchange(call).await?;
        match head.status {
            actual if actual == status => Ok((head, body)),
            503 => Err(Failure::Throttled),
            actual => Err(Failure::Error(unexpected(call, actual, &body))),
        }
    }

    /// Creates the bucket if it does not exist.
    pub async fn ensure_bucket(&mut self) -> anyhow::Result<()> {
        let mut call = Call {
            method: "HEAD",
            key: "",
            query: "",
            unsigned: "",
            body: Body::Empty,
        };
        if self.exchange(&call).await?.0.status == 200 {
            return Ok(());
        }
        call.method = "PUT";
        let (head, body) = self.exchange(&call).await?;
        ensure!(head.status == 200, "{}", unexpected(&call, head.status, &body));
        Ok(())
    }

    /// Makes SSE-S3 the bucket's default encryption.
    pub async fn enable_sse_s3(&mut self) -> Result<(), Failure> {
        let xml = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
                   </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
        let call = Call {
            method: "PUT",
            key: "",
            query: "encryption=",
            unsigned: "",
            body: Body::Bytes(xml.as_bytes()),
        };
        self.expect(&call, 200).await.map(drop)
    }

    /// Uploads the key's content and returns its length. Fails on any status but 200 and, when verifying, on
    /// a wrong ETag.
    pub async fn put(&mut self, key: &str) -> Result<u64, Failure> {
        let content = self.context.content(key);
        let call = Call {
            method: "PUT",
            key,
            query: "",
            unsigned: "",
            body: Body::Content(content),
        };
        let (head, _) = self.expect(&call, 200).await?;
        if self.context.spec.verify {
            let (actual, expected) = (
                head.header("etag")
                    .unwrap_or_default()
                    .trim_matches('"')
                    .to_owned(),
                content.md5_hex(),
            );
            if actual != expected {
                return Err(Failure::Error(anyhow::anyhow!(
                    "PUT {key}: ETag {actual} instead of {expected}"
                )));
            }
        }
        Ok(content.length)
    }

    /// Reads an object or a range of it, and returns the length. Fails on an unexpected status or length and,
    /// when verifying, on a wrong byte.
    pub async fn get(&mut self, key: &str, range: Option<(u64, u64)>) -> Result<u64, Failure> {
        let content = self.context.content(key);
        let (expected_status, expected, header) = match range {
            None => (200, content, String::new()),
            Some((offset, length)) => {
                let part = content.part(offset, length);
                (
                    206,
                    part,
                    format!(
                        "range: bytes={offset}-{}\r\n",
                        (offset + part.length).saturating_sub(1)
                    ),
                )
            }
        };
        let call = Call {
            method: "GET",
            key,
            query: "",
            unsigned: &header,
            body: Body::Empty,
        };
        let (mut connection, mut head) = self.call(&call).await?;
        if head.status != expected_status {
            let body = connection.read_body(&mut head).await?;
            self.reuse_connection(connection, &head);
            return Err(match head.status {
                503 => Failure::Throttled,
                status => Failure::Error(unexpected(&call, status, &body)),
            });
        }
        let verify = self.context.spec.verify;
        let mut length = 0;
        while let Some(piece) = connection.next_piece(&mut head).await? {
            if verify && let Err(mismatch) = expected.check(length, piece) {
                return Err(Failure::Error(anyhow::anyhow!(
                    "GET {key}: wrong byte at {}",
                    mismatch.offset
                )));
            }
            length += piece.len() as u64;
        }
        if length != expected.length {
            return Err(Failure::Error(anyhow::anyhow!(
                "GET {key}: {length} bytes instead of {}",
                expected.length
            )));
        }
        self.reuse_connection(connection, &head);
        Ok(length)
    }

    /// Fails on any status but 200 and, when verifying, on a wrong length.
    pub async fn head(&mut self, key: &str) -> Result<u64, Failure> {
        let call = Call {
            method: "HEAD",
            key,
            query: "",
            unsigned: "",
            body: Body::Empty,
        };
        let (head, _) = self.expect(&call, 200).await?;
        if self.context.spec.verify && head.content_length() != Some(self.context.spec.size) {
            return Err(Failure::Error(anyhow::anyhow!(
                "HEAD {key}: unexpected length {:?}",
                head.content_length()
            )));
        }
        Ok(0)
    }

    pub async fn delete(&mut self, key: &str) -> Result<u64, Failure> {
        let call = Call {
            method: "DELETE",
            key,
            query: "",
            unsigned: "",
            body: Body::Empty,
        };
        self.expect(&call, 204).await.map(|_| 0)
    }

    /// Lists one page of the prepared keys. Returns the response body's length and the continuation token.
    /// Fails on any status but 200 and, when verifying, on a page with too few keys.
    pub async fn list(&mut self, token: Option<&str>) -> Result<(u64, Option<String>), Failure> {
        let prefix = format!("{}/prepared/", self.context.prefix);
        let page_keys = self.context.spec.page_keys.to_string();
        let mut pairs = vec![
            ("list-type", "2"),
            ("max-keys", page_keys.as_str()),
            ("prefix", prefix.as_str()),
        ];
        if let Some(token) = token {
            pairs.push(("continuation-token", token));
        }
        let query = canonical_query(&pairs);
        let call = Call {
            method: "GET",
            key: "",
            query: &query,
            unsigned: "",
            body: Body::Empty,
        };
        let (_, body) = self.expect(&call, 200).await?;
        let text = String::from_utf8_lossy(&body);
        let next = between(&text, "<NextContinuationToken>", "</NextContinuationToken>");
        if self.context.spec.verify {
            let keys = text.matches("<Key>").count() as u64;
            let full = u64::from(self.context.spec.page_keys).min(self.context.spec.keys);
            if next.is_some() && keys != full || keys == 0 {
                return Err(Failure::Error(anyhow::anyhow!(
                    "listing page has {keys} keys instead of {full}"
                )));
            }
        }
        Ok((body.len() as u64, next.map(|token| token.replace("&amp;", "&"))))
    }

    /// Creates a multipart upload and returns its ID.
    pub async fn create_upload(&mut self, key: &str) -> Result<String, Failure> {
        let call = Call {
            method: "POST",
            key,
            query: "uploads=",
            unsigned: "",
            body: Body::Empty,
        };
        let (_, body) = self.expect(&call, 200).await?;
        let id = between(&String::from_utf8_lossy(&body), "<UploadId>", "</UploadId>");
        id.with_context(|| format!("no UploadId for {key}"))
            .map_err(Failure::Error)
    }

    /// Uploads one part and returns its ETag unmodified. Part numbers start at 1.
    pub async fn put_part(&mut self, key: &str, upload: &str, number: u64) -> Result<String, Failure> {
        let part_bytes = self.context.spec.part_bytes;
        let part = self
            .context
            .content(key)
            .part((number - 1) * part_bytes, part_bytes);
        let query = canonical_query(&[("partNumber", &number.to_string()), ("uploadId", upload)]);
        let call = Call {
            method: "PUT",
            key,
            query: &query,
            unsigned: "",
            body: Body::Content(part),
        };
        let (head, _) = self.expect(&call, 200).await?;
        let etag = head
            .header("etag")
            .with_context(|| format!("no ETag for part {number} of {key}"))?;
        Ok(etag.to_owned())
    }

    /// Completes a multipart upload. A 200 response without an ETag in its body is a failure.
    pub async fn complete_upload(
        &mut self,
        key: &str,
        upload: &str,
        etags: &[String],
    ) -> Result<(), Failure> {
        let mut xml = String::from("<CompleteMultipartUpload>");
        for (index, etag) in etags.iter().enumerate() {
            xml.push_str(&format!(
                "<Part><PartNumber>{}</PartNumber><ETag>{etag}</ETag></Part>",
                index + 1
            ));
        }
        xml.push_str("</CompleteMultipartUpload>");
        let query = canonical_query(&[("uploadId", upload)]);
        let call = Call {
            method: "POST",
            key,
            query: &query,
            unsigned: "",
            body: Body::Bytes(xml.as_bytes()),
        };
        let (_, body) = self.expect(&call, 200).await?;
        match between(&String::from_utf8_lossy(&body), "<ETag>", "</ETag>") {
            Some(_) => Ok(()),
            None => Err(Failure::Error(unexpected(&call, 200, &body))),
        }
    }
}

fn unexpected(call: &Call<'_>, status: u16, body: &[u8]) -> anyhow::Error {
    let text: String = String::from_utf8_lossy(body).chars().take(300).collect();
    anyhow::anyhow!(
        "{} {}?{}: status {status}: {text}",
        call.method,
        call.key,
        call.query
    )
}

fn between(text: &str, before: &str, back_off: &str) -> Option<String> {
    let start = text.find(before)? + before.len();
    let length = text[start..].find(back_off)?;
    Some(text[start..start + length].to_owned())
}

/// Uploads an object in parts, spread over all `clients`, and returns its length.
pub async fn upload(clients: &mut Vec<BenchClient>, key: &str) -> Result<u64, Failure> {
    let Some(first) = clients.first_mut() else {
        return Err(Failure::Error(anyhow::anyhow!(
            "no client is available for the upload"
        )));
    };
    let spec = first.context.spec.clone();
    let id = first.create_upload(key).await?;
    let parts = spec.size.div_ceil(spec.part_bytes).max(1);
    let stride = clients.len() as u64;
    let mut tasks = Vec::new();
    for (start, mut client) in (1..).zip(clients.drain(..)) {
        let (key, id) = (key.to_owned(), id.clone());
        tasks.push(tokio::spawn(async move {
            let mut etags = Vec::new();
            let mut number = start;
            while number <= parts {
                match client.put_part(&key, &id, number).await {
                    Ok(etag) => etags.push((number, etag)),
                    Err(failure) => return (client, Err(failure)),
                }
                number += stride;
            }
            (client, Ok(etags))
        }));
    }
    let mut numbered = Vec::new();
    let mut failed = None;
    for task in tasks {
        let (client, result) = task.await.context("a part upload task failed")?;
        clients.push(client);
        match result {
            Ok(etags) => numbered.extend(etags),
            Err(failure) => failed = Some(failure),
        }
    }
    if let Some(failure) = failed {
        return Err(failure);
    }
    numbered.sort_by_key(|(number, _)| *number);
    let etags: Vec<String> = numbered.into_iter().map(|(_, etag)| etag).collect();
    match clients.first_mut() {
        Some(client) => client.complete_upload(key, &id, &etags).await?,
        None => {
            return Err(Failure::Error(anyhow::anyhow!(
                "no client is available for the upload"
            )));
        }
    }
    Ok(spec.size)
}

/// Pauses briefly after a failure. `Retry-After` is in whole seconds, which is too long for a benchmark.
/// Returns the error message, or `None` for a 503.
pub async fn back_off(failure: Failure) -> Option<String> {
    match failure {
        Failure::Throttled => {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            None
        }
        Failure::Error(error) => {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            Some(format!("{error:#}"))
        }
    }
}

/// Retries an operation while the server returns 503, up to a fixed number of attempts.
pub async fn retry_while_throttled<T>(
    mut operation: impl AsyncFnMut() -> Result<T, Failure>,
) -> anyhow::Result<T> {
    for _ in 0..1_000 {
        match operation().await {
            Ok(value) => return Ok(value),
            Err(Failure::Error(error)) => return Err(error),
            throttled @ Err(Failure::Throttled) => {
                drop(throttled);
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        }
    }
    bail!("the server returned 503 a thousand times in a row")
}
