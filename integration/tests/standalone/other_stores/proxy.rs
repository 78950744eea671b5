//! An HTTP proxy that responds to some requests itself and forwards the others unchanged.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;
use ullage_integration::s3::content_md5;

/// The status and S3 error code with which the proxy responds, or `None` to forward the request.
pub type Verdict = Option<(u16, &'static str)>;

pub struct Proxy {
    pub address: SocketAddr,
    _task: AbortOnDropHandle<()>,
}

impl Proxy {
    pub async fn start(
        upstream: SocketAddr,
        rule: impl Fn(&Request<Bytes>) -> Verdict + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let rule = Arc::new(rule);
        let service = service_fn(move |request: Request<Incoming>| {
            let rule = Arc::clone(&rule);
            async move {
                let (head, body) = request.into_parts();
                let request = Request::from_parts(head, body.collect().await?.to_bytes());
                let Some((status, code)) = rule(&request) else {
                    return forward(upstream, request).await;
                };
                let body = format!("<Error><Code>{code}</Code><Message>from the proxy</Message></Error>");
                Ok(Response::builder().status(status).body(Full::from(body))?)
            }
        });
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let server = hyper::server::conn::http1::Builder::new();
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Ok(Self {
            address,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// A proxy that enforces the rules of Amazon S3 with Object Lock, Cloudflare R2 and Google Cloud Storage.
    pub async fn strict(upstream: SocketAddr) -> anyhow::Result<Self> {
        let part_lengths = Mutex::new(Vec::new());
        Self::start(upstream, move |request| {
            let (method, query) = (request.method(), request.uri().query().unwrap_or_default());
            let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
            let mut lengths = part_lengths.lock();
            if query.contains("partNumber=") {
                lengths.push(request.body().len());
            }
            let are_parts_equal = lengths.split_last().is_none_or(|(last, others)| {
                others.iter().all(|length| *length == others[0] && length >= last)
            });
            if [Method::PUT, Method::POST].contains(method) && header("content-length").is_none() {
                Some((411, "MissingContentLength"))
            } else if method == Method::PUT
                && header("content-md5") != Some(content_md5(request.body()).as_str())
            {
                Some((400, "InvalidRequest"))
            } else if method == Method::POST && !are_parts_equal {
                Some((400, "InvalidPart"))
            } else {
                // R2 has no ListObjectVersions.
                query.contains("versions").then_some((501, "NotImplemented"))
            }
        })
        .await
    }
}

async fn forward(upstream: SocketAddr, request: Request<Bytes>) -> anyhow::Result<Response<Full<Bytes>>> {
    let stream = TokioIo::new(TcpStream::connect(upstream).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
    Ok(Response::from_parts(
        head,
        Full::new(body.collect().await?.to_bytes()),
    ))
}
