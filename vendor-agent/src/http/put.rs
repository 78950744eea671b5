//! Receives a chunk over HTTP. Its header is checked and its memory is reserved before its bytes are read,
//! and reports are streamed back while they arrive.

use crate::agent::Agent;
use crate::environment::ChunkParts;
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use http::StatusCode;
use std::sync::Arc;
use ullage_model::codec;
use ullage_model::ids::Digest;
use ullage_model::units;
use ullage_protocol::calls;
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection};
use ullage_transport::api::{
    StreamRequest, StreamResponse, error_response, level_of, sequence_of, streaming_response, text_response,
};
use ullage_transport::frame::{FrameReader, framed};
use ullage_transport::identity::{Identity, Peer};

/// The size of the digest that follows a chunk's bytes.
const DIGEST_BYTES: usize = 32;
/// Shorter parts are coalesced before they are passed on, because each part has a memory overhead and only
/// its bytes are counted.
const PART_BYTES_MIN: usize = 8 * 1024;

pub(super) async fn put(agent: Arc<Agent>, peer: Peer, request: StreamRequest) -> StreamResponse {
    let level = level_of(request.headers());
    if let Peer::Authenticated(Identity::Vendor(vendor)) = peer
        && agent.membership.services.is_revoked(vendor)
    {
        return error_response(
            &ChunkRejection::AccessToken(format!("{vendor} is revoked")),
            level,
        );
    }
    let sequence = sequence_of(request.headers());
    let mut reader = FrameReader::new(request.into_body());
    let header: ChunkHeader = match reader.message(calls::CHUNK_PUT.body_bytes).await {
        Ok(Some(message)) => match codec::decode(&message) {
            Ok(header) => ChunkHeader { sequence, ..header },
            Err(error) => return text_response(StatusCode::BAD_REQUEST, &error.to_string()),
        },
        Ok(None) => return text_response(StatusCode::BAD_REQUEST, "the request has no chunk header"),
        Err(error) => return text_response(StatusCode::BAD_REQUEST, &error.to_string()),
    };
    let bytes = units::stored_bytes(header.plaintext_bytes);
    match agent.data_path.ingest.begin_chunk(header).await {
        Ok(pending) => {
            let reports = pending.receive(parts(reader, bytes));
            streaming_response(reports.map(move |report| Ok(framed(&codec::encode_at(&report, level)))))
        }
        Err(rejection) => error_response(&rejection, level),
    }
}

struct ChunkBodyParser {
    reader: FrameReader<Body>,
    /// The number of stored bytes still expected.
    left: u64,
    /// Short parts, buffered until there are enough bytes or the chunk ends.
    buffered: BytesMut,
    /// The bytes received after the stored bytes.
    digest: BytesMut,
    ended: bool,
}

/// Parses the chunk in `reader`: `bytes` stored bytes, then their digest, then the end of the body.
fn parts(reader: FrameReader<Body>, bytes: u64) -> ChunkParts {
    let parser = ChunkBodyParser {
        reader,
        left: bytes,
        buffered: BytesMut::new(),
        digest: BytesMut::with_capacity(DIGEST_BYTES),
        ended: false,
    };
    futures::stream::unfold(parser, |mut parser| async move {
        if parser.ended {
            return None;
        }
        let part = parser.next().await;
        parser.ended = !matches!(part, Ok(ChunkPart::Data(_)));
        Some((part, parser))
    })
    .boxed()
}

