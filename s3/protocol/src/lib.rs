//! The S3 protocol as pure code: it parses headers and bytes into typed requests, and serializes typed
//! responses. This crate uses no storage, sockets or clock. The table of operations and their handlers are in
//! the gateway.
//!
//! A server calls this crate in the following order, and returns the first error that occurs with
//! [`Reply::error`]:
//!
//! 1. [`Head::parse`] validates the HTTP request and resolves path or virtual-host style. The server then
//!    routes the request.
//! 2. [`Credential::parse`] finds the claimed identity, and checks the form and time of the signature. The
//!    server looks up the secret of [`Credential::access_key`], or returns InvalidAccessKeyId.
//! 3. [`Credential::verify`] compares the signature, and returns an [`Authenticated`].
//! 4. The operation's type in [`requests`] parses the head, and [`BodyPlan::new`] describes the body. The
//!    server authorizes the request, and only then responds to `Expect: 100-continue`.
//! 5. [`BodyDecoder`] removes the framing and verifies the digests. XML documents are parsed after that.
//! 6. The operation's type in [`responses`] builds the response, and [`Reply::into_http`] finishes it.

pub mod acl;
pub mod archive;
pub mod body;
pub mod checksum;
pub mod completion;
pub mod conditions;
pub mod configurations;
pub mod convert;
pub mod cors;
pub mod delivery;
pub mod error;
pub mod etag;
pub mod event_stream;
pub mod form;
pub mod head;
pub mod inventory;
pub mod lifecycle;
pub mod limits;
pub mod logging;
pub mod md5;
pub mod metadata;
pub mod names;
pub mod notification;
pub mod object_lock;
pub mod owners;
pub mod percent;
mod problems;
pub mod public_access;
pub mod range;
pub mod refusal;
pub mod replication;
pub mod request_xml;
pub mod requests;
pub mod responses;
mod sha256;
pub mod sigv4;
pub mod sse;
pub mod tagging;
pub mod time;
pub mod token;
pub mod versioning;
pub mod website;
pub mod xml;

#[cfg(test)]
extern crate self as ullage_s3_protocol;
#[cfg(test)]
mod testing;

pub use body::{BodyDecoder, BodyPlan, BodyUse, RequiredDigests};
pub use error::{ErrorCode, Result, S3Error};
pub use head::{Endpoint, Head, ProxyHost};
pub use responses::{Reply, RequestIds};
pub use sigv4::{Authenticated, Credential, Realm, SigningKeys};
