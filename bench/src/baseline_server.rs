//! A plain in-memory HTTP server. It shows the upper bound that the machine, its loopback interface and this
//! client impose, and it is the stub for the load generator's own tests. It validates nothing and stores only
//! object lengths: a GET returns the content generated from the key. It is not an S3 server and must not
//! become one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use ullage_integration::content::Content;

const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_WRITE_BYTES: usize = 1 << 20;

/// Object lengths by `bucket/key`, and the total length of each upload's parts.
#[derive(Default)]
struct Store {
    objects: Mutex<BTreeMap<String, u64>>,
    uploads: Mutex<BTreeMap<String, u64>>,
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Seeds the response bodies, so that they match what a client with the same seed expects.
    pub seed: u64,
    /// Whether a PUT returns the MD5 of its body as the ETag. This costs more than all other work together.
    pub etags: bool,
}

/// A running server. It stops when the runtime shuts down.
pub struct BaselineServer {
    pub address: SocketAddr,
}

impl BaselineServer {
    pub async fn start(address: SocketAddr, options: Options) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("cannot listen on {address}"))?;
        let address = listener.local_addr().context("cannot get the local address")?;
        let store = Arc::new(Store::default());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let store = Arc::clone(&store);
                tokio::spawn(async move {
                    // An error means that the client disconnected or sent an invalid request. It only affects
                    // this connection.
                    let _ = serve(stream, &store, options).await;
                });
            }
        });
        Ok(Self { address })
    }
}

struct ParsedRequest {
    method: String,
    key: String,
    query: BTreeMap<String, String>,
    length: u64,
    range: Option<(u64, u64)>,
    etag: Option<String>,
}

async fn serve(mut stream: TcpStream, store: &Store, options: Options) -> anyhow::Result<()> {
    stream.set_nodelay(true).context("cannot set TCP_NODELAY")?;
    let mut buffer = vec![0; 256 << 10];
    let mut buffered = 0;
    loop {
        let head_end = loop {
            if let Some(at) = buffer[..buffered]
                .windows(4)
                .position(|window| window == b"\r\n\r\n")
            {
                break at + 4;
            }
            ensure!(buffered < MAX_HEAD_BYTES, "request headers are too large");
            let read = stream.read(&mut buffer[buffered..]).await?;
            if read == 0 {
                return Ok(());
            }
            buffered += read;
        };
        let mut parsed = parse(&buffer[..head_end])?;
        let mut digest = options.etags.then(Md5::new);
        let mut remaining = parsed.length;
        let body_buffered = remaining.min((buffered - head_end) as u64);
        remaining -= body_buffered;
        let used = head_end + usize::try_from(body_buffered)?;
        if let Some(digest) = &mut digest {
            digest.update(&buffer[head_end..used]);
        }
        buffer.copy_within(used..buffered, 0);
        buffered -= used;
        while remaining > 0 {
            let limit = buffer.len().min(usize::try_from(remaining).unwrap_or(usize::MAX));
            let read = stream.read(&mut buffer[..limit]).await?;
            ensure!(read > 0, "connection closed in the middle of a request body");
            if let Some(digest) = &mut digest {
                digest.update(&buffer[..read]);
            }
            remaining -= read as u64;
        }
        parsed.etag = digest.map(|digest| hex::encode(digest.finalize()));
        respond(&mut stream, store, options.seed, &parsed).await?;
    }
}

fn parse(head: &[u8]) -> anyhow::Result<ParsedRequest> {
    let text = std::str::from_utf8(head).context("request headers are not valid UTF-8")?;
    let mut lines = text.lines();
    let mut fields = lines.next().unwrap_or_default().split(' ');
    let method = fields.next().unwrap_or_default().to_owned();
    let target = fields.next().unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let query = pairs
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(name, value)| (decode(name), decode(value)));
    let mut parsed = ParsedRequest {
        method,
        key: decode(path.trim_start_matches('/')),
        query: query.collect(),
        length: 0,
        range: None,
        etag: None,
    };
    for line in lines {
        let Some((name, value)) = line.split_once(':') else {
            continue;
        };
        let value = value.trim();
        if name.eq_ignore_ascii_case("content-length") {
            parsed.length = value.parse().context("content-length")?;
        } else if name.eq_ignore_ascii_case("range") {
            let (first, last) = value
                .trim_start_matches("bytes=")
                .split_once('-')
                .context("range")?;
            parsed.range = Some((first.parse().context("range")?, last.parse().context("range")?));
        }
    }
    Ok(parsed)
}

