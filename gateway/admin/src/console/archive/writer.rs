//! Encodes objects as an uncompressed zip stream. An object is read only as fast as the browser accepts it.

use super::source::{Object, Source};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, Method, header};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use parking_lot::{Mutex, MutexGuard};
use std::io::{self, Write};
use std::sync::Arc;
use std::{iter, mem, vec};
use tracing::warn;
use ullage_gateway_core::memory::MemoryPermit;
use ullage_s3_protocol::time::UnixMs;
use zip::write::{SimpleFileOptions, StreamWriter};
use zip::{CompressionMethod, DateTime, ZipWriter};

/// Returns the archive of `objects` under their `names`. Nothing follows an error.
pub(super) fn stream(
    source: Source,
    objects: Vec<Object>,
    names: Vec<String>,
    memory: Vec<MemoryPermit>,
) -> BoxStream<'static, io::Result<Bytes>> {
    let (output, bucket) = (Output::default(), source.bucket.clone());
    let archive = Archive {
        source,
        entries: objects.into_iter().zip(names),
        current: None,
        zip: Some(ZipWriter::new_stream(output.clone())),
        output,
        _memory: memory,
    };
    stream::try_unfold(archive, |mut archive| async move {
        io::Result::Ok(archive.next_bytes().await?.map(|bytes| (bytes, archive)))
    })
    .inspect_err(move |error| warn!(bucket, %error, "folder download failed; aborting the connection"))
    .boxed()
}

struct Archive {
    source: Source,
    entries: iter::Zip<vec::IntoIter<Object>, vec::IntoIter<String>>,
    /// The rest of the object that is being copied.
    current: Option<Incoming>,
    /// `None` once the directory has been written. Dropping the writer also writes it, but only to `output`,
    /// which is then discarded.
    zip: Option<ZipWriter<StreamWriter<Output>>>,
    output: Output,
    _memory: Vec<MemoryPermit>,
}

impl Archive {
    async fn next_bytes(&mut self) -> io::Result<Option<Bytes>> {
        let Some(zip) = &mut self.zip else {
            return Ok(None);
        };
        let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
        if let Some(body) = &mut self.current {
            match body.frame().await.transpose().map_err(io::Error::other)? {
                Some(frame) => zip.write_all(&frame.into_data().unwrap_or_default())?,
                None => self.current = None,
            }
        } else if let Some((object, name)) = self.entries.next() {
            if object.is_folder() {
                let modified = object.modified.and_then(zip_time).unwrap_or_default();
                zip.add_directory(name, options.last_modified_time(modified))?;
            } else {
                let response = self.source.read(Method::GET, &object.key).await;
                let (head, body) = response
                    .map_err(|error| io::Error::other(error.message))?
                    .into_parts();
                // The object may have been replaced since it was listed.
                let needs_zip64 = body
                    .size_hint()
                    .exact()
                    .is_none_or(|bytes| bytes >= u64::from(u32::MAX));
                let modified = modified(&head.headers).unwrap_or_default();
                zip.start_file(name, options.large_file(needs_zip64).last_modified_time(modified))?;
                self.current = Some(body);
            }
        } else if let Some(zip) = self.zip.take() {
            zip.finish()?;
        }
        Ok(Some(mem::take(&mut *self.output.bytes()).into()))
    }
}

fn modified(headers: &HeaderMap) -> Option<DateTime> {
    UnixMs::parse_http_date(headers.get(header::LAST_MODIFIED)?.to_str().ok()?).and_then(zip_time)
}

/// Returns the time in UTC, or `None` if it is outside the format's range of 1980 to 2107.
fn zip_time(time: UnixMs) -> Option<DateTime> {
    // The form is YYYYMMDDTHHMMSSZ.
    let text = time.amz_date();
    let field = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
    let year = text.get(..4)?.parse().ok()?;
    DateTime::from_date_and_time(year, field(4)?, field(6)?, field(9)?, field(11)?, field(13)?).ok()
}

/// The encoded bytes that have not been sent yet.
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl Output {
    fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
