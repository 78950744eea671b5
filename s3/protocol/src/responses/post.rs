//! The PostObject response.

use super::Reply;
use super::object::PutObjectResponse;
use crate::etag::ETag;
use crate::form::PostSuccess;
use crate::percent::{Slash, encode};
use crate::xml::XmlWriter;
use http::{HeaderValue, StatusCode, header};

/// The result of a browser form upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostObjectResponse {
    pub bucket: String,
    pub key: String,
    /// The object's URL.
    pub location: String,
    /// The response that the equivalent PutObject would return.
    pub stored: PutObjectResponse,
}

impl PostObjectResponse {
    /// Builds the kind of response that the form requested.
    pub fn into_reply(self, success: &PostSuccess) -> Reply {
        let etag = self.stored.etag.clone();
        let mut reply = self.stored.clone().into_reply();
        match success {
            PostSuccess::Redirect(url) => {
                reply.status = StatusCode::SEE_OTHER;
                reply.set(header::LOCATION, &self.redirect_url(url, &etag));
            }
            PostSuccess::Status(status) => {
                reply.status = *status;
                reply.set(header::LOCATION, &self.location);
                if *status == StatusCode::CREATED {
                    reply
                        .headers
                        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
                    reply.body = self.document(&etag).into();
                }
            }
        }
        reply
    }

    fn document(&self, etag: &ETag) -> String {
        let mut xml = XmlWriter::new();
        xml.open("PostResponse");
        xml.text("Location", &self.location);
        xml.text("Bucket", &self.bucket);
        xml.text("Key", &self.key);
        xml.text("ETag", &etag.quoted());
        xml.close("PostResponse");
        xml.finish()
    }

    /// Returns the redirect URL with the bucket, key and ETag appended to its query.
    fn redirect_url(&self, url: &str, etag: &ETag) -> String {
        let (address, fragment) = match url.split_once('#') {
            Some((address, fragment)) => (address, format!("#{fragment}")),
            None => (url, String::new()),
        };
        let separator = if address.contains('?') { '&' } else { '?' };
        let value = |text: &str| encode(text, Slash::Encode);
        format!(
            "{address}{separator}bucket={}&key={}&etag={}{fragment}",
            value(&self.bucket),
            value(&self.key),
            value(&etag.quoted())
        )
    }
}
