//! Encodes the messages of an event stream (Amazon S3 API reference, "Appendix: SelectObjectContent
//! Response").

use crate::error::S3Error;
use bytes::BufMut as _;
use crc_fast::CrcAlgorithm;

/// The type tag for a header with a string value.
const STRING: u8 = 7;
/// Two lengths and two checksums.
const FRAMING_BYTES: usize = 16;

/// Encodes an event of the type `name`.
pub fn event(name: &str, content_type: Option<&str>, payload: &[u8]) -> Vec<u8> {
    let mut headers = vec![(":message-type", "event"), (":event-type", name)];
    headers.extend(content_type.map(|content_type| (":content-type", content_type)));
    message(&headers, payload)
}

/// Encodes the error message that ends a stream.
pub fn failure(error: &S3Error) -> Vec<u8> {
    // Some clients parse a header's length as a signed number.
    let text = &error.message()[..error.message().floor_char_boundary(i16::MAX as usize)];
    message(
        &[
            (":message-type", "error"),
            (":error-code", error.name()),
            (":error-message", text),
        ],
        &[],
    )
}

fn message(headers: &[(&str, &str)], payload: &[u8]) -> Vec<u8> {
    let mut head = Vec::new();
    for (name, value) in headers {
        head.put_uint(name.len() as u64, 1);
        head.extend_from_slice(name.as_bytes());
        head.push(STRING);
        head.put_uint(value.len() as u64, 2);
        head.extend_from_slice(value.as_bytes());
    }
    let total = FRAMING_BYTES + head.len() + payload.len();
    let mut message = Vec::with_capacity(total);
    message.put_uint(total as u64, 4);
    message.put_uint(head.len() as u64, 4);
    put_checksum(&mut message);
    message.extend_from_slice(&head);
    message.extend_from_slice(payload);
    put_checksum(&mut message);
    message
}

fn put_checksum(message: &mut Vec<u8>) {
    let checksum = crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, message);
    message.put_uint(checksum, 4);
}
