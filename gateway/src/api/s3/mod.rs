//! The S3 API: routing, authorization and the operations. Parsing, signatures and response documents are pure
//! code in [`ullage_s3_protocol`].
//!
//! `pipeline` checks a request in order: [`route()`] finds its operation, the signature is verified, and
//! [`Request::parse`] reads the typed request. `call` then authorizes it, and its handler in `operations`
//! performs it.

mod accepted;
pub mod call;
mod minio;
pub mod operations;
pub mod pipeline;
mod request;
pub mod route;

pub(crate) use accepted::{reads_header, reads_parameter};
pub use operations::{Operation, RejectedHeader, Support, operations};
pub use request::Request;
pub use route::route;

#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
#[path = "../../../../s3/protocol/src/testing.rs"]
#[allow(dead_code, reason = "some helpers serve only the tests of the protocol")]
mod protocol_testing;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
