//! The lower half of Ullage's gateway. [`data`] implements the read and write paths on top of the File
//! Allocation Table. Below it, [`cluster`] manages the session, leased space and the clients of the other
//! services. The S3 and admin APIs are in `ullage-gateway`, so a change to a handler does not rebuild this crate.
//!
//! The body of an `async fn` is compiled in every crate that awaits it. Large ones therefore return boxed
//! futures where the allocation does not matter.

pub mod backup_keys;
pub mod cluster;
pub mod data;
pub mod environment;
pub mod error;
pub mod kek;
pub mod limits;
pub mod memory;
pub mod metrics;
pub mod pace;
pub mod request_times;
pub mod spare_cores;
pub mod tenant;