async fn respond(
    stream: &mut TcpStream,
    store: &Store,
    seed: u64,
    parsed: &ParsedRequest,
) -> anyhow::Result<()> {
    let is_bucket = !parsed.key.trim_end_matches('/').contains('/');
    let upload = parsed.query.get("uploadId");
    match (parsed.method.as_str(), upload) {
        ("GET", _) if is_bucket => send(stream, 200, "", list(store, parsed).as_bytes()).await,
        ("PUT" | "HEAD", _) if is_bucket => send(stream, 200, "", b"").await,
        ("POST", None) => {
            let id = format!("{:016x}", rand::random::<u64>());
            let xml = format!(
                "<InitiateMultipartUploadResult><UploadId>{id}</UploadId></InitiateMultipartUploadResult>"
            );
            store.uploads.lock().insert(id, 0);
            send(stream, 200, "", xml.as_bytes()).await
        }
        ("PUT", Some(id)) => {
            *store.uploads.lock().entry(id.clone()).or_default() += parsed.length;
            send(stream, 200, "etag: \"part\"\r\n", b"").await
        }
        ("POST", Some(id)) => {
            let length = store.uploads.lock().remove(id).unwrap_or(0);
            store.objects.lock().insert(parsed.key.clone(), length);
            let xml =
                b"<CompleteMultipartUploadResult><ETag>\"whole\"</ETag></CompleteMultipartUploadResult>";
            send(stream, 200, "", xml).await
        }
        ("PUT", None) => {
            store.objects.lock().insert(parsed.key.clone(), parsed.length);
            let etag = parsed.etag.as_deref().unwrap_or("none");
            send(stream, 200, &format!("etag: \"{etag}\"\r\n"), b"").await
        }
        ("DELETE", _) => {
            store.objects.lock().remove(&parsed.key);
            send(stream, 204, "", b"").await
        }
        (method, _) => {
            let length = store.objects.lock().get(&parsed.key).copied();
            match length {
                None => send(stream, 404, "", b"<Error><Code>NoSuchKey</Code></Error>").await,
                Some(length) => object(stream, seed, parsed, length, method == "HEAD").await,
            }
        }
    }
}

async fn object(
    stream: &mut TcpStream,
    seed: u64,
    parsed: &ParsedRequest,
    length: u64,
    only_head: bool,
) -> anyhow::Result<()> {
    let name = parsed.key.split_once('/').map_or("", |(_, key)| key);
    let whole = Content::new(seed, name, length);
    let (status, content) = match parsed.range {
        None => ("200 OK", whole),
        Some((first, last)) => (
            "206 Partial Content",
            whole.part(first, (last + 1).saturating_sub(first)),
        ),
    };
    let mut out = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", content.length).into_bytes();
    let mut offset = 0;
    while !only_head && offset < content.length {
        let slice = content.slice(offset, MAX_WRITE_BYTES);
        offset += slice.len() as u64;
        if out.is_empty() {
            stream.write_all(slice).await?;
        } else {
            out.extend_from_slice(slice);
            stream.write_all(&out).await?;
            out.clear();
        }
    }
    if !out.is_empty() {
        stream.write_all(&out).await?;
    }
    Ok(())
}

