//! Browser form uploads: collects a POST form's fields, detects whether it is signed, and converts it to the
//! equivalent PutObject. This module is pure; the server reads the form from the connection. See the Amazon
//! S3 API reference, "POST Object".

mod policy;

pub use policy::PostPolicy;

use crate::error::{ErrorCode, Result, S3Error};
use crate::limits;
use crate::percent::{self, Slash};
use http::header::{HeaderName, HeaderValue};
use http::{Method, StatusCode, Uri, request};
use std::collections::BTreeMap;

/// The placeholder in a field that is replaced by the name of the uploaded file.
const FILENAME: &str = "${filename}";
/// The policy and signature fields, which must not be modified.
const AUTH_FIELDS: [&str; 8] = [
    "policy",
    "x-amz-signature",
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-security-token",
    "awsaccesskeyid",
    "signature",
];
/// The fields that map to PutObject headers of the same name, in addition to those that begin with `x-amz-`.
const HEADERS: [&str; 7] = [
    "content-type",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "expires",
];

/// The form fields that precede the file. Names are unique and in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormFields {
    values: BTreeMap<String, String>,
    bytes: usize,
}

impl FormFields {
    /// Adds a field. Repeated user metadata fields are joined with commas.
    ///
    /// # Errors
    /// MaxPostPreDataLengthExceeded if the fields are too large; InvalidArgument if any other field is
    /// repeated.
    pub fn add(&mut self, name: &str, value: String) -> Result<()> {
        self.bytes = self.bytes.saturating_add(name.len()).saturating_add(value.len());
        if self.bytes > limits::FORM_FIELDS_BYTES_MAX {
            return Err(ErrorCode::MaxPostPreDataLengthExceeded.into());
        }
        let name = name.to_ascii_lowercase();
        match self.values.get_mut(&name) {
            None => drop(self.values.insert(name, value)),
            Some(existing) if name.starts_with("x-amz-meta-") => existing.extend([",", &value]),
            Some(_) => {
                return Err(S3Error::argument(
                    &name,
                    "",
                    "POST requires exactly one field of each name",
                ));
            }
        }
        Ok(())
    }

    /// Replaces `${filename}` in the fields. Only the last component of `filename` is used, because browsers
    /// may send a path.
    pub fn set_filename(&mut self, filename: &str) -> Result<()> {
        let filename = filename.rsplit(['/', '\\']).next().unwrap_or("");
        for (name, value) in &mut self.values {
            if !AUTH_FIELDS.contains(&name.as_str()) && value.contains(FILENAME) {
                let occurrences = value.matches(FILENAME).count();
                if occurrences.saturating_mul(filename.len()) > limits::FORM_FIELDS_BYTES_MAX {
                    return Err(ErrorCode::MaxPostPreDataLengthExceeded.into());
                }
                *value = value.replace(FILENAME, filename);
            }
        }
        Ok(())
    }