impl ChunkBodyParser {
    async fn next(&mut self) -> Result<ChunkPart, ChunkRejection> {
        loop {
            match self.reader.data().await {
                Ok(Some(mut data)) => {
                    let stored =
                        data.split_to(data.len().min(usize::try_from(self.left).unwrap_or(usize::MAX)));
                    self.left -= stored.len() as u64;
                    if self.digest.len() + data.len() > DIGEST_BYTES {
                        return Err(ChunkRejection::Damaged);
                    }
                    self.digest.extend_from_slice(&data);
                    if let Some(piece) = self.coalesce(stored) {
                        return Ok(ChunkPart::Data(piece));
                    }
                }
                Ok(None) => {
                    let digest = <[u8; DIGEST_BYTES]>::try_from(self.digest.as_ref());
                    return match digest {
                        Ok(digest) => Ok(ChunkPart::End(Digest(digest))),
                        Err(_) => Err(ChunkRejection::Cut),
                    };
                }
                Err(_) => return Err(ChunkRejection::Cut),
            }
        }
    }

    /// Adds the newly `received` bytes, and returns the next part to pass on if one is ready.
    fn coalesce(&mut self, received: Bytes) -> Option<Bytes> {
        if self.buffered.is_empty() && received.len() >= PART_BYTES_MIN {
            return Some(received);
        }
        self.buffered.extend_from_slice(&received);
        let enough = self.left == 0 || self.buffered.len() >= PART_BYTES_MIN;
        (enough && !self.buffered.is_empty()).then(|| self.buffered.split().freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn parse_parts(chunks: &[&[u8]], bytes: u64) -> Vec<Result<ChunkPart, ChunkRejection>> {
        let chunks: Vec<Result<Bytes, std::io::Error>> = chunks
            .iter()
            .map(|chunk| Ok(Bytes::copy_from_slice(chunk)))
            .collect();
        let body = Body::from_stream(futures::stream::iter(chunks));
        parts(FrameReader::new(body), bytes).collect().await
    }

    #[tokio::test]
    async fn separates_data_from_digest_at_any_split_point() {
        let all: Vec<u8> = (0..42).collect();
        for cut in 0..=all.len() {
            let (head, tail) = all.split_at(cut);
            let mut data = Vec::new();
            let mut end = None;
            for part in parse_parts(&[head, tail], 10).await {
                match part.unwrap() {
                    ChunkPart::Data(bytes) => data.extend_from_slice(&bytes),
                    ChunkPart::End(digest) => end = Some(digest),
                }
            }
            assert_eq!(data, all[..10], "split at {cut}");
            assert_eq!(end.unwrap().0, all[10..], "split at {cut}");
        }
    }

    #[tokio::test]
    async fn coalesces_bytes_that_arrive_one_at_a_time() {
        let stored: Vec<u8> = (0..3 * PART_BYTES_MIN + 5)
            .map(|at| at.to_le_bytes()[0])
            .collect();
        let all = [stored.as_slice(), &[7; DIGEST_BYTES]].concat();
        let single: Vec<&[u8]> = all.chunks(1).collect();
        let parts = parse_parts(&single, stored.len() as u64).await;
        let pieces: Vec<&Bytes> = parts
            .iter()
            .filter_map(|part| match part {
                Ok(ChunkPart::Data(bytes)) => Some(bytes),
                _ => None,
            })
            .collect();
        assert_eq!(parts.len(), pieces.len() + 1, "{parts:?}");
        assert_eq!(
            pieces.iter().map(|piece| piece.len()).collect::<Vec<_>>(),
            [PART_BYTES_MIN, PART_BYTES_MIN, PART_BYTES_MIN, 5]
        );
        assert_eq!(pieces.into_iter().flatten().copied().collect::<Vec<u8>>(), stored);
        assert_eq!(parts.last(), Some(&Ok(ChunkPart::End(Digest([7; DIGEST_BYTES])))));
    }

    #[tokio::test]
    async fn overlong_body_is_damaged_and_short_body_is_cut() {
        let all: Vec<u8> = (0..43).collect();
        assert_eq!(parse_parts(&[&all], 10).await, [Err(ChunkRejection::Damaged)]);
        let short = parse_parts(&[&all[..41]], 10).await;
        assert_eq!(short.last(), Some(&Err(ChunkRejection::Cut)));
    }
}
