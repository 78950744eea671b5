//! Clusters of separate processes: one module for each thing that they show (docs/internals/testing.md).
//!
//! All of them are one binary: a binary for each would link the same crates again and again.

/// Tests start in the order of their names. These take long, and would otherwise run alone at the end.
#[path = "."]
mod ahead {
    mod health;
    mod reservations;
    mod settlement;
    mod vendor;
}

mod alerts;
mod audits;
mod backup;
mod checkout;
mod choice;
mod clocks;
mod controls;
mod device_faults;
mod example;
mod findings;
mod gateway;
mod gentle_end;
mod health_docs;
mod identities;
mod join_key;
mod kek_rotation;
mod leader;
mod main_job;
mod monitoring;
mod network;
mod operations;
mod partition;
mod past;
mod paths;
mod placement;
mod prices;
mod races;
mod rebalancing;
mod reservation_failover;
mod reservation_rules;
mod restart;
mod scrubs;
mod seats;
mod shared_disks;
mod tenant_limits;
mod unreachable;
mod upkeep;
mod vendor_names;
mod vendor_returns;
