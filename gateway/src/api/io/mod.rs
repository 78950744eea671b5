//! Reading request bodies and sending response bodies, for all three APIs.

pub(crate) mod form;
pub(crate) mod keepalive_body;
pub mod request_body;
pub mod response_body;
