//! The data path, which turns bodies into chunks at vendors and chunks back into bodies. It identifies users
//! by id and buckets by row, and is independent of any client protocol.

mod address_checks;
pub mod chunker;
mod conversion;
pub mod engine;
pub mod get;
mod object_keys;
pub mod outage;
pub(crate) mod path_probes;
pub mod put;
mod reachability;
mod s3_rejection;
pub mod settings;
pub mod store;
