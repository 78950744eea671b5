//! Tests on clusters of separate processes, with one module for each topic (docs/internals/testing.md).
//!
//! They are all in one binary, because separate binaries would link the same crates many times.

mod addresses;
mod alerts;
mod audits;
mod auto_promotion;
mod backup;
mod checkout;
mod class_constraints;
mod clocks;
mod clones;
mod console_sign_out;
mod controls;
mod damaged_metadata;
mod device_faults;
mod disks;
mod emptied_vendor;
mod end_to_end;
mod erasure_conversion;
mod erasure_features;
mod erasure_planning;
mod erasure_rebuild;
mod example;
mod findings;
mod friend_status;
mod gateway;
mod graceful_shutdown;
mod health;
mod health_docs;
mod history;
mod identities;
mod import;
mod invitations;
mod join_key;
mod kek_rotation;
mod leader;
mod many_vendors;
mod monitoring;
mod network;
mod node_faults;
mod nodes;
mod offloading;
mod operations;
mod operators;
mod partition;
mod paths;
mod placement;
mod placement_history;
mod prices;
mod races;
mod random_damage;
mod rebalancing;
mod recovery;
mod repair;
mod request_trace;
mod reservation_failover;
mod reservation_rules;
mod reservations;
mod restart;
mod scrubs;
mod secret_rotation;
mod settlement;
mod shared_disks;
mod slow_clients;
mod spinning;
mod tenant_limits;
mod unreachable;
mod vendor;
mod vendor_names;
mod vendor_returns;
mod volumes;

/// Returns the flag that lets a node whose clock is `skew_s` ahead create a store with an old or used secret.
fn create_store_in(skew_s: i64) -> anyhow::Result<String> {
    let now_s = std::time::UNIX_EPOCH
        .elapsed()?
        .as_secs()
        .saturating_add_signed(skew_s);
    Ok(format!(
        "--create-store-at={}",
        ullage_s3_protocol::time::UnixMs::from_seconds(now_s).iso8601()
    ))
}
