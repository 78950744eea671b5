//! An object's system headers and user metadata: parsing them from a request and writing them to a response.

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::sigv4::Payload;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use std::borrow::Cow;
use std::collections::BTreeMap;

const META: &str = "x-amz-meta-";
/// The Content-Type that S3 returns for an object that was uploaded without one.
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// The system headers in their stored order, each with the query parameter that overrides it in a read.
static SYSTEM_HEADERS: [(HeaderName, &str); 6] = [
    (header::CONTENT_TYPE, "response-content-type"),
    (header::CACHE_CONTROL, "response-cache-control"),
    (header::CONTENT_DISPOSITION, "response-content-disposition"),
    (header::CONTENT_ENCODING, "response-content-encoding"),
    (header::CONTENT_LANGUAGE, "response-content-language"),
    (header::EXPIRES, "response-expires"),
];

/// The system headers and user metadata of an object, as the `s3/` layer represents them. The caller decides
/// how they are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectHeaders {
    /// The system headers that the object has. Names are in lower case. Values are kept as text, because S3
    /// returns them unchanged, but Content-Encoding excludes `aws-chunked` if that only described the transfer.
    pub system: Vec<(String, String)>,
    /// User metadata. Names are in lower case, without `x-amz-meta-`.
    pub metadata: BTreeMap<String, String>,
}

impl ObjectHeaders {
    /// Parses the headers of PutObject or CreateMultipartUpload.
    ///
    /// # Errors
    /// MetadataTooLarge; InvalidArgument for values that are not UTF-8 or could not be returned in a response
    /// header.
    pub fn parse(head: &Head<'_>) -> Result<Self> {
        let mut system = Vec::new();
        for (name, _) in &SYSTEM_HEADERS {
            let name = name.as_str();
            let value = match name {
                "content-type" => head.header_or_parameter(name)?.map(str::to_owned),
                "content-encoding" => content_encoding(head)?,
                _ => head.header(name)?.map(str::to_owned),
            };
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                system.push((name.to_owned(), value));
            }
        }
        let metadata = user_metadata(head)?;
        let system_bytes: usize = system.iter().map(|(_, value)| value.len()).sum();
        if system_bytes > limits::SYSTEM_HEADER_BYTES_MAX {
            return Err(ErrorCode::RequestHeaderSectionTooLarge.into());
        }
        Ok(Self { system, metadata })
    }

    /// Writes the headers to a response, applying the client's `response-…` overrides. System headers that
    /// this release does not recognise are left out.
    pub fn write_to(&self, headers: &mut HeaderMap, overrides: &ResponseOverrides) {
        for (name, _) in &SYSTEM_HEADERS {
            let mut candidates = overrides.0.iter().chain(self.system.iter().rev());
            if let Some((_, text)) = candidates.find(|(candidate, _)| candidate == name.as_str())
                && let Ok(value) = HeaderValue::from_bytes(text.as_bytes())
            {
                headers.insert(name, value);
            }
        }
        headers
            .entry(header::CONTENT_TYPE)
            .or_insert(HeaderValue::from_static(DEFAULT_CONTENT_TYPE));
        for (name, value) in &self.metadata {
            // The name and value came from request headers, or passed the same validation.
            if let (Ok(name), Ok(value)) = (
                HeaderName::from_bytes(format!("{META}{name}").as_bytes()),
                HeaderValue::from_bytes(encode_metadata_value(value).as_bytes()),
            ) {
                headers.insert(name, value);
            }
        }
    }
}

/// The `response-…` query parameters of a read, as the names and values of the headers that they override.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseOverrides(pub Vec<(String, String)>);

impl ResponseOverrides {
    /// Parses the query parameters. Anonymous callers must not use them; the server enforces that.
    ///
    /// # Errors
    /// InvalidArgument for a value that is not a valid header value.
    pub fn parse(head: &Head<'_>) -> Result<Self> {
        let mut overrides = Vec::new();
        for (name, parameter) in &SYSTEM_HEADERS {
            if let Some(text) = head.parameter(parameter)? {
                check_value(parameter, text)?;
                overrides.push((name.to_string(), text.to_owned()));
            }
        }
        Ok(Self(overrides))
    }
}

