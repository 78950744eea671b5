//! Tests on clusters of separate processes, with one module for each topic (docs/internals/testing.md).
//!
//! They are all in one binary, because separate binaries would link the same crates many times.

/// Tests start in alphabetical order. These are slow, and would otherwise run alone at the end.
#[path = "."]
mod ahead {
    mod health;
    mod reservations;
    mod secret_rotation;
    mod settlement;
    mod vendor;
}

mod alerts;
mod audits;
mod auto_promotion;
mod backup;
mod checkout;
mod class_constraints;
mod clocks;
mod clones;
mod controls;
mod damaged_metadata;
mod device_faults;
mod end_to_end;
mod erasure_conversion;
mod erasure_features;
mod erasure_planning;
mod erasure_rebuild;
mod example;
mod findings;
mod gateway;
mod graceful_shutdown;
mod health_docs;
mod identities;
mod import;
mod join_key;
mod kek_rotation;
mod leader;
mod many_vendors;
mod monitoring;
mod network;
mod node_faults;
mod nodes;
mod operations;
mod partition;
mod paths;
mod placement;
mod placement_history;
mod prices;
mod races;
mod random_damage;
mod rebalancing;
mod repair;
mod reservation_failover;
mod reservation_rules;
mod restart;
mod scrubs;
mod shared_disks;
mod tenant_limits;
mod unreachable;
mod vendor_names;
mod vendor_returns;
