//! The procedures of docs/operations.md, docs/placement.md, docs/proofs.md and the runbooks, followed step by step on real
//! processes. Procedures that have a module of their own beside this one, such as backups, are not repeated here.

mod audit_outages;
mod certificates;
mod class_changes;
mod commands;
mod disks;
mod fixture;
mod joining;
mod maintenance;
mod metadata_nodes;
mod proofs;
mod removal;
mod shutdown;
mod standalone_restore;
mod zones;