/// Encodes a metadata value as S3 does. ASCII is returned unchanged. Other text becomes RFC 2047 encoded
/// words, because most clients only support ASCII in headers.
fn encode_metadata_value(text: &str) -> Cow<'_, str> {
    /// An encoded word has at most 75 characters: 12 for the delimiters and the rest for base64.
    const WORD_BYTES_MAX: usize = (75 - 12) / 4 * 3;
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    let mut words = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (word, after) = rest.split_at(rest.floor_char_boundary(WORD_BYTES_MAX));
        words.push(format!("=?UTF-8?B?{}?=", BASE64.encode(word)));
        rest = after;
    }
    Cow::Owned(words.join(" "))
}

fn check_value(name: &str, text: &str) -> Result<()> {
    match HeaderValue::from_bytes(text.as_bytes()) {
        Ok(_) => Ok(()),
        Err(_) => Err(S3Error::argument(
            name,
            text,
            "Header value cannot be represented using ISO-8859-1.",
        )),
    }
}

/// Returns the Content-Encoding to store. As in S3, a body that was not decoded keeps all of its encodings.
fn content_encoding(head: &Head<'_>) -> Result<Option<String>> {
    let Some(list) = head.list_header("content-encoding")? else {
        return Ok(None);
    };
    let payload = head.header("x-amz-content-sha256")?.map(Payload::parse);
    Ok(match payload {
        Some(Ok(Payload::Sha256(_))) if head.has_body() && !list.trim().is_empty() => {
            Some(list.trim().to_owned())
        }
        _ => without_chunked(&list),
    })
}

/// Removes `aws-chunked` from the list and leaves the rest unchanged. Returns `None` if nothing remains.
fn without_chunked(list: &str) -> Option<String> {
    let rest: Vec<&str> = list
        .split(',')
        .filter(|encoding| !encoding.trim().eq_ignore_ascii_case("aws-chunked"))
        .collect();
    let rest = rest.join(",");
    let rest = rest.trim();
    (!rest.is_empty()).then(|| rest.to_owned())
}

/// Collects `x-amz-meta-…` values from the headers and from the query, where presigners move them. As in S3,
/// the values of a repeated name are joined with `,`.
fn user_metadata(head: &Head<'_>) -> Result<BTreeMap<String, String>> {
    let mut metadata = BTreeMap::<String, String>::new();
    let mut add = |name: &str, value: &str| match metadata.get_mut(name) {
        Some(joined) => {
            joined.push(',');
            joined.push_str(value);
        }
        None => {
            metadata.insert(name.to_owned(), value.to_owned());
        }
    };
    for (name, value) in head.headers() {
        if let Some(name) = name.as_str().strip_prefix(META) {
            let value = std::str::from_utf8(value.as_bytes())
                .map_err(|_| S3Error::argument(META, name, "Metadata must be UTF-8"))?;
            add(name, value.trim());
        }
    }
    for (name, value) in head.query() {
        let lower = name.to_ascii_lowercase();
        if let Some(short) = lower.strip_prefix(META) {
            check_value(name, value)?;
            if HeaderName::from_bytes(lower.as_bytes()).is_err() {
                return Err(S3Error::argument(
                    META,
                    name,
                    "Metadata names must be valid HTTP header names",
                ));
            }
            add(short, value.trim());
        }
    }
    let bytes: usize = metadata
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum();
    if bytes > limits::METADATA_BYTES_MAX {
        return Err(S3Error::from(ErrorCode::MetadataTooLarge)
            .with("Size", bytes.to_string())
            .with("MaxSizeAllowed", limits::METADATA_BYTES_MAX.to_string()));
    }
    Ok(metadata)
}

