//! The canonical request and the string to sign, as specified in "Signature Calculations for the
//! Authorization Header" in the S3 API reference.

use super::ALGORITHM;
use crate::head::Head;
use crate::percent::{self, Slash};
use crate::sha256::sha256;
use std::borrow::Cow;

/// Which white space within a header value is collapsed to a single space. The reference mentions only
/// spaces, but botocore also collapses tabs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WhitespaceFolding {
    /// Each run of spaces.
    Spaces,
    /// Each run of spaces and tabs.
    SpacesAndTabs,
}

/// Builds the canonical request with `path` as its path. The result is bytes, because header values need not
/// be UTF-8.
pub(super) fn request(
    head: &Head<'_>,
    host: &str,
    (path, folded): (&str, WhitespaceFolding),
    signed_headers: &str,
    payload: &str,
) -> Vec<u8> {
    let mut text = String::with_capacity(1024);
    text.push_str(head.method().as_str());
    text.push('\n');
    text.push_str(path);
    text.push('\n');
    query(&mut text, head);
    text.push('\n');
    let mut out = text.into_bytes();
    for name in signed_headers.split(';') {
        out.extend_from_slice(name.as_bytes());
        out.push(b':');
        if name == "host" {
            out.extend_from_slice(host.as_bytes());
        } else if let Some(value) = removed_by_proxy(head, name) {
            out.extend_from_slice(value.as_bytes());
        } else {
            for (index, value) in head.headers().get_all(name).iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                push_trimmed(&mut out, value.as_bytes(), folded);
            }
        }
        out.push(b'\n');
    }
    out.push(b'\n');
    out.extend_from_slice(signed_headers.as_bytes());
    out.push(b'\n');
    out.extend_from_slice(payload.as_bytes());
    out
}

/// Returns the only value that the signed header `name` can have had, if it is one that proxies remove and it is missing. These
/// headers describe only the transfer, so restoring them does not change what the signature permits.
fn removed_by_proxy(head: &Head<'_>, name: &str) -> Option<&'static str> {
    let value = match name {
        "expect" => "100-continue",
        "transfer-encoding" => "chunked",
        "content-length" if !head.has_body() => "0",
        _ => return None,
    };
    (!head.headers().contains_key(name)).then_some(value)
}

/// Decodes and re-encodes the path, so that different encodings of the same key have the same signature. The
/// path is not normalized, because `//` and `..` are valid in keys.
fn path(raw: &str) -> String {
    match percent::decode_path(raw) {
        Some(decoded) if !decoded.is_empty() => percent::encode(&decoded, Slash::Keep),
        // The head has already been parsed, so the path is decodable and this case means that it is empty.
        _ => "/".to_owned(),
    }
}

/// Returns the canonical forms that signers may have used for this request, starting with the one from the
/// reference. Some signers use the path as sent even if it contains characters that the reference encodes
/// (`:`, `=`), and some fold tabs. All forms refer to the same key.
pub(super) fn forms<'a>(head: &Head<'a>, signed_headers: &str) -> Vec<(Cow<'a, str>, WhitespaceFolding)> {
    let mut forms = vec![(Cow::Owned(path(head.raw_path())), WhitespaceFolding::Spaces)];
    let raw = head.raw_path();
    if !raw.is_empty() && raw != forms[0].0 {
        forms.push((Cow::Borrowed(raw), WhitespaceFolding::Spaces));
    }
    if has_tabs(head, signed_headers) {
        let folded: Vec<_> = forms
            .iter()
            .map(|(path, _)| (path.clone(), WhitespaceFolding::SpacesAndTabs))
            .collect();
        forms.extend(folded);
    }
    forms
}

/// Appends the canonical query: all parameters except the signature, encoded and sorted.
fn query(out: &mut String, head: &Head<'_>) {
    if head.query().is_empty() {
        return;
    }
    let mut pairs: Vec<(String, String)> = head
        .query()
        .iter()
        .filter(|(name, _)| name != "X-Amz-Signature")
        .map(|(name, value)| {
            (
                percent::encode(name, Slash::Encode),
                percent::encode(value, Slash::Encode),
            )
        })
        .collect();
    pairs.sort_unstable();
    for (index, (name, value)) in pairs.iter().enumerate() {
        if index > 0 {
            out.push('&');
        }
        out.push_str(name);
        out.push('=');
        out.push_str(value);
    }
}

/// Returns whether a signed header value contains an inner tab, in which case signers disagree on the
/// canonical form.
fn has_tabs(head: &Head<'_>, signed_headers: &str) -> bool {
    signed_headers
        .split(';')
        .flat_map(|name| head.headers().get_all(name))
        .any(|value| value.as_bytes().trim_ascii().contains(&b'\t'))
}

/// Appends a header value, trimming it and collapsing each inner run of white space to one space.
fn push_trimmed(out: &mut Vec<u8>, value: &[u8], folded: WhitespaceFolding) {
    let mut in_run = false;
    for &byte in value.trim_ascii() {
        let is_space = byte == b' ' || (byte == b'\t' && folded == WhitespaceFolding::SpacesAndTabs);
        if !is_space {
            out.push(byte);
        } else if !in_run {
            out.push(b' ');
        }
        in_run = is_space;
    }
}

/// Builds the string to sign.
pub(super) fn string_to_sign(timestamp: &str, scope: &str, canonical_request: &[u8]) -> String {
    let mut out = String::with_capacity(200);
    for part in [ALGORITHM, timestamp, scope] {
        out.push_str(part);
        out.push('\n');
    }
    push_hex(&mut out, &sha256(canonical_request));
    out
}

/// Appends `bytes` as lower-case hex.
pub(super) fn push_hex(out: &mut String, bytes: &[u8]) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        out.push(char::from(HEX[usize::from(byte >> 4)]));
        out.push(char::from(HEX[usize::from(byte & 15)]));
    }
}