fn list(store: &Store, parsed: &ParsedRequest) -> String {
    let bucket = format!("{}/", parsed.key.trim_end_matches('/'));
    let text = |name: &str| parsed.query.get(name).map_or("", String::as_str);
    let prefix = format!("{bucket}{}", text("prefix"));
    let limit: usize = text("max-keys").parse().unwrap_or(1_000);
    let token = text("continuation-token");
    let start = if token.is_empty() {
        prefix.clone()
    } else {
        format!("{bucket}{token}\0")
    };
    let objects = store.objects.lock();
    let mut found = objects
        .range(start..)
        .take_while(|(key, _)| key.starts_with(&prefix));
    let mut xml = String::from("<ListBucketResult>");
    let mut last = "";
    for (key, length) in found.by_ref().take(limit) {
        last = &key[bucket.len()..];
        xml.push_str(&format!(
            "<Contents><Key>{last}</Key><Size>{length}</Size></Contents>"
        ));
    }
    if found.next().is_some() {
        xml.push_str(&format!(
            "<IsTruncated>true</IsTruncated><NextContinuationToken>{last}</NextContinuationToken>"
        ));
    }
    xml.push_str("</ListBucketResult>");
    xml
}

async fn send(stream: &mut TcpStream, status: u16, headers: &str, body: &[u8]) -> anyhow::Result<()> {
    let mut out = format!("HTTP/1.1 {status} x\r\n{headers}").into_bytes();
    if status != 204 {
        out.extend_from_slice(format!("content-length: {}\r\n", body.len()).as_bytes());
    }
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(body);
    stream.write_all(&out).await.context("send")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::PreparedWorkload;
    use crate::target::Target;
    use crate::workload::{Spec, Workload};

    /// Runs every workload against the stub, with verification enabled.
    #[test]
    fn every_workload_runs_verifies_counts_and_cleans_up() {
        let runtime = tokio::runtime::Runtime::new().expect("runtime");
        let address = "127.0.0.1:0".parse().expect("address");
        let server = runtime
            .block_on(BaselineServer::start(address, Options { seed: 1, etags: true }))
            .expect("server");
        let target = Target::parse(&format!("http://{}", server.address)).expect("target");
        for workload in [
            Workload::Put,
            Workload::Get,
            Workload::Head,
            Workload::Mixed,
            Workload::Range,
            Workload::List,
            Workload::Delete,
            Workload::Multipart,
        ] {
            let mut spec = Spec::new(workload, 300_000, 5);
            spec.limit.operations = 40;
            spec.keys = 40;
            spec.page_keys = 7;
            spec.part_bytes = 70_000;
            spec.verify = true;
            let mut prepared = PreparedWorkload::new(&target, &spec, workload.name()).expect("prepare");
            for round in 0..2 {
                let summary = prepared.run().expect("run");
                assert_eq!(
                    (summary.errors, summary.refused),
                    (0, 0),
                    "{workload:?} {round}: {:?}",
                    summary.first_error
                );
                assert_eq!(summary.operations, 40, "{workload:?}");
                assert!(summary.p50_seconds > 0.0 && summary.p50_seconds <= summary.p99_seconds);
            }
            prepared.clean_up().expect("clean up");
            let s3 = ullage_integration::s3::S3::new(server.address, target.credentials.clone());
            let left = runtime.block_on(s3.list_keys("bench", "")).expect("list");
            assert!(left.is_empty(), "{workload:?} left {left:?}");
        }
    }

    /// Verification must detect a server that returns the wrong bytes.
    #[test]
    fn verification_reports_wrong_byte_as_error() {
        let runtime = tokio::runtime::Runtime::new().expect("runtime");
        let address = "127.0.0.1:0".parse().expect("address");
        let server = runtime
            .block_on(BaselineServer::start(address, Options { seed: 2, etags: true }))
            .expect("server");
        let target = Target::parse(&format!("http://{}", server.address)).expect("target");
        let mut spec = Spec::new(Workload::Get, 5_000, 2);
        spec.limit.operations = 5;
        spec.keys = 3;
        spec.verify = true;
        let summary = PreparedWorkload::new(&target, &spec, "wrong")
            .expect("prepare")
            .run()
            .expect("run");
        assert_eq!((summary.operations, summary.errors), (0, 5));
        assert!(
            summary
                .first_error
                .is_some_and(|message| message.contains("wrong byte"))
        );
    }
}