    /// Returns the value of a field. `name` must be in lower case.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// Returns a required field. Fails with InvalidArgument if it is missing.
    pub fn require(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| {
            let message = format!(
                "Bucket POST must contain a field named '{name}'.  If it is specified, please check the order of \
                 the fields."
            );
            S3Error::argument(name, "", message)
        })
    }

    /// Returns whether the form has a policy or any signature field. Otherwise the request is anonymous.
    pub fn is_signed(&self) -> bool {
        self.names().any(|name| AUTH_FIELDS.contains(&name))
    }

    /// Builds the head of the equivalent path-style PutObject. It contains exactly those fields that affect
    /// the upload, as headers.
    ///
    /// # Errors
    /// InvalidArgument for a field that is not a valid header; NotImplemented for a field that forms do not
    /// support; KeyTooLongError.
    pub fn put_head(&self, bucket: &str) -> Result<request::Parts> {
        let key = self.require("key")?;
        if key.is_empty() {
            return Err(S3Error::argument(
                "key",
                "",
                "User key must have a length greater than 0.",
            ));
        }
        if key.len() > limits::KEY_BYTES_MAX {
            return Err(ErrorCode::KeyTooLongError.into());
        }
        let mut target = format!("/{}/", percent::encode(bucket, Slash::Encode));
        percent::encode_into(&mut target, key.as_bytes(), Slash::Encode);
        let uri: Uri = target
            .parse()
            .map_err(|_| S3Error::from(ErrorCode::KeyTooLongError))?;
        let mut parts = http::Request::new(()).into_parts().0;
        (parts.method, parts.uri) = (Method::PUT, uri);
        parts
            .headers
            .insert(http::header::HOST, HeaderValue::from_static("form"));
        for (name, value) in &self.values {
            let header = match name.as_str() {
                "acl" => "x-amz-acl",
                "x-amz-copy-source"
                | "x-amz-write-offset-bytes"
                | "x-amz-content-sha256"
                | "x-amz-decoded-content-length"
                | "x-amz-trailer" => {
                    return Err(S3Error::unsupported_header(name));
                }
                name if AUTH_FIELDS.contains(&name) => continue,
                name if HEADERS.contains(&name) || name.starts_with("x-amz-") => name,
                // All other fields are ignored.
                _ => continue,
            };
            let invalid = || {
                S3Error::argument(
                    name,
                    value,
                    "The form field is not a valid HTTP header name or value.",
                )
            };
            let header = HeaderName::from_bytes(header.as_bytes()).map_err(|_| invalid())?;
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
            if parts.headers.insert(header, value).is_some() {
                return Err(S3Error::argument(name, "", "The value is given more than once"));
            }
        }
        Ok(parts)
    }

    /// Returns the response that the form requests for a successful upload.
    pub fn success(&self) -> PostSuccess {
        let redirect = self
            .get("success_action_redirect")
            .or_else(|| self.get("redirect"));
        if let Some(url) = redirect.filter(|url| is_http_url(url)) {
            return PostSuccess::Redirect(url.to_owned());
        }
        PostSuccess::Status(match self.get("success_action_status") {
            Some("200") => StatusCode::OK,
            Some("201") => StatusCode::CREATED,
            _ => StatusCode::NO_CONTENT,
        })
    }
}

/// The response that the client requests for a successful upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PostSuccess {
    /// 200 or 204 without a body, or 201 with an XML document.
    Status(StatusCode),
    /// 303 to this URL.
    Redirect(String),
}