/// Response headers, as lower-case names and their values.
pub type Headers = Vec<(&'static str, String)>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::Endpoint;
    use crate::testing::parts;

    fn parse(target: &str, headers: &[(&str, &str)]) -> Result<ObjectHeaders> {
        let parts = parts("PUT", target, headers);
        let endpoint = Endpoint::default();
        ObjectHeaders::parse(&Head::parse(&parts, &endpoint).unwrap())
    }

    #[test]
    fn headers_round_trip() {
        let parsed = parse(
            "/b/k?X-Amz-Meta-Q=1",
            &[
                ("content-type", "text/plain; charset=utf-8"),
                ("content-encoding", "gzip, aws-chunked"),
                ("expires", "whenever"),
                ("x-amz-meta-a", "é"),
                ("x-amz-meta-B", "1"),
                ("x-amz-meta-b", "2"),
            ],
        )
        .unwrap();
        let mut headers = HeaderMap::new();
        parsed.write_to(&mut headers, &ResponseOverrides::default());
        let got: BTreeMap<&str, &[u8]> = headers.iter().map(|(n, v)| (n.as_str(), v.as_bytes())).collect();
        let expected: BTreeMap<&str, &[u8]> = [
            ("content-type", b"text/plain; charset=utf-8".as_slice()),
            ("content-encoding", b"gzip"),
            ("expires", b"whenever"),
            ("x-amz-meta-a", b"=?UTF-8?B?w6k=?="),
            ("x-amz-meta-b", b"1,2"),
            ("x-amz-meta-q", b"1"),
        ]
        .into();
        assert_eq!(got, expected);
    }

    #[test]
    fn encodes_only_non_ascii_metadata() {
        let long = "käse ".repeat(40);
        let parsed = parse(
            "/b/k",
            &[
                ("content-disposition", "attachment; filename=\"ü\""),
                ("x-amz-meta-encoded", "=?UTF-8?Q?=C3=BC?="),
                ("x-amz-meta-long", &long),
                ("x-amz-meta-plain", "a = b?\tc"),
            ],
        )
        .unwrap();
        let mut headers = HeaderMap::new();
        parsed.write_to(&mut headers, &ResponseOverrides::default());
        let text = |name: &str| std::str::from_utf8(headers[name].as_bytes()).unwrap();
        assert_eq!(text("content-disposition"), "attachment; filename=\"ü\"");
        assert_eq!(text("x-amz-meta-encoded"), "=?UTF-8?Q?=C3=BC?=");
        assert_eq!(text("x-amz-meta-plain"), "a = b?\tc");
        // Each encoded word has at most 75 characters and can be decoded independently.
        let words = text("x-amz-meta-long").split(' ').map(|word| {
            assert!(word.len() <= 75, "{word}");
            let encoded = word
                .strip_prefix("=?UTF-8?B?")
                .and_then(|word| word.strip_suffix("?="));
            String::from_utf8(BASE64.decode(encoded.unwrap()).unwrap()).unwrap()
        });
        assert_eq!(words.collect::<String>(), long.trim());
    }

    #[test]
    fn strips_aws_chunked_from_content_encoding() {
        for list in ["aws-chunked", "AWS-Chunked", "aws-chunked,", " , aws-chunked"] {
            assert_eq!(without_chunked(list), None, "{list}");
        }
        for (list, expected) in [
            ("gzip", "gzip"),
            ("deflate, gzip", "deflate, gzip"),
            ("deflate ,\tgzip", "deflate ,\tgzip"),
            ("deflate, gzip, aws-chunked", "deflate, gzip"),
            ("aws-chunked,gzip", "gzip"),
            ("aws-chunked, gzip, br", "gzip, br"),
            ("gzip, AWS-Chunked, br", "gzip, br"),
            ("gzip , aws-chunked", "gzip"),
        ] {
            assert_eq!(without_chunked(list).as_deref(), Some(expected), "{list}");
        }
    }

    #[test]
    fn limits_metadata_to_2_kib() {
        let fits = "v".repeat(limits::METADATA_BYTES_MAX - 1);
        assert!(parse("/b/k", &[("x-amz-meta-n", &fits)]).is_ok());
        let error = parse("/b/k", &[("x-amz-meta-nn", &fits)]).unwrap_err();
        assert_eq!(error.code(), ErrorCode::MetadataTooLarge);
        assert!(parse("/b/k?x-amz-meta-n=%0a", &[]).is_err());
        assert!(parse("/b/k?x-amz-meta-n%20=a", &[]).is_err());
    }

    #[test]
    fn overrides_take_precedence_and_cannot_inject_headers() {
        let parts = parts(
            "GET",
            "/b/k?response-content-type=text/html&response-expires=x%0d%0ay",
            &[],
        );
        let endpoint = Endpoint::default();
        let head = Head::parse(&parts, &endpoint).unwrap();
        assert!(ResponseOverrides::parse(&head).is_err());
        let overrides = ResponseOverrides(vec![("content-type".into(), "text/html".into())]);
        let mut headers = HeaderMap::new();
        let stored = ObjectHeaders {
            system: vec![
                ("content-type".into(), "text/plain".into()),
                ("unknown".into(), "1".into()),
            ],
            ..ObjectHeaders::default()
        };
        stored.write_to(&mut headers, &overrides);
        assert_eq!(headers["content-type"], "text/html");
        assert_eq!(headers.len(), 1);
    }
}
