//! Backups on vendors, restores from them, the deletion delay and `bucket recover`.
mod after_restore;
mod backup;
pub(crate) mod bucket;
mod deletion_delay;
mod empty_store;
mod expired_certificates;
mod finishing;
mod histories;
mod in_place;
mod new_address;
mod nodes;
mod preview;
mod restore;
mod skipped_objects;
mod standalone;
mod vendor_limits;