/// Returns whether `url` is an absolute http or https URL. As in S3, any other redirect URL is ignored.
fn is_http_url(url: &str) -> bool {
    let parsed = url.split('#').next().unwrap_or("").parse::<Uri>();
    HeaderValue::from_bytes(url.as_bytes()).is_ok()
        && parsed.is_ok_and(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.host().is_some_and(|host| !host.is_empty())
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::BodyPlan;
    use crate::head::{Endpoint, Head};
    use crate::requests::post::read_put_object;
    use crate::requests::write::PutObject;

    fn put_object(form: &FormFields, length: (u64, u64)) -> Result<(PutObject, BodyPlan)> {
        let parts = form.put_head("cask")?;
        let head = Head::parse(&parts, &Endpoint::default())?;
        read_put_object(form, &head, length)
    }

    fn fields(pairs: &[(&str, &str)]) -> FormFields {
        let mut fields = FormFields::default();
        for (name, value) in pairs {
            fields.add(name, (*value).to_owned()).unwrap();
        }
        fields
    }

    #[test]
    fn converts_form_to_equivalent_put_object() {
        let mut form = fields(&[
            ("Key", "a b/../%2F/${filename}"),
            ("Content-Type", "text/plain"),
            ("X-Amz-Meta-Cask", "ä ${filename}"),
            ("acl", "private"),
            (
                "tagging",
                "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>",
            ),
            ("submit", "Go"),
            ("x-amz-date", "whatever"),
        ]);
        form.set_filename("C:\\home/dir/f.txt").unwrap();
        let (put, plan) = put_object(&form, (0, 10)).unwrap();
        assert_eq!(
            (put.bucket.as_str(), put.key.as_str()),
            ("cask", "a b/../%2F/f.txt")
        );
        assert_eq!(
            put.headers.system[0],
            ("content-type".into(), "text/plain".into())
        );
        assert_eq!(put.headers.metadata["cask"], "ä f.txt");
        assert_eq!(put.tags.0, [("k".to_owned(), "v".to_owned())]);
        assert_eq!((plan.decoded_length(), plan.bytes_max()), (None, 10));
    }

    #[test]
    fn rejects_unsupported_and_invalid_fields() {
        for (name, value, code) in [
            (
                "x-amz-server-side-encryption",
                "aws:kms:dsse",
                ErrorCode::NotImplemented,
            ),
            ("x-amz-write-offset-bytes", "0", ErrorCode::NotImplemented),
            ("x-amz-copy-source", "/other/key", ErrorCode::NotImplemented),
            ("x-amz-decoded-content-length", "5", ErrorCode::NotImplemented),
            ("x-amz-checksum-crc32", "A", ErrorCode::InvalidRequest),
            ("content-md5", "A", ErrorCode::InvalidDigest),
            ("content-type", "a\nb: c", ErrorCode::InvalidArgument),
            ("x-amz-meta-a b", "x", ErrorCode::InvalidArgument),
            ("tagging", "k=v", ErrorCode::MalformedXML),
        ] {
            let rejected = put_object(&fields(&[("key", "k"), (name, value)]), (0, 1));
            assert_eq!(
                rejected.map(|_| ()).map_err(|error| error.code()),
                Err(code),
                "{name}"
            );
        }
        let rejected = |pairs| {
            put_object(&fields(pairs), (0, 1))
                .map(|_| ())
                .map_err(|error| error.code())
        };
        assert_eq!(rejected(&[]), Err(ErrorCode::InvalidArgument));
        assert_eq!(rejected(&[("key", "")]), Err(ErrorCode::InvalidArgument));
        let twice = [("key", "k"), ("acl", "private"), ("x-amz-acl", "public-read")];
        assert_eq!(rejected(&twice), Err(ErrorCode::InvalidArgument));
        let long = "k".repeat(1025);
        assert_eq!(rejected(&[("key", &long)]), Err(ErrorCode::KeyTooLongError));
    }

    #[test]
    fn rejects_oversized_and_duplicate_fields() {
        let mut form = fields(&[("key", "k")]);
        let twice = form.add("KEY", "other".into()).map_err(|error| error.code());
        assert_eq!(twice, Err(ErrorCode::InvalidArgument));
        let long = form
            .add("a", "x".repeat(limits::FORM_FIELDS_BYTES_MAX))
            .map_err(|error| error.code());
        assert_eq!(long, Err(ErrorCode::MaxPostPreDataLengthExceeded));
        let mut form = fields(&[("key", &"${filename}".repeat(1000))]);
        assert!(form.set_filename(&"f".repeat(200)).is_err());
    }

    #[test]
    fn success_response_follows_form_fields() {
        let status = |status: u16| PostSuccess::Status(StatusCode::from_u16(status).unwrap());
        let success = |pairs: &[(&str, &str)]| fields(pairs).success();
        for (requested, expected_status) in
            [("200", 200), ("201", 201), ("204", 204), ("500", 204), ("", 204)]
        {
            assert_eq!(
                success(&[("success_action_status", requested)]),
                status(expected_status),
                "{requested}"
            );
        }
        assert_eq!(success(&[]), status(204));
        for url in ["http://page.test/a?b=c#d", "https://page.test"] {
            let expected = PostSuccess::Redirect(url.to_owned());
            assert_eq!(success(&[("success_action_redirect", url)]), expected);
            assert_eq!(
                success(&[("redirect", url), ("success_action_status", "200")]),
                expected
            );
        }
        for url in [
            "javascript:alert(1)",
            "//page.test",
            "/a",
            "ftp://page.test",
            "http://a\r\nb",
            "http:///",
            "",
        ] {
            assert_eq!(
                success(&[("success_action_redirect", url)]),
                status(204),
                "{url:?}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn form_handling_never_panics(
            pairs in proptest::collection::vec(("(key|tagging|acl|x-amz-[a-z]{1,8}|.{0,12})", ".{0,30}"), 0..6),
            filename in ".{0,20}",
        ) {
            let mut form = FormFields::default();
            for (name, value) in pairs {
                let _ = form.add(&name, value);
            }
            let _ = form.set_filename(&filename);
            let _ = form.success();
            if let Ok((put, _)) = put_object(&form, (0, 1)) {
                proptest::prop_assert_eq!(Some(put.key.as_str()), form.get("key"));
                proptest::prop_assert_eq!(put.bucket, "cask");
            }
        }
    }
}
