//! The S3 protocol: bytes and headers in, typed request out; typed answer
//! in, bytes and headers out. Pure, but for `pipeline`, `operations`, `call`, `minio`
//! and `io`: no storage, no sockets, no clock but the time handed
//! in. Nothing outside of it knows S3's words.
//!
//! A server calls it in this order, answering the first error it meets with
//! [`Reply::error`]:
//!
//! 1. [`Head::parse`]: HTTP sanity, path or virtual-host style.
//! 2. [`route()`]: which operation of S3 this is, offered or not.
//! 3. [`Credential::parse`]: who claims to ask, and whether the claim is in
//!    form and in time. The caller looks up the secret of
//!    [`Credential::access_key`], or answers InvalidAccessKeyId.
//! 4. [`Credential::verify`]: an [`Authenticated`] comes out, or nothing does.
//! 5. [`Request::parse`]: the request as its [`Operation`] reads it, and the
//!    [`BodyPlan`]. Now the caller authorizes, and only now answers
//!    `Expect: 100-continue`.
//! 6. [`BodyDecoder`]: `push` what comes off the wire, `finish` before acting
//!    on it. Documents are then read by [`request_xml`].
//! 7. The operation's answer of [`answer`], and [`Reply::into_http`].

mod accepted;
pub mod acl;
pub mod answer;
mod archive;
pub mod body;
pub(crate) mod call;
pub mod checksum;
pub mod conditions;
pub mod cors;
pub mod error;
pub mod etag;
pub mod form;
pub mod head;
pub(crate) mod io;
pub mod limits;
pub mod listing;
pub mod md5;
pub mod metadata;
mod minio;
pub mod names;
pub(crate) mod operations;
pub(crate) mod percent;
pub(crate) mod pipeline;
pub mod range;
pub mod refusal;
pub mod request_xml;
pub mod requests;
pub mod route;
mod sha256;
pub mod sigv4;
pub mod tagging;
pub mod token;
pub mod versioning;
pub(crate) mod website;
pub(crate) mod xml;

pub(crate) use accepted::{reads_header, reads_parameter};
pub use answer::{Reply, RequestIds};
pub use body::{BodyDecoder, BodyPlan, BodyUse, WantedDigests};
pub use error::{ErrorCode, Result, S3Error};
pub use head::{Endpoint, Head};
pub use operations::{Here, Operation, RefusedHeader, operations};
pub use requests::Request;
pub use route::route;
pub use sigv4::{Authenticated, Credential, Realm, SigningKeys};

#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
