//! Reading request bodies and sending response bodies, for all three APIs.

pub(crate) mod form;
pub(crate) mod keepalive_body;
pub(crate) mod request_body;
pub(crate) mod response_body;
