//! What listings are asked for alike. Where a page ends and what common
//! prefixes there are is decided by whoever reads the table.

use super::error::{Result, S3Error};
use super::head::Head;
use super::limits;
use super::token::Position;
use crate::api::s3::requests::bucket;

/// What all listings of keys ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListingScope {
    /// The bucket.
    pub bucket: String,
    /// Only keys that begin so; "" for all.
    pub prefix: String,
    /// Keys are rolled up at the first of these after the prefix.
    pub delimiter: Option<String>,
    /// Most entries (keys and common prefixes) of the page: 0 to 1000.
    pub max_keys: u32,
    /// `encoding-type=url`: keys are percent-encoded in the answer.
    pub encode_urls: bool,
    /// `x-amz-optional-object-attributes` asks for `RestoreStatus`.
    pub restore_status: bool,
}

/// What every listing of keys asks for.
pub(super) fn scope(head: &Head<'_>) -> Result<ListingScope> {
    let max_keys = match head.parameter("max-keys")? {
        None | Some("") => limits::LIST_KEYS_MAX,
        // More than a page holds is cut to a page, as in S3.
        Some(text) => digits(text)
            .filter(|n| i32::try_from(*n).is_ok())
            .map(|n| n.min(limits::LIST_KEYS_MAX))
            .ok_or_else(|| {
                S3Error::argument(
                    "max-keys",
                    text,
                    "Provided max-keys not an integer or within integer range",
                )
            })?,
    };
    Ok(ListingScope {
        bucket: bucket(head)?,
        prefix: owned(head, "prefix")?.unwrap_or_default(),
        delimiter: owned(head, "delimiter")?.filter(|text| !text.is_empty()),
        max_keys,
        encode_urls: encode_urls(head)?,
        restore_status: head
            .list_header("x-amz-optional-object-attributes")?
            .is_some_and(|names| names.split(',').any(|name| name.trim() == "RestoreStatus")),
    })
}

/// `encoding-type`
pub(super) fn encode_urls(head: &Head<'_>) -> Result<bool> {
    match head.parameter("encoding-type")? {
        None | Some("") => Ok(false),
        Some("url") => Ok(true),
        Some(other) => Err(S3Error::argument(
            "encoding-type",
            other,
            "Invalid Encoding Method specified in Request",
        )),
    }
}

/// The position a continuation token names. Clients may send an empty one with their first request.
pub(super) fn position(head: &Head<'_>) -> Result<Option<Position>> {
    head.parameter("continuation-token")?
        .filter(|token| !token.is_empty())
        .map(Position::decode)
        .transpose()
}

/// A parameter that names a key, or a part of one.
pub(super) fn owned(head: &Head<'_>, name: &'static str) -> Result<Option<String>> {
    let value = head.parameter(name)?;
    // Nothing in a bucket is longer than a key.
    if let Some(text) = value.filter(|text| text.len() > 4 * limits::KEY_BYTES_MAX) {
        return Err(S3Error::argument(
            name,
            &text[..text.floor_char_boundary(64)],
            "The parameter is too long",
        ));
    }
    Ok(value.map(str::to_owned))
}

/// A number without sign.
pub(super) fn digits(text: &str) -> Option<u32> {
    text.bytes()
        .all(|b| b.is_ascii_digit())
        .then(|| text.parse().ok())
        .flatten()
}
