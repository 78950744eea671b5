//! Follows the procedures of docs/operating, docs/using-s3/proofs.md and the runbooks step by step on real
//! processes. Procedures that have their own test module, such as backups, are not repeated here.

mod audit_outages;
mod audit_rules;
mod certificates;
mod chunk_reports;
mod class_changes;
mod commands;
mod continuous_backup;
mod disk_faults;
mod disks;
mod five_nodes;
pub mod fixture;
mod joining;
pub(crate) mod lifecycle_clock;
mod maintenance;
mod metadata_nodes;
mod mock_vendor;
mod overload;
mod proofs;
mod removal;
mod reservation_bounds;
mod restore;
pub mod rollback;
mod shutdown;
mod standalone_restore;
mod zones;
