//! The layouts that peers of earlier releases send and expect, with their conversions. They never change.
//! `ullage_model::codec` selects one by the peer's format level, so the services use only the newest layouts.

pub mod cluster;
pub mod heartbeat;
pub mod machine;
pub mod session;
mod untyped_rejections;
pub mod vendor_backup;
