//! Lists and reads an archive's objects with ordinary signed S3 requests, so that policies, access logs and
//! metrics apply to each one. The requests reach the S3 API over an in-memory connection, with the browser's
//! address.

use crate::error::{AdminError, Result};
use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use ullage_gateway::api::context::Api as _;
use ullage_gateway::api::s3::pipeline::S3Api;
use ullage_gateway::proxies::Peer;
use ullage_s3_client::signing::{self, Signer};
use ullage_s3_protocol::percent::{Slash, decode_query, encode};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::Element;

const HOST: &str = "localhost";
const PIPE_BYTES: usize = 256 * 1024;
/// An object's metadata can take far more headers than hyper's default of 100.
const RESPONSE_HEADERS_MAX: usize = 2048;

pub(super) struct Object {
    pub(super) key: String,
    pub(super) bytes: u64,
    pub(super) modified: Option<UnixMs>,
}

impl Object {
    pub(super) fn is_folder(&self) -> bool {
        self.bytes == 0 && self.key.ends_with('/')
    }
}

/// A bucket, as one user sees it.
pub(super) struct Source {
    pub(super) s3: Arc<S3Api>,
    pub(super) signer: Signer,
    pub(super) peer: Peer,
    pub(super) user_agent: Option<HeaderValue>,
    pub(super) bucket: String,
}

impl Source {
    /// Returns a page of objects, and the cursor of the next page.
    pub(super) async fn list(
        &self,
        prefix: &str,
        cursor: Option<&str>,
    ) -> Result<(Vec<Object>, Option<String>)> {
        let mut parameters = vec![("list-type", "2"), ("encoding-type", "url"), ("prefix", prefix)];
        parameters.extend(cursor.map(|cursor| ("continuation-token", cursor)));
        let query = format!("?{}", signing::query(parameters.into_iter()));
        let response = self.send(Method::GET, &query, "list the folder").await?;
        let page = Element::parse(&body_of(response).await?, "ListBucketResult")?;
        let objects = page.all("Contents").map(|entry| {
            let key = decode_query(entry.required("Key")?.as_str()?);
            Ok(Object {
                key: key
                    .ok_or_else(|| internal("a listed key is not valid UTF-8"))?
                    .into_owned(),
                bytes: entry.required("Size")?.value()?,
                modified: entry.text_of("LastModified")?.and_then(UnixMs::parse_iso8601),
            })
        });
        let next = page.text_of("NextContinuationToken")?.map(str::to_owned);
        Ok((objects.collect::<Result<_>>()?, next))
    }

    pub(super) async fn read(&self, method: Method, key: &str) -> Result<Response<Incoming>> {
        let path = format!("/{}", encode(key, Slash::Keep));
        self.send(method, &path, &format!("read the object {key:?}"))
            .await
    }

    /// `rest` follows the bucket's name in the URL. `purpose` describes the request in an error.
    async fn send(&self, method: Method, rest: &str, purpose: &str) -> Result<Response<Incoming>> {
        let target = format!("/{}{rest}", encode(&self.bucket, Slash::Encode));
        let url = format!("http://{HOST}{target}");
        let signature = self.signer.headers(
            method.as_str(),
            &url,
            &[("host", HOST)],
            signing::UNSIGNED_PAYLOAD,
        )?;
        let mut request = Request::builder()
            .method(method)
            .uri(target)
            .header(header::HOST, HOST);
        for (name, value) in signature {
            request = request.header(name, value);
        }
        if let Some(user_agent) = &self.user_agent {
            request = request.header(header::USER_AGENT, user_agent);
        }
        let request = request
            .body(Empty::new())
            .map_err(|error| AdminError::invalid(error.to_string()))?;
        let response = self.exchange(request).await.map_err(internal)?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        // The response to a HEAD request has no error document.
        let document = Element::parse(&body_of(response).await?, "Error").unwrap_or_default();
        let cause = match document.text_of("Message")? {
            Some(message) => message.to_owned(),
            None if status == StatusCode::FORBIDDEN => "access denied".to_owned(),
            None => format!("S3 returned {status}"),
        };
        Err(AdminError::new(
            status,
            "Unreadable",
            format!("cannot {purpose}: {cause}"),
        ))
    }

    /// Both tasks end when the response is complete or dropped. Their errors are reported through the response.
    async fn exchange(&self, request: Request<Empty<Bytes>>) -> hyper::Result<Response<Incoming>> {
        let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
        let (s3, peer) = (Arc::clone(&self.s3), self.peer);
        let service = service_fn(move |request| {
            Arc::clone(&s3)
                .respond(request, peer)
                .map(Ok::<_, Infallible>)
                .boxed()
        });
        tokio::spawn(
            hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(server_end), service),
        );
        let (mut sender, connection) = hyper::client::conn::http1::Builder::new()
            .max_headers(RESPONSE_HEADERS_MAX)
            .handshake(TokioIo::new(client_end))
            .await?;
        tokio::spawn(connection);
        sender.send_request(request).await
    }
}

async fn body_of(response: Response<Incoming>) -> Result<Bytes> {
    Ok(response.into_body().collect().await.map_err(internal)?.to_bytes())
}

fn internal(error: impl Display) -> AdminError {
    let message = format!("an S3 request for the archive failed: {error}");
    AdminError::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message)
}
