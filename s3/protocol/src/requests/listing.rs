//! ListObjects, ListObjectsV2 and ListObjectVersions, and the parameters common to all listings. The metadata
//! service computes page boundaries and common prefixes.

use super::bucket;
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::token::Position;
use crate::versioning::version_name;

/// The parameters common to all key listings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListingScope {
    pub bucket: String,
    /// List only keys that start with this prefix. Empty means all keys.
    pub prefix: String,
    /// Keys are rolled up into a common prefix at the first delimiter after the prefix.
    pub delimiter: Option<String>,
    /// The maximum number of keys and common prefixes in the page, between 0 and 1000.
    pub max_keys: u32,
    /// `encoding-type=url`: keys are percent-encoded in the response.
    pub encode_urls: bool,
    /// Whether `x-amz-optional-object-attributes` requests `RestoreStatus`.
    pub restore_status: bool,
}

/// Parses the parameters common to all key listings.
pub(crate) fn scope(head: &Head<'_>) -> Result<ListingScope> {
    // As in S3, larger values are clamped to the maximum page size.
    let max_keys = number(head, "max-keys", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX);
    Ok(ListingScope {
        bucket: bucket(head)?,
        prefix: key_parameter(head, "prefix")?.unwrap_or_default(),
        delimiter: key_parameter(head, "delimiter")?.filter(|text| !text.is_empty()),
        max_keys,
        encode_urls: encode_urls(head)?,
        restore_status: head
            .list_header("x-amz-optional-object-attributes")?
            .is_some_and(|names| names.split(',').any(|name| name.trim() == "RestoreStatus")),
    })
}

/// Parses `encoding-type`.
pub(crate) fn encode_urls(head: &Head<'_>) -> Result<bool> {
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

/// Decodes the continuation token. Clients may send an empty token with their first request.
pub(crate) fn position(head: &Head<'_>) -> Result<Option<Position>> {
    head.parameter("continuation-token")?
        .filter(|token| !token.is_empty())
        .map(Position::decode)
        .transpose()
}

/// Returns a query parameter that holds a key or part of one, after checking its length.
pub fn key_parameter(head: &Head<'_>, name: &'static str) -> Result<Option<String>> {
    let value = head.parameter(name)?;
    // A useful value is no longer than a key.
    if let Some(text) = value.filter(|text| text.len() > 4 * limits::KEY_BYTES_MAX) {
        return Err(S3Error::argument(
            name,
            &text[..text.floor_char_boundary(64)],
            "The parameter is too long",
        ));
    }
    Ok(value.map(str::to_owned))
}

/// Parses a query parameter as an integer between 0 and 2^31 - 1.
pub(super) fn number(head: &Head<'_>, name: &'static str, default: u32) -> Result<u32> {
    match head.parameter(name)? {
        None | Some("") => Ok(default),
        Some(text) => parse_number(name, text),
    }
}

/// Parses the value of the parameter or header `name` as an integer between 0 and 2^31 - 1.
pub(super) fn parse_number(name: &'static str, text: &str) -> Result<u32> {
    let number = digits(text).filter(|number| i32::try_from(*number).is_ok());
    number.ok_or_else(|| {
        let message = format!("Provided {name} not an integer or within integer range");
        S3Error::argument(name, text, message)
    })
}

/// Parses an unsigned decimal number.
pub(crate) fn digits(text: &str) -> Option<u32> {
    text.bytes()
        .all(|b| b.is_ascii_digit())
        .then(|| text.parse().ok())
        .flatten()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListObjects {
    pub scope: ListingScope,
    /// List only entries after this key or common prefix. Empty means from the start.
    pub marker: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListObjectsV2 {
    pub scope: ListingScope,
    /// The token as sent, which is echoed in the response.
    pub continuation_token: Option<String>,
    /// The decoded token. It takes precedence over `start_after`.
    pub after: Option<Position>,
    /// List only entries after this key.
    pub start_after: Option<String>,
    /// Whether the response includes owners.
    pub fetch_owner: bool,
}

impl ListObjects {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            scope: scope(head)?,
            marker: key_parameter(head, "marker")?.unwrap_or_default(),
        })
    }
}

impl ListObjectsV2 {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            scope: scope(head)?,
            continuation_token: key_parameter(head, "continuation-token")?.filter(|token| !token.is_empty()),
            after: position(head)?,
            start_after: key_parameter(head, "start-after")?,
            fetch_owner: match head.parameter("fetch-owner")? {
                None | Some("" | "false") => false,
                Some("true") => true,
                Some(other) => {
                    return Err(S3Error::argument(
                        "fetch-owner",
                        other,
                        "fetch-owner must be true or false",
                    ));
                }
            },
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListObjectVersions {
    pub scope: ListingScope,
    /// List only entries after this key or common prefix. Empty means from the start.
    pub key_marker: String,
    /// Also list the versions of the `key_marker` key that come after this version. Requires a key marker.
    pub version_id_marker: Option<String>,
}

impl ListObjectVersions {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        const MARKER: &str = "version-id-marker";
        let key_marker = key_parameter(head, "key-marker")?.unwrap_or_default();
        let version_id_marker = key_parameter(head, MARKER)?;
        if let Some(marker) = &version_id_marker {
            if key_marker.is_empty() {
                version_name(Some(marker.as_str()))?;
                let message = "A version-id marker cannot be specified without a key marker.";
                return Err(S3Error::argument(MARKER, marker, message));
            }
            if marker.is_empty() {
                let message = "A version-id marker cannot be empty.";
                return Err(S3Error::argument(MARKER, marker, message));
            }
        }
        Ok(Self {
            scope: scope(head)?,
            key_marker,
            version_id_marker,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use crate::testing::typed;

    fn list(target: &str) -> Result<ListObjectVersions> {
        typed("GET", target, &[], ListObjectVersions::read)
    }

    #[test]
    fn version_listing_accepts_key_marker_with_or_without_version_marker() {
        let whole = list(
            "/buck?versions&prefix=a%2F&delimiter=%2F&key-marker=a%2Fb&version-id-marker=null&max-keys=5&encoding-type=url",
        );
        let expected = ListObjectVersions {
            scope: ListingScope {
                bucket: "buck".into(),
                prefix: "a/".into(),
                delimiter: Some("/".into()),
                max_keys: 5,
                encode_urls: true,
                restore_status: false,
            },
            key_marker: "a/b".into(),
            version_id_marker: Some("null".into()),
        };
        assert_eq!(whole, Ok(expected));
        assert!(list("/buck?versions=&key-marker=k").is_ok());
        for target in [
            "/buck?versions&version-id-marker=null",
            "/buck?versions&key-marker=k&version-id-marker=",
            "/buck?versions&max-keys=-1",
        ] {
            let result = list(target).map_err(|error| error.code());
            assert_eq!(result, Err(ErrorCode::InvalidArgument), "{target}");
        }
    }
}
