//! The transport's tests. They form one binary, so that `support` is compiled and the crate is linked only
//! once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod calls;
mod direct_calls;
mod failures;
mod public_tls;
mod reversed;
mod slow_links;
mod streams;
mod support;
mod trust;
