//! The wire format of a chunk write (`ullage_protocol::calls::CHUNK_PUT`). The request contains the header
//! as a framed message, the stored bytes, and their digest. The response streams framed reports as the hops
//! produce them.

use crate::cluster::agent_client::{ChunkStream, ReportStream};
use crate::limits::REPORT_BYTES_MAX;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use std::io;
use ullage_model::codec;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, HopReport};
use ullage_transport::client::{IncomingBody, StreamBody as RequestBody};
use ullage_transport::frame::{framed, messages};

/// Builds the request body for a vendor that supports format `level`. The body ends with the digest. A sender
/// error resets the stream, so that the vendor cannot mistake a partial body for a complete chunk.
pub(super) fn body(header: &ChunkHeader, level: u32, parts: ChunkStream) -> RequestBody {
    let head = stream::once(std::future::ready(Ok(framed(&codec::encode_at(header, level)))));
    let parts = parts.map(|part| match part {
        Ok(ChunkPart::Data(bytes)) => Ok(bytes),
        Ok(ChunkPart::End(digest)) => Ok(Bytes::copy_from_slice(&digest.0)),
        Err(refusal) => Err(io::Error::other(refusal)),
    });
    StreamBody::new(head.chain(parts).map(|bytes| bytes.map(Frame::data))).boxed_unsync()
}

/// Decodes the reports in a response body. An invalid message ends the stream, as a broken connection does.
/// Hops that have not reported by then are treated as not having stored the chunk.
pub(super) fn reports(from: VendorId, body: IncomingBody) -> ReportStream {
    let reports = messages(body, REPORT_BYTES_MAX).map(move |message| {
        let message = message.map_err(|error| error.to_string())?;
        codec::decode::<HopReport>(&message).map_err(|error| error.to_string())
    });
    let valid = reports.scan((), move |(), report| {
        std::future::ready(match report {
            Ok(report) => Some(report),
            Err(reason) => {
                tracing::debug!(vendor = %from, reason, "the report stream of a chunk write ended with an error");
                None
            }
        })
    });
    valid.boxed()
}
