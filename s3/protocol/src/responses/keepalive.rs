//! Responses of slow operations, whose headers are sent before the result is known.
//!
//! The body consists of the XML declaration, then whitespace to keep the connection alive, and finally the
//! document without its declaration. XML allows whitespace before the root element, but not before the
//! declaration.

use super::Reply;
use super::object::{AES256, ENCRYPTION};
use crate::xml::DECLARATION;
use bytes::Bytes;

/// The start of the body.
pub const KEEPALIVE_BODY_PREFIX: &str = DECLARATION;
/// Sent periodically until the result is known.
pub const KEEPALIVE_WHITESPACE: &str = " ";

impl Reply {
    /// Returns the head of a successful response, without the headers that depend on the result (the new
    /// version ID).
    pub fn keepalive() -> Self {
        let mut reply = Self::xml(String::new());
        reply.headers.insert(ENCRYPTION, AES256);
        reply
    }

    /// Returns the rest of the body once the result is known. For an error, this is the error document, even
    /// though the status line reported success.
    pub fn into_keepalive_rest(self) -> Bytes {
        match self.body.strip_prefix(DECLARATION.as_bytes()) {
            Some(document) => self.body.slice_ref(document),
            None => self.body,
        }
    }
}
