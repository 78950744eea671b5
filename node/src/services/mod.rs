//! Connects each service to its process. `ullage node` runs all three, and each also has a command of its own.

pub mod addresses;
pub mod gateway;
pub mod metad;
pub mod root_keys;
pub(crate) mod signals;
pub mod vendor_agent;
